// What has happened, in order: events, and beside them which program changed what.

import { EventType } from "../api/status.js";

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
 */

/** The cluster's own components change objects all the time. */
const COMPONENTS = /^(kube-|kubelet|forestay|raft-store|system:)/;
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
 * The last change that each program of the users made to an object, as its managed fields tell. They do not name the user.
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
      text: `${verb} with ${manager ? `the program ${manager}` : "a program that gave no name"}${cause ? `. Its last change-cause: ${cause}` : ""}`,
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
