"""Keeps the I/O thread going beside busy Python threads.

Each system call gives up the GIL, and getting it back takes a switch interval (5 ms) for each busy thread.
"""

import asyncio
import math
import selectors
import sys
import time
from typing import Any

from ._platform import BaseSelector, after_fork
from ._tasks import now
from ._threads import original

TICK = 0.1  # bounds how late `lost` is set after a resume

_SKIPS_MAX = 16
_LAG_MIN, _LAG_MAX = 0.02, 0.4
_LAG_DECAY = 0.6  # in a second
_SYSTEM_CALLS = 6  # of one request, roughly
_SHORT_INTERVAL = 0.00025  # for each I/O thread, because each wakes up at this interval while it waits for the GIL

_hurried: set[object] = set()
_selectors: set[object] = set()  # one for each I/O thread
_usual_interval, _short_interval = sys.getswitchinterval(), 0.0


class Lag:
    """How late the I/O thread has recently woken up. It must not blame a member for that time."""

    def __init__(self) -> None:
        self.next_tick = math.inf
        self.changed = asyncio.Event()  # ends watch()
        self._peak = self._peak_at = 0.0

    @property
    def seconds(self) -> float:
        seconds: float = self._peak * _LAG_DECAY ** (time.monotonic() - self._peak_at)
        return seconds if seconds >= _LAG_MIN else 0.0

    @property
    def of_request(self) -> float:
        return _SYSTEM_CALLS * self.seconds

    @property
    def of_dial(self) -> float:
        return 2 * self.of_request

    async def watch(self, seconds: float) -> None:
        """Sleeps, but only until the thread is late for a tick. That includes a suspend, which timers do not count."""
        self.changed.clear()
        self.next_tick = now() + TICK
        timer = asyncio.get_running_loop().call_later(seconds, self.changed.set)
        await self.changed.wait()
        timer.cancel()
        self.next_tick = math.inf

    def note_waking(self, due: float) -> bool:
        """Returns whether it was late."""
        if (time_now := now()) >= self.next_tick:
            self.next_tick = time_now + TICK
        if is_late := time_now - due >= _LAG_MIN:
            self._peak, self._peak_at = max(self.seconds, min(time_now - due, _LAG_MAX)), time.monotonic()
            self.changed.set()
        return is_late


class Selector(BaseSelector):
    """Saves the system call in most turns of the loop that have other work, and the turn for each punctual tick.

    Not epoll, whose state a forked child shares and can damage by closing its copies of the sockets.
    """

    def __init__(self, lag: Lag) -> None:
        super().__init__()
        self._lag, self._skips = lag, 0
        _selectors.add(self)

    def close(self) -> None:
        _selectors.discard(self)
        super().close()

    def _selector_cls(self) -> Any:
        return original("select", "poll")()

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        self._skips = (self._skips + 1) % _SKIPS_MAX if timeout == 0 else 0
        if self._skips:
            return []
        until = now() + (math.inf if timeout is None else timeout)
        while True:
            due = min(until, self._lag.next_tick)
            events = super().select(None if due == math.inf else due - now())
            if self._lag.note_waking(due) or events or due == until:
                return events


def hurry(who: object) -> None:
    """Shortens the interpreter's switch interval until all callers have called relax()."""
    global _usual_interval, _short_interval
    _hurried.add(who)
    interval, wanted = sys.getswitchinterval(), _SHORT_INTERVAL * len(_selectors)
    if interval != _short_interval and interval > wanted:
        sys.setswitchinterval(wanted)
        _usual_interval, _short_interval = interval, sys.getswitchinterval()


def relax(*who: object) -> None:
    if _hurried:
        _hurried.difference_update(who)
        if not _hurried and sys.getswitchinterval() == _short_interval:  # else the application has set its own
            sys.setswitchinterval(_usual_interval)


after_fork(lambda: relax(*_hurried))
after_fork(_selectors.clear)
