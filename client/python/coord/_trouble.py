"""Failures and hangs that a worker with `on_error` outlasts: the pauses after them, and a shard's mark."""

import math
import random
import traceback

from ._tasks import now

_PAUSE_MIN, _PAUSE_MAX = 0.25, 30.0
_RECOVERY = 10.0  # for how long the work must run again without a failure
_REASON_BYTES_MAX = 256

Mark = tuple[str, str]  # "failing", "hung" or "none", and the reason
UNMARKED: Mark = "none", ""


class Trouble:
    """Of one work. One thread at a time changes it, and any thread may call mark()."""

    def __init__(self) -> None:
        self._state = UNMARKED, math.inf  # and until when; one attribute, so that they change together
        self._pause = _PAUSE_MIN

    def mark(self) -> Mark:
        mark, until = self._state
        return mark if now() < until else UNMARKED

    def show(self, mark: Mark) -> None:
        self._state = mark, math.inf

    def add_failure(self, failure: BaseException) -> None:
        """The mark has no end until next_pause(), so that a blocked handler does not hide it."""
        if self.mark() == UNMARKED:
            self._pause = _PAUSE_MIN
        text = "".join(traceback.format_exception_only(type(failure), failure)).strip()
        self.show(("failing", text.encode(errors="backslashreplace")[:_REASON_BYTES_MAX].decode(errors="ignore")))

    def next_pause(self) -> float:
        pause, self._pause = self._pause * random.uniform(0.75, 1), min(2 * self._pause, _PAUSE_MAX)
        self._state = self._state[0], now() + pause + _RECOVERY
        return pause
