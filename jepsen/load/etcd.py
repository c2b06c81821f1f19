"""etcd's protocol: just enough of HTTP/2, gRPC and protobuf. The field numbers are those of etcd's rpc.proto."""

from __future__ import annotations

import asyncio
import functools
import itertools
import random
import struct
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

import hpack

from load.plan import Plan
from load.wire import HOT, STORED, Close, Ended, Refused, Wire

DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
END_STREAM = ACK = 1
END_HEADERS, CANCEL, TABLE_SIZE, INITIAL_WINDOW = 4, 8, 1, 4
FRAME_BYTES_MAX, WINDOW_DEFAULT, WINDOW = 16384, 65535, 1 << 30


def varint(number: int) -> bytes:
    digits = bytearray()
    while number > 127:
        digits.append(128 + number % 128)
        number //= 128
    return bytes([*digits, number])


def proto(*values: int | bytes | list[bytes] | None) -> bytes:
    """A message with these values as its fields 1, 2 and so on, up to 15."""
    parts = []
    for number, value in enumerate(values, 1):
        if isinstance(value, int):
            parts += [bytes([8 * number]), varint(value)]
        elif value is not None:
            for each in value if isinstance(value, list) else [value]:
                parts += [bytes([8 * number + 2]), varint(len(each)), each]
    return b"".join(parts)


def frame_head(kind: int, flags: int, stream: int, size: int) -> bytes:
    return struct.pack(">IBI", size << 8 | kind, flags, stream)


@functools.cache
def headers(path: str, token: str) -> bytes:
    fields = [(":method", "POST"), (":scheme", "http"), (":authority", "localhost"), (":path", path),
              ("content-type", "application/grpc"), *[("token", token)] * bool(token)]
    return bytes(hpack.Encoder().encode([hpack.NeverIndexedHeaderTuple(*each) for each in fields]))


@functools.cache
def error_of(trailers: bytes) -> str | None:
    """The connection has no dynamic table, so each block decodes alone."""
    fields = dict(hpack.Decoder().decode(trailers))
    return None if fields.get("grpc-status") == "0" else str(fields.get("grpc-message"))


class Request(NamedTuple):
    path: str
    body: memoryview


def rpc(method: str, message: bytes, package: str = "etcdserverpb") -> Request:
    return Request(f"/{package}.{method}", memoryview(len(message).to_bytes(5, "big") + message))


def txn(operations: list[bytes]) -> Request:
    return rpc("KV/Txn", proto(None, operations))


def puts(keys: list[bytes], value: bytes) -> list[bytes]:
    return [proto(None, proto(key, value)) for key in keys]


ALL_STORED = STORED, STORED[:-1] + b"0"


@dataclass
class Stream:
    stays_open: bool  # then its first message is the answer, and the others are events
    credit: int = 0  # relative to the initial window
    start: bytes = b""  # of the response


