"""Which holds the caller works under. They guard its writes, and their loss ends the holds that it nests in them.

Both apply only within one client. A task or a pool that the work starts may outlive the hold, or serve the whole
process. So a copy of the context inherits only the guard, and that ends with the work. The scope for nesting belongs to
one thread, greenlet or task. A forked child has neither.
"""

import asyncio
import contextlib
import functools
import os
import threading
import weakref
from collections.abc import Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from ._errors import LockLost
from ._executors import Calls
from ._holds import GuardRef, Hold, Unguarded
from ._log import log, logger
from ._threads import Signal

UNGUARDED = Unguarded.UNGUARDED

# The runner, and its holds with the ids of their clients, outermost first. A copy of the context has another runner.
_entered: ContextVar[tuple[object, Sequence[tuple[int, Hold]]]] = ContextVar("coord.scopes", default=(None, ()))
_guards: ContextVar[Sequence["GuardRef | _Yielding"]] = ContextVar("coord.guards", default=())  # outermost first


@dataclass
class _Yielding:
    """A lost result of acquire() may never be released. It guards a context only until that gets its name again."""

    ref: GuardRef
    successor: Hold


@dataclass
class Implied:
    """The guard of a write that was given none."""

    holds: Sequence[Hold]  # innermost first; without those that the innermost one's task has only inherited

    def choose(self) -> Hold:
        """The innermost hold. The write cannot carry the guards of the others, so they are checked here."""
        for hold in self.holds:
            if not hold.held() and hold.loss:
                raise LockLost("staleToken", hold.loss.message)
        return self.holds[0]


@contextlib.contextmanager
def guarded(client: object, arguments: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """The keyword arguments of a write, with the guard that the context implies. Its release waits for the block."""
    holds, delayed, ended, runner = list[Hold](), list[Hold](), Signal(), None
    try:
        for ref in map(_current, reversed(_guards.get() if arguments.get("guard") is None else ())):
            if ref and (hold := ref.hold) and ref.client == id(client) and hold.token and hold.pid == os.getpid():
                if not holds:
                    delayed.append(hold)
                    hold.writes.add(ended)
                    runner = ref.runner
                # Read again, because a release on another thread may have missed this write.
                if ref.hold and (ref.runner == runner or hold in holds[0].outer):
                    holds.append(hold)
        yield arguments | {"guard": Implied(holds)} if holds else arguments
    finally:
        for hold in delayed:
            hold.writes.discard(ended)
        ended.set()


def imply(client: object, hold: Hold) -> None:
    """From its grant until leave(), an exclusive hold guards the writes of this context and of its later copies."""
    kept = list[GuardRef | _Yielding]()
    for each in _guards.get():
        if (ref := _current(each)) and (old := ref.hold):
            replaced = ref.client == id(client) and not old.in_scope and not set(old.keys).isdisjoint(hold.keys)
            kept.append(_Yielding(ref, hold) if replaced and old.token and old is not hold else each)
    if hold.terms.is_exclusive() and hold.terms.guard is not UNGUARDED:
        hold.ref = GuardRef(id(client), _runner(), hold)
        kept.append(hold.ref)
    _guards.set(kept)


def _current(entry: GuardRef | _Yielding) -> GuardRef | None:
    if isinstance(entry, _Yielding):
        return None if entry.successor.token else entry.ref
    return entry


@functools.cache
def warn_of_split_block() -> None:
    logger.warning("a lock's block has ended in another context than it began in, as in a plain `def` dependency of "
                   "FastAPI. It does not guard the writes in between: pass guard=lock to each")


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


def leave(hold: Hold, *, calls_run: bool = False) -> None:
    """Any thread may call this. With `calls_run`, the copies of this context keep the guard until end_scope()."""
    if calls_run:
        hold.in_scope = False
        _guards.set([each for each in _guards.get() if each is not hold.ref])
    else:
        hold.end_scope()
    _entered.set((_runner(), own) if (own := _own()) else (None, ()))
    for _, inner in own:  # or blocks that overlap would keep all their predecessors alive
        inner.outer = [each for each in inner.outer if each.in_scope]


@contextlib.contextmanager
def working_under(client: object, hold: Hold, calls: Calls | None = None) -> Iterator[None]:
    imply(client, hold)
    enter(client, hold)
    try:
        yield
    finally:
        leave(hold, calls_run=bool(calls and calls.running(own=True, shared=True)))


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
