// A form that writes the YAML for an image of one's own.

import { manifestOf } from "../model/manifest.js";
import { h } from "../view/dom.js";
import { link, withQuery } from "../view/parts.js";

/** @param {import("../view/app.js").App} app */
export function deployPage(app) {
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const form = new FormData(/** @type {HTMLFormElement} */ (event.target));
    const given = (/** @type {string} */ name) => String(form.get(name) ?? "").trim();
    const text = manifestOf({ name: given("name"), image: given("image"), replicas: Number(given("replicas")), port: Number(given("port")) });
    location.hash = withQuery(link("apply"), { text });
  };
  const field = (/** @type {string} */ label, /** @type {Dom.Props} */ props) =>
    h("label", null, h("span", null, label), h("input", { autocomplete: "off", autocapitalize: "off", ...props }));
  const rule = "Use lowercase letters, digits and hyphens, starting with a letter";
  return {
    title: "Deploy an image",
    view: () =>
      h(
        "form",
        { class: "fields", onsubmit: submit },
        field("Image", { name: "image", required: true, placeholder: "nginx:1.29" }),
        field("Name", { name: "name", required: true, placeholder: "web", pattern: "[a-z]([a-z0-9\\-]{0,61}[a-z0-9])?", title: rule }),
        field("Pods", { name: "replicas", type: "number", min: 0, required: true, value: 1 }),
        field("Container port (optional)", { name: "port", type: "number", min: 1, max: 65_535 }),
        h("p", { class: "quiet" }, `On the next page, you can edit the YAML and apply it in the namespace ${app.namespace || "default"}.`),
        h("div", { class: "actions" }, h("button", { class: "primary" }, "Continue")),
      ),
  };
}