class Etcd(Wire):
    """The future of stream N is its answer. That of -N is a WINDOW_UPDATE for it, with 0 for the connection."""

    async def greet(self) -> None:
        self.numbers = itertools.count(1, 2)
        self.streams: dict[int, Stream] = {}
        self.window = self.initial_window = WINDOW_DEFAULT
        self.unacknowledged = 0
        self.turn = asyncio.Lock()  # for the connection's window
        self.shared_lease = 0
        self.send(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        self.send_frame(SETTINGS, 0, 0, struct.pack(">HIHI", TABLE_SIZE, 0, INITIAL_WINDOW, WINDOW))
        self.send_frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", WINDOW))
        await self.expect(0)

    def stop_reading(self) -> None:
        """A gRPC library still reads its socket, but grants no window."""
        self.send_frame(SETTINGS, 0, 0, struct.pack(">HI", INITIAL_WINDOW, 0))

    def send_frame(self, kind: int, flags: int, number: int, payload: bytes | memoryview) -> None:
        self.send(frame_head(kind, flags, number, len(payload)), payload)

    async def receive(self) -> None:
        size_and_kind, flags, number = struct.unpack(">IBI", await self.read(9))
        kind, payload, stream = size_and_kind & 255, await self.read(size_and_kind >> 8), self.streams.get(number)
        if kind == DATA:
            self.unacknowledged += len(payload)
            if self.unacknowledged > WINDOW // 2:
                self.send_frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", self.unacknowledged))
                self.unacknowledged = 0
        if stream:
            self.receive_on(number, stream, kind, flags, payload)
        elif kind == WINDOW_UPDATE and number == 0:
            self.window += int.from_bytes(payload, "big")
            self.resolve(0, None)
        elif kind == SETTINGS and not flags:
            settings = {name: value for name, value in struct.iter_unpack(">HI", payload)}
            self.initial_window = settings.get(INITIAL_WINDOW, self.initial_window)
            self.send_frame(SETTINGS, ACK, 0, b"")
            for waiting in [each for each in self.pending if each <= 0]:
                self.resolve(waiting, None)
        elif kind == PING and not flags:
            self.send_frame(PING, ACK, 0, payload)
        elif kind == GOAWAY:
            raise EOFError

    def receive_on(self, number: int, stream: Stream, kind: int, flags: int, payload: bytes) -> None:
        if kind == DATA:
            stream.start = stream.start or payload
            if stream.stays_open:
                self.resolve(number, payload)
                if b"busy/" in payload:  # only events have keys
                    self.changed.set()
        elif kind == WINDOW_UPDATE:
            stream.credit += int.from_bytes(payload, "big")
            self.resolve(-number, None)
        elif kind == RST_STREAM or flags & END_STREAM:
            error = "stream reset" if kind == RST_STREAM else error_of(payload)
            del self.streams[number]
            self.resolve(number, Refused(error) if error else stream.start)
            self.resolve(-number, None)

    async def start(self, request: Request, *, stays_open: bool) -> tuple[bytes, Close]:
        number, rest = next(self.numbers), request.body
        stream = self.streams[number] = Stream(stays_open)
        self.send_frame(HEADERS, END_HEADERS, number, headers(request.path, self.tenant.token))
        answer = self.expect(number)
        answer.add_done_callback(lambda done: done.cancelled() or done.exception())  # the upload may fail first
        while rest and not answer.done():
            if self.initial_window + stream.credit <= 0:
                await self.expect(-number)
                continue
            async with self.turn:
                while self.window == 0:
                    await self.expect(0)
                while (size := min(len(rest), FRAME_BYTES_MAX, self.window, self.initial_window + stream.credit)) > 0:
                    self.send_frame(DATA, END_STREAM * (size == len(rest) and not stays_open), number, rest[:size])
                    rest, self.window, stream.credit = rest[size:], self.window - size, stream.credit - size

        def cancel() -> None:
            if self.streams.pop(number, None):
                self.send_frame(RST_STREAM, 0, number, struct.pack(">I", CANCEL))
        return await answer, cancel

    async def call(self, request: Request) -> bytes:
        return (await self.start(request, stays_open=False))[0]

    def encode(self, operation: str, plan: Plan, variant: int) -> Request:
        old, new = plan.keys_to_read(variant), plan.keys_to_write(variant)
        requests: dict[str, Callable[[], Request]] = {
            "put": lambda: rpc("KV/Put", proto(new[0], plan.sent)),
            "touch": lambda: rpc("KV/Put", proto(HOT, plan.sent)),
            "swap": lambda: rpc("KV/Put", proto(old[0], None, 0, True, True)),  # prev_kv, ignore_value
            "claim": lambda: rpc("KV/Txn", proto(proto(0, 0, old[0], 0), puts(old[:1], b"mine"), proto(proto(old[0])))),
            "delete": lambda: rpc("KV/DeleteRange", proto(new[0], new[-1] + b"\0", True)),
            "purge": lambda: rpc("KV/DeleteRange", proto(*ALL_STORED)),
            "txn-put": lambda: txn(puts(new, plan.sent)),
            "txn-get": lambda: txn(puts(new[:1], b"") + [proto(proto(key)) for key in old]),
            "get": lambda: rpc("KV/Range", proto(old[0])),
            "list": lambda: rpc("KV/Range", proto(*ALL_STORED)),
            "range-stream": lambda: rpc("KV/RangeStream", proto(*ALL_STORED)),
            "count": lambda: rpc("KV/Range", proto(*ALL_STORED, 0, 0, 0, 0, False, False, True)),
            "sort": lambda: rpc("KV/Range", proto(*ALL_STORED, plan.batch, 0, 1, 4)),  # ascending by value
            "leases": lambda: rpc("Lease/LeaseLeases", b""),
            "malformed": lambda: rpc("KV/Txn", [proto(b""), proto(None, b""), b"\xff\xff"][variant % 3]
                                     * (plan.sent_bytes // 2)),
        }
        return requests[operation]()

    async def store(self, keys: list[bytes], value: bytes) -> None:
        await self.call(txn(puts(keys, value)))

    async def attach(self, keys: list[bytes], value: bytes, lease: int) -> None:
        await self.call(txn([proto(None, proto(key, value, lease)) for key in keys]))

    async def fetch(self, key: bytes) -> None:
        await self.call(rpc("KV/Range", proto(key)))

    async def watch(self, key: bytes) -> Close:
        wanted = proto(*ALL_STORED, 1) if key == STORED else proto(key)
        return (await self.start(rpc("Watch/Watch", proto(wanted)), stays_open=True))[1]

    async def stream(self, key: bytes) -> Close:
        self.shared_lease = self.shared_lease or await self.grant(3600)
        return (await self.start(rpc("Lease/LeaseKeepAlive", proto(self.shared_lease)), stays_open=True))[1]

    async def grant(self, ttl_s: int) -> int:
        lease = random.getrandbits(62)
        await self.call(rpc("Lease/LeaseGrant", proto(ttl_s, lease)))
        return lease

    async def renew(self, lease: int) -> None:
        if (await self.call(rpc("Lease/LeaseKeepAlive", proto(lease)))).endswith(varint(lease)):  # no TTL follows
            raise Ended("the lease has ended")

    async def revoke(self, lease: int) -> None:
        await self.call(rpc("Lease/LeaseRevoke", proto(lease)))

    async def lock(self, name: bytes, lease: int) -> Request:
        await self.call(rpc("Lock/Lock", proto(name, lease), "v3lockpb"))
        return rpc("Lock/Unlock", proto(b"%b/%x" % (name, lease)), "v3lockpb")
