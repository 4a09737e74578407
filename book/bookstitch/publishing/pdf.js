// Gets the joined document ready to print (see pdf.py). Returns null if it has formulas and no MathJax, and otherwise those that fail.
async ([pageNumbers, columnPx]) => {
  for (const place of document.querySelectorAll(".page-number")) place.textContent = pageNumbers[place.dataset.anchor] ?? "";
  // In the index, a term's page numbers ascend, and each stands once. The draft keeps all links, since they make the numbers known.
  for (const list of Object.keys(pageNumbers).length ? document.querySelectorAll(".index-numbers") : []) {
    const linksByNumber = Map.groupBy(list.children, (link) => Number(link.textContent));
    const numbers = [...linksByNumber.keys()].filter(Boolean).sort((a, b) => a - b);
    list.replaceChildren(...numbers.map((number) => linksByNumber.get(number)[0]));   // Sphinx puts a main entry first
  }
  await window.MathJax?.startup?.promise;
  const canTypeset = Boolean(window.MathJax?.typesetPromise);
  const failures = [];
  // Each page is typeset by itself, as on the web: two pages may use one label, and each counts its equations from 1.
  const pages = Map.groupBy(document.querySelectorAll("[data-page]"), (element) => element.dataset.page);
  for (const [name, elements] of canTypeset ? pages : []) {
    MathJax.texReset?.();
    await MathJax.typesetPromise(elements);
    const inPage = (selector) => elements.flatMap((element) => [...element.querySelectorAll(selector)]);
    const suffix = `-${elements[0].id}`;
    for (const equation of inPage("[id^='mjx-eqn']")) equation.id += suffix;
    for (const link of inPage("a[href^='#mjx-eqn']")) link.setAttribute("href", link.getAttribute("href") + suffix);
    for (const formula of inPage("mjx-container:has([data-mjx-error])")) {
      failures.push([name, formula.querySelector("[data-mjx-error]").getAttribute("data-mjx-error")]);
    }
  }
  if (canTypeset) await MathJax.typesetPromise([...document.querySelectorAll(".contents .with-formula")]);   // with the pages' macros
  await document.fonts.ready;

  // Chromium counts the sheets before a script can see their layout. So wide-blocks.js measures in a document of the column's width.
  const article = document.querySelector("article") ?? document.body;
  document.documentElement.style.width = `${columnPx}px`;
  const paddingPx = columnPx - article.offsetWidth;   // of the body, if the book gives it any
  addEventListener("beforeprint", () => {   // after that script's listener
    const scrollsDown = (box) => box.scrollHeight > box.clientHeight + 1 && ["auto", "scroll"].includes(getComputedStyle(box).overflowY);
    const tallBoxes = [...document.querySelectorAll("article :is(div, pre, table, tbody)")].filter(scrollsDown);
    const heights = tallBoxes.map((box) => box.scrollHeight);
    for (const [index, box] of tallBoxes.entries()) box.style.cssText += `; max-height: none; min-height: ${heights[index]}px`;
    document.documentElement.style.width = "";
  });
  // This query changes when the paper replaces the window, which shows the true column.
  matchMedia(`(width: ${innerWidth}px)`).onchange = () => { window.printedColumnPx ??= article.offsetWidth + paddingPx; };
  return canTypeset || !document.querySelector(".math") ? failures : null;
}
