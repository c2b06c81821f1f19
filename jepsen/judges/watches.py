"""Judges watches: every change once, in order, up to the revision that the watch reports having reached."""

from __future__ import annotations

from bisect import bisect_left

from judges.history import Finding, History, Json, Operation

Change = tuple[int, str]  # revision, key

# This client always reaches every member. So while the cluster is serving, its watch must receive each change within
# a few seconds, even if the member that it was connected to is cut off.
OUTSIDE = "outside"
SILENCE = 5


def judge(history: History) -> list[Finding]:
    findings: list[Finding] = []
    watches = list(history.named("watch"))
    if not watches:
        return [Finding("nobody watched", undecided=True)]
    writes = list(history.named("write"))
    writers = {(key, value): write for write in writes for key, value in write.call["put"].items()
               if value is not None}
    # Every change that an acknowledged write or any watch reports, with the operation that reported it.
    changes: dict[Change, tuple[str | None, Operation]] = {}
    for write in writes:
        if write.ok and write.answer["succeeded"]:
            for key, value in write.call["put"].items():
                if value is not None or write.answer["before"][key] is not None:
                    changes[write.answer["revision"], key] = (value, write)
    for watch in watches:
        for event in events_of(watch):
            change, value = (event["revision"], event["key"]), event["value"]
            known, reporter = changes.setdefault(change, (value, watch))
            if known != value:
                findings.append(Finding(f"{watch.id} saw that {change[1]} became {value} at revision "
                                        f"{change[0]}; {reporter.id} says {known}", [watch, reporter]))
            write_ = writers.get((change[1], value))
            if value is not None and (write_ is None or write_.outcome == "notApplied"):
                findings.append(Finding(f"{watch.id} received a change of {change[1]} that was never made: "
                                        f"{value}", [watch] + ([write_] if write_ is not None else [])))
    for watch in watches:
        findings += judge_watch(watch, changes)
        if watch.client == OUTSIDE:
            findings += judge_silence(watch, [write for write in writes if write.ok and write.answer["succeeded"]])
    return findings


def judge_silence(watch: Operation, writes: list[Operation]) -> list[Finding]:
    """Looks for seconds in a row in which writes were acknowledged, and the watch lacked an earlier one."""
    served = {int(write.answered) for write in writes}
    arrivals: list[tuple[int, float]] = []  # the revisions that it reached, and when
    for update in watch.observed:
        if not arrivals or update["revision"] > arrivals[-1][0]:
            arrivals.append((update["revision"], update["at"]))
    for write in writes:
        place = bisect_left(arrivals, (write.answer["revision"], 0.0))
        arrived = arrivals[place][1] if place < len(arrivals) else watch.answered
        first = int(write.answered) + 1
        silent = 0
        for second in range(first, int(min(arrived, first + 3600))):
            silent = silent + 1 if second in served else 0
            if silent > SILENCE:
                return [Finding(f"{watch.id} did not receive {write.id} for {arrived - write.answered:.1f} s, while "
                                f"the cluster served others", [watch, write])]
    return []


def events_of(watch: Operation) -> list[Json]:
    return [event for update in watch.observed for event in update["events"]]


def judge_watch(watch: Operation, changes: dict[Change, tuple[str | None, Operation]]) -> list[Finding]:
    seen: set[Change] = set()
    reached = 0  # everything up to this revision has been delivered
    newest = 0
    for update in watch.observed:
        for event in update["events"]:
            change = (event["revision"], event["key"])
            if change in seen:
                return [Finding(f"{watch.id} received {change[1]} at revision {change[0]} twice", [watch])]
            if change[0] <= reached or change[0] < newest:
                return [Finding(f"{watch.id} received revision {change[0]} after it had reached "
                                f"{max(reached, newest)}", [watch])]
            seen.add(change)
            newest = change[0]
        if not update["partial"]:
            reached = max(reached, update["revision"])
    missing = sorted(change for change in changes if change[0] <= reached and change not in seen)
    if missing:
        revision, key = missing[0]
        reporter = changes[missing[0]][1]
        return [Finding(f"{watch.id} reached revision {reached} without {len(missing)} changes; the first is of "
                        f"{key} at revision {revision}, which {reporter.id} reports", [watch, reporter])]
    if watch.outcome != "ok":
        return [Finding(f"{watch.id} ended: {watch.answer.get('message', 'its client is gone')}", [watch])]
    if reached < watch.answer["wanted"]:
        return [Finding(f"{watch.id} stalled at revision {reached}: {watch.answer['wanted']} was there 30 s "
                        f"before it gave up", [watch])]
    return []
