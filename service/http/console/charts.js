// The charts view: samples this member's /metrics and draws the last minutes.

import { metrics } from "./api.js";
import { card, h, muted, pageHeader, svg, update } from "./dom.js";
import { compact, duration, size } from "./format.js";
import { refreshing } from "./view.js";

/** @typedef {{ms: number, values: Map<string, number>}} Sample */
/** @typedef {{label: string, value: (now: Sample, before: Sample | undefined) => number}} Series NaN: no value */
/** @typedef {{title: string, format: (value: number) => string, series: Series[], base?: number}} Chart */

const kWindowMsMax = 10 * 60_000;
const kGapMs = 15_000;
/** @type {import("./dom.js").Tone[]} */
const kTones = ["info", "warn"];

/**
 * Kept while other views are open.
 * @type {Sample[]}
 */
const samples = [];

/**
 * Reads Prometheus' text format. Series are summed over their labels, except that a histogram's
 * buckets stay apart, as "NAME LE".
 * @param {string} exposition
 */
export function parseMetrics(exposition) {
  /** @type {Map<string, number>} */
  const values = new Map();
  for (const [, metric, labels = "", value] of exposition.matchAll(/^(\w+)(?:\{(.*)\})? (\S+)/gm)) {
    const bound = /(?:^|,)le="([^"]+)"/.exec(labels);
    const name = bound ? `${metric} ${bound[1]}` : metric;
    values.set(name, (values.get(name) ?? 0) + Number(value));
  }
  return values;
}

/** @param {string} name @param {Sample} now @param {Sample | undefined} before */
function increase(name, now, before) {
  if (!before || !now.values.has(name)) return NaN;
  const difference = (now.values.get(name) ?? 0) - (before.values.get(name) ?? 0);
  return difference < 0 ? NaN : difference; // The member restarted.
}

/** @param {string} name @returns {Series["value"]} */
const gauge = (name) => (now) => now.values.get(name) ?? NaN;

/** @param {string} name @returns {Series["value"]} */
const rate = (name) => (now, before) => (increase(name, now, before) * 1000) / (now.ms - (before?.ms ?? NaN));

/**
 * Estimates a quantile, in milliseconds, of the observations between two samples.
 * @param {string} histogram @param {number} fraction @returns {Series["value"]}
 */
export function quantile(histogram, fraction) {
  const prefix = `${histogram}_bucket `;
  return (now, before) => {
    const rank = fraction * increase(`${prefix}+Inf`, now, before);
    if (!(rank > 0)) return NaN;
    const buckets = [...now.values.keys()]
      .filter((name) => name.startsWith(prefix) && !name.endsWith("Inf"))
      .map((name) => ({ bound: Number(name.slice(prefix.length)) * 1000, count: increase(name, now, before) }))
      .sort((a, b) => a.bound - b.bound);
    let lower = { bound: 0, count: 0 };
    for (const upper of buckets) {
      if (upper.count >= rank) {
        return lower.bound + ((upper.bound - lower.bound) * (rank - lower.count)) / (upper.count - lower.count);
      }
      lower = upper;
    }
    return lower.bound;
  };
}

/** @param {string} title @param {string} histogram @returns {Chart} */
function latencies(title, histogram) {
  const series = [
    { label: "Median", value: quantile(histogram, 0.5) },
    { label: "99th percentile", value: quantile(histogram, 0.99) },
  ];
  return { title, format: duration, series };
}

/** @type {Chart[]} */
const kCharts = [
  {
    title: "Requests per second",
    format: compact,
    series: [
      { label: "All", value: rate("coord_request_duration_seconds_count") },
      { label: "Failed", value: rate("coord_request_errors_total") },
    ],
  },
  latencies("Request latency", "coord_request_duration_seconds"),
  {
    title: "Revisions per second",
    format: compact,
    series: [{ label: "Whole cluster", value: rate("coord_revision") }],
  },
  latencies("Log sync latency", "coord_log_sync_duration_seconds"),
  {
    title: "Clients",
    format: compact,
    series: [
      { label: "Connections", value: gauge("coord_client_connections") },
      { label: "Watches", value: gauge("coord_watches") },
    ],
  },
  {
    title: "Size",
    format: size,
    base: 2,
    series: [
      { label: "Memory", value: gauge("process_resident_memory_bytes") },
      { label: "State on disk", value: gauge("coord_state_bytes") },
    ],
  },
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
function draw({ title, format, series, base = 10 }, windowMs) {
  const endMs = samples[samples.length - 1].ms;
  const previous = (/** @type {number} */ at) =>
    at > 0 && samples[at].ms - samples[at - 1].ms < kGapMs ? samples[at - 1] : undefined;
  const lines = series.map(({ value }) => samples.map((sample, at) => value(sample, previous(at))));
  const top = axisTop(Math.max(...lines.flat().filter(Number.isFinite)), base);

  const paths = lines.map((values, index) => {
    const steps = values.map((value, at) => {
      if (!Number.isFinite(value)) return "";
      const x = 100 - (100 * (endMs - samples[at].ms)) / windowMs;
      const point = `${x.toFixed(2)} ${(100 - (100 * value) / top).toFixed(2)}`;
      // "h0" draws a dot where a line has only one point.
      return previous(at) && Number.isFinite(values[at - 1]) ? `L${point}` : `M${point}h0`;
    });
    return svg("path", { class: kTones[index], d: steps.join("") });
  });
  const legend = series.map(({ label }, index) => {
    const last = lines[index][samples.length - 1];
    return h("li", kTones[index], muted(`${label} `), h("b", "", Number.isFinite(last) ? format(last) : "–"));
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
  const load = async () => {
    const values = parseMetrics(await metrics(signal));
    const ms = Date.now();
    samples.push({ ms, values });
    while (samples[0].ms < ms - kWindowMsMax) samples.shift();
    const windowMs = [30_000, 60_000, 120_000, 300_000].find((span) => span >= ms - samples[0].ms) ?? kWindowMsMax;
    update(body, ...kCharts.map((chart) => draw(chart, windowMs)));
  };
  const { problem } = refreshing(signal, load, { body, whileHidden: true });
  const header = pageHeader("Charts", muted("Of this member, sampled while this view is open"));
  return { element: h("div", "stack", header, problem, body) };
}
