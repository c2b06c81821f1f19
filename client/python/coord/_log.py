"""The logger "coord", behind a queue. Any thread may log, and none waits.

Handlers, filters, record factories and the arguments' __repr__ are the application's code, and may block. They run on a
thread that the first line starts. It stays, because under gevent each new thread would leak the descriptors of a hub.
"""

import atexit
import contextlib
import functools
import logging
import os
import sys
import time
from collections import deque
from collections.abc import Callable

from ._platform import after_fork
from ._threads import original, start_thread

_BACKLOG_MAX = 10_000  # lines; a lost session logs one for each of up to 4096 shards
_EXIT_WAIT = 5.0

logger = logging.getLogger("coord")  # without a NullHandler, so that unconfigured programs show its warnings


class _Log:
    def __init__(self) -> None:
        self.debug, self.warning, self.error = (functools.partial(self._add, level)
                                                for level in (logging.DEBUG, logging.WARNING, logging.ERROR))
        self.reset()

    def reset(self) -> None:
        """In a forked child, the backlog stays with the parent."""
        self._backlog: deque[Callable[[], None]] = deque()
        self._dropped = 0
        self._writing = original("_thread", "allocate_lock")()  # held while the thread has a backlog to write
        self._wake = original("_thread", "allocate_lock")()  # released once for each backlog
        self._wake.acquire()
        self._has_thread = False

    def is_configured(self) -> bool:
        return logging.Logger.hasHandlers(logger)

    def flush(self, seconds: float) -> bool:
        """Waits for the handlers. False after `seconds`."""
        until = time.monotonic() + seconds
        while self._start() and (self._backlog or self._writing.locked()):
            if time.monotonic() >= until:
                return False
            original("time", "sleep")(0.005)
        return True

    def finish(self) -> None:
        """At the exit, logging and the interpreter would wait for the locks of a blocked handler and of its stream."""
        if self.flush(_EXIT_WAIT):
            return
        self._backlog.clear()
        for handler in [*logger.handlers, *logging.getLogger().handlers, *filter(None, [logging.lastResort])]:
            if handler.lock and handler.lock.acquire(timeout=_EXIT_WAIT / 5):
                handler.lock.release()
            elif handler.lock:
                vars(handler).update(dict.fromkeys(["handle", "acquire", "flush", "close", "release"], lambda *_: None))
                for name in "stdout", "stderr":
                    if getattr(handler, "stream", None) is getattr(sys, name):
                        setattr(sys, name, open(os.devnull, "w"))

    def _add(self, level: int, text: str, *args: object, failure: BaseException | None = None) -> None:
        def write() -> None:
            if logger.isEnabledFor(level):
                trace = None if failure is None else (type(failure), failure, failure.__traceback__)
                record = logger.makeRecord(logger.name, level, code.co_filename, line, text, args, trace, code.co_name)
                record.relativeCreated -= 1000 * (record.created - logged_at)
                record.created, record.msecs = logged_at, logged_at % 1 * 1000 // 1
                logger.handle(record)
        if level < logging.Logger.getEffectiveLevel(logger):  # isEnabledFor() may wait for a lock
            return
        logged_at, code, line = time.time(), sys._getframe(1).f_code, sys._getframe(1).f_lineno
        if len(self._backlog) < _BACKLOG_MAX:
            self._backlog.append(write)
        else:
            self._dropped += 1
        self._start()

    def _start(self) -> bool:
        """False at the limit of threads. The next line then tries again."""
        if self._backlog and self._writing.acquire(blocking=False):
            try:
                if not self._has_thread:
                    start_thread("coord-log", self._serve)
            except RuntimeError:
                self._writing.release()
                return False
            self._has_thread = True
            self._wake.release()
        return True

    def _serve(self) -> None:
        while self._wake.acquire():
            self._write_backlog()

    def _write_backlog(self) -> None:
        while self._backlog:
            with contextlib.suppress(BaseException):  # a handler's failure costs only its line
                self._backlog.popleft()()
            if len(self._backlog) < _BACKLOG_MAX / 2 and (dropped := self._dropped):
                self._dropped -= dropped
                self.warning("%d lines were dropped, because a log handler is too slow", dropped)
        self._writing.release()
        self._start()  # for a line that was added just before the release


log = _Log()
atexit.register(log.finish)
after_fork(log.reset)
