// Mends for a page that has Jupyter's widgets.

// Font Awesome's script replaces each icon by a drawing, which a widget could no longer change. So it does that only once, for the
// theme, before the widgets start. Its font draws their icons.
window.FontAwesomeConfig = { ...window.FontAwesomeConfig, observeMutations: false };

// Widgets typeset with the queue of MathJax 2, and fail if the page has a later MathJax. They start after this event.
addEventListener("DOMContentLoaded", () => {
  if (!window.MathJax || window.MathJax.Hub) return;
  window.MathJax.Hub = {
    Queue(job) {
      const element = Array.isArray(job) ? job[2] : null;
      if (element) window.MathJax.startup?.promise?.then(() => window.MathJax.typesetPromise([element]));
    },
  };
});
