// What pages read of the cluster. They ask for it each time that they are shown; what no page has asked for lately is no longer
// followed.

import { amount } from "../model/quantity.js";
import { asApiError } from "./client.js";
import { Collection } from "./collection.js";
import { NODES, NODE_METRICS, POD_METRICS, discover, pathOf } from "./resources.js";

/** How long something is kept that no page shows. */
const KEPT_MS = 60_000;
/** Each kubelet is asked for its disks, with a request of its own. */
const DISKS_MS = 60_000;
const KUBELET_TIMEOUT_MS = 5_000;
/** How often the server is asked whether it is there, and how long it may take. */
const HEARTBEAT_MS = 4_000;
const WHY_MS = 15_000;
const HISTORY_MS = 3_000;
/** How soon an explanation is asked for again when its object has changed. */
const SOON_MS = 1_000;
/** How soon a document that could not be read is tried again. */
const RETRY_MS = 5_000;
/** Reads most of the cluster. */
const PROBLEMS_MS = 20_000;
/** Rights hardly change. The server has the last word anyway. */
const RIGHTS_MS = 600_000;
const SAMPLE_MS = 15_000;
const DISCOVERY_MS = 60_000;
/** Each request goes to all nodes. */
const DELETED_PODS_MS = 15_000;

/** @type {Listed} */
const EMPTY = { items: [], get: () => undefined, state: "live", error: undefined };

/**
 * A document that is read again when it is older than its lifetime.
 *
 * @template T
 * @typedef {{ value?: T, error?: import("./client.js").ApiError, readAt: number, isReading: boolean, revision: string, isStale?: boolean }} Document
 */

/**
 * Objects of a resource, and how far they are known.
 *
 * @typedef {Pick<Collection<any>, "items" | "get" | "state" | "error"> & { warnings?: string[] }} Listed
 */

export class Cluster {
  /**
   * @param {import("./client.js").Api} api
   * @param {() => void} onchange
   */
  constructor(api, onchange) {
    this.api = api;
    this.onchange = onchange;
    /** @type {Map<string, { collection: Collection<any>, usedAt: number }>} */
    this.collections = new Map();
    /** @type {Map<string, Document<any>>} */
    this.documents = new Map();
    this.timer = setInterval(() => this.sweep(), KEPT_MS / 4);
  }

  stop() {
    clearInterval(this.timer);
    for (const { collection } of this.collections.values()) collection.stop();
    this.collections.clear();
  }

  /**
   * The objects of a resource, in a namespace or, for "", everywhere.
   *
   * @param {K8s.Resource} resource
   * @param {string} namespace
   * @param {{ fieldSelector?: string, labelSelector?: string }} [selection]
   * @returns {Listed}
   */
  watch(resource, namespace, selection = {}) {
    const name = JSON.stringify([pathOf(resource, namespace), selection]);
    let entry = this.collections.get(name);
    if (!entry) {
      const collection = new Collection(this.api, resource, namespace, selection, this.onchange);
      entry = { collection, usedAt: 0 };
      this.collections.set(name, entry);
    }
    entry.usedAt = Date.now();
    return entry.collection;
  }

  /**
   * Like `watch`, but empty if the cluster does not serve the resource or the user may not list it.
   *
   * @param {K8s.Resource} resource
   * @param {string} namespace
   * @returns {Listed}
   */
  watchOptional(resource, namespace) {
    const { value, error } = this.resources();
    if (!value) return { ...EMPTY, state: error ? "broken" : "loading", error };
    if (!value.some((served) => pathOf(served) === pathOf(resource))) return EMPTY;
    const listed = this.watch(resource, namespace);
    return listed.error?.code === 403 ? EMPTY : listed;
  }

  resources() {
    return this.document("resources", DISCOVERY_MS, () => discover(this.api));
  }

