// Workloads, and one of them with its rollout, revision by revision.

import { AUTOSCALERS, CONTROLLER_REVISIONS, CRON_JOBS, DEPLOYMENTS, JOBS, PODS, REPLICA_SETS, SERVICES, WORKLOADS, pathOf } from "../api/resources.js";
import { scaling } from "../model/autoscaler.js";
import { diff } from "../model/diff.js";
import { hostsFor } from "../model/gateway.js";
import { matches } from "../model/pod.js";
import { current, moodOfPart, verdictsOf, withVerdict } from "../model/verdict.js";
import {
  ACTIONS, controllerRevisions, deploymentRevisions, health, images, labelsOf, pause, podsByWorkload, restart, scale, suspend, templateOf, undo,
} from "../model/workload.js";
import { podTemplateOf } from "../model/yaml.js";
import { jobList, nextRun, runNowButton, scheduleFacts } from "../view/cron-job.js";
import { why } from "../view/diagnosis.js";
import { diffView } from "../view/diff.js";
import { h } from "../view/dom.js";
import { Filter } from "../view/filter.js";
import { graphs } from "../view/graph.js";
import {
  action, badge, conditionsOf, count, deleteButton, eventsOf, facts, historyLink, link, mapLink, missing, nameLink, objectLink, problem, releaseLink, section, since, state, withQuery, yamlLink,
} from "../view/parts.js";
import { Table, remembered } from "../view/table.js";
import { variableList } from "../view/variables.js";
import { recentlyDeleted } from "./deleted-pods.js";
import { podColumns, podKey } from "./pods.js";
import { hostLink, routeReader } from "./routes.js";

/** @typedef {import("../view/app.js").App} App */
/** @typedef {{ resource: K8s.Resource, workload: K8s.Workload, progress: import("../model/workload.js").Progress }} Row */

/** @type {K8s.Workload[]} The same list each time, so that nothing is computed again. */
const NONE = [];
/** The template of a revision hardly ever changes. */
const TEMPLATE_MS = 60_000;

/** @param {App} app */
export function workloadsPage(app) {
  // Those that another workload has made are on its page.
  const listed = remembered((/** @type {any[]} */ ...[survey, pods, ...lists]) => {
    const verdictOf = verdictsOf(survey);
    const owned = podsByWorkload(pods, lists.flat());
    return lists.flatMap((workloads, at) => {
      const resource = /** @type {K8s.Resource} */ (WORKLOADS[at]);
      /** @type {K8s.Workload[]} */
      const own = workloads.filter((/** @type {K8s.Any} */ { metadata }) => !metadata.ownerReferences?.some((/** @type {K8s.OwnerReference} */ { controller }) => controller));
      return own.map((workload) => {
        const progress = health(resource, workload, owned.get(workload.metadata.uid ?? "") ?? []);
        return { resource, workload, progress: withVerdict(progress, verdictOf(resource.kind, workload.metadata)) };
      });
    });
  });
  const status = (/** @type {Row} */ { resource, workload, progress: { mood, text, desired } }) => {
    const next = resource === CRON_JOBS && nextRun(app, workload).text;
    return badge(mood, next ? `Next run ${next}${desired ? `, ${desired} running` : ""}` : text);
  };
  /** @type {import("../view/table.js").Column<Row>[]} */
  const columns = [
    {
      title: "Name",
      style: "name",
      order: ({ workload }) => workload.metadata.name,
      cell: ({ resource, workload: { metadata } }) =>
        nameLink(link("workloads", resource.plural, metadata.namespace ?? "", metadata.name), metadata.name),
    },
    { title: "Kind", style: "kind wide", order: ({ resource }) => resource.kind, cell: ({ resource }) => resource.kind },
    { title: "Namespace", style: "kind wide", order: ({ workload }) => workload.metadata.namespace ?? "", cell: ({ workload }) => workload.metadata.namespace },
    { title: "Ready", style: "short wide", cell: ({ resource, progress }) => !app.past && resource !== CRON_JOBS && counts(progress) },
    { title: "Status", style: "long", order: ({ progress }) => progress.text, cell: status },
    { title: "Images", style: "wide", cell: ({ workload }) => h("span", { title: images(workload).join("\n") }, images(workload).join(", ")) },
    { title: "Age", style: "short wide", order: ({ workload }) => workload.metadata.creationTimestamp ?? "", cell: ({ workload }) => since(workload.metadata.creationTimestamp) },
  ];
  const table = new Table(app, "Workloads", columns, ({ workload }) => workload.metadata.uid ?? "");
  const words = (/** @type {Row} */ { resource, workload: { metadata }, progress }) => `${resource.kind} ${metadata.namespace} ${metadata.name} ${progress.text}`;
  const filter = new Filter(app, words, (/** @type {Row} */ { progress }) => progress.mood === "bad");
  return {
    title: "Workloads",
    view() {
      const collections = WORKLOADS.map((resource) => app.cluster.watch(resource, app.namespace));
      const pods = app.cluster.watch(PODS, app.namespace);
      const rows = listed(current(app.cluster.problems(app.namespace)), pods.items, ...collections.map(({ items }) => items));
      const deploy = app.cluster.may("create", DEPLOYMENTS, app.namespace || "default") && h("a", { class: "button", href: link("deploy") }, "Deploy an image");
      return [state(...collections), filter.view(rows, deploy), table.view(filter.rows(rows))];
    },
  };
}

