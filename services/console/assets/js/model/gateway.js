// Ingresses and Gateway API routes in one form: URLs, certificates, backends and status.
//
// Users can edit the gateway's report, which is an annotation. Links are therefore built from validated host names in the spec.

import { HTTP_ROUTES, INGRESSES } from "../api/resources.js";
import { ConditionStatus, ConditionType } from "../api/status.js";
import { clock, span } from "./time.js";

const REPORT = "forestay.dev/gateway-status";
const HOST_NAME = /^[a-z\d]([a-z\d.-]*[a-z\d])?$/;
const LITERAL_PATH = /^\/[\w./~-]*$/;
const EXPIRY_WARNING_MS = 14 * 86_400_000;

/** @typedef {{ mood: "good" | "busy" | "bad" | "done", text: string }} Status */
/** @typedef {{ name: string, url: string, certificate?: Status, issuer: string, error: string }} Host `url` is "" if a browser cannot open it. */
/** @typedef {{ path: string, namespace: string, name: string }} Backend */
/** @typedef {Status & { resource: K8s.Resource, object: K8s.Route, hosts: Host[], backends: Backend[], addresses: string[], errors: string[], warnings: string[] }} Route */

const text = (/** @type {unknown} */ value) => (typeof value === "string" ? value : "");
const list = (/** @type {unknown} */ value) => (Array.isArray(value) ? value : []);
const port = (/** @type {unknown} */ value) => (typeof value === "number" && Number.isInteger(value) && value > 0 && value < 65_536 ? value : 0);

/** @param {K8s.Metadata} metadata */
function reportOf({ annotations, generation }) {
  try {
    const report = JSON.parse(annotations?.[REPORT] ?? "");
    return {
      isProgrammed: report.programmed === true && report.observedGeneration === generation,
      http: port(report.httpPort),
      https: port(report.httpsPort),
      addresses: list(report.addresses).map(text),
      errors: list(report.errors).map(text),
      warnings: list(report.warnings).map(text),
      hosts: list(report.hosts).map((host) => ({ name: text(host.name), state: text(host.certificate), issuer: text(host.issuer), error: text(host.error), expires: Date.parse(text(host.expires)) })),
    };
  } catch {
    return undefined;
  }
}

/**
 * @param {K8s.Resource} resource
 * @param {K8s.Route} object
 * @param {K8s.Gateway[]} gateways
 * @returns {Route}
 */
export function routeOf(resource, object, gateways) {
  const { metadata, status = {}, isPast } = object;
  const report = isPast ? undefined : reportOf(metadata);
  const conditions = (status.parents ?? []).flatMap(({ conditions = [] }) => conditions);
  const failed = conditions.filter(({ type, status }) => (type === ConditionType.Accepted || type === ConditionType.ResolvedRefs) && status === ConditionStatus.False);
  const errors = report?.errors.length ? report.errors : failed.map(({ message, reason = "" }) => message || reason);
  const addresses = report?.addresses ?? (status.loadBalancer?.ingress ?? []).map(({ ip, hostname = "" }) => ip ?? hostname);
  const hosts = hostsOf(resource, object, report, gateways);
  const route = { resource, object, hosts, backends: backendsOf(object), addresses, errors, warnings: report?.warnings ?? [] };
  if (isPast) return { ...route, mood: "done", text: "Not recorded" };
  if (errors[0]) return { ...route, mood: "bad", text: errors[0] };
  if (hosts.some(({ certificate }) => certificate?.mood === "bad")) return { ...route, mood: "bad", text: "No valid certificate" };
  if (report && !report.isProgrammed) return { ...route, mood: "busy", text: "Waiting for the gateway" };
  if (!report && addresses.length + conditions.length === 0) return { ...route, mood: "bad", text: "Not accepted by any controller" };
  return { ...route, mood: "good", text: report ? "Serving" : "Accepted" };
}

/**
 * Marks a route as broken if one of its Services cannot answer.
 *
 * @param {Route} route
 * @param {(backend: Backend) => string} problemOf Such as "does not exist"; "" if there is no known problem.
 * @returns {Route}
 */
export function withBackends(route, problemOf) {
  const broken = route.backends.find(problemOf);
  return broken ? { ...route, mood: "bad", text: `Service ${broken.name} ${problemOf(broken)}` } : route;
}

/**
 * The hosts of a route that lead to certain backends, each with its backend's path in the URL.
 *
 * @param {Route} route
 * @param {(backend: Backend) => boolean} isWanted
 * @returns {Host[]}
 */
