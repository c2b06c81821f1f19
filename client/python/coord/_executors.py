"""The calls that work under asyncio has passed to executors. They continue after the work is cancelled.

asyncio has no hook for them, so the event loop's run_in_executor(), which to_thread() uses too, is wrapped. For callers
outside the work it changes nothing.
"""

import asyncio
import contextlib
import functools
from collections.abc import Callable, Collection
from concurrent.futures import Executor, Future
from contextvars import ContextVar
from typing import Any
from weakref import WeakSet

from ._tasks import now
from ._threads import Signal, set_within

_SHARED_WAIT = 10.0

# Those of all work that the caller is within. They are weak, because a task inherits them, and may outlive that work.
_records: ContextVar[Collection["Calls"]] = ContextVar("coord.calls", default=())


class Calls:
    """Records the calls of this task, and of the tasks that it creates."""

    def __init__(self) -> None:
        self._task, loop = asyncio.current_task(), asyncio.get_running_loop()
        # For each call a signal that its end sets, the task that made it, and the future that this task got.
        self._running: dict[Signal, tuple[asyncio.Task[Any] | None, asyncio.Future[Any]]] = {}
        _records.set(WeakSet([*_records.get(), self]))
        if not hasattr(loop, "_coord_tracks_calls"):
            vars(loop).update(run_in_executor=functools.partial(_run, loop.run_in_executor), _coord_tracks_calls=True)

    def close(self) -> None:
        """Later calls of this task do not count. Those of the tasks that it has created still do."""
        _records.set(WeakSet(each for each in _records.get() if each is not self))

    def add(self, call: Future[object], result: asyncio.Future[Any]) -> None:
        ended = Signal()
        self._running[ended] = asyncio.current_task(result.get_loop()), result
        call.add_done_callback(lambda _: self._running.pop(ended))
        call.add_done_callback(lambda _: ended.set())

    def running(self, *, own: bool, shared: bool) -> list[Signal]:
        """The cancelled calls, and on request those of the work's own task, and those that other tasks await."""
        return [ended for ended, (task, result) in self._running.copy().items() if not ended.is_set() and (
            result.cancelled() or (task and task.cancelling()) or (own if task is self._task else shared))]

    async def wait(self, since: float, *, all: bool = True) -> None:
        """On any event loop. Without `all`, it waits only for the cancelled calls.

        A task that still awaits its call may serve the whole process, so the wait for that call is limited.
        """
        limit = since + _SHARED_WAIT
        while running := self.running(own=all, shared=all and now() < limit):
            await set_within(limit - now() if now() < limit else None, running[0])

    async def outlast(self) -> None:
        """Waits for all, also through cancellations."""
        since = now()
        while True:
            with contextlib.suppress(asyncio.CancelledError):
                return await self.wait(since)


def _run(run_in_executor: Callable[..., asyncio.Future[Any]], executor: Executor | None, func: Callable[..., object],
         *args: object) -> asyncio.Future[Any]:
    def run_unless_cancelled() -> object:
        if not call.set_running_or_notify_cancel():
            return None
        try:
            return func(*args)
        finally:
            call.set_result(None)
    if not (records := _records.get()):
        return run_in_executor(executor, func, *args)
    if executor is None:  # the default one is private, so another future mirrors the state of the call
        call: Future[object] = Future()
        result = run_in_executor(None, run_unless_cancelled)
        result.add_done_callback(lambda _: call.cancel())
    else:
        result = asyncio.wrap_future(call := executor.submit(func, *args))
    for record in records:
        record.add(call, result)
    return result
