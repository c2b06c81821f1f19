// What all views share: their addresses, periodic refresh, and how failures are shown.

import { otherMembers } from "./api.js";
import { formatName, fromUrl, parseName, toUrl } from "./bytes.js";
import { button, confirmed, fill, form, h, input, loading, notice, text, toast, update } from "./dom.js";
import { ApiError, childOf } from "./request.js";

/** @typedef {import("./bytes.js").Bytes} Bytes */
/** @typedef {Record<string, Bytes | undefined>} Params */

/**
 * A view stops all its work when its signal aborts. If only the parameters of the address change,
 * navigate() may adopt them and return true; otherwise the view is built again.
 * @typedef {{element: HTMLElement, navigate?: (params: Params) => boolean}} Page
 * @typedef {(params: Params, signal: AbortSignal) => Page} View
 */

const kRefreshMs = 2000;
// A refresh that takes longer, or a stream that is silent for longer, leaves the view out of date.
export const kLateMs = 4000;

/**
 * The address of a view, such as #/keys?key=a/b.
 * @param {string} view @param {Params} params
 */
export function href(view, params = {}) {
  const query = Object.entries(params).flatMap(([name, value]) =>
    value ? [`${name}=${toUrl(value).replaceAll("%2F", "/")}`] : [],
  );
  return `#/${view}${query.length > 0 ? "?" : ""}${query.join("&")}`;
}

/** @returns {{view: string, params: Params}} */
export function currentAddress() {
  const [, view = "", query = ""] = /^#\/?([^?]*)\??(.*)/.exec(location.hash) ?? [];
  const pairs = [...query.matchAll(/([^&=]+)=([^&]*)/g)].map(([, name, value]) => [name, fromUrl(value)]);
  return { view, params: Object.fromEntries(pairs) };
}

/**
 * A form that opens `view` with other parameters.
 * @param {string} view @param {Params} params @param {Record<string, string>} labels of those that can be typed
 */
export function filterForm(view, params, labels) {
  const boxes = Object.entries(labels).map(([id, label]) =>
    input({ id, "aria-label": label, placeholder: label, value: formatName(params[id] ?? "") }),
  );
  const typed = () => Object.fromEntries(boxes.map((box) => [box.id, parseName(box.value)]));
  const open = () => (location.hash = href(view, { ...params, ...typed() }));
  return form("row filter", open, ...boxes, h("button", "", "Go"));
}

/**
 * Resolves after `ms`, or at once when `signal` aborts.
 * @param {number} ms @param {AbortSignal} signal @returns {Promise<void>}
 */
export function sleep(ms, signal) {
  return new Promise((resolve) => {
    const done = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", done);
      resolve();
    };
    const timer = setTimeout(done, signal.aborted ? 0 : ms);
    signal.addEventListener("abort", done);
  });
}

/** @param {unknown} error */
export const isForbidden = (error) => error instanceof ApiError && error.status === 403;

/** @param {unknown} error */
const messageOf = (error) => h("p", "", text(error instanceof Error ? error.message : String(error)));

/**
 * The cause of a failure: a word for the header, and a title for notices.
 * @param {unknown} error
 */
export function causeOf(error) {
  if (!(error instanceof ApiError)) return { word: "Unknown", title: "Something went wrong" };
  if (error.status === 0) return { word: "No answer", title: "This member does not answer" };
  if (error.status === 403) return { word: "Not permitted", title: "Not permitted" };
  if (error.status === 429) return { word: "Over a limit", title: "A limit is reached" };
  if (error.code === "noQuorum") return { word: "No quorum", title: "This member reaches no quorum" };
  return { word: "Unknown", title: "The request failed" };
}

/** @param {unknown} error */
export function failure(error) {
  // This member may be the only one that is down or cut off.
  const isLocal = error instanceof ApiError && (error.status === 0 || error.code === "noQuorum");
  const links = otherMembers().map(({ name, origin }) => h("a", { href: `${origin}/${location.hash}` }, text(name)));
  const others = isLocal && links.length > 0 && h("p", "row", "Other members:", ...links);
  return notice(isForbidden(error) ? "warn" : "bad", causeOf(error).title, messageOf(error), others);
}

/**
 * Like failure(), for a change. The notice stays true when the member answers again.
 * @param {unknown} error @param {string} advice for an unknown outcome
 */
export function failedChange(error, advice = "The change may have been made. Check before you try again.") {
  const isUnknown = error instanceof ApiError && error.outcome === "unknown";
  return isUnknown ? notice("bad", "The outcome is unknown", messageOf(error), h("p", "", advice)) : failure(error);
}

/**
 * Changes something after a confirmation. A failure is shown in the dialog, which stays open.
 * @param {string} title @param {string} verb @param {() => Promise<string>} change returns what it did
 * @param {import("./dom.js").Child[]} children
 */
