// What all views share: their addresses, periodic refresh, and how failures are shown.

import { otherMembers } from "./api.js";
import { formatName, fromUrl, parseName, toUrl } from "./bytes.js";
import { button, form, h, input, loading, notice, text, update } from "./dom.js";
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
 * A form that opens `view` for a prefix.
 * @param {string} view @param {Bytes} prefix @param {string} label
 */
export function prefixForm(view, prefix, label) {
  const box = input({ id: "prefix", "aria-label": label, placeholder: label, value: formatName(prefix) });
  const open = () => (location.hash = href(view, { prefix: parseName(box.value) }));
  return form("row filter", open, box, h("button", "", "Go"));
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

/** @param {unknown} error @param {string} hint what a user who lacks the right can do instead */
export function failure(error, hint = "") {
  const message = h("p", "", text(error instanceof Error ? error.message : String(error)));
  if (!(error instanceof ApiError)) return notice("bad", "Something went wrong", message);
  if (error.status === 403) {
    const isDenied = hint !== "" && error.message.includes('" denies it on ');
    const advice = isDenied ? "Part of this range is denied. Enter a prefix that leaves that part out." : hint;
    return notice("warn", "Not permitted", message, advice && h("p", "", advice));
  }
  if (error.status === 0) {
    const links = otherMembers().map(({ name, origin }) => h("a", { href: `${origin}/${location.hash}` }, text(name)));
    const others = links.length > 0 && h("p", "row", "Other members:", ...links);
    return notice("bad", "This member does not answer", h("p", "", "What is shown may be out of date."), others);
  }
  if (error.code === "noQuorum") return notice("bad", "The cluster has no quorum", message);
  return notice("bad", error.status === 429 ? "Too many requests" : "The request failed", message);
}

/**
 * Calls `load` now and then periodically while the tab is visible, one call at a time. A failure is
 * shown in `problem` until a call succeeds.
 * @param {AbortSignal} signal
 * @param {() => Promise<void>} load
 * @param {{hint?: string, body?: HTMLElement, whileHidden?: boolean}} options `hint`: see failure().
 *   `body` shows that it is loading, and is emptied if the user may not see its content.
 */
export function refreshing(signal, load, { hint = "", body = h("div"), whileHidden = false } = {}) {
  const problem = h("div", "slot");
  let pause = childOf(signal);
  const now = () => pause.abort();
  document.addEventListener("visibilitychange", now, { signal });
  body.append(loading());

  const run = async () => {
    while (!signal.aborted) {
      pause = childOf(signal);
      const start = performance.now();
      let leastMs = kRefreshMs;
      try {
        if (whileHidden || !document.hidden) {
          await load();
          update(problem);
        }
      } catch (error) {
        if (signal.aborted) return;
        const shown = failure(error, hint);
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
