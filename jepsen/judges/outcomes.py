"""Judges how calls ended: each error has a cause among the faults, and each tested operation worked at least once.

The other judges look for wrong responses, so they would accept a server that fails every call.
"""

from __future__ import annotations

from collections import defaultdict
from typing import Callable

from judges.history import Finding, History, Operation

# What a fault may cause in any call. A broken disk stops its member, so "io" and "corrupt" are not among them.
FAULT_ERRORS = {"cancelled", "connectionLost", "deadlineExceeded", "memberRemoved", "noLeader", "noQuorum", "notLeader",
                "overloaded", "sessionExpired", "shuttingDown", "storageFull", "unavailable", "unreachable"}
# What a call may also get when a lease has expired or a lock is taken, by the call's kind.
STATE_ERRORS = {
    "put with a lease": {"leaseNotFound"},
    "renew": {"leaseNotFound"},
    "guarded write": {"leaseNotFound", "staleToken"},
    "lock": {"leaseNotFound", "staleToken", "lockBusy"},
    "release": {"leaseNotFound", "staleToken", "lockNotHeld"},
}


def kind_of(operation: Operation) -> str:
    """The operation's name, or for a write which kind it is."""
    if operation.name != "write":
        return operation.name
    call = operation.call
    if "lease" in call:
        return "put with a lease"
    if "guard" in call:
        return "guarded write"
    if "expect" in call:
        return "transaction" if len(call["expect"]) > 1 else "compare-and-swap"
    return "delete" if None in call.get("put", {}).values() else "put"


def judge_errors(history: History) -> list[Finding]:
    unexplained: dict[tuple[str, str], list[Operation]] = defaultdict(list)
    for operation in history.operations:
        kind, error = kind_of(operation), operation.answer.get("error")
        if error is not None and error not in FAULT_ERRORS and error not in STATE_ERRORS.get(kind, ()):
            unexplained[kind, error].append(operation)
    return [Finding(f"{len(failed)} calls of {kind} failed with {error}, which no fault explains; the first is "
                    f"{failed[0].id}: {failed[0].answer.get('message')}", failed[:1])
            for (kind, error), failed in sorted(unexplained.items())]


def success_of(operation: Operation) -> str | None:
    """What the operation shows to work. A failed compare or an election without a leader shows nothing."""
    if not operation.ok or operation.answer.get("succeeded") is False:
        return None
    if operation.name == "leader":
        return "query of an elected leader" if operation.answer["token"] is not None else None
    if operation.name == "observe":
        saw_one = any(update["observed"] == "leader" for update in operation.observed)
        return "observation of a leader" if saw_one else None
    return kind_of(operation)


def require(*kinds: str) -> Callable[[History], list[Finding]]:
    """A judge that leaves a run undecided unless each of these succeeded."""
    def judge(history: History) -> list[Finding]:
        succeeded = {success_of(operation) for operation in history.operations}
        return [Finding(f"no {kind} succeeded", undecided=True) for kind in kinds if kind not in succeeded]
    return judge
