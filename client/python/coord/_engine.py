"""The I/O thread. All logic runs there, once, as coroutines; Client and AsyncClient only wait in different ways.

So renewals and deadlines do not depend on the caller's threads or event loop, and neither KeyboardInterrupt nor a
cancellation can strike in the middle of a step.
"""

import asyncio
import os
import selectors
import sys
import threading
import weakref
from collections.abc import Callable, Coroutine, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Concatenate, ParamSpec, TypeVar

from . import _settings
from ._core import Core
from ._errors import Error
from ._settings import File, Settings
from ._tasks import now

P = ParamSpec("P")
T = TypeVar("T")

_CLOSE_TIMEOUT = 2.0  # for closing the sessions and logging out; what is left then expires


class _Lookups(ThreadPoolExecutor):
    """Resolves host names. A real pool refuses work once the main thread has ended, though others may hold locks."""

    def submit(self, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        def run() -> None:
            try:
                future.set_result(function(*args, **kwargs))
            except Exception as error:
                future.set_exception(error)
        future: Future[T] = Future()
        future.set_running_or_notify_cancel()
        threading.Thread(target=run, name="coord-lookup", daemon=True).start()
        return future


class Engine:
    """The thread starts with the first operation."""

    def __init__(self, settings: Settings) -> None:
        self._core = Core(settings)
        self._mutex = threading.RLock()  # orders submissions and closing
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None
        self._closed = False
        self._closing = asyncio.Event()
        self._stopped: Future[None] = Future()
        self._stopped.set_running_or_notify_cancel()  # a waiter must not cancel it
        self._operations: set[asyncio.Task[Any]] = set()

    def submit(self, operation: Callable[[Core], Coroutine[Any, Any, T]]) -> Future[T]:
        with self._mutex:
            if self._closed or sys.is_finalizing():
                raise Error("cancelled", "the client was closed")
            if self._loop is None:
                # Not epoll, whose state a forked child shares and can damage by closing its copies of the sockets.
                loop = asyncio.SelectorEventLoop(selectors.PollSelector())
                loop.set_default_executor(_Lookups())
                self._thread = threading.Thread(target=self._serve, args=[loop], name="coord", daemon=True)
                self._thread.start()
                self._loop = loop
            return self._if_awaitable(asyncio.run_coroutine_threadsafe(self._run(operation), self._loop))

    def close(self) -> Future[None]:
        with self._mutex:
            if not self._closed:
                self._closed = True
                if self._loop is None or sys.is_finalizing():  # then the thread no longer runs
                    self._stopped.set_result(None)
                else:
                    # In a task, so that it starts after those of all submitted operations.
                    asyncio.run_coroutine_threadsafe(self._begin_closing(), self._loop)
        return self._if_awaitable(self._stopped)

    def _if_awaitable(self, future: Future[T]) -> Future[T]:
        """A finalizer or a log handler may run on the I/O thread, where waiting would stop all renewals."""
        if threading.current_thread() is self._thread:
            future = Future()
            future.set_exception(Error("invalidArgument", "the client's own thread cannot wait for it", "unknown"))
        return future

    async def _run(self, operation: Callable[[Core], Coroutine[Any, Any, T]]) -> T:
        task = asyncio.current_task()
        assert task is not None
        self._operations.add(task)
        try:
            return await operation(self._core)
        except Error as error:
            raise error.with_traceback(None)  # the caller's frames matter, not this thread's
        except asyncio.CancelledError:
            if self._closed:
                raise Error("cancelled", "the client was closed", "unknown") from None
            raise
        finally:
            self._operations.discard(task)

    async def _begin_closing(self) -> None:
        self._closing.set()

    def _serve(self, loop: asyncio.AbstractEventLoop) -> None:
        try:
            loop.run_until_complete(self._run_until_closed())
            loop.run_until_complete(loop.shutdown_asyncgens())
        finally:
            loop.close()
            self._stopped.set_result(None)

    async def _run_until_closed(self) -> None:
        await self._closing.wait()
        await _cancel(self._operations)
        deadline = now() + min(self._core.cluster.settings.timeout, _CLOSE_TIMEOUT)
        await self._core.sessions.close(deadline)
        await self._core.cluster.log_out(deadline)
        while others := asyncio.all_tasks() - {asyncio.current_task()}:
            await _cancel(others)
        await self._core.cluster.disconnect()


async def _cancel(tasks: set[asyncio.Task[Any]]) -> None:
    while running := [task for task in tasks if not task.done()]:
        for task in running:
            task.cancel()
        await asyncio.wait(running, timeout=0.1)  # anyio can swallow a cancellation


class Engines:
    """One engine for each process: a forked child has no I/O thread, and must not touch its parent's sessions."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._by_pid = {os.getpid(): Engine(settings)}
        # Not at exit, when other threads may still be working under a lock.
        weakref.finalize(self, _close_own, self._by_pid).atexit = False

    def submit(self, operation: Callable[Concatenate[Core, P], Coroutine[Any, Any, T]], /, *args: P.args,
               **kwargs: P.kwargs) -> Future[T]:
        return self._own().submit(lambda core: operation(core, *args, **kwargs))

    def close(self) -> Future[None]:
        return self._own().close()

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
                 password: str | None = None, token: str | None = None) -> None:
        """Connects at the first operation. An argument that is left out comes from its COORDCTL_ variable.

        `endpoints` are HOST:PORT of members, as a list or separated by commas. `timeout` limits one operation,
        including its retries (default: 5 s). `name` is shown with the client's locks (default: the program's).
        """
        self._engines = Engines(Settings(
            _settings.read_endpoints(endpoints), _settings.read_timeout(timeout), _settings.read_name(name),
            _settings.read_tls(tls, tls_ca, tls_cert, tls_key), _settings.read_credentials(user, password, token)))
