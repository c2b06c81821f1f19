"""The client for asyncio. Client documents the methods."""

import asyncio
import contextlib
import functools
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import AbstractAsyncContextManager
from typing import Any, Concatenate, ParamSpec, TypeVar

from . import _holds, _operations, _watches
from ._core import Core
from ._engine import BaseClient
from ._errors import Error
from ._holds import Hold, LeaseHandle, LockHandle
from ._values import Data, Event, Leader

P = ParamSpec("P")
T = TypeVar("T")
H = TypeVar("H", "AsyncLock", "AsyncLease")


class AsyncLock(LockHandle):
    """A lock or a leadership. Its loss cancels the block, and sets `lost`."""

    lost: asyncio.Event


class AsyncLease(LeaseHandle):
    """A lease that the client renews. Its loss cancels the block, and sets `lost`."""

    lost: asyncio.Event


class AsyncWatch(_watches.Feed[T]):
    """An iterator for one reader. It starts at `async with`, or else at the first iteration."""

    async def next(self, timeout: float | None = None) -> T:
        """Raises TimeoutError after `timeout`. The watch continues where it was, also after a cancellation."""
        async with asyncio.timeout(timeout):
            while not self._items and not self._closed:
                await self._advance()
        if self._closed:
            raise StopAsyncIteration
        return self._items.popleft()[1]

    async def _advance(self) -> None:
        poll = self._current_poll()
        if not poll.done():
            done = asyncio.Event()
            notify = _on_this_loop(done.set)
            poll.add_done_callback(lambda _: notify())
            await done.wait()
        self._collect(poll)

    async def __anext__(self) -> T:
        return await self.next()

    def __aiter__(self) -> "AsyncWatch[T]":
        return self

    async def __aenter__(self) -> "AsyncWatch[T]":
        if not self._started:
            await self._advance()
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


def _on_this_loop(function: Callable[[], None]) -> Callable[[], None]:
    """Wraps the function so that any thread can have it called on the running event loop."""
    loop = asyncio.get_running_loop()

    def schedule() -> None:
        with contextlib.suppress(RuntimeError):  # the loop was closed
            loop.call_soon_threadsafe(function)
    return schedule


def _method(operation: Callable[Concatenate[Core, P], Coroutine[Any, Any, T]]
            ) -> Callable[Concatenate["AsyncClient", P], Coroutine[Any, Any, T]]:
    async def method(self: "AsyncClient", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await asyncio.wrap_future(self._engines.submit(operation, *args, **kwargs))
    functools.update_wrapper(method, operation)
    return method


class AsyncClient(BaseClient):
    """A client of one cluster, with the methods of Client. Share it between all tasks of a process."""

    get = _method(_operations.get)
    list = _method(_operations.list_keys)
    count = _method(_operations.count)
    put = _method(_operations.put)
    delete = _method(_operations.delete)
    cas = _method(_operations.cas)
    increment = _method(_operations.increment)
    txn = _method(_operations.transact)
    lease_grant = _method(_operations.lease_grant)
    lease_renew = _method(_operations.lease_renew)
    lease_revoke = _method(_operations.lease_revoke)
    leader = _method(_operations.leader)
    proclaim = _method(_operations.proclaim)

    def lock(self, *names: Data, ttl: float = 10, wait: float | None = None, shared: bool = False, permits: int = 1,
             take: int = 1, delay: float = 0) -> AbstractAsyncContextManager[AsyncLock]:
        """Like Client.lock(). A loss cancels the `async with` block, which then raises LockLost."""
        hold = _holds.for_lock(names, ttl=ttl, wait=wait, shared=shared, permits=permits, take=take, delay=delay)
        return self._holding(AsyncLock(hold))

    def campaign(self, election: Data, value: Data, *, ttl: float = 10, wait: float | None = None,
                 delay: float = 0) -> AbstractAsyncContextManager[AsyncLock]:
        return self._holding(AsyncLock(_holds.for_election(election, value, ttl=ttl, wait=wait, delay=delay)))

    def lease(self, ttl: float = 10) -> AbstractAsyncContextManager[AsyncLease]:
        return self._holding(AsyncLease(_holds.for_lease(ttl)))

    def watch(self, key: Data, *, prefix: bool = False, after: int | None = None,
              previous: bool = False) -> AsyncWatch[Event]:
        return AsyncWatch(self._engines, _watches.changes_of(key, prefix=prefix, previous=previous), after)

    def observe(self, election: Data) -> AsyncWatch[Leader | None]:
        return AsyncWatch(self._engines, _watches.leaders_of(election), None)

    async def close(self) -> None:
        await asyncio.shield(asyncio.wrap_future(self._engines.close()))

    async def __aenter__(self) -> "AsyncClient":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _holding(self, handle: H) -> AbstractAsyncContextManager[H]:
        handle._manager = manager = self._manage(handle)
        return manager

    @contextlib.asynccontextmanager
    async def _manage(self, handle: H) -> AsyncIterator[H]:
        hold = handle._hold
        handle.lost = asyncio.Event()
        block = _Block(handle.lost)
        hold.on_loss = _on_this_loop(block.interrupt)
        try:
            await asyncio.wrap_future(self._engines.submit(_holds.acquire, hold))
            if hold.loss is not None:
                raise hold.loss
            with block:
                yield handle
        except BaseException:
            with contextlib.suppress(Error):
                await self._release(hold)
            raise
        await self._release(hold)

    async def _release(self, hold: Hold) -> None:
        try:
            await asyncio.shield(asyncio.wrap_future(self._engines.submit(_holds.release, hold)))
        except Error:
            if hold.loss is None:
                raise
        if hold.loss is not None:
            hold.on_loss()
            raise hold.loss


class _Block:
    """Cancels the task once if it is within the block, and absorbs that cancellation but no other."""

    def __init__(self, lost: asyncio.Event) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._task, self._lost = task, lost
        self._inside = self._cancelled = False

    def interrupt(self) -> None:
        self._lost.set()
        if self._inside and not self._cancelled:
            self._cancelled = True
            self._task.cancel()

    def __enter__(self) -> None:
        self._inside, self._cancellations = True, self._task.cancelling()

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> bool:
        self._inside = False
        return self._cancelled and self._task.uncancel() <= self._cancellations and kind is asyncio.CancelledError
