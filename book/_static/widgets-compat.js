/* Jupyter's widgets typeset with the queue of MathJax 2. It is given here in terms of MathJax 3.
 *
 * Loaded before both; the widgets' script waits for the page's load event, MathJax 3 sets itself up before that. */
document.addEventListener("DOMContentLoaded", () => {
  if (!window.MathJax || !window.MathJax.startup || window.MathJax.Hub) return;
  window.MathJax.Hub = {
    Queue(job) {
      const element = Array.isArray(job) ? job[2] : null;
      if (element) window.MathJax.startup.promise.then(() => window.MathJax.typesetPromise([element]));
    },
  };
});

/* The widgets' script is as large as the rest of a page, so _config.yml gives it a type that browsers do not load.
 * It is loaded here, when the first widget comes within two screens. It starts on the event "load", which has passed by then. */
addEventListener("load", () => {
  const held = document.querySelector("script#widgets-script");
  if (!held) return;
  const near = new IntersectionObserver((seen) => {
    if (!seen.some((each) => each.isIntersecting)) return;
    near.disconnect();
    held.after(Object.assign(document.createElement("script"), { src: held.src, onload: () => dispatchEvent(new Event("load")) }));
  }, { rootMargin: "200% 0px" });
  for (const view of document.querySelectorAll('script[type$="widget-view+json"]')) near.observe(view.closest(".cell"));
}, { once: true });
