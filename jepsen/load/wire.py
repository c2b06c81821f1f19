"""A connection in any protocol. Client libraries would pace the load, read every answer, and cost more time."""

from __future__ import annotations

import asyncio
import socket
import ssl
import time
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any, Self

from load.plan import Plan

PASSWORD = "only-for-this-test"
STORED, HOT = b"busy/stored/", b"busy/hot"  # the prefix of the stored keys; the key that changes for watchers
SETTING = b"quiet/setting"  # the key that holders read
# All namespaces share the kernel's memory for TCP. Larger buffers would use it up, and stall the members' links.
BUFFER_BYTES = 128 << 10
IP_BIND_ADDRESS_NO_PORT = 24
Close = Callable[[], object]

_tasks: set[asyncio.Task[Any]] = set()


def spawn(work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
    """Keeps a reference to the task until it ends, which the event loop does not."""
    task = asyncio.create_task(work)
    _tasks.add(task)
    task.add_done_callback(_tasks.discard)
    return task


class Refused(OSError):
    """The member answered with an error."""


class Ended(Refused):
    """The member answered that the lease or session has ended."""


@dataclass
class Tenant:
    """An application, with its traffic so far."""
    name: str
    host: str
    token: str = ""  # empty without users
    sent_bytes: int = 0
    received_bytes: int = 0
    tls: ssl.SSLContext | None = None
    session_timeout_s: int = 10  # of ZooKeeper's connections


class Wire(ABC):
    """Any number of tasks may call at once. A failed call raises OSError."""

    def __init__(self, address: str, tenant: Tenant) -> None:
        self.address, self.tenant = address, tenant
        self.closed = True
        self.reads = True
        self.received_at = time.monotonic()
        self.changed = asyncio.Event()  # set by the event of any watch
        self.pending: dict[int, asyncio.Future[Any]] = {}
        self.outbox: deque[bytes | memoryview] = deque()  # holds references, so that a large request exists once
        self.has_output = asyncio.Event()

    async def open(self, *, renewing: bool = False) -> Self:
        self.renewing = renewing
        host, port = self.address.split(":")
        link = socket.socket(proto=socket.IPPROTO_TCP)  # for which asyncio sets TCP_NODELAY
        link.setblocking(False)
        for option in socket.SO_SNDBUF, socket.SO_RCVBUF:
            link.setsockopt(socket.SOL_SOCKET, option, BUFFER_BYTES)
        link.setsockopt(socket.IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, 1)
        link.bind((self.tenant.host, 0))
        await asyncio.get_running_loop().sock_connect(link, (host, int(port)))
        self.reader, self.writer = await asyncio.open_connection(sock=link, limit=BUFFER_BYTES, ssl=self.tenant.tls,
                                                                 server_hostname=host if self.tenant.tls else None)
        self.closed = False
        self.receiver, self.sender = spawn(self.repeat(self.receive)), spawn(self.repeat(self.flush))
        try:
            await self.greet()
        except OSError:
            self.close()
            raise
        return self

    async def another(self) -> Self:
        return await type(self)(self.address, self.tenant).open()

    async def reconnect(self) -> Self:
        """Leases and locks carry over."""
        self.close()
        return await type(self)(self.address, self.tenant).open(renewing=True)

    def close(self) -> None:
        if not self.closed:
            self.closed = True
            self.receiver.cancel()
            self.sender.cancel()
            self.writer.transport.abort()
            self.changed.set()
            for number in list(self.pending):
                self.resolve(number, ConnectionError("disconnected"))

    def stop_reading(self) -> None:
        self.reads = False
        self.receiver.cancel()

    async def repeat(self, step: Callable[[], Coroutine[Any, Any, None]]) -> None:
        try:
            while True:
                await step()
        except (OSError, EOFError):
            self.close()

    def check_open(self) -> None:
        if self.closed:
            raise ConnectionError("disconnected")

    def send(self, *parts: bytes | memoryview) -> None:
        self.check_open()
        self.outbox += parts
        self.has_output.set()

    async def flush(self) -> None:
        await self.has_output.wait()
        data = bytearray()
        while self.outbox and len(data) < BUFFER_BYTES:
            part = memoryview(self.outbox.popleft())
            data += part[:BUFFER_BYTES]
            if len(part) > BUFFER_BYTES:
                self.outbox.appendleft(part[BUFFER_BYTES:])
        if not self.outbox:
            self.has_output.clear()
        self.writer.write(data)
        await self.writer.drain()
        self.tenant.sent_bytes += len(data)

    async def read(self, size: int) -> bytes:
        data = await self.reader.readexactly(size)
        self.tenant.received_bytes += size
        self.received_at = time.monotonic()
        return data

    def expect(self, number: int) -> asyncio.Future[Any]:
        self.check_open()
        return self.pending.setdefault(number, asyncio.Future())

    def resolve(self, number: int, answer: object) -> None:
        if (future := self.pending.pop(number, None)) and not future.done():
            future.set_exception(answer) if isinstance(answer, OSError) else future.set_result(answer)

    async def greet(self) -> None:
        """The handshake and the login."""

    @abstractmethod
    async def receive(self) -> None:
        """Handles one message."""

    @abstractmethod
    def encode(self, operation: str, plan: Plan, variant: int) -> Any:
        """A request for call(), which any connection of this tenant can send repeatedly."""

    @abstractmethod
    async def call(self, request: Any) -> Any:
        """Returns the answer."""

    @abstractmethod
    async def store(self, keys: list[bytes], value: bytes) -> None:
        """Creates the keys in one request."""

    @abstractmethod
    async def fetch(self, key: bytes) -> None:
        """Reads a key that exists."""

    @abstractmethod
    async def watch(self, key: bytes) -> Close:
        """A watch of STORED covers that prefix, and starts at the first revision."""

    async def stream(self, key: bytes) -> Close:
        """Opens something that stays idle."""
        return await self.watch(key)

    @abstractmethod
    async def grant(self, ttl_s: int) -> int:
        """Returns a lease."""

    @abstractmethod
    async def renew(self, lease: int) -> None:
        """Raises Ended if the lease has."""

    @abstractmethod
    async def revoke(self, lease: int) -> None:
        """Ends the lease."""

    @abstractmethod
    async def lock(self, name: bytes, lease: int) -> Any:
        """Waits for the lock. Returns the request that releases it."""

    async def join(self, group: bytes, lease: int) -> None:
        """Joins a group of the largest size."""
        raise NotImplementedError
