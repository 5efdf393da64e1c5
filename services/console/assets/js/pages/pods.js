// All pods, and one of them.

import { PODS } from "../api/resources.js";
import { stateText, summary } from "../model/pod.js";
import { amount, display } from "../model/quantity.js";
import { why } from "../view/diagnosis.js";
import { h } from "../view/dom.js";
import { Filter } from "../view/filter.js";
import { graphs } from "../view/graph.js";
import { badge, conditionsOf, deleteButton, eventsOf, facts, link, nameLink, objectLink, section, since, state, withQuery, yamlLink } from "../view/parts.js";
import { Table } from "../view/table.js";
import { deletedPodView } from "./deleted-pods.js";

/** @typedef {import("../view/app.js").App} App */
/** @typedef {import("../model/gateway.js").Status["mood"]} Mood */

/** @param {K8s.Pod} pod */
export const podKey = ({ metadata }) => metadata.uid ?? metadata.name;

/**
 * @param {boolean} hasNamespace
 * @param {(mood: Mood) => Mood} [adjust] Changes the color of a status.
 * @returns {import("../view/table.js").Column<K8s.Pod>[]}
 */
export function podColumns(hasNamespace, adjust = (mood) => mood) {
  /** @type {import("../view/table.js").Column<K8s.Pod>[]} */
  const columns = [
    {
      title: "Name",
      style: "name",
      order: ({ metadata }) => metadata.name,
      cell: ({ metadata: { namespace = "", name } }) => nameLink(link("pods", namespace, name), name),
    },
    { title: "Status", order: (pod) => summary(pod).word, cell: (pod) => badge(adjust(summary(pod).mood), summary(pod).word) },
    { title: "Ready", style: "short wide", cell: (pod) => `${summary(pod).ready}/${summary(pod).total}` },
    { title: "Restarts", style: "short wide", order: (pod) => summary(pod).restarts, cell: (pod) => summary(pod).restarts },
    { title: "Node", style: "wide", order: ({ spec }) => spec?.nodeName ?? "", cell: ({ spec }) => spec?.nodeName },
    {
      title: "Age",
      style: "short wide",
      order: ({ metadata }) => metadata.creationTimestamp ?? "",
      cell: ({ metadata }) => since(metadata.creationTimestamp),
    },
  ];
  const namespace = { title: "Namespace", style: "kind wide", order: orderOfNamespace, cell: orderOfNamespace };
  return hasNamespace ? [namespace, ...columns] : columns;
}

/** @param {K8s.Pod} pod */
const orderOfNamespace = ({ metadata }) => metadata.namespace ?? "";

/** @param {App} app */
export function podsPage(app) {
  const words = (/** @type {K8s.Pod} */ pod) =>
    `${pod.metadata.namespace} ${pod.metadata.name} ${summary(pod).word} ${pod.spec?.nodeName ?? ""}`;
  const filter = new Filter(app, words, (pod) => summary(pod).mood === "bad");
  const tables = [false, true].map((hasNamespace) => new Table(app, "Pods", podColumns(hasNamespace), podKey));
  return {
    title: "Pods",
    view() {
      const pods = app.cluster.watch(PODS, app.namespace);
      const logs = h("a", { class: "button", href: withQuery(link("logs"), { pods: filter.text }) }, "View logs");
      const deleted = h("a", { class: "button", href: link("pods", "deleted") }, "Deleted pods");
      return [state(pods), filter.view(pods.items, logs, deleted), tables[app.namespace ? 0 : 1]?.view(filter.rows(pods.items))];
    },
  };
}

/**
 * @param {App} app
 * @param {string} namespace
 * @param {string} name
 */
