"""One HTTP connection to a member. Every failure becomes an Error.

A request takes one system call in each direction (see _gil). A general HTTP parser would be the largest cost of a
call, so this one reads only the header fields that the client uses.
"""

import asyncio
import json
import re
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from typing import cast
from urllib.parse import quote_from_bytes

from ._errors import Error, Outcome, invalid, is_foreign, make_error
from ._network import Network, Target, refill_spares
from ._tasks import now, wake, woken_within
from ._values import Json, to_bytes

Query = Mapping[str, str | bytes | int | None]
_Fields = dict[bytes, bytes]  # of a response's head, in lower case

_PART_BYTES = 64 * 1024  # a large body is written in parts, each of which counts as progress
_HEAD_BYTES_MAX = 64 * 1024  # with interim responses and a stranger's body; also for a line between chunks
# Of a member's body. Parsed, the three bytes of "{}," take 72.
_BODY_BYTES_MAX, _VALUES_MAX = 256 << 20, 4_000_000
_HEAD_END, _LINE_END = re.compile(rb"\n\r?\n"), re.compile(rb"\n")
_STATUS = re.compile(rb"http/1\.(\d) ([1-9]\d\d)\s")
_FIELD = re.compile(rb"\n(content-length|content-encoding|transfer-encoding|connection|etag|coord-[a-z-]+):(.*)")
_CHUNK_SIZE = re.compile(rb"([0-9a-f]{1,16})[ \t]*[;\r]")
_NUMBER = re.compile(rb"\d{1,20}")
_NOTHING = memoryview(b"")
_PROBLEM = {"code", "message", "outcome"}  # the fields of a member's error


@dataclass
class Request:
    method: str
    path: str  # after /v1/. Keys and names go in the query, where "." and ".." mean nothing.
    query: Query  # None and False are left out
    body: bytes | Json | None = None
    began: float | None = None  # each attempt sends the time since then as "elapsed"
    bare: bool = False  # a get, which asks for the value without JSON. The response's item then lacks the key.

    def with_defaults(self, query: Query) -> "Request":
        return Request(self.method, self.path, {**query, **self.query}, self.body, bare=self.bare)


@dataclass
class Response:
    json: Json
    found: bool  # false for a read of something that does not exist
    revision: int  # of the state that was read or written; 0 if the route has none
    draining: bool  # the member asks its clients to use another one
    members: int  # the version of the membership; 0 from a member of 0.9


class _TooLarge(ConnectionError):
    pass


