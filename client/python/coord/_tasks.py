"""The clock, and helpers for the tasks of the I/O thread."""

import asyncio
import logging
import time
from collections.abc import Callable, Coroutine
from typing import Any, Generic, TypeVar

from ._errors import Error

T = TypeVar("T")

log = logging.getLogger("coord")
log.addHandler(logging.NullHandler())

_CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
_running: set[asyncio.Task[Any]] = set()  # an event loop has only weak references to its tasks


def now() -> float:
    """Seconds on a clock that counts suspend, unlike time.monotonic()."""
    return time.clock_gettime(_CLOCK)


def spawn(work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
    """Starts a task that need not be awaited. It may fail with an Error; any other exception is logged."""
    task = asyncio.create_task(work)
    _running.add(task)
    task.add_done_callback(_forget)
    return task


def _forget(task: asyncio.Task[Any]) -> None:
    _running.discard(task)
    if not task.cancelled() and (failure := task.exception()) and not isinstance(failure, Error):
        log.error("a task of the client failed", exc_info=failure)


async def within(deadline: float, work: Coroutine[Any, Any, T]) -> T:
    """Raises TimeoutError at the deadline.

    The work gets a task of its own: httpx runs on anyio, and anyio 3 breaks asyncio.timeout() in the task that uses it.
    """
    task = spawn(work)
    try:
        await asyncio.wait([task], timeout=max(0.0, deadline - now()))
        if not task.done():
            raise TimeoutError
        return task.result()
    finally:
        task.cancel()


class SingleFlight(Generic[T]):
    """Runs a function once for all callers that need its result at the same time."""

    def __init__(self, function: Callable[[], Coroutine[Any, Any, T]]) -> None:
        self._function = function
        self._task: asyncio.Task[T] | None = None

    async def __call__(self) -> T:
        if self._task is None or self._task.done():
            self._task = spawn(self._function())
        return await asyncio.shield(self._task)
