// Helm releases: their health, objects, revisions and undo.

import { ApiError } from "../api/client.js";
import { CONFIG_MAPS, PODS, ROUTES, SECRETS, SERVICES, WORKLOADS, pathOf } from "../api/resources.js";
import { decodeRecord, releaseOf, releasesOf } from "../model/release.js";
import { current, overall, verdictsOf, withVerdict } from "../model/verdict.js";
import { health, podsByWorkload } from "../model/workload.js";
import { recoverableData, titledDiagnosis, why } from "../view/diagnosis.js";
import { h } from "../view/dom.js";
import { Filter } from "../view/filter.js";
import { entryView } from "../view/history.js";
import { kindIcon } from "../view/icons.js";
import { ago, badge, facts, link, nameLink, objectAddress, pending, problem, section, withQuery, yamlAddress } from "../view/parts.js";
import { Table, remembered } from "../view/table.js";
import { hostLink, routeReader } from "./routes.js";

/** @typedef {import("../view/app.js").App} App */
/** @typedef {import("../model/release.js").Release} Release */
/** @typedef {import("../model/release.js").Revision} Revision */

const LIST_MS = 4_000;
const RECORD_MS = 600_000;
/** Each revision that is shown takes a request. Helm keeps 10 by default. */
const REVISIONS_MAX = 10;

/**
 * @param {App} app
 * @param {string} namespace
 */
const readReleases = (app, namespace) =>
  app.cluster.document(`releases ${namespace}`, LIST_MS, async () => {
    const lists = [SECRETS, CONFIG_MAPS].map(async (resource) => (await app.cluster.listMetadata(resource, namespace, "owner=helm")).map(({ metadata }) => ({ resource, metadata })));
    return releasesOf((await Promise.all(lists)).flat());
  });

/**
 * @param {App} app
 * @param {Revision} revision
 */
const readRecord = (app, { resource, metadata: { namespace, name, uid, resourceVersion } }) =>
  app.cluster.document(`release ${uid} ${resourceVersion}`, RECORD_MS, async () => {
    const encoded = (await app.api.json(pathOf(resource, namespace, name))).data?.release ?? "";
    return decodeRecord(resource === SECRETS ? atob(encoded) : encoded).catch(() => {
      throw new ApiError(0, { message: `${resource.kind} ${name} is not a valid Helm record, or is too large to display.` });
    });
  });

/**
 * Returns a function that lists the workloads of a release. Helm reports "deployed" even if none of them runs.
 *
 * @param {App} app
 */
function workloadReader(app) {
  const compute = remembered((/** @type {any[][]} */ ...[pods = [], ...lists]) => {
    const owned = podsByWorkload(pods, lists.flat());
    return WORKLOADS.flatMap((resource, at) =>
      // ReplicaSets inherit the annotations of their Deployment.
      (lists[at] ?? []).filter(({ metadata }) => !metadata.ownerReferences).map((object) =>
        ({ resource, object, release: releaseOf(object), ...health(resource, object, owned.get(object.metadata.uid) ?? []) })),
    );
  });
  return (/** @type {string} */ scope, /** @type {Release} */ { namespace, name }) => {
    const lists = [PODS, ...WORKLOADS].map((resource) => app.cluster.watch(resource, scope));
    const workloads = lists.some(({ state }) => state === "loading") ? [] : compute(...lists.map(({ items }) => items));
    return workloads.filter(({ release }) => release?.namespace === namespace && release.name === name);
  };
}

/** @typedef {ReturnType<ReturnType<typeof workloadReader>>} Workloads */

/** @param {Workloads} workloads */
const worstOf = (workloads) => workloads.find(({ mood }) => mood === "bad") ?? workloads.find(({ mood }) => mood === "busy");

/**
 * @param {Workloads} workloads
 * @param {import("../model/verdict.js").Finding | undefined} found
 */
function healthBadge(workloads, found) {
  const worst = worstOf(workloads) ?? workloads.find(({ object }) => object.spec?.replicas === 0);
  const { mood, text } = withVerdict({ mood: worst?.mood ?? "good", text: worst ? `${worst.object.metadata.name}: ${worst.text}` : "All workloads are ready" }, found);
  return workloads.length > 0 && badge(mood, text);
}

/** @param {Revision} revision */
const statusBadge = ({ status }) => badge(status === "failed" ? "bad" : /^pending|^uninstalling/.test(status) ? "busy" : "done", status);

