// Tables of any length: only the rows that can be seen are on the page.

import { h } from "./dom.js";

/** As in the style sheet. */
const ROW_PIXELS = 40;
/** Rows above and below what is seen, so that Tab finds the next link. */
const MORE_ROWS = 10;

/**
 * @template T
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: T) => import("./dom.js").View} cell
 * @property {(row: T) => string | number} [order] By what the column is sorted.
 * @property {string} [style] "wide" is left out on narrow screens; "name", "kind", "short" and "long" say how wide it is.
 */

/** @template T */
export class Table {
  /**
   * @param {import("./app.js").App} app
   * @param {string} label
   * @param {Column<T>[]} columns
   * @param {(row: T) => string} key
   */
  constructor(app, label, columns, key) {
    this.app = app;
    this.label = label;
    this.columns = columns;
    this.key = key;
    /** @type {Column<T> | undefined} */
    this.sortedBy = undefined;
    this.isReversed = false;
    /** @type {HTMLElement | undefined} */
    this.body = undefined;
    /** @type {{ rows: T[], by: Column<T> | undefined, isReversed: boolean, sorted: T[] } | undefined} */
    this.known = undefined;
  }

  /** @param {T[]} rows The same list as before is not sorted again. */
  view(rows) {
    const sorted = this.sort(rows);
    const [from, to] = this.visible(sorted.length);
    const space = (/** @type {string} */ key, /** @type {number} */ count) =>
      h("tr", { key, "aria-hidden": "true", class: "space" }, h("td", { style: { height: `${count * ROW_PIXELS}px` } }));
    const shown = sorted.slice(from, to).map((row, at) =>
      h(
        "tr",
        { key: `row ${this.key(row)}`, "aria-rowindex": from + at + 2 },
        this.columns.map(({ cell, style = "" }) => h("td", { class: style }, cell(row))),
      ),
    );
    return h(
      "table",
      { "aria-label": this.label, "aria-rowcount": rows.length + 1 },
      h("thead", null, h("tr", { "aria-rowindex": 1 }, this.columns.map((column) => this.header(column)))),
      h("tbody", { mounted: (/** @type {HTMLElement} */ node) => (this.body = node) }, [
        space("above", from),
        ...shown,
        space("below", sorted.length - to),
      ]),
    );
  }

  /**
   * @param {number} count
   * @returns {[number, number]}
   */
  visible(count) {
    const top = this.body?.isConnected ? this.body.getBoundingClientRect().top : 0;
    const from = Math.floor(-top / ROW_PIXELS) - MORE_ROWS;
    const to = from + Math.ceil(innerHeight / ROW_PIXELS) + 2 * MORE_ROWS;
    const limit = (/** @type {number} */ at) => Math.max(0, Math.min(count, at));
    return [limit(from), limit(to)];
  }

  /** @param {T[]} rows */
  sort(rows) {
    const { sortedBy: by, isReversed, known } = this;
    if (known && known.rows === rows && known.by === by && known.isReversed === isReversed) return known.sorted;
    const order = by?.order;
    let sorted = rows;
    if (order) {
      const sign = isReversed ? -1 : 1;
      const keyed = rows.map((row) => ({ row, value: order(row) }));
      keyed.sort((a, b) => (a.value < b.value ? -sign : a.value > b.value ? sign : 0));
      sorted = keyed.map(({ row }) => row);
    }
    this.known = { rows, by, isReversed, sorted };
    return sorted;
  }

  /** @param {Column<T>} column */
  header(column) {
    const { title, order, style = "" } = column;
    if (!order) return h("th", { scope: "col", class: style }, title);
    const isSorted = this.sortedBy === column;
    const sort = () => {
      this.isReversed = isSorted && !this.isReversed;
      this.sortedBy = column;
      this.app.update();
    };
    const direction = isSorted ? (this.isReversed ? "descending" : "ascending") : "none";
    const sign = isSorted ? (this.isReversed ? " ↓" : " ↑") : "";
    return h("th", { scope: "col", class: style, "aria-sort": direction }, h("button", { onclick: sort }, `${title}${sign}`));
  }
}

/**
 * Keeps the result of a filter until its input changes, so that long lists are not searched at each frame.
 *
 * @template T, R
 * @param {(...input: T[]) => R} compute
 */
export function remembered(compute) {
  /** @type {T[] | undefined} */
  let known;
  /** @type {R} */
  let result;
  return (/** @type {T[]} */ ...input) => {
    if (!known || input.some((value, at) => value !== known?.[at])) {
      known = input;
      result = compute(...input);
    }
    return result;
  };
}
