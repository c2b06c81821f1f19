"""The application's side of lead() and join(): running the work in threads or in tasks."""

import asyncio
import contextlib
import contextvars
import inspect
import os
import threading
from collections.abc import Awaitable, Callable
from typing import Any

from . import _scopes
from ._engine import Engines
from ._errors import invalid
from ._executors import Calls
from ._handles import Block, LockHandle
from ._holds import AsyncAlarm, DeadlineTimer
from ._log import log, logger
from ._retries import pause_after
from ._service import Duty, Service
from ._shards import ShardDuty
from ._threads import Signal, on_this_loop, original, start_thread, until_set

_UNTIL_INTERVAL = 0.05  # a threading.Event has no callbacks

Handler = Callable[[Any, Any], object]  # on_error: it gets a grant and an exception


class _Grant(LockHandle):
    def __init__(self, duty: Duty) -> None:
        self._hold = duty
        self.stop: threading.Event = duty.stop
        self.lost: threading.Event = duty.lost


class _AsyncGrant(LockHandle):
    def __init__(self, duty: Duty, is_shutting_down: Callable[[], bool]) -> None:
        self._hold = duty
        # A hand-over shows only with its cancellation, which would otherwise end a save that has begun.
        self.stop: asyncio.Event = AsyncAlarm(duty, is_shutting_down)
        self.lost: asyncio.Event = AsyncAlarm(duty)
        self._working = True  # false while at most its calls in executors run

    @property
    def held(self) -> bool:
        """Also false while the release waits only for the work's threads, which may check nothing else."""
        return super().held and (self._working or not self.stop.is_set())


class _Numbered(LockHandle):
    _hold: ShardDuty

    @property
    def number(self) -> int:
        """From 0."""
        return self._hold.number


class Leadership(_Grant):
    """One term of lead(). `stop` is set when the work must end. Unless `lost` is set too, its guard still applies."""


class Shard(_Numbered, _Grant):
    """One grant of a shard. `stop` is set when the work must end. Unless `lost` is set too, its guard still applies."""


class AsyncLeadership(_AsyncGrant):
    """Like Leadership. The work is cancelled `grace` seconds after `stop` is set, and at once at a loss."""


class AsyncShard(_Numbered, _AsyncGrant):
    """Like Shard. The work is cancelled `grace` seconds after `stop` is set, and at once at a loss."""


def lead(engines: Engines, service: Service, work: Callable[[Any], object], until: threading.Event | None,
         on_error: Handler | None) -> None:
    """After a failure for `on_error`, one worker resigns and ends, and the next one campaigns."""
    while True:
        worker = Worker(engines, service, work, until, None)
        try:
            worker._lead()
        finally:
            if on_error and worker._unreported:
                _call(on_error, *worker._unreported)
        if not worker._unreported or (until and until.is_set()):
            return
        service = service.successor()


async def lead_async(engines: Engines, service: Service, work: Callable[[Any], Awaitable[object]],
                     on_error: Handler | None, grace: float) -> None:
    while True:
        worker = AsyncWorker(engines, service, work, None, None, grace)
        try:
            async with worker:
                await worker.wait()
        finally:  # a cancellation must not hide a failure to save
            if on_error and worker._unreported and inspect.isawaitable(result := on_error(*worker._unreported)):
                await result
        if not worker._unreported:
            return
        service = service.successor()


