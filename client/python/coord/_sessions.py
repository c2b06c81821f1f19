"""Sessions: opening, renewal, reuse and closing.

Over HTTP a session carries one numbered write at a time, and claims a lock at most once. So each concurrent write and
each lock borrows a session of its own, and returns it for the next.

A session is valid for five sixths of its TTL after the last acknowledged renewal was *sent*, which allows for clocks
that are slewed in opposite directions. After that it is lost, whatever a member responds later.
"""

import asyncio
import contextlib
import os
import socket
from collections import defaultdict
from typing import Protocol

from ._cluster import Call, Cluster
from ._errors import TRANSIENT, Error
from ._http import Request, Response
from ._tasks import now, spawn
from ._values import to_duration

_VALID_PART = 5 / 6
# A renewal also reports a broken lock, which must be noticed within a quarter of the TTL.
_RENEWAL_PART = 1 / 8
_IDLE_MAX = 30.0


class Holder(Protocol):
    """What a session holds."""

    since: int  # the revision at which it was last known to be held; 0 if it cannot be broken

    def lose(self, cause: Error) -> None:
        ...

    async def verify(self, cluster: Cluster, deadline: float, patience: float) -> None:
        ...


class Session:
    def __init__(self, id: str, wanted_ttl: float, ttl: float, sent_at: float) -> None:
        self.id, self.wanted_ttl, self.ttl = id, wanted_ttl, ttl
        self.renewed_at = sent_at
        self.ended = False  # never reset, so that a renewal cannot revive what another thread has seen as lost
        self.holder: Holder | None = None
        self.idle_since: float | None = None
        self.writes = 0

    @property
    def valid_until(self) -> float:
        return self.renewed_at + self.ttl * _VALID_PART

    def alive(self) -> bool:
        """Any thread may call this."""
        if now() >= self.valid_until:
            self.ended = True
        return not self.ended


def not_renewed() -> Error:
    return Error("sessionExpired", "its session was not renewed in time")


class Sessions:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._open: dict[Session, asyncio.Task[None]] = {}  # with the task that renews it
        self._idle: defaultdict[float, list[Session]] = defaultdict(list)  # by wanted TTL
        self._revoking: set[asyncio.Task[None]] = set()

    async def take(self, ttl: float, deadline: float) -> Session:
        """A session that holds nothing. It must be passed to give_back(), discard() or end()."""
        while self._idle[ttl]:
            session = self._idle[ttl].pop()
            session.idle_since = None
            if session.alive() and now() < session.renewed_at + session.ttl / 2:
                return session
            self.discard(session)
        query = {"ttl": to_duration(ttl), "name": self._cluster.settings.name, "host": socket.gethostname(),
                 "pid": str(os.getpid())}
        while True:
            # If a response is lost, that session expires unused.
            call = Call(Request("POST", "sessions", query), deadline)
            granted = (await self._cluster.call(call)).json
            assert call.sent_at is not None
            session = Session(granted["id"], ttl, int(granted["ttl_ms"]) / 1000, call.sent_at)
            if session.alive():
                self._open[session] = spawn(self._keep_alive(session))
                return session
            await asyncio.sleep(0.1)
            if now() >= deadline:
                raise Error("deadlineExceeded", f"the cluster responds too slowly for a TTL of {ttl} s")

    def give_back(self, session: Session) -> None:
        if session.alive():
            session.idle_since = now()
            self._idle[session.wanted_ttl].append(session)
        else:
            self.discard(session)

    def end(self, session: Session, cause: Error | None = None) -> None:
        """Stops the renewals and notifies the holder. The session is left to expire."""
        if session.holder is not None:
            session.holder.lose(cause or not_renewed())
        session.ended = True
        if session.idle_since is not None:
            session.idle_since = None
            self._idle[session.wanted_ttl].remove(session)
        if renewing := self._open.pop(session, None):
            renewing.cancel()

    def discard(self, session: Session) -> asyncio.Task[None]:
        """Revokes the session in the background, which ends every claim that it has, or that is still in transit."""
        self.end(session)
        task = spawn(self._revoke(session))
        self._revoking.add(task)
        task.add_done_callback(self._revoking.discard)
        return task

    async def write(self, session: Session, call: Call) -> Response:
        session.writes += 1
        call.number = f"{session.id}/{session.writes}"
        try:
            return await self._cluster.call(call)
        except Error as error:
            if error.code == "sessionExpired":
                self.end(session, error)
            raise

    async def close(self, deadline: float) -> None:
        for session in list(self._open):
            if session.holder is None:
                self.discard(session)
            else:  # its work may still be running, so the lock must not pass on at once
                self.end(session, Error("cancelled", "the client was closed"))
        if self._revoking:
            await asyncio.wait(self._revoking, timeout=deadline - now())

    async def _revoke(self, session: Session) -> None:
        with contextlib.suppress(Error):  # then it has expired, or will
            await self._cluster.call(Call(Request("DELETE", f"sessions/{session.id}", {}), now() + session.ttl))

    async def _keep_alive(self, session: Session) -> None:
        while True:
            await asyncio.sleep(session.renewed_at + session.ttl * _RENEWAL_PART - now())
            if session.idle_since is not None and now() > session.idle_since + _IDLE_MAX:
                self.discard(session)
                return
            try:
                await self._renew(session)
            except Error as error:
                if error.code not in TRANSIENT:
                    code = "sessionExpired" if error.code == "leaseNotFound" else error.code
                    return self.end(session, Error(code, f"its session could not be renewed: {error.message}"))
                await asyncio.sleep(0.05)
            if not session.alive():
                return self.end(session)

    async def _renew(self, session: Session) -> None:
        holder, path = session.holder, f"sessions/{session.id}/renew"
        since = (holder and holder.since) or None
        # Leaves time for two more attempts. Members delay a renewal by up to a tenth of the TTL, or 0.1 s.
        patience = min(2.0, session.ttl / 5)
        call = Call(Request("POST", path, {"since": since}), session.valid_until, patience=patience)
        try:
            suspect = (await self._cluster.call(call)).json.get("lost", False)
        except Error as error:
            if error.code != "invalidArgument" or since is None:
                raise
            # An older member does not know "since".
            call = Call(Request("POST", path, {}), session.valid_until, patience=patience)
            await self._cluster.call(call)
            suspect = True
        if suspect and holder is not None:
            await holder.verify(self._cluster, session.valid_until, patience)
        assert call.sent_at is not None
        if session.alive():
            session.renewed_at = call.sent_at
