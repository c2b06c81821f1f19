"""Keeps the I/O thread going beside busy Python threads.

Each system call gives up the GIL, and getting it back takes a switch interval (5 ms) for each busy thread.
"""

import asyncio
import os
import selectors
import sys
import time
from typing import Any

from ._threads import original

_SKIPS_MAX = 16
_LAG_MIN, _LAG_MAX = 0.02, 0.4
_SYSTEM_CALLS = 6  # of one request, roughly
_SHORT_INTERVAL = 0.00025

_hurried: set[object] = set()
_usual_interval = sys.getswitchinterval()


class Selector(selectors.PollSelector):
    """Saves the system call in most turns of the loop that have other work.

    Not epoll, whose state a forked child shares and can damage by closing its copies of the sockets.
    """

    _skips = 0

    def _selector_cls(self) -> Any:
        return original("select", "poll")()

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        self._skips = (self._skips + 1) % _SKIPS_MAX if timeout == 0 else 0
        return [] if self._skips else super().select(timeout)


class Lag:
    """How late the I/O thread has recently woken up. It must not blame a member for that time."""

    seconds = 0.0

    @property
    def of_request(self) -> float:
        return _SYSTEM_CALLS * self.seconds

    async def measure(self, pause: float) -> None:
        due = time.monotonic() + pause
        await asyncio.sleep(pause)
        seconds = max(0.95 * self.seconds, min(time.monotonic() - due, _LAG_MAX))
        self.seconds = seconds if seconds >= _LAG_MIN else 0.0


def hurry(who: object) -> None:
    """Shortens the interpreter's switch interval until all callers have called relax()."""
    global _usual_interval
    _hurried.add(who)
    if (interval := sys.getswitchinterval()) > _SHORT_INTERVAL:
        _usual_interval = interval
        sys.setswitchinterval(_SHORT_INTERVAL)


def relax(*who: object) -> None:
    if _hurried:
        _hurried.difference_update(who)
        if not _hurried and sys.getswitchinterval() == _SHORT_INTERVAL:  # else the application has set its own
            sys.setswitchinterval(_usual_interval)


os.register_at_fork(after_in_child=lambda: relax(*_hurried))