class Worker:
    """This process's place in a group. The end of its `with` block calls leave() and wait()."""

    def __init__(self, engines: Engines, service: Service, work: Callable[[Any], object] | None,
                 until: threading.Event | None, on_error: Handler | None) -> None:
        self._engines, self._service, self._work, self._until = engines, service, work, until
        self._on_error = on_error  # of shards
        self._unreported: tuple[_Grant, BaseException] | None = None  # of a leadership
        self._ended, self._pid = Signal(), os.getpid()
        self._awaited = False  # a failure reaches the caller at once
        _scopes.nest(engines, service.nesting)

    def leave(self) -> None:
        """Stops all work, and hands each shard over as its work ends. It does not wait, so the work may call it."""
        self._service.leaving.set()

    def wait(self, timeout: float | None = None) -> bool:
        """Waits until the worker has left, and raises the exception that has ended it. False after `timeout`."""
        self._awaited = True
        if self._pid == os.getpid() and not self._ended.wait(timeout):
            self._awaited = False
            return False
        if self._service.failure is not None:
            raise self._service.failure
        return True

    def __enter__(self) -> "Worker":
        return self

    def __exit__(self, *_: object) -> None:
        self._awaited = True
        self.leave()
        self.wait()

    def _lead(self) -> None:
        self._dispatch(lambda duty: self._perform(duty, Leadership(duty)))
        self._ended.set()
        self.wait()

    def _join(self, wait: float | None) -> "Worker":
        with contextlib.ExitStack() as on_failure:
            _start_thread("coord worker", self._serve_shards)
            on_failure.push(self)
            if not self._service.started.wait(wait):
                raise self._service.retries.timed_out()
            if not self._service.retries.accepted:
                self.wait()
            on_failure.pop_all()
        return self

    def _serve_shards(self) -> None:
        def start(duty: Duty) -> None:
            shard = Shard(duty)
            try:
                threads[shard.number] = _start_thread(f"coord {duty}", lambda: self._perform(duty, shard))
            except Exception as failure:  # such as the limit of threads
                service.fail(failure)
                duty.done.set()
        service, threads = self._service, dict[int, threading.Thread]()
        with service.catching():
            self._dispatch(start)
        for thread in threads.values():
            thread.join()
        # Nothing can interrupt the caller's block, which may last for months.
        if service.failure is not None and service.retries.accepted and not self._awaited:
            logger.error("the %s has left after a failure", service.retries.subject, exc_info=service.failure)
        self._ended.set()
        service.started.set()

    def _dispatch(self, start: Callable[[Duty], None]) -> None:
        service = self._service
        job = self._engines.submit(service.run)
        try:
            if self._until is not None:
                start_thread("coord-until", self._leave_when_set)
            with job.done.calling(service.changed.set):
                while not job.done.is_set():
                    service.changed.wait()
                    for duty in service.take_duties():
                        start(duty)
        finally:  # also after Ctrl-C in lead()
            service.leaving.set()
            service.deserted.set()
            if self._pid == os.getpid():
                job.done.wait()
        with service.catching():
            job.result()

    def _leave_when_set(self) -> None:
        """Not on the I/O thread, because is_set() may block, as that of multiprocessing does."""
        with self._service.catching():
            while self._until is not None and not self._until.is_set() and not self._service.leaving.is_set():
                original("time", "sleep")(_UNTIL_INTERVAL)
        self.leave()

    def _perform(self, duty: Duty, grant: _Grant) -> None:
        while self._work is not None and duty.may_run():
            try:
                with _scopes.working_under(self._engines, duty):
                    _call(self._work, grant)
                break
            except BaseException as failure:
                if self._pid != os.getpid():  # such as the exit of a child that the work has forked
                    raise
                reported = self._service.work_failed(duty, failure)
                pause = self._report(duty, grant, failure) if reported else pause_after(failure)
            duty.stop.wait(pause)
        duty.done.set()

    def _report(self, duty: Duty, grant: _Grant, failure: BaseException) -> float:
        """Returns the pause before the work runs again."""
        try:
            if self._on_error is None:
                self._unreported = grant, failure
            else:
                _call(self._on_error, grant, failure)
        except BaseException as raised:
            if self._pid != os.getpid():
                raise
            self._service.fail(raised, duty)
        return duty.trouble.next_pause()


def _call(function: Callable[..., object], *arguments: object) -> None:
    if inspect.iscoroutine(result := function(*arguments)):
        result.close()
        raise TypeError("an async function as the work or as on_error needs an AsyncClient")


def _start_thread(name: str, function: Callable[[], None]) -> threading.Thread:
    """Under gevent it is a greenlet, like the application's other threads."""
    thread = threading.Thread(target=contextvars.copy_context().run, args=[function], name=name, daemon=True)
    thread.start()
    return thread


