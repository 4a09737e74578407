// Added to every page by the preview (preview.py): reloads the page after a build, and shows the build's faults and warnings.
(async ({ build, status }) => {
  const notice = Object.assign(document.createElement("pre"), { id: "bookstitch-problems", role: "alert" });
  notice.style.cssText = `position: fixed; inset: auto 0 0; z-index: 9999; max-height: 40vh; margin: 0; padding: 1rem; overflow: auto;
    white-space: pre-wrap; border: 0; border-radius: 0; background: #6b1414; color: #fff`;
  const hide = Object.assign(document.createElement("input"), { type: "button", value: "Hide", onclick: () => notice.remove() });
  hide.style.cssText = "float: right; position: sticky; top: 0";   // an old course may keep some warnings for good
  for (;;) {
    const now = await fetch(status).then((answer) => answer.json()).catch(() => ({ build, problems: "The preview has stopped." }));
    if (now.build !== build) return location.reload();
    if (notice.textContent !== now.problems) {
      notice.replaceChildren(hide, now.problems);
      if (now.problems) document.body.append(notice); else notice.remove();
    }
    await new Promise((wake) => setTimeout(wake, 250));
  }
})(document.currentScript.dataset);
