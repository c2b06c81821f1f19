"""Calls to the cluster: attempts until a deadline, and the outcome of all of them.

The next attempt starts when one fails, or beside one that is silent (a hedged request). So a hung member costs little
time, also behind a balancer, and a slow response still counts. An attempt that was sent outlives its call, because
cancelling it would close its connection.
"""

import asyncio
import contextlib
import math
import random
from collections import deque
from contextvars import ContextVar
from dataclasses import dataclass, field

from . import _gil
from ._directory import Directory
from ._errors import PATH_FAILURES, TRANSIENT, VERDICTS, Error, Outcome, make_error
from ._http import Connection, Request, Response
from ._log import log
from ._login import Login
from ._pool import STALL, Endpoint, Pool, Use
from ._settings import Settings
from ._tasks import detach, now, spawn, wake, woken_within
from ._values import to_duration

_PATIENCE = 2.0  # a live member responds or refuses sooner
_PATIENCE_MAX = 600.0
_PAUSE_MIN, _PAUSE_MAX = 0.01, 0.2  # between two attempts, doubling
_LONG_WAIT = 5.0  # only the polls for locks last longer
_HEDGES_MAX = 16  # so that they add little to an overload
_ABANDONED_MAX = 32  # attempts that outlive their calls and keep their connections; those of a whole lane
_TOKEN_CHECK_INTERVAL = 10.0  # timers do not count suspend
_NO_RESPONSE = Error("deadlineExceeded", "no member responded in time")  # shared, so only copies are raised

# Set by a task without a deadline, whose calls must not time out while a large response arrives on a slow link.
outlasts_transfers = ContextVar("coord.outlasts_transfers", default=False)


@dataclass
class Call:
    """A request that is safe to repeat, and the state of its attempts."""

    request: Request
    deadline: float
    use: Use = Use.CALL
    wait_until: float = 0.0  # of a poll: until when the member may hold its response back
    patience: float = _PATIENCE  # how much longer a response should take at most; doubles after each timeout
    eager: bool = False  # it is cheap and a lock waits for it, so it is hedged early
    writes: bool = False  # its errors have an outcome
    number: str | None = None  # of a write: SESSION/NUMBER, which makes it apply once
    begun: "Attempt | None" = None  # the first attempt, if a caller's thread has sent it

    sent_at: float | None = None  # when the attempt that ended last was sent; None if it was not
    in_doubt: bool = False  # an attempt without a result may have taken effect, or still may
    started_at: float = field(default_factory=now)
    tries: int = 0
    logged_in_again: bool = False
    pause: float = _PAUSE_MIN
    attempt_ended: asyncio.Future[bool] | None = None


@dataclass(eq=False)
class Attempt:
    patience: float  # unless it is a poll, it fails after a silence of twice as long
    started_at: float = field(default_factory=now)
    logins: int | None = None  # Login.count; None if the login itself failed
    endpoint: Endpoint | None = None
    connection: Connection | None = None
    sent_at: float | None = None
    left: bool = False

    @property
    def silent_since(self) -> float:
        if self.connection is None:
            return self.started_at
        return math.inf if self.connection.sends_much else self.connection.used_at  # a copy would only add load


class Lane(asyncio.Semaphore):
    """Limits the calls of one kind that run at once, and so their connections."""

    def __init__(self, size: int, *, patient: bool = False) -> None:
        super().__init__(size)
        self._patient = patient  # the time in the queue does not count while the calls ahead succeed
        self._succeeded_at = 0.0  # of the latest call
        self._durations = deque[float](maxlen=2 * size)  # of the latest calls; more than one stall can delay

    async def enter(self, deadline: float) -> float:
        """Returns the deadline for the call, after which release() must follow."""
        if not self.locked():
            await self.acquire()
            return deadline
        queued_at = now()
        while (left := deadline + self._extension(queued_at) - now()) > 0:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(left):
                    await self.acquire()
                deadline += self._extension(queued_at)
                if deadline - now() > min(self._durations, default=0.0):
                    return deadline
                self.release()  # it would only delay the calls that can still be in time
                break
        raise Error("deadlineExceeded", "the operation timed out behind this client's earlier ones")

    def note_success(self, entered_at: float) -> None:
        self._succeeded_at = now()
        self._durations.append(self._succeeded_at - entered_at)

    def _extension(self, queued_at: float) -> float:
        return max(0.0, self._succeeded_at - queued_at) if self._patient else 0.0


