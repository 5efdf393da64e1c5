// Commands of remedies that a page of the console does as well.

import { OTHERS, PODS, SERVICES, WORKLOADS } from "../api/resources.js";

const EDITED = [...WORKLOADS, PODS, SERVICES, ...OTHERS];

/** @typedef {{ text: string, path: string[], query: Record<string, string> }} Place */

/**
 * The page that does what a command does, and the words that lead there.
 *
 * @param {string} command
 * @returns {Place | undefined}
 */
export function pageFor(command) {
  const [program, verb = "", ...words] = command.split(" ");
  if (program !== "stay") return undefined;
  const valueOf = (/** @type {string} */ flag) => (words.includes(flag) ? (words[words.indexOf(flag) + 1] ?? "") : "");
  const namespace = valueOf("-n");
  if (verb === "create") return pageToCreate(words, namespace);
  const [kind, name] = words.find((word) => /^[a-z]+\/[^/]+$/.test(word))?.split("/") ?? [];
  const resource = EDITED.find((one) => one.kind.toLowerCase() === kind);
  if (!resource || !name) return undefined;
  const { group, version, plural } = resource;
  switch (verb) {
    case "logs":
      return { text: "View here", path: ["logs"], query: { namespace, pod: name, container: valueOf("-c"), previous: words.includes("--previous") ? "yes" : "" } };
    case "edit": case "patch": case "set":
      return { text: "Edit here", path: ["yaml", group || "core", version, plural, namespace || "-", name], query: {} };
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
