// The console's entry point: finds out who is logged in, and shows the view that the address names.

import { accessView, loginForm } from "./access.js";
import { currentLogin, logIn, logOut, renewLogin } from "./api.js";
import { chartsView } from "./charts.js";
import { clientsView } from "./clients.js";
import { clusterView } from "./cluster.js";
import { badge, button, byId, confirmed, empty, fill, h, text, toast, update } from "./dom.js";
import { drafts, hasUnsavedEdit } from "./editor.js";
import { eventsView } from "./events.js";
import { groupsView } from "./groups.js";
import { jobsView } from "./jobs.js";
import { keysView } from "./keys.js";
import { locksView } from "./locks.js";
import { hasLeader, health, isStale, samples, startMonitor } from "./monitor.js";
import { ApiError, accountInUse, childOf, hasToken, loginEvents, setToken } from "./request.js";
import { setRights } from "./rights.js";
import { sessionsView } from "./sessions.js";
import { settingsView } from "./settings.js";
import { currentAddress, href, refreshing, sleep } from "./view.js";

/** @typedef {import("./api.js").Login} Login */

const kRenewalRetryMs = 2000;
const kRenewalMsMax = 10 * 60_000;

/** Ends the views, the renewals or the form that belong to the current login. */
let scope = new AbortController();
/**
 * The last answer about the login; null before the first.
 * @type {Login | null}
 */
let known = null;

const closeDialogs = () => document.querySelectorAll("dialog").forEach((dialog) => dialog.close());

function clearPage() {
  scope.abort();
  scope = new AbortController();
  closeDialogs();
  for (const id of ["nav", "health", "account", "main"]) fill(byId(id));
  return scope.signal;
}

/** @param {AbortSignal} signal */
async function readLogin(signal) {
  try {
    return await currentLogin(signal);
  } catch (error) {
    // A member without a quorum cannot tell an expired token from a new one. It can check a password.
    if (error instanceof ApiError && error.code === "noQuorum" && hasToken()) onExpired();
    throw error;
  }
}

/**
 * Builds the views again if the user's rights have changed.
 * @param {Login} shown @param {AbortSignal} signal
 */
async function checkLogin(shown, signal) {
  /** @param {Login} login */
  const rightsOf = ({ enabled, user, admin, roles }) => JSON.stringify([enabled, user, admin || roles]);
  const login = await readLogin(signal);
  if (login.enabled && login.user === null) onExpired();
  else if (rightsOf(login) !== rightsOf(shown)) start();
}

function start() {
  const signal = clearPage();
  const body = h("div");
  const load = async () => {
    const login = await readLogin(signal);
    const isOtherUser = login.user !== null && known?.user && login.user !== known.user;
    if (isOtherUser) drafts.clear();
    known = login;
    setRights(login);
    if (login.enabled && login.user === null) showLogin("This cluster requires a login.");
    else showViews(login);
  };
  fill(byId("main"), refreshing(signal, load, { body }).problem, body);
}

/** @param {string} reason */
function showLogin(reason) {
  clearPage();
  document.title = "Log in · Coord";
  fill(byId("main"), loginForm(reason, start, !known?.enabled && button("Continue without", start)));
  byId("main").querySelector("input")?.focus();
}

// A client certificate cannot be given up.
const canLogOut = () => hasToken() || accountInUse() !== null;

function onExpired() {
  const reason = canLogOut() ? "Your login has ended. Log in again to continue." : "This cluster requires a login.";
  if (known && !canLogOut()) known.enabled = true;
  setToken(null);
  showLogin(reason);
}

async function onLogOut() {
  if (hasUnsavedEdit() && !(await confirmed("Discard your unsaved edit?", "Log out"))) return;
  // Requests with the token would fail from now on.
  clearPage();
  try {
    if (hasToken()) await logOut();
  } catch {
    // After a 401 the token is gone, as intended.
    if (hasToken()) toast("The member did not confirm the logout. The token stays valid until it expires.");
  }
  setToken(null);
  drafts.clear();
  start();
}

/** @param {AbortSignal} signal */
async function keepRenewing(signal) {
  while (!signal.aborted) {
    const ttlMs = (await renewLogin(signal).catch(() => null))?.ttl_ms;
    await sleep(ttlMs ? Math.min(ttlMs / 3, kRenewalMsMax) : kRenewalRetryMs, signal);
  }
}

