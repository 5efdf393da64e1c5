// A PersistentVolumeClaim and its usage.

import { CLAIMS } from "../api/resources.js";
import { why } from "../view/diagnosis.js";
import { h } from "../view/dom.js";
import { graphs } from "../view/graph.js";
import { eventsOf, facts, historyLink, link, mapLink, missing, objectLink, releaseLink, state, yamlLink } from "../view/parts.js";

/**
 * @param {import("../view/app.js").App} app
 * @param {string} namespace
 * @param {string} name
 */
export const claimPage = (app, namespace, name) => ({
  title: name,
  parents: [["Volume claims", link(CLAIMS.plural)], [namespace, ""]],
  view() {
    const claims = app.cluster.watch(CLAIMS, namespace);
    /** @type {K8s.Claim | undefined} */
    const claim = claims.get(namespace, name);
    if (!claim) return missing(app, claims, CLAIMS, namespace, name);
    const { spec = {}, status } = claim;
    return [
      h("div", { class: "actions" }, [mapLink, yamlLink, historyLink].map((button) => button(CLAIMS, namespace, name))),
      state(claims),
      why(app.cluster.why(CLAIMS, claim)),
      facts([
        ["Status", status?.phase],
        ["Size", spec.resources?.requests?.storage],
        ["Storage class", spec.storageClassName],
        ["Volume", spec.volumeName && objectLink("PersistentVolume", "", spec.volumeName)],
        ["Replication", status?.conditions?.find(({ type }) => type === "Replicated")?.message],
        ["Helm release", releaseLink(claim)],
      ]),
      !app.past && graphs(app, "claims", { namespace, name }),
      eventsOf(app, CLAIMS, namespace, name),
    ];
  },
});
