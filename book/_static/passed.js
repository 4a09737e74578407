/* The stages of "Build your own" that the reader has passed. The browser keeps them, and every link to such a stage gets a mark. */
(() => {
  const book = new URL("../", document.currentScript.src).pathname;
  const place = (stage) => `${book}passed/${Number(stage)}`;

  function show() {
    for (const link of document.querySelectorAll("article a[href], .bd-links a[href]")) {
      const stage = link.pathname?.match(/\/build-your-own\/(\d\d)-/)?.[1];
      if (!stage || link.hash || link.matches(".headerlink, :has(.stage-passed)") || !localStorage.getItem(place(stage))) continue;
      const textContent = link.closest("article") ? "\u2713 passed" : "\u2713";
      link.append(Object.assign(document.createElement("span"), { className: "stage-passed", title: "Passed", textContent }));
    }
  }

  addEventListener("pageshow", () => { try { show(); } catch { /* without storage, there are no marks */ } });
  addEventListener("verdict", ({ detail }) => {
    try {
      for (const stage of detail.passed ?? []) localStorage.setItem(place(stage), "passed");
      show();
    } catch { /* without storage, there are no marks */ }
  });
})();
