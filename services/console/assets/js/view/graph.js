// Graphs of CPU and memory over time.

import { SAMPLE_MS } from "../api/usage.js";
import { pathThrough, series } from "../model/graph.js";
import { bytes } from "../model/quantity.js";
import { span } from "../model/time.js";
import { h } from "./dom.js";
import { section } from "./parts.js";

/** The shortest time that a graph shows. */
const WIDTH_MS_MIN = 300_000;
/** The room above the highest value. */
const HEADROOM = 1.25;
/** Browsers let the timers of hidden tabs run once a minute. */
const GAP_MS = 60_000 + 2 * SAMPLE_MS;

/**
 * @param {import("../api/usage.js").Usage} usage
 * @param {(figure: import("../api/usage.js").Figure) => boolean} isMeant
 */
export function graphs({ samples, error }, isMeant) {
  const lines = /** @type {const} */ ([["CPU", "cpu"], ["Memory", "memory"]]).map(([title, resource]) => {
    const points = series(samples, isMeant, resource);
    return points.length > 0 && graph(title, resource, points);
  });
  if (!lines.some(Boolean) && (!error || error.code === 403)) return null;
  return section("Resource usage", error && h("p", { class: "quiet" }, `Metrics are unavailable: ${error.message}`), h("div", { class: "graphs" }, lines));
}

/**
 * @param {string} title
 * @param {string} resource
 * @param {import("../model/graph.js").Point[]} points
 */
function graph(title, resource, points) {
  const to = Date.now();
  const from = Math.min(points[0]?.time ?? to, to - WIDTH_MS_MIN);
  const highest = Math.max(...points.map(({ value }) => value));
  // Beside times, "60m" would read as minutes.
  const shown = (/** @type {number} */ value) => (resource === "cpu" ? `${Number(value.toFixed(3))} cores` : bytes(value));
  const figures = `latest ${shown(points.at(-1)?.value ?? 0)}, peak ${shown(highest)}`;
  const d = pathThrough(points, { from, to, top: highest * HEADROOM || 1, gap: GAP_MS });
  return h(
    "figure",
    { key: title, class: "card graph" },
    h("p", null, h("strong", null, title), h("span", { class: "quiet" }, ` ${figures}`)),
    h("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": `${title} over time: ${figures}` }, h("path", { d })),
    h("figcaption", null, h("span", null, `${span((to - from) / 1000)} ago`), h("span", null, "measured while the console is open"), h("span", null, "now")),
  );
}
