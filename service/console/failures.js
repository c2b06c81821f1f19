// The notices on the first page about jobs and shards that fail, which the members' health does not show.

import { listNamed } from "./api.js";
import { fromJson } from "./bytes.js";
import { h, name, notice, update } from "./dom.js";
import { plural } from "./format.js";
import { groupCondition } from "./groups.js";
import { isInTrouble, jobCondition, undoneRuns } from "./jobs.js";
import { listableLocks } from "./rights.js";
import { chained, href, refreshing } from "./view.js";

/** @typedef {import("./api.js").Listed} Listed */
/** @typedef {import("./dom.js").Child} Child */

const kRefreshMs = 10_000;
const kNamesShown = 5;
const kRunsShown = 3;

/** @param {AbortSignal} signal */
export function failures(signal) {
  const body = h("div", "stack failures");
  const load = async () => {
    const jobs = await noticeOf("jobs", isInTrouble, jobSummary, signal);
    const groups = await noticeOf("groups", hasIdleShards, groupCondition, signal);
    update(body, jobs, groups);
  };
  return [refreshing(signal, load, { everyMs: kRefreshMs }).problem, body];
}

/** @param {Listed["groups"]} group */
const hasIdleShards = ({ failing = 0, hung = 0, unowned }) => failing + hung + unowned > 0;

/** @param {number} hidden @param {string} noun @param {string} address */
function rest(hidden, noun, address) {
  return hidden > 0 && h("p", "", h("a", { href: address }, plural(hidden, `more ${noun}`)));
}

/** @param {Listed["jobs"]} job */
function jobSummary(job) {
  const { undone = [] } = job;
  const more = rest(undone.length - kRunsShown, "run", href("jobs", { job: fromJson(job.name) }));
  return [jobCondition(job), undoneRuns(undone.slice(0, kRunsShown)), more];
}

/**
 * @template {"jobs" | "groups"} K
 * @param {K} kind @param {(item: Listed[K]) => boolean} fails @param {(item: Listed[K]) => Child | Child[]} condition
 * @param {AbortSignal} signal
 */
async function noticeOf(kind, fails, condition, signal) {
  const listAll = chained(() => listableLocks(""), Infinity, (range, cursor) => listNamed(kind, range, cursor, signal));
  const failed = (await listAll(null)).items.filter(fails);
  const noun = kind === "jobs" ? "job" : "group";
  const rows = failed.slice(0, kNamesShown).map((item) => {
    const id = fromJson(item.name);
    return h("p", "row", h("a", { href: href(kind, { [noun]: id }) }, name(id)), ...[condition(item)].flat());
  });
  const more = rest(failed.length - kNamesShown, noun, href(kind));
  return failed.length > 0 && notice("bad", `${plural(failed.length, noun)} in trouble`, ...rows, more);
}