class Connection(asyncio.BufferedProtocol):
    """Carries one request at a time, and never reconnects."""

    pooled = True  # its endpoint keeps it between requests
    ended = False  # the current request is its last

    def __init__(self, address: str, network: Network, target: Target | None = None) -> None:
        self.address = address
        self.cluster: str | None = None  # the id that the other end has shown
        self.tls = network.tls()  # its certificate is at least as new
        self.used_at = now()  # when the latest request began, or bytes last moved
        self.received_at = 0.0
        self.sends_much = self.failed = self.timed_out = False  # of the latest request
        self._transport: asyncio.Transport | None = None
        self._network, self._target = network, target  # without a target, any address of the name will do
        self._silence: float | None = None  # the limit of the current request; None while the connection is idle
        self._unsent, self._unread = _NOTHING, bytearray()
        self._bare = False  # the latest request has asked for a bare value
        self._room = 0  # how many more bytes the current response may have
        self._progress: asyncio.Future[bool] | None = None
        self._writable, self._lost = True, False
        self._failure: Exception | None = None

    async def open(self, silence: float, *, urgent: bool) -> "Connection":
        try:
            await self._network.connect(self, self.address, silence, urgent=urgent, target=self._target)
        except (OSError, ValueError) as error:
            raise self._describe(error, silence, connecting=True) from None
        return self

    def is_open(self) -> bool:
        return self._transport is not None

    async def send(self, request: Request, headers: Mapping[str, str], silence: float) -> Response:
        """Fails if the member is silent for `silence` seconds."""
        self._silence, reusable = silence, False
        try:
            self._begin(request, headers)
            status, fields, content, reusable = await self._read_response()
        except UnicodeError as error:
            raise invalid(f"cannot send the request to {self.address}: {error}") from None
        except OSError as error:
            self.timed_out = isinstance(error, TimeoutError)
            raise self._describe(self._failure or error, silence, connecting=False) from None
        finally:
            self._silence, self._unsent = None, _NOTHING  # even an empty slice keeps the whole request in memory
            if not reusable or self.ended:
                self.close()
        return self._decode(status, fields, content)

    def close(self) -> None:
        if transport := self._transport:
            self._transport = None
            transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def get_buffer(self, size_hint: int) -> memoryview:
        return self._network.read_buffer

    def buffer_updated(self, count: int) -> None:
        self.data_received(self._network.read_buffer[:count].tobytes())

    def data_received(self, data: bytes) -> None:
        if self._silence is None:  # such as a proxy's 408 on an idle connection
            return self.close()
        self.received_at = now()
        self._unread += data
        wake(self._progress)

    def eof_received(self) -> None:
        self.close()

    def connection_lost(self, failure: Exception | None) -> None:
        self._transport, self._failure, self._lost = None, failure, True
        wake(self._progress)
        asyncio.get_running_loop().call_soon(refill_spares)  # the socket is closed after this call

    def pause_writing(self) -> None:
        self._writable = False

    def resume_writing(self) -> None:
        self._writable = True
        wake(self._progress)

    def _begin(self, request: Request, headers: Mapping[str, str]) -> None:
        self._bare = request.bare and not self._network.needs_json
        if self._bare:
            headers = {**headers, "Accept": "application/octet-stream"}
        self.used_at, self._unsent = now(), memoryview(self._encode(request, headers))
        self.sends_much = len(self._unsent) > _PART_BYTES

    async def _read_response(self) -> tuple[int, _Fields, bytes, bool]:
        """Writes the request meanwhile. Returns the status, fields and body, and whether the connection is reusable."""
        if not self._unread:
            await self._transfer()
        self._room = _HEAD_BYTES_MAX
        status, fields, stays_open = await self._read_head()
        if is_member := b"coord-cluster" in fields:
            self._room = _BODY_BYTES_MAX
        try:
            content = b"" if status in (204, 304) else await self._read_body(fields)
            if not self._bare or status >= 300:
                _check_values(content)
        except _TooLarge:
            if is_member:
                raise Error("requestTooLarge", f"the response of {self.address} has over {_BODY_BYTES_MAX >> 20} MiB, "
                                               f"or over {_VALUES_MAX} values", "unknown") from None
            content, stays_open = b"(a long page)", False
        # A refusal may precede the request's end.
        return status, fields, content, stays_open and not self._unread and not self._unsent

    async def _transfer(self) -> None:
        """Writes the next part of the request, if there is one, and waits for progress in either direction."""
        assert self._silence is not None
        if self._lost:
            raise ConnectionError
        self._progress = asyncio.Future()
        if self._unsent and self._writable and self._transport:
            self._transport.write(self._unsent[:_PART_BYTES])
            self._unsent = self._unsent[_PART_BYTES:]
            if self._unsent:
                asyncio.get_running_loop().call_soon(wake, self._progress)
        if not await woken_within(self._silence, self._progress):
            raise TimeoutError
        self.used_at = now()

    async def _read_head(self) -> tuple[int, _Fields, bool]:
        """Skips interim responses. Returns the status, the fields, and whether the connection stays open."""
        status = 100
        while status < 200:
            # Another protocol may never send an empty line.
            head = await self._read_through(_HEAD_END) if b"HTTP/".startswith(self._unread[:5]) else b""
            if not (line := _STATUS.match(head)):
                raise ConnectionError("the response is not HTTP")
            status, persistent = int(line[2]), line[1] != b"0"
        fields: _Fields = {}
        for name, value in _FIELD.findall(head):
            if fields.setdefault(name, value := value.strip()) != value:
                fields[name] += b"," + value
        return status, fields, persistent and b"close" not in fields.get(b"connection", b"")

    async def _read_body(self, fields: _Fields) -> bytes:
        """RFC 9112, section 6.3. A proxy may use any of the three ways to end a body."""
        coding, length = fields.get(b"transfer-encoding"), fields.get(b"content-length")
        if coding == b"chunked":
            return await self._read_chunks()
        if coding is None and length is None:
            while not self._lost and len(self._unread) <= self._room:
                await self._transfer()
            return await self._read(len(self._unread))
        if coding is None and length and length.isdigit() and len(length) < 20:
            return await self._read(int(length))
        raise ConnectionError("the response has an invalid length or transfer coding")

    async def _read_chunks(self) -> bytes:
        chunks = bytearray()
        while line := _CHUNK_SIZE.match(await self._read_through(_LINE_END)):
            if not (size := int(line[1], 16)):
                while (await self._read_through(_LINE_END)).strip():  # trailers
                    pass
                return bytes(chunks)
            chunks += await self._read(size)
            if await self._read(2) != b"\r\n":
                break
        raise ConnectionError("the response has a malformed chunk")

    async def _read_through(self, end: re.Pattern[bytes]) -> bytes:
        """In lower case."""
        while not (found := end.search(self._unread, 0, _HEAD_BYTES_MAX)):
            if len(self._unread) >= _HEAD_BYTES_MAX:
                raise ConnectionError("the response has too long a head or line")
            await self._transfer()
        return (await self._read(found.end())).lower()

    async def _read(self, count: int) -> bytes:
        self._room -= count
        if self._room < 0:
            raise _TooLarge("the response has too long a head")
        while len(self._unread) < count:
            await self._transfer()
        data = bytes(self._unread[:count])
        del self._unread[:count]
        return data

    def _encode(self, request: Request, headers: Mapping[str, str]) -> bytes:
        query = "&".join([f"{name}={int(value) if isinstance(value, int) else quote_from_bytes(to_bytes(value), b'')}"
                          for name, value in request.query.items() if value is not None and value is not False])
        body = json.dumps(request.body, ensure_ascii=False).encode() if isinstance(request.body, dict) else request.body
        lines = [f"{request.method} /v1/{request.path}?{query} HTTP/1.1", f"Host: {self.address}",
                 f"Content-Length: {len(body or b'')}", *map(": ".join, headers.items()), "", ""]
        if not "".join(lines).isprintable():
            raise invalid(f"cannot send the request to {self.address}: its head has a control character")
        return "\r\n".join(lines).encode("ascii") + (body or b"")

    def _decode(self, status: int, headers: _Fields, content: bytes) -> Response:
        revision, cluster = headers.get(b"coord-revision"), headers.get(b"coord-cluster")
        draining, version = b"coord-draining" in headers, headers.get(b"coord-members", b"")
        members = int(version) if _NUMBER.fullmatch(version) else 0
        if self._bare and cluster and status < 300:
            if item := _read_bare(headers, content):
                return Response(item, True, int(revision or 0), draining, members)
            self._network.needs_json = True
            raise Error("connectionLost", f"{self.address}: a proxy has changed the response", "unknown")
        try:
            body = {} if status == 204 else json.loads(content)
        except ValueError as failure:
            if is_foreign(failure):
                raise
            body = None
        refusal = headers.get(b"coord-refusal", b"").decode(errors="replace")
        # The port refuses this before any member sees it, so only a connection without a greeting can get it.
        if status == 400 and body is None and not self.cluster and refusal == "tls":
            raise Error("tls", f"{self.address} accepts only TLS: give a login file (login, COORDCTL_LOGIN), or a CA "
                               "(tls_ca, COORDCTL_TLS_CA), or pass tls")
        # A proxy may have sent its own page after it has passed the request on.
        if not cluster or not isinstance(body, dict) or (status >= 300 and not _PROBLEM <= body.keys()):
            error = Error("connectionLost", f"{self.address} responded with status {status}, and not as a member of "
                                            f"Coord does: {content[:200]!r}", "unknown")
            error._is_page = status < 500 and status not in (408, 429)
            raise error
        if status < 300 or (status == 404 and revision is not None):
            return Response(body, status < 300, int(revision or 0), draining, members)
        error = make_error(body["code"], body["message"], body["outcome"], body.get("retry_after_ms", 0) / 1000)
        error._refusal = refusal
        error._cluster = cluster.decode(errors="replace")
        raise error

    def _describe(self, error: Exception, silence: float, *, connecting: bool) -> Error:
        outcome: Outcome = "notApplied" if connecting else "unknown"
        if isinstance(error, TimeoutError):
            return Error("unreachable" if connecting else "deadlineExceeded",
                         f"{self.address} did not respond within {silence:.2g} s", outcome)
        # Other errors of ssl only say that the connection has ended.
        if type(error) in (ssl.SSLError, ssl.SSLCertVerificationError) and "EOF" not in str(error):
            return Error("tls", f"TLS with {self.address} failed: {error}", outcome)
        reason = getattr(error, "strerror", None) or (error if self.is_open() else "it was closed")
        if connecting:
            return Error("unreachable", f"cannot connect to {self.address}: {reason}")
        return Error("connectionLost", f"the connection to {self.address} broke: {reason}", outcome)


