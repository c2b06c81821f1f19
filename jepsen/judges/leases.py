"""Judges leases: none expires before its TTL after the last acknowledged renewal, and each expires eventually."""

from __future__ import annotations

from collections import defaultdict

from judges.history import Finding, History, Operation

# Seconds. Generous, because each new leader restarts the TTL of a lease that is no longer renewed.
OVERDUE = 40.0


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
            findings += judge_lease(write, renewals[write.call["lease"]], reads[key], fastest_clock)
    return findings


def judge_lease(write: Operation, renewals: list[Operation], reads: list[Operation],
                fastest_clock: float) -> list[Finding]:
    acknowledged = [renewal for renewal in renewals if renewal.ok]
    last = max(acknowledged, key=lambda renewal: renewal.start)
    # The TTL counts from when the renewal was received, which is after it was sent.
    earliest_end = last.start + last.answer.get("ttl_ms", last.call.get("ttl_ms", 0)) / 1e3 / fastest_clock
    gone = [read for read in reads if read.answer["records"][read.call["key"]] is None]
    gone += [call for call in (write, *renewals) if call.answer.get("error") == "leaseNotFound"]
    if gone:
        first = min(gone, key=lambda operation: operation.answered)
        if first.answered < earliest_end:
            return [Finding(f"{first.id} found the lease of {last.id} ended, at least "
                            f"{earliest_end - first.answered:.3f} s before its TTL was over", [last, write, first])]
        return []
    if not write.ok:  # there may be no key that shows when the lease ends
        return []
    renewed = max(renewal.end if renewal.ok else renewal.start for renewal in renewals)
    if reads and reads[-1].start > renewed + OVERDUE:
        return [Finding(f"{reads[-1].id} still found the key of a lease that nobody had renewed for "
                        f"{reads[-1].start - renewed:.0f} s", [last, write, reads[-1]])]
    return [Finding(f"nobody saw the lease of {last.id} end", [last, write], undecided=True)]
