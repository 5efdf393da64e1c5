// A shell in a container.

import { PODS, pathOf } from "../api/resources.js";
import { Outcome } from "../api/status.js";
import { Screen, keySequence, runs } from "../model/screen.js";
import { h } from "../view/dom.js";
import { badge } from "../view/parts.js";

/** @typedef {import("../view/app.js").App} App */

/** The first byte of each message says which stream it is of. */
const STDIN = 0;
const STDOUT = 1;
const STDERR = 2;
const RESULT = 3;
const SIZE = 4;
/** bash where there is one, else sh. */
const COMMAND = ["sh", "-c", "TERM=xterm-256color; export TERM; command -v bash >/dev/null && exec bash || exec sh"];

/**
 * @param {App} app
 * @param {string} namespace
 * @param {string} name
 */
export function shellPage(app, namespace, name) {
  let container = app.query.get("container") ?? "";
  /** @type {Terminal | undefined} */
  let terminal;
  return {
    title: `Shell in ${name}`,
    stop: () => terminal?.stop(),
    view() {
      const pods = app.cluster.watch(PODS, namespace, { fieldSelector: `metadata.name=${name}` });
      /** @type {K8s.Pod | undefined} */
      const pod = pods.get(namespace, name);
      const containers = [...(pod?.spec?.containers ?? []), ...(pod?.spec?.ephemeralContainers ?? [])].map(({ name }) => name);
      container ||= containers[0] ?? "";
      if (!container) return pods.state === "live" ? h("p", null, "There is no such pod any more.") : h("p", { class: "quiet" }, "Loading…");
      terminal ??= new Terminal(app, pathOf(PODS, namespace, name, "exec"), container);
      const choose = (/** @type {{ target: HTMLSelectElement }} */ { target }) => {
        container = target.value;
        terminal?.stop();
        terminal = undefined;
        app.update();
      };
      const options = containers.map((name) => h("option", { key: name, value: name }, name));
      return [
        h(
          "div",
          { class: "actions" },
          containers.length > 1 && h("label", null, h("span", null, "Container"), h("select", { value: container, onchange: choose }, options)),
          terminal.result && badge(terminal.isFailed ? "bad" : "done", terminal.result),
          terminal.result && h("button", { onclick: () => terminal?.open() }, "Start again"),
          h("span", { class: "quiet" }, "Shift+Tab leaves the terminal."),
        ),
        terminal.view(),
      ];
    },
  };
}

class Terminal {
  /**
   * @param {App} app
   * @param {string} path
   * @param {string} container
   */
  constructor(app, path, container) {
    this.app = app;
    this.path = path;
    this.container = container;
    this.screen = new Screen(80, 24);
    this.result = "";
    this.isFailed = false;
    /** @type {HTMLElement | undefined} */
    this.node = undefined;
    /** @type {WebSocket | undefined} */
    this.socket = undefined;
    this.open();
  }

  stop() {
    if (this.socket) this.socket.onclose = null;
    this.socket?.close();
  }

  open() {
    this.stop();
    [this.result, this.isFailed] = ["", false];
    this.screen.reset();
    /** @type {[string, string | boolean][]} */
    const query = [["container", this.container], ["stdin", true], ["stdout", true], ["tty", true]];
    for (const word of COMMAND) query.push(["command", word]);
    const socket = this.app.api.socket(this.path, query, ["v5.channel.k8s.io", "v4.channel.k8s.io"]);
    socket.binaryType = "arraybuffer";
    this.socket = socket;
    const decoder = new TextDecoder();
    let wasOpen = false;
    socket.onopen = () => {
      wasOpen = true;
      this.sendSize();
      this.node?.querySelector("textarea")?.focus();
    };
    socket.onmessage = ({ data }) => {
      const bytes = new Uint8Array(data);
      const [channel] = bytes;
      const text = decoder.decode(bytes.subarray(1), { stream: true });
      if (channel === STDOUT || channel === STDERR) this.screen.write(text);
      else if (channel === RESULT) this.finish(text);
      if (this.screen.answers) {
        this.send(this.screen.answers);
        this.screen.answers = "";
      }
      this.app.update();
    };
    socket.onclose = () => {
      if (!wasOpen) [this.result, this.isFailed] = ["The shell cannot be started: see whether the container runs", true];
      else if (!this.result) this.result = "The connection has ended";
      this.app.update();
    };
  }

