"""ZooKeeper's protocol. The key K is the node /K, and the connection's session stands for every lease."""

from __future__ import annotations

import itertools
import struct
from collections.abc import Callable
from typing import Any, Self

import raw_client as zk
from load.plan import Plan
from load.wire import HOT, PASSWORD, STORED, Close, Ended, Refused, Wire

PARENT = b"/" + STORED[:-1]
MULTI = zk.multi().opcode


class ZooKeeper(Wire):
    session, password = 0, bytes(16)

    async def greet(self) -> None:
        self.xids = itertools.count(1)
        self.send(zk.handshake(1000 * self.tenant.session_timeout_s, self.session, self.password))
        if self.tenant.token:
            self.post(zk.auth(f"{self.tenant.name}:{PASSWORD}"))
        # The reply starts with the protocol's version, 0, where the others have their xid.
        self.timeout_ms, self.session, self.password = struct.unpack_from(">4xiq4x16s", await self.expect(0))
        if self.timeout_ms == 0:
            raise Ended("the session has expired")

    async def reconnect(self) -> Self:
        """Keeps a working connection, because a login takes no token and so costs a password hash."""
        if not self.closed:
            return self
        wire = type(self)(self.address, self.tenant)
        wire.session, wire.password = self.session, self.password
        return await wire.open()

    async def receive(self) -> None:
        packet = await self.read(int.from_bytes(await self.read(4), "big"))
        xid, error = struct.unpack_from(">i8xi", packet)
        if xid == zk.EVENT_XID:
            self.changed.set()
        self.resolve(xid, Refused(error, "ZooKeeper's code") if xid and error else packet)

    def post(self, request: zk.Request) -> int:
        xid = request.xid or next(self.xids)
        self.send(zk.int32(8 + len(request.body), xid, request.opcode), request.body)
        return xid

    async def call(self, request: zk.Request) -> Any:
        reply = await self.expect(self.post(request))
        if request.opcode == MULTI and reply[16:20] == zk.int32(-1):
            raise Refused("a multi was rolled back")
        return reply

    def encode(self, operation: str, plan: Plan, variant: int) -> zk.Request:
        old, count = [b"/" + key for key in plan.keys_to_read(variant)], len(plan.keys_to_write(variant))
        requests: dict[str, Callable[[], zk.Request]] = {
            "put": lambda: zk.set_data(old[0], plan.sent),
            "touch": lambda: zk.set_data(b"/" + HOT, plan.sent),
            "txn-put": lambda: zk.multi(*[zk.set_data(old[0], plan.sent)] * count),
            "txn-get": lambda: zk.multi_read(*map(zk.get_data, old)),
            "get": lambda: zk.get_data(old[0]),
            "list": lambda: zk.get_children(PARENT),
            "count": lambda: zk.count_descendants(PARENT),
            # No request deletes a subtree, so this is the longest multi that can be repeated.
            "purge": lambda: zk.multi(*[zk.create("/busy/brief"), zk.delete("/busy/brief")] * 5000),
            "malformed": lambda: [zk.Request(MULTI, zk.multi(zk.check("/")).body[:-9] * (plan.sent_bytes // 18)),
                                  zk.Request(101, zk.int64(0) + zk.int32(2**31 - 1) + bytes(plan.sent_bytes)),
                                  zk.create(b"/" * plan.sent_bytes)][variant % 3],
        }
        return requests[operation]()

    async def store(self, keys: list[bytes], value: bytes) -> None:
        await self.call(zk.multi(*(zk.create(b"/" + key, value) for key in keys)))

    async def fetch(self, key: bytes) -> None:
        await self.call(zk.get_data(b"/" + key))

    async def watch(self, key: bytes) -> Close:
        await self.call(zk.get_data(b"/" + key, watch=True))
        return lambda: None  # its event has ended it

    async def stream(self, key: bytes) -> Close:
        await self.call(zk.add_watch(b"/" + key, recursive=True))
        return lambda: self.post(zk.remove_watches(b"/" + key, 3))

    async def grant(self, ttl_s: int) -> int:
        return self.session

    async def renew(self, lease: int) -> None:
        await self.call(zk.PING)

    async def revoke(self, lease: int) -> None:
        pass

    async def lock(self, name: bytes, lease: int) -> zk.Request:
        """The naive recipe, in which a release wakes all waiters."""
        while True:
            try:
                await self.call(zk.create(b"/" + name, flags=zk.EPHEMERAL))
                return zk.delete(b"/" + name)
            except Refused as error:
                if error.errno != zk.NODE_EXISTS:
                    raise
            self.changed.clear()
            await self.call(zk.exists(b"/" + name, watch=True))
            await self.changed.wait()
