"""Jobs: a call is a hold of the lock with the job's name, which ends with a report. See client/docs/jobs.md."""

import asyncio
import contextlib
import inspect
import math
import os
import threading
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Literal

from . import _holds, _scopes
from ._cluster import Call
from ._core import Core
from ._engine import Engines, Job
from ._errors import VERDICTS, Error, invalid, make_error
from ._executors import Calls
from ._handles import LockHandle
from ._http import Request
from ._log import logger
from ._retries import pause_after
from ._session import Session
from ._tasks import now
from ._threads import on_this_loop, until_set
from ._trouble import reason_of
from ._values import Data, Json, check_seconds, read_key, to_bytes, to_duration, to_json, to_text

_RUNS_PER_PAGE_MAX = 256
# After these errors, a caller would assume that its work has not run.
_REFUSALS = frozenset({"unauthenticated", "permissionDenied", "overloaded", "quotaExceeded", "storageFull"})


@dataclass(frozen=True)
class RunInfo:
    """A run that a job remembers. `started` is of its first attempt, and the fields after it are of the last."""

    id: str
    key: str
    outcome: Literal["pending", "running", "done", "failed", "lost"]
    attempts: int
    no_retry: bool
    started: datetime | None
    ended: datetime | None
    host: str
    pid: int
    reason: str


@dataclass(frozen=True)
class JobInfo:
    """A job and its latest runs, newest first."""

    name: str
    running: bool
    failed: bool
    overdue: bool
    last_done: datetime | None
    expect_every: float  # 0: it is never overdue
    run_count: int
    runs: Sequence[RunInfo]


class JobCall(_holds.Hold):
    def __init__(self, name: Data, *, id: Data | None, window: float | None, expect_every: float | None, retry: bool,
                 ttl: float, wait: float | None, delay: float, max_time: float | None,
                 guard: _holds.Unguarded | None) -> None:
        if (id is None) == (window is None) or not (id or window):
            raise invalid("a job needs either an id that is not empty or a window")
        check_seconds(max_time=max_time)
        if max_time is not None and not max_time > 0:
            raise invalid(f"max_time must be None or a number of seconds above 0, not {max_time}")
        durations = {"window": window, "expect_every": expect_every, "delay": delay or None}
        arguments: Json = {field: to_duration(value) for field, value in durations.items() if value is not None}
        arguments |= {"name": to_json(name), "no_retry": not retry} | ({"id": to_json(id)} if id else {})
        super().__init__(_holds.Terms("lock", [to_bytes(name)], ttl, wait, arguments, guard))
        self.run: RunInfo | None = None  # from the latest response; its id keeps later requests with that run
        self.max_time, self.timed_out = max_time, False
        self._began = now()

    def __str__(self) -> str:
        return f"attempt at the job {to_text(self.names[0])!r}"

    def request(self, session: Session, *, keep_place: bool) -> Request:
        query: Json = {"session": session.id, "keep_place": keep_place, "resume": self.run and self.run.id}
        return Request("POST", "jobs/", query, self.terms.arguments, self._began)

    def read_token(self, json: Json) -> int:
        if "run" not in json:  # the lock's poll lacks the attempt's number
            return 0
        self.run = run = _read_run(json["run"])
        if run.outcome == "done" or (run.no_retry and run.outcome in ("failed", "lost")):
            self.standing = False
            raise Error("runFailed", f"the run {run.id!r} of the job {to_text(self.names[0])!r} has the outcome "
                                     f"{run.outcome}, and may have no second attempt")
        return super().read_token(json)

    def has_turn(self, acquired: Job[None]) -> bool:
        """False if the run is done."""
        self.check_outer()
        if self.run and self.run.outcome == "done":
            return False
        acquired.result()
        if not self.held() and self.loss:
            raise self.loss
        return True


class _Run(LockHandle):
    def __init__(self, call: JobCall) -> None:
        assert call.run is not None
        self._hold = call
        self.id, self.key, self.attempt = call.run.id, call.run.key, call.run.attempts


class Run(_Run):
    """One attempt at a run. `key` is the same for all attempts, and `attempt` counts from 1. A loss sets `stop`."""

    stop: threading.Event


class AsyncRun(_Run):
    """Like Run. A loss, or a cancellation of the call, cancels the work and sets `stop`."""

    stop: asyncio.Event
    _working = True  # false while at most its calls in executors run

    @property
    def held(self) -> bool:
        """Also false while the release waits only for the threads of stopped work, which may check nothing else."""
        return super().held and (self._working or not self.stop.is_set())


