"""The I/O thread. All logic runs there, once, as coroutines; Client and AsyncClient only wait in different ways.

So renewals and deadlines do not depend on the caller's threads or event loop, and neither KeyboardInterrupt nor a
cancellation can strike in the middle of a step. The exception is Client's operations on keys: see _lines.
"""

import asyncio
import contextlib
import contextvars
import os
import sys
import weakref
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Concatenate, Generic, ParamSpec, TypeVar

from . import _gil, _settings
from ._core import Core
from ._errors import Error
from ._lines import Lines
from ._log import log
from ._settings import File, Settings
from ._tasks import now
from ._threads import Signal, is_patched, original, start_thread

P = ParamSpec("P")
T = TypeVar("T")

_CLOSE_TIMEOUT = 2.0  # for closing the sessions and logging out; what is left then expires
_LOG_WAIT = 1.0  # after close(), a process may end without its exit handlers


class Job(Generic[T]):
    """An operation on the I/O thread, as other threads see it. A concurrent Future has a lock that gevent patches."""

    task: asyncio.Task[T]  # set on the I/O thread

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.done = Signal()
        self._loop = loop

    def result(self) -> T:
        """It must be done."""
        try:
            return self.task.result()
        except asyncio.CancelledError:
            raise Error("cancelled", "the client was closed", "unknown") from None
        except Error as error:
            raise error.with_traceback(None)  # the caller's frames matter, not the I/O thread's

    def wait(self) -> T:
        try:
            self.done.wait()
        finally:
            self.cancel()  # after Ctrl-C
        return self.result()

    def cancel(self) -> None:
        if not self.done.is_set():
            with contextlib.suppress(RuntimeError):  # the loop was closed
                self._loop.call_soon_threadsafe(lambda: self.task.cancel())


class Engine:
    """The thread starts with the first operation."""

    def __init__(self, settings: Settings) -> None:
        self.stopped = Signal()
        self._core = Core(settings)
        self.lines = Lines(self, self._core)
        self._mutex = original("_thread", "RLock")()  # orders submissions and closing
        self._loop: asyncio.AbstractEventLoop | None = None
        self._get_thread = original("_thread", "get_ident")
        self._thread: int | None = None  # while the loop runs
        self._closed = False
        self._closing = asyncio.Event()
        self._operations: set[asyncio.Task[Any]] = set()

    def submit(self, operation: Callable[[Core], Coroutine[Any, Any, T]]) -> Job[T]:
        with self._mutex:
            if self._closed or sys.is_finalizing():
                raise Error("cancelled", "the client was closed")
            if self._loop is None:
                loop = asyncio.SelectorEventLoop(_gil.Selector(self._core.cluster.lag))
                # Otherwise asyncio calls the application's log handlers on this loop.
                loop.set_debug(False)
                loop.set_exception_handler(lambda _, it: log.error("%s", it["message"], failure=it.get("exception")))
                start_thread("coord", lambda: self._serve(loop))
                self._loop = loop
            job: Job[T] = Job(self._loop)
            # Background tasks must not keep the caller's context alive.
            self._loop.call_soon_threadsafe(self._start, job, operation, context=contextvars.Context())
        self.refuse_own_thread()
        return job

    def close(self) -> None:
        with self._mutex:
            if self._loop is None or sys.is_finalizing():  # then the thread no longer runs
                self.stopped.set()
            elif not self._closed:
                self._loop.call_soon_threadsafe(self._closing.set)
            self._closed = True

    def may_block(self) -> bool:
        """Whether this thread may wait on a socket. Under gevent, that would stop the other greenlets."""
        return not (self._closed or sys.is_finalizing() or is_patched() or self._thread == self._get_thread())

    def refuse_own_thread(self) -> None:
        """A finalizer may run on the I/O thread, where waiting would stop all renewals."""
        if self._thread == self._get_thread():
            raise Error("invalidArgument", "the client's own thread cannot wait for it", "unknown")

    def _start(self, job: Job[T], operation: Callable[[Core], Coroutine[Any, Any, T]]) -> None:
        async def run() -> T:
            return await operation(self._core)  # a TypeError for its arguments must reach the caller too

        def finish(task: asyncio.Task[T]) -> None:
            self._operations.discard(task)
            if not task.cancelled():
                task.exception()  # or asyncio logs it if the caller has gone
            job.done.set()
        job.task = asyncio.create_task(run())
        job.task.add_done_callback(finish)
        self._operations.add(job.task)

    def _serve(self, loop: asyncio.AbstractEventLoop) -> None:
        self._thread = self._get_thread()
        try:
            loop.run_until_complete(self._run_until_closed())
            loop.run_until_complete(loop.shutdown_asyncgens())
        finally:
            self._thread = None  # another thread may get the same id
            loop.close()
            log.flush(_LOG_WAIT)
            self.stopped.set()

    async def _run_until_closed(self) -> None:
        await self._closing.wait()
        await asyncio.sleep(0)  # every submitted operation has started, so a release takes effect
        await _cancel(self._operations - self._core.lingering)
        if self._core.lingering:
            self._core.sessions.lose_all()
            self.stopped.set()
            await asyncio.wait(self._core.lingering)
        deadline = now() + min(self._core.cluster.settings.timeout, _CLOSE_TIMEOUT)
        await self._core.sessions.close(deadline)
        await self._core.cluster.log_out(deadline)
        while others := asyncio.all_tasks() - {asyncio.current_task()}:
            await _cancel(others)
        self._core.cluster.pool.close()


