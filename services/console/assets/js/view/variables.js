// The environment variables of a workload's containers.

import { CONFIG_MAPS } from "../api/resources.js";
import { VARIABLES_MAX, variablesOf } from "../model/variables.js";
import { templateOf } from "../model/workload.js";
import { h } from "./dom.js";
import { objectLink, section } from "./parts.js";

/**
 * @param {import("./app.js").App} app
 * @param {K8s.Workload} workload
 */
export function variableList(app, workload) {
  const { namespace = "" } = workload.metadata;
  const { containers = [], initContainers = [] } = templateOf(workload)?.spec ?? {};
  const dataOf = (/** @type {string} */ name) => app.cluster.watchOptional(CONFIG_MAPS, namespace).get(namespace, name)?.data;
  const lists = [...containers, ...initContainers].flatMap((container, _, all) => {
    const { variables, isTruncated } = variablesOf(container, dataOf);
    const rows = variables.map(({ name, value, source }) =>
      h("li", null, h("strong", null, name), h("span", null, value), h("span", null, source && objectLink(source.kind, namespace, source.name, `${source.kind} ${source.name}`))),
    );
    if (rows.length === 0) return [];
    return [
      all.length > 1 && h("h3", null, container.name),
      h("ul", { class: "events variables" }, rows),
      isTruncated && h("p", { class: "quiet" }, `Only the last ${VARIABLES_MAX} declarations are shown.`),
    ];
  });
  return lists.length > 0 && section("Variables", lists);
}
