"""The native protocol. `capnp compile -ocapnp schema/coord.capnp` prints the layouts and ids used here."""

from __future__ import annotations

import itertools
import struct
from collections.abc import Callable
from typing import Any, NamedTuple

from capnp_wire import COORD, KV, LEASE, LOCK, WATCH, Struct, capnp, words
from load.plan import Plan
from load.wire import HOT, STORED, Close, Ended, Refused, Wire

CALL, RETURN, FINISH, BOOTSTRAP = 2, 3, 4, 8
PUT, DELETE, COMPARE_AND_SWAP, TXN, GRANT, REVOKE, ACQUIRE, RELEASE, GROUP = *range(8), 14
LEASE_NOT_FOUND = 20
ALL_STORED = (words(1), STORED)
FINISH_START = capnp((words(FINISH), (words(0),)))[:-8]


class Request(NamedTuple):
    interface: int
    message: memoryview
    failure: int  # the index of that pointer in the results
    tag_at: int | None  # if the results have a list: where an item has the tag that is 0 for a failure


def method(interface: int, number: int, *payload: Any, failure: int = 2, tag_at: int | None = None) -> Request:
    message = capnp((words(CALL), (words(number << 32, interface), (words(0),), (b"", *payload))))
    return Request(interface, memoryview(message), failure, tag_at)


def write(kind: int, *bodies: Any, lease: int = 0) -> Request:
    return method(KV, 0, (b"", [(words(0, 0, 0, kind, lease), None, body) for body in bodies]), tag_at=8)


def read(*reads: Any) -> Request:
    return method(KV, 1, (b"", list(reads)), tag_at=0)


def txn(operations: Any) -> Request:
    return write(TXN, (b"", None, operations))


def puts(keys: list[bytes], value: bytes) -> list[Any]:
    return [(words(1), (b"", key, value)) for key in keys]


class Native(Wire):
    async def greet(self) -> None:
        def capabilities(payload: Struct) -> list[int]:
            return [each.number(4, 4) for each in payload.items(1)]
        self.questions = itertools.count(1)
        self.send(capnp((words(BOOTSTRAP), (words(0),))))
        self.targets = {COORD: capabilities(await self.expect(0))[0]}
        credentials = (words(2), self.tenant.token.encode() + b"\0") if self.tenant.token else None
        client = (words(self.renewing << 33),)
        payload = await self.ask(next(self.questions), method(COORD, 0, (b"", client, credentials)))
        for index, interface in enumerate([KV, WATCH, LEASE, LOCK]):
            self.targets[interface] = capabilities(payload)[payload[0][1].pointer(index) >> 32]

    async def receive(self) -> None:
        further, first = struct.unpack("<II", await self.read(8))
        sizes = [first, *struct.unpack_from(f"<{further}I", await self.read((further + 1) // 2 * 8))]
        message = Struct([await self.read(8 * size) for size in sizes])[0]
        kind, body = message.number(0, 2), message[0]
        if kind == RETURN:
            self.resolve(body.number(0, 4), Refused(body[0].text(0)) if body.number(6, 2) else body[0])
        elif kind == CALL:  # of a WatchSink
            self.send(capnp((words(RETURN), (words(body.number(0, 4)), (b"", None)))))
            if body[1][0][0].number(0, 2) == 2:  # WatchBatch.events
                self.changed.set()

    async def ask(self, question: int, request: Request) -> Struct:
        head = bytearray(request.message[:72])
        struct.pack_into("<I", head, 32, question)
        struct.pack_into("<I", head, 64, self.targets[request.interface])
        self.send(head, request.message[72:])
        payload: Struct = await self.expect(question)
        if payload[0].pointer(request.failure):
            raise Refused(payload[0][request.failure].text(0))
        return payload

    async def call(self, request: Request) -> Struct:
        """Returns the results, or the first item of their list."""
        question = next(self.questions)
        try:
            results = (await self.ask(question, request))[0]
        finally:
            if not self.closed:
                self.send(FINISH_START + words(question))
        if request.tag_at is not None and (results := next(results.items(1))).number(request.tag_at, 2) == 0:
            raise Refused(results[0].text(0))
        return results

    def encode(self, operation: str, plan: Plan, variant: int) -> Request:
        old, new = plan.keys_to_read(variant), plan.keys_to_write(variant)
        announced = range(4_000_000 >> variant % 4)
        requests: dict[str, Callable[[], Request]] = {
            "put": lambda: write(PUT, *((b"", key, plan.sent) for key in new)),
            "touch": lambda: write(PUT, (b"", HOT, plan.sent)),
            "swap": lambda: write(PUT, *((words(0, 0b11), key) for key in old)),  # wantPrevious, keepValue
            "claim": lambda: write(COMPARE_AND_SWAP, *((b"", key, b"mine") for key in old)),
            "delete": lambda: write(DELETE, *((words(1), (b"", key)) for key in new)),
            "purge": lambda: write(DELETE, (b"", ALL_STORED)),
            "txn-put": lambda: txn(puts(new, plan.sent)),
            "txn-get": lambda: txn(puts(new[:1], b"") + [(words(0), (b"", (b"", key))) for key in old]),
            "get": lambda: read(*((b"", (b"", key)) for key in old)),
            "list": lambda: read((b"", ALL_STORED)),
            "count": lambda: read((words(0, 1 << 33), ALL_STORED)),
            "sort": lambda: read((words(0, plan.batch), ALL_STORED, None, (words(4),))),
            "history": lambda: method(KV, 2, (b"", old[0]), failure=3),
            "search": lambda: method(KV, 4, (b"", (b"", STORED, None, b"711")), failure=3),
            "leases": lambda: method(LEASE, 2, None),
            "malformed": lambda: [txn(announced), write(TXN, (b"", announced)), write(99, (b"", plan.sent)),
                                  method(KV, 0, (b"", announced)), method(KV, 1, (b"", announced))][variant % 5],
        }
        return requests[operation]()

    async def store(self, keys: list[bytes], value: bytes) -> None:
        await self.call(txn(puts(keys, value)))

    async def fetch(self, key: bytes) -> None:
        await self.call(read((b"", (b"", key))))

    async def watch(self, key: bytes) -> Close:
        question = next(self.questions)
        wanted = (words(1), [ALL_STORED]) if key == STORED else (b"", [(b"", key)])
        await self.ask(question, method(WATCH, 0, (b"", wanted, 0), [(words(question << 32 | 1),)]))
        return lambda: self.send(FINISH_START + words(question))  # which releases the handle

    async def grant(self, ttl_s: int) -> int:
        return (await self.call(write(GRANT, (words(0, 1000 * ttl_s),))))[0].number(0, 8)

    async def renew(self, lease: int) -> None:
        result = next((await self.call(method(LEASE, 0, (b"", [(words(lease),)])))).items(1))
        if result.pointer(0):
            raise (Ended if result[0].number(0, 2) == LEASE_NOT_FOUND else Refused)(result[0].text(0))

    async def revoke(self, lease: int) -> None:
        await self.call(write(REVOKE, None, lease=lease))

    async def lock(self, name: bytes, lease: int) -> Request:
        result = (await self.call(write(ACQUIRE, (words(lease, 1 << 16), (b"", name)))))[0]
        while result.number(8, 2) == 1:  # queued
            result = (await self.call(method(LOCK, 0, (words(lease, 30_000), (b"", name)))))[1]
        return write(RELEASE, (words(lease, result.number(0, 8)), (b"", name)))

    async def join(self, group: bytes, lease: int) -> None:
        await self.call(write(GROUP, (words(lease), group, (words(4096),))))
