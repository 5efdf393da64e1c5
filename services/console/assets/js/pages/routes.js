// Ingresses and Gateway API routes, with their URLs and certificates.

import { ENDPOINT_SLICES, GATEWAYS, INGRESSES, ROUTES, SERVICES } from "../api/resources.js";
import { routeOf, withBackends } from "../model/gateway.js";
import { current, verdictsOf, withVerdict } from "../model/verdict.js";
import { why } from "../view/diagnosis.js";
import { h } from "../view/dom.js";
import { Filter } from "../view/filter.js";
import {
  badge, commandLine, deleteButton, eventsOf, facts, historyLink, link, mapLink, missing, nameLink, objectLink, releaseLink, section, state, yamlLink,
} from "../view/parts.js";
import { Table, remembered } from "../view/table.js";
import { traffic } from "../view/traffic.js";

/** @typedef {import("../view/app.js").App} App */
/** @typedef {import("../model/gateway.js").Route} Route */

/**
 * Returns a function that lists the routes of a namespace. It returns the same array until something changes.
 *
 * @param {App} app
 */
export function routeReader(app) {
  const compute = remembered((/** @type {any[]} */ ...[scope, isComplete, gateways, services, slices, ...lists]) => {
    const existing = new Map(/** @type {K8s.Service[]} */ (services).map(({ metadata, spec }) => [`${metadata.namespace}/${metadata.name}`, spec]));
    const serving = /** @type {K8s.EndpointSlice[]} */ (slices).filter(({ endpoints }) => endpoints?.some(({ conditions }) => conditions?.ready !== false));
    const ready = new Set(serving.map(({ metadata }) => `${metadata.namespace}/${metadata.labels?.["kubernetes.io/service-name"]}`));
    const problemOf = (/** @type {import("../model/gateway.js").Backend} */ { namespace, name }) => {
      const key = `${namespace}/${name}`;
      if (!isComplete || (scope && namespace !== scope)) return "";
      if (!existing.has(key)) return "does not exist";
      return app.past || ready.has(key) || !existing.get(key)?.selector ? "" : "has no ready pods";
    };
    return ROUTES.flatMap((resource, at) => /** @type {K8s.Route[]} */ (lists[at]).map((object) => withBackends(routeOf(resource, object, gateways), problemOf)));
  });
  return (/** @type {string} */ namespace) => {
    const lists = ROUTES.map((resource) => app.cluster.watchOptional(resource, namespace));
    const backends = [SERVICES, ENDPOINT_SLICES].map((resource) => app.cluster.watch(resource, namespace));
    const inputs = [app.cluster.watchOptional(GATEWAYS, namespace), ...backends, ...lists].map(({ items }) => items);
    // A route must not appear healthy before its backends are known.
    const loading = backends.filter(({ state }) => state === "loading");
    return { lists: [...lists, ...loading], routes: loading.length > 0 ? [] : compute(namespace, backends.every(({ state }) => state === "live"), ...inputs) };
  };
}

/** @param {import("../model/gateway.js").Host} host */
export const hostLink = ({ name, url }) => (url ? h("a", { href: url, target: "_blank", rel: "noreferrer" }, url) : h("span", null, name));

