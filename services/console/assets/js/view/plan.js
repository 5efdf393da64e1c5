// Where the pods of a changed object would run.

import { h } from "./dom.js";
import { badge, count } from "./parts.js";

/** @typedef {{ change: "created" | "configured" | "unchanged", yaml: string }} Written */

/**
 * Asks the scheduler's rules. Nothing is changed, and no answer is no error: the plan is an extra.
 *
 * @param {import("../api/client.js").Api} api
 * @param {Written[]} written The objects as a dry run has returned them.
 * @returns {Promise<Plan.Answer | undefined>}
 */
export async function askForPlan(api, written) {
  try {
    return await api.json("ui/api/plan", { method: "POST", body: written });
  } catch {
    return undefined;
  }
}

/** @param {Plan.Answer | undefined} plan */
export function planView(plan) {
  const objects = plan?.isPlaced ? plan.objects.filter(({ pods }) => pods?.length) : [];
  return objects.map(({ object, pods = [], replaced }) => {
    /** @type {Map<string, number>} */
    const outcomes = new Map();
    for (const { node, problem } of pods) {
      const outcome = problem || `on ${node}`;
      outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + 1);
    }
    const evicted = pods.flatMap(({ evicts }) => evicts ?? []);
    return h(
      "ul",
      { key: `${object.kind} ${object.name}`, class: "plan", "aria-label": `Pods of ${object.name}` },
      [...outcomes].map(([outcome, number]) => {
        const isProblem = pods.some(({ problem }) => problem === outcome);
        const text = isProblem ? `${count(number, "pod")} would not run: ${outcome}` : `${count(number, "pod")} would run ${outcome}`;
        return h("li", { key: outcome }, badge(isProblem ? "bad" : "good", text));
      }),
      replaced > 0 && h("li", null, `They replace ${count(replaced, "pod")}.`),
      evicted.length > 0 && h("li", null, badge("bad", `These pods would be evicted: ${evicted.join(", ")}`)),
    );
  });
}
