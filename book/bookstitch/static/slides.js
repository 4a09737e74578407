// Shows a chapter as slides while its address ends in #slide=N (see rendering/slides.py).
// No element is moved or copied, so formulas, sliders and quizzes go on working.
addEventListener("DOMContentLoaded", async () => {
  const MARKER = ".bookstitch-cell-start";
  const MEDIA = "img, svg, canvas, video, audio, iframe, object, embed, input, textarea, mjx-container, .plotly-graph-div";
  const SLIDE = { width: 800, height: 450 };           // this much of the page fills the window
  const SIZES = [                                      // the scale of the text, and the greatest height of a picture
    { scale: 1, picture: "80vh" }, { scale: 0.9, picture: "68vh" }, { scale: 0.8, picture: "56vh" }, { scale: 0.7, picture: "45vh" },
  ];
  const SCROLLED_SHARE = 0.8;                          // of the window, for each press of a key
  const DIRECTIONS = { PageDown: 1, ArrowRight: 1, ArrowDown: 1, " ": 1, PageUp: -1, ArrowLeft: -1, ArrowUp: -1 };

  const link = document.querySelector(".bookstitch-present");
  const deck = (link.closest("section") ?? link.parentElement).parentElement;
  const make = (tag, properties) => Object.assign(document.createElement(tag), properties);
  const button = (textContent, label, onclick) => make("button", { textContent, title: label, ariaLabel: label, onclick });
  const counter = make("span", { role: "status" });
  const controls = make("div", { className: "bookstitch-slide-controls" });
  controls.append(button("‹", link.dataset.back, () => advance(-1)), counter, button("›", link.dataset.next, () => advance(1)));
  controls.append(button("×", link.dataset.close, close));
  let steps = [];                                      // each has the number of its `slide`, and the `blocks` that it adds
  let position = -1;                                   // of the step on show; -1 is the ordinary page
  const isAtFragment = () => steps[position].slide === steps[position - 1]?.slide;

  // A wrapper holds several cells, or parts of them. Any other element is a block, and belongs to one cell.
  const isWrapper = (element) => element.matches(`section, :has(${MARKER})`);
  const hasContent = (block) => block.getClientRects().length && (block.innerText?.trim() || block.matches(`${MEDIA}, :has(${MEDIA})`));

  function blocksIn(wrapper) {
    for (const node of [...wrapper.childNodes]) {      // only an element can be hidden
      if (node instanceof Text && node.data.trim()) node.replaceWith(make("span", { textContent: node.data }));
    }
    return [...wrapper.children].flatMap((child) => isWrapper(child) ? blocksIn(child) : [child]);
  }

  function findSteps() {
    const title = link.parentElement.previousElementSibling;
    const titleCell = deck.querySelector("[data-has-title]")?.dataset ?? { slide: "0", step: "0" };
    const stepByNumber = [];
    let cell = {};
    for (const block of blocksIn(deck)) {
      if (block.matches(MARKER)) cell = block.dataset;
      const { slide, step } = block === title ? titleCell : cell;
      if (!step || block.matches(`${MARKER}, .bookstitch-links, .footnotes, .footnote-list`)) continue;
      stepByNumber[step] ??= { slide, blocks: [] };
      stepByNumber[step].blocks.push(block);
    }
    return stepByNumber.filter(({ blocks }) => blocks.some(hasContent));
  }

  function showOnly(shownSteps, wrapper = deck) {
    const shownBlocks = shownSteps.flatMap(({ blocks }) => blocks);
    for (const child of wrapper.children) {
      const isShown = child === controls || shownBlocks.some((block) => child.contains(block));
      child.classList.toggle("bookstitch-off-slide", !isShown);
      if (isShown && isWrapper(child)) showOnly(shownSteps, child);
    }
  }

  function setSize({ scale, picture }) {
    const fullZoom = Math.min(innerWidth / SLIDE.width, innerHeight / SLIDE.height);
    deck.style.setProperty("--slide-zoom", Math.max(1, fullZoom * scale));
    deck.style.setProperty("--slide-picture", picture);
  }

  // Take the largest size at which the slide fits. A slide that scrolls anyway shrinks only for its width.
  function fit() {
    const canScroll = (box) => box.clientWidth && getComputedStyle(box).overflowX === "auto";
    const scrollingBoxes = [deck, ...deck.querySelectorAll("div, table, textarea, mjx-container[display]")].filter(canScroll);
    let sizeForWidth;
    for (const size of SIZES) {
      setSize(size);
      if (scrollingBoxes.some((box) => box.scrollWidth > box.clientWidth + 1)) continue;
      if (deck.scrollHeight <= deck.clientHeight) return;
      sizeForWidth ??= size;
    }
    if (sizeForWidth) setSize(sizeForWidth);
  }

  function layOut() {
    if (position < 0) return;
    const isOnSlide = ({ slide }) => slide === steps[position].slide;
    showOnly(steps.filter(isOnSlide));                 // the whole slide decides the size, so a fragment does not change it
    fit();
    showOnly(steps.slice(0, position + 1).filter(isOnSlide));
  }

  function followAddress() {
    const number = Number(location.hash.match(/^#slide=(\d+)$/)?.[1] ?? 0);
    const lastStep = steps[position];
    if (number && !lastStep) steps = findSteps();
    position = Math.min(number, steps.length) - 1;
    const step = steps[position];
    if (step === lastStep) return;
    deck.classList.toggle("bookstitch-deck", Boolean(step));
    if (step) {
      if (!lastStep) deck.append(controls);
      counter.textContent = `${position + 1} / ${steps.length}`;
      layOut();
      // Until the next frame, a hidden control would keep the focus, and take the next key.
      if (document.activeElement.closest(".bookstitch-off-slide")) document.activeElement.blur();
      deck.scrollTop = 0;
      if (isAtFragment()) step.blocks.find(hasContent)?.scrollIntoView();
    } else {
      controls.remove();
      const place = document.querySelector(":target") ?? lastStep.blocks.find(hasContent);
      place?.scrollIntoView({ behavior: "instant" });
      getSelection().collapse(place ?? null);          // Tab goes on from there
    }
    dispatchEvent(new Event("resize"));                // for figures that fill their column, such as Plotly's
  }

  function goTo(index) {
    location.replace(`#slide=${Math.max(0, Math.min(index, steps.length - 1)) + 1}`);   // so the browser's Back ends the slides
    followAddress();                                   // the next key may come before the event does
  }

  function close() {
    history.replaceState(null, "", location.pathname + location.search);
    followAddress();
  }

  // A long slide scrolls to its end first, since a clicker has only two buttons.
  function advance(direction) {
    const endMargin = parseFloat(getComputedStyle(deck).paddingBottom);
    const pixelsLeft = direction > 0 ? deck.scrollHeight - deck.clientHeight - deck.scrollTop - endMargin : deck.scrollTop;
    const takesBackFragment = direction < 0 && isAtFragment();
    if (pixelsLeft > 1 && !takesBackFragment) deck.scrollBy(0, direction * SCROLLED_SHARE * deck.clientHeight);
    else goTo(position + direction);
  }

  // A control keeps the keys that it needs, but never those of a clicker.
  function isForControl({ key, target }) {
    if (key === "PageUp" || key === "PageDown") return false;
    if (key === "Escape") return target.matches("textarea, dialog *");
    return target.matches("input, select, textarea, video, audio, [role=slider]") || (key === " " && target.matches("button, summary"));
  }

  document.body.addEventListener("keydown", (event) => {
    const { key, shiftKey, altKey, ctrlKey, metaKey, defaultPrevented } = event;
    if (position < 0 || altKey || ctrlKey || metaKey || defaultPrevented) return;
    event.stopPropagation();                           // a theme may turn the page with the arrow keys
    if (isForControl(event)) return;
    if (key === "Escape") close();
    else if (key === "Home") goTo(0);
    else if (key === "End") goTo(steps.length - 1);
    else if (key in DIRECTIONS) advance(key === " " && shiftKey ? -1 : DIRECTIONS[key]);
    else return;
    event.preventDefault();
  });
  controls.addEventListener("mousedown", (event) => event.preventDefault());   // with the focus, "Back" would answer to Space

  link.hidden = false;
  await Promise.allSettled([window.MathJax?.startup?.promise]);   // it cannot measure a hidden formula
  addEventListener("hashchange", followAddress);
  addEventListener("resize", ({ isTrusted }) => { if (isTrusted) layOut(); });
  addEventListener("load", layOut);                    // by then, the pictures have their sizes
  followAddress();
});