export function act(title, verb, change, ...children) {
  const problem = h("div", "slot");
  const attempt = async () => {
    fill(problem);
    try {
      toast(await change());
      return true;
    } catch (error) {
      fill(problem, failedChange(error));
      // Escape closes the dialog even during the request.
      if (!problem.isConnected) toast(`${verb}: ${error instanceof Error ? error.message : error}`);
      return false;
    }
  };
  return confirmed(title, verb, [...children, problem], attempt);
}

/**
 * Says which members an answer leaves out.
 * @param {import("./api.js").Missing[]} missing
 */
export function missingNotice(missing) {
  const reasons = missing.map(({ message }) => h("p", "", text(message)));
  return missing.length > 0 && notice("warn", `Without ${missing.map(({ name }) => name).join(", ")}`, ...reasons);
}

/**
 * Calls `load` now and then periodically while the tab is visible, one call at a time. A failure is
 * shown in `problem` until a call succeeds.
 * @param {AbortSignal} signal
 * @param {() => Promise<void>} load
 * @param {{body?: HTMLElement, whileHidden?: () => boolean, everyMs?: number, onStale?: (error: unknown) => void}}
 *   options `body` shows that it is loading, is grey while it is out of date, and is emptied if the user may not see
 *   its content. `onStale` is called when a call fails or is late.
 */
export function refreshing(signal, load, options = {}) {
  const { body = h("div"), whileHidden = () => false, everyMs = kRefreshMs, onStale } = options;
  const problem = h("div", "slot");
  let pause = childOf(signal);
  const now = () => pause.abort();
  document.addEventListener("visibilitychange", now, { signal });
  body.append(loading());
  /** @param {unknown} error */
  const markStale = (error) => {
    if (signal.aborted) return;
    body.classList.add("stale");
    onStale?.(error);
  };

  const run = async () => {
    while (!signal.aborted) {
      pause = childOf(signal);
      const start = performance.now();
      let leastMs = kRefreshMs;
      const late = setTimeout(markStale, kLateMs, new ApiError({ status: 0 }));
      try {
        if (whileHidden() || !document.hidden) {
          await load();
          leastMs = everyMs;
          body.classList.remove("stale");
          update(problem);
        }
      } catch (error) {
        if (signal.aborted) return;
        markStale(error);
        const shown = failure(error);
        if (isForbidden(error)) {
          // Each refusal is a line in the audit log.
          leastMs = 3_600_000;
          shown.append(button("Try again", now, "quiet"));
          update(body);
        } else if (error instanceof ApiError) {
          leastMs = Math.max(leastMs, error.retryAfterMs);
        }
        body.querySelector(".loading")?.remove();
        update(problem, shown);
      }
      clearTimeout(late);
      // An expensive refresh runs less often.
      await sleep(Math.max(leastMs, Math.min(4 * (performance.now() - start), 10_000)), pause.signal);
      pause.abort();
    }
  };
  // The caller's variables are initialized before the first call.
  queueMicrotask(run);
  return { problem, now };
}

/**
 * Joins the listings of several ranges into one for Pages, and fills up pages that are short.
 * @template R, T
 * @param {() => R[]} rangesOf @param {number} least
 * @param {(range: R, cursor: string | null) => Promise<{items: T[], cursor: string | null}>} fetch
 */
export const chained = (rangesOf, least, fetch) => async (/** @type {string | null} */ position) => {
  const ranges = rangesOf();
  let [index, cursor] = JSON.parse(position ?? "[0, null]");
  /** @type {T[]} */
  const items = [];
  while (index < ranges.length && items.length < least) {
    const page = await fetch(ranges[index], cursor);
    items.push(...page.items);
    cursor = page.cursor;
    if (cursor === null) index++;
  }
  return { items, cursor: index < ranges.length ? JSON.stringify([index, cursor]) : null };
};

/**
 * A list that grows by pages on request. A refresh reads all pages that are shown.
 * @template T
 */
export class Pages {
  #wanted = 1;
  #more = false;
  #fetch;

  /** @param {(cursor: string | null) => Promise<{items: T[], cursor: string | null}>} fetch */
  constructor(fetch) {
    this.#fetch = fetch;
  }

  async load() {
    /** @type {T[]} */
    const items = [];
    /** @type {string | null} */
    let cursor = null;
    for (let pages = 0; pages < this.#wanted; pages++) {
      /** @type {{items: T[], cursor: string | null}} */
      const page = await this.#fetch(cursor);
      items.push(...page.items);
      cursor = page.cursor;
      if (cursor === null) break;
    }
    this.#more = cursor !== null;
    return items;
  }

  /** @param {() => void} refresh */
  footer(refresh) {
    const grow = () => {
      this.#wanted++;
      refresh();
    };
    return this.#more && h("footer", "", button("Show more", grow));
  }
}
