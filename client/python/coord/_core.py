"""The state of a client on its I/O thread, and the two kinds of plain requests: reads and numbered writes."""

import asyncio
from typing import Protocol

from ._cluster import Call, Cluster, Lane
from ._errors import Error
from ._http import Request, Response
from ._platform import open_files_max
from ._polls import Polls
from ._session import Claim
from ._sessions import Sessions
from ._settings import Settings
from ._tasks import now

# Limits the connections, and the sessions for writes. Renewals, locks and watches have lanes of their own.
_CONCURRENT_MAX = 32
_WRITE_SESSION_TTL = 60.0


class Sender(Protocol):
    """What an operation on keys needs: the Core, or Lines on a caller's thread."""

    async def read(self, request: Request) -> Response: ...
    async def write(self, request: Request) -> Response: ...
    async def lose(self, claim: Claim, cause: Error) -> None: ...


def write_claim() -> Claim:
    return Claim("write", [], _WRITE_SESSION_TTL)


class Core:
    def __init__(self, settings: Settings) -> None:
        # Waiters and watches may each take a quarter of the process's files.
        polls_max = max(1, open_files_max() // 4)
        self.cluster = Cluster(settings)
        self.sessions = Sessions(self.cluster)
        self.polls = Polls(self.cluster, polls_max)
        self.waiting_lane = asyncio.Semaphore(polls_max)
        self.lingering: set[asyncio.Task[object]] = set()
        self._lane = Lane(_CONCURRENT_MAX)

    def linger(self) -> None:
        """Closing the client neither cancels the current operation nor waits for it. Renewals last until its end."""
        if task := asyncio.current_task():
            self.lingering.add(task)
            task.add_done_callback(self.lingering.discard)

    async def read(self, request: Request) -> Response:
        return await self.cluster.call(Call(request, self.cluster.deadline()), self._lane)

    async def write(self, request: Request, deadline: float | None = None) -> Response:
        """Applies the request at most once, however often it is sent."""
        deadline = await self._lane.enter(deadline or self.cluster.deadline())
        entered_at = now()
        try:
            while True:
                claim = write_claim()
                try:
                    session = await self.sessions.join(claim, deadline, None)
                    response = await session.write(Call(request, deadline))
                    self._lane.note_success(entered_at)
                    return response
                except Error as error:
                    if error.code != "sessionExpired" or error.outcome != "notApplied":
                        raise
                finally:
                    self.sessions.leave(claim)
        finally:
            self._lane.release()

    async def lose(self, claim: Claim, cause: Error) -> None:
        claim.lose(cause)
