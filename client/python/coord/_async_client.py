"""The client for asyncio. Client documents the methods."""

import asyncio
import contextlib
import functools
import inspect
import sys
from collections.abc import Awaitable, Callable, Coroutine
from types import EllipsisType, FrameType
from typing import Any, Concatenate, ParamSpec, TypeVar

from . import _holds, _jobs, _operations, _scopes, _service, _shards, _watches
from ._core import Core
from ._engine import BaseClient, Job
from ._errors import Error, LockLost
from ._executors import Calls
from ._groups import AsyncGroup, mirror_of
from ._handles import BaseAcquirer, Block, Handle, LeaseHandle, LockHandle, bind
from ._holds import Hold, Unguarded
from ._log import log
from ._tasks import now, spawn
from ._threads import on_this_loop, until_set
from ._values import Data, Event, Leader, to_bytes
from ._views import AsyncView
from ._workers import AsyncLeadership, AsyncShard, AsyncWorker, lead_async

P = ParamSpec("P")
T = TypeVar("T")
H = TypeVar("H", bound="_Handle")

_CALLS_PATIENCE = 10.0  # before threads that delay a release are reported
_CANCEL_AGAIN_AFTER = 1.0  # leaves a `finally` clause time to end by itself


class _Handle(Handle):
    lost: asyncio.Event
    _timer: _holds.DeadlineTimer | None = None
    _calls: Calls | None = None  # of a lock's block

    async def release(self) -> None:
        """Ends this use, from any task. Raises LockLost if it was lost."""
        if self._timer:
            self._timer.close()
        with self._reporting_loss():
            job = self._start_release()
            await until_set(job.done)  # the release continues after a cancellation
            job.result()

    def _enter(self) -> None:
        super()._enter()
        self._block.enter()
        self._calls = Calls() if self._hold.names else None

    async def _leave(self, *, failed: bool) -> None:
        """Ends a block at once. If its failure or a cancellation has left calls running, the release waits for them."""
        calls_run = not self._hold.ended and bool(self._calls and self._calls.running(own=failed, shared=failed))
        _scopes.leave(self._hold, calls_run=calls_run)
        if self._calls:
            self._calls.close()
        if not calls_run:
            return await self.release()
        assert self._timer and self._calls
        self._timer.close()
        self._hold.ended = True  # a thread may check nothing but `held`
        with self._reporting_loss():
            self._engines.submit(_release_after_calls, self._hold, self._calls, failed)

    async def _acquire(self) -> None:
        self.lost = _holds.AsyncAlarm(self._hold)
        self._block = Block(self.lost)
        self._hold.on_loss = on_this_loop(self._block.interrupt)
        try:
            await _wait(self._start_acquire())
            if self._hold.loss is not None:
                raise self._hold.loss
            self._hold.check_outer()
            self._timer = _holds.DeadlineTimer(self._hold)
        except BaseException:
            with contextlib.suppress(Error):
                await self.release()
            raise


async def _release_after_calls(core: Core, hold: Hold, calls: Calls, failed: bool) -> None:
    """On the I/O thread, because the application may end its event loop or close the client first."""
    core.linger()
    waiting = spawn(calls.wait(now(), all=failed))
    if not (await asyncio.wait([waiting], timeout=_CALLS_PATIENCE))[0]:
        log.warning("the %s is not released yet: its block has left a call running in an executor", hold)
    await waiting
    hold.end_scope()
    hold.client = None
    await _holds.release(core, hold)


class AsyncLock(LockHandle, _Handle):
    """One grant of a lock or a leadership. Its loss cancels the block, and sets `lost`."""


class AsyncLease(LeaseHandle, _Handle):
    """A lease that the client renews. Its loss cancels the block, and sets `lost`."""


