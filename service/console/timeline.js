// The cluster's recent events, newest first: leaders, lost members, disks, certificates and settings.

import { clusterEvents } from "./api.js";
import { badge, button, empty, h, text, update } from "./dom.js";
import { timestamp } from "./format.js";
import { refreshing } from "./view.js";

const kEventsMax = 1000;
const kEventsAdded = 50;

/** @param {import("./api.js").ClusterEvent} event */
function item({ time, kind, warning, text: sentence }) {
  const label = h("span", "", badge(warning ? "warn" : "plain", kind));
  return h("li", { "data-id": `${time} ${kind}` }, timestamp(time), label, text(sentence));
}

/**
 * The content of a card.
 * @param {number} limit how many it shows at first @param {AbortSignal} signal
 */
export function timeline(limit, signal) {
  const body = h("div");
  const grow = () => {
    limit = Math.min(limit + kEventsAdded, kEventsMax);
    now();
  };
  const load = async () => {
    const { events, more, missing } = await clusterEvents(limit, signal);
    const silent = missing.map(({ name }) => name).join(", ");
    const gap = silent && text(`No answer from ${silent}, so events may be missing.`);
    const older = more && limit < kEventsMax && button("Show more", grow, "quiet");
    const list = events.length > 0 ? h("ol", "timeline", ...events.map(item)) : empty("No events");
    update(body, list, (older || gap) && h("footer", "row muted", older, gap));
  };
  const { problem, now } = refreshing(signal, load, { body });
  return [problem, body];
}
