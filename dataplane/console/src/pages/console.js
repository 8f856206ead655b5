// Keeps the figures of a page current, and sends its actions. Everything else works without it.
"use strict";

const REFRESH_MS = 5000;
const OFFLINE = "The console does not answer, so these figures are old. Check that it still runs.";
const body = document.getElementById("body");
const notice = document.getElementById("status");

async function refresh() {
  try {
    const text = await (await fetch(location.href)).text();
    const fresh = new DOMParser().parseFromString(text, "text/html").getElementById("body");
    const focused = body.contains(document.activeElement) && document.activeElement.getAttribute("href");
    body.replaceChildren(...fresh.childNodes);
    const links = [...body.querySelectorAll("a")];
    links.find((link) => link.getAttribute("href") === focused)?.focus({ preventScroll: true });
    if (notice.textContent === OFFLINE) notice.textContent = "";
  } catch {
    notice.textContent = OFFLINE;
  }
}

async function keepCurrent() {
  if (!document.hidden && getSelection().isCollapsed) await refresh();
  setTimeout(keepCurrent, REFRESH_MS);
}

document.addEventListener("click", async ({ target }) => {
  notice.textContent = "";
  const { action, confirm: question } = target.dataset;
  if (!action || (question && !confirm(question))) return;
  notice.textContent = "Working…";
  try {
    const request = { method: "POST", headers: { "X-Forebay-Action": "1" } };
    const { message } = await (await fetch(`api/v1/${action}`, request)).json();
    await refresh();
    notice.textContent = message;
  } catch {
    notice.textContent = OFFLINE;
  }
});

if ("live" in body.dataset) setTimeout(keepCurrent, REFRESH_MS);
