// CodeMirror, set up for YAML. Only pages with an editor load this file.

import {
  EditorState, EditorView, HighlightStyle, defaultKeymap, foldGutter, highlightActiveLineGutter, highlightSpecialChars, history, historyKeymap,
  keymap, lineNumbers, search, searchKeymap, syntaxHighlighting, tags, yaml,
} from "../../vendor/codemirror.js";

const COLORS = HighlightStyle.define([
  { tag: tags.propertyName, color: "var(--accent)" },
  { tag: [tags.string, tags.labelName], color: "var(--good)" },
  { tag: [tags.meta, tags.keyword, tags.typeName], color: "var(--busy)" },
  { tag: [tags.comment, tags.separator, tags.punctuation], color: "var(--quiet)" },
]);

const THEME = EditorView.theme({
  "&": { height: "100%" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { fontFamily: "inherit", lineHeight: "1.45" },
  ".cm-content": { caretColor: "var(--ink)" },
  ".cm-gutters, .cm-panels, .cm-foldPlaceholder, .cm-button, .cm-textfield": { background: "var(--ground)", color: "var(--quiet)", borderColor: "var(--line)" },
  ".cm-activeLineGutter": { background: "var(--line)", color: "var(--ink)" },
});

/** Chromium would keep the color of replaced text by an inline style, which the Content-Security-Policy forbids. */
const REPLACING = EditorView.domEventHandlers({
  beforeinput({ inputType, data }, view) {
    const { state } = view;
    if (inputType !== "insertText" || !data || state.readOnly || state.selection.main.empty) return false;
    view.dispatch(state.replaceSelection(data), { userEvent: "input.type", scrollIntoView: true });
    return true;
  },
});

/**
 * @param {HTMLElement} host
 * @param {(text: string, cursor: number) => void} onchange
 */
export function mount(host, onchange) {
  // In a shadow root its styles need no <style> element, which the Content-Security-Policy forbids.
  const root = host.attachShadow({ mode: "open" });
  const view = new EditorView({ root, parent: root });
  const extensions = [
    lineNumbers(), highlightActiveLineGutter(), highlightSpecialChars(), foldGutter(), history(), search({ top: true }), yaml(),
    syntaxHighlighting(COLORS), THEME, REPLACING, keymap.of([...defaultKeymap, ...historyKeymap, ...searchKeymap]),
    EditorView.contentAttributes.of({ "aria-label": "YAML" }),
    EditorView.updateListener.of(({ state, docChanged, selectionSet }) => {
      if (docChanged || selectionSet) onchange(state.doc.toString(), state.selection.main.head);
    }),
  ];
  return {
    /** Begins anew, without anything to undo. */
    show(/** @type {string} */ doc, /** @type {number} */ anchor, /** @type {boolean} */ isReadOnly) {
      view.setState(EditorState.create({ doc, selection: { anchor }, extensions: [extensions, EditorState.readOnly.of(isReadOnly)] }));
    },
    replace(/** @type {number} */ from, /** @type {number} */ to, /** @type {string} */ insert) {
      if (view.state.readOnly) return;
      view.dispatch({ changes: { from, to, insert }, selection: { anchor: from + insert.length } });
      view.focus();
    },
    stop: () => view.destroy(),
  };
}
