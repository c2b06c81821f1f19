// Requests to the member that served the page: the token, timeouts, errors and event streams.

import { fromText, toUrl } from "./bytes.js";
import { h } from "./dom.js";

/**
 * Values are bytes. `true` is a flag; empty and missing values are left out.
 * @typedef {Record<string, string | number | boolean | null | undefined>} Query
 * @typedef {{user: string, password: string}} Account
 * @typedef {{status: number, code?: string, message?: string, outcome?: string, retry_after_ms?: number}} Problem
 * @typedef {{query?: Query, headers?: Record<string, string>, body?: BodyInit, signal?: AbortSignal}} Options
 */

// A member that sends nothing for this long counts as gone. It exceeds the member's own timeouts.
const kSilenceMs = 15_000;
// A proxy may serve the console under a path, and other clusters under other paths.
const kRoot = new URL("..", import.meta.url).pathname.slice(0, -1);
const kTokenItem = `coord-token${kRoot}`;

/** A failed request. Status 0: there was no answer. */
export class ApiError extends Error {
  /** @param {Problem} problem */
  constructor(problem) {
    super(problem.message ?? `The answer had HTTP status ${problem.status}.`);
    this.status = problem.status;
    this.code = problem.code ?? "";
    this.outcome = problem.outcome ?? "unknown";
    this.retryAfterMs = problem.retry_after_ms ?? 0;
  }
}

/** Fires "expired" when the member rejects this tab's login, or wants one. */
export const loginEvents = new EventTarget();

/** The tab's storage; null if the browser blocks it, and a reload then needs a new login. */
function storage() {
  try {
    return window.sessionStorage;
  } catch {
    return null;
  }
}

let token = storage()?.getItem(kTokenItem) ?? null;

/**
 * Stands in for the token while the cluster cannot store one. It is only kept in memory.
 * @type {Account | null}
 */
let account = null;

export const hasToken = () => token !== null;
export const accountInUse = () => account;

/** @param {string | null} value @param {Account | null} instead */
export function setToken(value, instead = null) {
  token = value;
  account = instead;
  if (value === null) storage()?.removeItem(kTokenItem);
  else storage()?.setItem(kTokenItem, value);
}

/** @param {Account} given */
export const basic = ({ user, password }) => `Basic ${btoa(fromText(`${user}:${password}`))}`;

const authorization = () => (token ? `Bearer ${token}` : account && basic(account));

/**
 * A controller that also aborts with `signal`. Abort it when done.
 * @param {AbortSignal | undefined} signal
 */
export function childOf(signal) {
  const child = new AbortController();
  if (signal?.aborted) child.abort();
  signal?.addEventListener("abort", () => child.abort(), { signal: child.signal });
  return child;
}

/** @param {string} path @param {Query} query */
function urlOf(path, query) {
  const parts = Object.entries(query).flatMap(([name, value]) => {
    if (value === true) return [name];
    return value || value === 0 ? [`${name}=${toUrl(String(value))}`] : [];
  });
  return kRoot + (parts.length > 0 ? `${path}?${parts.join("&")}` : path);
}

/** @param {number} status @param {string} body which a proxy may have written @returns {Problem} */
function problemOf(status, body) {
  try {
    return { ...JSON.parse(body), status };
  } catch {
    return status >= 502 && status <= 504 ? { status: 0, message: "The proxy gets no answer." } : { status };
  }
}

/**
 * Sends a request, and passes the body of a successful answer to `onText` as it arrives.
 * @param {string} method @param {string} path @param {Options} options @param {(text: string) => void} onText
 * @throws {ApiError}
 */
async function exchange(method, path, { query = {}, headers = {}, body, signal }, onText) {
  const credentials = authorization();
  const control = childOf(signal);
  let timer = 0;
  /** @template T @param {Promise<T>} step */
  const arrival = (step) => {
    clearTimeout(timer);
    timer = setTimeout(() => control.abort(), kSilenceMs);
    return step.catch(() => Promise.reject(new ApiError({ status: 0, message: "No response arrived." })));
  };
  try {
    const all = { Accept: "application/json", ...(credentials && { Authorization: credentials }), ...headers };
    const sent = fetch(urlOf(path, query), { method, headers: all, body, cache: "no-store", signal: control.signal });
    const response = await arrival(sent);
    if (!response.ok) throw new ApiError(problemOf(response.status, await arrival(response.text())));
    const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
    while (reader) {
      const { value } = await arrival(reader.read());
      if (value === undefined) break;
      onText(value);
    }
  } catch (error) {
    // The answer to a request from before a new login says nothing about that login.
    const isOfLogin = path !== "/v1/login" && !headers.Authorization && authorization() === credentials;
    if (error instanceof ApiError && error.status === 401 && isOfLogin) loginEvents.dispatchEvent(new Event("expired"));
    throw error;
  } finally {
    clearTimeout(timer);
    control.abort();
  }
}

/** @param {string} method @param {string} path @param {Options} options @throws {ApiError} */
export async function requestText(method, path, options = {}) {
  let body = "";
  await exchange(method, path, options, (text) => (body += text));
  return body;
}

/** @param {string} method @param {string} path @param {Options} options @returns {Promise<any>} @throws {ApiError} */
export async function requestJson(method, path, options = {}) {
  return JSON.parse(await requestText(method, path, options));
}

/**
 * Lets the browser save an answer as it arrives, which only a link or a form can. A form can carry
 * the token outside the URL. A refusal appears in a new tab.
 * @param {string} path
 */
export function requestDownload(path) {
  const field = token && h("input", { type: "hidden", name: "token", value: token });
  const form = h("form", { method: "post", action: urlOf(path, {}), target: "_blank" }, field);
  document.body.append(form);
  form.submit();
  form.remove();
}

/**
 * Reads an event stream whose events are one line of JSON each. EventSource cannot send a token.
 * @param {string} path @param {Query} query @param {AbortSignal} signal @param {(message: any) => void} onMessage
 * @returns {Promise<never>}
 * @throws {ApiError} when the stream ends
 */
export async function readEvents(path, query, signal, onMessage) {
  let unfinished = "";
  await exchange("GET", path, { query, signal, headers: { Accept: "text/event-stream" } }, (text) => {
    const lines = text.split("\n");
    lines[0] = unfinished + lines[0];
    unfinished = lines.pop() ?? "";
    for (const line of lines) {
      if (!line.startsWith("data:")) continue;
      const message = JSON.parse(line.slice("data:".length));
      if (message.type === "error") throw new ApiError(message.error);
      onMessage(message);
    }
  });
  throw new ApiError({ status: 0, message: "The member closed the connection." });
}
