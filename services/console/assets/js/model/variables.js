// The environment variables that a container declares. Secrets are never read.

import { MASK } from "./secret.js";

/** One ConfigMap can be included thousands of times. */
export const VARIABLES_MAX = 200;
const VALUE_LENGTH_MAX = 300;
const CONFIDENTIAL_NAME = /passw|secret|token|credential|(^|_)(pass|pwd|(api)?key)$/i;
const CONFIDENTIAL_VALUE = /:\/\/[^/\s]*(:\S*)?@|(password|pwd|secret|token)"?\s*[=:]/i;

/** @typedef {{ name: string, value: string, source?: { kind: string, name: string } }} Variable */

/**
 * @param {K8s.Container} container
 * @param {(name: string) => K8s.Labels | undefined} dataOf The contents of a ConfigMap, if they are known.
 */
export function variablesOf(container, dataOf) {
  /** @type {Map<string, Variable>} */
  const found = new Map();
  let count = 0;
  for (const { name, value, source } of declarations(container, dataOf)) {
    if (++count > VARIABLES_MAX) break;
    const isMasked = value && (CONFIDENTIAL_NAME.test(name) || CONFIDENTIAL_VALUE.test(value.slice(0, 2 * VALUE_LENGTH_MAX)));
    const text = value.length > VALUE_LENGTH_MAX ? `${value.slice(0, VALUE_LENGTH_MAX)}…` : value;
    const key = name.endsWith("*") ? `=${count}` : name;
    if (!found.has(key)) found.set(key, { name, value: isMasked ? MASK : text, source });
  }
  return { variables: [...found.values()].sort((a, b) => a.name.localeCompare(b.name)), isTruncated: count > VARIABLES_MAX };
}

/**
 * Yields the declaration with the highest precedence first.
 *
 * @param {K8s.Container} container
 * @param {(name: string) => K8s.Labels | undefined} dataOf
 * @returns {Generator<Variable>}
 */
function* declarations({ env = [], envFrom = [] }, dataOf) {
  for (const { name, value = "", valueFrom } of env.toReversed()) {
    const { secretKeyRef: secret, configMapKeyRef: map, fieldRef, resourceFieldRef } = valueFrom ?? {};
    if (secret) yield { name, value: MASK, source: { kind: "Secret", name: secret.name } };
    else if (map) yield { name, value: String(dataOf(map.name)?.[map.key] ?? "(unavailable)"), source: { kind: "ConfigMap", name: map.name } };
    else yield { name, value: valueFrom ? `(from ${fieldRef?.fieldPath ?? resourceFieldRef?.resource ?? "a file"})` : value };
  }
  for (const { prefix = "", secretRef, configMapRef } of envFrom.toReversed()) {
    const source = { kind: secretRef ? "Secret" : "ConfigMap", name: (secretRef ?? configMapRef)?.name ?? "" };
    const data = secretRef ? { "*": MASK } : (dataOf(source.name) ?? { "*": "(unavailable)" });
    for (const [key, value] of Object.entries(data)) yield { name: prefix + key, value, source };
  }
}