class AsyncAcquirer(BaseAcquirer[H]):
    """Like Acquirer. A loss cancels a block or a decorated call. After acquire() it only sets `lost`."""

    # These are plain functions, so that they see the caller even if wait_for() runs their result in another task.
    def acquire(self, *, wait: float | None | EllipsisType = ...) -> Coroutine[Any, Any, H]:
        return self._acquire(self._new_handle(wait), None)

    def __aenter__(self) -> Coroutine[Any, Any, H]:
        return self._acquire(self._new_handle(), sys._getframe(1))

    def release(self) -> Coroutine[Any, Any, None]:
        async def release(uses: list[H]) -> None:
            await self._pop(uses).release()
        return release(self._acquired())

    @property
    def lost(self) -> asyncio.Event:
        return self._own().lost

    async def __aexit__(self, kind: type[BaseException] | None, failure: BaseException | None, _: object) -> None:
        handle = self._pop(self._entered(sys._getframe(1)))
        handle._check_context()
        interrupted = handle._block.leave() and kind is asyncio.CancelledError
        with _scopes.keeping_cancellation(handle._hold):
            try:
                await handle._leave(failed=kind is not None)
            except Error:
                if kind is None or interrupted:
                    raise
            if failure is not None and handle._hold.outer_loss():
                raise failure

    def __call__(self, function: Callable[P, Awaitable[T]]) -> Callable[P, Coroutine[Any, Any, T]]:
        if inspect.isasyncgenfunction(function) or inspect.isgeneratorfunction(function):
            raise TypeError(f"a loss cannot cancel a suspended generator: hold the {self._terms} around its loop")

        async def call(*args: P.args, **kwargs: P.kwargs) -> T:
            async with self:
                return await function(*args, **kwargs)
        functools.update_wrapper(call, function)
        return call

    async def _acquire(self, handle: H, frame: FrameType | None) -> H:
        with _scopes.keeping_cancellation(handle._hold):
            if frame is not None:
                handle._nest()
            await handle._acquire()
        if frame is not None:
            handle._enter()
        return self._add(handle, frame)


class AsyncWatch(_watches.Feed[T]):
    """An iterator for one reader. It starts at `async with`, or else at the first iteration."""

    async def next(self, timeout: float | None = None) -> T:
        """Raises TimeoutError after `timeout`. The watch continues where it was, also after a cancellation."""
        async with asyncio.timeout(timeout):
            while signal := self._pending():
                await until_set(signal)
        if self._closed:
            raise StopAsyncIteration
        return self._take()

    async def __anext__(self) -> T:
        return await self.next()

    def __aiter__(self) -> "AsyncWatch[T]":
        return self

    async def __aenter__(self) -> "AsyncWatch[T]":
        while signal := self._pending(start_only=True):
            await until_set(signal)
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


async def _wait(job: Job[T]) -> T:
    try:
        await until_set(job.done)
    finally:
        job.cancel()
    return job.result()


