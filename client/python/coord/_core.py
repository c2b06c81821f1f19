"""The state of a client on its I/O thread, and the two kinds of plain requests: reads and numbered writes."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

from ._cluster import Call, Cluster
from ._errors import Error
from ._http import Request, Response
from ._sessions import Sessions
from ._settings import Settings

# Limits the connections, and the sessions for writes. Renewals, locks and watches do not count, so they never queue.
_CONCURRENT_MAX = 32
_WRITE_SESSION_TTL = 60.0


class Core:
    def __init__(self, settings: Settings) -> None:
        self.cluster = Cluster(settings)
        self.sessions = Sessions(self.cluster)
        self._slots = asyncio.Semaphore(_CONCURRENT_MAX)

    async def read(self, request: Request) -> Response:
        async with self._slot() as deadline:
            return await self.cluster.call(Call(request, deadline))

    async def write(self, request: Request) -> Response:
        """Applies the request at most once, however often it is sent."""
        async with self._slot() as deadline:
            while True:
                session = await self.sessions.take(_WRITE_SESSION_TTL, deadline)
                try:
                    return await self.sessions.write(session, Call(request, deadline))
                except Error as error:
                    if error.code != "sessionExpired" or error.outcome != "notApplied":
                        raise
                finally:
                    self.sessions.give_back(session)

    @contextlib.asynccontextmanager
    async def _slot(self) -> AsyncIterator[float]:
        deadline = self.cluster.deadline()
        try:
            async with asyncio.timeout(self.cluster.settings.timeout):
                await self._slots.acquire()
        except TimeoutError:
            raise Error("deadlineExceeded", "the operation timed out behind this client's earlier ones") from None
        try:
            yield deadline
        finally:
            self._slots.release()
