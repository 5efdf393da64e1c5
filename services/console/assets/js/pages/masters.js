// The masters: who leads, who lags, their disks, certificates and backups.

import { CONFIG_MAPS, pathOf } from "../api/resources.js";
import { bytes } from "../model/quantity.js";
import { clock } from "../model/time.js";
import { h } from "../view/dom.js";
import { badge, facts, meter, problem, section, since } from "../view/parts.js";

const LIFETIME_MS = 5_000;
const DAY_SECONDS = 86_400;
/** Certificates are renewed long before. */
const SOON_DAYS = 14;

/** @param {import("../view/app.js").App} app */
export function mastersPage(app) {
  return {
    title: "Masters",
    view() {
      const { value, error } = app.cluster.masters(LIFETIME_MS);
      if (!value) return error ? problem(error) : h("p", { class: "quiet", role: "status" }, "Loading…");
      const stores = value.flatMap(({ store }) => store ?? []);
      const newest = Math.max(0, ...stores.map(({ lastIndex }) => lastIndex));
      const members = stores[0]?.members ?? [];
      const missing = members.filter(({ name }) => !value.some((master) => master.name === name));
      return [
        problem(error),
        h("div", { class: "cards" }, value.map((master) => card(master, partOf(members, master.name), newest))),
        missing.map(({ name, silence }) => h("p", { key: name }, badge("bad", `${name}: ${silence || "the API server is not responding"}`))),
        backup(app),
      ];
    },
  };
}

/**
 * @param {Masters.Member[]} members
 * @param {string | undefined} name
 */
function partOf(members, name) {
  const member = members.find((member) => member.name === name);
  if (!member) return "";
  return member.leads ? "Leader" : member.votes ? "Follower" : "Learner (non-voting)";
}

/**
 * @param {Masters.Master} master
 * @param {string} part
 * @param {number} newest The last index of the log anywhere.
 */
function card({ name, address, silence, version, kernel, certificates = [], store }, part, newest) {
  const title = h("h2", null, name ?? address);
  if (silence) return h("div", { class: "card", key: name ?? address }, title, badge("bad", silence));
  const now = clock.now() / 1000;
  const ends = certificates.map(({ name, ends }) => {
    const days = Math.floor((ends - now) / DAY_SECONDS);
    return h("li", { key: name }, badge(days < 0 ? "bad" : days < SOON_DAYS ? "busy" : "good", days < 0 ? `${name} has expired` : `${name}: ${days} days`));
  });
  const lag = store ? newest - store.appliedIndex : 0;
  return h(
    "div",
    { class: "card", key: name ?? address },
    title,
    store?.errors.map((error) => h("p", { key: error }, badge("bad", error))),
    facts([
      ["Role", part],
      ["Term", store && store.term.toLocaleString()],
      ["Lag", store && `${lag.toLocaleString()} entries`],
      ["Disk", store && `${(store.syncSecondsP99 * 1000).toFixed(1)} ms per write (99th percentile)`],
      ["Store", store && storeSize(store)],
      ["Version", version],
      ["Kernel", kernel],
      ["Certificates", ends.length > 0 && h("ul", null, ends)],
    ]),
  );
}

/** @param {Masters.Store} store */
const storeSize = ({ sizeBytes, quotaBytes }) =>
  quotaBytes > 0 ? meter("Store", sizeBytes, quotaBytes, `${bytes(sizeBytes)} of ${bytes(quotaBytes)}`) : bytes(sizeBytes);

/** @param {import("../view/app.js").App} app */
function backup(app) {
  const { value, error } = app.cluster.document("backup", LIFETIME_MS, async () => {
    /** @type {K8s.ConfigMap} */
    const { data } = await app.api.json(pathOf(CONFIG_MAPS, "kube-system", "last-backup"));
    return data?.finished ?? "";
  });
  const none = error?.code === 404 || value === "" ? badge("busy", "No backup exists. Create one with forestay backup --to DIRECTORY.") : problem(error);
  return section("Last backup", value ? h("p", null, since(value), " ago") : none);
}
