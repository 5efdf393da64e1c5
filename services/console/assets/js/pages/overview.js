// What runs, and what is wrong.

import { NODES, PODS } from "../api/resources.js";
import { fullDisks, hasDiskPressure, isReady } from "../model/node.js";
import { summary } from "../model/pod.js";
import { amount, bytes, display, requested } from "../model/quantity.js";
import { current } from "../model/verdict.js";
import { recoverableData, titledDiagnosis } from "../view/diagnosis.js";
import { h } from "../view/dom.js";
import { graphs } from "../view/graph.js";
import { entryView } from "../view/history.js";
import { badge, commandLine, count, link, meter, objectLink, problem, section, since, state, withQuery } from "../view/parts.js";
import { remembered } from "../view/table.js";

/** @typedef {import("../view/app.js").App} App */

/** How many kubelets are asked for their disks. */
const MEASURED_NODES = 50;
const MASTERS_MS = 60_000;
const CHANGES_MS = 30_000;
const WEAK_POINTS_MS = 120_000;
const RECENT_CHANGES = 3;
/** The share of its quota from which on a store is nearly full. */
const STORE_NEARLY_FULL = 0.8;

/** @param {App} app */
export function overviewPage(app) {
  const podCounts = remembered(countPods);
  const podRequests = remembered((/** @type {K8s.Pod[]} */ pods) => ({
    cpu: requested(pods, "cpu"),
    memory: requested(pods, "memory"),
  }));
  return {
    title: "Overview",
    view() {
      const nodes = app.cluster.watch(NODES, "");
      const pods = app.cluster.watch(PODS, app.namespace);
      const { good, busy, bad, done } = podCounts(pods.items);
      const requests = podRequests(pods.items);
      const ready = nodes.items.filter(isReady).length;
      const usage = app.cluster.nodeUsage();
      const resources = /** @type {const} */ ([["CPU", "cpu"], ["Memory", "memory"]]).map(([label, resource]) => {
        const total = sum(nodes.items.map(({ status }) => amount(status?.allocatable?.[resource])));
        const used = sum([...usage.values()].map((figure) => figure[resource]));
        const of = display(resource, total) + (resource !== "cpu" ? "" : total === 1 ? " core" : " cores");
        return h(
          "div",
          { class: "card", key: label },
          h("h2", null, label),
          usage.size > 0 && meter(`${label} in use`, used, total, `${display(resource, used)} of ${of} in use`),
          meter(`${label} requested`, requests[resource], total, `${display(resource, requests[resource])} of ${of} requested`),
        );
      });
      const isIdle = pods.state === "live" && !pods.items.some(({ metadata }) => metadata.namespace !== "kube-system");
      const survey = current(app.cluster.problems(app.namespace));
      const isFailing = survey?.verdicts?.some(({ requests }) => requests === "failing");
      const disks = nodeDisks(app, nodes.items);
      const warnings = [...disks.warnings, ...storeWarnings(app)];
      return [
        state(nodes, pods),
        h(
          "div",
          { class: "cards totals" },
          nodes.items.length > 0 && card("Nodes", link("nodes"), [["good", ready, "ready"], ["bad", nodes.items.length - ready, "not ready"]]),
          card("Pods", link("pods"), [
            isFailing ? ["bad", good, "running; some requests fail"] : [survey?.problems.length === 0 ? "good" : "done", good, "running"],
            ["busy", busy, "starting or terminating"],
            ["bad", bad, "unhealthy"],
            ["done", done, "done"],
          ]),
          nodes.items.length > 0 && resources,
        ),
        warnings.length > 0 && section("Running out of space", warnings),
        problems(app, warnings.length > 0),
        recoverableData(app, app.namespace),
        isIdle && firstSteps(app),
        graphs(app, app.namespace ? "pods" : "nodes", { namespace: app.namespace }),
        recentChanges(app),
        nodes.items.length > 1 && weakPoints(app),
        disks.unmeasured > 0 && h("p", { class: "quiet" }, `The disks of ${count(disks.unmeasured, "node")} were not measured: no warning will appear until pods are evicted.`),
      ];
    },
  };
}

/** @param {App} app */
function weakPoints(app) {
  if (!app.cluster.may("list", PODS, "")) return false;
  const entries = (app.cluster.weakPoints(WEAK_POINTS_MS).value ?? []).map(({ what, remedy }) =>
    h("details", { key: what }, h("summary", null, `${what.charAt(0).toUpperCase()}${what.slice(1)}.`), h("p", null, remedy.text), remedy.command && commandLine(remedy.command)),
  );
  return entries.length > 0 && section("Single points of failure", entries);
}

/** @param {App} app */
function recentChanges(app) {
  const entries = app.cluster.history({ namespace: app.namespace }, CHANGES_MS).value?.entries.slice(0, RECENT_CHANGES) ?? [];
  return entries.length > 0 && section("Recent changes", entries.map((entry) => entryView(entry, app.namespace, { isOpen: false })));
}

/**
 * For those who have just installed the cluster.
 *
 * @param {App} app
 */
function firstSteps(app) {
  const place = app.namespace ? ` in ${app.namespace}` : "";
  return h(
    "div",
    { class: "card" },
    h("h2", null, `Nothing is running yet${place}`),
    h("p", null, "Try the sample guestbook: a few pods that serve a web page."),
    h(
      "div",
      { class: "actions" },
      h("a", { class: "button primary", href: withQuery(link("apply"), { example: "guestbook" }) }, "Set up the guestbook"),
      h("a", { class: "button", href: link("deploy") }, "Deploy your own application"),
    ),
  );
}

