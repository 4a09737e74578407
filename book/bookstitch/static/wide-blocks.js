// Paper does not scroll. So a table, a formula or a frame that cannot wrap to its column is printed smaller.
// The book theme's pages load this script, and so does the joined document of a PDF (publishing/pdf.py).
{
  // A card's picture is cut off on purpose, and whatever is in a table shrinks with it.
  const BLOCKS = ".bd-article :is(table, mjx-container, iframe, object, embed):not(table *, .bookstitch-thumbnail *)";
  const LONG_WORD = /\S{40}/;
  const ROUNDS_MAX = 4;   // borders shrink less than text, so one round may not be enough

  // These rules hold on paper, and while the blocks are measured. A screen then imitates the column of A4 and Letter.
  const printStyle = Object.assign(document.createElement("style"), { media: "print" });
  printStyle.textContent = `
    @media screen { .bd-article { box-sizing: content-box; width: 620px; } }
    .bd-article [style*="--print-zoom"] { zoom: var(--print-zoom); }
    .bd-article table.print-tight { max-width: 100%; --bookstitch-cell-padding: 0.25em; }
    .bd-article :is(td, th).print-tight { min-width: 15em; }
    .bd-article :is(td, th).print-tight, .bd-article :is(td, th).print-tight * { overflow-wrap: anywhere; text-wrap: wrap !important; }`;
  document.head.append(printStyle);

  const zoomOf = (block) => Number(block.style.getPropertyValue("--print-zoom")) || 1;

  // A box around the block may have grown with it, so the narrowest of those boxes counts.
  const roomInside = (box) => {
    const { paddingLeft, paddingRight } = getComputedStyle(box);
    const room = box.clientWidth ? box.clientWidth - parseFloat(paddingLeft) - parseFloat(paddingRight) : Infinity;   // 0 if inline
    return box.matches(".bd-article") ? room : Math.min(room, roomInside(box.parentElement));
  };

  // Returns the zoom at which a block would fit, or null if it fits. An element's own widths do not include its zoom.
  const zoomToFit = (block) => {
    const zoom = zoomOf(block);
    const scrolls = getComputedStyle(block).overflowX !== "visible";
    const width = Math.max(block.offsetWidth, scrolls ? block.scrollWidth : 0);
    const room = Math.min(block.offsetWidth, roomInside(block.parentElement) / zoom);
    const isTooWide = room > 0 && width > room + 1;   // widths are rounded
    return isTooWide ? zoom * room / width : null;
  };

  // A table first gives up room in other ways: its width and padding were meant for a screen, and a long address can wrap.
  const tighten = (table) => {
    table.classList.add("print-tight");
    for (const cell of table.querySelectorAll("td, th")) {
      if (!cell.querySelector("table, mjx-container, svg") && LONG_WORD.test(cell.textContent)) cell.classList.add("print-tight");
    }
  };

  addEventListener("beforeprint", () => {
    printStyle.media = "all";
    const wideBlocks = [...document.querySelectorAll(BLOCKS)].filter(zoomToFit);
    wideBlocks.filter((block) => block.matches("table")).forEach(tighten);
    for (let round = 0; round < ROUNDS_MAX; round++) {
      const zooms = wideBlocks.map(zoomToFit);   // all at once, since each change makes the browser lay the book out again
      for (const [index, zoom] of zooms.entries()) {
        if (zoom) wideBlocks[index].style.setProperty("--print-zoom", zoom);
      }
    }
    printStyle.media = "print";
  });
}
