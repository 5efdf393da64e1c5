// A map of each application's objects.

import { CLAIMS, CONFIG_MAPS, INGRESSES, NAMESPACES, PODS, SERVICES, WORKLOADS } from "../api/resources.js";
import { applications } from "../model/map.js";
import { h } from "../view/dom.js";
import { badge, link, objectLink, shortened, state, withQuery } from "../view/parts.js";
import { remembered } from "../view/table.js";

/** In pixels: a box, and the room that it takes with its gaps. */
const BOX = { width: 228, height: 50 };
const CELL = { width: 262, height: 60 };
/** Secrets are not read for this page, so a missing one is not marked. */
const LOOKED_UP = [SERVICES, CONFIG_MAPS, CLAIMS];

/** @param {import("../view/app.js").App} app */
export function mapPage(app) {
  const only = app.query.get("of") ?? "";
  const mapped = remembered((/** @type {any[]} */ ...[namespace, ingresses, pods, ...lists]) => {
    /** @type {(K8s.Any[] | undefined)[]} */
    const known = lists.slice(0, LOOKED_UP.length);
    /** @type {K8s.Workload[][]} */
    const workloads = lists.slice(LOOKED_UP.length);
    const found = applications({
      ingresses,
      pods,
      services: known[0] ?? [],
      workloads: WORKLOADS.flatMap((resource, at) => (workloads[at] ?? []).map((workload) => ({ resource, workload }))),
      isMissing: (kind, name) => known[LOOKED_UP.findIndex((one) => one.kind === kind)]?.every(({ metadata }) => metadata.name !== name) ?? false,
    });
    return found.filter(({ boxes }) => !only || boxes.some(({ key }) => key === only)).map((one) => picture(one, namespace));
  });
  return {
    title: only ? `Map of ${only.replace("/", " ")}` : "Map",
    parents: app.query.has("namespace") ? [["Map", link("map")], [app.query.get("namespace") ?? "", ""]] : undefined,
    view() {
      const namespace = app.query.get("namespace") ?? app.namespace;
      if (!namespace) return choice(app);
      const watch = (/** @type {K8s.Resource} */ resource) => app.cluster.watch(resource, namespace);
      const [ingresses, pods, known, workloads] = [watch(INGRESSES), watch(PODS), LOOKED_UP.map(watch), WORKLOADS.map(watch)];
      const lists = [...known.map(({ items, state }) => (state === "live" ? items : undefined)), ...workloads.map(({ items }) => items)];
      const pictures = mapped(namespace, ingresses.items, pods.items, ...lists);
      const notice = state(ingresses, pods, ...known, ...workloads);
      return [notice, pictures, !notice && pictures.length === 0 && h("p", { class: "quiet" }, `There is nothing to show in ${namespace}.`)];
    },
  };
}

/** @param {import("../view/app.js").App} app */
function choice(app) {
  const namespaces = app.cluster.watch(NAMESPACES, "");
  const links = namespaces.items.map(({ metadata: { name } }) => h("li", { key: name }, h("a", { href: withQuery(link("map"), { namespace: name }) }, name)));
  return [h("p", null, "Choose a namespace:"), state(namespaces), h("ul", { class: "kinds" }, links)];
}

/**
 * @param {import("../model/map.js").Application} application
 * @param {string} namespace
 */
function picture({ boxes, rows }, namespace) {
  const byKey = new Map(boxes.map((box) => [box.key, box]));
  const [width, height] = [Math.max(...boxes.map(({ column }) => column)) * CELL.width + BOX.width, (rows - 1) * CELL.height + BOX.height];
  const lines = boxes.flatMap(({ column, row, next }) =>
    next.flatMap((key) => byKey.get(key) ?? []).map((to) => {
      const [x1, y1] = [column * CELL.width + BOX.width, row * CELL.height + BOX.height / 2];
      const [x2, y2] = [to.column * CELL.width, to.row * CELL.height + BOX.height / 2];
      return `M${x1} ${y1}C${(x1 + x2) / 2} ${y1} ${(x1 + x2) / 2} ${y2} ${x2} ${y2}`;
    }),
  );
  const items = boxes.map(({ key, kind, name, column, row, mood, text, next }) => {
    const style = { left: `${column * CELL.width}px`, top: `${row * CELL.height}px`, width: `${BOX.width}px`, height: `${BOX.height}px` };
    return h(
      "li",
      { key, class: mood, style },
      text === "Missing" ? shortened(name) : objectLink(kind, namespace, name, shortened(name)),
      h("small", { class: "quiet" }, kind === CLAIMS.kind ? "Volume claim" : kind, " ", text && badge(mood, text)),
      next.length > 0 && h("span", { class: "hidden" }, `leads to ${next.filter((key) => byKey.get(key)?.kind).join(", ")}`),
    );
  });
  const title = boxes[0]?.key ?? "";
  return h(
    "div",
    { key: title, class: "map card", tabindex: 0, role: "group", "aria-label": `From ${title}` },
    h("div", { style: { width: `${width}px`, height: `${height}px` } }, h("svg", { width, height, "aria-hidden": "true" }, h("path", { d: lines.join("") })), h("ul", null, items)),
  );
}
