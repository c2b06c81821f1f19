"""A line: a connection that a caller's thread can use without the I/O thread.

One thread owns it at a time. The caller's thread accepts only a prompt success, and judges nothing else: it leaves the
bytes that it has read to the I/O thread, whose send() then finishes the same attempt.
"""

import asyncio
import select
import socket
import ssl
from collections.abc import Mapping

from ._cluster import Cluster, member_timeout
from ._errors import Error, is_foreign
from ._http import Connection, Request, Response
from ._pool import Endpoint
from ._tasks import now, run_inline, wake, woken_within

_RECORD_BYTES = 16 * 1024  # of TLS; a request of this size fits into the buffer of an idle socket


class Line(Connection):
    pooled = False

    def __init__(self, cluster: Cluster, endpoint: Endpoint) -> None:
        super().__init__(endpoint.address, cluster.pool.network)
        self.endpoint, self.logins = endpoint, cluster.login.count
        self.calls, self.deadline = 0, cluster.deadline()  # the recent calls, and the deadline of the latest
        self.begun = False  # attempt() has sent a request, and has left its response to send()
        self._cluster, self._credentials = cluster, cluster.pool.credentials
        self._headers, self._query = cluster.pool.headers(), {"timeout": member_timeout(cluster.patience())}
        self._socket: socket.socket | None = None
        self._poll = select.poll()
        self._prompt_until: float | None = None  # during attempt()
        self._seen: list[bytes] = []  # by attempt()

    async def open(self, silence: float, *, urgent: bool) -> "Line":
        self._socket = await self._network.open_socket(self.address, urgent=urgent)
        self._poll.register(self._socket, select.POLLIN)
        while isinstance(self._socket, ssl.SSLSocket):
            try:
                self._socket.do_handshake()
                break
            except ssl.SSLWantReadError:
                await self._await_input(silence)
        await self.endpoint.verify(self, silence)
        return self

    def is_open(self) -> bool:
        return self._socket is not None

    def is_ready(self) -> bool:
        """For a request. Input on an idle connection is its end, or a proxy's 408."""
        return self.is_open() and self._silence is None and not (self.begun or self.failed or self._poll.poll(0))

    def is_current(self) -> bool:
        """Whether the I/O thread would use the same member and login."""
        return self._cluster.prefers(self.endpoint) and self._credentials is self._cluster.pool.credentials

    def attempt(self, request: Request, number: str | None, seconds: float) -> Response | None:
        """Blocks for up to `seconds`. Without a response, `begun` says whether the request may have been sent."""
        try:
            self._begin(request.with_defaults(self._query),
                        {**self._headers, "Idempotency-Key": number} if number else self._headers)
            if len(self._unsent) <= _RECORD_BYTES:
                self.begun, self._prompt_until = True, self.used_at + seconds
                status, fields, content, reusable = run_inline(self._read_response())
                if (reusable and not (response := self._decode(status, fields, content)).draining
                        and response.members <= self._cluster.pool.members_version):
                    self.begun = False
                    self._cluster.note_success()
                    return response
        except (OSError, UnicodeError, Error) as error:
            if is_foreign(error):
                raise
            self._lost = bool(self._unsent)
        finally:
            self._unread = bytearray().join(self._seen if self.begun else ())
            self._prompt_until, self._unsent, self._seen = None, memoryview(b""), []
        return None

    def end(self) -> None:
        """No call will use it again. A silent attempt outlives its call, as on any connection."""
        if self._silence is None:
            self.close()
        self.ended = True

    def close(self) -> None:
        if sock := self._socket:
            self._socket = None
            sock.close()

    def _begin(self, request: Request, headers: Mapping[str, str]) -> None:
        if not self.begun:
            super()._begin(request, headers)
        self.begun = False

    async def _transfer(self) -> None:
        if self._lost or not self._socket:
            raise ConnectionError
        if self._unsent:
            self._socket.sendall(self._unsent)
            self._unsent = self._unsent[:0]
        if self._prompt_until is None:
            await self._await_input(self._silence or 0.0)
        elif not self._poll.poll(1000 * max(0.0, self._prompt_until - now())) and not self._poll.poll(0):
            raise TimeoutError  # the second poll finds what has arrived while a signal's handler ran
        try:
            data = self._socket.recv(4 * _RECORD_BYTES)
        except (BlockingIOError, ssl.SSLWantReadError):  # a part of a record
            return
        self._lost = not data
        if data:
            self.used_at = self.received_at = now()
        self._unread += data
        if self._prompt_until is not None:
            self._seen.append(data)

    async def _await_input(self, seconds: float) -> None:
        assert self._socket
        loop, descriptor, readable = asyncio.get_running_loop(), self._socket.fileno(), asyncio.Future[bool]()
        loop.add_reader(descriptor, wake, readable)
        try:
            if not await woken_within(seconds, readable):
                raise TimeoutError
        finally:
            loop.remove_reader(descriptor)
