"""Threads of the operating system, and signals between them that also work after gevent's monkey patching.

gevent turns threads into greenlets. As one of those, the I/O loop would count as running in the application's thread,
stop whenever another greenlet computes, and survive a fork. So it uses the unpatched functions, and shares no patched
lock with the application.
"""

import asyncio
import contextlib
import importlib
import math
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

_WAIT_MAX = 3600.0  # gevent takes a wait without a timer for a deadlock


def original(module: str, name: str) -> Any:
    """The attribute as it is without monkey patching."""
    if is_patched():
        return sys.modules["gevent.monkey"].get_original(module, name)
    return getattr(importlib.import_module(module), name)


def start_thread(name: str, function: Callable[[], None]) -> None:
    if is_patched():
        original("_thread", "start_new_thread")(function, ())
    else:
        threading.Thread(target=function, name=name, daemon=True).start()


class Signal(threading.Event):
    """An Event that any thread may set, and whose wait() blocks only the calling greenlet. It has no lock."""

    def __init__(self) -> None:
        self._is_set = False
        self._listeners: list[Callable[[], object]] = []

    def __repr__(self) -> str:
        return f"<Event, {'set' if self._is_set else 'unset'}>"

    def is_set(self) -> bool:
        return self._is_set

    def clear(self) -> None:
        self._is_set = False

    def set(self) -> None:
        self._is_set = True
        for listener in self._listeners.copy():
            listener()

    def wait(self, timeout: float | None = None) -> bool:
        until = time.monotonic() + (math.inf if timeout is None else timeout)
        with _sleeper() as (sleep, wake), self.calling(wake):
            while not self._is_set and not sleep(max(0.0, min(until - time.monotonic(), _WAIT_MAX))):
                if time.monotonic() >= until:
                    return self._is_set
        return True

    @contextlib.contextmanager
    def calling(self, listener: Callable[[], object]) -> Iterator[None]:
        """set() calls the listener during the block, which must check is_set() before it waits."""
        self._listeners.append(listener)
        try:
            yield
        finally:
            self._listeners.remove(listener)


def on_this_loop(function: Callable[[], None]) -> Callable[[], None]:
    """Wraps the function so that any thread can have it called on the running event loop."""
    loop = asyncio.get_running_loop()

    def schedule() -> None:
        with contextlib.suppress(RuntimeError):  # the loop was closed
            loop.call_soon_threadsafe(function)
    return schedule


async def until_set(*signals: Signal) -> None:
    """Waits for the first of them."""
    event = asyncio.Event()
    with contextlib.ExitStack() as stack:
        for signal in signals:
            stack.enter_context(signal.calling(on_this_loop(event.set)))
        if not any(signal.is_set() for signal in signals):
            await event.wait()


async def set_within(seconds: float | None, *signals: Signal) -> bool:
    """Like until_set(). False if none is set in time."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await until_set(*signals)
            return True
    return False


def is_patched() -> bool:
    return bool(getattr(sys.modules.get("gevent.monkey"), "saved", None))


@contextlib.contextmanager
def _sleeper() -> Iterator[tuple[Callable[[float], bool], Callable[[], object]]]:
    """A function that sleeps and returns whether it was woken, and one that wakes it from any thread."""
    if is_patched():
        # Not run_callback_threadsafe(): it changes the loop's count of watchers while the loop runs without the GIL.
        # A lost update can end the program with LoopExit.
        watcher, event = sys.modules["gevent"].get_hub().loop.async_(), importlib.import_module("gevent.event").Event()
        watcher.start(event.set)
        try:
            yield event.wait, watcher.send
        finally:
            watcher.stop()
        return
    lock = threading.Lock()
    lock.acquire()

    def wake() -> None:
        try:
            lock.release()
        except RuntimeError:  # woken twice
            pass
    yield lambda seconds: lock.acquire(True, seconds), wake
