"""Locks, leaderships and renewed leases: acquiring them, noticing their loss, and releasing them."""

import asyncio
import math
import os
from collections.abc import Callable, Sequence

from ._cluster import Call, Cluster
from ._core import Core
from ._errors import TRANSIENT, Error, LockLost, invalid
from ._http import Request
from ._sessions import Session, not_renewed
from ._tasks import log, now
from ._values import Data, Json, to_bytes, to_duration, to_json

# Timers do not count suspend, so this bounds how late `lost` is set after a resume.
_CHECK_INTERVAL = 0.1
_LEAVE_WAIT = 1.0  # for how long an interrupted waiter delays its caller to leave the queue


class Hold:
    """One claim, from the request to the release. Any thread may call held() and lose()."""

    def __init__(self, kind: str, names: Sequence[Data], ttl: float, wait: float | None, arguments: Json) -> None:
        if wait is not None and not wait >= 0:
            raise invalid(f"wait must be None or a number of seconds that is not negative, not {wait}")
        self.kind, self.ttl, self.wait, self.arguments = kind, ttl, wait, arguments
        self.names = [to_bytes(name) for name in names]  # none for a lease
        self.on_loss: Callable[[], object] = lambda: None
        self.session: Session | None = None
        self.token = self.since = 0
        self.active = False  # granted, and its block has not ended
        self.loss: LockLost | None = None
        self.pid = os.getpid()
        self.acquiring: asyncio.Task[object] | None = None
        self.timer: asyncio.TimerHandle | None = None

    def __str__(self) -> str:
        return " ".join([self.kind, *(repr(name.decode(errors="replace")) for name in self.names)])

    @property
    def path(self) -> str:
        return f"{self.kind}s/"  # without the slash, a GET lists them all

    def held(self) -> bool:
        if os.getpid() != self.pid:
            self.lose(Error("lockNotHeld", "it stays with the parent of this forked process"))
        elif self.session is not None and not self.session.alive():
            self.lose(not_renewed())
        return self.active and self.loss is None

    def lose(self, cause: Error) -> None:
        if self.active and self.loss is None:
            self.loss = LockLost(cause.code, f"the {self} was lost: {cause.message}")
            self.on_loss()
            log.warning("%s", self.loss)

    async def verify(self, cluster: Cluster, deadline: float, patience: float) -> None:
        # Several names are held and broken together, so one stands for all.
        shown = await cluster.call(Call(Request("GET", self.path, {"name": self.names[0]}), deadline, 0, patience))
        if any(int(holder["token"]) == self.token for holder in shown.json.get("holders", [])):
            self.since = max(self.since, shown.revision)
        else:
            self.lose(Error("lockNotHeld", "it was broken"))


class Handle:
    _manager: object  # collecting it would release the lock under a caller of __enter__() who keeps only the handle

    def __init__(self, hold: Hold) -> None:
        self._hold = hold

    @property
    def held(self) -> bool:
        """Whether it is still held. It reads the clock, so it is right even straight after a pause of the process."""
        return self._hold.held()

    def __repr__(self) -> str:
        return f"<{self._hold}, {'held' if self.held else 'not held'}>"


class LockHandle(Handle):
    @property
    def token(self) -> int:
        """The fencing token: greater than that of every earlier holder."""
        return self._hold.token


class LeaseHandle(Handle):
    @property
    def id(self) -> int:
        assert self._hold.session is not None
        return int(self._hold.session.id)


def for_lock(names: Sequence[Data], *, ttl: float, wait: float | None, shared: bool, permits: int, take: int,
             delay: float) -> Hold:
    if not names:
        raise invalid("a lock needs a name")
    # Older members refuse the arguments that they do not know, so defaults are left out.
    arguments = {"name": to_json(names[0]) if len(names) == 1 else None,
                 "names": [to_json(name) for name in names] if len(names) > 1 else None,
                 "mode": "shared" if shared else None, "permits": permits if permits != 1 else None,
                 "take": take if take != 1 else None, "delay": to_duration(delay) if delay else None}
    return Hold("lock", names, ttl, wait, {name: value for name, value in arguments.items() if value is not None})


