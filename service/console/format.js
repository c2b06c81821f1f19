// Numbers, sizes and times for people.

import { h } from "./dom.js";

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const rough = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const short = new Intl.NumberFormat("en", { maximumSignificantDigits: 3, notation: "compact" });
const zoned = new Intl.DateTimeFormat("en", { timeZoneName: "short" });

/** @param {number} number */
export const count = (number) => whole.format(number);

/** @param {number} number */
export const compact = (number) => short.format(number);

/** @param {number} number @param {string} noun @param {string} nouns */
export function plural(number, noun, nouns = `${noun}s`) {
  return `${count(number)} ${number === 1 ? noun : nouns}`;
}

/** @param {number} bytes */
export function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  let unit = 0;
  while (bytes >= 1024 ** (unit + 1) && unit < units.length - 1) unit++;
  return `${unit === 0 ? count(bytes) : rough.format(bytes / 1024 ** unit)} ${units[unit]}`;
}

/** @param {number} ms */
export function duration(ms) {
  if (ms > 0 && ms < 1) return `${rough.format(ms * 1000)} µs`;
  if (ms < 1000) return `${rough.format(ms)} ms`;
  if (ms < 10_000) return `${Math.round(ms / 100) / 10} s`;
  const seconds = Math.floor(ms / 1000);
  if (seconds < 120) return `${seconds} s`;
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return `${minutes} min`;
  const hours = Math.floor(minutes / 60);
  return hours < 24 ? `${hours} h ${minutes % 60} min` : `${Math.floor(hours / 24)} d ${hours % 24} h`;
}

/**
 * A duration that somebody has configured, as it is typed: 2m30s.
 * @param {number} ms
 */
export function exactDuration(ms) {
  const s = ms / 1000;
  const parts = { d: s / 86_400, h: (s / 3600) % 24, m: (s / 60) % 60, s: s % 60, ms: ms % 1000 };
  return Object.entries(parts).reduce((all, [unit, part]) => (part < 1 ? all : all + Math.floor(part) + unit), "");
}

/** @param {number} number */
const twoDigits = (number) => String(number).padStart(2, "0");

/**
 * The local time of day.
 * @param {Date} date
 */
export function clock(date) {
  return [date.getHours(), date.getMinutes(), date.getSeconds()].map(twoDigits).join(":");
}

/**
 * Local date, time and zone, with UTC as the tooltip.
 * @param {string | null | undefined} utc RFC 3339
 */
export function timestamp(utc) {
  if (!utc) return null;
  const date = new Date(utc);
  const day = [date.getFullYear(), date.getMonth() + 1, date.getDate()].map(twoDigits).join("-");
  const zone = h("span", "small nowrap", zoned.formatToParts(date).find(({ type }) => type === "timeZoneName")?.value);
  const local = h("span", "nowrap", `${day} ${clock(date)}`);
  return h("time", { class: "muted", datetime: utc, title: utc }, local, " ", zone);
}
