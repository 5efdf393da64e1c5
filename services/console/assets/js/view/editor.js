// An editor for YAML that explains the field at the cursor.

import { Schemas } from "../api/schema.js";
import { masked } from "../model/secret.js";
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
    /** Shows the text, a Secret, read-only and without its values. */
    this.isMasked = false;
    /** @type {ReturnType<typeof import("./code.js").mount> | undefined} */
    this.field = undefined;
    /** @type {{ text: string, isReadOnly: boolean } | undefined} What the field has. */
    this.shown = undefined;
  }

  stop() {
    this.field?.stop();
  }

  /** @param {HTMLElement} host */
  async mount(host) {
    try {
      const { mount } = await import("./code.js");
      if (!host.isConnected) return;
      this.field = mount(host, (text, cursor) => {
        this.cursor = cursor;
        if (this.shown && !this.shown.isReadOnly) this.text = this.shown.text = text;
        this.app.update();
      });
      // Text that is typed before the field is first drawn would be lost.
      this.app.draw();
    } catch (error) {
      this.app.notify(`The editor could not be loaded: reload the page. ${error}`, true);
    }
  }

  revealButton() {
    const toggle = () => {
      this.isMasked = !this.isMasked;
      this.app.update();
    };
    return h("button", { onclick: toggle }, this.isMasked ? "Reveal values" : "Hide values");
  }

  /** @param {boolean} isReadOnly */
  view(isReadOnly) {
    const wanted = this.isMasked ? { text: masked(this.text), isReadOnly: true } : { text: this.text, isReadOnly };
    if (this.field && (this.shown?.text !== wanted.text || this.shown.isReadOnly !== wanted.isReadOnly)) {
      if (this.shown?.text !== wanted.text) this.cursor = 0;
      this.shown = wanted;
      this.field.show(wanted.text, this.cursor, wanted.isReadOnly);
    }
    return h(
      "div",
      { key: "editor", class: "editor" },
      h("div", { class: "code", mounted: (/** @type {HTMLElement} */ node) => void this.mount(node) }),
      h("aside", { "aria-label": "Help for the field at the cursor" }, this.help()),
    );
  }

  /**
   * Completes what is written of a field.
   *
   * @param {string} word
   * @param {string} name
   */
  write(word, name) {
    this.field?.replace(Math.max(0, this.cursor - word.length), this.cursor, `${name}: `);
  }

  help() {
    const resource = this.resource();
    if (!resource) return h("p", { class: "quiet" }, "Enter apiVersion and kind first.");
    const { group, version, kind } = resource;
    const name = `schema ${group}/${version}`;
    const { value: schemas, error } = this.app.cluster.document(name, 600_000, () => Schemas.load(this.app.api, resource));
    if (!schemas) return h("p", { class: "quiet" }, error ? error.message : "Loading…");
    const { parent, word } = fieldAt(this.shown?.text ?? "", this.cursor);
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
            h("dt", null, exact ? h("code", null, name) : h("button", { class: "field", title: "Insert", onclick: () => this.write(word, name) }, name), ` ${type}${isRequired ? ", required" : ""}`),
            h("dd", null, description.split(/(?<=\.)\s/)[0]),
          ),
        ),
      ),
    ];
  }
}
