// CPU and memory over time. Nodes measure only while somebody asks and keep nothing, so the page collects the samples.

import { amount } from "../model/quantity.js";
import { asApiError } from "./client.js";
import { pathOf } from "./resources.js";

export const SAMPLE_MS = 15_000;
/** How long samples are kept, and how long they are taken after a page has last shown them. */
export const KEPT_MS = 3_600_000;
/** The oldest samples go beyond so many figures of one list. */
const FIGURES_MAX = 200_000;

/** @typedef {{ name: string, labels: K8s.Labels, cpu: number, memory: number }} Figure */
/** @typedef {{ time: number, figures: Map<string, Figure> }} Sample */

/** The samples of all nodes, or of the pods of a namespace. */
export class Usage {
  /**
   * @param {import("./client.js").Api} api
   * @param {K8s.Resource} resource
   * @param {string} namespace
   * @param {() => void} onchange
   */
  constructor(api, resource, namespace, onchange) {
    this.api = api;
    this.path = pathOf(resource, namespace);
    this.onchange = onchange;
    /** @type {Sample[]} */
    this.samples = [];
    /** @type {import("./client.js").ApiError | undefined} */
    this.error = undefined;
    this.usedAt = Date.now();
    this.timer = setInterval(() => void this.read(), SAMPLE_MS);
    void this.read();
  }

  stop() {
    clearInterval(this.timer);
  }

  async read() {
    try {
      /** @type {K8s.List<K8s.NodeMetrics | K8s.PodMetrics>} */
      const { items = [] } = await this.api.json(this.path, { signal: AbortSignal.timeout(SAMPLE_MS) });
      const time = Date.now();
      const kept = this.samples.filter((sample) => sample.time > time - KEPT_MS);
      this.samples = [...kept, { time, figures: new Map(items.map((one) => [one.metadata.name, figureOf(one)])) }].slice(-Math.ceil(FIGURES_MAX / (items.length + 1)));
      this.error = undefined;
    } catch (error) {
      this.error = asApiError(error);
    }
    this.onchange();
  }
}

/**
 * @param {K8s.NodeMetrics | K8s.PodMetrics} metrics
 * @returns {Figure}
 */
function figureOf(metrics) {
  const parts = "containers" in metrics ? metrics.containers : [metrics];
  const sum = (/** @type {string} */ resource) => parts.reduce((total, { usage }) => total + amount(usage[resource]), 0);
  return { name: metrics.metadata.name, labels: metrics.metadata.labels ?? {}, cpu: sum("cpu"), memory: sum("memory") };
}
