// Workloads: how far they are, their revisions, and the patches that change them.

import {
  CRON_JOBS, DAEMON_SETS, DEPLOYMENTS, JOBS, REPLICATION_CONTROLLERS, REPLICA_SETS, STATEFUL_SETS,
} from "../api/resources.js";
import { ConditionStatus, ConditionType, Reason } from "../api/status.js";
import { summary } from "./pod.js";

const REVISION = "deployment.kubernetes.io/revision";
const CAUSE = "kubernetes.io/change-cause";
const TEMPLATE_HASH = "pod-template-hash";

/**
 * @typedef {object} Progress
 * @property {number} desired
 * @property {number} ready
 * @property {string} text
 * @property {"good" | "busy" | "bad" | "done"} mood
 */

/**
 * How many pods of a workload are ready, and what its rollout does.
 *
 * @param {K8s.Resource} resource
 * @param {K8s.Workload} workload
 * @returns {Progress}
 */
export function progress(resource, { metadata, spec = {}, status = {} }) {
  if (resource === CRON_JOBS) {
    const count = Array.isArray(status.active) ? status.active.length : 0;
    const text = spec.suspend ? "Suspended" : `Schedule: ${spec.schedule ?? ""}${count ? `, ${count} running` : ""}`;
    return { desired: count, ready: count, text, mood: spec.suspend ? "done" : "good" };
  }
  if (resource === JOBS) return jobProgress(spec, status);
  const isDaemon = resource === DAEMON_SETS;
  const desired = (isDaemon ? status.desiredNumberScheduled : spec.replicas) ?? (isDaemon ? 0 : 1);
  const ready = (isDaemon ? status.numberReady : status.readyReplicas) ?? 0;
  const updated = (isDaemon ? status.updatedNumberScheduled : status.updatedReplicas) ?? 0;
  const counts = { desired, ready };
  if (metadata.deletionTimestamp) return { ...counts, text: "Being deleted", mood: "busy" };
  const failed = status.conditions?.find(({ type, status, reason }) => {
    return (type === ConditionType.ReplicaFailure && status === ConditionStatus.True) || reason === Reason.ProgressDeadlineExceeded;
  });
  if (failed) return { ...counts, text: failed.message ?? failed.reason ?? "Failed", mood: "bad" };
  if (spec.paused) return { ...counts, text: "Paused", mood: "busy" };
  const isSeen = (status.observedGeneration ?? 0) >= (metadata.generation ?? 0);
  if (!isSeen) return { ...counts, text: "Waiting for the controller", mood: "busy" };
  if (resource !== REPLICA_SETS && resource !== REPLICATION_CONTROLLERS && updated < desired) {
    return { ...counts, text: `${updated} of ${desired} pods are updated`, mood: "busy" };
  }
  const old = (status.replicas ?? 0) - updated;
  if (resource === DEPLOYMENTS && old > 0) {
    return { ...counts, text: `${old} old pods remain`, mood: "busy" };
  }
  if (ready < desired) return { ...counts, text: `${desired - ready} of ${desired} pods are not ready`, mood: "busy" };
  return { ...counts, text: desired ? "All pods are ready" : "Scaled to 0", mood: desired ? "good" : "done" };
}

/**
 * @param {NonNullable<K8s.Workload["spec"]>} spec
 * @param {NonNullable<K8s.Workload["status"]>} status
 * @returns {Progress}
 */
function jobProgress({ completions, parallelism, suspend }, { succeeded = 0, failed = 0, active = 0, conditions = [] }) {
  const counts = { desired: completions ?? parallelism ?? 1, ready: succeeded };
  const holds = (/** @type {string} */ type) => conditions.find((one) => one.type === type && one.status === ConditionStatus.True);
  const failure = holds(ConditionType.Failed);
  if (failure) return { ...counts, text: failure.message ?? "Failed", mood: "bad" };
  if (holds(ConditionType.Complete)) return { ...counts, text: "Complete", mood: "done" };
  if (suspend) return { ...counts, text: "Suspended", mood: "done" };
  return { ...counts, text: `${active} running${failed ? `, ${failed} failed` : ""}`, mood: failed ? "bad" : "busy" };
}

