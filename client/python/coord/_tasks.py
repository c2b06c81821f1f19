"""The clock, and helpers for the tasks of the I/O thread."""

import asyncio
import time
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Generic, TypeVar, cast

from ._errors import TRANSIENT, Error
from ._log import log
from ._platform import CLOCK

A = TypeVar("A")
T = TypeVar("T")

_running: set[asyncio.Task[Any]] = set()  # an event loop has only weak references to its tasks


def now() -> float:
    """Seconds on a clock that counts suspend, unlike time.monotonic() on Linux."""
    return time.monotonic() if CLOCK is None else time.clock_gettime(CLOCK)


def spawn(work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
    """Starts a task that need not be awaited. It may fail with an Error; any other exception is logged."""
    return detach(asyncio.create_task(work))


def detach(task: asyncio.Task[T]) -> asyncio.Task[T]:
    """Lets a task continue as if spawn() had started it."""
    _running.add(task)
    task.add_done_callback(_forget)
    return task


def _forget(task: asyncio.Task[Any]) -> None:
    _running.discard(task)
    if not task.cancelled() and (failure := task.exception()) and not isinstance(failure, Error):
        log.error("a task of the client failed", failure=failure)


def run_inline(work: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that never suspends, on this thread."""
    try:
        work.send(None)
    except StopIteration as end:
        return cast(T, end.value)
    raise AssertionError("the coroutine has suspended")


async def first_success(function: Callable[[A], Coroutine[Any, Any, T]], choices: Sequence[A], stagger: float) -> T:
    """Tries the next choice after each failure, and beside the running tries after `stagger` seconds of silence."""
    untried, errors = list(choices), []
    running: set[asyncio.Task[T]] = set()
    try:
        while untried or running:
            if untried:
                running.add(spawn(function(untried.pop(0))))
            done, running = await asyncio.wait(running, timeout=stagger, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                try:
                    return task.result()
                except Error as error:
                    errors.append(error)
    finally:
        for task in running:
            task.cancel()
    raise max(errors, key=lambda error: error.code in TRANSIENT)


async def woken_within(seconds: float, woken: asyncio.Future[bool]) -> bool:
    """Waits for wake(). It costs less than an Event with asyncio.timeout(), and each call waits twice."""
    timer = woken.get_loop().call_later(seconds, wake, woken, False)
    try:
        return await woken
    finally:
        timer.cancel()


def wake(woken: asyncio.Future[bool] | None, in_time: bool = True) -> None:
    if woken is not None and not woken.done():
        woken.set_result(in_time)


class SingleFlight(Generic[T]):
    """Runs a function once for all callers that need its result at the same time."""

    def __init__(self, function: Callable[[], Coroutine[Any, Any, T]]) -> None:
        self._function = function
        self._task: asyncio.Task[T] | None = None

    def start(self) -> asyncio.Task[T]:
        if self._task is None or self._task.done():
            self._task = spawn(self._function())
        return self._task

    async def __call__(self) -> T:
        await asyncio.wait([task := self.start()])
        return task.result()
