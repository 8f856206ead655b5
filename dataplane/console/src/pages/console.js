// Keeps the figures of a page current, and sends its actions. Everything else works without it.
"use strict";

const REFRESH_MS = 5000;
const SLOWEST_MS = 30000;
const OFFLINE = "The console does not answer, so these figures are old. Check that it still runs.";
const body = document.getElementById("body");
const notice = document.getElementById("status");

function tell(text, isError = false) {
  notice.textContent = text;
  notice.classList.toggle("error", isError);
}

async function refresh() {
  try {
    const text = await (await fetch(location.href)).text();
    const page = new DOMParser().parseFromString(text, "text/html");
    // An error has begun or ended, so the heading differs, too.
    if (page.title !== document.title) return location.reload();
    const fresh = page.getElementById("body");
    const focused = body.contains(document.activeElement) && document.activeElement.getAttribute("href");
    body.replaceChildren(...fresh.childNodes);
    const links = [...body.querySelectorAll("a")];
    links.find((link) => link.getAttribute("href") === focused)?.focus({ preventScroll: true });
    if (notice.textContent === OFFLINE) tell("");
  } catch {
    tell(OFFLINE, true);
  }
}

async function keepCurrent() {
  const start = performance.now();
  if (!document.hidden && getSelection().isCollapsed) await refresh();
  // A page of a large tree keeps masters and workers busy, so it gets at most a tenth of their time.
  setTimeout(keepCurrent, Math.min(Math.max(REFRESH_MS, 10 * (performance.now() - start)), SLOWEST_MS));
}

document.addEventListener("click", async ({ target }) => {
  tell("");
  const { action, confirm: question } = target.dataset;
  if (!action || (question && !confirm(question))) return;
  tell("Working…");
  try {
    const request = { method: "POST", headers: { "X-Forebay-Action": "1" } };
    const response = await fetch(`api/v1/${action}`, request);
    const { message } = await response.json();
    await refresh();
    tell(message, !response.ok);
  } catch {
    tell(OFFLINE, true);
  }
});

if ("live" in body.dataset) setTimeout(keepCurrent, REFRESH_MS);
