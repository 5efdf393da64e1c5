// Graphs of the usage history that nodes retain.

import { pathThrough, total } from "../model/graph.js";
import { bytes } from "../model/quantity.js";
import { h } from "./dom.js";
import { count, skippedNodes } from "./parts.js";

/** @typedef {import("./app.js").App} App */
/** @typedef {{ title: string, format: (value: number) => string, capacity?: number, unit?: string, isFault?: boolean }} Curve Values with a `unit` are counts, and are summed. */
/** @typedef {Curve & { field: NodeHistory.Field }} Metric */

/** In seconds. */
const RANGES = new Map([["1h", 3_600], ["3h", 10_800], ["24h", 86_400], ["7d", 604_800]]);
const DEFAULT_RANGE = "3h";
const REFRESH_MS = 30_000;
const POINTS = 180;
const SERIES_MAX = 200;
/** The time axis starts at the first sample, but spans at least this many steps. */
const STEPS_MIN = 5;

/** The pointer's position from 0 to 1. All graphs show their values at that time. @type {number | undefined} */
let pointer;

/** @param {App} app */
export function timeRange(app, initial = DEFAULT_RANGE) {
  const range = [...RANGES.keys()].find((name) => name === app.query.get("range")) ?? initial;
  const buttons = [...RANGES.keys()].map((name) => h("button", { "aria-pressed": String(name === range), onclick: () => app.remember({ range: name }) }, name));
  return { sinceSeconds: RANGES.get(range), buttons: h("div", { class: "segments", role: "group", "aria-label": "Time range" }, buttons) };
}

/**
 * @param {App} app
 * @param {"pods" | "claims" | "nodes"} kind
 * @param {NodeHistory.Selector} selector
 */
export function graphs(app, kind, selector) {
  const { sinceSeconds, buttons } = timeRange(app);
  const query = { kind, ...selector, sinceSeconds, points: POINTS, limit: SERIES_MAX };
  /** @type {import("../api/cluster.js").Document<NodeHistory.Usage>} */
  const { value, error, readAt } = app.cluster.get("ui/api/usage", query, REFRESH_MS);
  if (error?.code === 403) return null;
  const hasSamples = value?.series.some(({ points }) => points.length > 0);
  return h(
    "section",
    { key: "usage", "aria-label": "Resource usage" },
    h("div", { class: "actions" }, h("h2", null, "Resource usage"), buttons),
    error && h("p", { class: "quiet" }, `Metrics are unavailable: ${error.message}`),
    !hasSamples && !error && h("p", { class: value ? "quiet" : "quiet graphs" }, value ? "No samples in this period. Nodes take a sample every 30 seconds." : "Loading…"),
    value && hasSamples && h("div", { class: "graphs" }, metricsOf(kind, value.series).map((metric) => graph(app, metric, total(value.series, metric.field), value.stepSeconds, readAt))),
    value?.truncated && h("p", { class: "quiet" }, `The graphs include only the ${SERIES_MAX} most recent ${kind}.`),
    skippedNodes(value?.skippedNodes),
  );
}

/**
 * @param {string} kind
 * @param {NodeHistory.Series[]} series
 * @returns {Metric[]}
 */
function metricsOf(kind, series) {
  const capacity = kind === "pods" ? 0 : series.reduce((sum, { volumeCapacity }) => sum + volumeCapacity, 0);
  /** @type {Metric} */
  const volume = { title: kind === "nodes" ? "Disk" : "Volume usage", field: "volume", format: bytes, capacity };
  if (kind === "claims") return [volume];
  /** @type {Metric[]} */
  const metrics = [
    // Beside times, "60m" would read as minutes.
    { title: "CPU", field: "cpu", format: (value) => `${Number(value.toFixed(3))} cores` },
    { title: "Memory", field: "memory", format: bytes },
    { title: `Ready ${kind}`, field: "ready", format: (value) => `${Number(value.toFixed(1))}` },
  ];
  if (kind === "pods") metrics.push({ title: "Restarts", field: "restarts", format: String, unit: "restart", isFault: true });
  return series.some(({ points }) => points.some((point) => point.volume > 0)) ? [...metrics, volume] : metrics;
}

/**
 * @param {App} app
 * @param {Curve} curve
 * @param {import("../model/graph.js").Point[]} points
 * @param {number} stepSeconds
 * @param {number} now
 */
export function graph(app, { title, format, capacity, unit, isFault }, points, stepSeconds, now) {
  const step = stepSeconds * 1000;
  const to = Math.max(now, points.at(-1)?.time ?? 0);
  const from = Math.min(points[0]?.time ?? to, to - STEPS_MIN * step);
  const values = points.map(({ value }) => value);
  const peak = Math.max(...values);
  const isRecent = to - (points.at(-1)?.time ?? 0) <= 3 * step;
  const latest = isRecent ? `latest ${format(values.at(-1) ?? 0)}${capacity ? ` of ${format(capacity)}` : `, peak ${format(peak)}`}` : `no recent samples, peak ${format(peak)}`;
  const figures = unit ? count(values.reduce((sum, value) => sum + value, 0), unit) : latest;
  const label = (/** @type {number} */ time) =>
    new Date(time).toLocaleString([], { ...(to - from > 43_200_000 && { month: "short", day: "numeric" }), hour: "2-digit", minute: "2-digit" });
  const pointed = from + (pointer ?? 0) * (to - from);
  const sample = points.find(({ time }) => Math.abs(time - pointed) <= step / 2);
  const track = (/** @type {PointerEvent} */ { type, currentTarget, clientX }) => {
    const { left, width } = /** @type {Element} */ (currentTarget).getBoundingClientRect();
    pointer = type === "pointerleave" ? undefined : (clientX - left) / width;
    app.update();
  };
  const { line, area } = pathThrough(points, { from, to, top: Math.max(peak * 1.15, capacity ?? 0) || 1, gap: 2 * step });
  const isAlarming = isFault ? peak > 0 : Boolean(capacity && peak > capacity);
  return h(
    "figure",
    { key: title, class: isAlarming ? "card graph bad" : "card graph" },
    h("strong", null, title),
    h("small", { class: "quiet" }, pointer === undefined ? figures : `${label(sample?.time ?? pointed)}: ${sample ? format(sample.value) : "no sample"}`),
    h(
      "svg",
      { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": `${title} over time: ${figures}`, onpointermove: track, onpointerleave: track, mounted: () => (pointer = undefined) },
      h("path", { class: "area", d: area }),
      h("path", { class: "curve", d: line }),
      pointer !== undefined && h("path", { class: "cursor", d: `M${pointer * 100} 0V100` }),
    ),
    h("figcaption", null, h("time", null, label(from)), h("time", null, label(to))),
  );
}
