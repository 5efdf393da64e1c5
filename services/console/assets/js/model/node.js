// Nodes in a few words.

import { ConditionStatus, ConditionType } from "../api/status.js";
import { bytes } from "./quantity.js";

const NEARLY_FULL = 0.9;
/** By default kubelets evict pods when 15 % are left, or 5 GiB if that is less: small disks need an earlier warning. */
const NEARLY_FULL_IF_SMALL = 0.8;
const LITTLE_BYTES = 10 * 2 ** 30;

/** @param {K8s.Node} node */
export const isReady = ({ status }) =>
  status?.conditions?.some(({ type, status }) => type === ConditionType.Ready && status === ConditionStatus.True) ?? false;

/** @param {K8s.Node} node */
export const roles = ({ metadata }) =>
  Object.keys(metadata.labels ?? {})
    .filter((label) => label.startsWith("node-role.kubernetes.io/"))
    .map((label) => label.split("/")[1] ?? "");

/**
 * What is wrong with a node: pressures, and what its kernel lacks.
 *
 * @param {K8s.Node} node
 */
export const troubles = ({ status }) =>
  (status?.conditions ?? []).filter(({ type, status }) => (type === ConditionType.Ready) !== (status === ConditionStatus.True));

/** @param {K8s.Node} node */
export function nodeState(node) {
  const words = [isReady(node) ? "Ready" : "Not ready"];
  if (node.spec?.unschedulable) words.push("cordoned");
  const others = troubles(node).filter(({ type }) => type !== ConditionType.Ready);
  words.push(...others.map(({ type }) => type));
  const mood = !isReady(node) ? "bad" : words.length > 1 ? "busy" : "good";
  return { text: words.join(", "), mood: /** @type {"good" | "busy" | "bad"} */ (mood) };
}

/** @param {K8s.Node} node */
export const hasDiskPressure = (node) =>
  troubles(node).some(({ type, status }) => type === ConditionType.DiskPressure && status === ConditionStatus.True);

/**
 * How full the disks of a node are: those that are nearly full, or all if its kubelet finds that it is short of space.
 *
 * @param {K8s.Node} node
 * @param {K8s.NodeStats} [stats]
 * @returns {string[]}
 */
export function fullDisks(node, { fs = {}, runtime: { imageFs = fs } = {} } = {}) {
  const isOne = fs.capacityBytes === imageFs.capacityBytes && fs.availableBytes === imageFs.availableBytes;
  const disks = isOne ? { disk: fs } : { "disk for pods": fs, "disk for images": imageFs };
  const percent = (/** @type {number} */ share) => `${Math.round(share * 100)}\u00a0%`;
  return Object.entries(disks).flatMap(([disk, { capacityBytes = 0, availableBytes = capacityBytes, inodes = 0, inodesFree = inodes }]) => {
    if (capacityBytes === 0) return [];
    const found = [];
    const used = (capacityBytes - availableBytes) / capacityBytes;
    if (hasDiskPressure(node) || used >= (availableBytes < LITTLE_BYTES ? NEARLY_FULL_IF_SMALL : NEARLY_FULL)) {
      found.push(`The ${disk} is ${percent(used)} full: ${bytes(availableBytes)} of ${bytes(capacityBytes)} are left.`);
    }
    // Some file systems have no fixed number of them, and report 0.
    const usedInodes = inodes && (inodes - inodesFree) / inodes;
    if (usedInodes >= NEARLY_FULL) found.push(`The ${disk} is running out of inodes: ${percent(usedInodes)} are in use.`);
    return found;
  });
}
