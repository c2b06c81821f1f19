"""The HTTP API. Calls at the same time are pipelined."""

from __future__ import annotations

import base64
import itertools
import json
import re
from collections.abc import Callable
from typing import Any

from load.plan import MIB, Plan
from load.wire import HOT, STORED, Close, Ended, Refused, Wire

LENGTH = re.compile(rb"content-length: (\d+)", re.IGNORECASE)
ALL_STORED = f"/v1/kv/{STORED.decode()}?prefix"


def puts(keys: list[bytes], value: bytes) -> list[dict[str, Any]]:
    encoded = {"base64": base64.b64encode(value).decode()}
    return [{"op": "put", "key": key.decode(), "value": encoded} for key in keys]


class Http(Wire):
    async def greet(self) -> None:
        self.requests, self.responses = itertools.count(), itertools.count()

    async def receive(self) -> None:
        head = await self.reader.readuntil(b"\r\n\r\n")
        body = await self.read(int(length[1])) if (length := LENGTH.search(head)) else b""
        status = int(head[9:12])
        served = status < 300 or status == 412  # a mismatch is the purpose of "claim"
        self.resolve(next(self.responses), body if served else Refused(status, json.loads(body)["message"]))
        while b"text/event-stream" in head and (data := await self.reader.read(MIB)):
            self.tenant.received_bytes += len(data)
            if b"busy/" in data:  # only events have keys
                self.changed.set()

    def request(self, line: str, body: bytes = b"", header: str = "Accept: application/json") -> bytes:
        login = f"Authorization: Bearer {self.tenant.token}\r\n" if self.tenant.token else ""
        head = f"{line} HTTP/1.1\r\nHost: {self.address}\r\n{login}{header}\r\nContent-Length: {len(body)}\r\n\r\n"
        return head.encode() + body

    def txn(self, operations: list[Any]) -> bytes:
        return self.request("POST /v1/txn", json.dumps({"then": operations}).encode())

    async def call(self, request: bytes) -> Any:
        self.send(request)
        return await self.expect(next(self.requests))

    def encode(self, operation: str, plan: Plan, variant: int) -> bytes:
        old, new = [key.decode() for key in plan.keys_to_read(variant)], plan.keys_to_write(variant)
        garbage = [b"{},", b"[", b"0,", b'{"op":"get","key":"busy/"},'][variant % 4]
        requests: dict[str, Callable[[], bytes]] = {
            "put": lambda: self.request(f"PUT /v1/kv/{new[0].decode()}", plan.sent),
            "touch": lambda: self.request(f"PUT /v1/kv/{HOT.decode()}", plan.sent),
            "swap": lambda: self.request(f"PUT /v1/kv/{old[0]}?previous", plan.sent),
            "claim": lambda: self.request(f"PUT /v1/kv/{old[0]}", b"mine", "If-None-Match: *"),
            "delete": lambda: self.txn([{"op": "delete", "key": key.decode(), "previous": True} for key in new]),
            "purge": lambda: self.request(f"DELETE {ALL_STORED}"),
            "txn-put": lambda: self.txn(puts(new, plan.sent)),
            "txn-get": lambda: self.txn(puts(new[:1], b"") + [{"op": "get", "key": key} for key in old]),
            "get": lambda: self.request(f"GET /v1/kv/{old[0]}"),
            "list": lambda: self.request(f"GET {ALL_STORED}"),
            "count": lambda: self.request(f"GET {ALL_STORED}&count_only"),
            "sort": lambda: self.request(f"GET {ALL_STORED}&sort=value&limit={plan.batch}"),
            "history": lambda: self.request(f"GET /v1/history/{old[0]}"),
            "search": lambda: self.request("GET /v1/keys/busy/?" + ["contains=711", "sort=size"][variant % 2]),
            "activity": lambda: self.request(f"GET /v1/{['top', 'watches', 'connections'][variant % 3]}?limit=1000"),
            "leases": lambda: self.request("GET /v1/leases"),
            "malformed": lambda: self.request("POST /v1/txn",
                                              b'{"then":[%b0]}' % (garbage * (2 * plan.sent_bytes // len(garbage)))),
        }
        return requests[operation]()

    async def store(self, keys: list[bytes], value: bytes) -> None:
        await self.call(self.txn(puts(keys, value)))

    async def fetch(self, key: bytes) -> None:
        await self.call(self.request(f"GET /v1/kv/{key.decode()}"))

    async def watch(self, key: bytes) -> Close:
        """An event stream needs a connection of its own."""
        stream = await self.another()
        stream.changed = self.changed
        target = f"{ALL_STORED}&after=1" if key == STORED else f"/v1/kv/{key.decode()}"
        await stream.call(self.request(f"GET {target}", header="Accept: text/event-stream"))
        if not self.reads:
            stream.stop_reading()
        return stream.close

    async def grant(self, ttl_s: int) -> int:
        return int(json.loads(await self.call(self.request(f"POST /v1/sessions?ttl={ttl_s}s")))["id"])

    async def renew(self, lease: int) -> None:
        try:
            await self.call(self.request(f"POST /v1/sessions/{lease}/renew"))
        except Refused as error:
            raise Ended(*error.args) if error.errno in (404, 410) else error

    async def revoke(self, lease: int) -> None:
        await self.call(self.request(f"DELETE /v1/sessions/{lease}"))

    async def lock(self, name: bytes, lease: int) -> bytes:
        target = f"/v1/locks/{name.decode()}?session={lease}"
        token = json.loads(await self.call(self.request(f"POST {target}&wait=30s")))["token"]
        return self.request(f"DELETE {target}&token={token}")

    async def join(self, group: bytes, lease: int) -> None:
        await self.call(self.request(f"POST /v1/groups/{group.decode()}?session={lease}&shards=4096"))
