// The cause of a problem, with its evidence and remedies.

import { WORKLOADS } from "../api/resources.js";
import { moment } from "../model/time.js";
import { h } from "./dom.js";
import { suspectView } from "./history.js";
import { ago, commandLine, deletedLogs, link, objectLink, problem, section, withQuery } from "./parts.js";

/** Each request computes undo plans. */
const RECOVERABLE_MS = 60_000;

/**
 * The files that nodes still keep for replaced claims.
 *
 * @param {import("./app.js").App} app
 * @param {string} namespace
 */
export function recoverableData(app, namespace) {
  /** @type {string[]} */
  const warnings = app.cluster.get("ui/api/recoverable", { namespace }, RECOVERABLE_MS).value ?? [];
  const boxes = warnings.map((warning) => {
    const [text = "", command] = warning.split(/(?<=, run:) /);
    return h("div", { class: "why normal" }, h("p", null, text.charAt(0).toUpperCase(), text.slice(1)), command && commandLine(command));
  });
  return boxes.length > 0 && section("Recoverable data", boxes);
}

/**
 * A diagnosis below the name of its object.
 *
 * @param {Why.Diagnosis} found
 * @param {string} scope The namespace that the page shows, or "".
 */
export function titledDiagnosis(found, scope) {
  const { kind, namespace = "", name } = found.object;
  const title = h("h3", null, `${kind} `, objectLink(kind, namespace, name), namespace && !scope ? ` in ${namespace}` : "");
  return h("article", { key: `${kind}/${namespace}/${name}` }, title, diagnosis(found));
}

/**
 * Why an object is not as it should be, with what helps.
 *
 * @param {{ value?: Why.Diagnosis, error?: import("../api/client.js").ApiError }} document
 */
export function why({ value, error }) {
  if (error) return problem(error);
  return value && Boolean(value.cause || value.warnings?.length || value.deletedPods?.length) && diagnosis(value);
}

/** @param {Why.Diagnosis} found */
function diagnosis({ object, verdict, cause, steps, remedies, unreadable, changes = [], readyUntil, warnings = [], deletedPods = [] }) {
  const { namespace = "" } = object;
  const workload = [{ object }, ...changes, ...steps].find(({ object }) => WORKLOADS.some(({ kind }) => kind === object.kind))?.object;
  const oldLogs = workload && withQuery(link("logs"), { namespace: workload.namespace ?? "", owner: `${workload.kind}/${workload.name}`, deleted: "yes" });
  // What has just been created has a cause, too, and no problem.
  const isProblem = verdict === "failing";
  return h(
    "div",
    { class: isProblem ? "why" : "why normal" },
    cause && h("p", { class: "cause" }, cause),
    h(
      "div",
      { class: "actions spread" },
      readyUntil && h("p", null, `It was ready until ${moment(new Date(readyUntil).toISOString())}.`),
      isProblem && oldLogs && h("a", { class: "button", href: oldLogs }, "Logs of deleted pods"),
    ),
    changes.map(suspectView),
    warnings.map((text) => h("p", null, h("strong", null, "Warning: "), text)),
    deletedPods.map((pod) =>
      h(
        "div",
        { class: "actions spread" },
        h("p", null, `Pod ${pod.name} failed and was deleted `, ago(pod.deleted), pod.cause && !cause.includes(pod.cause) ? `: ${pod.cause}` : "."),
        h("a", { class: "button", href: deletedLogs({ ...pod, namespace }) }, "Read its logs"),
      ),
    ),
    remedies.map(({ text, command }, at) => h("div", { key: `remedy ${at}`, class: "remedy" }, h("p", null, text), command && commandLine(command))),
    cause && steps.length > 0 &&
      h(
        "details",
        null,
        h("summary", null, "How this was found"),
        h("ul", null, steps.map(step)),
        unreadable.length > 0 && h("p", null, `You do not have permission to read: ${unreadable.join(", ")}. The cause may be in those resources.`),
      ),
  );
}

/**
 * @param {Why.Diagnosis["steps"][number]} step
 * @param {number} at
 */
function step({ object, finding, isProblem, evidence = [] }, at) {
  const lines = evidence.map((line, at) => h("pre", { key: `${at}` }, line));
  const subject = objectLink(object.kind, object.namespace ?? "", object.name);
  return h("li", { key: `${at}`, class: isProblem ? "bad" : "" }, `${object.kind} `, subject, `: ${finding}`, lines);
}
