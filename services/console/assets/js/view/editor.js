// A text field for YAML that explains the field at the cursor.

import { Schemas } from "../api/schema.js";
import { fieldAt } from "../model/yaml.js";
import { h } from "./dom.js";

/** @typedef {import("./app.js").App} App */

export class Editor {
  /**
   * @param {App} app
   * @param {() => K8s.Resource | undefined} resource Of the object that is written.
   */
  constructor(app, resource) {
    this.app = app;
    this.resource = resource;
    this.text = "";
    this.cursor = 0;
    /** @type {HTMLTextAreaElement | undefined} */
    this.field = undefined;
  }

  /** @param {boolean} isReadOnly */
  view(isReadOnly) {
    const changed = (/** @type {{ target: HTMLTextAreaElement }} */ { target }) => {
      [this.text, this.cursor] = [target.value, target.selectionStart];
      this.app.update();
    };
    return h(
      "div",
      { class: "editor" },
      h("textarea", {
        "aria-label": "YAML",
        "aria-describedby": "help",
        class: "code",
        value: this.text,
        readonly: isReadOnly,
        spellcheck: "false",
        autocapitalize: "off",
        autocomplete: "off",
        wrap: "off",
        oninput: changed,
        onkeydown: indent,
        onkeyup: changed,
        onclick: changed,
        mounted: (/** @type {HTMLTextAreaElement} */ node) => (this.field = node),
      }),
      h("aside", { id: "help", "aria-label": "Help for the field at the cursor" }, this.help()),
    );
  }

  /**
   * Completes what is written of a field.
   *
   * @param {string} word
   * @param {string} name
   */
  write(word, name) {
    const field = this.field;
    if (!field || field.readOnly) return;
    field.focus();
    field.setSelectionRange(this.cursor - word.length, this.cursor);
    // The only way that keeps the browser's undo.
    document.execCommand("insertText", false, `${name}: `);
  }

  help() {
    const resource = this.resource();
    if (!resource) return h("p", { class: "quiet" }, "Write apiVersion and kind first.");
    const { group, version, kind } = resource;
    const name = `schema ${group}/${version}`;
    const { value: schemas, error } = this.app.cluster.document(name, 600_000, () => Schemas.load(this.app.api, resource));
    if (!schemas) return h("p", { class: "quiet" }, error ? error.message : "Loading…");
    const { parent, word } = fieldAt(this.text, this.cursor);
    const exact = word ? schemas.explain(resource, [...parent, word]) : undefined;
    const found = exact ?? schemas.explain(resource, parent);
    if (!found) return h("p", null, `${kind} has no field ${[...parent, word].filter(Boolean).join(".")}.`);
    const fields = exact ? found.fields : found.fields.filter(({ name }) => name.toLowerCase().startsWith(word.toLowerCase()));
    return [
      h("h2", null, [kind, ...parent, exact ? word : ""].filter(Boolean).join(".")),
      h("p", { class: "quiet" }, found.type, found.values.length > 0 && `: ${found.values.join(", ")}`),
      h("p", null, found.description),
      fields.length === 0 && !exact && h("p", null, `No field begins with ${word}.`),
      h(
        "dl",
        null,
        fields.map(({ name, type, description, isRequired }) =>
          h(
            "div",
            { key: name },
            h("dt", null, exact ? h("code", null, name) : h("button", { class: "field", title: "Write it", onclick: () => this.write(word, name) }, name), ` ${type}${isRequired ? ", required" : ""}`),
            h("dd", null, description.split(/(?<=\.)\s/)[0]),
          ),
        ),
      ),
    ];
  }
}

/**
 * A new line begins where the last one did.
 *
 * @param {KeyboardEvent} event
 */
function indent(event) {
  const field = /** @type {HTMLTextAreaElement} */ (event.target);
  if (event.key !== "Enter" || event.ctrlKey || event.isComposing || field.readOnly) return;
  const line = field.value.slice(0, field.selectionStart).split("\n").at(-1) ?? "";
  const spaces = /^ */.exec(line)?.[0] ?? "";
  event.preventDefault();
  // The only way that keeps the browser's undo.
  document.execCommand("insertText", false, `\n${spaces}`);
}
