"""Watches and observers of elections, as a chain of long polls.

Each poll starts after the revision that the one before has reached, at whatever member is current, so nothing is lost
or repeated. The chain runs ahead of the reader, and pauses when the buffer is full.
"""

import asyncio
import os
from collections import deque
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Generic, TypeVar

from ._core import Core
from ._engine import Engines, Job
from ._errors import Error
from ._http import Request
from ._operations import read_leader
from ._polls import Batch, Subject
from ._threads import Signal
from ._values import Data, Event, Leader, to_bytes

T = TypeVar("T")

_BUFFER_BYTES = 256 * 1024  # the batch that exceeds it is kept too
_ITEM_BYTES = 512  # beside its key and values

# Its arguments are the revision to start after (None: now) and whether to wait for a change.
Source = Callable[[Core, int | None, bool], Coroutine[Any, Any, Batch[T]]]


def changes_of(key: Data, *, prefix: bool, previous: bool) -> Source[Event]:
    return partial(_poll_keys, Subject(to_bytes(key), bool(prefix), bool(previous)))


def leaders_of(election: Data) -> Source[Leader | None]:
    return partial(_poll_election, to_bytes(election))


async def _poll_keys(subject: Subject, core: Core, after: int | None, wait: bool) -> Batch[Event]:
    return await (core.polls.wait(subject, after) if wait and after is not None else core.polls.read(subject, after))


async def _poll_election(name: bytes, core: Core, after: int | None, wait: bool) -> Batch[Leader | None]:
    if after is not None:
        try:
            batch = await _poll_keys(Subject(b"_coord/election/" + name), core, after, wait)
            return Batch([(revision, None if event.deleted else Leader(event.value, event.create_revision))
                          for revision, event in batch.items], batch.revision)
        except Error as error:
            if error.code != "compacted":
                raise
    shown = await core.read(Request("GET", "elections/", {"name": name}))
    return Batch([(shown.revision, read_leader(shown))], shown.revision)


def _size(item: object) -> int:
    if isinstance(item, Event):
        return _ITEM_BYTES + len(item.key) + len(item.value) + len(item.previous.value if item.previous else b"")
    return _ITEM_BYTES + len(item.value if isinstance(item, Leader) else b"")


class _Buffer(Generic[T]):
    """What the I/O thread has received for the reader. It has no reference to the watch, which can be collected."""

    def __init__(self, source: Source[T], after: int | None) -> None:
        self.items: deque[tuple[int, T]] = deque()
        self.after = after  # where the next poll starts; set after `items`
        self.started = self.filling = False
        self.changed = Signal()
        self.bytes_taken = 0
        self._bytes_added = 0
        self._source = source

    async def fill(self, core: Core) -> None:
        try:
            while self._bytes_added - self.bytes_taken < _BUFFER_BYTES:
                batch = await self._next_batch(core)
                news = bool(batch.items) or not self.started
                self._bytes_added += sum(_size(item) for _, item in batch.items)
                self.items += batch.items
                self.after, self.started = batch.revision, True
                if news:
                    self.changed.set()
        finally:
            self.filling = False
            self.changed.set()

    async def _next_batch(self, core: Core) -> Batch[T]:
        while True:
            try:
                return await self._source(core, self.after, self.started)
            except Error as error:
                if not self.started or not core.cluster.may_pass(error):
                    raise
                await asyncio.sleep(0.25 + error.retry_after)


class Feed(Generic[T]):
    """The state of a watch on the side of its one reader. Subclasses add the waiting."""

    def __init__(self, engines: Engines, source: Source[T], after: int | None) -> None:
        self._engines, self._buffer = engines, _Buffer(source, after)
        self._closed = False
        self._job: Job[None] | None = None  # fills the buffer
        self._pid = os.getpid()

    @property
    def revision(self) -> int:
        """Every change up to this revision has been returned. A watch with it as `after` continues this one."""
        after, items = self._buffer.after, self._buffer.items
        return items[0][0] - 1 if items else after or 0

    def close(self) -> None:
        """Ends the iteration. Any thread may call it."""
        self._closed = True
        self._buffer.changed.set()
        if (job := self._job) and self._pid == os.getpid():
            job.cancel()

    def __del__(self) -> None:
        self.close()

    def _pending(self, *, start_only: bool = False) -> Signal | None:
        """None if the watch has an item or is closed. Otherwise the reader waits for the signal, and asks again."""
        buffer, job = self._buffer, self._job if self._pid == os.getpid() else None
        buffer.changed.clear()
        filling = buffer.filling  # read first: an error comes after the items before it
        if self._closed or buffer.items or (start_only and buffer.started):
            return None
        if job is not None:
            if not job.done.is_set() or filling:
                return buffer.changed if filling else job.done
            self._job = None
            if not job.task.cancelled():
                job.result()
        buffer.filling = True
        self._job, self._pid = self._engines.submit(buffer.fill), os.getpid()
        if self._closed:  # meanwhile, by another thread
            self.close()
        return buffer.changed

    def _take(self) -> T:
        item = self._buffer.items.popleft()[1]
        self._buffer.bytes_taken += _size(item)
        return item
