// The past holders of a lock or an election, and how each hold ended.

import { lockHistory } from "./api.js";
import { fromJson } from "./bytes.js";
import { badge, card, empty, h, table, text, update } from "./dom.js";
import { count, timestamp } from "./format.js";
import { processLink } from "./sessions.js";
import { preview } from "./value.js";
import { Pages, chained, refreshing } from "./view.js";

const kHoldsMin = 20;

/** @param {"locks" | "elections"} kind @param {import("./bytes.js").Bytes} name @param {AbortSignal} signal */
export function pastHolds(kind, name, signal) {
  const body = h("div");
  /** @type {string | null} */
  let since = null;
  let unlisted = 0;
  const pages = new Pages(chained(() => [name], kHoldsMin, async (_, cursor) => {
    const page = await lockHistory(kind, name, cursor, signal);
    since = page.history_since;
    unlisted = page.unlisted + (cursor === null ? 0 : unlisted);
    return { items: page.holds, cursor: page.cursor };
  }));
  const load = async () => {
    const holds = await pages.load();
    const rows = table(holds, (hold) => String(hold.token), [
      { label: "Session", cell: (hold) => h("span", "", processLink(hold, hold.session), " ", published(hold)) },
      { label: "User", cell: (hold) => hold.user && text(hold.user) },
      { label: "Fencing token", cell: (hold) => h("span", "mono", String(hold.token)) },
      { label: "Since", cell: (hold) => timestamp(hold.since) },
      { label: "Ended", cell: (hold) => timestamp(hold.ended) },
      { label: "Cause", cell: ({ cause }) => badge(cause === "released" ? "plain" : "warn", cause) },
      { label: "By", cell: (hold) => hold.by && text(hold.by) },
    ]);
    const gap = unlisted > 0 && ` Not shown: ${count(unlisted)} grants and ends beyond the 32 oldest holders.`;
    const start = timestamp(since) ?? "the cluster's start";
    const reach = h("footer", "muted", "The history reaches back to ", start, ".", gap);
    update(body, holds.length > 0 ? rows : empty("None"), pages.footer(now), reach);
  };
  const { problem, now } = refreshing(signal, load, { body });
  return card(kind === "locks" ? "Past holders" : "Past leaders", problem, body);
}

/** @param {import("./api.js").PastHold} hold */
const published = ({ value }) => value && preview(fromJson(value));