class Cluster:
    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.lag = _gil.Lag()
        self.pool = Pool(settings, self.lag)
        self.failure = _NO_RESPONSE  # the latest transient one, unless a call has succeeded since
        self.poll_refused_at = -math.inf  # for a quota, or the limit of open files
        self._directory = Directory(settings, self.pool)
        self.replaced = self._directory.replaced
        self.login = Login(settings, self._directory, self.pool)
        self._hedges: set[asyncio.Task[Response]] = set()
        self._abandoned: set[asyncio.Task[object]] = set()
        self._maintaining = False

    def deadline(self) -> float:
        return now() + self.settings.timeout

    def patience(self, wanted: float = _PATIENCE) -> float:
        return min(wanted, self.settings.timeout / 2.5)  # leaves time for another member

    def prefers(self, endpoint: Endpoint) -> bool:
        """Whether it gets the requests, and can spare a connection. Any thread may call this."""
        return endpoint is self.pool.current and not (endpoint.draining or endpoint.is_scarce()
                                                      or self._directory.has_failed(endpoint))

    def note_success(self) -> None:
        """Any thread may call this."""
        self.failure = _NO_RESPONSE

    def replacement(self) -> Error:
        """The error of calls and loops while `replaced` is set."""
        return Error("wrongCluster", self._directory.foreign.message)

    def may_pass(self, error: Error) -> bool:
        """Whether work without a deadline should continue after the error, if its request has succeeded before."""
        return (error.code in TRANSIENT or error.code in PATH_FAILURES - {"wrongCluster"}
                or (error.code == "unauthenticated" and self.login.may_change))

    async def call(self, call: Call, lane: Lane | None = None) -> Response:
        call.patience = self.patience(call.patience)
        attempts: dict[asyncio.Task[Response], Attempt] = {}
        if call.begun:
            call.tries, attempts[asyncio.create_task(self._attempt(call, call.begun))] = 1, call.begun
        entered = None
        try:
            if lane:
                call.deadline, entered = await lane.enter(call.deadline), lane
            entered_at = now()
            response = await self._run(call, attempts)
            if lane:
                lane.note_success(entered_at)
            return response
        except Error as error:
            failure = error
        finally:
            if entered:
                entered.release()
            for task, attempt in attempts.items():
                self.abandon(attempt, task)
                if call.use is Use.POLL:
                    task.cancel()
                if call.tries > 1:
                    self.end_silent_polls(attempt)
                self._hedges.discard(task)
                call.in_doubt |= attempt.sent_at is not None
        raise make_error(failure.code, failure.message, _outcome(call, failure), failure.retry_after)

    async def log_out(self, deadline: float) -> None:
        if self.login.has_password and self.login.token:
            with contextlib.suppress(Error):  # then the token expires
                await self.call(Call(Request("POST", "logout", {}), deadline))

    async def send(self, call: Call, attempt: Attempt) -> Response:
        """Makes one attempt, without retries."""
        if attempt is not call.begun:
            await self.login.ensure()
            attempt.logins = self.login.count
        try:
            return await self._send(call, attempt)
        except Error as error:
            self._directory.weigh(error)
            if error.code == "unauthenticated" and attempt.logins is not None:
                self.login.refused(attempt.logins)
            raise

    def leave(self, attempt: Attempt, error: Error | None = None) -> None:
        """The attempt has failed or is silent, so the next one goes elsewhere."""
        if attempt.endpoint and (error or not attempt.left):  # one silence must not keep its endpoint from its turn
            attempt.left = True
            self._directory.failed(attempt.endpoint, error)

    def abandon(self, attempt: Attempt, task: asyncio.Task[object]) -> None:
        """Nobody waits for the attempt. It may still end by itself, which saves its connection."""
        self._abandoned.add(detach(task))
        task.add_done_callback(self._abandoned.discard)
        if attempt.connection is None or attempt.connection.sends_much or len(self._abandoned) > _ABANDONED_MAX:
            task.cancel()

    def end_silent_polls(self, overtaken: Attempt) -> None:
        """If the attempt's member stays silent, its polls follow the other requests."""
        if (left := overtaken.endpoint) and left is not self.pool.current:
            asyncio.get_running_loop().call_later(STALL, left.end_silent_polls, overtaken.started_at)

    async def _run(self, call: Call, attempts: dict[asyncio.Task[Response], Attempt]) -> Response:
        failure, next_at = _NO_RESPONSE, now()
        stagger = call.patience / 4 if call.eager else self.settings.timeout / 5
        while now() < call.deadline and (attempts or next_at < call.deadline or not failure.retry_after):
            if now() >= next_at:
                if attempts:
                    next_at = max(each.silent_since + stagger + self._lag_of(each) for each in attempts.values())
                if now() >= next_at:
                    self._start_attempt(call, attempts)
                    next_at = math.inf if now() < call.wait_until else now() + stagger  # a poll may be silent
            pause = min(next_at, call.deadline) - now()
            if not attempts:
                await asyncio.sleep(pause)
                continue
            call.attempt_ended = asyncio.Future()
            await woken_within(pause, call.attempt_ended)
            for task in [each for each in attempts if each.done()]:
                attempt = attempts.pop(task)
                call.sent_at = attempt.sent_at
                try:
                    return task.result()
                except Error as error:
                    failure = self._judge(call, attempt, error)
                    next_at = now() + self._pause_after(call, failure)
            for each in attempts.values() if outlasts_transfers.get() else ():
                if each.connection and each.connection.received_at > (each.sent_at or math.inf):
                    call.deadline = max(call.deadline, each.connection.received_at + self.settings.timeout)
        raise make_error(failure.code, failure.message, failure.outcome, failure.retry_after)

    def _lag_of(self, attempt: Attempt) -> float:
        """How much of its silence may be this client's own doing."""
        return self.lag.of_dial if attempt.sent_at is None else self.lag.of_request

    def _start_attempt(self, call: Call, attempts: dict[asyncio.Task[Response], Attempt]) -> None:
        if attempts and len(self._hedges) >= _HEDGES_MAX:
            return
        for silent in attempts.values():
            self.leave(silent)
        attempt = Attempt(call.patience + self.lag.of_request)
        call.tries += 1
        task = asyncio.create_task(self._attempt(call, attempt))
        if attempts:
            self._hedges.add(task)
            task.add_done_callback(self._hedges.discard)
            asyncio.get_running_loop().call_later(attempt.patience, self._hedges.discard, task)
        attempts[task] = attempt

    async def _attempt(self, call: Call, attempt: Attempt) -> Response:
        try:
            return await self.send(call, attempt)
        finally:
            wake(call.attempt_ended)  # a turn of the loop sooner than a callback of the task

    async def _connect(self, call: Call, attempt: Attempt) -> None:
        attempt.endpoint = endpoint = await self._directory.choose()
        if not self._maintaining:
            self._maintaining = True
            spawn(self._directory.review_periodically())
            spawn(self._directory.follow_members())
            spawn(self._renew_token())
        attempt.connection = await endpoint.take(attempt.patience, call.use, urgent=call.eager or call.tries > 1)
        attempt.endpoint = self.pool.endpoint(attempt.connection.address)
        attempt.sent_at = now()

    async def _send(self, call: Call, attempt: Attempt) -> Response:
        if attempt is not call.begun:
            await self._connect(call, attempt)
        assert attempt.connection and attempt.endpoint
        wait = max(0.001, call.wait_until - now())  # the poll for a lock must not have 0
        timeout = member_timeout(min(attempt.patience, call.deadline - now()))
        query = {"wait": to_duration(wait) if call.use is Use.POLL else None, "timeout": timeout,
                 "elapsed": None if call.request.began is None else to_duration(now() - call.request.began)}
        request = call.request.with_defaults(query)
        # Hedges take over from a silent attempt, so it can wait longer for a member that is only slow.
        silence = attempt.patience + (wait if call.use is Use.POLL else attempt.patience)
        headers = {"Idempotency-Key": call.number} if call.number else {}
        response = await attempt.endpoint.send(attempt.connection, request, headers, silence, call.use)
        self.note_success()
        self._directory.served(attempt.endpoint)
        return response

    def _judge(self, call: Call, attempt: Attempt, failure: Error) -> Error:
        """Returns the call's error so far, or raises it if it is final."""
        log.debug("%s %s failed: %s", call.request.method, call.request.path, failure)
        # A member reports an expired session as in doubt because it does not know that no attempt came before.
        if attempt.sent_at is not None and failure.outcome != "notApplied" and failure.code != "sessionExpired":
            call.in_doubt = True
        if failure.code == "unauthenticated":
            # Unless the credentials have changed since the attempt, only one new login is worth a try.
            may_log_in = self.login.has_password and not call.logged_in_again
            if attempt.logins is None or (attempt.logins == self.login.count and not may_log_in):
                raise failure
            call.logged_in_again = True
            return failure
        if failure.code == "overloaded" and call.use is Use.POLL:
            self.poll_refused_at = now()
        if failure.code == "deadlineExceeded":
            if call.deadline < attempt.started_at + call.patience / 2:  # its time was spent in the queue
                return failure
            call.patience = min(2 * attempt.patience, _PATIENCE_MAX)
        # If only the chosen member is unusable, for example for its certificate, another may do.
        if attempt.endpoint and attempt.sent_at is None and attempt.endpoint.is_to_blame(failure):
            self.leave(attempt, failure)
            failure = self._directory.explain(failure)
        elif attempt.endpoint and (failure.code == "wrongCluster" or failure._refusal):
            self.leave(attempt, failure := Error("unreachable", failure.message))  # a balancer has other members
        elif failure.code in PATH_FAILURES:
            self.leave(attempt, failure)
        if failure.code not in TRANSIENT:
            raise failure
        if self.replaced.is_set():
            raise self.replacement()
        self.failure = failure
        return failure

    def _pause_after(self, call: Call, failure: Error) -> float:
        pause, call.pause = call.pause * random.uniform(0.5, 1), min(2 * call.pause, _PAUSE_MAX)
        # The handshakes for a fleet's renewals go first. Meanwhile the session's checks find a grant.
        if call.started_at + _LONG_WAIT < now() < call.wait_until - _LONG_WAIT:
            pause += random.uniform(0, _LONG_WAIT)
        return pause + failure.retry_after

    async def _renew_token(self) -> None:
        while self.login.has_password or self.login.token:
            if self.login.token and now() >= self.login.renew_at:
                try:
                    call = Call(Request("POST", "login/renew", {}), self.deadline(), Use.RENEWAL, eager=True)
                    self.login.renewed((await self.call(call)).json["ttl_ms"])
                except Error as error:
                    if not self.may_pass(error):
                        log.warning("the login cannot be renewed: %s", error)
                        self.login.renewed(0)
            pause = max(self.login.renew_at - now(), 0.25) if self.login.token else 1
            await asyncio.sleep(min(pause, _TOKEN_CHECK_INTERVAL))


def member_timeout(patience: float) -> str:
    """The member gives up first, so that its error arrives, with a cause and an outcome."""
    return to_duration(0.75 * max(0.0, patience))


def _outcome(call: Call, failure: Error) -> Outcome:
    if not call.writes or not call.in_doubt or failure.code in VERDICTS:
        return "notApplied"
    return "applied" if failure.outcome == "applied" else "unknown"
