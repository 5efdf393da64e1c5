// Commands of remedies that a page of the console does as well.

import { KNOWN, PODS, WORKLOADS } from "../api/resources.js";

/** @typedef {{ text: string, path: string[], query: Record<string, string> }} Place */

/**
 * The page that does what a command does, and the words that lead there.
 *
 * @param {string} command
 * @returns {Place | undefined}
 */
export function pageFor(command) {
  // A quoted argument is one word, and never contains a quote.
  const [program, verb = "", ...words] = Array.from(command.matchAll(/'[^']*'|\S+/g), ([word]) => word);
  if (program !== "stay") return undefined;
  const valueOf = (/** @type {string} */ flag) => (words.includes(flag) ? (words[words.indexOf(flag) + 1] ?? "") : "");
  const namespace = valueOf("-n");
  if (verb === "create") return pageToCreate(words, namespace);
  const bare = verb === "logs" && words[0] === "--deleted" && /^\w/.test(words[1] ?? "") ? ["pod", words[1]] : [];
  const [kind, name] = words.find((word) => /^[a-z]+\/[^/]+$/.test(word))?.split("/") ?? bare;
  const flag = (/** @type {string} */ name) => (words.includes(name) ? "yes" : "");
  const resource = KNOWN.find((one) => one.kind.toLowerCase() === kind);
  if (!resource || !name) return undefined;
  const { group, version, plural } = resource;
  switch (verb) {
    case "logs":
      if (resource !== PODS) return undefined;
      return { text: "View here", path: ["logs"], query: { namespace, pod: name, container: valueOf("-c"), previous: flag("--previous"), deleted: flag("--deleted") } };
    case "edit": case "patch": case "set":
      return { text: "Edit here", path: ["yaml", group || "core", version, plural, namespace || "-", name], query: {} };
    case "why":
      return WORKLOADS.includes(resource) ? { text: "View here", path: ["workloads", plural, namespace, name], query: {} } : undefined;
    case "scale": case "rollout":
      return { text: "Do it here", path: ["workloads", plural, namespace, name], query: {} };
    default:
      return undefined;
  }
}

/**
 * @param {string[]} words
 * @param {string} namespace
 * @returns {Place | undefined}
 */
function pageToCreate([what, first = "", second = "", ...rest], namespace) {
  const [kind, name, field] = what === "configmap" ? ["ConfigMap", first, "data"] : ["Secret", second, "stringData"];
  if (what !== "configmap" && !(what === "secret" && first === "generic")) return undefined;
  const keys = [second, ...rest].flatMap((word) => /^--from-literal=([^=]+)=/.exec(word)?.[1] ?? []);
  const entries = (keys.length > 0 ? keys : ["KEY"]).map((key) => `  ${JSON.stringify(key)}: VALUE\n`).join("");
  const text = `apiVersion: v1\nkind: ${kind}\nmetadata:\n  name: ${name}\n  namespace: ${namespace}\n${field}:\n${entries}`;
  return { text: "Create here", path: ["apply"], query: { text } };
}
