"""One session: opening it, renewing it, and checking its claims against the cluster's state.

It is lost once `valid_for` has passed since its last successful renewal was *sent*, whatever a member responds later.
"""

import asyncio
import contextlib
import math
import os
import socket
from collections.abc import Awaitable, Callable, Sequence

from ._cluster import Attempt, Call, Cluster, Lane
from ._errors import Error
from ._http import Query, Request, Response
from ._pool import Use
from ._renewals import Renewals, Timers
from ._tasks import now, spawn
from ._values import Json, read_bytes, to_duration

Key = tuple[str, bytes]  # "lock" or "election", and a name

_ENDS = "leaseNotFound", "sessionExpired", "permissionDenied"
_LATENESS = 0.25  # of a renewal, before a waiter no longer relies on it


class Claim:
    """A user of a session: a lock or a campaign, or without names a lease, a group's worker or a write."""

    def __init__(self, kind: str, names: Sequence[bytes], ttl: float) -> None:
        self.kind, self.names, self.ttl = kind, names, ttl
        self.keys = [(kind, name) for name in names]
        self.path = f"{kind}s/"  # without the slash, a GET lists them all
        self.session: Session | None = None
        self.standing = False  # the cluster has queued or granted it, and is not known to have removed it
        self.in_doubt = False  # a request for it may have arrived unnoticed, or still may
        self.waiting: asyncio.Task[int] | None = None  # while it is queued; cancelled to make it ask again
        self.active = False  # granted, and its work has not ended
        self.token = 0
        self.since = 0  # the revision at which it was last known to be held; 0 if it cannot be broken
        self.verify: Callable[[], Awaitable[None]] | None = None  # looks for a break, if it is not a lock

    def lose(self, cause: Error) -> None:
        pass


class Lanes:
    """Limits on the concurrent calls of all sessions. A member holds a renewal back for up to 0.1 s."""

    def __init__(self) -> None:
        self.holders_renewals = Lane(128)
        self.other_renewals = Lane(96)
        # Each kind has its own queue, so that a burst of one kind delays no other.
        self.openings, self.claims, self.releases, self.checks, self.verifications = (
            Lane(32, patient=True) for _ in range(5))


def not_renewed() -> Error:
    return Error("sessionExpired", "its session was not renewed in time")