export function podPage(app, namespace, name) {
  return {
    title: name,
    parents: [["Pods", link("pods")], [namespace, ""]],
    view() {
      const pods = app.cluster.watch(PODS, namespace, { fieldSelector: `metadata.name=${name}` });
      /** @type {K8s.Pod | undefined} */
      const pod = pods.get(namespace, name);
      const uid = app.query.get("uid") ?? "";
      if (!pod || (uid && pod.metadata.uid !== uid)) return [state(pods), pods.state === "live" && deletedPodView(app, { namespace, name, uid })];
      const { metadata, spec, status = {} } = pod;
      const { word, mood } = summary(pod);
      const owner = metadata.ownerReferences?.find(({ controller }) => controller);
      const statuses = [...(status.initContainerStatuses ?? []), ...(status.containerStatuses ?? [])];
      const hasLog = statuses.some(({ state, restartCount = 0 }) => state?.running || state?.terminated || restartCount > 0);
      return [
        h(
          "div",
          { class: "actions" },
          badge(mood, word),
          hasLog && app.cluster.may("get", PODS, namespace, "log") && logsLink(namespace, name),
          statuses.some(({ state }) => state?.running) &&
            app.cluster.may("create", PODS, namespace, "exec") &&
            h("a", { class: "button", href: link("shell", namespace, name) }, "Shell"),
          yamlLink(PODS, namespace, name),
          deleteButton(app, PODS, pod),
        ),
        why(app.cluster.why(PODS, pod)),
        facts([
          ["Node", spec?.nodeName && objectLink("Node", "", spec.nodeName)],
          ["Part of", owner && h("span", null, `${owner.kind} `, objectLink(owner.kind, namespace, owner.name))],
          ["Address", status.podIP],
          ["Service account", spec?.serviceAccountName],
          ["QoS class", status.qosClass],
          ["Created", since(metadata.creationTimestamp)],
          ["Labels", Object.entries(metadata.labels ?? {}).map(([key, value]) => `${key}=${value}`).join(", ")],
        ]),
        section("Containers", h("ul", { class: "containers" }, containers(app, pod))),
        spec?.nodeName && graphs(app, "pods", { namespace, name, uid: metadata.uid, node: spec.nodeName }),
        conditionsOf(status.conditions),
        eventsOf(app, PODS, namespace, name),
      ];
    },
  };
}

/**
 * @param {string} namespace
 * @param {string} pod
 * @param {{ container?: string, previous?: string }} [of]
 */
function logsLink(namespace, pod, of = {}) {
  const text = of.previous ? "Log from before the restart" : of.container ? "Log" : "Logs";
  return h("a", { class: "button", href: withQuery(link("logs"), { namespace, pod, ...of }) }, text);
}

/**
 * @param {App} app
 * @param {K8s.Pod} pod
 */
function containers(app, { metadata, spec, status = {} }) {
  const usage = app.cluster.podUsage(metadata.namespace ?? "", metadata.name);
  const statuses = [...(status.initContainerStatuses ?? []), ...(status.containerStatuses ?? [])];
  const initial = spec?.initContainers ?? [];
  return [...initial, ...(spec?.containers ?? [])].map((container) => {
    const found = statuses.find(({ name }) => name === container.name);
    const state = found?.state;
    const isDone = state?.terminated?.exitCode === 0;
    const mood = isDone ? "done" : state?.running ? (found?.ready ? "good" : "busy") : state?.terminated ? "bad" : "busy";
    const used = usage.get(container.name);
    const resources = ["cpu", "memory"].map((resource) => {
      const { requests, limits } = container.resources ?? {};
      const amounts = [["uses", used], ["requests", requests], ["limit", limits]].map(([verb, amounts]) => {
        const text = /** @type {K8s.Quantities | undefined} */ (amounts)?.[resource];
        return text && `${verb} ${display(resource, amount(text))}`;
      });
      const text = amounts.filter(Boolean).join(", ");
      return text && `${resource === "cpu" ? "CPU" : "Memory"}: ${text}`;
    });
    const last = found?.lastState?.terminated;
    return h(
      "li",
      { key: container.name },
      h("h3", null, container.name, initial.includes(container) && " (runs first)"),
      badge(mood, stateText(state)),
      h("p", { class: "quiet" }, container.image),
      resources.some(Boolean) && h("p", { class: "quiet" }, resources.filter(Boolean).join("; ")),
      (found?.restartCount ?? 0) > 0 && [
        h("p", null, `Restarted ${found?.restartCount} times`, last && [". Before: ", stateText({ terminated: last })]),
        h("p", null, logsLink(metadata.namespace ?? "", metadata.name, { container: container.name, previous: "yes" })),
      ],
    );
  });
}