/** @param {App} app */
export function releasesPage(app) {
  const workloadsOf = workloadReader(app);
  const verdicts = remembered(verdictsOf);
  const healthOf = (/** @type {Release} */ release) => {
    const [workloads, verdictOf] = [workloadsOf(app.namespace, release), verdicts(current(app.cluster.problems(app.namespace)))];
    const isMember = (/** @type {K8s.Any} */ object) => releaseOf(object)?.name === release.name && releaseOf(object)?.namespace === release.namespace;
    const others = [SERVICES, ...ROUTES].flatMap((resource) => app.cluster.watchOptional(resource, app.namespace).items.filter(isMember).map((object) => ({ resource, object })));
    return healthBadge(workloads, overall([...workloads, ...others].map(({ resource, object }) => verdictOf(resource.kind, object.metadata))));
  };
  /** @type {import("../view/table.js").Column<Release>[]} */
  const columns = [
    { title: "Name", order: ({ name }) => name, cell: ({ namespace, name }) => nameLink(link("releases", namespace, name), name) },
    { title: "Namespace", style: "kind wide", order: ({ namespace }) => namespace, cell: ({ namespace }) => namespace },
    { title: "Health", style: "long", cell: healthOf },
    { title: "Helm status", style: "wide", order: ({ latest }) => latest.status, cell: ({ latest }) => statusBadge(latest) },
    { title: "Revision", style: "short wide", cell: ({ latest }) => latest.number },
    { title: "Chart", style: "wide", cell: ({ latest }) => readRecord(app, latest).value?.chart },
    { title: "Updated", style: "kind wide", cell: ({ latest }) => ago(latest.metadata.creationTimestamp) },
  ];
  const table = new Table(app, "Helm releases", columns, ({ namespace, name }) => `${namespace}/${name}`);
  const filter = new Filter(app, (/** @type {Release} */ { namespace, name, latest }) => `${namespace} ${name} ${latest.status}`);
  return {
    title: "Helm releases",
    view() {
      const document = readReleases(app, app.namespace);
      const uninstalled = h("a", { class: "button", href: withQuery(link("history"), { search: "ran helm uninstall" }) }, "Uninstalled releases");
      return [pending(document), document.value && [filter.view(document.value, uninstalled), table.view(filter.rows(document.value))]];
    },
  };
}

/**
 * @param {App} app
 * @param {string} namespace
 * @param {string} name
 */
export function releasePage(app, namespace, name) {
  const [workloadsOf, readRoutes] = [workloadReader(app), routeReader(app)];
  const details = (/** @type {Release} */ release) => {
    const [record, workloads] = [readRecord(app, release.latest), workloadsOf(namespace, release)];
    const routes = readRoutes(namespace).routes.filter(({ object }) => releaseOf(object)?.name === name);
    const urls = routes.flatMap(({ hosts }) => hosts).map((host) => h("p", null, hostLink(host)));
    const worst = worstOf(workloads);
    const survey = app.cluster.problems(namespace, name);
    const { problems = [], warnings = [], verdicts = [] } = current(survey) ?? {};
    const verdictOf = verdictsOf(current(survey));
    const statuses = [...workloads, ...routes].map((one) => withVerdict(one, verdictOf(one.resource.kind, one.object.metadata)));
    const revisions = release.revisions.slice(0, REVISIONS_MAX).map((revision) => {
      const { value } = readRecord(app, revision);
      return h("li", null, h("strong", null, `Revision ${revision.number}`), statusBadge(revision), ago(revision.metadata.creationTimestamp), value && h("span", null, `${value.chart}: ${value.description}`));
    });
    return [
      h(
        "div",
        { class: "actions spread" },
        h("p", null, healthBadge(workloads, overall(verdicts.map(({ object }) => verdictOf(object.kind, object))))),
        h("a", { class: "button", href: withQuery(link("map"), { namespace }) }, "Map"),
        h("a", { class: "button", href: withQuery(link("pods", "deleted"), { namespace }) }, "Deleted pods"),
        h("a", { class: "button", href: withQuery(link("history", "helm"), { namespace, release: name }) }, "Undo last operation…"),
      ),
      problem(survey.error),
      worst && problems.length === 0 && why(app.cluster.why(worst.resource, worst.object, worst.text)),
      [...problems, ...warnings].map((found) => titledDiagnosis(found, namespace)),
      recoverableData(app, namespace),
      facts([["Chart", record.value?.chart], ["App version", record.value?.appVersion], ["Helm status", statusBadge(release.latest)], ["URL", urls.length > 0 && urls]]),
      section("Revisions", h("ul", { class: "revisions" }, revisions)),
      section("Objects", pending(record), h("ul", { class: "objects" }, record.value?.objects.map((object) => objectItem(app, { ...object, namespace: object.namespace || namespace }, statuses)))),
    ];
  };
  return {
    title: name,
    parents: [["Helm releases", link("releases")], [namespace, ""]],
    view() {
      const document = readReleases(app, namespace);
      const release = document.value?.find((one) => one.name === name);
      const history = app.cluster.history({ namespace, release: name });
      return [
        pending(document),
        release ? details(release) : document.value && h("p", null, "This release is not installed."),
        history.value?.entries.length !== 0 && section("History", pending(history), history.value?.entries.map((entry) => entryView(entry, namespace))),
      ];
    },
  };
}

/**
 * @param {App} app
 * @param {Required<Why.ObjectRef>} object
 * @param {(import("../model/gateway.js").Status & { resource: K8s.Resource, object: K8s.Any })[]} statuses
 */
function objectItem(app, { apiVersion, kind, namespace, name }, statuses) {
  const group = apiVersion.split("/").at(-2) ?? "";
  const resource = app.cluster.resources().value?.find((one) => one.group === group && one.kind === kind);
  const place = resource?.isNamespaced ? namespace : "";
  const href = resource && (objectAddress(kind, place, name, group) || yamlAddress(resource, place, name));
  const status = statuses.find(({ resource, object: { metadata } }) => resource.kind === kind && metadata.name === name && metadata.namespace === namespace);
  return h("li", null, kindIcon(kind), h("div", null, h("p", null, href ? h("a", { href }, name) : name, h("small", { class: "quiet" }, ` ${kind}`)), status && h("small", null, badge(status.mood, status.text))));
}
