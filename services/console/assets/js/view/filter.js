// Finds rows of a list by typing, and those in trouble. The address keeps both.

import { h } from "./dom.js";
import { remembered } from "./table.js";

/** @template T */
export class Filter {
  /**
   * @param {import("./app.js").App} app
   * @param {(row: T) => string} words What is searched.
   * @param {(row: T) => boolean} [isTroubled]
   */
  constructor(app, words, isTroubled) {
    this.app = app;
    this.isTroubled = isTroubled;
    this.text = app.query.get("find") ?? "";
    this.onlyTroubled = isTroubled !== undefined && app.query.has("trouble");
    this.choose = remembered((/** @type {any[]} */ ...[rows, text, onlyTroubled]) => {
      const wanted = text.trim().toLowerCase();
      return /** @type {T[]} */ (rows).filter((row) => {
        return (!onlyTroubled || isTroubled?.(row)) && (!wanted || words(row).toLowerCase().includes(wanted));
      });
    });
  }

  /** @param {T[]} all @returns {T[]} */
  rows(all) {
    return this.text.trim() || this.onlyTroubled ? this.choose(all, this.text, this.onlyTroubled) : all;
  }

  /**
   * The fields, and how many rows there are.
   *
   * @param {T[]} all
   * @param {import("./dom.js").View[]} more
   */
  view(all, ...more) {
    const search = (/** @type {{ target: HTMLInputElement }} */ { target }) => {
      this.text = target.value;
      this.app.remember({ find: this.text });
    };
    const choose = () => {
      this.onlyTroubled = !this.onlyTroubled;
      this.app.remember({ trouble: this.onlyTroubled ? "yes" : "" });
    };
    const [shown, total] = [this.rows(all).length.toLocaleString(), all.length.toLocaleString()];
    return h(
      "div",
      { class: "actions" },
      h("label", null, h("span", null, "Find"), h("input", { type: "search", value: this.text, oninput: search, title: "Press / to search" })),
      this.isTroubled &&
        h("label", null, h("input", { type: "checkbox", checked: this.onlyTroubled, onchange: choose }), "Only unhealthy"),
      more,
      h("span", { class: "quiet", role: "status" }, `${shown} of ${total}`),
    );
  }
}