/**
 * Warnings about nodes whose disks are nearly full, and the number of ready nodes that give no figures.
 *
 * @param {App} app
 * @param {K8s.Node[]} nodes
 */
function nodeDisks(app, nodes) {
  const ready = nodes.filter(isReady).sort((a, b) => Number(hasDiskPressure(b)) - Number(hasDiskPressure(a)));
  const mayAsk = app.cluster.may("get", NODES, "", "stats") || app.cluster.may("get", NODES, "", "proxy");
  const asked = mayAsk ? ready.slice(0, MEASURED_NODES) : [];
  const stats = app.cluster.nodeStats(asked.map(({ metadata }) => metadata.name));
  const warnings = nodes.flatMap((node) => {
    const { name } = node.metadata;
    const figures = fullDisks(node, stats.get(name));
    const isShort = hasDiskPressure(node);
    if (figures.length === 0 && !isShort) return [];
    const effect = isShort ? "The node is low on disk space, so it rejects new pods and evicts running ones." : "When disk space runs low, the node evicts pods.";
    return warning(`Node ${name}`, objectLink("Node", "", name, `Node ${name}`), isShort, [...figures, effect].join(" "), [
      h("p", null, "Delete files on the machine, or enlarge its disk. Remove unused images with ", h("code", null, "stay image remove"), ". To list the node's images:"),
      commandLine(`stay image list --node=${name}`),
    ]);
  });
  const silent = [...stats.values()].filter((one) => !one).length;
  return { warnings, unmeasured: asked.length > 0 ? ready.length - asked.length + silent : 0 };
}

/**
 * Warnings about masters whose store is near its quota, for those who may know.
 *
 * @param {App} app
 */
function storeWarnings(app) {
  if (!app.groups.includes("system:masters")) return [];
  return (app.cluster.masters(MASTERS_MS).value ?? []).flatMap(({ name, store }) => {
    if (!store) return [];
    const { sizeBytes, quotaBytes, errors } = store;
    const isFull = errors.some((error) => error.includes("NOSPACE"));
    if (!isFull && !(quotaBytes > 0 && sizeBytes >= quotaBytes * STORE_NEARLY_FULL)) return [];
    const size = `The store uses ${bytes(sizeBytes)}${quotaBytes > 0 ? `, and has a quota of ${bytes(quotaBytes)}` : ""}.`;
    const effect = isFull ? "The store is full: only reads and deletes succeed." : "Once the store exceeds its quota, only reads and deletes succeed.";
    const remedy = h("p", null, "Delete objects that are not needed, such as finished Jobs and large ConfigMaps. The next compaction frees their space.");
    return warning(`Master ${name}`, h("a", { href: link("masters") }, `Master ${name}`), isFull, `${size} ${effect}`, remedy);
  });
}

/**
 * @param {string} key
 * @param {Dom.View} machine
 * @param {boolean} isBad Whether harm is being done already.
 * @param {string} text
 * @param {Dom.View} remedy
 */
const warning = (key, machine, isBad, text, remedy) =>
  h("div", { key, class: isBad ? "why" : "why normal" }, h("h3", null, machine), h("p", { class: "cause" }, text), h("div", { class: "remedy" }, remedy));

/**
 * @param {App} app
 * @param {boolean} hasWarnings
 */
function problems(app, hasWarnings) {
  const { value, error, readAt } = app.cluster.problems(app.namespace);
  if (error) return section("Problems", problem(error));
  if (!value) return section("Problems", h("p", { class: "quiet", role: "status" }, "Checking…"));
  const age = [since(new Date(readAt).toISOString()), " ago."];
  const { problems, warnings = [], unverified = [], unreadable } = value;
  const summary = problems.length > 0 ? `${count(problems.length, "problem")} found ` : hasWarnings ? "No other problems were found " : "No problems were found ";
  const links = unverified.map(({ kind, namespace = "", name }) => h("p", null, objectLink(kind, namespace, name, `${kind} ${namespace}/${name}`)));
  return [
    section(
      "Problems",
      h("p", { class: "quiet" }, summary, age),
      problems.map((found) => titledDiagnosis(found, app.namespace)),
      links.length > 0 && h("details", { class: "quiet" }, h("summary", null, `No successful request was seen for ${count(links.length, "object")}`), links),
      unreadable.length > 0 && h("p", { class: "quiet" }, `The check could not read ${unreadable.join(", ")}.`),
    ),
    warnings.length > 0 && section("Warnings", warnings.map((found) => titledDiagnosis(found, app.namespace))),
  ];
}

/**
 * @param {string} title
 * @param {string} href
 * @param {["good" | "busy" | "bad" | "done", number, string][]} counts
 */
const card = (title, href, counts) =>
  h(
    "div",
    { class: "card", key: title },
    h("h2", null, h("a", { href }, title)),
    counts.filter(([, count], at) => count > 0 || at === 0).map(([mood, count, text]) => {
      return h("p", { key: text }, badge(mood, `${count.toLocaleString()} ${text}`));
    }),
  );

/** @param {K8s.Pod[]} pods */
function countPods(pods) {
  const counts = { good: 0, busy: 0, bad: 0, done: 0 };
  for (const pod of pods) counts[summary(pod).mood] += 1;
  return counts;
}

/** @param {number[]} values */
const sum = (values) => values.reduce((total, value) => total + value, 0);
