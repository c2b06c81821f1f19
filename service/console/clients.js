// The clients view: the busiest clients and keys, the connections and the watches of all members.

import { activity, end } from "./api.js";
import { fromJson, fromText } from "./bytes.js";
import { button, card, empty, h, muted, name, pageHeader, switcher, table, text, twoLines, update } from "./dom.js";
import { compact, count, duration, size } from "./format.js";
import { describeRange, isAdmin } from "./rights.js";
import { act, filterForm, href, missingNotice, refreshing } from "./view.js";

/** @typedef {import("./api.js").Activity} Activity */
/** @typedef {import("./dom.js").Column<Activity>} Column */

const kParts = /** @type {const} */ (["top", "connections", "watches"]);
const kSorts = {
  top: ["requests", "bytes"],
  connections: ["requests", "bytes", "watches", "age"],
  watches: ["requests", "bytes", "lag", "age"],
};

/** @param {(string | false | null)[]} parts */
const listed = (...parts) => text(parts.filter(Boolean).join(", "));

/** @param {string} word */
const capitalized = (word) => word[0].toUpperCase() + word.slice(1);

/** @param {Activity} row */
function clientOf({ user, host, address, name: program, pid, protocol, member }) {
  const target = href("clients", { show: "connections", user: fromText(user ?? ""), host: fromText(host) });
  const link = h("a", { href: target }, text(user ? `${user} at ${address ?? host}` : (address ?? host)));
  return twoLines(link, listed(program, pid !== null && `pid ${pid}`, protocol, member && `on ${member}`));
}

/** @param {Activity} row */
function subjectOf({ kind, key: start, key_bytes, end: bound, ranges = 1 }) {
  const key = fromJson(start);
  const isCut = key.length < key_bytes;
  const rest = [isCut && muted("…"), ranges > 1 && muted(` and ${count(ranges - 1)} more`)];
  if (kind === "range" && bound !== undefined) {
    return h("span", "", describeRange({ from: key, end: bound === null ? null : fromJson(bound) }, "keys"), ...rest);
  }
  const view = kind === "group" ? "groups" : kind === "lock" || kind === "election" ? "locks" : "keys";
  const target = href(view, kind === "key" && !isCut ? { key } : { prefix: key });
  const label = kind !== "key" && key !== "" && muted(kind === "range" ? "keys from " : `${kind} `);
  return h("span", "", label, h("a", { href: target }, key ? name(key) : "all keys"), ...rest);
}

/** @param {string} label @param {keyof Activity["rates"]} rate @returns {Column} */
const rateColumn = (label, rate) => ({ label, class: "number", cell: ({ rates }) => compact(rates[rate]) });

/** @type {Record<string, Column>} */
const kColumns = {
  client: { label: "Client", cell: clientOf },
  subject: { label: "Key", class: "wide", cell: subjectOf },
  requests: rateColumn("Requests/s", "requests"),
  reads: rateColumn("Reads/s", "reads"),
  writes: rateColumn("Writes/s", "writes"),
  refused: rateColumn("Refused/s", "refused"),
  events: rateColumn("Events/s", "events"),
  bytes: { label: "Data/s", class: "number", cell: ({ rates }) => size(rates.read_bytes + rates.written_bytes) },
  watches: { label: "Watches", class: "number", cell: (row) => count(row.watches) },
  lag: { label: "Revisions behind", class: "number", cell: (row) => count(row.lag) },
  age: { label: "Age", class: "number", cell: (row) => duration(row.age_ms) },
};

/** @param {Activity[]} rows @param {string} names of kColumns @param {Column[]} more */
function rowsOf(rows, names, ...more) {
  const columns = [...names.split(" ").map((column) => kColumns[column]), ...more];
  return table(rows, (row) => row.id ?? JSON.stringify([row.user, row.host, row.kind, row.key]), columns);
}

/** @param {"connections" | "watches"} kind @param {Activity} row */
function askToClose(kind, row) {
  const isWatch = kind === "watches";
  const effect = isWatch
    ? "Its client gets the error permissionDenied, and does not resume the watch."
    : "Its client may come back at once. To slow it down, set max-user-rate or max-host-rate in Settings.";
  const advice = h("p", "muted", effect);
  const close = () => end(kind, row.id).then(() => "Closed");
  const noun = isWatch ? "watch" : "connection";
  const title = `Close this ${noun}?`;
  return act(title, `Close ${noun}`, close, clientOf(row), isWatch && subjectOf(row), advice);
}

/** @type {import("./view.js").View} */
export function clientsView({ show, user, host, sort }, signal) {
  const kind = kParts.find((part) => part === show) ?? "top";
  const order = kSorts[kind].find((other) => other === sort) ?? "requests";
  const body = h("div", "stack");
  const load = async () => {
    const answer = await activity(kind, { user, host, sort: order }, signal);
    const gap = missingNotice(answer.missing);
    if (kind === "top") {
      /** @param {string} title @param {Activity[]} rows @param {string} subject */
      const part = (title, rows, subject) =>
        card(title, rows.length > 0 ? rowsOf(rows, `${subject} requests reads writes refused bytes`) : empty("Idle"));
      const flows = part("Clients on keys", answer.flows, "client subject");
      return update(body, gap, part("Clients", answer.clients, "client"), part("Keys", answer.keys, "subject"), flows);
    }
    const rows = answer[kind];
    /** @param {Activity} row */
    const cell = (row) => isAdmin() && button("Close", () => askToClose(kind, row).then(now), "quiet danger");
    const names = kind === "watches" ? "client subject events bytes lag age" : "client requests bytes watches age";
    const shown = rows.length > 0 ? rowsOf(rows, names, { label: "Action", class: "action", cell }) : empty("None");
    const cut = `The first ${count(rows.length)} of ${count(answer.total)}. Filter or sort to see others.`;
    update(body, gap, h("section", "card", shown, answer.total > rows.length && h("footer", "muted", cut)));
  };
  const { problem, now } = refreshing(signal, load, { body });

  /** @param {string} label @param {string} part @param {string | undefined} by @param {boolean} current */
  const link = (label, part, by, current) => {
    return { label, href: href("clients", { show: part, user, host, sort: by }), current };
  };
  const parts = switcher("Part", kParts.map((part) => link(capitalized(part), part, undefined, part === kind)));
  const sorts = switcher("Order", kSorts[kind].map((by) => link(`By ${by}`, kind, by, by === order)));
  const filter = filterForm("clients", { show, user, host, sort }, { user: "User", host: "IP address" });
  const header = pageHeader(isAdmin() ? "Clients" : "Your clients", filter);
  return { element: h("div", "stack clients", header, h("div", "row spread", parts, sorts), problem, body) };
}