def _method(operation: Callable[Concatenate[Core, P], Coroutine[Any, Any, T]]
            ) -> Callable[Concatenate["AsyncClient", P], Coroutine[Any, Any, T]]:
    async def method(self: "AsyncClient", /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await _wait(self._engines.submit(bind(operation, *args, **kwargs)))
    functools.update_wrapper(method, operation)
    return method


def _write(operation: Callable[Concatenate[Core, P], Coroutine[Any, Any, T]]
           ) -> Callable[Concatenate["AsyncClient", P], Coroutine[Any, Any, T]]:
    async def method(self: "AsyncClient", /, *args: P.args, **kwargs: P.kwargs) -> T:
        cancelled = isinstance(sys.exception(), asyncio.CancelledError)
        try:
            with _scopes.guarded(self._engines, kwargs) as named:
                return await _wait(self._engines.submit(bind(operation, *args, **named)))
        except LockLost:
            # In a `finally` clause this failure replaces the loss's cancellation, and the work may catch it.
            if cancelled and kwargs.get("guard") is None and (holds := _scopes.holds_of(self._engines)):
                asyncio.get_running_loop().call_later(_CANCEL_AGAIN_AFTER, _cancel_again, asyncio.current_task(), holds)
            raise
    functools.update_wrapper(method, operation)
    return method


def _cancel_again(task: asyncio.Task[Any] | None, holds: list[Hold]) -> None:
    if any(hold.in_scope and hold.loss for hold in holds) and task and task.cancelling() and task.cancel():
        task.uncancel()  # it still counts as one cancellation


class AsyncClient(BaseClient):
    """A client of one cluster, with the methods of Client. Share it between all tasks of a process."""

    get = _method(_operations.get)
    list = _method(_operations.list_keys)
    count = _method(_operations.count)
    put = _write(_operations.put)
    delete = _write(_operations.delete)
    cas = _write(_operations.cas)
    increment = _write(_operations.increment)
    txn = _write(_operations.transact)
    lease_grant = _method(_operations.lease_grant)
    lease_renew = _method(_operations.lease_renew)
    lease_revoke = _method(_operations.lease_revoke)
    claims = _method(_operations.claims)
    leader = _method(_operations.leader)
    proclaim = _method(_operations.proclaim)
    job_list = _method(_jobs.job_list)
    job_show = _method(_jobs.job_show)
    job_forget = _method(_jobs.job_forget)

    def lock(self, *names: Data, ttl: float = 10, wait: float | None = None, shared: bool = False, permits: int = 1,
             take: int = 1, delay: float = 0, guard: Unguarded | None = None) -> AsyncAcquirer[AsyncLock]:
        """Like Client.lock(). A loss cancels the `async with` block, which then raises LockLost."""
        terms = _holds.for_lock(names, ttl=ttl, wait=wait, shared=shared, permits=permits, take=take, delay=delay,
                                guard=guard)
        return AsyncAcquirer(self._engines, AsyncLock, terms)

    def campaign(self, election: Data, value: Data, *, ttl: float = 10, wait: float | None = None,
                 delay: float = 0, guard: Unguarded | None = None) -> AsyncAcquirer[AsyncLock]:
        terms = _holds.for_election(election, value, ttl=ttl, wait=wait, delay=delay, guard=guard)
        return AsyncAcquirer(self._engines, AsyncLock, terms)

    def lease(self, ttl: float = 10) -> AsyncAcquirer[AsyncLease]:
        return AsyncAcquirer(self._engines, AsyncLease, _holds.for_lease(ttl))

    def watch(self, key: Data, *, prefix: bool = False, after: int | None = None,
              previous: bool = False) -> AsyncWatch[Event]:
        return AsyncWatch(self._engines, _watches.changes_of(key, prefix=prefix, previous=previous), after)

    def observe(self, election: Data) -> AsyncWatch[Leader | None]:
        return AsyncWatch(self._engines, _watches.leaders_of(election), None)

    async def lead(self, name: Data, value: Data, work: Callable[[AsyncLeadership], Awaitable[object]], *,
                   ttl: float = 10, delay: float = 0, grace: float = 0, guard: Unguarded | None = None,
                   on_error: Callable[[AsyncLeadership, BaseException], object] | None = None) -> None:
        """Like Client.lead(). The work is a task, which a loss cancels. Cancel the call to resign.

        The work then finds `stop` set, and has `grace` seconds to return before it is cancelled too.
        """
        terms = _holds.for_election(name, value, ttl=ttl, wait=None, delay=delay, guard=guard)
        service = _service.Service(terms, _service.lead, reports=on_error is not None)
        await lead_async(self._engines, service, work, on_error, grace)

    def join(self, name: Data, value: Data, *, shards: int = 0,
             work: Callable[[AsyncShard], Awaitable[object]] | None = None, ttl: float = 10, delay: float = 0,
             wait: float | None = None, on_error: Callable[[AsyncShard, BaseException], object] | None = None,
             worker_id: Data | None = None, return_within: float = 0, grace: float = 0,
             guard: Unguarded | None = None) -> AsyncWorker:
        """Like Client.join(). Each shard's work is a task, which is cancelled when the shard is wanted back or lost.

        Unless the shard is lost, the work first finds `stop` set, and has `grace` seconds to return.
        """
        terms = _shards.for_group(name, value, shards=shards, work=work, ttl=ttl, delay=delay, worker_id=worker_id,
                                  return_within=return_within, guard=guard)
        service = _service.Service(terms, _shards.serve, reports=on_error is not None)
        return AsyncWorker(self._engines, service, work, wait, on_error, grace)

    async def run_once(self, name: Data, work: Callable[[_jobs.AsyncRun], Awaitable[object]], *, id: Data | None = None,
                       window: float | None = None, expect_every: float | None = None, retry: bool = True,
                       ttl: float = 10, wait: float | None = None, delay: float = 0,
                       max_time: float | None = None, guard: Unguarded | None = None) -> bool:
        """Like Client.run_once(). The work is a task, which a loss or `max_time` cancels. It is then never done."""
        call = _jobs.JobCall(name, id=id, window=window, expect_every=expect_every, retry=retry, ttl=ttl, wait=wait,
                             delay=delay, max_time=max_time, guard=guard)
        return await _jobs.run_once_async(self._engines, call, work)

    def view(self, prefix: Data, *, wait: float | None = None) -> AsyncView:
        return AsyncView(self._engines, to_bytes(prefix), wait)

    def group(self, name: Data, *, wait: float | None = None) -> AsyncGroup:
        return AsyncGroup(self._engines, mirror_of(name), wait)

    async def close(self) -> None:
        await until_set(self._engines.close())

    async def __aenter__(self) -> "AsyncClient":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
