// The jobs view: all jobs, those in trouble first, and the latest runs of one.

import { getNamed, listNamed } from "./api.js";
import { fromJson } from "./bytes.js";
import { badge, card, empty, h, muted, name, pageHeader, table, text, twoLines, update } from "./dom.js";
import { count, duration, exactDuration, plural, timestamp } from "./format.js";
import { isAdmin, listableLocks } from "./rights.js";
import { Pages, chained, filterForm, href, refreshing } from "./view.js";

/** @typedef {import("./api.js").Job} Job */

const kJobsMin = 1000;

/** @type {import("./view.js").View} */
export function jobsView({ job, prefix = "" }, signal) {
  return { element: job ? detail(job, signal) : overview(prefix, signal) };
}

/** @param {Job} job */
export const isInTrouble = (job) => job.failed || job.overdue || Boolean(job.undone?.length);

/** @param {Job} job */
export function jobCondition(job) {
  const { failed, overdue, running, undone = [] } = job;
  const badges = [failed && badge("bad", "Failed"), overdue && badge("bad", "Overdue"),
    undone.length > 0 && badge("warn", `${plural(undone.length, "run")} undone`)];
  return h("span", "row", ...badges, running ? badge("good", "Running") : !isInTrouble(job) && muted("Idle"));
}

/**
 * When and why the last attempt at each run has failed.
 * @param {import("./api.js").Run[]} runs
 */
export function undoneRuns(runs = []) {
  const items = runs.map(({ id, outcome, ended, reason }) =>
    h("li", "row", name(fromJson(id)), muted(outcome), timestamp(ended), reason && text(reason)),
  );
  return runs.length > 0 && h("ul", "runs", ...items);
}

/** @param {string} prefix @param {AbortSignal} signal */
function overview(prefix, signal) {
  const body = h("div");
  const listable = () => listableLocks(prefix);
  const pages = new Pages(chained(listable, kJobsMin, (range, cursor) => listNamed("jobs", range, cursor, signal)));
  /** @param {string} job */
  const link = (job) => h("a", { href: href("jobs", { job }) }, name(job));
  const load = async () => {
    const jobs = await pages.load();
    jobs.sort((a, b) => Number(isInTrouble(b)) - Number(isInTrouble(a)));
    const scope = isAdmin() ? prefix && "with this prefix" : "among the prefixes and names that you may lock";
    const rows = table(jobs, (job) => fromJson(job.name), [
      { label: "Name", cell: (job) => link(fromJson(job.name)) },
      { label: "State", cell: jobCondition },
      { label: "Undone runs", cell: (job) => undoneRuns(job.undone) },
      { label: "Last done", cell: (job) => timestamp(job.last_done) ?? muted("never") },
      { label: "Expected every", cell: (job) => job.expect_every_ms !== null && exactDuration(job.expect_every_ms) },
    ]);
    update(body, jobs.length > 0 ? rows : empty("No job has been called", scope), pages.footer(now));
  };
  const { problem, now } = refreshing(signal, load, { body });
  const header = pageHeader("Jobs", filterForm("jobs", { prefix }, { prefix: "Name prefix" }));
  return h("div", "stack", header, problem, h("section", "card", body));
}

/** @param {string} id @param {AbortSignal} signal */
function detail(id, signal) {
  const body = h("div", "stack");
  /** @param {import("./api.js").Run} run */
  const result = ({ outcome, reason }) => {
    const tone = outcome === "done" ? "good" : outcome === "failed" || outcome === "lost" ? "bad" : "warn";
    return twoLines(badge(tone, outcome), reason && text(reason));
  };
  /** @param {import("./api.js").Run} run */
  const took = ({ started, ended }) => started && ended && duration(Date.parse(ended) - Date.parse(started));
  const pages = new Pages(async (cursor) => {
    const page = await getNamed("jobs", id, signal, { cursor });
    return { items: page ? [page] : [], cursor: page?.cursor ?? null };
  });
  const load = async () => {
    const parts = await pages.load();
    const [job] = parts;
    if (!job) return update(body, empty("There is no such job", name(id)));
    const rows = table(parts.flatMap(({ runs }) => runs), (run) => run.key, [
      { label: "Run", cell: (run) => name(fromJson(run.id)) },
      { label: "Outcome", cell: result },
      { label: "Attempts", class: "number", cell: (run) => count(run.attempts) },
      { label: "Started, ended", cell: (run) => twoLines(timestamp(run.started), timestamp(run.ended)) },
      { label: "Duration", class: "number", cell: took },
      { label: "Host", cell: ({ host, pid }) => twoLines(host && text(host), pid ? `pid ${pid}` : "") },
    ]);
    const older = job.older_ids ? `, and ${plural(job.older_ids, "older id")}` : "";
    const size = muted(plural(job.run_count, "run") + older);
    const title = h("div", "row", h("h2", "", name(id)), size, jobCondition(job));
    update(body, title, card("Latest runs", rows, pages.footer(now)));
  };
  const { problem, now } = refreshing(signal, load, { body });
  const callers = h("a", { href: href("locks", { lock: id }) }, "Callers");
  return h("div", "stack group", pageHeader("Job", callers, h("a", { href: href("jobs") }, "All jobs")), problem, body);
}
