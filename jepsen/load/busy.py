"""The neighbour: one application that repeats the plan's operations as fast as the members allow."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import itertools
import os
import random
import signal
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from multiprocessing.connection import Connection
from typing import Any

from load.etcd import Etcd
from load.http import Http
from load.native import Native
from load.plan import Plan
from load.wire import HOT, STORED, Refused, Tenant, Wire, spawn
from load.zookeeper import ZooKeeper

WIRES: dict[str, type[Wire]] = {"native": Native, "http": Http, "etcd": Etcd, "zookeeper": ZooKeeper}
VARIANTS = 64  # of each request, with different keys; each is encoded once
NAME_BYTES_MAX = 1024
RETRY_S = 0.05  # keeps refusals from taking all of the neighbour's processor
PATIENCE_S = 0.5  # of a connection that ignores or abandons its answers, before it sends more
IMPORT_VALUES, IMPORT_VALUE_BYTES = 40, 1_000_000  # 16 s on a link of 20 Mbit/s
BURST_VALUE_BYTES = 100_000
COLD_KEYS, COLD_VALUE = 20_000, b"c" * 400  # in some thousands of the store's pages
TXN_KEYS_MAX = 128


async def fill(wire: Wire, plan: Plan) -> None:
    """Stores the keys that the neighbour reads."""
    value, step = plan.value(plan.stored_bytes), plan.fitting(plan.stored_bytes, TXN_KEYS_MAX)
    starts = iter(range(0, plan.keys, step))

    async def work() -> None:
        for start in starts:
            await wire.store([plan.key("stored", each) for each in range(start, min(start + step, plan.keys))], value)
    await asyncio.gather(*(work() for _ in range(4)))


def cold_keys(numbers: Sequence[int]) -> list[list[bytes]]:
    """By transaction."""
    keys = [b"busy/cold/%07d" % number for number in numbers]
    return [keys[start:start + TXN_KEYS_MAX] for start in range(0, len(keys), TXN_KEYS_MAX)]


async def fill_cold(address: str, tenant: Tenant, plan: Plan) -> int:
    """Stores the keys among which the scattered ones lie. Returns the lease to which some belong."""
    with contextlib.closing(await Etcd(address, tenant).open()) as wire:
        await asyncio.gather(*(wire.store(keys, COLD_VALUE) for keys in cold_keys(range(COLD_KEYS))))
        lease = await wire.grant(3600)
        for keys in cold_keys(random.Random(0).sample(range(COLD_KEYS), plan.scattered)):
            await wire.attach(keys, COLD_VALUE, lease)
        return lease


@dataclass
class Work:
    tenant: Tenant
    done: int = 0  # operations that had their intended result
    errors: Counter[str] = field(default_factory=Counter)
    bug: str = ""  # of the neighbour itself


class Neighbour:
    def __init__(self, plan: Plan, tenant: Tenant, addresses: list[str], *, everywhere: list[str],
                 cold_lease: int) -> None:
        self.plan, self.addresses, self.everywhere, self.cold_lease = plan, addresses, everywhere, cold_lease
        self.work = Work(tenant)
        self.numbers = itertools.count()
        self.encoded: dict[tuple[str, int], Any] = {}

    def run(self, pipe: Connection) -> None:
        """A process's main function. Starts at a message, and sends its Work at SIGTERM, however busy its loop is."""
        def report(*_: object) -> None:
            pipe.send(self.work)
            os._exit(0)
        signal.signal(signal.SIGTERM, report)
        os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
        gc.set_threshold(200_000)  # or collections over all waiting tasks take most of the time
        pipe.recv()
        asyncio.run(self.start())

    async def start(self) -> None:
        plan = self.plan
        asyncio.get_running_loop().set_exception_handler(
            lambda _, context: setattr(self.work, "bug", repr(context.get("exception", context["message"]))))
        if "watch" in plan.operations:
            spawn(self.keep_connection(self.addresses[0], ["touch"], "read"))
        # With their head start, these show that the operations work, even if the others never get an answer.
        for operation in plan.operations:
            spawn(self.keep_connection(self.addresses[0], [operation], "read"))
        await self.await_success(1)
        self.start_bulk_writes()
        await self.await_success(3)  # a login with a password, or a large write on a long link, takes seconds
        operations = itertools.cycle(plan.operations)
        for number in range(plan.connections):
            spawn(self.keep_connection(self.addresses[number % len(self.addresses)],
                                       list(itertools.islice(operations, plan.in_flight)), plan.answers))
        await asyncio.Event().wait()

    async def await_success(self, seconds: int) -> None:
        for _ in range(10 * seconds):
            if not self.work.done:
                await asyncio.sleep(0.1)

    def start_bulk_writes(self) -> None:
        plan = self.plan
        if plan.learner_mbit or plan.far_mbit:  # makes them lag, even if the plan's operations write nothing
            spawn(self.import_values(self.addresses[0], IMPORT_VALUES, IMPORT_VALUE_BYTES))
        for address in self.everywhere if plan.burst_mb else []:
            count = plan.burst_mb * 1_000_000 // BURST_VALUE_BYTES // len(self.everywhere)
            spawn(self.import_values(address, count, BURST_VALUE_BYTES))
        if self.cold_lease:
            spawn(self.change_cold_keys())

    async def import_values(self, address: str, count: int, value_bytes: int) -> None:
        value = self.plan.value(value_bytes)
        with contextlib.suppress(OSError):
            wire = await Native(address, self.work.tenant).open()
            await asyncio.gather(*(wire.store([b"busy/imported"], value) for _ in range(count)))

    async def change_cold_keys(self) -> None:
        """Neither request returns or compares a stored value, but applying each needs a page for every key."""
        overwritten = cold_keys(random.Random(1).sample(range(COLD_KEYS), self.plan.scattered))
        try:
            wire = await Etcd(self.addresses[0], self.work.tenant).open()
            await asyncio.gather(wire.revoke(self.cold_lease), *(wire.store(keys, b"new") for keys in overwritten))
        except OSError as error:
            await self.note(error)

    async def keep_connection(self, address: str, slots: list[str], answers: str) -> None:
        while True:
            try:
                wire = await WIRES[self.plan.protocol](address, self.work.tenant).open()
            except OSError as error:
                await self.note(error)
                continue
            if answers == "ignored":
                wire.stop_reading()
                while not wire.closed:
                    for operation in [] if wire.outbox else slots:
                        spawn(self.attempt(wire, operation))
                    await asyncio.sleep(PATIENCE_S)
            elif answers == "abandoned":
                asyncio.get_running_loop().call_later(PATIENCE_S, wire.close)
            await asyncio.gather(*(self.repeat(wire, operation) for operation in slots))

    async def repeat(self, wire: Wire, operation: str) -> None:
        while not wire.closed:
            await self.attempt(wire, operation)

    async def attempt(self, wire: Wire, operation: str) -> None:
        try:
            await self.perform(wire, operation, next(self.numbers))
            self.work.done += operation != "touch"
        except OSError as error:
            await self.note(error)

    async def note(self, error: OSError) -> None:
        self.work.errors[str(error)[:80]] += 1
        await asyncio.sleep(RETRY_S)

    async def call(self, wire: Wire, operation: str, number: int) -> None:
        key = operation, number % VARIANTS
        if key not in self.encoded:
            self.encoded[key] = wire.encode(operation, self.plan, number % VARIANTS)
        await wire.call(self.encoded[key])

    async def perform(self, wire: Wire, operation: str, number: int) -> None:
        plan = self.plan
        match operation:
            case "create":
                count = plan.fitting(plan.sent_bytes, plan.batch)
                await wire.store([plan.key("sent", number * count + each) for each in range(count)], plan.sent)
            case "delete":
                await self.call(wire, "txn-put", number)
                await self.call(wire, "delete", number)
            case "malformed":
                with contextlib.suppress(Refused, ConnectionError):
                    await self.call(wire, operation, number)
            case "watch" | "replay":
                wire.changed.clear()
                close = await wire.watch(HOT if operation == "watch" else STORED)
                await wire.changed.wait()
                wire.check_open()
                if not plan.leaks:
                    await asyncio.sleep(1)  # so that the watches of all slots are open together
                    close()
            case "stream":
                close = await wire.stream(plan.key("idle", number))
                if not plan.leaks:
                    close()
            case "connect":
                other = await wire.another()
                try:
                    await self.call(other, "get", number)
                finally:
                    if not plan.leaks:
                        other.close()
            case "lock" if isinstance(wire, Http) and not plan.leaks:  # a wait would block the pipelined release
                with contextlib.closing(await wire.another()) as other:
                    await self.use_lease(other, operation, number)
            case "lease" | "leases" | "lock" | "group":
                await self.use_lease(wire, operation, number)
            case _:
                await self.call(wire, operation, number)

    async def use_lease(self, wire: Wire, operation: str, number: int) -> None:
        """All slots contend for one name, unless they leak. Half of the leaked leases expire during the run."""
        leaks = self.plan.leaks
        name = self.plan.key("held", number if leaks else 0)[:NAME_BYTES_MAX]
        lease = await wire.grant(4 if leaks and number % 2 else 3600)
        if operation == "lock":
            release = await wire.lock(name, lease)
            if not leaks:
                await wire.call(release)
        elif operation == "group":
            await wire.join(name, lease)
        elif operation == "leases":
            await self.call(wire, operation, number)
        else:
            await wire.renew(lease)
        if not leaks:
            await wire.revoke(lease)
