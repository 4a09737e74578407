// Exercises. The reader's code goes to the page's Python as text, and the verdict comes back as text.
// An extension may give an exercise named files (`data-file`), which all pages of the book share, and a function that judges them
// (`data-judge`). That function gets the exercise's name and the files, and may add a picture, as HTML, to its verdict.
// A book's own scripts hear of each verdict by the event "verdict".
/* global livePython, liveEditor */
(() => {
  if (!livePython) return;                             // a page from a file: task, code and solution can be read
  const { ask, end, explain, watched, make, translate } = livePython, { Editor, button } = liveEditor;

  // As `with_code` in display.py. The parts are words, backticks, code, words, and so on.
  const withCode = (text) => text.split(/(?<!`)(`+)(?!`)(.+?)(?<!`)\1(?!`)/s).map((part, at) =>
    at % 3 === 0 ? part : at % 3 === 1 ? "" : make("code", {}, part.includes("`") ? part.trim() : part));

  class Exercise {
    constructor(box) {
      const given = [...box.querySelectorAll(".exercise-given")], title = box.querySelector(".live-title").textContent;
      const { exercise, judge, size } = given[0].dataset;
      Object.assign(this, { box, name: exercise, judge });
      this.said = box.querySelector(".exercise-said");
      this.recorded = [...this.said.childNodes];       // the build's verdict on the given code
      const keys = make("small", { id: `${box.id}-keys` }, translate("Ctrl+Enter checks. Tab indents: to leave the code, press Escape, then Tab."));
      this.editors = given.map((each) => new Editor(this, each, title, keys));
      this.check = button(translate("Check"), "primary", () => this.run());
      this.stop = button(translate("Stop"), "danger", () => { this.check.focus(); end(); });
      this.note = make("small", { role: "status" }, translate("Loads Python into this page: {size}, once", { size }));
      const again = this.editors.filter((each) => !each.file).map((each) => each.again);
      this.bar = make("div", { class: "live-bar" }, this.check, ...again, this.stop, this.note);   // "Stop" comes and goes, so it is last
      this.stop.hidden = true;
      this.said.setAttribute("role", "status");
      this.said.before(keys, this.bar);
      for (const editor of this.editors) editor.load();
    }

    clear(...kept) {                                   // a verdict never stays beside other code than it was given for
      this.said.className = "exercise-said";
      this.said.replaceChildren(...kept);
    }

    changed() {
      if (!this.judge) return this.clear(...(this.editors.every((each) => each.code.value === each.given) ? this.recorded : []));
      if (!this.said.hasChildNodes() || this.said.className === "exercise-said") return;
      this.said.className = "exercise-said";           // a long story is needed while the code is mended, so it stays, marked as old
      this.said.querySelector("b").textContent = `${translate("Before your last change:")} `;
    }

    question() {
      if (!this.judge) return { op: "check", exercise: this.name, code: this.editors[0].code.value };
      const files = Object.fromEntries(this.editors.map((each) => [each.file, each.code.value]));
      return { op: "judge", judge: this.judge, exercise: this.name, files };
    }

    // --- the check
    async run() {
      if (this.running) return;
      this.running = true;
      this.stop.hidden = false;
      this.clear();
      const question = this.question(), say = (words) => { this.note.textContent = words; };
      try {
        const { ok } = await watched(this.bar, say, () => ask(question));
        const same = JSON.stringify(question) === JSON.stringify(this.question());
        say(same ? "" : translate("The code has changed meanwhile. Check it again."));
        if (same) this.show(ok);
      } catch (error) {
        say(error.ended ? translate("Stopped. The next check starts Python anew.") : explain(error));
        if (!error.ended && !error.isDownload) end();  // code can break Python itself
      } finally {
        this.running = false;
        this.stop.hidden = true;
      }
    }

    show(verdict) {
      const { outcome, said, printed, picture } = verdict;
      this.said.className = `exercise-said ${outcome}`;
      const label = outcome === "right" ? translate("Right.") : translate("Not yet.");
      this.said.replaceChildren(make("p", {}, make("b", {}, `${label} `), ...withCode(said)));
      if (printed) this.said.append(make("pre", { tabindex: 0, "aria-label": translate("What the code printed") }, printed));
      if (picture) this.said.insertAdjacentHTML("beforeend", picture);
      this.said.scrollIntoView({ block: "nearest" });
      this.box.dispatchEvent(new CustomEvent("verdict", { bubbles: true, detail: verdict }));
    }
  }

  for (const box of document.querySelectorAll(".exercise:not(.admonition)")) new Exercise(box);
})();
