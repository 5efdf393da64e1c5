// A shell in a container.

import { PODS, pathOf } from "../api/resources.js";
import { Outcome } from "../api/status.js";
import { h } from "../view/dom.js";
import { badge } from "../view/parts.js";

/** @typedef {import("../view/app.js").App} App */

/** The first byte of each message says which stream it is of. */
const STDIN = 0;
const STDOUT = 1;
const STDERR = 2;
const RESULT = 3;
const SIZE = 4;
const LOOK = { fontFamily: "ui-monospace, Menlo, Consolas, monospace", fontSize: 13, theme: { background: "#14191b", foreground: "#dfe6e8" } };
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
      if (!container) return pods.state === "live" ? h("p", null, "This pod no longer exists.") : h("p", { class: "quiet" }, "Loading…");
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
          terminal.result && h("button", { onclick: () => terminal?.open() }, "Reconnect"),
          h("span", { class: "quiet" }, "Press Shift+Tab to leave the terminal."),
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
    /** @type {InstanceType<typeof import("../../vendor/xterm.js").Terminal> | undefined} */
    this.screen = undefined;
    this.result = "";
    this.isFailed = false;
    /** @type {ResizeObserver | undefined} */
    this.observer = undefined;
    /** @type {WebSocket | undefined} */
    this.socket = undefined;
  }

  /** @param {HTMLElement} node */
  async mount(node) {
    const library = await import("../../vendor/xterm.js").catch(() => undefined);
    if (!library) return this.app.notify("The terminal could not be loaded: reload the page", true);
    if (!node.isConnected) return;
    const [screen, fit] = [new library.Terminal({ ...LOOK, minimumContrastRatio: 4.5, screenReaderMode: true }), new library.FitAddon()];
    screen.loadAddon(fit);
    screen.open(node);
    // The way out for those who have no mouse; copying and pasting stay with the browser.
    screen.attachCustomKeyEventHandler(({ key, shiftKey, ctrlKey }) => !(shiftKey && (key === "Tab" || ctrlKey)));
    screen.onData((text) => this.send(text));
    screen.onResize(() => this.sendSize());
    this.screen = screen;
    this.observer = new ResizeObserver(() => fit.fit());
    this.observer.observe(node);
    this.open();
  }

  stop() {
    this.close();
    this.observer?.disconnect();
    this.screen?.dispose();
  }

  close() {
    if (this.socket) this.socket.onclose = this.socket.onmessage = null;
    this.socket?.close();
  }

  open() {
    this.close();
    [this.result, this.isFailed] = ["", false];
    this.screen?.reset();
    this.app.update();
    /** @type {[string, string | boolean][]} */
    const query = [["container", this.container], ["stdin", true], ["stdout", true], ["tty", true]];
    for (const word of COMMAND) query.push(["command", word]);
    const socket = this.app.api.socket(this.path, query, ["v5.channel.k8s.io", "v4.channel.k8s.io"]);
    socket.binaryType = "arraybuffer";
    this.socket = socket;
    let wasOpen = false;
    socket.onopen = () => {
      wasOpen = true;
      this.sendSize();
      this.screen?.focus();
    };
    socket.onmessage = ({ data }) => {
      const bytes = new Uint8Array(data);
      const [channel] = bytes;
      if (channel === STDOUT || channel === STDERR) this.screen?.write(bytes.subarray(1));
      else if (channel === RESULT && bytes.length > 1) this.finish(new TextDecoder().decode(bytes.subarray(1)));
    };
    socket.onclose = () => {
      if (!wasOpen) [this.result, this.isFailed] = ["The shell could not be started: check that the container is running", true];
      else if (!this.result) this.result = "The connection was closed";
      this.app.update();
    };
  }

  /** @param {string} text A Status in JSON. */
  finish(text) {
    /** @type {K8s.Status & { status?: K8s.Outcome }} */
    const { status, message = "" } = JSON.parse(text);
    this.isFailed = status !== Outcome.Success;
    this.result = this.isFailed ? message : "The shell has exited";
    this.app.update();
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
    if (this.screen) this.send(JSON.stringify({ Width: this.screen.cols, Height: this.screen.rows }), SIZE);
  }

  view() {
    const mounted = (/** @type {HTMLElement} */ node) => void this.mount(node);
    return h("div", { key: `terminal ${this.container}`, class: "shell" }, h("div", { isForeign: true, mounted }));
  }
}