/** @param {import("../model/workload.js").Progress} progress */
const counts = ({ ready, desired }) => `${ready}/${desired}`;

/**
 * @param {App} app
 * @param {string} plural
 * @param {string} namespace
 * @param {string} name
 */
export function workloadPage(app, plural, namespace, name) {
  const resource = WORKLOADS.find((resource) => resource.plural === plural) ?? DEPLOYMENTS;
  const readRoutes = routeReader(app);
  /** @type {Why.Diagnosis | undefined} */
  let found;
  const table = new Table(app, `Pods of ${name}`, podColumns(false, (mood) => moodOfPart(mood, found)), podKey);
  // Its pods belong to what it has made.
  const made = resource === DEPLOYMENTS ? REPLICA_SETS : resource === CRON_JOBS ? JOBS : undefined;
  const own = remembered((/** @type {any[]} */ ...[pods, made, uid]) => podsByWorkload(pods, made).get(uid) ?? []);
  const revisions = revisionList(app, resource, namespace);
  const owned = { namespace, owner: `${resource.kind}/${name}` };
  const deleted = recentlyDeleted(app, owned);
  return {
    title: name,
    parents: [["Workloads", link("workloads")], [namespace, ""], [resource.kind, ""]],
    view() {
      const workloads = app.cluster.watch(resource, namespace);
      /** @type {K8s.Workload | undefined} */
      const workload = workloads.get(namespace, name);
      if (!workload) return [missing(app, workloads, resource, namespace, name), !app.past && workloads.state === "live" && deleted("")];
      const all = app.cluster.watch(PODS, namespace);
      const { metadata, status = {} } = workload;
      const pods = own(all.items, made ? app.cluster.watch(made, namespace).items : NONE, metadata.uid);
      const selector = Object.entries(labelsOf(resource, workload)).map(([key, value]) => `${key}=${value}`).join(",");
      const progress = health(resource, workload, pods);
      const explanation = app.cluster.why(resource, workload, progress.text);
      found = current(explanation);
      const { mood, text } = withVerdict(progress, found);
      const urls = hostsOf(workload, pods, app.cluster.watch(SERVICES, namespace).items, readRoutes(namespace).routes).map((host) => h("p", null, hostLink(host)));
      return [
        h(
          "div",
          { class: "actions spread" },
          h("p", null, badge(mood, text)),
          mapLink(resource, namespace, name),
          selector && !app.past && h("a", { class: "button", href: withQuery(link("logs"), { namespace, selector }) }, "Logs"),
          yamlLink(resource, namespace, name),
          historyLink(resource, namespace, name),
        ),
        h("div", { class: "actions" }, actions(app, resource, workload), deleteButton(app, resource, workload)),
        state(workloads),
        why(explanation),
        facts([
          ...(resource === CRON_JOBS ? scheduleFacts(app, workload) : []),
          ["Ready", !app.past && resource !== CRON_JOBS && counts(progress)],
          ["URL", urls.length > 0 && urls],
          ["Helm release", releaseLink(workload)],
          ["Images", images(workload).join(", ")],
          ["Selector", selector],
          ["Created", metadata.creationTimestamp && since(metadata.creationTimestamp)],
        ]),
        !app.past && [
          resource === CRON_JOBS && jobList(app, workload),
          section(`Pods (${pods.length})`, state(all), pods.length > 0 && table.view(pods)),
          deleted(pods.map(podKey).join()),
          graphs(app, "pods", owned),
          ACTIONS.restart.has(resource) && revisions(workload),
        ],
        variableList(app, workload),
        conditionsOf(status.conditions),
        eventsOf(app, resource, namespace, name),
      ];
    },
  };
}

