// The cluster as it was declared at a time, from the history. It has no statuses, and nothing that controllers make.

import { Cluster } from "./cluster.js";
import { ENDPOINT_SLICES, EVENTS, NODES, PODS } from "./resources.js";

/** The past changes only where it is pruned or erased. */
const LIFETIME_MS = 60_000;
const WITHOUT_PAST = [PODS, NODES, EVENTS, ENDPOINT_SLICES];
/** @type {K8s.Any[]} The same list each time, so that nothing is computed again. */
const NONE = [];

export class PastCluster extends Cluster {
  /**
   * @param {import("./client.js").Api} api
   * @param {() => void} onchange
   * @param {number} at In milliseconds since 1970.
   */
  constructor(api, onchange, at) {
    super(api, onchange);
    this.at = at;
  }

  /**
   * The objects of a resource or, with a name, a list of that one.
   *
   * @param {K8s.Resource} resource
   * @param {string} namespace
   * @param {string} [name]
   * @param {string} [accept]
   */
  async ask({ group, version, plural, isNamespaced }, namespace, name = "", accept = "application/json") {
    const place = isNamespaced ? namespace : plural === "namespaces" ? name : "";
    const path = `apis/forestay.dev/v1/${place && `namespaces/${encodeURIComponent(place)}/`}changes`;
    const response = await this.api.fetch(path, { accept, query: { group, version, resource: plural, name, at: new Date(this.at).toISOString() } });
    const quoted = [...(response.headers.get("Warning") ?? "").matchAll(/299 - "((?:[^"\\]|\\.)*)"/g)];
    return { text: await response.text(), warnings: quoted.map(([, text = ""]) => text.replace(/\\(.)/g, "$1")) };
  }

  /**
   * @param {K8s.Resource} resource
   * @param {string} namespace
   * @returns {import("./cluster.js").Listed}
   */
  watch(resource, namespace) {
    if (WITHOUT_PAST.includes(resource)) return { items: NONE, get: () => undefined, state: "live", error: undefined };
    const { value, error } = this.document(`past ${resource.group} ${resource.plural} ${namespace}`, LIFETIME_MS, async () => {
      const { text, warnings } = await this.ask(resource, namespace);
      /** @type {K8s.Any[]} */
      const items = JSON.parse(text).items;
      for (const object of items) {
        object.isPast = true;
        // Tables tell their rows apart by it.
        object.metadata.uid ??= `${resource.plural}/${object.metadata.namespace}/${object.metadata.name}`;
      }
      return { items, warnings };
    });
    const { items = NONE, warnings = [] } = value ?? {};
    const get = (/** @type {string} */ place, /** @type {string} */ name) =>
      items.find(({ metadata }) => (metadata.namespace ?? "") === place && metadata.name === name);
    return { items, get, warnings, error, state: error ? "broken" : value ? "live" : "loading" };
  }

  /** @returns {import("./cluster.js").Document<Why.Survey>} */
  problems() {
    return { readAt: 0, isReading: false, revision: "" };
  }

  may() {
    return false;
  }

  /** @returns {import("./cluster.js").Document<Why.Diagnosis>} */
  why() {
    return { readAt: 0, isReading: false, revision: "" };
  }
}
