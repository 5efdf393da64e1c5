// Chooses the time at which pages show the cluster.

import { moment } from "../model/time.js";
import { h } from "./dom.js";
import { link } from "./parts.js";

/**
 * A time as fields of the type datetime-local have it.
 *
 * @param {number} time
 */
const local = (time) => new Date(time - new Date(time).getTimezoneOffset() * 60_000).toISOString().slice(0, 19);

/** @param {import("./app.js").App} app */
export function timeChooser(app) {
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    app.showAt(new Date(String(new FormData(/** @type {HTMLFormElement} */ (event.target)).get("at"))).getTime());
  };
  const field = h("input", { name: "at", type: "datetime-local", step: 1, required: true, max: local(Date.now() + 60_000), value: local(app.past?.at ?? app.choosingSince) });
  return h(
    "form",
    { class: "past box actions", onsubmit: submit },
    app.past && h("strong", { role: "status" }, `As declared at ${moment(new Date(app.past.at).toISOString())}`),
    h("label", null, h("span", null, "Time"), field),
    h("button", null, "Show"),
    h("button", { type: "button", onclick: () => (app.past ? app.showAt(undefined) : app.toggleTimeChooser()) }, app.past ? "Back to now" : "Cancel"),
  );
}

export const withoutPast = () =>
  h(
    "p",
    null,
    "This page is not available for past times: the history records configuration, not runtime state. See the ",
    h("a", { href: link("workloads") }, "workloads"),
    " or the ",
    h("a", { href: link("map") }, "map"),
    " at that time, or return to the present.",
  );
