// Shows an undo plan, applies exactly that plan, and waits until the workloads are ready.

import { asApiError } from "../api/client.js";
import { WORKLOADS } from "../api/resources.js";
import { moment } from "../model/time.js";
import { progress } from "../model/workload.js";
import { changeDetails } from "../view/diff.js";
import { h } from "../view/dom.js";
import { ago, badge, link, objectLink, pending, section } from "../view/parts.js";

/** @typedef {import("../view/app.js").App} App */

const WAIT_MS = 300_000;
const RETRY_MS = 2_000;

/** @type {(style: string, texts: string[]) => Dom.View} */
const boxes = (style, texts) => texts.map((text) => h("p", { class: `${style} box` }, text));

/** @param {Past.Change} step */
const isHelmRecord = ({ object }) => object.name.startsWith("sh.helm.release.v1.");

/**
 * @param {App} app
 * @param {string} revision Ignored if the address names a Helm release.
 */
export function undoPage(app, revision) {
  const [namespace, release] = [app.query.get("namespace") ?? "", app.query.get("release") ?? ""];
  const options = { wholeCommand: app.query.has("command"), force: false };
  /** @type {Set<string>} */
  const excluded = new Set();
  /** Steps by id. Excluded steps stay in their place, so that they can be included again. @type {Map<string, Past.Change>} */
  const steps = new Map();
  const query = () => ({ namespace, ...(release ? { release } : { revision }), ...options, exclude: [...excluded].join() });
  /** @type {Past.Plan | undefined} */
  let plan;
  /** @type {import("../api/client.js").ApiError | undefined} */
  let error;
  /** @type {(() => Dom.View) | undefined} */
  let result;
  let [requests, isCurrent, isApplying, rejection] = [0, false, false, ""];

  const load = async () => {
    const own = ++requests;
    [isCurrent, error] = [false, undefined];
    app.update();
    try {
      const answer = await app.api.json("ui/api/undo", { query: query() });
      if (own !== requests) return;
      [plan, isCurrent] = [answer, true];
      for (const step of answer.steps) steps.set(step.id, step);
    } catch (failure) {
      if (own === requests) error = asApiError(failure);
    }
    app.update();
  };
  const undo = async () => {
    if (!plan || !isCurrent || isApplying) return;
    [isApplying, rejection] = [true, ""];
    app.update();
    try {
      await app.api.json("ui/api/undo", { method: "POST", query: query(), body: plan });
      result = recovery(app, plan, () => app.page === page);
    } catch (failure) {
      rejection = asApiError(failure).message;
      if (app.page !== page) app.notify(rejection, true);
      await load();
    }
    isApplying = false;
    app.update();
  };
  /** @type {(checked: boolean, text: Dom.View, toggle: () => unknown) => Dom.View} */
  const checkbox = (checked, text, toggle) => {
    const onchange = () => {
      toggle();
      void load();
    };
    return h("label", null, h("input", { type: "checkbox", checked, disabled: isApplying, onchange }), text);
  };
  const toggleCommand = () => {
    options.wholeCommand = !options.wholeCommand;
    excluded.clear();
  };
  /** @type {(step: Past.Change, isOptional: boolean) => Dom.View} */
  const stepView = (step, isOptional) => {
    const { id = "", object, verb } = step;
    const isIncluded = !excluded.has(id);
    const place = object.namespace && object.namespace !== namespace ? ` in ${object.namespace}` : "";
    const title = `${object.kind} ${object.name} ${isIncluded ? `will be ${verb}` : "is excluded"}${place}`;
    const heading = isOptional || !isIncluded ? checkbox(isIncluded, title, () => excluded.delete(id) || excluded.add(id)) : title;
    return h("article", { key: id }, h("h2", null, heading), isIncluded && changeDetails(step));
  };
  const planView = (/** @type {Past.Plan} */ { summary, conflicts, warnings, omissions, deferred, steps: planned }) => {
    const ids = new Set([...planned.map(({ id }) => id), ...excluded]);
    const shown = [...steps.values()].filter((step) => ids.has(step.id) && !isHelmRecord(step));
    const records = planned.filter(isHelmRecord);
    const isPossible = isCurrent && !isApplying && planned.length > 0 && (options.force || conflicts.length === 0);
    return [
      h("p", { class: "cause", role: "status" }, `${summary}.`),
      h("div", { class: "stack" }, boxes("bad", [...conflicts, ...omissions]), boxes("busy", warnings.filter((text) => !omissions.includes(text)))),
      h(
        "div",
        { class: "actions" },
        h("button", { class: "primary", disabled: !isPossible, onclick: undo }, omissions.length > 0 ? "Undo partially" : "Undo"),
        !release && records.length === 0 && checkbox(options.wholeCommand, "Include all changes from the same command", toggleCommand),
        (conflicts.length > 0 || options.force) && checkbox(options.force, "Overwrite later changes", () => (options.force = !options.force)),
      ),
      planned.length > 0 && h("p", { class: "quiet" }, "Pods that are stuck or use outdated configuration will be replaced.", shown.length > 1 && " Clear a checkbox to exclude an object."),
      shown.map((step) => stepView(step, shown.length > 1)),
      deferred.map(({ kind, name }) => h("article", null, `${kind} ${name} will be created after its CRD`)),
      records.length > 0 && h("article", null, h("h2", null, "Helm's release records"), records.map(({ object, verb }) => h("p", { class: "quiet" }, `${object.kind} ${object.name} will be ${verb}`))),
    ];
  };
  void load();
  const page = {
    title: release ? `Undo the last operation on ${release}` : `Undo change ${revision}`,
    parents: [["History", link("history")]],
    view: () => [
      plan?.subject && h("p", null, `${plan.subject} on ${moment(new Date(plan.time).toISOString())} (`, ago(plan.time), ")."),
      rejection && h("p", { class: "bad box", role: "alert" }, rejection),
      pending({ value: plan, error }),
      result ? result() : plan && planView(plan),
    ],
  };
  return page;
}