class Session:
    def __init__(self, cluster: Cluster, lanes: Lanes, ttl: float, deadline: float, lane: Lane | None) -> None:
        """Starts to open it, in the `lane`."""
        self.id = ""  # until it is open
        self.ttl = self.wanted_ttl = ttl
        self.renewed_at = math.inf  # when the last successful renewal was sent
        self.ended = False  # never reset, so that a renewal cannot revive what another thread has seen as lost
        self._dismissed = False  # the cluster has ended it, as by a kill
        self.claims: set[Claim] = set()
        self.keys: set[Key] = set()  # those of its claims, and the abandoned ones
        self.abandoned: set[Key] = set()  # never claimed again, because a request for them may still arrive
        self.used_at = now()
        self.opening = spawn(self._open(deadline, lane))
        self._cluster, self._lanes = cluster, lanes
        self._valid_for = 0.0
        self._writes = 0
        self._vacancy: list[bool] = []  # one item while nobody uses it; unlike with a flag, taking that is atomic
        self._checked_at = 0.0
        self._renewals = Renewals(cluster, self)
        self._verifying = asyncio.Lock()
        self._tasks: list[asyncio.Task[None]] = []

    @property
    def timers(self) -> Timers:
        return Timers(self.ttl, self.has_holder())

    @property
    def valid_until(self) -> float:
        return self.renewed_at + self._valid_for

    def alive(self) -> bool:
        """Any thread may call this."""
        if now() >= self.valid_until:
            self.ended = True
        return not self.ended

    def is_fresh(self) -> bool:
        return now() < self.renewed_at + self.ttl / 2

    def occupy(self) -> bool:
        """Whether it was vacant. Any thread may call this, and then has it alone until vacate()."""
        try:
            self._vacancy.pop()
        except IndexError:
            return False
        self.used_at = now()
        return True

    def vacate(self) -> None:
        self.used_at, self._vacancy = now(), [True]

    def add(self, claim: Claim) -> None:
        """Sessions.leave() must follow."""
        claim.session, claim.standing, claim.in_doubt = self, False, False
        self.claims.add(claim)
        self.keys.update(claim.keys)

    def has_holder(self) -> bool:
        return any(claim.active for claim in self.claims)

    def end(self, cause: Error | None = None) -> None:
        """Stops the renewals and notifies the claims. The session is left to expire."""
        for claim in self.claims:
            claim.lose(cause or not_renewed())
            if claim.waiting:
                claim.waiting.cancel()
        self.ended = True
        for task in self._tasks:
            task.cancel()

    def dismiss(self, message: str) -> None:
        """The cluster has reported its end."""
        self._dismissed = True
        self.end(Error("sessionExpired", message))

    def may_let_go(self) -> bool:
        """Whether its lost holds have ended in the cluster too, so that their releases cannot skip a delay."""
        return self._dismissed or self.alive()

    def next_number(self) -> str:
        self._writes += 1
        return f"{self.id}/{self._writes}"

    async def write(self, call: Call, lane: Lane | None = None) -> Response:
        """Only one may run at a time."""
        call.writes, call.number = True, call.number if call.begun else self.next_number()
        try:
            return await self._cluster.call(call, lane)
        except Error as error:
            if error.code == "sessionExpired":
                self.dismiss(error.message)
            raise

    async def revoke(self) -> None:
        """Ends every claim that the session has, or that is still in transit."""
        await asyncio.wait([self.opening])
        if self.id:
            await self.call("DELETE", f"sessions/{self.id}", {})

    async def withdraw(self, key: Key, token: int = 0) -> None:
        """Ends the claim, whether it is queued or granted. Only with its token does that let go of a broken one."""
        path, query = f"{key[0]}s/", dict[str, str | bytes](name=key[1], session=self.id)
        if token := token or (await self.call("DELETE", path, {**query, "cancel": True})).json["token"]:
            await self.call("DELETE", path, {**query, "token": token})

    async def call(self, method: str, path: str, query: Query, lane: Lane | None = None) -> Response:
        lane = lane or (self._lanes.verifications if method == "GET" else self._lanes.releases)
        return await self._cluster.call(Call(Request(method, path, query), self._cluster.deadline(), eager=True), lane)

    def lane(self) -> Lane:
        return self._lanes.holders_renewals if self.has_holder() else self._lanes.other_renewals

    async def renew(self, attempt: Attempt, use: Use) -> bool:
        """Sends one renewal. Returns whether a claim may have been broken."""
        since = min((each.since for each in self.claims if each.active and each.since), default=None)
        query = {"since": since, "timeout": to_duration(self.timers.give_up_after)}
        call = Call(Request("POST", f"sessions/{self.id}/renew", query), math.inf, use)
        try:
            renewed = (await self._cluster.send(call, attempt)).json
        except Error as error:
            # Only the cluster's verdict on this request ends the session before its deadline.
            if attempt.sent_at is not None and error.code in _ENDS and not error._refusal:
                message = f"its session could not be renewed: {error.message}"
                self.end(Error(error.code, message)) if error.code == "permissionDenied" else self.dismiss(message)
            raise
        if renewed.get("id") != self.id:
            raise Error("unsupported", "the response to a renewal is not a member's")
        if renewed.get("queued") and len(self.claims) == 1 and not self.abandoned:
            self._checked_at = now() + _LATENESS  # a check would show the same
        return bool(renewed.get("lost"))

    async def verify_holders(self) -> None:
        """Until this succeeds, a renewal must not count: a member may serve renewals and nothing else."""
        async def verify(claim: Claim) -> None:
            if claim.verify is not None:
                return await claim.verify()
            # Several names are held and broken together, so one stands for all.
            shown = await self.call("GET", claim.path, {"name": claim.names[0]})
            if any(int(holder["token"]) == claim.token for holder in shown.json.get("holders", [])):
                claim.since = max(claim.since, shown.revision)
            else:
                claim.lose(Error("lockNotHeld", "it was broken"))
        async with self._verifying:  # reads that began before the renewal's response may have missed the break
            holders = [claim for claim in self.claims if claim.active and claim.since and self.alive()]
            for failure in await asyncio.gather(*map(verify, holders), return_exceptions=True):
                if failure:
                    raise failure

    async def _open(self, deadline: float, lane: Lane | None) -> None:
        try:
            query = {"ttl": to_duration(self.ttl), "name": self._cluster.settings.name, "host": socket.gethostname(),
                     "pid": str(os.getpid())}
            while True:
                # If a response is lost, that session expires unused.
                call = Call(Request("POST", "sessions", query), deadline)
                granted = (await self._cluster.call(call, lane)).json
                assert call.sent_at is not None
                self.ttl = int(granted["ttl_ms"]) / 1000
                self._valid_for = self.timers.valid_for
                if now() < call.sent_at + self._valid_for:
                    break
                await asyncio.sleep(0.1)
                if now() >= deadline:
                    raise Error("deadlineExceeded", f"the cluster responds too slowly for a TTL of {self.ttl} s")
        except BaseException:
            self.ended = True
            raise
        self.id, self.renewed_at = granted["id"], call.sent_at
        self._tasks = [spawn(self._renewals.run()), spawn(self._check_periodically())]

    async def _check_periodically(self) -> None:
        """Finds the grants that a silent poll has missed, and the abandoned claims that have arrived late."""
        while self.alive():
            self._checked_at = now()
            while (pause := self._checked_at + max(0.5, min(self.ttl / 4, 5.0)) - now()) > 0:
                await asyncio.sleep(pause)
                await self._renewals.settled.wait()  # a response may replace the check, and spare a connection
            polls = {claim.keys[0]: claim.waiting for claim in self.claims if claim.waiting}
            if not polls and not self.abandoned:
                continue
            with contextlib.suppress(Error):
                shown = (await self.call("GET", f"sessions/{self.id}", {}, self._lanes.checks)).json
                held, waiting = _read_keys(shown.get("held", [])), _read_keys(shown.get("waiting", []))
                for key in polls.keys() - waiting:
                    polls[key].cancel()
                for key in self.abandoned & (held | waiting):
                    await self.withdraw(key)


def _read_keys(locks: list[Json]) -> set[Key]:
    return {("election" if lock["election"] else "lock", read_bytes(lock["name"])) for lock in locks}
