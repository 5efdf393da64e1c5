// Events on a time line, with what was changed beside them.

import { CONFIG_MAPS, DAEMON_SETS, DEPLOYMENTS, EVENTS, REPLICA_SETS, SERVICES, STATEFUL_SETS } from "../api/resources.js";
import { EventType } from "../api/status.js";
import { clock } from "../model/time.js";
import { changesOf, histogram, ofChange, ofEvent, rolloutOf } from "../model/timeline.js";
import { h } from "../view/dom.js";
import { badge, count, link, objectLink, since, state, withQuery } from "../view/parts.js";
import { Table, remembered } from "../view/table.js";

/** @typedef {import("../model/timeline.js").Entry} Entry */

/** @type {never[]} The same list each time, so that nothing is computed again. */
const NONE = [];
/** What people change. */
const CHANGED = [DEPLOYMENTS, STATEFUL_SETS, DAEMON_SETS, SERVICES, CONFIG_MAPS];
const HOUR = 3_600_000;
const BARS = 60;
const MOODS = /** @type {const} */ ({ Warning: "bad", Normal: "done", Change: "good" });

/** @param {number} time */
const minuteText = (time) => new Date(time).toLocaleTimeString([], { hour: "2-digit", minute: "2-digit" });

/** @param {import("../view/app.js").App} app */
export function eventsPage(app) {
  let text = app.query.get("find") ?? "";
  let type = app.query.get("type") ?? "";
  /** The chosen minute, as its end. */
  let minute = 0;
  const entries = remembered((/** @type {any[][]} */ ...[events = [], sets = [], history = [], ...objects]) => {
    const changes = objects.flatMap((list, at) => list.flatMap((object) => changesOf(CHANGED[at]?.kind ?? "", object)));
    return [...events.map(ofEvent), ...sets.flatMap(rolloutOf), ...history.map(ofChange), ...changes].sort((a, b) => b.time - a.time);
  });
  const found = remembered((/** @type {any[]} */ ...[entries, text, type]) => {
    const wanted = text.trim().toLowerCase();
    return /** @type {Entry[]} */ (entries).filter((entry) => {
      const words = `${entry.reason} ${entry.kind} ${entry.namespace} ${entry.name} ${entry.text}`;
      return (!type || entry.type === type) && words.toLowerCase().includes(wanted);
    });
  });
  const ofMinute = remembered((/** @type {any[]} */ ...[entries, minute]) =>
    /** @type {Entry[]} */ (entries).filter(({ time }) => time < minute && time >= minute - HOUR / BARS),
  );
  /** @type {import("../view/table.js").Column<Entry>[]} */
  const columns = [
    { title: "Time", style: "short", cell: ({ time }) => since(new Date(time).toISOString()) },
    {
      title: "What",
      style: "what",
      // Narrow screens have no room for the message.
      cell: ({ type, reason, program }) => [badge(MOODS[type], reason), program && h("small", { class: "narrow quiet", title: `with the program ${program}` }, `with ${program}`)],
    },
    { title: "Object", style: "name", cell: ({ kind, namespace, name }) => h("span", { class: "two-lines", title: `${kind} ${name}` }, objectLink(kind, namespace, name, `${kind} ${name}`)) },
    {
      title: "Message",
      style: "wide",
      cell: ({ text, count: times }) => h("span", { class: "two-lines", title: text }, times > 1 && `${times} times: `, text),
    },
    {
      title: "Undo",
      style: "short wide",
      cell: ({ revision, namespace, kind, name }) =>
        revision && h("a", { href: withQuery(link("history", `${revision}`), { namespace }), "aria-label": `Undo change ${revision} of ${kind} ${name}` }, "Undo…"),
    },
  ];
  const table = new Table(app, "Events", columns, ({ key }) => key);
  const choose = (/** @type {number} */ end) => {
    minute = minute === end ? 0 : end;
    app.update();
  };
  return {
    title: "Events",
    view() {
      const events = app.cluster.watch(EVENTS, app.namespace);
      const history = app.cluster.changes({ namespace: app.namespace });
      const hasHistory = !history.error && history.value?.changes.length !== 0;
      const objects = CHANGED.map((resource) => (hasHistory ? NONE : app.cluster.watch(resource, app.namespace).items));
      const sets = app.cluster.watch(REPLICA_SETS, app.namespace).items;
      const all = found(entries(events.items, sets, (hasHistory && history.value?.changes) || NONE, ...objects), text, type);
      const rows = minute ? ofMinute(all, minute) : all;
      return [
        state(events),
        timeline(all, minute, choose),
        h(
          "div",
          { class: "actions" },
          h("label", null, h("span", null, "Find"), h("input", {
            type: "search",
            value: text,
            oninput: (/** @type {{ target: HTMLInputElement }} */ { target }) => {
              text = target.value;
              app.remember({ find: text });
            },
          })),
          h(
            "label",
            null,
            h("span", null, "Show"),
            h(
              "select",
              {
                value: type,
                onchange: (/** @type {{ target: HTMLSelectElement }} */ { target }) => {
                  type = target.value;
                  app.remember({ type });
                },
              },
              h("option", { value: "" }, "Everything"),
              h("option", { value: EventType.Warning }, "Warnings"),
              h("option", { value: "Change" }, "Changes"),
            ),
          ),
          minute > 0 && h("button", { onclick: () => choose(minute) }, `Only ${minuteText(minute - HOUR / BARS)} to ${minuteText(minute)} ×`),
          h("span", { class: "quiet", role: "status" }, count(rows.length, "entry", "entries")),
        ),
        hasHistory && Boolean(history.value?.next) && h("p", { class: "quiet" }, "Earlier changes are in the ", h("a", { href: link("history") }, "history"), "."),
        history.error && h("p", { class: "quiet" }, `Without the history, only the last change by each program is known: ${history.error.message}`),
        table.view(rows),
      ];
    },
  };
}

