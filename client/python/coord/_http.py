"""One HTTP connection to a member. Every failure becomes an Error.

It uses httpx's transport without httpx's client, so proxy variables, .netrc and redirects have no effect.
"""

import contextlib
import functools
import json
import os
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

import httpx

from ._errors import Error, Outcome, make_error
from ._settings import Tls
from ._tasks import log, now
from ._values import Json, to_bytes

Query = Mapping[str, str | bytes | int | None]

# Parsing a URL takes a sixth of a request's time, and those of locks and renewals recur.
_parse_url = functools.lru_cache(maxsize=256)(httpx.URL)


@dataclass
class Request:
    method: str
    path: str  # after /v1/. Keys and names go in the query, where "." and ".." mean nothing.
    query: Query  # None and False are left out
    body: bytes | Json | None = None


@dataclass
class Response:
    json: Json
    found: bool  # false for a read of something that does not exist
    revision: int  # of the state that was read or written; 0 if the route has none
    draining: bool  # the member asks its clients to use another one


class TlsContexts:
    """The context for new connections, reloaded when a file has changed."""

    def __init__(self, tls: Tls | None) -> None:
        self._tls = tls
        self.scheme = "https" if tls else "http"
        self._stamps = self._stamp_files()
        self._context = self._load()

    def current(self) -> ssl.SSLContext:
        if (stamps := self._stamp_files()) != self._stamps:
            self._stamps = stamps
            try:
                self._context = self._load()
            except Error as error:  # perhaps between the replacement of the certificate and that of its key
                log.warning("keeping the earlier TLS files: %s", error)
        return self._context

    def _stamp_files(self) -> list[tuple[int, int]]:
        stamps = []
        for file in (self._tls.ca, self._tls.cert, self._tls.key) if self._tls else ():
            with contextlib.suppress(OSError):
                status = os.stat(file or "")
                stamps.append((status.st_ino, status.st_mtime_ns))
        return stamps

    def _load(self) -> ssl.SSLContext:
        context, tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), self._tls
        if tls is None:
            return context  # unused, but without one httpx loads all public CAs for each connection
        files = f"the CA certificate {tls.ca}"
        try:
            context.load_verify_locations(tls.ca) if tls.ca else context.load_default_certs()
            if tls.cert:
                files = f"the certificate {tls.cert} with the unencrypted key {tls.key}"
                context.load_cert_chain(tls.cert, tls.key, password=lambda: b"")  # never prompt
        except OSError as error:
            raise Error("tls", f"cannot use {files}: {error}") from None
        return context


class Connection:
    """Connects at its first request, and carries one request at a time."""

    def __init__(self, address: str, contexts: TlsContexts) -> None:
        self.address = address
        self.used_at = now()
        self._base = f"{contexts.scheme}://{address}/v1/"
        self._transport = httpx.AsyncHTTPTransport(verify=contexts.current(), trust_env=False,
                                                   limits=httpx.Limits(max_connections=1, keepalive_expiry=None))
        self._stream: Any = None  # httpcore's, between two requests

    @property
    def kept_alive(self) -> bool:
        """Whether the last request has left it usable."""
        return self._stream is not None

    def is_open(self) -> bool:
        """Whether the next request reaches the same process as the last. Otherwise httpx would connect again."""
        try:
            return self.kept_alive and not self._stream.get_extra_info("is_readable")
        except OSError:
            return False

    async def send(self, request: Request, headers: Mapping[str, str], silence: float) -> Response:
        """Fails if the member is silent for `silence` seconds."""
        self._stream = None
        try:
            response = await self._transport.handle_async_request(self._encode(request, headers, silence))
            assert isinstance(response.stream, httpx.AsyncByteStream)
            content = b"".join([part async for part in response.stream])  # faster than aread(), which decodes
            await response.stream.aclose()
        except (httpx.InvalidURL, UnicodeError) as error:
            raise Error("invalidArgument", f"cannot send the request to {self.address}: {error}") from None
        except Exception as error:  # httpx passes on some exceptions of ssl and anyio
            raise self._describe(error, silence) from error
        if response.headers.get("connection", "").lower() != "close":
            self._stream = response.extensions["network_stream"]
        self.used_at = now()
        return self._decode(response, content)

    async def close(self) -> None:
        self._stream = None
        with contextlib.suppress(RuntimeError, OSError):  # httpcore 0.16 reports a cancelled request here
            await self._transport.aclose()

    def _encode(self, request: Request, headers: Mapping[str, str], silence: float) -> httpx.Request:
        query = "&".join(f"{name}={int(value) if isinstance(value, int) else quote(to_bytes(value), safe='')}"
                         for name, value in request.query.items() if value is not None and value is not False)
        body = json.dumps(request.body, ensure_ascii=False).encode() if isinstance(request.body, dict) else request.body
        url = _parse_url(f"{self._base}{request.path}?{query}")
        framing = {"Host": self.address, "Content-Length": str(len(body or b""))}
        return httpx.Request(request.method, url, headers={**framing, **headers}, stream=httpx.ByteStream(body or b""),
                             extensions={"timeout": {"connect": silence, "write": silence, "read": silence}})

    def _decode(self, response: httpx.Response, content: bytes) -> Response:
        status, revision = response.status_code, response.headers.get("coord-revision")
        try:
            body = json.loads(content or b"{}")
        except ValueError:
            body = None
        if status == 400 and body is None and b"TLS" in content:
            raise Error("tls", f"{self.address} accepts only TLS: pass tls_ca or tls, or set COORDCTL_TLS_CA")
        if not isinstance(body, dict) or (status >= 300 and not {"code", "message", "outcome"} <= body.keys()):
            code = "connectionLost" if status in (429, 502, 503, 504) else "unsupported"  # the first: from a proxy
            raise Error(code, f"{self.address} responded with status {status}, and not as a member of Coord does: "
                              f"{content[:200]!r}", "unknown")
        if status < 300 or (status == 404 and revision is not None):
            return Response(body, status < 300, int(revision or 0), "coord-draining" in response.headers)
        raise make_error(body["code"], body["message"], body["outcome"], body.get("retry_after_ms", 0) / 1000)

    def _describe(self, error: Exception, silence: float) -> Error:
        connecting = isinstance(error, (httpx.ConnectError, httpx.ConnectTimeout))
        outcome: Outcome = "notApplied" if connecting else "unknown"
        if isinstance(error, httpx.TimeoutException):
            return Error("unreachable" if connecting else "deadlineExceeded",
                         f"{self.address} did not respond within {silence:.2g} s", outcome)
        reason = str(error)
        cause: BaseException | None = error
        while cause is not None:
            # Other errors of ssl only say that the connection has ended, or that more bytes are needed.
            if type(cause) in (ssl.SSLError, ssl.SSLCertVerificationError) and "EOF" not in str(cause):
                return Error("tls", f"TLS with {self.address} failed: {cause}", outcome)
            if isinstance(cause, OSError) and not isinstance(cause, ssl.SSLError) and (cause.errno or 0) > 0:
                reason = os.strerror(cause.errno)
            cause = cause.__cause__ or cause.__context__
        if connecting:
            return Error("unreachable", f"cannot connect to {self.address}: {reason or 'it closed the connection'}")
        return Error("connectionLost", f"the connection to {self.address} broke: {reason or 'it was closed'}", outcome)
