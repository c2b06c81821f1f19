"""When a session is renewed, and what happens if that is slow. client/holders.md has the rules and their reasons.

A renewal is one attempt, and is never cancelled for being slow. Its retries and rivals are further renewals.
"""

import asyncio
import random
from dataclasses import dataclass
from typing import TYPE_CHECKING

from ._cluster import Attempt, Cluster
from ._errors import Error
from ._log import log
from ._pool import Use
from ._tasks import now, spawn, wake, woken_within

if TYPE_CHECKING:
    from ._session import Session

_ADDRESSES_TRIED = 3  # with renewals at so many, a further one is unlikely to do better


@dataclass(frozen=True)
class Timers:
    ttl: float
    holds: bool = False  # the session has a grant, which may be broken

    @property
    def valid_for(self) -> float:
        return self.ttl * 5 / 6

    @property
    def renew_after(self) -> float:
        return self.ttl / 4 - (self.notice_time if self.holds else 0.0)

    @property
    def notice_time(self) -> float:
        return min(max(0.75, self.ttl / 14), self.ttl / 8)

    @property
    def rival_after(self) -> float:
        return min(max(0.25, self.renew_after / 2), 5.0)

    @property
    def give_up_after(self) -> float:
        return min(self.valid_for, 30.0)

    @property
    def retry_pause(self) -> float:
        return random.uniform(0.1, 0.2)


class Renewals:
    """Those of one session."""

    def __init__(self, cluster: Cluster, session: "Session") -> None:
        self.settled = asyncio.Event()  # clear from when a renewal starts until one moves the deadline on
        self.settled.set()
        self._cluster, self._session = cluster, session
        self._in_flight: dict[Attempt, asyncio.Task[None]] = {}  # the oldest is first
        self._newest_at = 0.0  # when the newest one started
        self._next_at: float | None = None  # of a rival or a retry; None after a success
        self._changed: asyncio.Future[bool] | None = None

    async def run(self) -> None:
        """Until the session's deadline. The rivals share the place in the lane, so they wait for no silent renewal."""
        try:
            while self._session.alive():
                if await self._await_due():
                    async with self._session.lane():
                        self.settled.clear()
                        while self._session.alive() and not self.settled.is_set():
                            if await self._await_due():
                                self._start()
            self._session.end()
        finally:
            for attempt, task in self._in_flight.items():
                self._cluster.abandon(attempt, task)

    async def _await_due(self) -> bool:
        """Returns whether a renewal is due. If not, it first waits until that may have changed."""
        last_at = max(self._newest_at, self._session.renewed_at)
        if self._next_at is not None:
            due, awaited = self._next_at, self._awaited()
            if now() >= due and awaited and awaited[-1].sent_at is None:
                due += self._cluster.lag.of_dial  # a second handshake would only slow a starved client down
            if len({each.endpoint for each in awaited if each.sent_at}) >= _ADDRESSES_TRIED:
                due = max(due, last_at + self._session.timers.renew_after)
        elif now() >= (due := last_at + Timers(self._session.ttl, holds=True).renew_after):  # a grant may come first
            due = last_at + self._session.timers.renew_after
        if now() >= due:
            return True
        self._changed = asyncio.Future()
        await woken_within(min(due, self._session.valid_until) - now(), self._changed)
        return False

    def _awaited(self) -> list[Attempt]:
        """Those in flight that can still move the deadline on."""
        return [each for each in self._in_flight if (each.sent_at or now()) > self._session.renewed_at]

    def _start(self) -> None:
        for silent in self._awaited():
            self._cluster.leave(silent)
            if silent.sent_at is None:  # its dial continues, and two that wait for it would need two connections
                self._in_flight.pop(silent).cancel()
        timers = self._session.timers
        attempt = Attempt(timers.give_up_after / 2)
        self._in_flight[attempt] = spawn(self._renew(attempt, Use.RIVAL if self._awaited() else Use.RENEWAL))
        self._newest_at, self._next_at = attempt.started_at, attempt.started_at + timers.rival_after

    async def _renew(self, attempt: Attempt, use: Use) -> None:
        session = self._session
        try:
            may_be_broken = await session.renew(attempt, use)
        except Error as error:
            log.debug("a renewal of the session %s failed: %s", session.id, error)
            if attempt.started_at == self._newest_at:
                self._next_at = now() + session.timers.retry_pause
                if error.code == "unauthenticated":
                    self._next_at = max(self._next_at, now() + min(error.retry_after, session.timers.rival_after))
                else:
                    self._cluster.leave(attempt, error)
                wake(self._changed)
            return
        finally:
            self._in_flight.pop(attempt, None)
        if may_be_broken:
            await session.verify_holders()
        assert attempt.sent_at is not None
        if attempt.sent_at > session.renewed_at and session.alive():
            session.renewed_at, self._next_at = attempt.sent_at, None
            self.settled.set()
            wake(self._changed)
            for overtaken in self._in_flight:
                self._cluster.end_silent_polls(overtaken)