def run_once(engines: Engines, call: JobCall, work: Callable[[Run], object]) -> bool:
    if inspect.iscoroutinefunction(work):
        raise TypeError("an async function as the work needs an AsyncClient")
    _check_work(work)
    stop = _holds.Alarm(call)
    call.on_loss = stop.set
    _scopes.nest(engines, call)
    call.check_outer()
    try:
        acquired = engines.submit(_holds.acquire, call)
        with call.at_outer_loss(lambda _: acquired.cancel()):
            acquired.done.wait()
        if not call.has_turn(acquired):
            return False
        (run := Run(call)).stop = stop
        with _time_limit(engines, call), _scopes.working_under(engines, call):
            _check_complete(run, work(run))
    except BaseException as failure:
        stop.set()
        with contextlib.suppress(Error):
            engines.submit(_finish, call, _explain(call, failure)).done.wait()
        raise
    (finished := engines.submit(_finish, call, None)).done.wait()  # the report continues after Ctrl-C
    finished.result()
    return True


async def run_once_async(engines: Engines, call: JobCall, work: Callable[[AsyncRun], Awaitable[object]]) -> bool:
    _check_work(work)
    _scopes.nest(engines, call)
    with _scopes.keeping_cancellation(call):
        call.check_outer()
        return await _attempt(engines, call, work)


async def _attempt(engines: Engines, call: JobCall, work: Callable[[AsyncRun], Awaitable[object]]) -> bool:
    try:
        await until_set((acquired := engines.submit(_holds.acquire, call)).done)
        if not call.has_turn(acquired):
            return False
        await _perform(engines, call, work)
    except GeneratorExit:  # the event loop was closed
        raise
    except BaseException as failure:
        with contextlib.suppress(Error):
            await until_set(engines.submit(_finish, call, _explain(call, failure)).done)
        raise
    await until_set((finished := engines.submit(_finish, call, None)).done)
    finished.result()
    return True


async def _perform(engines: Engines, call: JobCall, work: Callable[[AsyncRun], Awaitable[object]]) -> None:
    """Runs the work in a task, and returns when its calls in executors have ended too."""
    async def perform() -> None:
        calls = Calls()
        try:
            if call.held():
                with _scopes.working_under(engines, call, calls):
                    _check_complete(run, await result if inspect.isawaitable(result := work(run)) else result)
        except BaseException:
            run.stop.set()
            raise
        finally:
            run._working = False
            await calls.outlast()
            call.end_scope()

    def interrupt() -> None:
        run.stop.set()
        task.cancel()

    def is_cancelled() -> bool:
        return caller is not None and caller.cancelling() > cancellations
    caller, run = asyncio.current_task(), AsyncRun(call)
    cancellations = caller.cancelling() if caller else 0
    run.stop = _holds.AsyncAlarm(call, lambda: call.timed_out or is_cancelled())
    call.on_loss = on_this_loop(interrupt)
    task = asyncio.create_task(perform())
    try:
        with contextlib.closing(_holds.DeadlineTimer(call)), _time_limit(engines, call):
            await task
    except asyncio.CancelledError:
        if call.loss is None:  # otherwise _finish() raises that
            raise
    except Error:
        if not is_cancelled():
            raise
    if is_cancelled():  # also if the work has caught the cancellation
        raise asyncio.CancelledError


@contextlib.contextmanager
def _time_limit(engines: Engines, call: JobCall) -> Iterator[None]:
    """Stops the work after its max_time as a loss does, but keeps the lock. The timer runs on the I/O thread."""
    async def expire(_: Core, seconds: float) -> None:
        await asyncio.sleep(seconds)
        call.timed_out = True
        call.on_loss()

    def check(cause: BaseException | None) -> None:
        if call.timed_out and call.loss is None:
            raise Error("deadlineExceeded", f"the {call} took more than {call.max_time} s") from cause
    timer = None
    if call.max_time is not None:
        with contextlib.suppress(Error):  # closing the client stops the work too
            timer = engines.submit(expire, call.max_time)
    try:
        yield
    except (Exception, asyncio.CancelledError) as failure:
        check(failure)
        raise
    finally:
        if timer and call.pid == os.getpid():
            timer.cancel()
    check(None)


def _check_work(work: object) -> None:
    if not callable(work) or inspect.isgeneratorfunction(work) or inspect.isasyncgenfunction(work):
        raise TypeError(f"the work must be a function, and no generator, not {work!r}")


