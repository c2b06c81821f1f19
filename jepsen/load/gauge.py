"""A member's term, and its memory against the formula of service/docs/sizing.md."""

from __future__ import annotations

import asyncio
import contextlib
import re

from harness import Member
from load.http import Http
from load.plan import MIB, Plan
from load.wire import Tenant

SERIES = re.compile(r"^coord_(term|client_\w+|\w*watches)(?:{.*})? (\S+)$", re.MULTILINE)


class Gauge:
    """Compares peaks, because an allocator keeps memory after the connections and watches have ended."""

    def __init__(self, member: Member, tenant: Tenant, plan: Plan) -> None:
        self.member, self.wire = member, Http(member.address, tenant)
        self.watch_bytes = (1536 if plan.protocol == "native" else 614) + plan.key_bytes
        self.metrics: dict[str, float] = {}  # the peak of each, summed over its labels
        self.memory_bytes = 0

    async def scrape(self) -> None:
        if self.wire.closed:
            self.wire = await self.wire.reconnect()
        text = await self.wire.call(self.wire.request("GET /metrics", header="Accept: text/plain"))
        sums: dict[str, float] = {}
        for name, value in SERIES.findall(text.decode()):
            sums[name] = sums.get(name, 0) + float(value)
            self.metrics[name] = max(self.metrics.get(name, 0), sums[name])

    async def follow(self, stop: asyncio.Event) -> None:
        """Ends with a scrape that began after the stop."""
        while True:
            last = stop.is_set()
            with contextlib.suppress(OSError):
                await self.scrape()
                if last:
                    return
            await asyncio.sleep(0.25)

    def allowed_bytes(self) -> float:
        return (300 * MIB + 2 * self.metrics["client_memory_limit_bytes"]
                + (128 << 10) * self.metrics["client_connections"]
                + self.watch_bytes * (self.metrics["watches"] + self.metrics["zookeeper_watches"]))

    def memory_fits(self) -> bool:
        with contextlib.suppress(OSError, IndexError):  # the member has exited
            self.memory_bytes = max(self.memory_bytes, self.member.process_figure("RssAnon") << 10)
        return self.memory_bytes <= self.allowed_bytes()
