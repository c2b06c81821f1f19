"""Judges leases: none expires before its TTL after the last acknowledged renewal, and each expires eventually.

A lease that was alive when an outage of the quorum began has its TTL again afterwards, so a holder that keeps
renewing keeps it.
"""

from __future__ import annotations

from collections import defaultdict

from judges.history import Finding, History, Operation

# Seconds. Generous, because time in which faults keep the cluster from committing does not count.
OVERDUE = 40.0
OUTAGE_MIN = 2.0  # a longer outage is followed by a grace period
GRACE_MAX = 10.0


def judge(history: History, fastest_clock: float = 1.0) -> list[Finding]:
    """`fastest_clock`: how much faster than real time a member's clock may run."""
    renewals: dict[int, list[Operation]] = defaultdict(list)
    for operation in history.named("grant"):
        if operation.ok:
            renewals[operation.answer["lease"]].append(operation)
    for operation in history.named("renew"):
        renewals[operation.call["lease"]].append(operation)
    reads: dict[str, list[Operation]] = defaultdict(list)
    for operation in history.named("read"):
        if operation.ok and "key" in operation.call:
            reads[operation.call["key"]].append(operation)
    findings = []
    for write in history.named("write"):
        if "lease" in write.call:
            (key,) = write.call["put"]
            findings += judge_lease(write, renewals[write.call["lease"]], reads[key], history.outages, fastest_clock)
    return findings


def judge_lease(write: Operation, renewals: list[Operation], reads: list[Operation],
                outages: list[tuple[float, float]], fastest_clock: float) -> list[Finding]:
    acknowledged = [renewal for renewal in renewals if renewal.ok]
    last = max(acknowledged, key=lambda renewal: renewal.start)
    # The TTL counts from when the renewal was received, which is after it was sent.
    ttl = last.answer.get("ttl_ms", last.call.get("ttl_ms", 0)) / 1e3
    due = last.start + ttl / fastest_clock
    earliest_end = max([due, *(end + min(ttl, GRACE_MAX) / fastest_clock for begin, end in outages
                               if begin < due and last.start < end and end - begin > OUTAGE_MIN)])
    gone = [read for read in reads if read.answer["records"][read.call["key"]] is None]
    gone += [call for call in (write, *renewals) if call.answer.get("error") == "leaseNotFound"]
    if gone:
        first = min(gone, key=lambda operation: operation.answered)
        if first.answered < earliest_end:
            limit = "TTL" if first.answered < due else "grace period after an outage"
            return [Finding(f"{first.id} found the lease of {last.id} ended, at least "
                            f"{earliest_end - first.answered:.3f} s before its {limit} was over",
                            [last, write, first])]
        return []
    if not write.ok:  # there may be no key that shows when the lease ends
        return []
    renewed = max(renewal.end if renewal.ok else renewal.start for renewal in renewals)
    if reads and reads[-1].start > renewed + OVERDUE:
        return [Finding(f"{reads[-1].id} still found the key of a lease that nobody had renewed for "
                        f"{reads[-1].start - renewed:.0f} s", [last, write, reads[-1]])]
    return [Finding(f"nobody saw the lease of {last.id} end", [last, write], undecided=True)]