/**
 * Waits for the workloads of an applied plan, and returns the view of the progress. The requests also replace stuck pods, so
 * they continue after the user has left the page.
 *
 * @param {App} app
 * @param {Past.Plan} plan
 * @param {() => boolean} isVisible
 */
function recovery(app, plan, isVisible) {
  const isPartial = plan.omissions.length > 0;
  const applied = isPartial ? "The change was only partly undone" : "The change was undone";
  /** @type {Past.Outcome | undefined} */
  let outcome;
  /** @type {Set<string>} */
  const actions = new Set();
  let [isWaiting, message] = [true, ""];
  const isReady = () => outcome?.verdict === "ready";
  const conclusion = () => `${applied}${isReady() ? ", and" : ", but"} ${message.replace(/\.$/, "")}.`;
  const wait = async () => {
    const [{ api }, deadline] = [app, Date.now() + WAIT_MS];
    isWaiting = true;
    app.present.invalidate();
    while (app.user && app.api === api && Date.now() < deadline) {
      try {
        const answer = await api.json("ui/api/undo/wait", { method: "POST", body: plan });
        [outcome, message] = [answer, answer.message];
        for (const action of answer.actions) actions.add(action);
        if (answer.verdict !== "notReady") break;
      } catch (failure) {
        const error = asApiError(failure);
        message = `the workloads could not be checked: ${error.message}`;
        if (error.code >= 400 && error.code < 429) break;
      }
      app.update();
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
    isWaiting = false;
    if (!isVisible()) app.notify(conclusion(), isPartial || !isReady());
    app.present.invalidate();
  };
  void wait();
  return () => {
    const current = (outcome?.workloads ?? []).map(({ kind, namespace = "", name }) => {
      const resource = WORKLOADS.find((one) => one.kind === kind);
      const live = resource && app.present.watch(resource, namespace).get(namespace, name);
      return { anchor: objectLink(kind, namespace, name, `${kind} ${name}`), status: resource && live && progress(resource, live), isStopped: live?.spec?.replicas === 0 };
    });
    const stopped = current.filter(({ isStopped }) => isStopped).map(({ anchor }) => h("p", { class: "busy box" }, anchor, " is scaled to 0. Scale it up to start its pods."));
    const mood = isWaiting ? "busy" : !isReady() || isPartial ? "bad" : stopped.length > 0 ? "busy" : "good";
    const workloads = current.map(({ anchor, status }) => h("li", null, anchor, status && badge(status.mood, status.text)));
    return [
      h("p", { class: `${mood} box cause`, role: "status" }, isWaiting ? `${applied}. Waiting for the workloads to become ready and stay ready…` : conclusion()),
      isWaiting && message && h("p", null, `Last check: ${message}`),
      stopped,
      boxes("bad", plan.omissions),
      boxes("busy", plan.warnings.filter((text) => !plan.omissions.includes(text))),
      plan.excluded.length > 0 && h("p", null, `Excluded: ${plan.excluded.join(", ")}`),
      workloads.length > 0 && section("Workloads", h("ul", { class: "revisions" }, workloads), [...actions].map((text) => h("p", { class: "quiet" }, text))),
      h(
        "div",
        { class: "actions" },
        !isWaiting && !isReady() && h("button", { class: "primary", onclick: wait }, "Check again"),
        h("a", { class: "button", href: link("overview") }, "Go to the overview"),
      ),
    ];
  };
}