def for_election(name: Data, value: Data, *, ttl: float, wait: float | None, delay: float) -> Hold:
    arguments = {"name": to_json(name), "value": to_json(value)}
    return Hold("election", [name], ttl, wait, arguments | ({"delay": to_duration(delay)} if delay else {}))


def for_lease(ttl: float) -> Hold:
    return Hold("lease", [], ttl, None, {})


async def acquire(core: Core, hold: Hold) -> None:
    """However this ends, release() must follow."""
    hold.acquiring = asyncio.current_task()
    if hold.names:
        await _queue(core, hold)
    else:
        hold.session = await core.sessions.take(hold.ttl, core.cluster.deadline())
    assert hold.session is not None
    hold.session.holder, hold.active = hold, True
    _check_deadline(hold)


async def release(core: Core, hold: Hold) -> None:
    """Ends the claim in whatever state it is. A loss is left in `hold.loss`."""
    session, granted, held = hold.session, hold.active, hold.held()
    if hold.pid != os.getpid():
        return
    for pending in hold.acquiring, hold.timer:
        if pending is not None:
            pending.cancel()
    if session is None:
        return
    hold.active, session.holder = False, None
    if not granted:
        await asyncio.wait([core.sessions.discard(session)], timeout=_LEAVE_WAIT)
    elif held:
        await _release_held(core, hold, session)
    elif "delay" in hold.arguments:
        core.sessions.end(session)  # a revocation would skip the delay
    else:
        core.sessions.discard(session)  # the work has ended, so the next holder need not wait for the expiry


def _check_deadline(hold: Hold) -> None:
    if hold.held() and hold.session is not None:
        pause = min(_CHECK_INTERVAL, hold.session.valid_until - now())
        hold.timer = asyncio.get_running_loop().call_later(pause, _check_deadline, hold)


async def _queue(core: Core, hold: Hold) -> None:
    """A waiter outlasts outages. If its session ends, it queues again with a new one."""
    until = math.inf if hold.wait is None else now() + hold.wait
    queued = False
    while True:
        if hold.session is not None and not hold.session.alive():
            core.sessions.discard(hold.session)
            hold.session = None
        try:
            session = hold.session = hold.session or await core.sessions.take(hold.ttl, core.cluster.deadline())
            token = await _ask(core, hold, session, max(0.0, until - now()))
        except Error as error:
            if error.code == "lockBusy":  # the member has removed the session from the queue
                core.sessions.give_back(session)
                hold.session = None
            if error.code in ("sessionExpired", "leaseNotFound", "lockCancelled"):
                continue
            if not queued or error.code not in TRANSIENT or now() >= until:
                raise
            await asyncio.sleep(min(0.1 + error.retry_after, until - now()))
            continue
        if token and session.alive():
            hold.token = hold.since = token
            return
        queued = True


async def _ask(core: Core, hold: Hold, session: Session, left: float) -> int:
    """One long poll, short enough to notice a silent member. Returns the token, or 0 while the session is queued."""
    wait = min(left, max(1.0, min(session.ttl / 4, 5.0)))
    query: Json = {"session": session.id, "wait": to_duration(wait), "keep_place": wait < left}
    call = Call(Request("POST", hold.path, query, hold.arguments), core.cluster.deadline() + wait, wait)
    return int((await core.sessions.write(session, call)).json["token"] or 0)


async def _release_held(core: Core, hold: Hold, session: Session) -> None:
    if hold.names:
        request = Request("DELETE", hold.path, {"name": hold.names[0], "session": session.id, "token": hold.token})
    else:
        request = Request("DELETE", f"sessions/{session.id}", {})
    call = Call(request, core.cluster.deadline())
    try:
        await core.sessions.write(session, call)
    except Error as error:
        core.sessions.discard(session)
        if error.code == "sessionExpired" and call.in_doubt:
            return  # released by an earlier attempt, or expired after the work had ended
        if error.code not in ("sessionExpired", "lockNotHeld", "staleToken"):
            raise
        hold.loss = LockLost(error.code, f"the {hold} was lost: {error.message}")
    else:
        core.sessions.give_back(session) if hold.names else core.sessions.end(session)
