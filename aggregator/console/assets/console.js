// Adds live updates, search as you type, keyboard shortcuts and the theme switch. Every page also works without it.

const SECOND_MS = 1000;
const FETCH_TIMEOUT_MS = 30 * SECOND_MS;

// ── Page refresh ─────────────────────────────────────────────────────────────────────────────────────

/** Patch `old` to match `fresh`. Unchanged nodes are kept, which preserves focus, selection and open details. */
function morph(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  if (old.nodeName !== fresh.nodeName || old.id !== fresh.id) {
    old.replaceWith(document.importNode(fresh, true));
    return;
  }
  if (old.nodeType !== Node.ELEMENT_NODE) {
    old.nodeValue = fresh.nodeValue;
    return;
  }
  const mine = (name) => name === "open" || (name === "value" && old === document.activeElement);
  for (const { name } of [...old.attributes]) {
    if (!fresh.hasAttribute(name) && !mine(name)) old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) !== value && !mine(name)) old.setAttribute(name, value);
  }
  let next = old.firstChild;
  const drop = () => {
    const gone = next;
    next = next.nextSibling;
    gone.remove();
  };
  for (const child of fresh.childNodes) {
    const own = child.id ? findSiblingById(next, child.id) : next?.id ? null : next;
    if (!own) {
      old.insertBefore(document.importNode(child, true), next);
      continue;
    }
    while (next !== own) drop();
    next = own.nextSibling;
    morph(own, child);
  }
  while (next) drop();
}

/** Elements with an ID keep their identity when siblings are inserted or removed. */
function findSiblingById(node, id) {
  while (node && node.id !== id) node = node.nextSibling;
  return node;
}

let isRefreshing = false;
let isStale = false;
let lastRefreshMs = 0;
let refreshTimer = 0;

/** Schedule a refresh after a change, throttled so that a page uses at most a fifth of the aggregator's time. */
function scheduleRefresh() {
  refreshTimer ||= setTimeout(() => {
    refreshTimer = 0;
    refresh();
  }, 4 * lastRefreshMs);
}

/** Run one refresh at a time. On a slow connection, restarting on every change would mean that none completes. */
async function refresh() {
  isStale = true;
  if (isRefreshing) return;
  isRefreshing = true;
  while (isStale) {
    isStale = false;
    const began = performance.now();
    await fetchAndPatch();
    lastRefreshMs = performance.now() - began;
  }
  isRefreshing = false;
}

async function fetchAndPatch() {
  const asked = location.search;
  try {
    const answer = await fetch(location.href, { signal: AbortSignal.timeout(FETCH_TIMEOUT_MS) });
    // The session has expired. The login form asks for the token and then redirects back here.
    if (answer.status === 401) location.reload();
    if (!answer.ok) return showLiveStatus(false);
    const fresh = new DOMParser().parseFromString(await answer.text(), "text/html");
    // The user changed the search while this request was in flight.
    if (asked !== location.search) return;
    for (const id of ["main", "head"]) {
      const [old, now] = [document.getElementById(id), fresh.getElementById(id)];
      if (old && now) morph(old, now);
    }
    showLiveStatus(events.readyState === EventSource.OPEN);
  } catch {
    showLiveStatus(false);
  }
}

// ── Live ─────────────────────────────────────────────────────────────────────────────────────────────

let live = false;

function showLiveStatus(isLive) {
  live = isLive;
  const pulse = document.querySelector("[data-pulse]");
  if (!pulse) return;
  pulse.textContent = isLive ? "Live" : "Not live";
  pulse.classList.toggle("live", isLive);
}

let events = null;

/** Subscribe only while the page is visible. Browsers allow six connections per server, and each stream holds one. */
function watch() {
  events?.close();
  if (document.hidden) return;
  const execution = document.body.dataset.execution;
  events = new EventSource("/console/events" + (execution ? `?execution=${execution}` : ""));
  events.addEventListener("open", () => showLiveStatus(true));
  events.addEventListener("change", scheduleRefresh);
  events.addEventListener("error", () => {
    showLiveStatus(false);
    // Browsers stop reconnecting after a non-stream response, but the aggregator may just be restarting.
    if (events.readyState === EventSource.CLOSED) setTimeout(watch, 5 * SECOND_MS);
  });
}

/** Refresh periodically while an attempt waits for responses, or a service waits to be read. */
function refreshWhileWaiting() {
  setInterval(() => {
    if (live && !document.hidden && document.querySelector("[data-waiting]")) scheduleRefresh();
  }, 2 * SECOND_MS);
}

// ── Search, keys, theme ──────────────────────────────────────────────────────────────────────────────

function searchWhileTyping(field) {
  let waiting = 0;
  field.addEventListener("input", () => {
    clearTimeout(waiting);
    waiting = setTimeout(() => {
      const wanted = new URLSearchParams(new FormData(field.form));
      history.replaceState(null, "", `${field.form.getAttribute("action")}?${wanted}`);
      refresh();
    }, 150);
  });
  document.addEventListener("keydown", (event) => {
    const typing = event.target.closest("input, textarea, select");
    if (event.key !== "/" || typing || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    field.focus();
    field.select();
  });
}

function setUpThemeButton(button) {
  const themes = ["system", "light", "dark"];
  const root = document.documentElement;
  const show = () => (button.textContent = `Theme: ${root.dataset.theme ?? "system"}`);
  button.hidden = false;
  button.addEventListener("click", () => {
    const next = themes[(themes.indexOf(root.dataset.theme ?? "system") + 1) % themes.length];
    if (next === "system") delete root.dataset.theme;
    else root.dataset.theme = next;
    try {
      if (next === "system") localStorage.removeItem("hourglass-theme");
      else localStorage.setItem("hourglass-theme", next);
    } catch {
      // Without storage, the theme applies only until the user leaves the page.
    }
    show();
  });
  show();
}

const field = document.querySelector("[data-search]");
if (field) searchWhileTyping(field);
setUpThemeButton(document.querySelector("[data-theme-button]"));
if (document.querySelector("[data-pulse]")) {
  watch();
  document.addEventListener("visibilitychange", watch);
  refreshWhileWaiting();
}
