"""Quiet users of locks and keys. Each stays with one member and one protocol."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import time
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from typing import TypeVar

from load.wire import Wire, spawn

TTL_S = 10
CALL_S_MAX = TTL_S / 2  # with its retries; as in jepsen/majority. Not much more, and a renewal comes too late
PAUSE_S = 0.2
STEPS = "renewal", "lock", "write"  # a lock includes its release
T = TypeVar("T")


@dataclass
class Outage:
    """A time in which the drawn fault or disk may keep every write from being applied."""
    end: float = 0  # of the last one that has begun, if any has

    def begin(self, seconds: float) -> None:
        self.end = max(self.end, time.monotonic() + seconds)


class QuietUser:
    """The `writers` take turns, because a dozen large writes at once would be a second neighbour.
    During an outage a user only renews. One whose lock or write is caught by the outage may drop out."""

    def __init__(self, name: str, wire: Wire, value: bytes, writers: deque[QuietUser], outage: Outage) -> None:
        self.name, self.wire, self.value, self.writers, self.outage = name, wire, value, writers, outage
        self.lock_name = f"quiet/{name}".encode()
        self.keys = (f"quiet/{name}-{number}".encode() for number in itertools.count())  # ZooKeeper creates each once
        self.durations: dict[str, list[float]] = {step: [] for step in STEPS}
        self.unserved = ""  # the step that took too long, and ended this user's run
        self.error = ""  # of that step's call

    async def prepare(self) -> None:
        await self.wire.open()
        self.lease = await self.wire.grant(TTL_S)

    async def run(self, stop: asyncio.Event) -> None:
        """Every third round starts on a new connection, which needs room in the member's pools."""
        with contextlib.suppress(TimeoutError):
            for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count(1)):
                with self.step("renewal"):
                    await self.insist(lambda: self.wire.renew(self.lease), reconnect=number % 3 == 0)
                if time.monotonic() > self.outage.end:
                    await self.work()
                await asyncio.sleep(PAUSE_S)
        self.writers.remove(self)

    async def work(self) -> None:
        if self.writers[0] is self:
            with self.step("write"):
                await self.insist(lambda: self.wire.store([next(self.keys)], self.value))
            self.writers.rotate()
        else:
            with self.step("lock"):
                release = await self.insist(lambda: self.wire.lock(self.lock_name, self.lease))
                await self.insist(lambda: self.wire.call(release))

    @contextlib.contextmanager
    def step(self, name: str) -> Iterator[None]:
        began = time.monotonic()
        try:
            yield
        except TimeoutError:
            if name == "renewal" or began > self.outage.end:
                self.unserved = name
            raise
        finally:
            self.durations[name].append(time.monotonic() - began)

    async def insist(self, call: Callable[[], Awaitable[T]], reconnect: bool = False) -> T:
        self.error = "no answer"
        async with asyncio.timeout(CALL_S_MAX):
            while True:
                try:
                    if reconnect or self.wire.closed:
                        self.wire = await self.wire.reconnect()
                    return await call()
                except OSError as error:
                    self.error = str(error)[:80]
                    await asyncio.sleep(PAUSE_S)


class DistantUser(QuietUser):
    """Holds one lock at a member that lags. Only renewals are judged: a write's answer may wait for the backlog."""

    writing = False

    async def prepare(self) -> None:
        await super().prepare()
        await self.wire.lock(self.lock_name, self.lease)

    async def work(self) -> None:
        if self.writers[0] is self and not self.writing:
            self.writing = True
            spawn(self.write())

    async def write(self) -> None:
        """On another connection, because a request may delay those behind it."""
        with contextlib.suppress(OSError), contextlib.closing(await self.wire.another()) as wire:
            await wire.store([next(self.keys)], self.value)
        self.writers.rotate()
        self.writing = False