/**
 * Exchanges the password of a login without a quorum for a token.
 * @param {AbortSignal} signal
 */
async function replacePassword(signal) {
  const account = accountInUse();
  const login = account && (await logIn(account.user, account.password).catch(() => null));
  if (!login?.token || signal.aborted || account !== accountInUse()) return;
  setToken(login.token);
  keepRenewing(signal);
}

function showHealth() {
  const { cluster, rows } = samples.at(-1) ?? {};
  const { tone, word, detail } = health();
  const member = rows?.find((row) => row.id === cluster?.member)?.name ?? "";
  const title = cluster && `${detail}. This is member ${member} of cluster ${cluster.cluster}.`;
  update(byId("health"), h("a", { href: href("cluster"), title }, text(member), " ", badge(tone, word)));
}

/** @param {Login} login */
function showAccount({ user, admin }) {
  if (user === null) {
    const reason = "Access control is off. A login records you as the author of your changes.";
    return fill(byId("account"), button("Log in", () => showLogin(reason), "quiet"));
  }
  const leave = canLogOut() && button("Log out", onLogOut, "quiet");
  const who = h("span", "", h("span", "unseen", "Logged in as "), text(user));
  fill(byId("account"), who, admin && badge("plain", "admin"), leave);
}

/** @param {Login} login */
function showViews(login) {
  const signal = clearPage();
  showAccount(login);
  if (hasToken()) keepRenewing(signal);
  const onUpdate = () => {
    showHealth();
    if (!isStale() && hasLeader(samples[samples.length - 1].rows)) replacePassword(signal);
  };
  startMonitor(signal, () => checkLogin(login, signal), onUpdate);

  // A link keeps the view's last prefix.
  const tabs = [
    { id: "cluster", label: "Cluster", view: clusterView },
    { id: "keys", label: "Keys", view: keysView },
    { id: "locks", label: "Locks", view: locksView },
    { id: "groups", label: "Groups", view: groupsView },
    { id: "jobs", label: "Jobs", view: jobsView },
    { id: "sessions", label: "Sessions", view: sessionsView },
    { id: "clients", label: "Clients", view: clientsView },
    { id: "events", label: "Events", view: eventsView },
    { id: "charts", label: "Charts", view: chartsView },
    { id: "settings", label: "Settings", view: settingsView },
    { id: "access", label: "Access", view: accessView(login.enabled) },
  ].map((tab) => ({ ...tab, prefix: "" }));

  /** @type {{id: string, page: import("./view.js").Page, control: AbortController} | null} */
  let shown = null;
  const main = byId("main");
  const route = () => {
    closeDialogs();
    const { view, params } = currentAddress();
    const id = view || "cluster";
    const tab = tabs.find((other) => other.id === id);
    if (tab) tab.prefix = params.prefix ?? "";
    const links = tabs.map((other) => {
      const attributes = { href: href(other.id, { prefix: other.prefix }), "aria-current": other === tab && "page" };
      return h("a", attributes, other.label);
    });
    update(byId("nav"), ...links);
    document.title = `${tab?.label ?? "Not found"} · Coord`;
    if (shown?.id === id && shown.page.navigate?.(params)) return;

    const focusedId = shown?.id === id && main.contains(document.activeElement) && document.activeElement?.id;
    const isFirst = shown === null;
    shown?.control.abort();
    const control = childOf(signal);
    const page = tab?.view(params, control.signal) ?? { element: empty("There is no such page") };
    shown = { id, page, control };
    fill(main, page.element);
    if (isFirst) return;
    ((focusedId && document.getElementById(focusedId)) || main).focus({ preventScroll: true });
    window.scrollTo(0, 0);
  };
  window.addEventListener("hashchange", route, { signal });
  route();
}

// The link's own target would replace the view's address.
byId("skip").onclick = (event) => {
  event.preventDefault();
  byId("main").focus();
};
window.addEventListener("beforeunload", (event) => {
  if (hasUnsavedEdit()) event.preventDefault();
});
loginEvents.addEventListener("expired", onExpired);
start();
