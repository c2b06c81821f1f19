"""What a new connection needs: an IP address, a file descriptor and TLS files. Each has a fallback."""

import asyncio
import contextlib
import errno
import functools
import ipaddress
import math
import os
import random
import socket
import ssl
from typing import Any

from ._errors import Error
from ._log import log
from ._pem import load_authorities, load_chain
from ._platform import CONNECTING, after_fork
from ._settings import Tls
from ._tasks import first_success, now
from ._threads import original, start_thread

Target = tuple[int, Any]  # an address family and a socket address

_LOOKUP_INTERVAL = 1.0
_LOOKUP_WAIT = 0.1  # before the last good addresses are used instead
_NEXT_ADDRESS_AFTER = 0.25  # RFC 8305, section 5
_CONNECT_MAX = 5.0  # the kernel's pauses between SYNs grow, and would hide the end of a partition
_RELOAD_INTERVAL = 1.0  # for TLS files that have failed to load, and not changed since
_SPARE_FILES = 16
_READ_BYTES = 256 * 1024

# Unconnected IPv4 sockets for urgent connections at the limit of open files. Like the limit, they are the process's.
_spares: list[socket.socket] = []
_spare_users: set["Network"] = set()


class Network:
    def __init__(self, tls: Tls | None, *, spread: bool) -> None:
        self.read_buffer = memoryview(bytearray(_READ_BYTES))  # or asyncio allocates this much for each read
        self.needs_json = False  # a proxy has changed a bare value's response, so gets ask for none again
        self._tls = _TlsFiles(tls) if tls else None
        self._host = functools.cache(functools.partial(_Host, spread=spread))

    def tls(self) -> ssl.SSLContext | None:
        """For a new connection. It is another object once the files have changed."""
        return self._tls.current() if self._tls else None

    async def resolve(self, address: str) -> list[Target]:
        return await self._host(address).resolve()

    async def connect(self, protocol: asyncio.BaseProtocol, address: str, silence: float, *, urgent: bool,
                      target: Target | None = None) -> None:
        targets = [target] if target else await self.resolve(address)
        context = self.tls()
        async with asyncio.timeout(silence):
            await asyncio.get_running_loop().create_connection(
                lambda: protocol, sock=await _dial_any(address, targets, urgent), ssl=context,
                server_hostname=self._certified_name(address) if context else None)

    async def open_socket(self, address: str, *, urgent: bool) -> socket.socket:
        """A non-blocking socket that belongs to no event loop. The TLS handshake is left to the caller."""
        sock = await _dial_any(address, await self.resolve(address), urgent)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return sock if not self._tls else self._tls.current().wrap_socket(
            sock, server_hostname=self._certified_name(address), do_handshake_on_connect=False)

    def keep_spares(self) -> None:
        _spare_users.add(self)
        refill_spares()

    def close(self) -> None:
        _spare_users.discard(self)
        while not _spare_users and _close_spare():
            pass

    def _certified_name(self, address: str) -> str:
        return self._host(address).name.rstrip(".")  # certificates have no final dot


def refill_spares() -> None:
    with contextlib.suppress(OSError):
        while _spare_users and len(_spares) < _SPARE_FILES:
            _spares.append(_open_socket(socket.AF_INET, urgent=False))


def spares_in_use() -> int:
    return max(0, _SPARE_FILES - len(_spares)) if _spare_users else 0


def _close_spare() -> bool:
    try:
        _spares.pop().close()
    except IndexError:
        return False
    return True


def _drop_spares() -> None:
    """A forked child may close all its descriptors, and reuse their numbers."""
    _spare_users.clear()
    while _close_spare():
        pass


after_fork(_drop_spares)