def _check_complete(run: Run | AsyncRun, result: object) -> None:
    if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
        if inspect.iscoroutine(result):
            result.close()
        raise TypeError(f"the work has returned a {type(result).__name__}, which has not run to its end")
    if run.stop.is_set():  # also by the application, such as a handler for SIGTERM
        run._hold.check_outer()
        raise run._hold.loss or Error("cancelled", f"the {run._hold} was asked to stop, so its run is not done")


def _explain(call: JobCall, failure: BaseException) -> str:
    if isinstance(failure, SystemExit) and not failure.code and call.active:  # the process would seem to have succeeded
        logger.warning("the %s has failed: its work must return, and not call sys.exit()", call)
    return reason_of(failure)


async def _finish(core: Core, call: JobCall, reason: str | None) -> None:
    """Ends the call in whatever state it is. Without a reason, the run is done.

    The report has no number, so that a repetition gets its result after the session has ended. An outage does not count
    against the TTL, so it can still prevent a second attempt when the session seems long lost.
    """
    await call.await_writes(core.cluster.deadline())
    if not call.held():
        await _holds.release(core, call)
        raise call.loss or Error("cancelled", f"the {call} has not begun")
    assert call.session is not None and call.run is not None
    call.active = False
    query: Json = {"name": call.names[0], "session": call.session.id, "token": call.token, "id": call.run.id,
                   "outcome": "done" if reason is None else "failed", "reason": reason}
    until, in_doubt = now() + max(math.inf if call.terms.wait is None else call.terms.wait, call.ttl), False
    while call.standing:
        report = Call(Request("PUT", "jobs/", query), core.cluster.deadline(), eager=True, writes=True,
                      in_doubt=in_doubt)
        try:
            await core.cluster.call(report, core.sessions.lanes.releases)
            call.standing = False
        except Error as error:
            # Without a login the session expires, unlike in an outage.
            expired = error.code == "unauthenticated" and not call.session.alive()
            if reason is not None or expired or now() >= until or not core.cluster.may_pass(error):
                core.sessions.leave(call)
                raise make_error("lockNotHeld" if error.code in VERDICTS | _REFUSALS else error.code,
                                 f"cannot record the {call}, whose work has run: {error.message}",
                                 error.outcome, 0) from None
            in_doubt = report.in_doubt
            await asyncio.sleep(pause_after(error))
    core.sessions.leave(call)


async def job_show(core: Core, name: Data, *, limit: int = 20) -> JobInfo | None:
    """The job with up to `limit` runs, or None."""
    runs, cursor = list[Json](), None
    while True:
        query: Json = {"name": to_bytes(name), "limit": min(limit - len(runs), _RUNS_PER_PAGE_MAX), "cursor": cursor}
        try:
            page = await core.read(Request("GET", "jobs/", query))
        except Error as error:
            if error.code == "lockNotFound" and not runs:
                return None
            raise
        runs, cursor = runs + page.json["runs"], page.json.get("cursor")
        if not page.json["more"] or len(runs) >= limit:
            return _read_job(page.json | {"runs": runs})


async def job_list(core: Core, prefix: Data = "") -> list[JobInfo]:
    """The jobs whose names have the prefix, each with only its latest run."""
    jobs: list[JobInfo] = []
    page: Json = {"more": True, "cursor": None}
    while page["more"]:
        page = (await core.read(Request("GET", "jobs", {"prefix": to_bytes(prefix), "cursor": page["cursor"]}))).json
        jobs += map(_read_job, page["jobs"])
    return jobs


async def job_forget(core: Core, name: Data, *, id: Data | None = None, all: bool = False) -> None:
    """For administrators: forgets the run `id`, which can then run again, or with `all` the job."""
    await core.write(Request("DELETE", "jobs/", {"name": to_bytes(name), "id": id, "all": all}))


def _read_time(text: str | None) -> datetime | None:
    return datetime.fromisoformat(text) if text else None


def _read_run(json: Json) -> RunInfo:
    return RunInfo(read_key(json["id"]), json["key"], json["outcome"], int(json["attempts"]), json["no_retry"],
                   _read_time(json["started"]), _read_time(json["ended"]), read_key(json["host"] or ""),
                   int(json["pid"] or 0), read_key(json["reason"] or ""))


def _read_job(json: Json) -> JobInfo:
    return JobInfo(read_key(json["name"]), json["running"], json["failed"], json["overdue"],
                   _read_time(json["last_done"]), int(json["expect_every_ms"] or 0) / 1000, int(json["run_count"]),
                   [_read_run(each) for each in json["runs"]])
