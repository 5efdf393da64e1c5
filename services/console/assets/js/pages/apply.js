// New or changed objects from YAML of any kind, by server-side apply.

import { asApiError, newSession } from "../api/client.js";
import { apiVersion, discover, pathOf } from "../api/resources.js";
import { diff } from "../model/diff.js";
import { isSecret, masked } from "../model/secret.js";
import { comparable, decodeFile, documents, withoutManagedFields } from "../model/yaml.js";
import { diffView } from "../view/diff.js";
import { h } from "../view/dom.js";
import { Editor } from "../view/editor.js";
import { action, badge, link, objectLink } from "../view/parts.js";
import { askForPlan, planView } from "../view/plan.js";

const YAML = "application/yaml";

/** Files that the server has, each with a Service of its name. @type {Record<string, string>} */
const EXAMPLES = { guestbook: "Guestbook" };

/**
 * @typedef {object} Outcome
 * @property {string} kind
 * @property {string} namespace
 * @property {string} name
 * @property {string} error
 * @property {boolean} isConflict
 * @property {import("../model/diff.js").Line[][]} changes
 * @property {import("../view/plan.js").Written} [written]
 */

/** @param {import("../view/app.js").App} app */
export function applyPage(app) {
  const resources = () => app.cluster.resources().value ?? [];
  /** @param {{ apiVersion: string, kind: string }} document */
  const resourceOf = (document, served = resources()) => served.find((one) => apiVersion(one) === document.apiVersion && one.kind === document.kind);
  /** @type {Editor} */
  const editor = new Editor(app, () => {
    const before = documents(editor.text.slice(0, editor.cursor)).length;
    const document = documents(editor.text)[Math.max(0, before - 1)];
    return document && resourceOf(document);
  });
  /** @type {Outcome[]} */
  let outcomes = [];
  let looked = "";
  let isApplied = false;
  /** The example in the editor. */
  let loaded = "";
  /** @type {Plan.Answer | undefined} */
  let plan;
  const fill = (/** @type {string} */ text) => {
    [editor.text, outcomes, plan, isApplied, loaded] = [text, [], undefined, false, ""];
    app.update();
  };
  const load = async (/** @type {string} */ name) => {
    try {
      fill(await app.api.text(`ui/examples/${name}.yaml`));
      loaded = name;
    } catch (error) {
      app.notify(asApiError(error).message, true);
    }
  };
  [editor.text, app.draft] = [app.query.get("text") ?? app.draft, ""];
  const example = app.query.get("example") ?? "";
  if (example in EXAMPLES) void load(example);

  /**
   * @param {ReturnType<typeof documents>[number]} document
   * @param {boolean} isDryRun
   * @param {boolean} force
   * @param {string} session
   * @returns {Promise<Outcome>}
   */
  const apply = async (document, isDryRun, force, session) => {
    let resource, discoveryError;
    try {
      // The cached list may still be loading, or may be older than the kind's CustomResourceDefinition.
      resource = resourceOf(document) ?? resourceOf(document, await discover(app.api));
    } catch (error) {
      discoveryError = `Cannot list the server's resources: ${asApiError(error).message}`;
    }
    const namespace = resource?.isNamespaced === false ? "" : document.namespace || app.namespace || "default";
    const object = { kind: document.kind || "Object", namespace, name: document.name };
    const failed = (/** @type {string} */ error, isConflict = false) => ({ ...object, error, isConflict, changes: [] });
    if (discoveryError) return failed(discoveryError);
    if (!resource) return failed(`The server does not serve the kind ${document.kind || "(missing)"} in ${document.apiVersion || "(no apiVersion)"}.`);
    if (!document.name) return failed("metadata.name is missing.");
    const path = pathOf(resource, namespace, document.name);
    const query = { fieldManager: "console", fieldValidation: "Strict", force, dryRun: isDryRun ? "All" : undefined };
    const request = { method: "PATCH", body: document.text, type: "application/apply-patch+yaml", accept: YAML, query, session };
    try {
      const old = await app.api.text(path, { accept: YAML }).catch((error) => (error.code === 404 ? "" : Promise.reject(error)));
      const fresh = await app.api.text(path, request);
      const [before, after] = [comparable(withoutManagedFields(old)), comparable(withoutManagedFields(fresh))];
      const changes = isSecret(resource) ? diff(masked(before), masked(after, before)) : diff(before, after);
      return { ...object, error: "", isConflict: false, changes, written: { change: old ? "configured" : "created", yaml: fresh } };
    } catch (error) {
      const { message, code } = asApiError(error);
      return failed(message, code === 409);
    }
  };
  /**
   * @param {boolean} isDryRun
   * @param {boolean} [force]
   */
  const applyAll = async (isDryRun, force = false) => {
    const [text, session] = [editor.text, newSession()];
    [outcomes, isApplied] = [[], false];
    if (documents(text).length === 0) {
      app.notify("No objects found: each object needs apiVersion and kind", true);
      return;
    }
    // In their order: a namespace comes before what is in it.
    for (const document of documents(text)) outcomes.push(await apply(document, isDryRun, force, session));
    looked = outcomes.some(({ error }) => error) ? "" : text;
    plan = isDryRun ? await askForPlan(app.api, outcomes.flatMap(({ written }) => written ?? [])) : undefined;
    if (!isDryRun && looked) {
      app.notify("Applied");
      [looked, isApplied] = ["", true];
    }
    app.update();
  };
  const opened = async (/** @type {{ target: HTMLInputElement }} */ { target }) => {
    try {
      const read = async (/** @type {File} */ file) => decodeFile(file.name, new Uint8Array(await file.arrayBuffer()));
      fill((await Promise.all([...(target.files ?? [])].map(read))).join("\n---\n"));
    } catch (error) {
      app.notify(error instanceof Error ? error.message : String(error), true);
    }
    target.value = "";
  };
  return {
    title: "Apply YAML",
    stop: () => editor.stop(),
    view() {
      const hasText = editor.text.trim() !== "";
      const mayApply = hasText && looked === editor.text;
      return [
        h(
          "div",
          { class: "actions" },
          isApplied && loaded && h("a", { class: "button primary", href: link("services", app.namespace || "default", loaded) }, `Go to the ${loaded}`),
          h("button", { class: mayApply || isApplied ? "" : "primary", disabled: !hasText, onclick: () => void applyAll(true) }, "Preview changes"),
          h("button", { class: mayApply ? "primary" : "", disabled: !mayApply, onclick: () => void applyAll(false) }, "Apply"),
          action(outcomes.some(({ isConflict }) => isConflict), "Force conflicts", () => applyAll(false, true), "danger"),
          h("label", { class: "button" }, "Open files", h("input", { class: "hidden", type: "file", accept: ".yaml,.yml,.json", multiple: true, onchange: opened })),
          !hasText && Object.entries(EXAMPLES).map(([name, title]) => h("button", { key: name, onclick: () => void load(name) }, `Example: ${title}`)),
          h("span", { class: "quiet" }, hasText && !mayApply && !isApplied && "Preview the changes, then apply them. ", `Objects without a namespace are placed in ${app.namespace || "default"}.`),
        ),
        outcomes.map((outcome, at) => h("div", { key: `${at}` }, outcomeView(outcome, isApplied, outcomes.length > 1))),
        planView(plan),
        editor.view(false),
      ];
    },
  };
}

/**
 * What became of an object, or would become of it.
 *
 * @param {Outcome} outcome
 * @param {boolean} isApplied
 * @param {boolean} isOneOfSeveral Then a new object is folded: the editor has its text.
 */
function outcomeView({ kind, namespace, name, error, changes, written }, isApplied, isOneOfSeveral) {
  const title = `${kind} ${name}`;
  if (isApplied && !error) {
    const what = changes.length === 0 ? "unchanged" : written?.change === "created" ? "created" : "changed";
    return h("p", null, badge("good", what), " ", objectLink(kind, namespace, name, title), namespace && ` in ${namespace}`);
  }
  if (isOneOfSeveral && written?.change === "created") {
    return h("details", null, h("summary", null, h("strong", null, title), namespace && ` in ${namespace}`, " will be created"), diffView(changes));
  }
  return h(
    "section",
    { "aria-label": title },
    h("h2", null, title, namespace && h("span", { class: "quiet" }, ` in ${namespace}`)),
    error ? h("p", { class: "bad box", role: "alert" }, error) : diffView(changes),
  );
}