def _read_bare(fields: _Fields, content: bytes) -> Json | None:
    """None if a proxy has changed the response. Unlike JSON, a bare value does not show that it is cut short."""
    numbers = [fields.get(b"coord-create-revision", b""), fields.get(b"etag", b"").strip(b'w/"'),  # it may be weak
               fields.get(b"coord-revision", b""), fields.get(b"coord-version", b""), fields.get(b"coord-lease", b"0"),
               fields.get(b"coord-remaining-ms", b"0")]
    is_framed = b"content-length" in fields or b"transfer-encoding" in fields
    if not is_framed or b"content-encoding" in fields or not all(map(_NUMBER.fullmatch, numbers)):
        return None
    created, modified, revision, version, lease, remaining = map(int, numbers)
    item = {"value": content, "create_revision": created, "mod_revision": modified, "version": version, "lease": lease,
            "remaining_ms": remaining}
    return item if created <= modified <= revision else None


def _check_values(content: bytes) -> None:
    def count(text: bytes) -> int:
        return sum(map(text.count, (b",", b"{", b"[")))
    if len(content) > _VALUES_MAX and count(content) > _VALUES_MAX:
        unescaped = content.replace(b"\\\\", b"").replace(b'\\"', b"")
        if count(re.sub(rb'"[^"]*"', b"", unescaped, count=2 * _VALUES_MAX)) > _VALUES_MAX:
            raise _TooLarge
