// The logo, and icons beside words.

import { h } from "./dom.js";

/** @param {typeof import("../../vendor/icons.js").Box} shapes */
export const icon = (shapes) => h("svg", { class: "icon", viewBox: "0 0 24 24", "aria-hidden": "true" }, shapes.map(([tag, attributes]) => h(tag, attributes)));

/** The style sheet has its picture. */
export const logo = () => h("span", { class: "logo" });