/**
 * The last hour, minute by minute. A click on one shows what happened then.
 *
 * @param {Entry[]} entries
 * @param {number} chosen
 * @param {(end: number) => void} choose
 */
function timeline(entries, chosen, choose) {
  // Whole minutes, so that the bars stand still.
  const width = HOUR / BARS;
  const end = Math.ceil(clock.now() / width) * width;
  const bars = histogram(entries, end, HOUR, BARS);
  const highest = Math.max(1, ...bars.map(({ Normal, Warning, Change }) => Normal + Warning + Change));
  const total = (/** @type {Entry["type"]} */ type) => bars.reduce((sum, bar) => sum + bar[type], 0);
  const counts = [count(total(EventType.Warning), "warning"), count(total("Change"), "change"), count(total(EventType.Normal), "other event")];
  const label = `In the last hour: ${counts.join(", ")}`;
  return h(
    "figure",
    { class: "timeline" },
    h(
      "svg",
      { viewBox: `0 0 ${BARS * 10} 60`, preserveAspectRatio: "none", role: "img", "aria-label": label },
      bars.map((bar, at) => {
        const until = end - (BARS - 1 - at) * width;
        let below = 60;
        const parts = /** @type {const} */ ([EventType.Normal, "Change", EventType.Warning]).map((type) => {
          // One warning among hundreds of others is still seen.
          const height = bar[type] && Math.max(3, (bar[type] / highest) * 54);
          below -= height;
          return h("rect", { key: type, class: type, x: at * 10 + 1, y: below, width: 8, height });
        });
        const area = h("rect", { class: chosen === until ? "minute chosen" : "minute", x: at * 10, y: 0, width: 10, height: 60 });
        return h("g", { key: `${until}`, onclick: () => choose(until) }, area, parts);
      }),
    ),
    h("figcaption", null, h("span", null, "1 hour ago"), h("span", null, label), h("span", null, "now")),
  );
}
