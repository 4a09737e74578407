// Paper does not scroll. So a table, a formula or an iframe that cannot wrap to its column is printed smaller.
// The book theme's pages load this script, and so does the joined document of a PDF (publishing/pdf.py).
{
  const FRAMES = "iframe, object, embed";
  // Whatever is in a table shrinks with it, and a card's picture is cut off on purpose.
  const BLOCKS = `.bd-article :is(table, mjx-container, ${FRAMES}):not(table *, .bookstitch-thumbnail *)`;
  const LONG_WORD = /\S{40}/;
  const ROUNDS_MAX = 4;   // borders shrink less than text, so one round may not be enough

  // These rules hold on paper, and while the blocks are measured. A screen then imitates the column of A4 and Letter.
  // On paper, a zoom does not reach what is inside an iframe. A scale does, and the margins give back the room that it saves.
  const printStyle = Object.assign(document.createElement("style"), { media: "print" });
  printStyle.textContent = `
    @media screen { .bd-article { box-sizing: content-box; width: 620px; } }
    .bd-article [style*="--print-zoom"]:not(${FRAMES}) { zoom: var(--print-zoom); }
    .bd-article [style*="--print-zoom"]:is(${FRAMES}) { scale: var(--print-zoom); transform-origin: 0 0;
      margin: 0 calc((var(--print-zoom) - 1) * var(--full-width)) calc((var(--print-zoom) - 1) * var(--full-height)) 0; }
    .bd-article table.print-tight { max-width: 100%; --bookstitch-cell-padding: 0.25em; }
    .bd-article .print-wrapped { min-width: 15em; }
    .bd-article .print-wrapped, .bd-article .print-wrapped * { overflow-wrap: anywhere; text-wrap: wrap !important; }`;
  document.head.append(printStyle);

  const zoomOf = (block) => Number(block.style.getPropertyValue("--print-zoom")) || 1;
  const setZoom = (block, zoom) => block.style.setProperty("--print-zoom", zoom === 1 ? "" : zoom);

  // Returns the width that a box's content may take. It may overflow a box that neither cuts it off nor can have a neighbour.
  const roomInside = (box) => {
    const style = getComputedStyle(box);
    const padding = parseFloat(style.paddingLeft) + parseFloat(style.paddingRight);
    if (box.matches(".bd-article")) return box.clientWidth - padding;
    const outerRoom = roomInside(box.parentElement) / (Number(style.zoom) || 1);
    if (!box.clientWidth) return outerRoom;   // it is inline
    const isColumn = style.float !== "none" || style.display === "inline-block" || /flex|grid/.test(getComputedStyle(box.parentElement).display);
    if (isColumn || style.overflowX !== "visible") return Math.min(box.clientWidth, outerRoom) - padding;
    return outerRoom - parseFloat(style.marginInlineStart) - padding;
  };

  // Returns how many times too wide a block is, or 1 if it fits. An element's own widths do not include its zoom.
  const excessOf = (block) => {
    const { overflowX, transform } = getComputedStyle(block);
    if (transform !== "none") return 1;   // the author has scaled it
    const width = Math.max(block.offsetWidth, ["auto", "scroll"].includes(overflowX) ? block.scrollWidth : 0);
    const room = Math.min(block.offsetWidth, roomInside(block.parentElement) / zoomOf(block));
    const isTooWide = room > 0 && width > room + 1;   // widths are rounded
    return isTooWide ? width / room : 1;
  };

  // A table first gives up room in other ways: its width and padding were meant for a screen, and a long address can wrap.
  const tighten = (table) => {
    table.classList.add("print-tight");
    for (const cell of table.querySelectorAll("td, th")) {
      if (!cell.querySelector("table, mjx-container, svg") && LONG_WORD.test(cell.textContent)) cell.classList.add("print-wrapped");
    }
  };

  const noteFullSize = (frame) => {
    frame.style.setProperty("--full-width", `${frame.offsetWidth}px`);
    frame.style.setProperty("--full-height", `${frame.offsetHeight}px`);
  };

  // Shrinks the blocks once, and returns those that need more. It measures all at once, since each change lays the book out again.
  const shrink = (blocks) => {
    const attempts = blocks.map((block) => ({ block, zoom: zoomOf(block), excess: excessOf(block) }));
    for (const { block, zoom, excess } of attempts) setZoom(block, zoom / excess);
    // No zoom helps a width such as 110%, and further rounds would make that block vanish.
    const vainAttempts = attempts.filter(({ block, excess }) => excessOf(block) - 1 > 0.9 * (excess - 1));
    for (const { block, zoom } of vainAttempts) setZoom(block, zoom);
    return attempts.filter((attempt) => !vainAttempts.includes(attempt) && excessOf(attempt.block) > 1).map(({ block }) => block);
  };

  addEventListener("beforeprint", () => {
    printStyle.media = "all";
    let wideBlocks = [...document.querySelectorAll(BLOCKS)].filter((block) => excessOf(block) > 1);
    wideBlocks.filter((block) => block.matches(FRAMES)).forEach(noteFullSize);
    wideBlocks.filter((block) => block.matches("table")).forEach(tighten);
    for (let round = 0; round < ROUNDS_MAX; round++) wideBlocks = shrink(wideBlocks);
    printStyle.media = "print";
  });
}
