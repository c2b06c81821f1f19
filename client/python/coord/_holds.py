"""Locks, leaderships and renewed leases: acquiring and releasing them.

A request for a lock has no number, because a session has one numbered write at a time. Repeating it changes nothing
while the claim lasts, and Sessions.leave() covers an attempt that arrives later.
"""

import asyncio
import contextlib
import enum
import math
import os
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from ._cluster import Call, Lane
from ._core import Core
from ._errors import Error, LockBusy, LockLost, invalid
from ._http import Request
from ._log import log
from ._pool import Use
from ._session import Claim, Session, not_renewed
from ._tasks import now, spawn
from ._threads import Signal, set_within
from ._values import Data, Json, check_seconds, to_bytes, to_duration, to_json, to_text

_LEAVE_WAIT = 1.0  # for how long the removal of an abandoned claim delays its caller, or the next claim
_POLL = 1800.0  # a grant that a silent member holds back is found by the session's checks
_ANSWER_WAIT = 0.75  # for the member's response at the end of a limited wait
_TRY_MIN = 2.0  # however short the wait, there is time to connect and to ask


class Unguarded(enum.Enum):
    """Pass `guard=coord.UNGUARDED` to a write that must apply even after a loss, or to a hold that must guard none."""

    UNGUARDED = enum.auto()


@dataclass(frozen=True)
class Terms:
    """What each use of a lock, a campaign or a lease asks for."""

    kind: str
    names: Sequence[bytes]  # none for a lease
    ttl: float
    wait: float | None
    arguments: Json
    guard: Unguarded | None = None

    def __post_init__(self) -> None:
        if self.guard is not None and not isinstance(self.guard, Unguarded):
            raise TypeError(f"the guard of a hold must be None or coord.UNGUARDED, not {self.guard!r}")
        check_seconds(ttl=self.ttl, wait=self.wait)
        if self.wait is not None and not self.wait >= 0:
            raise invalid(f"wait must be None or a number of seconds that is not negative, not {self.wait}")

    def __str__(self) -> str:
        return " ".join([self.kind, *(repr(name.decode(errors="replace")) for name in self.names)])

    def is_exclusive(self) -> bool:
        return bool(self.names) and "mode" not in self.arguments and "permits" not in self.arguments


@dataclass
class GuardRef:
    """A hold in the contexts whose writes it guards: see _scopes."""

    client: int
    runner: object  # which has asked for it
    hold: "Hold | None"  # None after its work, so that a task that outlives the work keeps nothing alive


class Hold(Claim):
    """One use, from the request to the release. Any thread may call held() and lose()."""

    def __init__(self, terms: Terms) -> None:
        super().__init__(terms.kind, terms.names, terms.ttl)
        self.terms = terms
        self.on_loss: Callable[[], object] = lambda: None
        self.loss: LockLost | None = None
        self.pid = os.getpid()
        self.acquiring: asyncio.Task[object] | None = None
        self.reached = False  # a request may have reached the cluster
        self.blockers = ""  # who was in the way when it was last seen in the queue
        self.ended = False  # its user has asked for the release
        self.client: object = None  # kept from the garbage collector until then
        self.in_scope = False  # its block or its work is running: see _scopes
        self.outer: Sequence[Hold] = ()  # those in whose scopes it was requested
        self.ref: GuardRef | None = None
        self.writes: set[Signal] = set()  # in flight with its implied guard; the end of each sets its signal
        self._gone = Signal()  # set by its loss, for the holds that are nested in it

    def __str__(self) -> str:
        return str(self.terms)

    @property
    def guard(self) -> str:
        return f"{self.kind}:{to_text(self.names[0])}:{self.token}"

    def held(self) -> bool:
        if os.getpid() != self.pid:
            self.lose(Error("lockNotHeld", "it stays with the parent of this forked process"))
        elif self.session is not None and not self.session.alive():
            self.lose(not_renewed())
        return self.active and self.loss is None

    def lose(self, cause: Error) -> None:
        if self.active and self.loss is None:
            self.loss, self.since = LockLost(cause.code, f"the {self} was lost: {cause.message}"), 0
            self.on_loss()
            self._gone.set()
            if log.is_configured():  # the holder gets a signal, so the loss need not go to standard error
                log.warning("%s", self.loss)

    def end_scope(self) -> None:
        """Any thread may call this. No later write takes the guard implicitly."""
        self.in_scope = False
        if self.ref:
            self.ref.hold = None

    async def await_writes(self, deadline: float) -> None:
        """Precedes a release, which would otherwise overtake writes that the work has not awaited, and fail them.

        No write lasts beyond the deadline, but its caller may be unable to report its end, as below a signal's handler.
        """
        for ended in self.writes.copy():
            if self.held():
                await set_within(deadline - now(), ended, self._gone)

    def outer_loss(self) -> LockLost | None:
        """It stops the work like this hold's own loss, but this hold is then released as usual."""
        return next((each.loss for each in self.outer if each.in_scope and not each.held() and each.loss), None)

    def check_outer(self) -> None:
        if loss := self.outer_loss():
            raise LockLost(loss.code, loss.message)

    @contextlib.contextmanager
    def at_outer_loss(self, listener: Callable[[LockLost], object]) -> Iterator[None]:
        """Calls the listener, on any thread, if an outer hold is lost before or during the block."""
        def check() -> None:
            if loss := self.outer_loss():
                listener(loss)
        with contextlib.ExitStack() as stack:
            for each in self.outer:
                stack.enter_context(each._gone.calling(check))
            check()
            yield

    def request(self, session: Session, *, keep_place: bool) -> Request:
        return Request("POST", self.path, {"session": session.id, "keep_place": keep_place}, self.terms.arguments)

    def read_token(self, json: Json) -> int:
        """From the response to a request or a poll. 0: ask again."""
        return int(json["token"] or 0)

    def time_left(self) -> float:
        """Until it or an outer hold is lost, unless they are renewed."""
        return min((each.session.valid_until - now() for each in [*self.outer, self] if each.session and each.held()),
                   default=math.inf)


