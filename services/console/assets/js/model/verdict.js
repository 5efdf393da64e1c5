// Combines the live status of objects with the verdict of `stay why`. Only that verdict makes an application green.

/** @typedef {import("./gateway.js").Status} Status */
/** @typedef {Pick<Why.ObjectVerdict, "verdict" | "requests">} Finding */
/** @typedef {(kind: string, metadata: K8s.Metadata) => Finding | undefined} Verdicts */

/**
 * @template {Status} T
 * @param {T} status
 * @param {Finding | undefined} found
 * @returns {T}
 */
export function withVerdict(status, found) {
  const noted = (/** @type {Status["mood"]} */ mood, /** @type {string} */ note) => ({ ...status, mood, text: [status.text, note].filter(Boolean).join("; ") });
  if (status.mood === "bad") return status;
  if (found?.verdict === "failing") return noted("bad", found.requests === "failing" ? "requests fail" : "a check failed");
  if (status.mood !== "good" || found?.verdict === "working") return status;
  if (found?.verdict === "warning") return noted("busy", "has a warning");
  return noted("done", found?.requests === "unknown" ? "no successful request seen" : "");
}

/**
 * Removes the green from a part of an application that fails its requests.
 *
 * @param {Status["mood"]} mood
 * @param {Finding | undefined} whole
 */
export const moodOfPart = (mood, whole) => (mood === "good" && whole?.requests === "failing" ? "done" : mood);

/**
 * The value of a document, unless its last refresh failed.
 *
 * @template T
 * @param {{ value?: T, error?: unknown }} document
 */
export const current = ({ value, error }) => (error ? undefined : value);

/**
 * @param {Why.Survey | undefined} survey
 * @returns {Verdicts}
 */
export function verdictsOf(survey) {
  const keyOf = (/** @type {string} */ kind, /** @type {K8s.Metadata} */ { namespace = "", name }) => `${kind}/${namespace}/${name}`;
  const all = new Map(survey?.verdicts?.map((found) => [keyOf(found.object.kind, found.object), found]));
  return (kind, metadata) => {
    const found = all.get(keyOf(kind, metadata));
    // An incomplete check does not show that the object works.
    return found?.verdict === "working" && survey?.unreadable.length ? { verdict: "unknown" } : found;
  };
}

/**
 * The worst finding of a release. A successful request outweighs servers without evidence, such as its database.
 *
 * @param {(Finding | undefined)[]} findings
 */
export function overall(findings) {
  const first = (/** @type {Why.Verdict} */ verdict, isOfRequests = false) =>
    findings.find((found) => found?.verdict === verdict && (!isOfRequests || found.requests === verdict));
  const worst = first("failing", true) ?? first("failing") ?? first("warning");
  return worst || findings.includes(undefined) ? worst : (first("working", true) ?? first("unknown") ?? first("working"));
}