async def _cancel(tasks: set[asyncio.Task[Any]]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


class Engines:
    """One engine for each process: a forked child has no I/O thread, and must not touch its parent's sessions."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._by_pid = {os.getpid(): Engine(settings)}
        # Not at exit, when other threads may still be working under a lock.
        weakref.finalize(self, _close_own, self._by_pid).atexit = False

    def submit(self, operation: Callable[Concatenate[Core, P], Coroutine[Any, Any, T]], /, *args: P.args,
               **kwargs: P.kwargs) -> Job[T]:
        return self._own().submit(lambda core: operation(core, *args, **kwargs))

    def lines(self) -> Lines:
        return self._own().lines

    def close(self) -> Signal:
        engine = self._own()
        engine.close()
        engine.refuse_own_thread()
        return engine.stopped

    def __reduce__(self) -> tuple[object, ...]:
        return Engines, (self._settings,)

    def _own(self) -> Engine:
        pid = os.getpid()
        return self._by_pid.get(pid) or self._by_pid.setdefault(pid, Engine(self._settings))


def _close_own(by_pid: dict[int, Engine]) -> None:
    if engine := by_pid.get(os.getpid()):
        engine.close()


class BaseClient:
    def __init__(self, endpoints: str | Sequence[str] | None = None, *, timeout: float | None = None,
                 name: str | None = None, tls: bool | None = None, tls_ca: File | None = None,
                 tls_cert: File | None = None, tls_key: File | None = None, user: str | None = None,
                 password: str | None = None, token: str | None = None, stay: bool | None = None,
                 login: File | None = None) -> None:
        """Connects at the first operation. An argument that is left out comes from its COORDCTL_ variable.

        `endpoints` are HOST:PORT of members, as a list or separated by commas. `timeout` limits one operation,
        including its retries (default: 5 s). `name` is shown with the client's locks (default: the program's).
        With `stay`, the client uses only `endpoints`, and prefers a random one of them instead of the leader.
        `login` is the path of a login file. With it, the variables for endpoints, TLS and credentials are ignored.
        """
        file = _settings.read_login(login)
        addresses, source = _settings.read_endpoints(endpoints, file, tls)
        self._engines = Engines(Settings(
            addresses, _settings.read_timeout(timeout), _settings.read_name(name),
            _settings.read_tls(tls, tls_ca, tls_cert, tls_key, file),
            _settings.read_credentials(user, password, token, file), _settings.read_switch(stay, "STAY"), source))
