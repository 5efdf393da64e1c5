// Pods in a few words, in those of kubectl.

import { ConditionType, PodPhase, Reason } from "../api/status.js";

const TERMINATING = "Terminating";
/**
 * The words for a pod that is starting or stopping.
 * @type {Set<string>}
 */
const IN_PROGRESS = new Set([PodPhase.Pending, Reason.ContainerCreating, Reason.PodInitializing, TERMINATING]);

/**
 * @typedef {object} Summary
 * @property {string} word The phase, or what holds the pod up: CrashLoopBackOff.
 * @property {number} ready Containers that are ready.
 * @property {number} total Containers that should be.
 * @property {number} restarts
 * @property {"good" | "busy" | "bad" | "done"} mood
 */

/**
 * Objects are replaced when they change, never changed.
 * @type {WeakMap<K8s.Pod, Summary>}
 */
const summaries = new WeakMap();

/** @param {K8s.Pod} pod */
export function summary(pod) {
  let known = summaries.get(pod);
  if (!known) {
    known = summarize(pod);
    summaries.set(pod, known);
  }
  return known;
}

/**
 * @param {K8s.Pod} pod
 * @returns {Summary}
 */
function summarize({ metadata, spec, status = {} }) {
  const containers = status.containerStatuses ?? [];
  const initial = status.initContainerStatuses ?? [];
  const sidecars = (spec?.initContainers ?? []).filter(({ restartPolicy }) => restartPolicy === "Always");
  const isSidecar = (/** @type {string} */ name) => sidecars.some((sidecar) => sidecar.name === name);
  const phase = status.phase ?? PodPhase.Unknown;
  const restarts = [...containers, ...initial].reduce((sum, { restartCount = 0 }) => sum + restartCount, 0);
  const ready = [...containers, ...initial.filter(({ name }) => isSidecar(name))].filter((one) => one.ready).length;
  const total = (spec?.containers.length ?? 0) + sidecars.length;

  const scheduling = status.conditions?.find(({ type }) => type === ConditionType.PodScheduled)?.reason;
  let word = scheduling === Reason.SchedulingGated ? scheduling : status.reason || phase;
  const index = initial.findIndex((one) => !isDone(one) && !(isSidecar(one.name) && one.started));
  const blocking = initial[index];
  if (blocking) {
    const reason = reasonOf(blocking.state);
    const isBusy = !reason || reason === Reason.PodInitializing;
    word = `Init:${isBusy ? `${index}/${spec?.initContainers?.length ?? initial.length}` : reason}`;
  } else {
    word = containers.map(({ state }) => reasonOf(state)).find((reason) => reason) ?? word;
    // Some have ended and others run.
    if (word === Reason.Completed && containers.some(({ state }) => state?.running)) word = ready ? PodPhase.Running : "NotReady";
  }
  if (metadata.deletionTimestamp && !isOver(phase)) word = status.reason === Reason.NodeLost ? PodPhase.Unknown : TERMINATING;
  const mood = scheduling === Reason.Unschedulable && word === PodPhase.Pending ? "bad" : moodOf(word, phase, ready === total);
  return { word, ready, total, restarts, mood };
}

/** @param {K8s.ContainerStatus} status */
const isDone = ({ state }) => state?.terminated?.exitCode === 0;

/** @param {K8s.PodPhase} phase */
const isOver = (phase) => phase === PodPhase.Succeeded || phase === PodPhase.Failed;

/**
 * Why a container waits or has ended; "" while it runs.
 *
 * @param {K8s.ContainerState | undefined} state
 */
function reasonOf({ waiting, terminated } = {}) {
  if (waiting?.reason) return waiting.reason;
  if (!terminated) return "";
  return terminated.reason || (terminated.signal ? `Signal:${terminated.signal}` : `ExitCode:${terminated.exitCode}`);
}

/**
 * @param {string} word
 * @param {K8s.PodPhase} phase
 * @param {boolean} isReady
 * @returns {Summary["mood"]}
 */
function moodOf(word, phase, isReady) {
  if (phase === PodPhase.Succeeded) return "done";
  if (word === PodPhase.Running) return isReady ? "good" : "busy";
  return IN_PROGRESS.has(word) || /^Init:\d+\/\d+$/.test(word) ? "busy" : "bad";
}

/**
 * The state of a container in a sentence.
 *
 * @param {K8s.ContainerState | undefined} state
 */
export function stateText(state) {
  if (state?.running) return "Running";
  const { waiting, terminated } = state ?? {};
  if (terminated) {
    const how = terminated.signal ? `signal ${terminated.signal}` : `exit code ${terminated.exitCode}`;
    return [`${terminated.reason || "Ended"} (${how})`, terminated.message].filter(Boolean).join(": ");
  }
  return [waiting?.reason || "Waiting", waiting?.message].filter(Boolean).join(": ");
}

/**
 * Whether labels match a selector.
 *
 * @param {K8s.Selector | undefined} selector
 * @param {K8s.Labels} [labels]
 */
export function matches(selector, labels = {}) {
  const { matchLabels = {}, matchExpressions = [] } = selector ?? {};
  if (!Object.entries(matchLabels).every(([key, value]) => labels[key] === value)) return false;
  return matchExpressions.every(({ key, operator, values = [] }) => {
    const value = labels[key];
    if (operator === "Exists") return value !== undefined;
    if (operator === "DoesNotExist") return value === undefined;
    const isListed = value !== undefined && values.includes(value);
    return operator === "In" ? isListed : !isListed;
  });
}
