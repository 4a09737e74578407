// Live figures. Python draws them and decides what can be done. This file keeps the clock, and puts the pictures into the page.
/* global livePython */
(() => {
  if (!livePython) return;
  const { ask, explain, currentWorker, progress, make, translate } = livePython;
  const figures = new Map();
  const TICK_MS = 50, BEHIND_MS = 250;                 // between two pictures; the most that time jumps when Python is slow
  const PATIENCE_MS = 200;                             // a figure that opens sooner needs no note, which would only flicker
  const GIVE_PX = 100;                                 // the most room that stays empty, and that time alone may scroll the page by
  const RESERVE_PX = 60;                               // the room that starts empty on a phone, where a caption grows by several lines

  // --- a picture is changed in place: surviving elements keep focus and transitions. Equal `data-key`s are the same element.
  const key = (node) => node.nodeType === 1 ? node.getAttribute("data-key") : null;
  function update(old, now) {
    if (old.nodeType !== 1) { if (old.nodeValue !== now.nodeValue) old.nodeValue = now.nodeValue; return; }
    for (const { name } of [...old.attributes]) if (!now.hasAttribute(name)) old.removeAttribute(name);
    for (const { name, value } of now.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
    fill(old, now);
  }
  function fill(old, now) {
    const wanted = new Set([...now.childNodes].map(key)), known = new Map();
    for (const node of [...old.childNodes]) if (key(node)) { if (wanted.has(key(node))) known.set(key(node), node); else node.remove(); }
    let place = old.firstChild;
    for (const next of [...now.childNodes]) {
      const same = key(next) ? known.get(key(next)) : place && !key(place) ? place : null;
      if (same?.nodeName !== next.nodeName) { old.insertBefore(next, place); continue; }
      if (same === place) place = place.nextSibling; else old.insertBefore(same, place);
      update(same, next);
    }
    while (place) { const next = place.nextSibling; place.remove(); place = next; }
  }

  function relabel({ firstChild: shown }, label) {     // "node-3" is not broken at its hyphen
    shown.replaceChildren(...label.split(/(\w+-\d+)/).map((part, at) => at % 2 ? make("span", { class: "live-word" }, part) : part));
  }

  function relabelInPlace(button, label) {             // it keeps its width, unless the label would make it taller
    const height = button.offsetHeight;
    if (height > 1) button.style.setProperty("--kept-width", getComputedStyle(button).width);
    relabel(button, label);
    if (button.offsetHeight > height) button.style.removeProperty("--kept-width");
  }

  class Live {
    constructor(box) {
      this.box = box;
      this.picture = box.querySelector(".live-picture");
      this.said = box.querySelector(".live-said");
      this.given = this.picture.dataset;               // figure, seed, run, size, paused
      this.seed = +this.given.seed;
      this.alt = this.picture.getAttribute("aria-label");
      this.presses = Promise.resolve();                // resolves once every press so far has been carried out
      this.isHeld = false;                             // whether `holdingButtons` acts
      this.keepRoom(matchMedia("(max-width: 600px)").matches ? RESERVE_PX : 0);
      this.scrollAllowance = 0;                        // the pixels by which time may yet scroll the page, until the next press
      this.bar = make("div", { class: "live-bar" });
      this.start = this.button("run", this.given.run, "", "primary");
      this.note = make("small", { role: "status" }, translate("Loads Python into this page: {size}, once", { size: this.given.size }));
      this.common = make("span", { class: "live-common" });   // the buttons of every figure, which wrap as one
      this.goals = make("ul", { class: "live-goals" });
      this.bar.append(this.start, this.common, this.note);
      this.said.after(this.bar);
      box.append(this.goals);
      box.tabIndex = -1;
      box.setAttribute("role", "group");
      box.setAttribute("aria-label", box.querySelector(".live-title").textContent);
      this.said.setAttribute("aria-live", "polite");
      box.addEventListener("click", ({ target }) => {
        const button = target.closest("button"), part = target.closest("[data-do]");
        if (button) this.press(button.value); else if (part && this.shown) this.press(part.getAttribute("data-do"));
      });
      box.addEventListener("keydown", (event) => {
        if (event.ctrlKey || event.metaKey || event.altKey) return;
        const pressed = [...this.bar.querySelectorAll("button:enabled")].find((each) => each.ariaKeyShortcuts === event.key.toLowerCase());
        if (!pressed) return;
        event.preventDefault();
        this.press(pressed.value);
      });
    }

    // --- addresses: #two-shops?seed=1&do=1450k&at=7900&v=EDITION
    link(rest) {                                       // a linked moment opens paused, so that the reader can study it
      const given = new URLSearchParams(rest), number = (name) => Math.abs(parseInt(given.get(name), 10)) || 0;
      this.linked = { trail: given.get("do") ?? "", until: number("at"), seed: number("seed") || this.seed, edition: given.get("v") };
      this.isHeld = false;                             // until the moment is shown, since holding would cut the scrolling short
      const wouldHideStart = !this.shown && this.box.offsetHeight > innerHeight;
      (wouldHideStart ? this.start : this.box).scrollIntoView({ block: "center" });
      if (this.shown || this.start.disabled) return this.press("run");   // the figure runs, or Python is loading
      relabel(this.start, translate("Play what this link holds"));
      this.start.focus({ preventScroll: true });
    }

    address() {
      const { trail, now } = this.shown;
      const told = new URLSearchParams({ seed: this.seed, ...(trail && { do: trail }), at: now, v: this.edition });
      return `${location.href.split("#")[0]}#${this.box.id}?${told}`;
    }

    // --- what can be pressed
    button(what, label, key, look) {
      const made = make("button", { type: "button", value: what, class: look }, make("span", {}));
      relabel(made, label);
      if (key) made.ariaKeyShortcuts = key;
      if (key && look !== "quiet" && what !== "pause") made.append(make("kbd", { "aria-hidden": "true" }, key));
      return made;
    }

    press(what) {                                      // a press waits for the earlier ones, whose answers would undo it
      const wasPaused = this.paused;                   // as the button's label says now
      this.presses = this.presses.then(() => this.act(what, wasPaused)).catch(reportError);
    }

    async act(what, wasPaused) {
      this.scrollAllowance = GIVE_PX;
      this.say("");
      switch (what) {
        case "run": return this.linked ? this.open(this.linked, true) : this.act("again");
        case "again": return this.open({}, "paused" in this.given);
        case "back": {                                 // undo the last move, and rewind to half a second before it
          const actions = this.untilLastMove(), undone = parseInt(actions.pop(), 10);
          if (Number.isNaN(undone)) return;            // an earlier press has undone the only move
          const until = Math.max(undone - 500, parseInt(actions.at(-1), 10) || 0);
          return this.open({ trail: actions.join("."), until }, this.paused || (!until && "paused" in this.given));
        }
        case "pause": this.paused = !wasPaused; return this.controls();
        case "next": this.paused = true; await this.tell({ op: "next" }); return this.controls();
        case "link": return this.share();
        default: this.paused &&= this.chooses(what); await this.tell({ op: "do", what }); return this.controls();
      }
    }

    chooses(what) {                                    // whether an action only points at a part of the picture, by click or by key
      const harms = this.shown.buttons.some((each) => each.do === what && each.look === "danger");
      return !harms && !!this.picture.querySelector(`[data-do="${CSS.escape(what)}"]`);
    }

    // Returns the trail's actions without the choices at its end. This book's figures mark those parts of the picture, since
    // other parts, such as the squares of a board, are moves.
    untilLastMove() {
      const choices = new Set([...this.picture.querySelectorAll(".live-choice")].map((part) => part.getAttribute("data-do")));
      const actions = this.shown.trail.split(".").filter(Boolean);
      return actions.slice(0, actions.findLastIndex((action) => !choices.has(action.replace(/^\d+/, ""))) + 1);
    }

    async share() {
      const address = this.address();
      history.replaceState(null, "", address);
      const copied = await navigator.clipboard?.writeText(address).then(() => true, () => false);
      this.say(copied ? translate("Copied: the link holds what you see.") : translate("The address of this page holds what you see."));
    }

    controls({ buttons, over, now } = this.shown) {    // buttons are kept, so that none loses the focus
      const done = over && !buttons.some((each) => each.enabled);
      const waits = this.paused && !now;               // time has not begun
      const wanted = [
        ...buttons.map((each) => [each.do, each.label, each.key, each.look, each.enabled]),
        ["pause", waits ? translate("Start") : this.paused ? translate("Continue") : translate("Pause time"), "t", waits ? "primary" : "quiet", !over],
        ["next", translate("Next event"), ".", "quiet", !over],
        ["back", translate("Undo"), "z", "quiet", this.untilLastMove().length > 0],
        ["again", translate("Reset"), "r", done ? "primary" : "quiet", true],
        ["link", translate("Link"), "", "quiet", true],
      ];
      const old = new Map([...this.bar.querySelectorAll("button")].map((each) => [each.value, each]));
      for (const [what, label, key, look, enabled] of wanted) {
        const made = old.get(what) ?? this.button(what, label, key, look);
        old.delete(what);
        if (!made.isConnected) { if (buttons.some((each) => each.do === what)) this.common.before(made); else this.common.append(made); }
        if (made.firstChild.textContent !== label) relabelInPlace(made, label);
        made.className = look;
        if (!enabled && made === document.activeElement) this.box.focus({ preventScroll: true });
        made.disabled = !enabled;
        made.hidden = over && !now && ["pause", "next"].includes(what);   // a figure without time needs no clock
      }
      for (const gone of old.values()) gone.remove();
    }

    say(words) {                                       // without news, the note tells whether the figure has stopped
      const { over, now, spent } = this.shown ?? {};
      if (spent) words ||= translate("The figure has reached its limit. Reset starts it anew.");
      if (over && now) words ||= translate("Time has stopped.");
      if (this.note.textContent !== words) this.holdingButtons(() => { this.note.textContent = words; });
    }

    // Makes a change that may alter the height of what is above the buttons, and keeps them under the reader's finger.
    // A little room that the figure gives up stays empty. Beyond that the page scrolls,
    // but not for ever after a picture that grows by itself.
    holdingButtons(change, isByTime = false) {
      if (!this.isHeld) return change();
      const top = (element) => element.getBoundingClientRect().top;
      // On a phone the buttons may stick to the screen's edge. The goals never do, and so tell where the buttons belong.
      const ownPlace = () => top(this.common) + top(this.goals) - this.bar.getBoundingClientRect().bottom;
      const oldPlace = top(this.common), oldHeight = ownPlace() - top(this.picture);
      change();
      const growth = ownPlace() - top(this.picture) - oldHeight;
      if (Math.abs(growth) < 0.5) return;
      this.keepRoom(this.spareRoom - growth);
      const wereInView = oldPlace > 0 && oldPlace < innerHeight, haveMoved = Math.abs(top(this.common) - oldPlace) > 0.5;
      if (!wereInView || !haveMoved) return;
      const distance = ownPlace() - oldPlace;
      if (isByTime) this.scrollAllowance -= Math.abs(distance);
      const mayScroll = !isByTime || (this.scrollAllowance >= 0 && this.box.matches(":focus-within"));
      if (mayScroll) scrollBy({ top: distance, behavior: "instant" });
    }

    keepRoom(pixels) {                                 // below the picture, once the figure runs
      this.spareRoom = Math.min(Math.max(0, pixels), GIVE_PX);
      this.picture.style.setProperty("--spare-room", `${this.spareRoom}px`);
    }

    // --- Python
    async open({ trail = "", until = 0, seed = this.seed, edition }, still = false) {
      this.start.disabled = true;
      this.paused = still;
      if (this.shown?.now) this.controls({ ...this.shown, over: false, now: until });   // "Start" can be pressed at once
      const slow = setTimeout(() => this.say(translate("Starting …")), PATIENCE_MS);
      try {
        const opening = { op: "open", figure: this.given.figure, seed, trail, until };
        await progress(this.bar, (words) => this.say(words), () => this.tell(opening));
        const first = !this.clock;
        this.seed = seed;
        this.say(edition && edition !== this.edition ? translate("This link comes from another edition of the code, where it may have ended otherwise.") : "");
        this.box.classList.add("live-on");
        this.controls();
        this.clock ??= setInterval(() => this.tick(), TICK_MS);
        if (first) (this.bar.querySelector(".primary:enabled") ?? this.bar.querySelector("button:enabled")).focus({ preventScroll: true });
      } catch (error) {
        this.say(explain(error));
        this.start.disabled = false;
        if (!error.isDownload) this.linked = undefined;   // the link itself may be at fault
        if (!this.linked) relabel(this.start, this.given.run);
        if (this.shown) this.controls();
      }
      clearTimeout(slow);
      this.isHeld = !!this.shown;
    }

    async tell(told) {
      this.busy = (this.busy ?? 0) + 1;
      try {
        const { ok, edition } = await this.answer(told);
        const before = this.shown;
        this.edition = edition;
        this.holdingButtons(() => this.show(ok), told.op === "play");
        if (before?.over !== ok.over || before?.spent !== ok.spent) this.say("");
      } catch (error) {
        if (told.op === "open") throw error;
        this.paused = true;                            // the picture stays, and "Reset" begins anew
        this.say(error.isDownload ? error.message : translate("It stopped: {error}", { error: error.message }));
        this.controls();
      } finally { this.busy -= 1; }
    }

    async answer(told) {                               // a new Python first replays the figure's trail
      const { trail, now } = this.shown ?? {};
      if (told.op !== "open" && this.python !== currentWorker()) {
        const opening = { op: "open", figure: this.given.figure, seed: this.seed, trail, until: now };
        await progress(this.bar, (words) => this.say(words), () => this.answer(opening));
        this.say("");
      }
      try {
        const answer = ask({ ...told, stage: this.box.id });
        this.python = currentWorker();
        return await answer;
      } catch (error) {
        if (error.ended) return this.answer(told);
        if (error.isDownload) this.python = null;      // the figure may be half-way through a move
        throw error;
      }
    }

    tick() {                                           // in real time, while the figure is visible
      if (this.busy) return;                           // the next tick makes up for it
      const now = performance.now(), past = Math.min(BEHIND_MS, now - (this.before ?? now));
      this.before = now;
      const { top, bottom } = this.box.getBoundingClientRect();
      if (this.paused || this.shown.over || document.hidden || bottom < 0 || top > innerHeight) return;
      this.tell({ op: "play", to: this.shown.now + Math.round(past) });
    }

    show(shown) {
      const before = this.shown, look = (each) => JSON.stringify([each?.buttons, each?.over, !each?.trail]);
      this.shown = shown;
      const drawn = make("template", {});
      drawn.innerHTML = shown.html;
      fill(this.picture, drawn.content);
      if (this.said.textContent !== shown.said) this.said.textContent = shown.said;
      this.picture.setAttribute("aria-label", shown.said || this.alt);   // `alt` tells of the built picture only
      if (before && look(before) !== look(shown)) this.controls();
      shown.goals.forEach(({ words, reached, why }, at) => {   // once reached, a goal stays so, whatever is played next
        const line = this.goals.children[at] ?? this.goals.appendChild(make("li", {}, words));
        if (!reached || line.className) return;
        line.className = "reached";
        line.append(make("em", {}, ` ${why}`));
      });
    }
  }

  // --- links in the text, and addresses, name a moment of a figure
  function follow(hash) {
    const [name, rest] = hash.slice(1).split("?"), live = figures.get(name);
    if (live && rest) live.link(rest);
  }
  for (const box of document.querySelectorAll(".live")) figures.set(box.id, new Live(box));
  for (const word of document.querySelectorAll("a[data-play]")) {
    word.hash = `${word.hash}?${word.dataset.play}`;
    word.addEventListener("click", (event) => {
      if (event.ctrlKey || event.metaKey || !word.dataset.play) return;
      event.preventDefault();
      history.pushState(null, "", word.hash);          // so that the browser's Back returns to the text
      follow(word.hash);
    });
  }
  addEventListener("hashchange", () => follow(location.hash));
  follow(location.hash);
})();