export const hostsFor = ({ hosts, backends }, isWanted) =>
  backends.filter(isWanted).flatMap((backend) => {
    const [, name, path = ""] = /^([^/]*)([^,]*)/.exec(backend.path) ?? [];
    const suffix = path !== "/" && LITERAL_PATH.test(path) ? path : "";
    return hosts.filter((host) => !name || host.name === name).map((host) => ({ ...host, url: host.url && host.url.split("/", 3).join("/") + suffix }));
  });

/** @param {K8s.RouteRule | undefined} rule */
const pathsOf = (rule) => rule?.http?.paths.map(({ path = "/" }) => path) ?? rule?.matches?.flatMap(({ path }) => path?.value ?? []) ?? [];

/**
 * @param {K8s.Route} object
 * @returns {Backend[]}
 */
function backendsOf({ metadata: { namespace = "" }, spec = {} }) {
  const backends = (spec.rules ?? []).flatMap((rule) => [
    ...(rule.http?.paths ?? []).map(({ path = "/", backend }) => ({ path: `${rule.host ?? ""}${path}`, namespace, name: backend.service?.name ?? "" })),
    ...(rule.backendRefs ?? [])
      .filter(({ kind = "Service", group, weight }) => kind === "Service" && !group && weight !== 0)
      .map((backend) => ({ path: pathsOf(rule).join(", "), namespace: backend.namespace ?? namespace, name: backend.name })),
  ]);
  return [...backends, { path: "", namespace, name: spec.defaultBackend?.service?.name ?? "" }].filter(({ name }) => name);
}

/**
 * @param {K8s.Resource} resource
 * @param {K8s.Route} object
 * @param {ReturnType<typeof reportOf>} report
 * @param {K8s.Gateway[]} gateways
 * @returns {Host[]}
 */
function hostsOf(resource, object, report, gateways) {
  const { hostnames, rules = [], tls = [] } = object.spec ?? {};
  const listeners = listenersOf(object, gateways);
  const listening = (/** @type {string} */ wanted) => port(listeners.find(({ protocol }) => protocol === wanted)?.port);
  return [...new Set(hostnames ?? rules.flatMap(({ host }) => host ?? []))].map((name) => {
    const served = report?.hosts.find((host) => host.name === name);
    let [http, https] = [listening("HTTP"), listening("HTTPS")];
    if (resource === INGRESSES) [http, https] = [80, tls.some(({ hosts }) => hosts?.includes(name)) ? 443 : 0];
    if (report) [http, https] = served ? [report.http, served.state === "Ready" || !report.http ? report.https : 0] : [0, 0];
    const paths = rules.filter(({ host }) => hostnames || host === name).flatMap(pathsOf).filter((path) => LITERAL_PATH.test(path));
    const path = paths.includes("/") ? "" : (paths[0] ?? "");
    const origin = https ? `https://${name}${https === 443 ? "" : `:${https}`}` : `http://${name}${http === 80 ? "" : `:${http}`}`;
    const isLink = (resource === INGRESSES || resource === HTTP_ROUTES) && HOST_NAME.test(name) && http + https > 0;
    return { name, url: isLink ? origin + path : "", certificate: served && certificateOf(served), issuer: served?.issuer ?? "", error: served?.error ?? "" };
  });
}

/**
 * @param {K8s.Route} route
 * @param {K8s.Gateway[]} gateways
 */
const listenersOf = ({ metadata, spec }, gateways) =>
  (spec?.parentRefs ?? []).flatMap(({ namespace = metadata.namespace, name, sectionName, port }) => {
    const gateway = gateways.find(({ metadata }) => metadata.namespace === namespace && metadata.name === name);
    return (gateway?.spec?.listeners ?? []).filter((listener) => (!sectionName || listener.name === sectionName) && (!port || listener.port === port));
  });

/**
 * @param {{ state: string, expires: number, error: string }} host
 * @returns {Status | undefined}
 */
function certificateOf({ state, expires, error }) {
  if (state === "Pending") return { mood: "busy", text: "Being issued" };
  if (state === "Failed") return { mood: "bad", text: "Not issued" };
  if (state !== "Ready" || Number.isNaN(expires)) return undefined;
  const [date, left] = [new Date(expires).toISOString().slice(0, 10), expires - clock.now()];
  if (left <= 0) return { mood: "bad", text: `Expired ${date}` };
  return { mood: error || left < EXPIRY_WARNING_MS ? "busy" : "good", text: `Expires ${date} (${span(left / 1000)})` };
}
