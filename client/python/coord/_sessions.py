"""The sessions of a client: which claim uses which, and the removal of the claims that nobody wants any more.

Over HTTP a session carries one numbered write at a time, and revoking it is the end of a lease. So each write and each
lease has a session to itself. Locks with different names can share one, which saves renewals.
"""

import asyncio
import functools
from collections.abc import Awaitable, Callable, Iterable

from . import _gil
from ._cluster import Cluster, Lane
from ._errors import Error
from ._session import Claim, Key, Lanes, Session
from ._tasks import SingleFlight, now, spawn

_UNSHARED = 4  # locks share only beyond this many sessions, because the end of a session loses all its locks
_KEYS_MAX = 256  # of one session; after a break, each of its locks is read
_IDLE_MAX, _SWEEP_INTERVAL = 30.0, 10.0
# The I/O thread hurries if its lag, or the age of the last acknowledged renewal, exceeds this part of a TTL.
_LAG_PART, _OVERDUE_PART = 1 / 200, 1 / 4


class Sessions:
    def __init__(self, cluster: Cluster) -> None:
        self.lanes = Lanes()
        self._cluster = cluster
        self._open: list[Session] = []
        self._removals: dict[asyncio.Task[None], frozenset[Key]] = {}
        self._sweep = SingleFlight(self._sweep_periodically)
        self._watch = SingleFlight(self._watch_deadlines)

    async def join(self, claim: Claim, deadline: float, lane: Lane | None) -> Session:
        """Finds or opens a session for the claim. However this ends, leave() must follow."""
        if (session := self.find(claim)) is None:
            self._forget_ended()
            self._open.append(session := Session(self._cluster, self.lanes, claim.ttl, deadline, lane))
            self._sweep.start()
        session.add(claim)
        if not session.id:
            await asyncio.wait([session.opening])
            session.opening.result()
        return session

    def leave(self, claim: Claim) -> None:
        """If the cluster has the claim, or may get it yet, it is removed in the background."""
        if (session := claim.session) is None or claim not in session.claims:
            return
        session.claims.remove(claim)
        if remains := claim.standing or claim.in_doubt:
            session.abandoned.update(claim.keys)
        else:
            session.keys.difference_update(claim.keys)
        if not session.claims and (remains or session.abandoned):
            self._revoke(session)
        elif remains:
            token = claim.token if claim.standing else 0
            self._remove(functools.partial(session.withdraw, claim.keys[0], token), claim.keys)
        elif not session.claims:
            session.vacate()

    def watch_deadlines(self) -> None:
        """Must follow each grant."""
        self._watch.start()
        self._cluster.lag.changed.set()

    async def await_withdrawal(self, claim: Claim, seconds: float) -> None:
        """Waits until the client's abandoned claims on the same names are gone."""
        if removals := [task for task, keys in self._removals.items() if not keys.isdisjoint(claim.keys)]:
            await asyncio.wait(removals, timeout=seconds)

    def lose_all(self) -> None:
        """Stops the work of a closed client, but not the renewals."""
        for claim in [claim for session in self._open for claim in session.claims]:
            claim.lose(Error("cancelled", "the client was closed"))

    async def close(self, deadline: float) -> None:
        for session in self._open:
            if session.claims:  # their work may still be running, so the locks must not pass on at once
                session.end(Error("cancelled", "the client was closed"))
            elif not session.ended:
                self._revoke(session)
        if self._removals:
            await asyncio.wait(self._removals, timeout=deadline - now())

    def find(self, claim: Claim) -> Session | None:
        """Occupies a vacant session, or picks one to share. For a claim without keys, any thread may call this."""
        sharable = []
        for session in self._open:
            if session.ended or session.wanted_ttl != claim.ttl or not session.is_fresh():
                continue
            if session.keys:
                sharable.append(session)
            elif session.id and session.occupy():
                return session
        if not claim.keys or len(sharable) < _UNSHARED:
            return None
        return next((each for each in sharable if len(each.keys) < _KEYS_MAX and each.keys.isdisjoint(claim.keys)),
                    None)

    def _revoke(self, session: Session) -> None:
        session.end()
        self._remove(session.revoke, session.keys)

    def _remove(self, remove: Callable[[], Awaitable[None]], keys: Iterable[Key]) -> None:
        async def until_answered() -> None:
            """No time limit is safe, because an outage does not count against a TTL."""
            while True:
                try:
                    return await remove()
                except Error as error:
                    if not self._cluster.may_pass(error) and error.code != "unauthenticated":
                        return
                    await asyncio.sleep(0.25 + error.retry_after)
        task = spawn(until_answered())
        self._removals[task] = frozenset(keys)
        task.add_done_callback(self._removals.pop)

    def _forget_ended(self) -> None:
        self._open = [session for session in self._open if not session.ended or session.has_holder()]

    async def _sweep_periodically(self) -> None:
        while self._open:
            await asyncio.sleep(_SWEEP_INTERVAL)
            self._forget_ended()
            for session in self._open:
                if not session.claims and now() > session.used_at + _IDLE_MAX:
                    self._revoke(session)

    async def _watch_deadlines(self) -> None:
        lag = self._cluster.lag
        try:
            while holding := [session for session in self._open if session.has_holder()]:
                calm = _SWEEP_INTERVAL  # for how long no session is at risk
                for session in holding:
                    if session.alive():
                        lags = lag.seconds > session.ttl * _LAG_PART
                        calm = min(calm, 0.0 if lags else session.renewed_at + session.ttl * _OVERDUE_PART - now())
                    else:
                        session.end()
                        self._open.remove(session)
                _gil.relax(self) if calm > 0 else _gil.hurry(self)
                await lag.watch(calm if calm > 0 else _gil.TICK)
        finally:
            _gil.relax(self)