/**
 * @param {K8s.Resource} resource
 * @param {number} desired
 */
const declared = (resource, desired) => (resource === DAEMON_SETS ? "A pod on each node" : `${desired} ${desired === 1 ? "pod" : "pods"} declared`);

/**
 * As [progress], and what holds its pods up: that is no matter of waiting.
 *
 * @param {K8s.Resource} resource
 * @param {K8s.Workload} workload
 * @param {K8s.Pod[]} pods
 * @returns {Progress}
 */
export function health(resource, workload, pods) {
  const found = progress(resource, workload);
  if (workload.isPast) return { ...found, mood: "done", text: resource === CRON_JOBS ? found.text : declared(resource, found.desired) };
  const troubled = pods.map(summary).filter(({ mood }) => mood === "bad");
  const [first] = troubled;
  if (found.mood !== "busy" || !first) return found;
  return { ...found, mood: "bad", text: `${first.word} in ${troubled.length} of ${pods.length} pods` };
}

/**
 * The pods of each workload by its uid, also those of what it has made: a Deployment has those of its ReplicaSets.
 *
 * @param {K8s.Pod[]} pods
 * @param {K8s.Workload[]} workloads
 */
export function podsByWorkload(pods, workloads) {
  const ownerOf = (/** @type {K8s.Any} */ { metadata }) => metadata.ownerReferences?.find(({ controller }) => controller)?.uid ?? "";
  const owners = new Map(workloads.map((workload) => [workload.metadata.uid ?? "", ownerOf(workload)]));
  /** @type {Map<string, K8s.Pod[]>} */
  const found = new Map();
  for (const pod of pods) {
    for (let uid = ownerOf(pod); uid; uid = owners.get(uid) ?? "") {
      const known = found.get(uid);
      if (known) known.push(pod);
      else found.set(uid, [pod]);
    }
  }
  return found;
}

/**
 * The labels of its pods, as far as it selects them by equality.
 *
 * @param {K8s.Resource} resource
 * @param {K8s.Workload} workload
 * @returns {K8s.Labels}
 */
export function labelsOf(resource, { spec }) {
  const { selector } = spec ?? {};
  return (resource === REPLICATION_CONTROLLERS ? /** @type {any} */ (selector) : selector?.matchLabels) ?? {};
}

/** @param {K8s.Workload} workload */
export const images = (workload) => (templateOf(workload)?.spec?.containers ?? []).map(({ image = "" }) => image);

/** @param {K8s.Workload} workload */
export const templateOf = ({ spec }) => spec?.template ?? spec?.jobTemplate?.spec?.template;

/**
 * @param {K8s.Any} object
 * @param {K8s.Any} owner
 */
export function isControlledBy({ metadata }, owner) {
  return metadata.ownerReferences?.some(({ controller, uid }) => controller && uid === owner.metadata.uid) ?? false;
}

/**
 * @typedef {object} Revision
 * @property {number} number
 * @property {string} name
 * @property {string | null | undefined} created
 * @property {boolean} isCurrent
 * @property {number | undefined} pods
 * @property {string[]} images
 * @property {K8s.PodTemplate | undefined} template
 * @property {K8s.Labels} annotations
 */

/**
 * The revisions of a Deployment, the newest first. Its ReplicaSets hold them.
 *
 * @param {K8s.Workload} deployment
 * @param {K8s.Workload[]} replicaSets
 * @returns {Revision[]}
 */
