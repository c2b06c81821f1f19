"""Views: local copies of a prefix.

The I/O thread replaces one immutable snapshot by the next. A reader compares two snapshots, so no changes are queued.
"""

import asyncio
import contextlib
import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Self

from ._cluster import outlasts_transfers
from ._core import Core
from ._engine import Engines, Job
from ._errors import Error
from ._operations import list_keys
from ._polls import Subject
from ._retries import Retries
from ._tasks import now
from ._threads import Signal, until_set
from ._values import Data, Item, to_bytes, to_text


class Snapshot(Mapping[str, Item]):
    """All keys of a view at one revision, in their order. It never changes."""

    def __init__(self, items: dict[str, Item], revision: int) -> None:
        self._items, self.revision = items, revision

    def __getitem__(self, key: Data) -> Item:
        return self._items[to_text(key)]

    def __iter__(self) -> Iterator[str]:
        return iter(sorted(self._items, key=to_bytes))

    def __len__(self) -> int:
        return len(self._items)


@dataclass(frozen=True)
class Update:
    """The difference between two snapshots of a view, in the order of the keys."""

    snapshot: Snapshot
    changed: Sequence[Item]  # or new
    deleted: Sequence[Item]  # as the earlier snapshot had them
    current: bool


class _Copy:
    """The I/O thread's part. It has no reference to the view, which can be collected."""

    def __init__(self, prefix: bytes) -> None:
        self.state = Snapshot({}, 0), False  # and whether it is current; one attribute, so that they change together
        self.changed = Signal()
        self.tried = Signal()  # this process has caught up once, or failed to
        self.retries = Retries(f"view of {to_text(prefix)!r}")
        self._subject = Subject(prefix, prefix=True)
        self._needs_list = True

    async def follow(self, core: Core) -> None:
        outlasts_transfers.set(True)
        while True:
            await self.retries.run(core, lambda: self._advance(core))

    async def _advance(self, core: Core) -> None:
        snapshot, current = self.state
        try:
            if self._needs_list:
                page = await list_keys(core, self._subject.key)
                # The time left would never count down.
                items = {item.key: replace(item, remaining=None) if item.remaining else item for item in page}
                snapshot, self._needs_list = Snapshot(items, page.revision), False
            elif current:
                snapshot = await self._next(core, snapshot, wait=True)
            else:
                latest = (await list_keys(core, self._subject.key, limit=1, keys_only=True)).revision
                while (snapshot := await self._next(core, snapshot, wait=False)).revision < latest:
                    await asyncio.sleep(0.01)  # the member may lag
            self.state, self.retries.accepted = (snapshot, True), True
        except BaseException as error:
            self._needs_list |= isinstance(error, Error) and error.code == "compacted"
            self.state = snapshot, False
            raise
        finally:
            self.tried.set()
            self.changed.set()

    async def _next(self, core: Core, snapshot: Snapshot, *, wait: bool) -> Snapshot:
        batch = await (core.polls.wait_alone if wait else core.polls.read)(self._subject, snapshot.revision)
        items = snapshot._items.copy() if batch.items else snapshot._items
        for _, event in batch.items:
            if event.deleted:
                items.pop(event.key, None)
            else:
                items[event.key] = Item(event.key, event.value, event.create_revision, event.mod_revision,
                                        event.version, event.lease)
        return Snapshot(items, max(snapshot.revision, batch.revision))


class BaseView:
    """The application's side of a view. Any thread may read it."""

    def __init__(self, engines: Engines, prefix: bytes, wait: float | None) -> None:
        self.prefix = to_text(prefix)
        self._engines, self._copy, self._wait = engines, _Copy(prefix), wait
        self._job: Job[None] | None = None
        self._pid = os.getpid()
        self._closed = False
        self._reported = self._copy.state

    @property
    def snapshot(self) -> Snapshot:
        return self._state()[0]

    @property
    def current(self) -> bool:
        """False while it is cut off from the cluster. It then keeps its last copy."""
        return self._state()[1] and not self._closed

    def close(self) -> None:
        self._closed = True
        self._copy.changed.set()
        if self._job and self._pid == os.getpid():
            self._job.cancel()

    def __del__(self) -> None:
        self.close()

    def _follow(self) -> Job[None]:
        """Starts the job, also in a forked child, and raises the error that has ended it."""
        if self._job is None or (self._pid != os.getpid() and not self._closed):
            self._copy.tried.clear()
            self._pid, self._copy.state = os.getpid(), (self._copy.state[0], False)
            self._job = self._engines.submit(self._copy.follow)
        if self._job.done.is_set() and not self._closed:
            self._job.result()
        return self._job

    def _state(self) -> tuple[Snapshot, bool]:
        if not self._copy.retries.accepted:
            raise RuntimeError(f"the {self._copy.retries.subject} has no copy yet: use `async with`")
        self._follow()
        return self._copy.state

    def _until_news(self) -> Iterator[Signal]:
        """Yields a signal to wait for, until there is something to report or it is closed."""
        copy = self._copy
        with self._follow().done.calling(copy.changed.set):
            while True:
                copy.changed.clear()
                self._follow()
                (new, current), (old, was_current) = copy.state, self._reported
                if self._closed or (copy.retries.accepted and (new._items is not old._items or current != was_current)):
                    return
                yield copy.changed

    def _take(self) -> Update:
        old, self._reported = self._reported[0]._items, self._copy.state
        snapshot, current = self._reported
        new = snapshot._items
        changed = [key for key, item in new.items() if key not in old or old[key].mod_revision != item.mod_revision]
        return Update(snapshot, [new[key] for key in sorted(changed, key=to_bytes)],
                      [old[key] for key in sorted(old.keys() - new.keys(), key=to_bytes)], current)

    @contextlib.contextmanager
    def _starting(self) -> Iterator[None]:
        try:
            yield
        except BaseException as failure:
            self.close()
            if isinstance(failure, TimeoutError):
                raise self._copy.retries.timed_out() from None
            raise


class View(BaseView):
    """A local copy of a prefix. One reader may iterate over its updates, of which the first has all keys."""

    def next(self, timeout: float | None = None) -> Update:
        """Waits until keys or `current` have changed. Raises TimeoutError after `timeout`."""
        self._await_news(timeout)
        if self._closed:
            raise StopIteration
        return self._take()

    def __next__(self) -> Update:
        return self.next()

    def __iter__(self) -> Self:
        return self

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _state(self) -> tuple[Snapshot, bool]:
        """In a forked child the copy is as old as the fork, so the first read waits for one attempt to catch up."""
        job, tried = self._follow(), self._copy.tried
        if not tried.is_set():
            with job.done.calling(tried.set):
                if not job.done.is_set():
                    tried.wait()
        return super()._state()

    def _start(self) -> Self:
        with self._starting():
            self._await_news(self._wait)
        return self

    def _await_news(self, timeout: float | None) -> None:
        until = None if timeout is None else now() + timeout
        for signal in self._until_news():
            if not signal.wait(None if until is None else until - now()):
                raise TimeoutError


class AsyncView(BaseView):
    """Like View. It starts at `async with`."""

    async def next(self, timeout: float | None = None) -> Update:
        await self._await_news(timeout)
        if self._closed:
            raise StopAsyncIteration
        return self._take()

    async def __anext__(self) -> Update:
        return await self.next()

    def __aiter__(self) -> Self:
        return self

    async def __aenter__(self) -> Self:
        if not self._copy.retries.accepted:
            with self._starting():
                await self._await_news(self._wait)
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    async def _await_news(self, timeout: float | None) -> None:
        async with asyncio.timeout(timeout):
            for signal in self._until_news():
                await until_set(signal)
