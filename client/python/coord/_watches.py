"""Watches and observers of elections, as a chain of long polls.

Each poll starts after the revision that the one before has reached, at whatever member is current, so nothing is lost
or repeated. The next poll starts only when the reader has taken everything, so a slow reader needs no memory.
"""

import asyncio
import os
from collections import deque
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from dataclasses import dataclass
from functools import partial
from typing import Any, Generic, TypeVar

from ._cluster import Call
from ._core import Core
from ._engine import Engines
from ._errors import TRANSIENT, Error
from ._http import Request
from ._operations import read_leader
from ._values import Data, Event, Json, Leader, read_event, to_bytes, to_duration

T = TypeVar("T")

# A silent member delays an event by at most their sum.
_POLL, _PATIENCE = 2.0, 1.0


@dataclass
class Batch(Generic[T]):
    items: list[tuple[int, T]]  # each with its revision; no revision is split between batches
    revision: int  # nothing up to this one is missing


# Its arguments are the revision to start after (None: now) and how long to wait for a change.
Source = Callable[[Core, int | None, float], Coroutine[Any, Any, Batch[T]]]


def changes_of(key: Data, *, prefix: bool, previous: bool) -> Source[Event]:
    return partial(_poll_keys, {"key": to_bytes(key), "prefix": prefix, "previous": previous})


def leaders_of(election: Data) -> Source[Leader | None]:
    return partial(_poll_election, to_bytes(election))


async def _poll_keys(query: Json, core: Core, after: int | None, wait: float) -> Batch[Event]:
    request = Request("GET", "kv", query | {"after": after, "wait": to_duration(wait)})
    try:
        json = (await core.cluster.call(Call(request, core.cluster.deadline() + wait, wait, _PATIENCE))).json
    except Error as error:
        await asyncio.sleep(error.retry_after if wait else 0)  # a watch that has started polls again at once
        raise
    return Batch([(event.mod_revision, event) for event in map(read_event, json["events"])], int(json["revision"]))


async def _poll_election(name: bytes, core: Core, after: int | None, wait: float) -> Batch[Leader | None]:
    if after is not None:
        try:
            batch = await _poll_keys({"key": b"_coord/election/" + name}, core, after, wait)
            return Batch([(revision, None if event.deleted else Leader(event.value, event.create_revision))
                          for revision, event in batch.items], batch.revision)
        except Error as error:
            if error.code != "compacted":
                raise
    shown = await core.read(Request("GET", "elections/", {"name": name}))
    return Batch([(shown.revision, read_leader(shown))], shown.revision)


class Feed(Generic[T]):
    """The state of a watch on the side of its one reader. Subclasses add the waiting."""

    def __init__(self, engines: Engines, source: Source[T], after: int | None) -> None:
        self._engines, self._source = engines, source
        self._after = after  # where the next poll starts
        self._items: deque[tuple[int, T]] = deque()
        self._started = self._closed = False
        # It outlives a timeout or a cancellation of the reader, so neither loses events or restarts a failover.
        self._poll: Future[Batch[T]] | None = None
        self._pid = os.getpid()

    @property
    def revision(self) -> int:
        """Every change up to this revision has been returned. A watch with it as `after` continues this one."""
        return self._items[0][0] - 1 if self._items else self._after or 0

    def close(self) -> None:
        """Ends the iteration. Any thread may call it."""
        self._closed = True
        if poll := self._poll:
            poll.cancel()

    def _current_poll(self) -> Future[Batch[T]]:
        if self._poll is None or self._pid != os.getpid():
            self._pid = os.getpid()
            self._poll = self._engines.submit(self._source, self._after, _POLL if self._started else 0.0)
        return self._poll

    def _collect(self, poll: Future[Batch[T]]) -> None:
        """Takes the result of the poll, which must be done."""
        self._poll = None
        if self._closed:
            return
        try:
            batch = poll.result()
        except Error as error:
            if self._started and error.code in TRANSIENT:
                return
            raise
        self._items.extend(batch.items)
        self._after, self._started = batch.revision, True
