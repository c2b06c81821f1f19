"""Judges retried increments: each acknowledged one counts once, each refused one never."""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict

from judges.history import Finding, History, Operation, check_order


def judge(history: History) -> list[Finding]:
    increments: dict[str, list[Operation]] = defaultdict(list)
    reads: dict[str, list[Operation]] = defaultdict(list)
    for operation in history.named("increment"):
        increments[operation.call["key"]].append(operation)
    for operation in history.named("read"):
        if operation.ok:
            for key in operation.answer["records"]:
                reads[key].append(operation)
    return [finding for key, calls in sorted(increments.items()) for finding in judge_key(key, calls, reads[key])]


def judge_key(key: str, increments: list[Operation], reads: list[Operation]) -> list[Finding]:
    # The observed counter values, as (revision, 0 for an increment and 1 for a read, number, operation).
    seen = [(call.answer["revision"], 0, call.answer["number"], call) for call in increments if call.ok]
    for read in reads:
        value = (read.answer["records"][key] or {"value": "0"})["value"]
        if not value.isdecimal():
            return [Finding(f"{read.id} saw {key} as \"{value}\", which is not a number", [read])]
        seen.append((read.answer["revision"], 1, int(value), read))
    seen.sort(key=lambda entry: entry[:3])
    findings = [Finding(f"{first[3].id} and {second[3].id} both have revision {first[0]}", [first[3], second[3]])
                for first, second in zip(seen, seen[1:]) if first[:2] == second[:2] == (first[0], 0)]
    findings += check_order([((revision, kind), operation) for revision, kind, _, operation in seen], "revision")
    if not reads:
        findings.append(Finding(f"nobody read {key}", undecided=True))

    open_since = sorted(call.start for call in increments if call.open)
    acknowledged = 0
    unanswered = 0  # how many increments without a response have certainly been counted
    for revision, kind, number, operation in seen:
        acknowledged += kind == 0
        extra = number - acknowledged
        possible = bisect_left(open_since, operation.end)
        if extra < unanswered:
            findings.append(Finding(f"{operation.id} saw {key} at {number} in revision {revision}: at least "
                                    f"{acknowledged + unanswered} increments came before", [operation]))
            break
        if extra > possible:
            findings.append(Finding(
                f"{operation.id} saw {key} at {number} in revision {revision}: {acknowledged} increments were "
                f"acknowledged and at most {possible} more can have been applied", [operation]))
            break
        unanswered = extra
    return findings