class Alarm(Signal):
    """A signal that the loss of the hold, or of an outer one, sets. Its readers check the deadline themselves.

    The I/O thread can be blocked, because the garbage collector runs the application's finalizers on any thread. And a
    forked child has no I/O thread.
    """

    def __init__(self, hold: Hold) -> None:
        super().__init__()
        self._hold = hold

    def is_set(self) -> bool:
        if self._hold.held() and self._hold.outer_loss():
            self.set()
        return super().is_set()

    def wait(self, timeout: float | None = None) -> bool:
        until = now() + (math.inf if timeout is None else timeout)
        with self._hold.at_outer_loss(lambda _: self.is_set()):
            while not super().wait(min(until - now(), self._hold.time_left())):
                if now() >= until:
                    return self.is_set()
        return True


class AsyncAlarm(asyncio.Event):
    """Its is_set() shows a loss before the event loop has set it, because threads continue while that is blocked."""

    def __init__(self, hold: Hold, is_due: Callable[[], bool] = lambda: False) -> None:
        super().__init__()
        self._hold, self._is_due = hold, is_due

    def is_set(self) -> bool:
        lost = self._hold.outer_loss() if self._hold.held() else self._hold.loss
        return super().is_set() or lost is not None or self._is_due()


class DeadlineTimer:
    """Like Alarm, it checks the deadline without the I/O thread: on the application's event loop, until close()."""

    def __init__(self, hold: Hold) -> None:
        self._hold = hold
        self._check()

    def close(self) -> None:
        if self._timer:
            self._timer.cancel()

    def _check(self) -> None:
        left = self._hold.time_left()
        self._timer = asyncio.get_running_loop().call_later(left, self._check) if left < math.inf else None


def for_lock(names: Sequence[Data], *, ttl: float, wait: float | None, shared: bool, permits: int, take: int,
             delay: float, guard: Unguarded | None) -> Terms:
    if not names:
        raise invalid("a lock needs a name")
    arguments = {"name": to_json(names[0]) if len(names) == 1 else None,
                 "names": [to_json(name) for name in names] if len(names) > 1 else None,
                 "mode": "shared" if shared else None, "permits": permits if permits != 1 else None,
                 "take": take if take != 1 else None, "delay": to_duration(delay) if delay else None}
    return Terms("lock", [to_bytes(name) for name in names], ttl, wait,
                 {name: value for name, value in arguments.items() if value is not None}, guard)


def for_election(name: Data, value: Data, *, ttl: float, wait: float | None, delay: float,
                 guard: Unguarded | None) -> Terms:
    arguments = {"name": to_json(name), "value": to_json(value)} | ({"delay": to_duration(delay)} if delay else {})
    return Terms("election", [to_bytes(name)], ttl, wait, arguments, guard)


def for_lease(ttl: float) -> Terms:
    return Terms("lease", [], ttl, None, {})


async def acquire(core: Core, hold: Hold) -> None:
    """However this ends, release() must follow."""
    hold.acquiring = asyncio.current_task()
    try:
        await (_queue_within_limit(core, hold) if hold.names else _join(core, hold))
    except BaseException:
        core.sessions.leave(hold)
        raise
    hold.active = hold.standing = True
    core.cluster.pool.reserve_for_renewals()
    core.sessions.watch_deadlines()


async def release(core: Core, hold: Hold) -> None:
    """Ends the claim in whatever state it is. A loss is left in `hold.loss`."""
    await hold.await_writes(core.cluster.deadline())
    granted, held = hold.active, hold.held()
    if hold.pid != os.getpid() or hold.acquiring is None:
        return
    hold.active = False
    if not granted:
        hold.acquiring.cancel()
        await asyncio.wait([hold.acquiring])
        if hold.acquiring.cancelled():
            await core.sessions.await_withdrawal(hold, _LEAVE_WAIT)
        return
    assert hold.session is not None
    if held:
        await _release_held(core, hold, hold.session)
    elif hold.session.may_let_go() or "delay" not in hold.terms.arguments:
        core.sessions.leave(hold)  # the work has ended, so the next holder need not wait for a TTL
    # Otherwise the claim stays with its session, whose expiry starts the delay.


