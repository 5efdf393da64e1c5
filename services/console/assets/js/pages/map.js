// A map of each application's objects.

import { AUTOSCALERS, CLAIMS, CONFIG_MAPS, NAMESPACES, PODS, SECRETS, SERVICES, WORKLOADS } from "../api/resources.js";
import { applications } from "../model/map.js";
import { current, verdictsOf } from "../model/verdict.js";
import { h } from "../view/dom.js";
import { kindIcon } from "../view/icons.js";
import { badge, link, objectLink, shortened, state, withQuery } from "../view/parts.js";
import { remembered } from "../view/table.js";
import { routeReader } from "./routes.js";

/** In pixels: a box, and the room that it takes with its gaps. */
const BOX = { width: 234, height: 62 };
const CELL = { width: 264, height: 72 };
const WATCHED = [SERVICES, CLAIMS, CONFIG_MAPS, ...WORKLOADS];
const SECRETS_MS = 15_000;
const SHORT_KINDS = new Map([[CLAIMS.kind, "Volume claim"], [AUTOSCALERS.kind, "Autoscaler"]]);

/** @param {import("../view/app.js").App} app */
export function mapPage(app) {
  const only = app.query.get("of") ?? "";
  const readRoutes = routeReader(app);
  const mapped = remembered((/** @type {any[]} */ ...[namespace, survey, routes, pods, autoscalers, ...lists]) => {
    /** @type {Map<string, K8s.Any[] | undefined>} */
    const known = new Map([SECRETS, ...WATCHED].map(({ kind }, at) => [kind, lists[at]]));
    const found = applications({
      routes,
      pods,
      autoscalers,
      services: known.get(SERVICES.kind) ?? [],
      claims: known.get(CLAIMS.kind) ?? [],
      workloads: WORKLOADS.flatMap((resource) => (known.get(resource.kind) ?? []).map((workload) => ({ resource, workload }))),
      verdictOf: verdictsOf(survey),
      isMissing: (kind, name) => known.get(kind)?.every(({ metadata }) => metadata.name !== name) ?? false,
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
      const [pods, watched, autoscalers] = [watch(PODS), WATCHED.map(watch), app.cluster.watchOptional(AUTOSCALERS, namespace)];
      const { routes, lists } = readRoutes(namespace);
      const listSecrets = () => app.cluster.listMetadata(SECRETS, namespace);
      const secrets = app.cluster.may("list", SECRETS, namespace) ? app.cluster.document(`secrets ${namespace}`, SECRETS_MS, listSecrets).value : undefined;
      const pictures = mapped(namespace, current(app.cluster.problems(namespace)), routes, pods.items, autoscalers.items, secrets, ...watched.map(({ items, state }) => (state === "live" ? items : undefined)));
      const notice = state(pods, autoscalers, ...watched, ...lists);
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
  const items = boxes.map(({ key, kind, name, column, row, mood, text, next, namespace: place = namespace }) => {
    const style = { "--left": `${column * CELL.width}px`, "--top": `${row * CELL.height}px`, "--width": `${BOX.width}px`, "--height": `${BOX.height}px` };
    return h(
      "li",
      { key, class: mood, style },
      h(
        "div",
        null,
        kindIcon(kind || PODS.kind),
        text === "Missing" ? shortened(name) : objectLink(kind, place, name, shortened(name)),
        h("small", { class: kind === PODS.kind ? "quiet narrow" : "quiet" }, SHORT_KINDS.get(kind) ?? kind),
      ),
      text && h("small", { class: "two-lines" }, badge(mood, text)),
      next.length > 0 && h("small", { class: "hidden quiet" }, `leads to ${next.filter((key) => byKey.get(key)?.kind).join(", ")}`),
    );
  });
  const title = boxes[0]?.key ?? "";
  return h(
    "div",
    { key: title, class: "map card", tabindex: 0, role: "group", "aria-label": `From ${title}` },
    h("div", { style: { "--width": `${width}px`, "--height": `${height}px` } }, h("svg", { width, height, "aria-hidden": "true" }, h("path", { d: lines.join("") })), h("ul", null, items)),
  );
}
