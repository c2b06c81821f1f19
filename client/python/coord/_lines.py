"""Reads and writes of the blocking client. While it is busy, they make their first attempt on the caller's thread.

That saves two switches of threads. Anything but a prompt success continues in Cluster.call(), with the same attempt,
deadline and number. A caller takes no lock, and only moves a line out of a list and back, because a signal's handler
may raise an exception or call the client between any two steps. A write borrows a vacant session in the same way, so
lines add none to the user's quota. If an exception makes a caller drop it, it is revoked like any idle session.
"""

import asyncio
import contextlib
import select
from typing import TYPE_CHECKING

from ._cluster import Attempt, Call
from ._core import Core, write_claim
from ._errors import Error
from ._http import Request, Response
from ._line import Line
from ._session import Claim, Session
from ._tasks import now

if TYPE_CHECKING:
    from ._engine import Engine

_PROMPT = 0.05  # beyond this, the switches of threads do not matter
_LINES_MAX = 4  # further threads would only wait for the GIL
_PERIOD = 1.0  # at most one line is opened in each
_CALLS_TO_OPEN, _CALLS_TO_KEEP = 50, 10  # in a period; a handshake costs what some dozens of calls save


class Lines:
    """A Sender whose coroutines block, and never suspend."""

    def __init__(self, engine: "Engine", core: Core) -> None:
        self._engine, self._core, self._cluster = engine, core, core.cluster
        self._prompt = min(_PROMPT, core.cluster.settings.timeout / 10)  # ends before a hedge is due
        self._idle: list[Line] = []  # the thread that removes a line owns it
        self._kept: set[Line] = set()  # only the I/O thread changes it
        self._counted_since, self._missed = 0.0, 0  # the successful calls that found no line

    async def read(self, request: Request) -> Response:
        return self._send(request, writes=False)

    async def write(self, request: Request) -> Response:
        return self._send(request, writes=True)

    async def lose(self, claim: Claim, cause: Error) -> None:
        with contextlib.suppress(Error):  # closing the client loses it too
            self._engine.submit(lambda core: core.lose(claim, cause)).wait()

    def _send(self, request: Request, *, writes: bool) -> Response:
        may_block = self._engine.may_block()
        line = self._take() if may_block else None
        if line and (response := self._attempt(line, request, writes)):
            return response
        response = self._engine.submit(lambda core: core.write(request) if writes else core.read(request)).wait()
        if may_block and not line:
            self._count_miss()
        return response

    def _take(self) -> Line | None:
        try:
            line = self._idle.pop()
        except IndexError:
            return None
        line.calls, line.deadline = line.calls + 1, self._cluster.deadline()
        if line.is_ready() and line.is_current():
            return line
        line.end()
        return None

    def _attempt(self, line: Line, request: Request, writes: bool) -> Response | None:
        """None if the request has not been sent."""
        session = self._core.sessions.find(write_claim()) if writes else None
        try:
            number = session.next_number() if session else None
            response = line.attempt(request, number, self._prompt) if session or not writes else None
        except BaseException:
            if session:
                session.vacate()  # the next write's number keeps this one from applying after it
            line.end()
            raise
        if not line.begun:
            if session:
                session.vacate()
            self._give_back(line)
            return response
        begun = Attempt(self._cluster.patience(), started_at=line.used_at, logins=line.logins, endpoint=line.endpoint,
                        connection=line, sent_at=line.used_at)
        call = Call(request, line.deadline, number=number, begun=begun)
        try:
            job = self._engine.submit(lambda _: self._continue(line, call, session))
        except Error as error:  # the client was closed
            line.end()
            raise Error(error.code, error.message, "unknown") from None
        return job.wait()

    async def _continue(self, line: Line, call: Call, session: Session | None) -> Response:
        """Outside the lane, whose queue would delay a response that has arrived."""
        claim = write_claim()
        if session:
            session.add(claim)
        try:
            return await (session.write(call) if session else self._cluster.call(call))
        except Error as error:
            if not session or error.code != "sessionExpired" or error.outcome != "notApplied":
                raise
        finally:
            self._core.sessions.leave(claim)
            self._give_back(line) if line.is_ready() else line.end()
        return await self._core.write(call.request, call.deadline)

    def _give_back(self, line: Line) -> None:
        self._idle.append(line)
        if line not in self._kept:
            self._end_if_idle(line)

    def _end_if_idle(self, line: Line) -> None:
        with contextlib.suppress(ValueError):
            self._idle.remove(line)
            line.end()

    def _count_miss(self) -> None:
        if now() > self._counted_since + _PERIOD:
            self._counted_since, self._missed = now(), 0
        self._missed += 1
        if self._missed == _CALLS_TO_OPEN and hasattr(select, "poll"):
            with contextlib.suppress(Error):  # the client was closed
                self._engine.submit(lambda _: self._keep_line())

    async def _keep_line(self) -> None:
        """Opens a line, and ends it once it is little used. No call waits for this, so a failure goes unreported."""
        await self._cluster.login.ensure()
        endpoint = self._cluster.pool.current
        if len(self._kept) >= _LINES_MAX or not endpoint or not self._cluster.prefers(endpoint):
            return
        self._kept.add(line := Line(self._cluster, endpoint))
        try:
            await line.open(self._cluster.settings.timeout, urgent=False)
        except BaseException:
            line.end()
            raise
        else:
            self._idle.append(line)
            while not line.ended and now() < line.deadline + 2 * _PERIOD:  # or an exception made its caller drop it
                line.calls = 0
                await asyncio.sleep(_PERIOD)
                if line.calls < _CALLS_TO_KEEP:
                    self._end_if_idle(line)
        finally:
            self._kept.remove(line)
            self._end_if_idle(line)