export function deploymentRevisions(deployment, replicaSets) {
  const own = replicaSets.filter((set) => isControlledBy(set, deployment));
  const current = deployment.metadata.annotations?.[REVISION];
  const revisions = own.map(({ metadata, spec, status }) => ({
    number: Number(metadata.annotations?.[REVISION] ?? 0),
    name: metadata.name,
    created: metadata.creationTimestamp,
    isCurrent: metadata.annotations?.[REVISION] === current,
    pods: status?.replicas ?? 0,
    images: (spec?.template?.spec?.containers ?? []).map(({ image = "" }) => image),
    template: spec?.template,
    annotations: metadata.annotations ?? {},
  }));
  return revisions.filter(({ number }) => number > 0).sort((a, b) => b.number - a.number);
}

/**
 * The revisions of a StatefulSet or DaemonSet, the newest first.
 *
 * @param {K8s.Workload} workload
 * @param {K8s.ControllerRevision[]} stored
 * @returns {Revision[]}
 */
export function controllerRevisions(workload, stored) {
  const own = stored.filter((revision) => isControlledBy(revision, workload)).sort((a, b) => b.revision - a.revision);
  return own.map(({ metadata, revision, data }, index) => ({
    number: revision,
    name: metadata.name,
    created: metadata.creationTimestamp,
    isCurrent: index === 0,
    pods: undefined,
    images: (data?.spec?.template?.spec?.containers ?? []).map(({ image = "" }) => image),
    template: data?.spec?.template,
    annotations: metadata.annotations ?? {},
  }));
}

/** @typedef {{ type: string, body: unknown }} Patch */

/**
 * Restores the pod template of a revision, and what was noted as its cause.
 *
 * @param {K8s.Resource} resource
 * @param {K8s.Workload} workload
 * @param {Revision} revision
 * @returns {Patch}
 */
export function undo(resource, { metadata }, { template, annotations }) {
  if (resource !== DEPLOYMENTS) {
    // The revision is stored as a strategic merge patch.
    return { type: "application/strategic-merge-patch+json", body: { spec: { template } } };
  }
  const { [TEMPLATE_HASH]: _, ...labels } = template?.metadata?.labels ?? {};
  /** @type {object[]} */
  const body = [{ op: "replace", path: "/spec/template", value: { ...template, metadata: { ...template?.metadata, labels } } }];
  const [cause, path] = [annotations[CAUSE], `/metadata/annotations/${CAUSE.replace("/", "~1")}`];
  if (cause !== undefined) body.push({ op: "add", path, value: cause });
  else if (metadata.annotations?.[CAUSE] !== undefined) body.push({ op: "remove", path });
  return { type: "application/json-patch+json", body };
}

/** @param {unknown} spec @returns {Patch} */
const mergeSpec = (spec) => ({ type: "application/merge-patch+json", body: { spec } });

/** @param {number} replicas */
export const scale = (replicas) => mergeSpec({ replicas });

/** @param {boolean} paused */
export const pause = (paused) => mergeSpec({ paused: paused || null });

/** @param {boolean} suspend */
export const suspend = (suspend) => mergeSpec({ suspend });

/** @param {string} now */
export const restart = (now) =>
  mergeSpec({ template: { metadata: { annotations: { "kubectl.kubernetes.io/restartedAt": now } } } });

/**
 * The Job for a manual run, like that of `kubectl create job --from`.
 *
 * @param {K8s.Workload} cronJob
 */
export function manualJob({ metadata: { name, uid }, spec }) {
  const template = spec?.jobTemplate ?? {};
  const metadata = {
    generateName: `${name}-manual-`,
    labels: template.metadata?.labels,
    annotations: { "cronjob.kubernetes.io/instantiate": "manual", ...template.metadata?.annotations },
    ownerReferences: [{ apiVersion: "batch/v1", kind: CRON_JOBS.kind, name, uid, controller: true }],
  };
  return { apiVersion: "batch/v1", kind: JOBS.kind, metadata, spec: template.spec };
}

/** Which of the actions a kind has. */
export const ACTIONS = {
  scale: new Set([DEPLOYMENTS, STATEFUL_SETS, REPLICA_SETS, REPLICATION_CONTROLLERS]),
  restart: new Set([DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS]),
  pause: new Set([DEPLOYMENTS]),
  suspend: new Set([JOBS, CRON_JOBS]),
};
