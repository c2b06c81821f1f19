"""Holders of locks. Each loses its lock by the rule of its own protocol or client."""

from __future__ import annotations

import asyncio
import contextlib
import random
import subprocess
import time
from dataclasses import replace
from pathlib import Path

import coord
import raw_client as zk
from harness import ENVIRONMENT, Group, Member
from load.busy import WIRES
from load.http import Http
from load.quiet import CALL_S_MAX
from load.wire import SETTING, Ended, Refused, Tenant, spawn
from load.zookeeper import ZooKeeper

RETRY_S = 0.1
READ_PAUSE_S = 0.5
POLL_S = 0.05
GRACE_S = 10  # of a lease


class RealClients:
    """One holder on libcoord, and one in Python. They report their losses themselves."""

    def __init__(self, site: str, members: list[Member], *, stay: bool, binaries: Path, token: str, ttl_s: int) -> None:
        self.site, endpoints = site, Group(members).endpoints
        self.coordctl = subprocess.Popen(
            [binaries / "coordctl", "--endpoints", endpoints, *["--stay"] * stay, "lock", f"quiet/libcoord-{site}",
             "--ttl", f"{ttl_s}s", "--", "sh", "-c", "echo held; exec sleep infinity"],
            stdout=subprocess.PIPE, env=ENVIRONMENT | {"COORDCTL_TOKEN": token})
        self.client = coord.Client(endpoints, token=token or None, stay=stay)
        self.lock = self.client.lock(f"quiet/python-{site}", ttl=ttl_s, wait=30).__enter__()
        assert self.coordctl.stdout and self.coordctl.stdout.readline(), "coordctl did not get its lock"

    def losers(self) -> list[str]:
        lost = {"libcoord": self.coordctl.poll() is not None, "python": self.lock.lost.is_set()}
        return [f"{client}-{self.site}" for client in lost if lost[client]]


class Holder:
    """Renews three times in a TTL, and has the lock for a TTL from the sending of its last acknowledged renewal.
    It stays at the first of its `members`, and moves on only if that one is dead."""

    def __init__(self, protocol: str, members: list[Member], tenant: Tenant, *, ttl_s: int, reads: bool) -> None:
        self.name = f"{protocol}-{'reader' if reads else 'idler'}-{members[0].name}"
        self.lock_name = f"quiet/{self.name}".encode()
        self.members, self.ttl_s, self.reads = members, ttl_s, reads
        self.wire = WIRES[protocol](members[0].address, replace(tenant, session_timeout_s=ttl_s))
        self.reading: asyncio.Task[None] | None = None
        self.lost = False
        self.check = asyncio.Event()  # the load is over
        self.checked = asyncio.Event()  # it has renewed since, or lost its lock
        self.error = ""  # of the last attempt to renew
        self.slowest_s = 0.0  # of its renewals, with their retries

    async def acquire(self) -> None:
        await self.wire.open()
        self.renewed = time.monotonic()
        self.lease = await self.wire.grant(self.ttl_s)
        await self.renew()  # the lock may take as long as the grant again
        self.unlock = await self.wire.lock(self.lock_name, self.lease)
        if self.reads:
            await self.wire.fetch(SETTING)

    async def hold(self, chance: random.Random) -> None:
        """Ends only at the loss. Renews at once when `self.check` is set."""
        if self.reads:
            self.reading = spawn(self.keep_reading())
        share = chance.random()  # of the first interval
        while not self.lost:
            pause_s = self.renewed + share * self.ttl_s / 3 - time.monotonic()
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(asyncio.Future() if self.checked.is_set() else self.check.wait(), pause_s)
            is_check, share = self.check.is_set(), 1
            await self.renew()
            if is_check or self.lost:
                self.checked.set()

    async def renews_in_time(self) -> bool:
        """Asks for one more renewal. A loss is an answer too."""
        self.check.set()
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self.checked.wait(), self.patience_s())
        return self.checked.is_set()

    def patience_s(self) -> float:
        """While nothing commits, a renewal waits for the excess of its lease's age over the grace period."""
        return CALL_S_MAX + max(0, self.ttl_s / 3 - GRACE_S)

    async def release(self) -> None:
        """On another connection, because the request may delay the renewals behind it."""
        with contextlib.closing(await self.wire.another()) as wire:
            await wire.call(self.unlock)

    async def renew(self) -> None:
        began = time.monotonic()
        try:
            async with asyncio.timeout_at(self.deadline()):
                while not await self.attempt():
                    await asyncio.sleep(RETRY_S)
        except (TimeoutError, Ended):
            self.lost = True
        finally:
            self.slowest_s = max(self.slowest_s, time.monotonic() - began)

    def deadline(self) -> float | None:
        return self.renewed + self.ttl_s

    async def attempt(self) -> bool:
        self.error = self.error or "no answer"
        try:
            if self.wire.closed:
                self.wire.address = next(member for member in self.members if member.running()).address
                self.wire = await self.wire.reconnect()
            sent = time.monotonic()
            await self.send_renewal()
        except OSError as error:
            self.error = str(error)[:80] or "no answer"
            if isinstance(error, Ended):
                raise
            return False
        self.renewed, self.error = sent, ""
        return True

    async def send_renewal(self) -> None:
        await self.wire.renew(self.lease)

    async def keep_reading(self) -> None:
        """A read may wait or fail. It shares the renewals' connection, unless the protocol answers strictly in turn."""
        while not self.lost:
            with contextlib.suppress(OSError):
                if isinstance(self.wire, Http):
                    with contextlib.closing(await self.wire.another()) as wire:
                        await wire.fetch(SETTING)
                else:
                    await self.wire.fetch(SETTING)
            await asyncio.sleep(READ_PAUSE_S)


class SessionHolder(Holder):
    """ZooKeeper's holder has its lock until the cluster ends its session. A member that cannot resume the session
    cannot report that end either, so the judge also asks the leader."""

    wire: ZooKeeper

    async def acquire(self) -> None:
        await super().acquire()
        self.ttl_s = self.wire.timeout_ms // 1000  # the member may have shortened it

    def deadline(self) -> None:
        return None

    def patience_s(self) -> float:
        return CALL_S_MAX

    async def release(self) -> None:
        try:
            await self.wire.call(self.unlock)
        except Refused as error:
            if error.errno != zk.NO_NODE:  # after an attempt whose answer was lost
                raise

    async def send_renewal(self) -> None:
        """Like ZooKeeper's clients, it pings only if it sends nothing else, takes any packet as an acknowledgement,
        and closes a connection that is silent for two thirds of the timeout."""
        sent, has_pinged = time.monotonic(), False
        while self.wire.received_at < sent:
            # The judge's last check cannot wait for a pong that comes unasked.
            if not has_pinged and (not self.reading or self.check.is_set()):
                self.wire.post(zk.PING)
                has_pinged = True
            if time.monotonic() > self.wire.received_at + self.ttl_s * 2 / 3:
                self.wire.close()
            self.wire.check_open()
            await asyncio.sleep(POLL_S)

    async def keep_reading(self) -> None:
        """Does not wait for the answers, so it never pings."""
        while not self.lost:
            with contextlib.suppress(OSError):
                self.wire.post(zk.get_data(b"/" + SETTING))
            await asyncio.sleep(READ_PAUSE_S)