  /**
   * Lists objects without their contents.
   *
   * @param {K8s.Resource} resource
   * @param {string} namespace
   * @param {string} [labelSelector]
   * @returns {Promise<K8s.Any[]>}
   */
  async listMetadata(resource, namespace, labelSelector) {
    const accept = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io";
    return (await this.api.json(pathOf(resource, namespace), { accept, query: { labelSelector } })).items ?? [];
  }

  /** Reloads each document when it is next shown, because the user has changed something. */
  invalidate() {
    for (const document of this.documents.values()) document.isStale = true;
    this.onchange();
  }

  /** Pages are shown again at least every few seconds, so what they use stays. */
  sweep() {
    for (const [name, { collection, usedAt }] of this.collections) {
      if (Date.now() - usedAt < KEPT_MS) continue;
      collection.stop();
      this.collections.delete(name);
    }
    for (const [name, { readAt, isReading }] of this.documents) {
      if (!isReading && Date.now() - readAt > RIGHTS_MS) this.documents.delete(name);
    }
  }

  /**
   * The result of a request, read again after `lifetime` milliseconds. Undefined values are still being read.
   *
   * @template T
   * @param {string} name
   * @param {number} lifetime
   * @param {() => Promise<T>} read
   * @param {string} [revision] With another one it is read again soon.
   * @returns {Document<T>}
   */
  document(name, lifetime, read, revision = "") {
    let document = this.documents.get(name);
    if (!document) {
      document = { readAt: 0, isReading: false, revision };
      this.documents.set(name, document);
    }
    const age = Date.now() - document.readAt;
    const isOther = document.revision !== revision;
    const longest = Math.min(lifetime, isOther ? SOON_MS : document.error ? RETRY_MS : Infinity);
    if (!document.isReading && (age >= longest || document.isStale)) {
      [document.revision, document.isStale] = [revision, false];
      void this.read(document, read);
    } else if (isOther) {
      setTimeout(this.onchange, SOON_MS);
    }
    return document;
  }

  /**
   * @template T
   * @param {Document<T>} document
   * @param {() => Promise<T>} read
   */
  async read(document, read) {
    document.isReading = true;
    try {
      document.value = await read();
      document.error = undefined;
    } catch (error) {
      document.error = asApiError(error);
    }
    document.isReading = false;
    document.readAt = Date.now();
    this.onchange();
  }

  /** Whether the server has stopped answering. A watch cannot tell: it stays open and quiet when a machine loses power. */
  isSilent() {
    const read = () => this.api.text("version", { signal: AbortSignal.timeout(HEARTBEAT_MS) });
    const { error } = this.document("heartbeat", HEARTBEAT_MS, read);
    return error !== undefined && (error.code === 0 || error.code >= 500);
  }

  /**
   * Whether the user may do something. False until the server has said so; it decides again when it is done.
   *
   * @param {string} verb
   * @param {K8s.Resource} resource
   * @param {string} [namespace]
   * @param {string} [subresource]
   */
  may(verb, resource, namespace = "", subresource = "") {
    const { group, plural } = resource;
    const resourceAttributes = { verb, group, resource: plural, namespace, subresource };
    const review = { apiVersion: "authorization.k8s.io/v1", kind: "SelfSubjectAccessReview", spec: { resourceAttributes } };
    const path = "apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
    const answer = this.document(`may ${JSON.stringify(resourceAttributes)}`, RIGHTS_MS, async () => {
      return (await this.api.json(path, { method: "POST", body: review })).status?.allowed === true;
    });
    return answer.value === true;
  }

  /**
   * The JSON response to a GET request, as a document.
   *
   * @param {string} path
   * @param {import("./client.js").Request["query"]} query
   * @param {number} lifetime
   * @param {string} [revision]
   */
  get(path, query, lifetime, revision) {
    return this.document(`${path} ${JSON.stringify(query)}`, lifetime, () => this.api.json(path, { query }), revision);
  }

  /**
   * @param {NodeHistory.Selector & { limit: number }} selector
   * @param {string} [revision]
   * @returns {Document<NodeHistory.DeletedPods>}
   */
  deletedPods(selector, revision) {
    return this.get("ui/api/deleted-pods", selector, DELETED_PODS_MS, revision);
  }

