// The objects of applications, and what leads from one to another: route, Service or autoscaler, workload, and its pods and files.

import { ClaimPhase } from "../api/status.js";
import { scaling } from "./autoscaler.js";
import { matches, summary } from "./pod.js";
import { moodOfPart, withVerdict } from "./verdict.js";
import { health, podsByWorkload, templateOf } from "./workload.js";

/** More pods of one workload are counted. */
const PODS_MAX = 6;
const CLAIM = "PersistentVolumeClaim";

/**
 * @typedef {object} Box
 * @property {string} key "Kind/name"
 * @property {string} kind "" for the count of more pods.
 * @property {string} name
 * @property {string} [namespace] Set for a Service in another namespace.
 * @property {number} column
 * @property {"good" | "busy" | "bad" | "done"} mood
 * @property {string} text
 * @property {string[]} next The keys of the boxes that it leads to.
 */
/** @typedef {{ boxes: (Box & { row: number })[], rows: number }} Application */
/**
 * @typedef {object} Objects Those of one namespace.
 * @property {import("./gateway.js").Route[]} routes
 * @property {K8s.Autoscaler[]} autoscalers
 * @property {K8s.Claim[]} claims
 * @property {K8s.Service[]} services
 * @property {{ resource: K8s.Resource, workload: K8s.Workload }[]} workloads
 * @property {K8s.Pod[]} pods
 * @property {import("./verdict.js").Verdicts} [verdictOf]
 * @property {(kind: string, name: string) => boolean} isMissing False where that is not known.
 */

/**
 * @param {Objects} objects
 * @returns {Application[]} What is connected belongs to one.
 */
export function applications(objects) {
  const boxes = boxesOf(objects);
  /** @type {Map<string, Set<string>>} */
  const groups = new Map([...boxes.keys()].map((key) => [key, new Set([key])]));
  for (const { key, next } of boxes.values()) {
    for (const other of next) {
      const [own, theirs] = [groups.get(key), groups.get(other)];
      if (!own || !theirs || own === theirs) continue;
      for (const member of theirs) groups.set(member, own.add(member));
    }
  }
  return [...new Set(groups.values())].map((keys) => arranged([...keys].flatMap((key) => boxes.get(key) ?? []), boxes));
}

/** @param {Objects} objects */
function boxesOf({ routes, autoscalers, claims, services, workloads, pods, isMissing, verdictOf = () => undefined }) {
  /** @type {Map<string, Box>} */
  const boxes = new Map();
  /** @type {(column: number, kind: string, name: string, state: Partial<Box>) => string} */
  const add = (column, kind, name, state) => {
    const key = state.key ?? `${kind}/${name}`;
    if (!boxes.has(key)) boxes.set(key, { key, kind, name, column, mood: "done", text: "", next: [], ...state });
    return key;
  };
  const claimStates = new Map(claims.map((claim) => [`${CLAIM}/${claim.metadata.name}`, claimState(claim)]));
  const addUsed = (/** @type {unknown} */ spec) =>
    used(spec).map(({ kind, name, isOptional }) =>
      add(3, kind, name, isMissing(kind, name) ? { mood: isOptional ? "done" : "bad", text: "Missing" } : (claimStates.get(`${kind}/${name}`) ?? {})));

  const owned = podsByWorkload(pods, workloads.map(({ workload }) => workload));
  /** @type {{ key: string, labels?: K8s.Labels }[]} */
  const served = [];
  for (const { resource, workload } of workloads.filter(({ workload }) => !hasController(workload))) {
    const { name, uid = "" } = workload.metadata;
    const own = [...(owned.get(uid) ?? [])].sort((a, b) => Number(summary(b).mood === "bad") - Number(summary(a).mood === "bad"));
    const found = verdictOf(resource.kind, workload.metadata);
    const next = own.slice(0, PODS_MAX).map((pod) => add(3, "Pod", pod.metadata.name, { mood: moodOfPart(summary(pod).mood, found), text: summary(pod).word }));
    if (own.length > PODS_MAX) next.push(add(3, "", `and ${own.length - PODS_MAX} more pods`, { key: `more/${uid}` }));
    for (const template of workload.spec?.volumeClaimTemplates ?? []) {
      // Claims outlive their pods, so they are matched by name.
      const created = claims.filter(({ metadata }) => /^(.*)-\d+$/.exec(metadata.name)?.[1] === `${template.metadata.name}-${name}`);
      next.push(...created.map((claim) => add(3, CLAIM, claim.metadata.name, claimState(claim))));
    }
    const { mood, text } = withVerdict(health(resource, workload, own), found);
    const template = templateOf(workload);
    served.push({ key: add(2, resource.kind, name, { mood, text, next: [...next, ...addUsed(template?.spec)] }), labels: template?.metadata?.labels });
    // Pods have more labels than their template.
    for (const { metadata } of own) served.push({ key: `${resource.kind}/${name}`, labels: metadata.labels });
  }
  const ofWorkloads = new Set(workloads.flatMap(({ workload }) => (hasController(workload) ? [] : (owned.get(workload.metadata.uid ?? "") ?? []))));
  for (const pod of pods.filter((pod) => !ofWorkloads.has(pod))) {
    const status = withVerdict({ mood: summary(pod).mood, text: summary(pod).word }, verdictOf("Pod", pod.metadata));
    served.push({ key: add(2, "Pod", pod.metadata.name, { ...status, next: addUsed(pod.spec) }), labels: pod.metadata.labels });
  }
  for (const { metadata, isPast, spec: { selector, type = "" } = {} } of services) {
    const next = selector ? served.filter(({ labels }) => matches({ matchLabels: selector }, labels)).map(({ key }) => key) : [];
    add(1, "Service", metadata.name, selector && next.length === 0 && !isPast ? { mood: "bad", text: "Selects nothing" } : withVerdict({ mood: "done", text: type, next }, verdictOf("Service", metadata)));
  }
  for (const autoscaler of autoscalers) {
    const { kind, name } = autoscaler.spec.scaleTargetRef;
    const target = add(2, kind, name, isMissing(kind, name) ? { mood: "bad", text: "Missing" } : {});
    add(1, "HorizontalPodAutoscaler", autoscaler.metadata.name, { ...scaling(autoscaler), next: [target] });
  }
  for (const { resource, object: { metadata }, backends, hosts, mood, text } of routes) {
    const next = backends.map(({ namespace, name }) => {
      if (namespace !== metadata.namespace) return add(1, "Service", name, { key: `Service/${namespace}/${name}`, namespace, text: `In ${namespace}` });
      return add(1, "Service", name, isMissing("Service", name) ? { mood: "bad", text: "Missing" } : {});
    });
    const label = mood === "bad" || mood === "busy" ? text : hosts.map(({ name }) => name).join(", ");
    add(0, resource.kind, metadata.name, withVerdict({ mood, text: label, next }, verdictOf(resource.kind, metadata)));
  }
  return boxes;
}

