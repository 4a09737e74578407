// Measures each word of each figure below `root`, where the browser has laid it out. Returns pairs of a figure's name and a fault:
// - its box cuts the word off ("own" for "owner"). A box that scrolls or ends in an ellipsis does not count, nor does a hidden word;
// - a short word is broken over two lines ("charg", "e");
// - the word is printed over another word.
(root) => {
  const FIGURES = ".live-picture, .live-on .live-bar, .steps-frame, .durable-fig, .book-figure, .book-verdict";
  const SHORT_WORD = /^[\p{L}]{2,12}$/u, SLACK_PX = 2;
  const styles = new Map(), style = (element) => styles.get(element) ?? styles.set(element, getComputedStyle(element)).get(element);
  const canvas = new OffscreenCanvas(1, 1).getContext("2d");
  const faults = new Set();

  // A line's box is taller than its letters, so neighbouring lines may overlap without any ink touching.
  const inkOf = (box, word, font) => {
    canvas.font = font;
    const size = canvas.measureText(word), scale = box.height / (size.fontBoundingBoxAscent + size.fontBoundingBoxDescent);
    const baseline = box.top + size.fontBoundingBoxAscent * scale;
    return { left: box.left, right: box.right, top: baseline - size.actualBoundingBoxAscent * scale, bottom: baseline + size.actualBoundingBoxDescent * scale };
  };
  const shared = (a, b) => ({ left: Math.max(a.left, b.left), right: Math.min(a.right, b.right), top: Math.max(a.top, b.top), bottom: Math.min(a.bottom, b.bottom) });
  const width = (box) => box.right - box.left, height = (box) => box.bottom - box.top;

  // Returns the area that a label's boxes leave open, or null if the label is not shown.
  function windowOf(element) {
    let open = { left: -1e9, right: 1e9, top: -1e9, bottom: 1e9 }, scrolls = false, hasEllipsis = false;
    for (let box = element; box && !box.matches("article"); box = box.parentElement) {
      const { overflowX, overflowClipMargin, opacity, clipPath, textOverflow, fillOpacity, color, display } = style(box);
      const isFrame = box.matches(".steps-frame");
      if ((opacity === "0" && !isFrame) || clipPath.startsWith("inset(50%") || box.matches("defs, title, desc")) return null;
      if (box === element && (fillOpacity === "0" || color === "rgba(0, 0, 0, 0)")) return null;
      scrolls ||= ["auto", "scroll"].includes(overflowX);
      hasEllipsis ||= textOverflow === "ellipsis";
      if (scrolls || overflowX === "visible" || display === "inline" && !box.matches("svg")) continue;
      const edge = box.getBoundingClientRect(), margin = parseFloat(overflowClipMargin.match(/[\d.]+px/)?.[0] ?? 0);
      open = shared(open, { left: edge.left - margin, right: edge.right + margin, top: edge.top - margin, bottom: edge.bottom + margin });
    }
    return { ...open, hasEllipsis };
  }

  function wordsOf(figure, report) {
    const words = [], range = new Range(), walker = document.createTreeWalker(figure, NodeFilter.SHOW_TEXT);
    while (walker.nextNode()) {
      const node = walker.currentNode, element = node.parentElement;
      if (!node.data.trim() || element.closest(FIGURES) !== figure || !element.checkVisibility({ visibilityProperty: true })) continue;
      const open = windowOf(element), { fontStyle, fontWeight, fontFamily } = style(element);
      if (!open) continue;
      const turned = element.getScreenCTM?.(), isTurned = turned && Math.abs(turned.b) > 0.01;
      for (const { 0: text, index } of node.data.matchAll(/\S+/g)) {
        range.setStart(node, index);
        range.setEnd(node, index + text.length);
        const boxes = [...range.getClientRects()].filter((box) => box.width);
        if (SHORT_WORD.test(text) && boxes.some((box) => box.top > boxes[0].top + SLACK_PX) && !element.closest("pre")) report(`"${text}" is broken over two lines`);
        for (const box of isTurned ? [] : boxes) {
          const ink = inkOf(box, text, `${fontStyle} ${fontWeight} 100px ${fontFamily}`), seen = shared(ink, open);
          if (width(seen) <= 0 || height(seen) <= 0) continue;
          const isCut = width(seen) < width(ink) - SLACK_PX || height(seen) < height(ink) - SLACK_PX;
          if (isCut && !open.hasEllipsis) report(`"${text}" is cut off`);
          if (/[\p{L}\p{N}]/u.test(text)) words.push({ text, seen });   // a packet's mark may pass over a label
        }
      }
    }
    return words;
  }

  function examine() {
    for (const figure of root.querySelectorAll(`:is(${FIGURES}):not(.bookstitch-thumbnail *)`)) {
      if (!figure.checkVisibility()) continue;
      const title = figure.closest(".live, .steps")?.querySelector(".live-title, .steps-title")?.textContent || figure.closest("[id]").id;
      const report = (fault) => faults.add(JSON.stringify([title, fault]));
      const words = wordsOf(figure, report).sort((a, b) => a.seen.top - b.seen.top);
      words.forEach((word, at) => {
        for (let next = at + 1; next < words.length && words[next].seen.top < word.seen.bottom; next++) {
          const other = words[next], both = shared(word.seen, other.seen);
          const isOutline = word.text === other.text && Math.abs(word.seen.left - other.seen.left) < 1 && Math.abs(word.seen.top - other.seen.top) < 1;
          if (width(both) > SLACK_PX && height(both) > SLACK_PX && !isOutline) report(`"${word.text}" and "${other.text}" overlap`);
        }
      });
    }
  }

  // All frames of a figure are laid out at once, so each can be measured without stepping to it.
  for (const frame of root.querySelectorAll(".steps-frame")) frame.style.visibility = "visible";
  examine();
  for (const tab of root.querySelectorAll("input[type=radio]:not(:checked)")) { tab.click(); examine(); }
  return [...faults].map((fault) => JSON.parse(fault));
}
