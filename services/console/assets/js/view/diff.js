// Differences of texts.

import { h } from "./dom.js";

const SIGNS = { same: " ", removed: "−", added: "+" };
const WORDS = { same: "", removed: "removed: ", added: "added: " };

/** @param {import("../model/diff.js").Line[][]} groups */
export function diffView(groups) {
  if (groups.length === 0) return h("p", { class: "quiet" }, "No changes.");
  return h(
    "div",
    { class: "diff", tabindex: 0, role: "group", "aria-label": "Changes" },
    groups.map((lines, at) =>
      h(
        "pre",
        { key: `${at}` },
        lines.map(({ kind, text }, at) =>
          h(
            "span",
            { key: `${at}`, class: kind },
            h("span", { class: "hidden" }, WORDS[kind]),
            h("span", { "aria-hidden": "true" }, SIGNS[kind]),
            ` ${text}\n`,
          ),
        ),
      ),
    ),
  );
}

/**
 * The difference that a change of the history makes. That of a whole object is folded.
 *
 * @param {Past.Change} change
 */
export function changeDetails({ verb, diff, note }) {
  /** @type {import("../model/diff.js").Line[]} */
  const lines = diff.map((line) => ({ kind: line.startsWith("-") ? "removed" : line.startsWith("+") ? "added" : "same", text: line.slice(2) }));
  const shown = lines.length > 0 && diffView([lines]);
  return [shown && verb !== "changed" ? h("details", null, h("summary", null, "YAML"), shown) : shown, note && h("p", { class: "quiet" }, `Note: ${note}.`)];
}
