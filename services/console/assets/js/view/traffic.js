// The requests, latencies and last errors of a route.

import { h } from "./dom.js";
import { graph, timeRange } from "./graph.js";
import { ago, badge, facts, section, since, skippedNodes } from "./parts.js";

const REFRESH_MS = 15_000;
/** The gateway's last latency bucket has no upper bound. */
const LAST_BUCKET_MS = 32_768;

const latency = (/** @type {number} */ ms) => (ms >= LAST_BUCKET_MS ? "over 16 s" : `under ${ms.toLocaleString()} ms`);
const number = (/** @type {number} */ value) => value.toLocaleString();

/** @type {(import("./graph.js").Curve & { field: keyof NodeHistory.Totals })[]} */
const CURVES = [
  { title: "Requests", field: "requests", format: number, unit: "request" },
  { title: "Server errors", field: "serverErrors", format: number, unit: "error", isFault: true },
  { title: "Latency (p99)", field: "p99Ms", format: latency },
];

/**
 * @param {import("./app.js").App} app
 * @param {K8s.Resource} resource
 * @param {K8s.Any} route
 */
export function traffic(app, { kind }, { metadata: { namespace, name } }) {
  const { sinceSeconds, buttons } = timeRange(app, "1h");
  /** @type {import("../api/cluster.js").Document<NodeHistory.Traffic>} */
  const { value, error, readAt } = app.cluster.get("ui/api/traffic", { kind, namespace, name, sinceSeconds }, REFRESH_MS);
  const errors = (value?.errors ?? []).map(({ time, text }) => h("li", null, since(new Date(time).toISOString()), h("span", null, text)));
  return [
    h(
      "section",
      { "aria-label": "Traffic" },
      h("div", { class: "actions" }, h("h2", null, "Traffic"), buttons),
      error && h("p", { class: "quiet" }, `Traffic data is unavailable: ${error.message}`),
      value ? figures(app, value, readAt) : !error && h("p", { class: "quiet" }, "Loading…"),
      skippedNodes(value?.skippedNodes),
    ),
    errors.length > 0 && section("Last errors", h("ul", { class: "events errors" }, errors)),
  ];
}

/**
 * @param {import("./app.js").App} app
 * @param {NodeHistory.Traffic} traffic
 * @param {number} now
 */
function figures(app, { totals: { requests, clientErrors, serverErrors, p50Ms, p99Ms }, points, stepSeconds, lastSuccess }, now) {
  if (requests === 0) return h("p", { class: "quiet" }, "The built-in gateway recorded no requests in this period.");
  const curves = CURVES.map((curve) => {
    const values = points.flatMap(({ time, totals: { [curve.field]: value } }) => (value === null ? [] : [{ time, value }]));
    return values.length > 0 && graph(app, curve, values, stepSeconds, now);
  });
  return [
    facts([
      ["Requests", number(requests)],
      ["Status 4xx", number(clientErrors)],
      ["Status 5xx", serverErrors > 0 ? badge("bad", number(serverErrors)) : "0"],
      ["Latency (p50)", p50Ms && latency(p50Ms)],
      ["Latency (p99)", p99Ms && latency(p99Ms)],
      ["Last success", ago(lastSuccess) ?? "None recorded"],
    ]),
    h("div", { class: "graphs" }, curves),
  ];
}