async def _join(core: Core, hold: Hold) -> Session:
    return await core.sessions.join(hold, core.cluster.deadline(), core.sessions.lanes.openings)


async def _queue_within_limit(core: Core, hold: Hold) -> None:
    wait = hold.terms.wait
    try:
        # A wait of 0 is one try, which the client's timeout limits.
        async with asyncio.timeout(max(wait + _ANSWER_WAIT, _TRY_MIN) if wait else None):
            await _queue(core, hold, math.inf if wait is None else now() + wait)
    except TimeoutError:
        if hold.blockers:
            raise LockBusy("lockBusy", f"after {wait:g}s, {hold.blockers}") from None
        raise Error(core.cluster.failure.code, core.cluster.failure.message) from None


async def _queue(core: Core, hold: Hold, until: float) -> None:
    """A waiter outlasts outages. If its session ends, it queues again with a new one."""
    session = None
    while True:
        try:
            if session is None or not session.alive():
                core.sessions.leave(hold)
                session = await _join(core, hold)
                await core.sessions.await_withdrawal(hold, _LEAVE_WAIT)
            token = await _ask(core, hold, session, until) or await _await_turn(core, hold, session, until)
            while token and session.alive() and not session.is_fresh():  # or it could be lost at once
                await asyncio.sleep(0.05)
            if token and session.alive():
                hold.token = hold.since = token
                return
        except Error as error:
            if error.code == "lockBusy":  # the member has removed the session from the queue
                hold.standing = False
            if session is not None and error.code in ("sessionExpired", "leaseNotFound"):
                session.dismiss(error.message)
            elif error.code != "lockCancelled":
                if now() >= until or not _outlasts(core, hold, error):
                    raise
                await asyncio.sleep(min(0.25 + error.retry_after, until - now()))


def _outlasts(core: Core, hold: Hold, error: Error) -> bool:
    # Until it was seen in the queue, these two may be the cluster's response to its terms.
    if hold.blockers or (hold.reached and error.code not in ("unsupported", "internal")):
        return core.cluster.may_pass(error)
    return error.code == "overloaded" and bool(hold.session and hold.session.id)


async def _ask(core: Core, hold: Hold, session: Session, until: float) -> int:
    """Returns the token, or 0 if the session is queued."""
    request = hold.request(session, keep_place=now() < until)
    return await _send(core, hold, Call(request, core.cluster.deadline(), writes=True), core.sessions.lanes.claims)


async def _await_turn(core: Core, hold: Hold, session: Session, until: float) -> int:
    """Returns the token, or 0 if it is time to ask again."""
    async def poll() -> int:
        async with core.waiting_lane:
            # On this route a timeout would also end the wait, as a failure of the member.
            request = Request("GET", hold.path, {"session": session.id, "name": hold.names[0], "timeout": None})
            end = min(until, now() + _POLL)
            return await _send(core, hold, Call(request, end + core.cluster.settings.timeout, Use.POLL, end))
    if not session.alive():
        return 0
    core.cluster.pool.reserve_for_renewals()
    hold.waiting = waiting = spawn(poll())
    try:
        with core.cluster.replaced.calling(waiting.cancel):  # a silent member may hold the poll
            await asyncio.wait([waiting])
    finally:
        hold.waiting = None
        hold.in_doubt |= waiting.cancel()
    return 0 if waiting.cancelled() else waiting.result()


async def _send(core: Core, hold: Hold, call: Call, lane: Lane | None = None) -> int:
    try:
        json = (await core.cluster.call(call, lane)).json
    finally:
        hold.in_doubt |= call.in_doubt
        hold.reached |= call.in_doubt
    hold.standing = hold.reached = True
    if not json["token"]:
        hold.blockers = json.get("message") or f"the {hold} is taken"
    return hold.read_token(json)


async def _release_held(core: Core, hold: Hold, session: Session) -> None:
    if hold.names:
        request = Request("DELETE", hold.path, {"name": hold.names[0], "session": session.id, "token": hold.token})
    else:
        request = Request("DELETE", f"sessions/{session.id}", {})
    call = Call(request, core.cluster.deadline(), eager=True, writes=True)
    try:
        # With a number, a retry can tell its own release from a break.
        await (session.write if len(session.claims) == 1 else core.cluster.call)(call, core.sessions.lanes.releases)
        hold.standing = False
        if not hold.names:
            session.end()
    except Error as error:
        if error.code not in ("sessionExpired", "leaseNotFound", "lockNotHeld", "staleToken"):
            raise
        # Unless an earlier attempt has released it, or it expired after the work had ended.
        if not call.in_doubt or (call.number and error.code != "sessionExpired"):
            hold.loss = LockLost(error.code, f"the {hold} was lost: {error.message}")
    finally:
        core.sessions.leave(hold)