  /** @param {string} text A Status in JSON. */
  finish(text) {
    /** @type {K8s.Status & { status?: K8s.Outcome }} */
    const { status, message = "" } = JSON.parse(text);
    this.isFailed = status !== Outcome.Success;
    this.result = this.isFailed ? message : "The shell has ended";
  }

  /**
   * @param {string} text
   * @param {number} [channel]
   */
  send(text, channel = STDIN) {
    if (this.socket?.readyState !== WebSocket.OPEN || !text) return;
    const bytes = new TextEncoder().encode(text);
    const message = new Uint8Array(bytes.length + 1);
    message[0] = channel;
    message.set(bytes, 1);
    this.socket.send(message);
  }

  sendSize() {
    this.send(JSON.stringify({ Width: this.screen.columns, Height: this.screen.rows }), SIZE);
  }

  /** Fits the screen into its place on the page. */
  fit() {
    const letter = this.node?.querySelector(".letter")?.getBoundingClientRect();
    if (!this.node || !letter?.width) return;
    const columns = Math.max(20, Math.floor((this.node.clientWidth - 16) / (letter.width / 10)));
    const rows = Math.max(5, Math.floor((this.node.clientHeight - 16) / letter.height));
    if (columns === this.screen.columns && rows === this.screen.rows) return;
    this.screen.resize(columns, rows);
    this.sendSize();
  }

  view() {
    this.fit();
    const { screen } = this;
    const past = screen.main ? [] : screen.history;
    const lines = [...past, ...screen.lines];
    const cursor = screen.isCursorShown ? past.length + screen.y : -1;
    const typed = (/** @type {KeyboardEvent} */ event) => {
      // The way out for those who have no mouse; copying stays with the browser.
      if ((event.key === "Tab" && event.shiftKey) || (event.ctrlKey && event.shiftKey)) return;
      const sequence = keySequence(event, screen.hasApplicationKeys);
      if (sequence === undefined) return;
      event.preventDefault();
      this.send(sequence);
    };
    const entered = (/** @type {{ target: HTMLTextAreaElement, isComposing: boolean }} */ { target, isComposing }) => {
      if (isComposing) return;
      this.send(target.value);
      target.value = "";
    };
    const pasted = (/** @type {ClipboardEvent} */ event) => {
      event.preventDefault();
      const text = (event.clipboardData?.getData("text") ?? "").replace(/\r?\n/g, "\r");
      this.send(screen.isPasteMarked ? `\x1b[200~${text}\x1b[201~` : text);
    };
    const toEnd = (/** @type {HTMLElement | undefined} */ node) => node?.scrollTo(0, node.scrollHeight);
    queueMicrotask(() => toEnd(this.node));
    return h(
      "div",
      {
        class: "terminal",
        mounted: (/** @type {HTMLElement} */ node) => {
          this.node = node;
          this.app.update();
        },
        onclick: () => getSelection()?.isCollapsed && this.node?.querySelector("textarea")?.focus(),
      },
      h("span", { class: "letter", "aria-hidden": "true" }, "MMMMMMMMMM"),
      h("textarea", {
        "aria-label": "Terminal",
        autocapitalize: "off",
        autocomplete: "off",
        spellcheck: "false",
        onkeydown: typed,
        oninput: entered,
        oncompositionend: entered,
        onpaste: pasted,
      }),
      h("div", { role: "log", "aria-label": "Output" }, lines.map((row, at) => line(row, at, at === cursor ? screen.x : -1))),
    );
  }
}

/**
 * @param {import("../model/screen.js").Row} row
 * @param {number} at
 * @param {number} cursor Its column; -1 where it is not.
 */
function line(row, at, cursor) {
  const marked = cursor < 0 ? row : row.map((cell, x) => (x === cursor ? { ...cell, style: { ...cell.style, cursor: true } } : cell));
  return h("div", { key: `${at}` }, runs(marked).map(({ text, style }) => h("span", look(style), text)), "\n");
}

/** @param {import("../model/screen.js").Style & { cursor?: boolean }} style */
function look({ fg, bg, inverse, cursor, ...flags }) {
  const classes = Object.entries(flags).filter(([, isSet]) => isSet).map(([name]) => name);
  if (cursor) classes.push("cursor");
  if (inverse) classes.push("inverse");
  /** @type {Record<string, string>} */
  const colors = { color: "", "background-color": "" };
  if (typeof fg === "number") classes.push(`fg-${fg}`);
  else if (fg) colors.color = fg;
  if (typeof bg === "number") classes.push(`bg-${bg}`);
  else if (bg) colors["background-color"] = bg;
  return { class: classes.join(" "), style: colors };
}
