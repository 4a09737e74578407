// Exercises. The reader's code goes to the page's Python as text, and the verdict comes back as text.
(() => {
  if (!livePython) return;                             // a page from a file: task, code and solution can be read
  const { ask, end, progress, make } = livePython;
  const INDENT = "    ", SLOW_MS = 10_000;
  // A comment, a string, a keyword or a number. The classes are those of Pygments, so the page's style sheet colours them.
  const TOKEN = /(#.*)|((?:\b[rbf]{1,2})?(?:"""[^]*?"""|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'))|\b(and|as|assert|async|await|break|class|continue|def|del|elif|else|except|finally|for|from|if|import|in|is|lambda|not|or|pass|raise|return|try|while|with|yield|None|True|False)\b|\b(\d[\d_.]*)/;
  const CLASSES = [null, "c1", "s2", "k", "mi"];
  const coloured = (code) => code.split(TOKEN).flatMap((part, at) =>
    !part ? [] : at % CLASSES.length ? make("span", { class: CLASSES[at % CLASSES.length] }, part) : part);

  class Exercise {
    constructor(box) {
      const given = box.querySelector(".exercise-given"), title = box.querySelector(".live-title").textContent;
      this.name = given.dataset.exercise;
      this.given = given.querySelector("pre").textContent.trimEnd();
      this.place = `${location.pathname}#${box.id}`;   // where the browser keeps the reader's code
      this.said = box.querySelector(".exercise-said");
      this.recorded = [...this.said.childNodes];       // the build's verdict on the given code
      this.lines = make("div", { class: "exercise-lines", "aria-hidden": "true" });
      const keys = make("small", { id: `${box.id}-keys` }, "Ctrl+Enter checks. Tab indents: to leave the code, press Escape, then Tab.");
      this.code = make("textarea", { "aria-label": `Code: ${title}`, "aria-describedby": keys.id, wrap: "off", rows: 1,
        spellcheck: "false", autocapitalize: "off", autocomplete: "off", autocorrect: "off" });
      this.check = this.button("Check", "primary", () => this.run());
      this.stop = this.button("Stop", "danger", () => { this.check.focus(); end(); });
      this.again = this.button("Start again", "quiet", () => { this.write(this.given); this.code.focus(); });
      this.note = make("small", { role: "status" }, `Loads Python into this page: ${given.dataset.size}, once`);
      this.bar = make("div", { class: "live-bar" }, this.check, this.stop, this.again, this.note);
      this.stop.hidden = true;
      this.said.setAttribute("role", "status");
      this.colours = make("div", { class: "exercise-colours highlight", "aria-hidden": "true" });   // behind the transparent text
      given.replaceWith(make("div", { class: "exercise-code" }, this.lines, this.colours, this.code), keys, this.bar);
      this.code.addEventListener("scroll", () => { this.colours.scrollLeft = this.code.scrollLeft; });
      this.code.addEventListener("input", () => this.changed());
      this.code.addEventListener("keydown", (event) => this.key(event));
      this.write(this.kept() ?? this.given);
    }

    button(label, look, press) {
      const made = make("button", { type: "button", class: look }, label);
      made.addEventListener("click", press);
      return made;
    }

    // --- the reader's code survives a reload, if the browser allows local storage
    kept() { try { return localStorage.getItem(this.place); } catch { return null; } }
    keep(code) {
      try { if (code === this.given) localStorage.removeItem(this.place); else localStorage.setItem(this.place, code); } catch { /* unsaved */ }
    }

    write(code) {
      this.code.value = code;
      this.code.setSelectionRange(0, 0);               // otherwise the focus scrolls to the end
      this.changed();
    }

    clear(...kept) {                                   // a verdict never stays beside other code than it was given for
      this.said.className = "exercise-said";
      this.said.replaceChildren(...kept);
    }

    changed() {
      const code = this.code.value, count = code.split("\n").length;
      this.code.rows = count;
      this.lines.textContent = Array.from({ length: count }, (_, at) => at + 1).join("\n");
      this.colours.replaceChildren(...coloured(code));
      this.clear(...(code === this.given ? this.recorded : []));
      this.again.hidden = code === this.given;
      this.keep(code);
    }

    // --- keys: Tab is for the code, unless Escape was pressed before it
    key(event) {
      const { key, shiftKey } = event, leaves = this.leaves;
      this.leaves = key === "Escape" || (key === "Shift" && leaves);
      if (key === "Enter" && (event.ctrlKey || event.metaKey)) this.run();
      else if (event.ctrlKey || event.metaKey || event.altKey || event.isComposing) return;
      else if (key === "Tab" && !leaves) this.indent(shiftKey);
      else if (key === "Enter") this.type(`\n${this.line().match(/^ */)[0]}${/:\s*(#.*)?$/.test(this.line()) ? INDENT : ""}`);
      else return;
      event.preventDefault();
    }

    line() { return this.code.value.slice(0, this.code.selectionStart).split("\n").pop(); }    // up to the cursor

    indent(back) {                                     // the lines that are selected, or from the cursor to the next stop
      const { value, selectionStart: from, selectionEnd: to } = this.code;
      if (from === to && !back) return this.type(INDENT.slice(this.line().length % INDENT.length));
      const first = value.slice(0, from).lastIndexOf("\n") + 1, last = to + value.slice(to).search(/\n|$/);
      const old = value.slice(first, last), now = back ? old.replace(/^ {1,4}/gm, "") : old.replace(/^(?=.)/gm, INDENT);
      if (now === old) return;
      this.code.setSelectionRange(first, last);
      this.type(now);
      const cursor = Math.max(first, from + now.length - old.length);
      this.code.setSelectionRange(from === to ? cursor : first, from === to ? cursor : first + now.length);
    }

    type(text) {                                       // as if typed, so that the browser can undo it
      if (text ? document.execCommand("insertText", false, text) : document.execCommand("delete")) return;
      this.code.setRangeText(text, this.code.selectionStart, this.code.selectionEnd, "end");
      this.changed();
    }

    // --- the check
    async run() {
      if (this.running) return;
      this.running = true;
      this.stop.hidden = false;
      this.clear();
      const code = this.code.value, say = (words) => { this.note.textContent = words; };
      let slow;
      const report = (words) => {                      // the wait counts from the last news, so loading Python is not blamed on the code
        say(words);
        clearTimeout(slow);
        slow = setTimeout(() => { if (!words.startsWith("Loading")) say("Still running. An endless loop? Stop ends it."); }, SLOW_MS);
      };
      report("Running your code …");
      try {
        const { ok } = await progress(this.bar, report, () => ask({ op: "check", exercise: this.name, code }));
        say(code === this.code.value ? "" : "The code has changed meanwhile. Check it again.");
        if (code === this.code.value) this.show(ok);
      } catch (error) {
        say(error.ended ? "Stopped. The next check starts Python anew." : `This did not work: ${error.message}`);
        if (!error.ended) end();                       // code can break Python itself
      } finally {
        clearTimeout(slow);
        this.running = false;
        this.stop.hidden = true;
      }
    }

    show({ outcome, said, printed }) {
      const words = said.split("`").map((part, at) => at % 2 ? make("code", {}, part) : part);
      this.said.className = `exercise-said ${outcome}`;
      this.said.replaceChildren(make("p", {}, make("b", {}, outcome === "right" ? "Right. " : "Not yet. "), ...words));
      if (printed) this.said.append(make("pre", { tabindex: 0, "aria-label": "What the code printed" }, printed));
    }
  }

  for (const box of document.querySelectorAll(".exercise")) new Exercise(box);
})();