class AsyncWorker:
    """Like Worker, for one `async with` block. A failure cancels the block, which then raises it."""

    def __init__(self, engines: Engines, service: Service, work: Callable[[Any], Awaitable[object]] | None,
                 wait: float | None, on_error: Handler | None, grace: float) -> None:
        if not grace >= 0:
            raise invalid(f"grace must be zero or more seconds, not {grace}")
        self._engines, self._service, self._work, self._wait = engines, service, work, wait
        self._on_error, self._grace = on_error, grace
        self._unreported: tuple[_AsyncGrant, BaseException] | None = None
        self._ended = Signal()
        self._dispatching: asyncio.Task[None] | None = None

    def leave(self) -> None:
        self._service.leaving.set()

    async def wait(self) -> None:
        await until_set(self._ended)
        if self._service.failure is not None:
            with _scopes.keeping_cancellation(self._service.nesting):
                raise self._service.failure

    async def __aenter__(self) -> "AsyncWorker":
        if self._dispatching is not None:
            raise RuntimeError("a worker joins only once: call join() again")
        self._block = Block(asyncio.Event())
        _scopes.nest(self._engines, self._service.nesting)
        self._dispatching = asyncio.create_task(self._dispatch())
        self._dispatching.add_done_callback(self._end)
        async with contextlib.AsyncExitStack() as on_failure:
            on_failure.push_async_exit(self)
            try:
                async with asyncio.timeout(self._wait):
                    await until_set(self._service.started, self._ended)
            except TimeoutError:
                raise self._service.retries.timed_out() from None
            if self._ended.is_set():
                await self.wait()
            on_failure.pop_all()
        self._block.enter()
        return self

    async def __aexit__(self, *_: object) -> None:
        self._block.leave()
        self.leave()
        await self.wait()  # leaving continues after another cancellation

    async def _dispatch(self) -> None:
        """Only a cancellation of all tasks reaches it, as at the end of asyncio.run(). The worker then leaves."""
        def start(duty: Duty) -> None:
            tasks.add(task := asyncio.create_task(self._perform(duty)))
            task.add_done_callback(tasks.discard)
            task.add_done_callback(lambda _: duty.done.set())  # also if it is cancelled before its start
        service, tasks = self._service, set[asyncio.Task[None]]()
        with service.catching():
            job = self._engines.submit(service.run)
            while not job.done.is_set() or tasks:
                try:
                    await (asyncio.wait(tasks) if job.done.is_set() else until_set(service.changed, job.done))
                except asyncio.CancelledError:
                    self.leave()
                for duty in service.take_duties():
                    start(duty)
            job.result()

    def _end(self, _: object) -> None:
        self.leave()
        self._ended.set()
        if self._service.failure is not None and not self._service.nesting.outer_loss():  # that cancels it too
            self._block.interrupt()

    def _is_shutting_down(self) -> bool:
        return self._dispatching is not None and self._dispatching.cancelling() > 0

    async def _perform(self, duty: Duty) -> None:
        def interrupt() -> None:
            if (lost := duty.lost.is_set()) not in delivered:  # a loss sets both signals, and must cancel only once
                delivered.add(lost)
                grant.stop.set()
                if lost:
                    grant.lost.set()
                if lost or not self._grace or not grant._working or duty.done.is_set():
                    cancel(lost)
                else:
                    timers.callback(asyncio.get_running_loop().call_later(self._grace, end_grace).cancel)

        def end_grace() -> None:
            if grant._working:
                log.warning("the work for the %s is cancelled: it has outlasted its grace of %g s", duty, self._grace)
                cancel(lost=False)

        def cancel(lost: bool) -> None:
            timers.close()
            assert task is not None
            # After a shutdown's cancellation, another would end the work's `finally` clause.
            if lost or not (self._is_shutting_down() and task.cancelling()):
                task.cancel()
        grant = (AsyncShard if isinstance(duty, ShardDuty) else AsyncLeadership)(duty, self._is_shutting_down)
        task, listener, delivered = asyncio.current_task(), on_this_loop(interrupt), set[bool]()
        calls = Calls()
        with contextlib.ExitStack() as timers, duty.stop.calling(listener), duty.lost.calling(listener), \
                contextlib.closing(DeadlineTimer(duty)), contextlib.suppress(asyncio.CancelledError):
            while self._work is not None and duty.may_run():
                try:
                    grant._working = True
                    with _scopes.working_under(self._engines, duty, calls):
                        await self._work(grant)
                    break
                except GeneratorExit:  # the event loop was closed
                    raise
                except BaseException as failure:
                    if self._is_shutting_down():  # this task may run before the dispatcher
                        self.leave()
                    if reported := self._service.work_failed(duty, failure):
                        await self._report(duty, grant, failure)
                    grant._working = False
                    await calls.outlast()  # first, because next_pause() gives the mark an end
                    duty.end_scope()
                    pause = duty.trouble.next_pause() if reported else pause_after(failure)
                if duty.may_run():
                    await asyncio.sleep(pause)
            grant._working = False
            if not isinstance(duty, ShardDuty):  # a leader resigns when its work returns
                grant.stop.set()
            await calls.outlast()
            duty.end_scope()

    async def _report(self, duty: Duty, grant: _AsyncGrant, failure: BaseException) -> None:
        """Like the work, an async handler is cancelled by the signal to stop."""
        try:
            if self._on_error is None:
                self._unreported = grant, failure
            elif inspect.isawaitable(result := self._on_error(grant, failure)):
                await result
        except GeneratorExit:
            raise
        except BaseException as raised:
            if self._is_shutting_down():
                self.leave()
            if duty.may_run() or not isinstance(raised, asyncio.CancelledError):
                self._service.fail(raised, duty)
