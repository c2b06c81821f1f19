"""A quiet user of locks, which stays with one member and one protocol."""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Awaitable, Callable
from typing import TypeVar

from load.wire import Wire

TTL_S = 10
CALL_S_MAX = TTL_S / 2  # with its retries; as in jepsen/majority. Not much more, and a renewal comes too late
PAUSE_S = 0.2
T = TypeVar("T")


class QuietUser:
    def __init__(self, name: str, wire: Wire) -> None:
        self.name, self.wire = name, wire
        self.durations: list[float] = []  # of a lock with its release
        self.error = ""  # of the call that was not served

    async def prepare(self) -> None:
        await self.wire.open()
        self.lease = await self.wire.grant(TTL_S)

    async def run(self, stop: asyncio.Event) -> None:
        """Every third round starts on a new connection, which needs room in the member's pools."""
        for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count(1)):
            began = time.monotonic()
            try:
                await self.insist(lambda: self.wire.renew(self.lease), reconnect=number % 3 == 0)
                began = time.monotonic()
                release = await self.insist(lambda: self.wire.lock(f"quiet/{self.name}".encode(), self.lease))
                await self.insist(lambda: self.wire.call(release))
            except TimeoutError:
                return
            finally:
                self.durations.append(time.monotonic() - began)
            await asyncio.sleep(PAUSE_S)

    async def insist(self, call: Callable[[], Awaitable[T]], reconnect: bool = False) -> T:
        self.error = "no answer"
        async with asyncio.timeout(CALL_S_MAX):
            while True:
                try:
                    if reconnect or self.wire.closed:
                        self.wire = await self.wire.reconnect()
                    result = await call()
                    self.error = ""
                    return result
                except OSError as error:
                    self.error = str(error)[:80]
                    await asyncio.sleep(PAUSE_S)
