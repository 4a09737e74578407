/* The excerpt under a search result comes from the page's article, and not from the theme's hidden copy of its title and contents. */
addEventListener("DOMContentLoaded", () => {
  if (typeof Search === "undefined") return;
  Search.htmlToText = (html, anchor) => {
    const page = new DOMParser().parseFromString(html, "text/html");
    for (const each of page.querySelectorAll(".headerlink, script, style, svg, h1")) each.remove();
    const text = (anchor && page.getElementById(anchor.slice(1))) || page.querySelector("article");
    const meaning = text.matches("dt") ? text.nextElementSibling?.textContent ?? "" : ""; // of a term in the glossary
    return `${text.textContent} ${meaning}`.replace(/\s+/g, " ");
  };
});