/**
 * The hosts of the routes that lead to a workload.
 *
 * @param {K8s.Workload} workload
 * @param {K8s.Pod[]} pods
 * @param {K8s.Service[]} services
 * @param {import("../model/gateway.js").Route[]} routes
 */
function hostsOf(workload, pods, services, routes) {
  const labels = [templateOf(workload), ...pods].map((pod) => pod?.metadata?.labels);
  const own = services.filter(({ spec }) => spec?.selector && labels.some((one) => matches({ matchLabels: spec.selector }, one)));
  const hosts = routes.flatMap((route) => hostsFor(route, ({ namespace, name }) => own.some(({ metadata }) => metadata.namespace === namespace && metadata.name === name)));
  return [...new Map(hosts.map((host) => [host.url || host.name, host])).values()];
}

/**
 * Changes a workload by a patch, and tells how it went.
 *
 * @param {App} app
 * @param {K8s.Resource} resource
 * @param {K8s.Workload} workload
 * @param {string} done
 * @param {import("../model/workload.js").Patch} patch
 * @param {string} [subresource]
 */
function change(app, resource, { metadata }, done, { type, body }, subresource) {
  const path = pathOf(resource, metadata.namespace, metadata.name, subresource);
  const request = { method: "PATCH", type, body, query: { fieldManager: "console" } };
  return app.act(done, () => app.api.fetch(path, request));
}

/**
 * @param {App} app
 * @param {K8s.Resource} resource
 * @param {K8s.Workload} workload
 */
function actions(app, resource, workload) {
  const { metadata, spec = {} } = workload;
  const { namespace = "", name } = metadata;
  /** @type {K8s.Autoscaler[]} */
  const autoscalers = ACTIONS.scale.has(resource) ? app.cluster.watchOptional(AUTOSCALERS, namespace).items : [];
  const autoscaler = autoscalers.find(({ spec: { scaleTargetRef } }) => scaleTargetRef.kind === resource.kind && scaleTargetRef.name === name);
  const mayPatch = app.cluster.may("patch", resource, namespace);
  const mayScale = app.cluster.may("patch", resource, namespace, "scale");
  const submit = async (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const field = /** @type {HTMLFormElement} */ (event.target).elements.namedItem("replicas");
    const replicas = Number(/** @type {HTMLInputElement} */ (field).value);
    const effect = replicas === 0 ? "stays inactive until you scale up again" : "will override this number unless you edit its range";
    if (autoscaler && !(await app.ask(`The autoscaler ${autoscaler.metadata.name} ${effect}. Scale anyway?`, "Scale"))) return;
    await change(app, resource, workload, `${name} is being scaled to ${replicas}`, scale(replicas), "scale");
  };
  return [
    ACTIONS.scale.has(resource) &&
      mayScale &&
      h(
        "form",
        { class: "scale", onsubmit: submit },
        h("label", null, h("span", null, "Replicas"), h("input", { name: "replicas", type: "number", min: 0, required: true, value: spec.replicas ?? 1 })),
        h("button", null, "Scale"),
      ),
    autoscaler && h("span", null, objectLink(AUTOSCALERS.kind, namespace, autoscaler.metadata.name, "Autoscaler"), `: ${scaling(autoscaler).text}`),
    resource === CRON_JOBS && runNowButton(app, workload),
    action(mayPatch && ACTIONS.restart.has(resource), "Restart", () =>
      change(app, resource, workload, `The pods of ${name} are being replaced`, restart(new Date().toISOString())),
    ),
    action(mayPatch && ACTIONS.pause.has(resource), spec.paused ? "Resume rollouts" : "Pause rollouts", () =>
      change(app, resource, workload, spec.paused ? `Rollouts of ${name} were resumed` : `Rollouts of ${name} were paused`, pause(!spec.paused)),
    ),
    action(mayPatch && ACTIONS.suspend.has(resource), spec.suspend ? "Resume" : "Suspend", () =>
      change(app, resource, workload, spec.suspend ? `${name} was resumed` : `${name} was suspended`, suspend(!spec.suspend)),
    ),
  ];
}

