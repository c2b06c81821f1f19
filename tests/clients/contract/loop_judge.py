"""The verdict on the loops of a History, by the rules of client/docs/contract.md and groups.md."""

import itertools

from .history import MOVE_SECONDS_MAX, MOVE_SECONDS_MIN, NEVER, RIVAL, TIMEOUT, whole_copy
from .judge import FIRST_GRANT, GRACE_SECONDS_MAX, HANDOVER, HARMLESS, LETTING_GO, NOTICE, break_notice

# libcoord runs these on its I/O thread. It promises only that the work is signalled before the session expires.
STALLING = "blocks-watch", "blocks-stop"
# In TTLs. The cluster waits for broken work until its session expires, whose last renewal may precede the break.
BREAK_WAIT_MIN = 0.75


def judge_loops(history):
    """Returns (name, text) for each violation."""
    findings = []
    for name in sorted({loop.name for loop in history.loops}):
        loops = [loop for loop in history.loops if loop.name == name]
        safe, live = ([whole], [fresh]) if loops[0].kind == "view" else ([one_run], [undisturbed, run_again, reported])
        for half, rules in ("unsafe", safe), ("not live", [*live, failing_shards_move, nested, loops_end_rightly]):
            findings += [(name, f"{half}: {text}") for rule in rules for text in rule(history, loops)]
    return list(dict.fromkeys(findings))


def runs_by_shard(loops):
    runs = sorted((run for loop in loops for run in loop.runs), key=lambda run: run["granted"])
    return [[run for run in runs if run.shard == shard] for shard in range(loops[0].shards)]


def is_broken(run):
    target = run.loop.details.get("breaking")
    return target == f"{run.shard} {run.token}" or (target == "all" and run["granted"] < run.loop["breaking"])


def notice_due(history, run):
    return run.loop["broken"] + (history.ttl if run.loop.code in STALLING else break_notice(history))


def is_cut_off(history):
    return history.unreachable_until - history.began > HARMLESS * history.ttl


def may_be_lost(history, run):
    """Whether its session may have expired."""
    return run.loop.code in STALLING or (is_cut_off(history) and run["granted"] < history.unreachable_until)


def kept_failing(run, at):
    """Whether its grant had failed for so long by then that it may move."""
    failures = [each["failed"] for each in run.loop.runs
                if (each.shard, each.token) == (run.shard, run.token) and each["failed"] <= at]
    return len(failures) > 1 and at >= failures[0] + MOVE_SECONDS_MIN


def one_run(history, loops):
    for runs in runs_by_shard(loops):
        for first, second in itertools.combinations(runs, 2):
            repeats = first.loop is second.loop and first.loop.kind == "join" and "failed" in first
            if first.token > second.token or (first.token == second.token and not repeats):
                yield f"the token of shard {first.shard} did not grow"
            stopped, limit = first.until, second["granted"]
            if first.loop is not second.loop:
                outwaited = is_broken(first) and limit > first.loop["breaking"] + BREAK_WAIT_MIN * history.ttl
                if first.loop.code == "hangs" and (outwaited or may_be_lost(history, first)):
                    stopped = min(stopped, first["signalled"])  # a client can do no more
                if "worked" in first and stopped < NEVER:  # it may have waited for its inner release since then
                    stopped = first["worked"]
                if first["granted"] < history.paused_until and first.client != RIVAL:
                    limit = max(limit, history.paused_until + NOTICE * history.ttl)
            if stopped > limit:
                yield f"shard {first.shard} ran twice at once"


def undisturbed(history, loops):
    if "settled" not in loops[0]:
        yield "the shards were never shared evenly"
    for run in (run for loop in loops for run in loop.runs if loop.client != RIVAL):
        at = min(run["signalled"], run["stopped"] if "failed" not in run else NEVER)
        lost = may_be_lost(history, run) and at > history.began + HARMLESS * history.ttl
        if loops[0]["settled"] < at < min(run.loop["end"], run.loop["killed"]) and not lost and not is_broken(run):
            if not kept_failing(run, at):
                yield f"shard {run.shard} was interrupted needlessly"
        if is_broken(run) and min(run["signalled"], run.until) > max(run["granted"], notice_due(history, run)):
            yield f"the break of shard {run.shard} was signalled too late"


