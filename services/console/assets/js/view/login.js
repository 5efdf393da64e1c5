// The page for those who have not logged in.

import { h } from "./dom.js";
import { logo } from "./icons.js";

/** @param {import("./app.js").App} app */
export function loginPage(app) {
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const field = /** @type {HTMLFormElement} */ (event.target).elements.namedItem("token");
    void app.login(/** @type {HTMLInputElement} */ (field).value.trim());
  };
  return h(
    "main",
    { class: "login", key: "login" },
    h("h1", { class: "brand" }, logo(), "Forestay"),
    app.loginError && h("p", { class: "bad box", role: "alert" }, app.loginError),
    h(
      "form",
      { onsubmit: submit },
      h("label", null, h("span", null, "Token"), h("input", { name: "token", type: "password", required: true, autocomplete: "off" })),
      h("button", { class: "primary" }, "Log in"),
    ),
    h("p", null, "With a kubeconfig, ", h("code", null, "stay ui"), " logs you in without a token."),
    h("p", null, h("code", null, "stay create token NAME"), " creates a service account token."),
  );
}
