// The charts view: the last minutes of the monitor's samples, with a line for each member.

import { card, h, muted, pageHeader, svg, text } from "./dom.js";
import { compact, duration, size } from "./format.js";
import { following, kSampledMsMax, samples } from "./monitor.js";

/** @typedef {import("./api.js").Status} Status */
/** @typedef {(now: Status, before: Status | null) => number} Measure NaN: no value */
/** @typedef {{title: string, format: (value: number) => string, value: Measure, base?: number}} Chart */

const kGapMs = 15_000;
const kLineStyles = 5;

/** @param {number[]} numbers */
const sum = (numbers) => numbers.reduce((total, number) => total + number, 0);

/** @param {(status: Status) => number | undefined} counter @returns {Measure} */
const rate = (counter) => (now, before) => {
  const increase = before ? (counter(now) ?? NaN) - (counter(before) ?? NaN) : NaN;
  return before && increase >= 0 ? (1000 * increase) / (now.uptime_ms - before.uptime_ms) : NaN;
};

/**
 * Estimates a quantile, in milliseconds, of the durations between two samples.
 * @param {"requests" | "log_syncs"} histogram @param {number} fraction @returns {Measure}
 */
export const quantile = (histogram, fraction) => ({ load }, before) => {
  const earlier = before?.load?.[histogram];
  if (!load || !earlier) return NaN;
  const counts = load[histogram].map((count, index) => count - earlier[index]);
  let rank = fraction * sum(counts);
  if (!(rank > 0)) return NaN;
  let lower = 0;
  for (const [index, upper] of load.bounds_us.entries()) {
    if (counts[index] >= rank) return (lower + ((upper - lower) * rank) / counts[index]) / 1000;
    rank -= counts[index];
    lower = upper;
  }
  return lower / 1000;
};

/** @type {Chart[]} */
const kCharts = [
  { title: "Requests per second", format: compact, value: rate(({ load }) => load && sum(load.requests)) },
  { title: "Failed requests per second", format: compact, value: rate(({ load }) => load?.failed_requests) },
  { title: "Revisions per second", format: compact, value: rate((status) => status.revision) },
  { title: "Request latency, median", format: duration, value: quantile("requests", 0.5) },
  { title: "Request latency, 99th percentile", format: duration, value: quantile("requests", 0.99) },
  { title: "Log sync latency, 99th percentile", format: duration, value: quantile("log_syncs", 0.99) },
  { title: "Connections", format: compact, value: (status) => status.connections },
  { title: "Watches", format: compact, value: (status) => status.watches },
  { title: "Leases", format: compact, value: (status) => status.leases },
  { title: "Memory", format: size, base: 2, value: ({ load }) => load?.resident_bytes || NaN },
  { title: "State on disk", format: size, base: 2, value: (status) => status.state_bytes },
  { title: "Free disk space", format: size, base: 2, value: (status) => status.disk_free_bytes },
];

/**
 * The top of an axis: a round number whose half is round too.
 * @param {number} max @param {number} base
 */
function axisTop(max, base) {
  if (!(max > 0)) return 2;
  const power = base ** Math.floor(Math.log(max) / Math.log(base));
  return power * ([1, 2, 4, 6, 8].find((step) => step * power >= max) ?? base);
}

/** @param {Chart} chart @param {number} windowMs */
function draw({ title, format, value: measure, base = 10 }, windowMs) {
  const { ms: endMs, rows: members } = samples[samples.length - 1];
  const previous = (/** @type {number} */ at) =>
    at > 0 && samples[at].ms - samples[at - 1].ms < kGapMs ? samples[at - 1] : undefined;
  const lines = members.map(({ id }) => {
    const statuses = samples.map(({ rows }) => rows.find((row) => row.id === id)?.status);
    return statuses.map((now, at) => {
      const before = previous(at) && statuses[at - 1];
      // A restart resets the counters.
      return now ? measure(now, before && before.uptime_ms < now.uptime_ms ? before : null) : NaN;
    });
  });
  const style = (/** @type {number} */ index) => `line${index % kLineStyles}`;
  const top = axisTop(Math.max(...lines.flat().filter(Number.isFinite)), base);

  const paths = lines.map((values, index) => {
    const steps = values.map((value, at) => {
      if (!Number.isFinite(value)) return "";
      const x = 100 - (100 * (endMs - samples[at].ms)) / windowMs;
      const point = `${x.toFixed(2)} ${(100 - (100 * value) / top).toFixed(2)}`;
      // "h0" draws a dot where a line has only one point.
      return previous(at) && Number.isFinite(values[at - 1]) ? `L${point}` : `M${point}h0`;
    });
    return svg("path", { class: style(index), d: steps.join("") });
  });
  const legend = members.map(({ name }, index) => {
    const last = lines[index][samples.length - 1];
    return h("li", style(index), muted(text(name)), " ", h("b", "", Number.isFinite(last) ? format(last) : "–"));
  });
  const grid = [0, 50, 100].map((y) => svg("line", { x1: 0, x2: 100, y1: y, y2: y }));
  const axis = (/** @type {string} */ name, /** @type {string[]} */ labels) =>
    h("div", name, ...labels.map((label) => h("span", "", label)));
  const plot = h(
    "div",
    { class: "chart", "aria-hidden": "true" },
    axis("y", [format(top), format(top / 2), "0"]),
    svg("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none" }, ...grid, ...paths),
    axis("x", [`${duration(windowMs)} ago`, "now"]),
  );
  return card(title, h("div", "stack pad", h("ul", "row legend", ...legend), plot));
}

/** @type {import("./view.js").View} */
export function chartsView(_, signal) {
  const body = h("div", "charts");
  const { problem } = following(signal, body, ({ ms }) => {
    const windowMs = [30_000, 60_000, 120_000, 300_000].find((span) => span >= ms - samples[0].ms) ?? kSampledMsMax;
    return kCharts.map((chart) => draw(chart, windowMs));
  });
  const header = pageHeader("Charts", muted("Sampled since the console was opened"));
  return { element: h("div", "stack", header, problem, body) };
}
