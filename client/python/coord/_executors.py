"""The calls that work under asyncio has passed to executors. They continue after the work is cancelled.

asyncio has no hook for them, so the event loop's run_in_executor(), which to_thread() uses too, is wrapped. For callers
outside the work it changes nothing.
"""

import asyncio
import contextlib
import functools
from collections.abc import Callable
from concurrent.futures import Executor, Future
from contextvars import ContextVar
from typing import Any

from ._tasks import now
from ._threads import Signal, until_set

_SHARED_WAIT = 10.0

# For each call a signal that its end sets, the task that made it, and the future that this task got.
_Calls = dict[Signal, tuple[asyncio.Task[Any] | None, asyncio.Future[Any]]]
_calls: ContextVar[_Calls] = ContextVar("coord.calls")


def track_calls() -> None:
    """Starts to record the calls of this task, and of the tasks that it creates."""
    loop = asyncio.get_running_loop()
    _calls.set({})
    if not hasattr(loop, "_coord_tracks_calls"):
        vars(loop).update(run_in_executor=functools.partial(_run, loop.run_in_executor), _coord_tracks_calls=True)


async def outlast_calls() -> None:
    """Waits for the calls of this task, and of the tasks that it has started, also through cancellations.

    A task that still awaits its call may serve the whole process, so the wait for that call is limited.
    """
    calls, limit = _calls.get(), now() + _SHARED_WAIT
    while running := [ended for ended, (task, result) in calls.copy().items() if not ended.is_set() and (
            now() < limit or task is asyncio.current_task() or result.cancelled() or (task and task.cancelling()))]:
        with contextlib.suppress(asyncio.CancelledError, TimeoutError):
            async with asyncio.timeout(limit - now() if now() < limit else None):
                await until_set(running[0])


def _run(run_in_executor: Callable[..., asyncio.Future[Any]], executor: Executor | None, func: Callable[..., object],
         *args: object) -> asyncio.Future[Any]:
    def run_unless_cancelled() -> object:
        if not call.set_running_or_notify_cancel():
            return None
        try:
            return func(*args)
        finally:
            call.set_result(None)
    if (calls := _calls.get(None)) is None:
        return run_in_executor(executor, func, *args)
    if executor is None:  # the default one is private, so another future mirrors the state of the call
        call: Future[object] = Future()
        result = run_in_executor(None, run_unless_cancelled)
        result.add_done_callback(lambda _: call.cancel())
    else:
        result = asyncio.wrap_future(call := executor.submit(func, *args))
    _record(call, result, calls)
    return result


def _record(call: Future[object], result: asyncio.Future[Any], calls: _Calls) -> None:
    ended = Signal()
    calls[ended] = asyncio.current_task(result.get_loop()), result
    call.add_done_callback(lambda _: calls.pop(ended))
    call.add_done_callback(lambda _: ended.set())
