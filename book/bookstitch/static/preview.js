// Added to every page by the preview (preview.py): reloads the page after a build, and shows its faults and what is running.
(async ({ build, status }) => {
  const notice = Object.assign(document.createElement("pre"), { id: "bookstitch-problems", role: "alert" });
  notice.style.cssText = `position: fixed; inset: auto 0 0; z-index: 9999; max-height: 40vh; margin: 0; padding: 1rem; overflow: auto;
    white-space: pre-wrap; border: 0; border-radius: 0; background: #6b1414; color: #fff`;
  const hide = Object.assign(document.createElement("input"), { type: "button", value: "Hide", onclick: () => notice.remove() });
  hide.style.cssText = "float: right; position: sticky; top: 0";   // an old course may keep some warnings for good
  const activity = Object.assign(document.createElement("div"), { id: "bookstitch-activity", role: "status" });
  activity.style.cssText = `position: fixed; inset: auto 1rem 1rem auto; z-index: 10000; max-width: min(28rem, 100vw - 2rem);
    padding: 0.5rem 0.75rem; border-radius: 0.4rem; background: #174a7c; color: #fff; font: 0.875rem system-ui;
    overflow-wrap: anywhere; pointer-events: none`;
  for (;;) {
    const now = await fetch(status).then((answer) => answer.json()).catch(() => ({ build, problems: "The preview has stopped." }));
    if (now.build !== build) return location.reload();
    if (notice.textContent !== now.problems) {
      notice.replaceChildren(hide, now.problems);
      if (now.problems) document.body.append(notice); else notice.remove();
    }
    if (activity.textContent !== (now.activity ?? "")) {
      activity.textContent = now.activity ?? "";
      if (now.activity) document.body.append(activity); else activity.remove();
    }
    await new Promise((wake) => setTimeout(wake, 250));
  }
})(document.currentScript.dataset);
