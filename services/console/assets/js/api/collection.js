// All objects of a resource, kept as they are by a watch.

import { asApiError } from "./client.js";
import { pathOf } from "./resources.js";

/** Objects per request of a list, so that the first ones are shown soon and none blocks the page. */
const PAGE = 500;
/** Changes are shown together, at most so often. */
export const CHANGES_MS = 200;
const RETRY_MS_MIN = 500;
const RETRY_MS_MAX = 30_000;

/**
 * @template {K8s.Any} T
 */
export class Collection {
  /**
   * @param {import("./client.js").Api} api
   * @param {K8s.Resource} resource
   * @param {string} namespace "" for all
   * @param {{ fieldSelector?: string, labelSelector?: string }} selection
   * @param {() => void} onchange
   */
  constructor(api, resource, namespace, selection, onchange) {
    this.api = api;
    this.path = pathOf(resource, namespace);
    this.selection = selection;
    this.onchange = onchange;
    /** @type {Map<string, T>} */
    this.objects = new Map();
    /** @type {string[] | undefined} The keys in their order, until one comes or goes. */
    this.keys = undefined;
    /** @type {T[]} */
    this.sorted = [];
    this.sortedAt = -Infinity;
    this.isSortedOld = false;
    /** @type {"loading" | "live" | "broken"} */
    this.state = "loading";
    /** @type {import("./client.js").ApiError | undefined} */
    this.error = undefined;
    this.revision = "";
    this.failures = 0;
    this.isStopped = false;
    /** @type {WebSocket | undefined} */
    this.socket = undefined;
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    this.timer = undefined;
    void this.run();
  }

  /**
   * The objects by namespace and name: the same list until they change, and no new one for each frame while many do.
   */
  get items() {
    const now = performance.now();
    if (this.isSortedOld && now - this.sortedAt >= CHANGES_MS) {
      this.keys ??= [...this.objects.keys()].sort();
      this.sorted = this.keys.map((key) => /** @type {T} */ (this.objects.get(key)));
      [this.sortedAt, this.isSortedOld] = [now, false];
    }
    return this.sorted;
  }

  /**
   * @param {string} namespace
   * @param {string} name
   */
  get(namespace, name) {
    return this.objects.get(`${namespace}/${name}`);
  }

  stop() {
    this.isStopped = true;
    clearTimeout(this.timer);
    this.socket?.close();
  }

  async run() {
    try {
      if (!this.revision) await this.list();
      if (!this.isStopped) this.watch();
    } catch (error) {
      this.error = asApiError(error);
      this.retry();
    }
  }

  async list() {
    /** @type {Map<string, T>} */
    const objects = new Map();
    let next = "";
    do {
      const query = { ...this.selection, limit: PAGE, continue: next };
      /** @type {K8s.List<T>} */
      const page = await this.api.json(this.path, { query });
      for (const object of page.items ?? []) objects.set(key(object), slim(object));
      next = page.metadata.continue ?? "";
      this.revision = page.metadata.resourceVersion ?? "";
      // The first list shows what has come. Later ones replace the objects at once.
      if (this.state === "loading") this.replace(objects);
    } while (next && !this.isStopped);
    this.replace(objects);
  }

  /** @param {Map<string, T>} objects */
  replace(objects) {
    this.objects = objects;
    this.keys = undefined;
    // What was asked for is shown at once.
    this.sortedAt = -Infinity;
    this.changed();
  }

  changed() {
    this.isSortedOld = true;
    this.onchange();
  }

  /** Follows the changes since the last revision. */
  watch() {
    /** @type {[string, string | boolean][]} */
    const query = [["watch", true], ["allowWatchBookmarks", true], ["resourceVersion", this.revision]];
    for (const [name, value] of Object.entries(this.selection)) query.push([name, value]);
    const socket = this.api.socket(this.path, query, ["json.k8s.io"]);
    this.socket = socket;
    let wasOpen = false;
    socket.onopen = () => {
      wasOpen = true;
      this.failures = 0;
      this.error = undefined;
      this.state = "live";
      this.onchange();
    };
    socket.onmessage = ({ data }) => this.apply(JSON.parse(data));
    socket.onclose = () => {
      if (this.isStopped) return;
      if (!wasOpen) {
        void this.explain();
      } else {
        // The server ends watches now and then. That is no failure.
        this.timer = setTimeout(() => void this.run(), RETRY_MS_MIN * Math.random());
      }
    };
  }

  /** A WebSocket that does not open says nothing of the reason, but a list does. */
  async explain() {
    try {
      await this.api.json(this.path, { query: { ...this.selection, limit: 1 } });
      // The server answers and refuses the watch: it has forgotten the revision.
      this.revision = "";
    } catch (error) {
      this.error = asApiError(error);
    }
    this.retry();
  }

  retry() {
    if (this.isStopped) return;
    this.state = "broken";
    this.failures += 1;
    const delay = Math.min(RETRY_MS_MAX, RETRY_MS_MIN * 2 ** this.failures);
    this.timer = setTimeout(() => void this.run(), delay * (0.5 + Math.random() / 2));
    this.onchange();
  }

  /** @param {{ type: string, object: T }} event */
  apply({ type, object }) {
    if (type === "ERROR") {
      // The history since the last revision is gone: list again.
      this.revision = "";
      this.socket?.close();
      return;
    }
    this.revision = object.metadata.resourceVersion ?? this.revision;
    if (type === "BOOKMARK") return;
    const name = key(object);
    if (type === "DELETED" || !this.objects.has(name)) this.keys = undefined;
    if (type === "DELETED") this.objects.delete(name);
    else this.objects.set(name, slim(object));
    this.changed();
  }
}

/** @param {K8s.Any} object */
const key = ({ metadata }) => `${metadata.namespace ?? ""}/${metadata.name}`;

/**
 * Drops what is large and never shown: who owns which field. When and by whom an object was changed stays, and who wrote its
 * change-cause.
 *
 * @template {K8s.Any} T
 * @param {T} object
 * @returns {T}
 */
function slim(object) {
  const { metadata } = object;
  metadata.managedFields = metadata.managedFields?.map(({ manager, operation, time, subresource, fieldsV1 }) => {
    const ownsCause = fieldsV1?.["f:metadata"]?.["f:annotations"]?.["f:kubernetes.io/change-cause"] !== undefined;
    return { manager, operation, time, subresource, ownsCause };
  });
  if (metadata.annotations) delete metadata.annotations["kubectl.kubernetes.io/last-applied-configuration"];
  return object;
}