def run_again(history, loops):
    for runs in runs_by_shard(loops):
        for run, successor in zip(runs, [*runs[1:], None]):
            if not loops[0]["settled"] < min(run.until, run.loop["end"]) < NEVER:
                continue
            if successor is None or run.until == NEVER:
                yield f"shard {run.shard} never ran again"
                continue
            start, wait = successor["granted"], 0
            must_wait = run.loop.return_within and not kept_failing(run, start)
            if must_wait and successor.loop.worker_id != run.loop.worker_id:
                wait = run.loop.return_within
                if any(loop.worker_id == run.loop.worker_id and loop["asked"] < start < min(loop["end"], loop["killed"])
                       for loop in loops):
                    yield f"shard {run.shard} moved to another id"
                elif start < run.until + wait:
                    yield f"shard {run.shard} did not wait for its worker"
            due = max(successor_due(history, loops, run) + wait, successor.loop["asked"] + FIRST_GRANT * history.ttl)
            if (late := start - due) > 0:
                yield f"shard {run.shard} ran again {late:.1f} s too late"


def successor_due(history, loops, run):
    if is_broken(run) and run.loop.code in ("plain", "hangs") and not history.lagging_until:
        # After a kill, a worker may let go of all its shards at once.
        return max(each.until for each in run.loop.runs if is_broken(each)) + LETTING_GO * history.ttl
    ready = max(run.until, history.unreachable_until, history.lagging_until)
    if "failed" in run and run.loop.kind == "join":  # its handler may block, and its pauses have doubled meanwhile
        ready = max(ready, 2 * history.misbehaved_until - history.began)
    if (run.client, run.loop.code) == ("libcoord", "blocks-log"):  # the thread that logs also starts the work
        ready = max(ready, history.misbehaved_until)
    # From these times on, a session is left to expire.
    abandoned = [loop["killed"] for loop in loops if "killed" in loop]
    if is_cut_off(history) or run.loop["end"] < history.unreachable_until and "closed" in run.loop:
        abandoned.append(history.unreachable_until)
    if loops[0].code in STALLING:
        abandoned.append(history.misbehaved_until)
    expiry = max(abandoned, default=-NEVER) + history.ttl + min(history.ttl, GRACE_SECONDS_MAX)
    return max(expiry, ready + (FIRST_GRANT if run.client == RIVAL else HANDOVER) * history.ttl)


def failing_shards_move(history, loops):
    for shard in sorted({run.shard for run in loops[0].runs if "failed" in run and "sick" in loops[0]}):
        if loops[0].moved_at(shard, loops) > history.began + MOVE_SECONDS_MAX:
            yield f"shard {shard} stayed where it fails"


def nested(history, loops):
    loop = loops[0]
    if loop.code.startswith("nests") and not any("entered" in run for run in loop.runs):
        yield "the inner work never ran"
    elif "unnested" in loop and "breaking" not in loop:
        if not 0 < loop.runs[0]["entered"] - loop["unnested"] <= (NOTICE + FIRST_GRANT) * history.ttl:
            yield "the inner work did not start again after its break"


def reported(_, loops):
    failed = [run for loop in loops for run in loop.runs if "failed" in run and loop.worker_id]
    if any("reported" not in run and run.loop["end"] == run.loop["breaking"] == NEVER for run in failed):
        yield "a failure did not reach the handler"
    if "shown" in loops[0] and not (failed and loops[0].details["shown"] == f"{failed[0].shard} failing"):
        yield "the group did not show just the failing shard"


def loops_end_rightly(_, loops):
    for loop in loops:
        ended = min(loop["ended"], loop["closed"])
        if ended < min(loop["end"], loop["killed"]):
            yield "the loop gave up"
        if ("end" in loop and ended == NEVER) or ("exit" in loop and "closed" not in loop):
            yield "the loop or its process did not end"


def whole(_, loops):
    copies = loops[0].copies
    if any(copy.items != whole_copy(copy.number) for copy in copies):
        yield "a copy was not of one revision"
    if any(new.revision < old.revision or new.number < old.number for old, new in itertools.pairwise(copies)):
        yield "the view went back"


def fresh(history, loops):
    view, limit = loops[0], (TIMEOUT + HANDOVER) * history.ttl  # it notices the fault, and finds the quorum
    for number, at in enumerate(view.writes):
        if view.caught_up(number) > max(at, history.began, history.unreachable_until) + limit:
            yield "the view did not catch up in time"
    if not history.paused_until and history.unreachable_until > history.began + limit:
        if all(copy.current for copy in view.copies if copy.at < history.began + limit):
            yield "the view counted as current while it was cut off"
