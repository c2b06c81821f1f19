"""The requests and responses that a run's clients recorded, as the judges read them."""

from __future__ import annotations

import json
import math
from dataclasses import dataclass, field
from typing import Any, Iterable, Iterator

Json = dict[str, Any]


@dataclass
class Operation:
    """One call of a client.

    `end` is infinite if no response came, or if the response leaves the outcome open: such an operation may take
    effect at any later time, or never.
    """

    id: str
    name: str
    call: Json
    start: float
    answered: float = math.inf
    outcome: str = "unknown"  # ok, notApplied, applied or unknown
    answer: Json = field(default_factory=dict)
    observed: list[Json] = field(default_factory=list)

    @property
    def ok(self) -> bool:
        return self.outcome == "ok"

    @property
    def open(self) -> bool:
        return self.outcome in ("unknown", "applied")

    @property
    def end(self) -> float:
        return math.inf if self.open else self.answered

    @property
    def client(self) -> str:
        return self.id.partition(".")[0]


@dataclass
class Finding:
    """A violation: what is wrong, and the operations that show it."""

    text: str
    operations: list[Operation] = field(default_factory=list)
    undecided: bool = False


@dataclass
class Break:
    """An operator's break of a hold, or kill of a session. `end` is infinite if the outcome is unknown."""

    begin: float
    end: float
    hold: tuple[str, int] | None = None  # the name and token of a lock or election; None: it may be any


class History:
    def __init__(self, operations: Iterable[Operation]) -> None:
        self.operations = sorted(operations, key=lambda operation: operation.start)
        # From when to when there was certainly no quorum.
        self.outages: list[tuple[float, float]] = []
        # Which client process did not run, from when to when, in order. A killed one never runs again.
        self.client_stops: list[tuple[str, float, float]] = []
        self.breaks: list[Break] = []

    def named(self, *names: str) -> Iterator[Operation]:
        return (operation for operation in self.operations if operation.name in names)


def parse(lines: Iterable[str]) -> History:
    """Reads the lines that jepsen-client writes. The last line of a killed client may be torn."""
    operations: dict[str, Operation] = {}
    for line in lines:
        if not line.endswith("\n"):
            continue
        entry: Json = json.loads(line)
        identity, at = entry.pop("id"), entry.pop("at") / 1e9
        if "op" in entry:
            operations[identity] = Operation(identity, entry.pop("op"), entry, at)
            continue
        operation = operations[identity]
        if "observed" in entry:
            operation.observed.append({"at": at, **entry})
        else:
            operation.answered, operation.outcome, operation.answer = at, entry.pop("outcome"), entry
    return History(operations.values())


def check_order(positions: Iterable[tuple[tuple[int, int], Operation]], unit: str) -> list[Finding]:
    """Checks that the order that the responses claim agrees with real time.

    Each operation took effect between its start and its end, so none may end before one that is ordered ahead of it
    has started. Operations of equal position may have any order.
    """
    findings: list[Finding] = []
    latest: tuple[int, Operation] | None = None  # of all with a smaller position: the one that began last
    complained: Operation | None = None  # once is enough: many others may have ended before it began
    group: list[Operation] = []
    group_position = (0, 0)
    for position, operation in sorted(positions, key=lambda entry: entry[0]):
        if position != group_position:
            for other in group:
                if latest is None or other.start > latest[1].start:
                    latest = group_position[0], other
            group, group_position = [], position
        group.append(operation)
        if latest is not None and operation.end < latest[1].start and latest[1] is not complained:
            complained = latest[1]
            findings.append(Finding(
                f"{complained.id} began after {operation.id} had ended, and yet took effect before it: the answers "
                f"name {unit} {latest[0]} and {position[0]}", [operation, complained]))
    return findings