def _open_socket(family: int, urgent: bool) -> socket.socket:
    while True:
        try:
            sock: socket.socket = original("socket", "socket")(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
            sock.setblocking(False)
            return sock
        except OSError as error:
            if not (urgent and error.errno in (errno.EMFILE, errno.ENFILE) and _spares):
                raise
        with contextlib.suppress(IndexError):
            if (spare := _spares.pop()).family == family:
                return spare
            spare.close()  # another thread may get the descriptor first


async def _dial_any(address: str, targets: list[Target], urgent: bool) -> socket.socket:
    loop, opened = asyncio.get_running_loop(), []

    async def dial(target: Target) -> socket.socket:
        try:
            opened.append(sock := _open_socket(target[0], urgent))
            async with asyncio.timeout(_CONNECT_MAX):
                await _connect(sock, target[1])
            return sock
        except OSError as error:
            code = "overloaded" if error.errno in (errno.EMFILE, errno.ENFILE) else "unreachable"
            raise Error(code, f"cannot connect to {address}: {error.strerror or 'no response'}") from None
    try:
        opened.remove(connected := await first_success(dial, targets, _NEXT_ADDRESS_AFTER))
        return connected
    finally:
        for each in opened:
            loop.remove_writer(each.fileno())
            each.close()
        refill_spares()


async def _connect(sock: socket.socket, target: Any) -> None:
    """Unlike after loop.sock_connect(), the caller can remove the writer and close the socket at any time."""
    if (number := sock.connect_ex(target)) == CONNECTING:
        loop, writable = asyncio.get_running_loop(), asyncio.Event()
        loop.add_writer(sock.fileno(), writable.set)
        await writable.wait()
        loop.remove_writer(sock.fileno())
        number = sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
    if number:
        raise OSError(number, os.strerror(number))


class _Host:
    """The IP addresses of an endpoint. The last good ones stay in use while lookups fail or are slow."""

    def __init__(self, address: str, *, spread: bool) -> None:
        name, _, port = address.rpartition(":")
        self.name, self._port = name.strip("[]"), int(port)
        self._targets: list[Target] = []
        self._failure = ""
        self._asked_at = -math.inf
        self._answered = asyncio.Event()
        self._answered.set()
        self._turn = random.SystemRandom().getrandbits(32) if spread else -1
        with contextlib.suppress(ValueError):
            family = socket.AF_INET if ipaddress.ip_address(self.name).version == 4 else socket.AF_INET6
            self._targets, self._asked_at = [(family, (self.name, self._port))], math.inf

    async def resolve(self) -> list[Target]:
        """Each call starts with the next address, because the name may stand for several members."""
        if self._answered.is_set() and now() >= self._asked_at + _LOOKUP_INTERVAL:
            self._asked_at = now()
            try:
                # Not in a pool, which refuses work once the main thread has ended, though others may hold locks.
                start_thread("coord-lookup", functools.partial(self._look_up, asyncio.get_running_loop()))
                self._answered.clear()
            except RuntimeError as error:
                self._failure = str(error)
        if not self._answered.is_set():
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(self._asked_at + _LOOKUP_WAIT - now() if self._targets else None):
                    await self._answered.wait()
        if not (targets := self._targets):
            raise Error("unreachable", f"cannot connect to {self.name}:{self._port}: {self._failure}")
        self._turn = (self._turn + 1) % len(targets)
        return targets[self._turn:] + targets[:self._turn]

    def _look_up(self, loop: asyncio.AbstractEventLoop) -> None:
        try:
            found = original("socket", "getaddrinfo")(self.name, self._port, type=socket.SOCK_STREAM)
            self._targets = [(family, target) for family, *_, target in found]
        except (OSError, UnicodeError) as error:
            self._failure = str(error)
        finally:
            with contextlib.suppress(RuntimeError):  # the client was closed
                loop.call_soon_threadsafe(self._answered.set)


class _TlsFiles:
    """The context for new connections. Changed files are tried until they load."""

    def __init__(self, tls: Tls) -> None:
        self._tls = tls
        self._loaded = self._reported = self._stamp_files()
        self._context = self._load()
        self._retry_at = 0.0

    def current(self) -> ssl.SSLContext:
        if (stamps := self._stamp_files()) != self._loaded and (stamps != self._reported or now() >= self._retry_at):
            try:
                self._context, self._loaded = self._load(), stamps
            except Error as error:  # perhaps between the replacement of the certificate and that of its key
                self._retry_at = now() + _RELOAD_INTERVAL
                if stamps != self._reported:
                    self._reported = stamps
                    log.warning("keeping the earlier TLS files: %s", error)
        return self._context

    def _stamp_files(self) -> list[tuple[int, ...]]:
        stamps: list[tuple[int, ...]] = []
        for file in [each for each in (self._tls.ca, self._tls.cert, self._tls.key) if each]:
            with contextlib.suppress(OSError):
                status = os.stat(file)
                stamps.append((status.st_ino, status.st_size, status.st_ctime_ns))
        return stamps

    def _load(self) -> ssl.SSLContext:
        context, tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), self._tls
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # the CA may be an intermediate one
        files = f"the CA certificate {tls.ca}"
        try:
            load_authorities(context, tls.ca) if tls.ca else context.load_default_certs()
            if tls.cert and tls.key:
                files = f"the certificate {tls.cert} with the key {tls.key}"
                load_chain(context, tls.cert, tls.key)
        except (OSError, ValueError) as error:
            raise Error("tls", f"cannot use {files}: {error}") from None
        return context