/**
 * @param {K8s.Claim} claim
 * @returns {Partial<Box>}
 */
function claimState({ metadata, spec, status: { phase = "" } = {} }) {
  if (metadata.deletionTimestamp) return { mood: "bad", text: "Being deleted" };
  const mood = phase === ClaimPhase.Bound ? "good" : phase === ClaimPhase.Lost ? "bad" : phase ? "busy" : "done";
  return { mood, text: [phase, spec?.resources?.requests?.storage].filter(Boolean).join(", ") };
}

/** @param {K8s.Any} object */
const hasController = ({ metadata }) => metadata.ownerReferences?.some(({ controller }) => controller) ?? false;

/** The fields of a pod that name an object, and its kind. @type {Record<string, string>} */
const REFERENCES = {
  configMap: "ConfigMap", configMapRef: "ConfigMap", configMapKeyRef: "ConfigMap",
  secret: "Secret", secretRef: "Secret", secretKeyRef: "Secret",
  persistentVolumeClaim: CLAIM,
};
/** Every pod has it. */
const ROOT_CA = "kube-root-ca.crt";

/**
 * The ConfigMaps, Secrets and claims that a part of a pod names.
 *
 * @param {unknown} value
 * @returns {{ kind: string, name: string, isOptional: boolean }[]}
 */
function used(value) {
  if (typeof value !== "object" || value === null) return [];
  return Object.entries(value).flatMap(([field, inner]) => {
    const kind = Object.hasOwn(REFERENCES, field) ? REFERENCES[field] : undefined;
    const name = inner?.name ?? inner?.secretName ?? inner?.claimName;
    if (!kind || typeof name !== "string") return used(inner);
    return name === ROOT_CA ? [] : [{ kind, name, isOptional: inner.optional === true }];
  });
}

/**
 * Gives each box a row: that of the first one which it leads to, if that is free.
 *
 * @param {Box[]} own
 * @param {Map<string, Box>} all
 * @returns {Application}
 */
function arranged(own, all) {
  const free = [0, 0, 0, 0];
  /** @type {Map<string, Box & { row: number }>} */
  const placed = new Map();
  /** @type {(box: Box | undefined) => number} */
  const place = (box) => {
    if (!box || placed.has(box.key)) return Infinity;
    const beside = Math.min(...box.next.map((key) => place(all.get(key))));
    const row = Math.max(free[box.column] ?? 0, Number.isFinite(beside) ? beside : 0);
    free[box.column] = row + 1;
    placed.set(box.key, { ...box, next: [...new Set(box.next)], row });
    return row;
  };
  [...own].sort((a, b) => a.column - b.column || a.key.localeCompare(b.key)).forEach(place);
  const first = Math.min(...own.map(({ column }) => column));
  const boxes = [...placed.values()].map((box) => ({ ...box, column: box.column - first }));
  return { boxes: boxes.sort((a, b) => a.column - b.column || a.row - b.row), rows: Math.max(...free) };
}
