// What runs, and what is wrong.

import { NODES, PODS } from "../api/resources.js";
import { isReady } from "../model/node.js";
import { summary } from "../model/pod.js";
import { amount, display, requested } from "../model/quantity.js";
import { h } from "../view/dom.js";
import { badge, diagnosis, link, meter, objectLink, problem, section, state, withQuery } from "../view/parts.js";
import { remembered } from "../view/table.js";

/** @typedef {import("../view/app.js").App} App */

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
        const used = sum([...usage.values()].map((quantities) => amount(quantities[resource])));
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
      return [
        state(nodes, pods),
        isIdle && firstSteps(app),
        h(
          "div",
          { class: "cards" },
          nodes.items.length > 0 && card("Nodes", link("nodes"), [["good", ready, "ready"], ["bad", nodes.items.length - ready, "not ready"]]),
          card("Pods", link("pods"), [
            ["good", good, "running"],
            ["busy", busy, "starting or ending"],
            ["bad", bad, "in trouble"],
            ["done", done, "done"],
          ]),
          nodes.items.length > 0 && resources,
        ),
        problems(app),
      ];
    },
  };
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
    h("h2", null, `Nothing runs here yet${place}`),
    h("p", null, "A guestbook shows how it goes: a few pods, and a page in your browser."),
    h(
      "div",
      { class: "actions" },
      h("a", { class: "button primary", href: withQuery(link("apply"), { example: "guestbook" }) }, "Set up the guestbook"),
      h("a", { class: "button", href: link("apply") }, "Start something of your own"),
    ),
  );
}

/** @param {App} app */
function problems(app) {
  const { value, error } = app.cluster.problems(app.namespace);
  if (error) return section("Problems", problem(error));
  if (!value) return section("Problems", h("p", { class: "quiet", role: "status" }, "Looking for them…"));
  if (value.problems.length === 0) return section("Problems", h("p", { class: "quiet" }, "None were found."));
  return section(
    "Problems",
    value.problems.map((found) => {
      const { kind, namespace = "", name } = found.object;
      const place = namespace && !app.namespace ? ` in ${namespace}` : "";
      const title = h("h3", null, `${kind} `, objectLink(kind, namespace, name), place);
      return h("article", { key: `${kind}/${namespace}/${name}` }, title, diagnosis(found));
    }),
  );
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
      return h("p", { key: mood }, badge(mood, `${count.toLocaleString()} ${text}`));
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
