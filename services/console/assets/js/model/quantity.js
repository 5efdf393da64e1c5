// Amounts of resources, such as 100m or 1.5Gi.

import { PodPhase } from "../api/status.js";

/** @type {Record<string, number>} */
const UNITS = {
  n: 1e-9, u: 1e-6, m: 1e-3, k: 1e3, M: 1e6, G: 1e9, T: 1e12, P: 1e15, E: 1e18,
  Ki: 2 ** 10, Mi: 2 ** 20, Gi: 2 ** 30, Ti: 2 ** 40, Pi: 2 ** 50, Ei: 2 ** 60,
};

/** @param {string | undefined} text */
export function amount(text) {
  const [, number, unit = ""] = /^([+-]?[\d.]+(?:[eE][+-]?\d+)?)([numkMGTPE]i?|Ki)?$/.exec(text ?? "") ?? [];
  return Number(number ?? 0) * (UNITS[unit] ?? 1);
}

/**
 * An amount as people say it: cores for "cpu", bytes in binary units for "memory" and the like.
 *
 * @param {string} resource
 * @param {number} value
 */
export function display(resource, value) {
  if (resource === "cpu") return value > 0 && value < 1 ? `${Math.round(value * 1000)}m` : `${round(value)}`;
  return /memory|storage|hugepages/.test(resource) ? bytes(value) : `${round(value)}`;
}

/** @param {number} value */
export function bytes(value) {
  const unit = ["Ei", "Pi", "Ti", "Gi", "Mi", "Ki"].find((unit) => value >= (UNITS[unit] ?? 1)) ?? "";
  return `${round(value / (UNITS[unit] ?? 1))} ${unit}B`;
}

/** @param {number} value */
const round = (value) => Number(value.toPrecision(value >= 100 ? 4 : 3)).toLocaleString("en");

/**
 * What containers request, in sum.
 *
 * @param {K8s.Pod[]} pods
 * @param {string} resource
 */
export function requested(pods, resource) {
  let sum = 0;
  for (const { spec, status } of pods) {
    if (status?.phase === PodPhase.Succeeded || status?.phase === PodPhase.Failed) continue;
    for (const { resources } of spec?.containers ?? []) sum += amount(resources?.requests?.[resource]);
  }
  return sum;
}