  /**
   * The last measured use, by node.
   *
   * @returns {Map<string, { cpu: number, memory: number }>}
   */
  nodeUsage() {
    const { value, error } = this.document("node usage", SAMPLE_MS, async () => {
      /** @type {K8s.List<K8s.NodeMetrics>} */
      const { items = [] } = await this.api.json(pathOf(NODE_METRICS), { signal: AbortSignal.timeout(SAMPLE_MS) });
      return new Map(items.map(({ metadata, usage }) => [metadata.name, { cpu: amount(usage.cpu), memory: amount(usage.memory) }]));
    });
    return (!error && value) || new Map();
  }

  /**
   * What kubelets say of their nodes' disks. Those that do not answer have no stats.
   *
   * @param {string[]} names
   * @returns {Map<string, K8s.NodeStats | undefined>}
   */
  nodeStats(names) {
    const read = async () => {
      const found = new Map();
      // One after the other: the page needs the browser's few connections, too.
      for (const name of names) {
        const request = { signal: AbortSignal.timeout(KUBELET_TIMEOUT_MS) };
        const summary = await this.api.json(`${pathOf(NODES, "", name, "proxy")}/stats/summary`, request).catch(() => undefined);
        found.set(name, summary?.node);
      }
      return found;
    };
    return this.document("node stats", DISKS_MS, read, names.join()).value ?? new Map();
  }

  /**
   * The status of all masters.
   *
   * @param {number} lifetime
   * @returns {Document<Masters.Master[]>}
   */
  masters(lifetime) {
    return this.document("masters", lifetime, async () => (await this.api.json("ui/api/masters")).masters);
  }

  /**
   * Measured use of the containers of a pod.
   *
   * @param {string} namespace
   * @param {string} name
   * @returns {Map<string, K8s.Quantities>}
   */
  podUsage(namespace, name) {
    const path = pathOf(POD_METRICS, namespace, name);
    const usage = this.document(path, SAMPLE_MS, async () => {
      /** @type {K8s.PodMetrics} */
      const metrics = await this.api.json(path);
      return new Map(metrics.containers.map(({ name, usage }) => [name, usage]));
    });
    return usage.value ?? new Map();
  }

  /**
   * Why an object is not as it should be. The cause may lie in other objects, so it is asked for again and again.
   *
   * @param {K8s.Resource} resource
   * @param {K8s.Any} object
   * @param {string} [shown] What the page shows of those others. The explanation must not lag behind it.
   * @returns {Document<Why.Diagnosis>}
   */
  why({ group, version, plural }, { metadata: { namespace, name, resourceVersion } }, shown = "") {
    const query = { group, version, resource: plural, namespace, name };
    return this.get("ui/api/why", query, WHY_MS, `${resourceVersion} ${shown}`);
  }

  /**
   * A page of the history.
   *
   * @param {Record<string, string>} query
   * @returns {Document<Past.Page>}
   */
  changes(query) {
    return this.get("ui/api/changes", query, HISTORY_MS);
  }

  /**
   * A page of the history, grouped by command. Filtered pages scan many records, so they are reloaded less often.
   *
   * @param {Record<string, string>} query
   * @returns {Document<Past.Entries>}
   */
  history(query, lifetime = query.search || query.release ? PROBLEMS_MS : HISTORY_MS) {
    return this.get("ui/api/history", query, lifetime);
  }

  /**
   * What is wrong in a Helm release, a namespace, or the cluster.
   *
   * @param {string} namespace
   * @param {string} [release]
   * @returns {Document<Why.Survey>}
   */
  problems(namespace, release) {
    return this.get("ui/api/why", { namespace, release }, PROBLEMS_MS);
  }

  /**
   * The cluster's single points of failure.
   *
   * @param {number} lifetime
   * @returns {Document<Why.WeakPoint[]>}
   */
  weakPoints(lifetime) {
    return this.get("ui/api/weak-points", {}, lifetime);
  }
}