/**
 * The revisions of a workload, each with what it changed and a way back.
 *
 * @param {App} app
 * @param {K8s.Resource} resource
 * @param {string} namespace
 */
function revisionList(app, resource, namespace) {
  const isDeployment = resource === DEPLOYMENTS;
  const storedAs = isDeployment ? REPLICA_SETS : CONTROLLER_REVISIONS;
  let opened = 0;
  return (/** @type {K8s.Workload} */ workload) => {
    const stored = app.cluster.watch(storedAs, namespace);
    const revisions = isDeployment ? deploymentRevisions(workload, stored.items) : controllerRevisions(workload, stored.items);
    const mayPatch = app.cluster.may("patch", resource, namespace);
    const back = async (/** @type {import("../model/workload.js").Revision} */ revision) => {
      const { name } = workload.metadata;
      if (!(await app.ask(`Roll ${name} back to revision ${revision.number}?`, "Roll back"))) return;
      await change(app, resource, workload, `${name} is being rolled back to revision ${revision.number}`, undo(resource, workload, revision));
    };
    const rows = revisions.map((revision, at) => {
      const { number, created, isCurrent, pods, images, annotations } = revision;
      const previous = revisions[at + 1];
      const isOpen = opened === number;
      const toggle = () => {
        opened = isOpen ? 0 : number;
        app.update();
      };
      return h(
        "li",
        { key: `${number}`, class: isCurrent ? "current" : "" },
        h("strong", null, `Revision ${number}`),
        isCurrent && badge("done", "current"),
        since(created),
        h("span", null, annotations["kubernetes.io/change-cause"] || images.join(", "), pods !== undefined && `, ${count(pods, "pod")}`),
        previous && h("button", { "aria-expanded": String(isOpen), onclick: toggle }, "What changed"),
        action(mayPatch && !isCurrent && !workload.spec?.paused, "Roll back", () => back(revision)),
        isOpen && previous && difference(app, pathOf(storedAs, namespace, previous.name), pathOf(storedAs, namespace, revision.name)),
      );
    });
    return section("Revisions", state(stored), h("ul", { class: "revisions" }, rows));
  };
}

/**
 * How the pod templates of two revisions differ. The server writes the YAML, as for the other pages.
 *
 * @param {App} app
 * @param {string} older The path of the object that holds the revision.
 * @param {string} newer
 */
function difference(app, older, newer) {
  const template = async (/** @type {string} */ path) => podTemplateOf(await app.api.text(path, { accept: "application/yaml" }));
  const { value, error } = app.cluster.document(`difference ${older} ${newer}`, TEMPLATE_MS, async () => {
    return diff(...(await Promise.all([template(older), template(newer)])));
  });
  if (value) return diffView(value);
  return error ? problem(error) : h("p", { class: "quiet", role: "status" }, "Loading…");
}
