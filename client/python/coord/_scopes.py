"""Which holds the caller works under. They guard its writes, and their loss ends the holds that it nests in them.

A scope belongs to one thread, greenlet or task, and to one client. It is never inherited, because a task, a pool or a
forked child may outlive the hold, or serve the whole process.
"""

import asyncio
import contextlib
import enum
import os
import threading
import weakref
from collections.abc import Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass

from ._errors import LockLost
from ._holds import Hold
from ._log import log


class Unguarded(enum.Enum):
    """Pass `guard=coord.UNGUARDED` for a write that must apply even if the hold around it is lost."""

    UNGUARDED = enum.auto()


UNGUARDED = Unguarded.UNGUARDED

# The runner, and its holds with the ids of their clients, outermost first. A copy of the context has another runner.
_entered: ContextVar[tuple[object, Sequence[tuple[int, Hold]]]] = ContextVar("coord.scopes", default=(None, ()))


@dataclass
class Implied:
    """The guard of a write that was given none."""

    holds: Sequence[Hold]

    def choose(self) -> Hold | None:
        """The innermost exclusive hold. The write cannot carry the guards of the others, so they are checked here."""
        holds = [hold for hold in self.holds if hold.terms.is_exclusive()]
        for hold in holds:
            if not hold.held() and hold.loss:
                raise LockLost("staleToken", hold.loss.message)
        return holds[-1] if holds else None


def holds_of(client: object) -> list[Hold]:
    """The caller's, outermost first. A thread or task that the client has started for work is within its caller's."""
    holds = [hold for owner, hold in _own() if owner == id(client)]
    return holds and [*(each for each in holds[0].outer if each.in_scope), *holds]


def nest(client: object, hold: Hold) -> None:
    """Must precede the request for the hold. It may replace a lost one of the same name."""
    hold.outer = [each for each in holds_of(client) if set(each.keys).isdisjoint(hold.keys)]


def enter(client: object, hold: Hold) -> None:
    _entered.set((_runner(), [*_own(), (id(client), hold)]))
    hold.in_scope = True


def leave(hold: Hold) -> None:
    """Any thread may call this."""
    hold.in_scope = False
    _entered.set((_runner(), own) if (own := _own()) else (None, ()))
    for _, inner in own:  # or blocks that overlap would keep all their predecessors alive
        inner.outer = [each for each in inner.outer if each.in_scope]


@contextlib.contextmanager
def working_under(client: object, hold: Hold) -> Iterator[None]:
    enter(client, hold)
    try:
        yield
    finally:
        leave(hold)


@contextlib.contextmanager
def keeping_cancellation(hold: Hold) -> Iterator[None]:
    """Under asyncio an outer loss cancels the task only once, so no failure that the work may catch can replace it."""
    try:
        yield
    except Exception as failure:
        if not hold.outer_loss():
            raise
        if not isinstance(failure, LockLost):
            log.warning("the work for the %s has failed after the loss of an outer hold: %r", hold, failure)
        raise asyncio.CancelledError from failure


def _own() -> list[tuple[int, Hold]]:
    runner, entries = _entered.get()
    return [each for each in entries if each[1].in_scope] if entries and runner == _runner() else []


def _runner() -> object:
    try:
        task = asyncio.current_task()
    except RuntimeError:  # no event loop runs
        task = None
    return os.getpid(), threading.get_ident(), task and weakref.ref(task)