/** @param {App} app */
export function routesPage(app) {
  /** @typedef {{ route: Route, host?: import("../model/gateway.js").Host }} Row */
  const read = routeReader(app);
  const rowsOf = remembered((/** @type {any[]} */ ...[routes, survey]) => {
    const verdictOf = verdictsOf(survey);
    const checked = /** @type {Route[]} */ (routes).map((route) => withVerdict(route, verdictOf(route.resource.kind, route.object.metadata)));
    return checked.flatMap((route) => (route.hosts.length > 0 ? route.hosts : [undefined]).map((host) => ({ route, host })));
  });
  const page = (/** @type {Route} */ { resource, object: { metadata } }) => link("routes", resource.plural, metadata.namespace ?? "", metadata.name);
  /** @type {import("../view/table.js").Column<Row>[]} */
  const columns = [
    {
      title: "Name",
      style: "kind",
      order: ({ route }) => route.object.metadata.name,
      cell: ({ route }) => [nameLink(page(route), route.object.metadata.name), h("small", { class: "narrow" }, badge(route.mood, route.text))],
    },
    {
      title: "URL",
      order: ({ host }) => host?.name ?? "",
      cell: ({ host }) => [host ? hostLink(host) : "Any host", h("small", { class: "narrow quiet" }, host?.certificate?.text)],
    },
    { title: "Status", style: "wrap wide", cell: ({ route }) => badge(route.mood, route.text) },
    { title: "Certificate", style: "wrap wide", order: ({ host }) => host?.certificate?.text ?? "", cell: ({ host }) => host?.certificate && badge(host.certificate.mood, host.certificate.text) },
    { title: "Kind", style: "kind wide", cell: ({ route }) => route.resource.kind },
    { title: "Namespace", style: "kind wide", cell: ({ route }) => route.object.metadata.namespace },
  ];
  const table = new Table(app, "Routes", columns, ({ route, host }) => `${page(route)} ${host?.name}`);
  const filter = new Filter(app, (/** @type {Row} */ { route, host }) => `${page(route)} ${host?.name ?? ""} ${route.text}`, ({ route }) => route.mood === "bad");
  return {
    title: "Routes and Ingresses",
    view() {
      const { lists, routes } = read(app.namespace);
      const [rows, notice] = [rowsOf(routes, current(app.cluster.problems(app.namespace))), state(app.cluster.watch(INGRESSES, app.namespace), ...lists)];
      if (rows.length > 0 || notice || app.past) return [notice, filter.view(rows), table.view(filter.rows(rows))];
      return [
        h("p", null, "Nothing is published yet. ", h("a", { href: link("deploy") }, "Deploy an image"), " with a host name, or publish an existing Deployment:"),
        commandLine(`stay expose deployment/NAME --host app.example.com -n ${app.namespace || "default"}`),
      ];
    },
  };
}

/**
 * @param {App} app
 * @param {string} plural
 * @param {string} namespace
 * @param {string} name
 */
export function routePage(app, plural, namespace, name) {
  const resource = ROUTES.find((one) => one.plural === plural) ?? INGRESSES;
  const read = routeReader(app);
  return {
    title: name,
    parents: [["Routes", link("routes")], [namespace, ""], [resource.kind, ""]],
    view() {
      const objects = app.cluster.watch(resource, namespace);
      const route = read(namespace).routes.find((one) => one.resource === resource && one.object.metadata.name === name);
      if (!route) return !objects.get(namespace, name) && missing(app, objects, resource, namespace, name);
      const explanation = app.cluster.why(resource, route.object, route.text);
      const { object, mood, text } = withVerdict(route, current(explanation));
      const hosts = route.hosts.map((host) => {
        const { certificate, issuer, error } = host;
        const details = facts([["Certificate", certificate && badge(certificate.mood, certificate.text)], ["Issuer", issuer === "local" ? "The cluster's local CA. Clients must trust ca.crt from the ConfigMap kube-public/forestay-local-ca." : issuer]]);
        return h("li", { key: host.name }, h("h3", null, hostLink(host)), details, error && h("p", { class: "busy box" }, error));
      });
      const backends = route.backends.map(({ path, namespace, name }) => h("li", null, h("code", null, path || "*"), "→", objectLink("Service", namespace, name, `Service ${name}`)));
      return [
        h("div", { class: "actions" }, badge(mood, text), [mapLink, yamlLink, historyLink].map((button) => button(resource, namespace, name)), deleteButton(app, resource, object)),
        state(objects),
        why(explanation),
        route.errors.filter((error) => error !== text).map((error) => h("p", { class: "bad box" }, error)),
        route.warnings.map((warning) => h("p", { class: "busy box" }, warning)),
        facts([
          ["Addresses", route.addresses.join(", ")],
          ["Class", object.spec?.ingressClassName],
          ["Gateway", object.spec?.parentRefs?.map((parent) => `${parent.namespace ?? namespace}/${parent.name}`).join(", ")],
          ["Helm release", releaseLink(object)],
        ]),
        !app.past && traffic(app, resource, object),
        hosts.length > 0 && section("Hosts", h("ul", { class: "containers" }, hosts)),
        backends.length > 0 && section("Backends", h("ul", { class: "revisions" }, backends)),
        eventsOf(app, resource, namespace, name),
      ];
    },
  };
}
