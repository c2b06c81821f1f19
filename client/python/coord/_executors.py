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

from ._threads import Signal, until_set

_calls: ContextVar[set[Signal]] = ContextVar("coord.calls")  # each is set when its call has ended


def track_calls() -> None:
    """Starts to record the calls of this task, and of the tasks that it creates."""
    loop = asyncio.get_running_loop()
    _calls.set(set())
    if not hasattr(loop, "_coord_tracks_calls"):
        vars(loop).update(run_in_executor=functools.partial(_run, loop.run_in_executor), _coord_tracks_calls=True)


async def outlast_calls() -> None:
    """Waits for the calls so far, also through cancellations."""
    for ended in _calls.get().copy():
        while not ended.is_set():
            with contextlib.suppress(asyncio.CancelledError):
                await until_set(ended)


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
    _record(call, calls)
    return result


def _record(call: Future[object], calls: set[Signal]) -> None:
    calls.add(ended := Signal())
    call.add_done_callback(lambda _: calls.discard(ended))
    call.add_done_callback(lambda _: ended.set())
