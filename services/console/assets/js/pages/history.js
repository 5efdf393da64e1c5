// Who changed what, and the way back.

import { asApiError } from "../api/client.js";
import { changeDetails } from "../view/diff.js";
import { h } from "../view/dom.js";
import { change, link, problem, withQuery } from "../view/parts.js";

const loading = () => h("p", { class: "quiet", role: "status" }, "Loading…");

/** @param {import("../view/app.js").App} app */
export function historyPage(app) {
  const given = (/** @type {string} */ name) => app.query.get(name) ?? "";
  const object = { group: given("group"), resource: given("resource"), namespace: given("namespace"), name: given("name") };
  return {
    title: object.name ? `History of ${object.resource}/${object.name}` : "History",
    ...(object.name ? { parents: [["History", link("history")]] } : {}),
    view() {
      const query = { ...object, namespace: object.name ? object.namespace : app.namespace, revision: given("before") || "0" };
      const { value, error } = app.cluster.changes(query);
      if (!value) return error ? problem(error) : loading();
      return [
        problem(error),
        value.changes.length === 0 && h("p", { class: "quiet" }, "Nothing has changed here."),
        value.changes.map((one) => change(one, query.namespace, h("button", { onclick: () => showBefore(app, one) }, "View before this change"))),
        value.next > 0 && h("p", null, h("a", { class: "button", href: withQuery(link("history"), { ...object, before: `${value.next}` }) }, "Earlier changes")),
      ];
    },
  };
}

/**
 * Leads to the map of the change's namespace, a moment before it.
 *
 * @param {import("../view/app.js").App} app
 * @param {Past.Change} change
 */
function showBefore(app, { time, object }) {
  location.hash = withQuery(link("map"), { namespace: object.namespace ?? (object.kind === "Namespace" ? object.name : "") });
  app.showAt(time - 1);
}

/**
 * Shows what an undo would do, and does exactly that.
 *
 * @param {import("../view/app.js").App} app
 * @param {string} revision
 */
export function undoPage(app, revision) {
  const query = { namespace: app.query.get("namespace") ?? "", revision, wholeCommand: false, force: false };
  /** @type {Past.Plan | undefined} */
  let plan;
  /** @type {import("../api/client.js").ApiError | undefined} */
  let error;
  let asked = 0;
  const ask = async () => {
    const own = ++asked;
    [plan, error] = [undefined, undefined];
    app.update();
    try {
      const answer = await app.api.json("ui/api/undo", { query });
      if (own === asked) plan = answer;
    } catch (refusal) {
      if (own === asked) error = asApiError(refusal);
    }
    app.update();
  };
  const undo = async () => {
    const body = plan;
    plan = undefined;
    app.update();
    const { page } = app;
    const done = `Change ${revision} was ${body?.omissions.length ? "only partly undone" : "undone"}.`;
    if (!(await app.act(done, () => app.api.json("ui/api/undo", { method: "POST", query, body })))) await ask();
    else if (app.page === page) location.hash = link("history");
  };
  /**
   * @param {"wholeCommand" | "force"} name
   * @param {string} text
   */
  const choice = (name, text) => {
    const onchange = (/** @type {{ target: HTMLInputElement }} */ { target }) => {
      query[name] = target.checked;
      void ask();
    };
    return h("label", { key: name }, h("input", { type: "checkbox", checked: query[name], onchange }), text);
  };
  void ask();
  return {
    title: `Undo change ${revision}`,
    parents: [["History", link("history")]],
    view() {
      const hasConflicts = plan !== undefined && plan.conflicts.length > 0;
      const isPossible = plan !== undefined && plan.steps.length > 0 && (query.force || !hasConflicts);
      return [
        problem(error),
        !plan && !error && loading(),
        plan?.conflicts.map((text) => h("p", { key: text, class: "bad box" }, text)),
        plan?.warnings.map((text) => h("p", { key: text, class: "busy box" }, text)),
        plan?.steps.length === 0 && h("p", { class: "quiet" }, "There is nothing to undo."),
        h(
          "div",
          { class: "actions" },
          isPossible && h("button", { key: "undo", class: "primary", onclick: undo }, "Undo"),
          choice("wholeCommand", "Include all changes from the same command"),
          (hasConflicts || query.force) && choice("force", "Overwrite later changes"),
        ),
        plan?.steps.map((step, at) =>
          h("article", { key: `${at}` }, h("h2", null, `${step.object.kind} ${step.object.name} will be ${step.verb}`), changeDetails(step)),
        ),
      ];
    },
  };
}
