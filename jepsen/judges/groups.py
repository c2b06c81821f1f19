"""Judges a group: one run of the work at a time for each shard, no write with a stale token, and balance at the end.

A `work` lasts from the call of the work function to its return. After the load, all workers stay in the group for a
few seconds, and then each records `settled` with the owners to which it would route some keys. The workers with
one `worker_id` have one share; an empty id is none.
"""

from __future__ import annotations

import zlib
from collections import Counter
from dataclasses import replace

from judges.history import Finding, History, Operation
from judges.holds import Holds

WAKING = 1.0  # seconds after a pause within which a process must have stopped the work that it lost


def judge(history: History) -> list[Finding]:
    findings = [Finding(f"{join.id} gave up: {join.answer['message']}", [join])
                for join in history.named("join") if "error" in join.answer]
    works, writes = list(history.named("work")), list(history.named("write"))
    for name in sorted({work.call["name"] for work in works}):
        runs = [work for work in works if work.call["name"] == name]
        grants = [replace(run, name="lock", outcome="ok", answer=run.call) for run in runs]
        shard = Holds(name, grants + [write for write in writes if name in write.call["put"]])
        shard.judge_guards()
        findings += shard.findings + judge_turns(history, runs)
    return findings


def worked_until(history: History, work: Operation) -> float:
    """The end of the work or, if a pause or a kill kept it from ending, the start of that fault."""
    until = work.answered
    for process, begin, end in reversed(history.client_stops):
        if process == work.id.rpartition(".")[0] and begin <= until <= end + WAKING:
            until = begin
    return until


def judge_turns(history: History, runs: list[Operation]) -> list[Finding]:
    """Each run of a shard's work ends before the one with the next token starts."""
    runs = sorted(runs, key=lambda run: int(run.call["token"]))
    return [Finding(f"{new.call['name']}: {new.id} began with token {new.call['token']}, and {old.id} still worked "
                    f"with token {old.call['token']} {overlap:.3f} s later", [old, new])
            for old, new in zip(runs, runs[1:]) if (overlap := worked_until(history, old) - new.start) > 0]


def require_heir(history: History) -> list[Finding]:
    """The other judges have then seen a shard pass between two processes with one id."""
    holders = {(work.call["name"], work.call["worker_id"], work.client) for work in history.named("work")
               if work.call["worker_id"]}
    if len({(shard, worker_id) for shard, worker_id, _ in holders}) < len(holders):
        return []
    return [Finding("no shard passed between two processes with one id", undecided=True)]


def judge_balance(history: History) -> list[Finding]:
    settled = list(history.named("settled"))
    if not settled:
        return [Finding("no worker stayed until the end", undecided=True)]
    at, shards = settled[0].start, settled[0].call["shards"]
    running = {work.call["name"]: work.call["value"] for work in history.named("work")
               if work.start < at < worked_until(history, work)}
    owners = [running.get(f"g/{shard}") for shard in range(shards)]
    findings = [Finding(f"nobody works on g/{shard} at the end") for shard, owner in enumerate(owners) if not owner]
    shares = {worker.call["value"]: worker.call["worker_id"] or worker.call["value"] for worker in settled}
    counts = Counter(dict.fromkeys(shares.values(), 0))
    counts.update(shares.get(worker, worker) for worker in running.values())
    active = Counter(shares.get(worker, worker) for worker in set(running.values()))
    findings += [Finding(f"{count} workers with the id {share} work at the end") for share, count in active.items()
                 if count > 1]
    if max(counts.values()) - min(counts.values()) > 1:
        findings.append(Finding(f"the workers' counts differ by more than one at the end: {dict(counts)}"))
    for worker in settled:
        for key, routed in worker.call["routes"].items():
            if routed != (owner := owners[zlib.crc32(key.encode()) % shards]):
                findings.append(Finding(f"{worker.id} routes {key} to {routed}, but {owner} works on it", [worker]))
    return findings
