// What has happened, in order: events and rollouts, and beside them who changed what.

import { EventType } from "../api/status.js";
import { images } from "./workload.js";

/**
 * @typedef {object} Entry
 * @property {string} key
 * @property {number} time Milliseconds since 1970.
 * @property {K8s.EventType | "Change"} type
 * @property {string} kind
 * @property {string} namespace
 * @property {string} name
 * @property {string} reason
 * @property {string} text
 * @property {number} count
 * @property {string} [program] With which a change was made, as it calls itself.
 * @property {number} [revision] Of a change in the history.
 */

/** The cluster's own components change objects all the time. */
const COMPONENTS = /^(kube-|kubelet|forestay|raft-store|system:)/;
/** Changed lines in the text of a change. */
const DIFF_LINES = 6;
const CAUSE = "kubernetes.io/change-cause";

/** @param {K8s.Event} event */
export const timeOf = ({ series, lastTimestamp, eventTime, firstTimestamp, metadata }) =>
  series?.lastObservedTime ?? lastTimestamp ?? eventTime ?? firstTimestamp ?? metadata.creationTimestamp ?? "";

/**
 * @param {K8s.Event} event
 * @returns {Entry}
 */
export function ofEvent(event) {
  const { kind = "", namespace = "", name = "" } = event.involvedObject;
  return {
    key: event.metadata.uid ?? event.metadata.name,
    time: Date.parse(timeOf(event)) || 0,
    type: event.type === EventType.Warning ? EventType.Warning : EventType.Normal,
    kind,
    namespace,
    name,
    reason: event.reason ?? "",
    text: event.message ?? "",
    count: event.series?.count ?? event.count ?? 1,
  };
}

/**
 * @param {Past.Change} change
 * @returns {Entry}
 */
export function ofChange({ revision, time, user, program, verb, object: { kind, namespace = "", name }, diff }) {
  const reason = verb.charAt(0).toUpperCase() + verb.slice(1);
  const lines = verb === "changed" ? diff.filter((line) => /^[-+].*[^:]$/.test(line)).map((line) => `${line[0] === "-" ? "−" : "+"}${line.slice(1).trim()}`) : [];
  const text = `${reason} by ${user || "an unknown user"}${program && ` with ${program}`}${lines.length > 0 ? `: ${lines.slice(0, DIFF_LINES).join(" ")}` : ""}`;
  return { key: `${revision} ${kind} ${namespace} ${name}`, time, type: "Change", kind, namespace, name, reason, text, count: 1, program, revision };
}

/**
 * When a Deployment first rolled out the template of a ReplicaSet.
 *
 * @param {K8s.Workload} set
 * @returns {Entry[]}
 */
export function rolloutOf(set) {
  const { uid = "", namespace = "", creationTimestamp, ownerReferences } = set.metadata;
  const owner = ownerReferences?.find(({ controller, kind }) => controller && kind === "Deployment");
  if (!owner) return [];
  const [time, text] = [Date.parse(creationTimestamp ?? "") || 0, `Started rolling out ${images(set).join(", ")}`];
  return [{ key: uid, time, type: EventType.Normal, kind: owner.kind, namespace, name: owner.name, reason: "Rollout", text, count: 1 }];
}

/**
 * For those who may not read the history: the last change that each program of the users made to an object, as its managed fields
 * tell. They do not name the user.
 *
 * @param {string} kind
 * @param {K8s.Any} object
 * @returns {Entry[]}
 */
export function changesOf(kind, { metadata }) {
  const changes = (metadata.managedFields ?? []).filter(({ manager = "", subresource, time }) => {
    return time && subresource !== "status" && !COMPONENTS.test(manager);
  });
  return changes.map(({ manager = "", operation, subresource = "", time = "", ownsCause }) => {
    const isNew = time === metadata.creationTimestamp;
    const verb = isNew ? "Created" : subresource === "scale" ? "Scaled" : operation === "Apply" ? "Applied" : "Changed";
    // The annotation outlasts changes. It is shown with the program that wrote it, which may have changed more since.
    const cause = ownsCause && metadata.annotations?.[CAUSE];
    return {
      key: `${metadata.uid} ${manager} ${operation} ${subresource}`,
      time: Date.parse(time),
      type: "Change",
      kind,
      namespace: metadata.namespace ?? "",
      name: metadata.name,
      reason: verb,
      text: `${verb} with ${manager ? `the program ${manager}` : "an unnamed program"}${cause ? `. Its last change-cause: ${cause}` : ""}`,
      count: 1,
      program: manager,
    };
  });
}

/**
 * How many entries fall into each part of the time until `now`.
 *
 * @param {Entry[]} entries
 * @param {number} now
 * @param {number} length Of the whole time, in milliseconds.
 * @param {number} parts
 */
export function histogram(entries, now, length, parts) {
  const bars = Array.from({ length: parts }, () => ({ Normal: 0, Warning: 0, Change: 0 }));
  for (const { time, type } of entries) {
    const bar = bars[Math.floor(((time - now + length) / length) * parts)];
    if (bar) bar[type] += 1;
  }
  return bars;
}
