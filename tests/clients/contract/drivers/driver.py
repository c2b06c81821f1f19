"""The contract's driver for Python: driver.py blocking|asyncio|gevent. ../clients.py describes its input and output."""

import sys

if sys.argv[1] == "gevent":
    import gevent.monkey
    gevent.monkey.patch_all()
    import gevent.fileobject

import asyncio
import contextlib
import os
import threading
import time

import coord

LOOK_INTERVAL = 0.1


class Claim:
    def __init__(self, client, ttl, kind, name, delay_ms, wait_ms):
        self.client, self.name = client, name
        options = {"ttl": ttl, "delay": int(delay_ms) / 1000, "wait": int(wait_ms) / 1000 or None}
        self.manager = client.lock(name, **options) if kind == "lock" else client.campaign(name, "value", **options)
        self.lock = self.held_at = self.cancel = None
        self.over = False

    def report(self, event, detail="", at=None):
        os.write(1, f"{self.name} {event} {at or time.monotonic_ns()} {' '.join(str(detail).split())}\n".encode())

    @contextlib.contextmanager
    def reporting(self, event):
        try:
            yield
        except coord.Error as error:
            self.report(event, f"{error.code} {error.outcome} {error.message}")
        except asyncio.CancelledError:
            self.report(event, "cancelled")
        else:
            self.report(event)

    @contextlib.contextmanager
    def working(self, lock):
        self.lock, self.held_at = lock, time.monotonic_ns()
        self.report("granted", lock.token, self.held_at)
        try:
            yield
        finally:
            if lock.lost.is_set():
                self.report("lost", "held" if lock.held else "")
            self.report("stopped", at=self.held_at)

    def continues(self):
        """After a loss, only the client's signal ends the work."""
        asked_at = time.monotonic_ns()
        if held := self.lock.held:
            self.held_at = asked_at
        return not (held and self.over)

    def end(self):
        self.over = True
        if self.lock is None and self.cancel is not None:
            self.cancel()


class BlockingClaim(Claim):
    def run(self):
        with self.reporting("ended"), self.manager as lock, self.working(lock):
            while self.continues() and not lock.lost.wait(LOOK_INTERVAL):
                pass

    def write(self):
        with self.reporting("wrote"):
            self.client.put(self.name, "late", guard=self.lock)

    def start(self, function):
        threading.Thread(target=function, daemon=True).start()


class GeventClaim(BlockingClaim):
    def start(self, function):
        greenlet = gevent.spawn(function)
        self.cancel = lambda: greenlet.kill(asyncio.CancelledError, block=False)


class AsyncClaim(Claim):
    async def run(self):
        with self.reporting("ended"):
            async with self.manager as lock:
                with self.working(lock):
                    while self.continues():
                        await asyncio.sleep(LOOK_INTERVAL)

    async def write(self):
        with self.reporting("wrote"):
            await self.client.put(self.name, "late", guard=self.lock)

    def start(self, function):
        self.cancel = asyncio.create_task(function()).cancel


class Driver:
    def __init__(self, client_type, claim_type, first_line):
        self.ttl, timeout = (int(word) / 1000 for word in first_line.split())
        self.client, self.claim_type, self.claims = client_type(timeout=timeout), claim_type, {}

    def execute(self, command, name, *arguments):
        if command == "end":
            self.claims[name].end()
        elif command == "write":
            self.claims[name].start(self.claims[name].write)
        else:
            claim = self.claims[name] = self.claim_type(self.client, self.ttl, command, name, *arguments)
            claim.start(claim.run)


def serve(claim_type, lines):
    driver = Driver(coord.Client, claim_type, lines.readline())
    while line := lines.readline():
        driver.execute(*line.split())


async def serve_async():
    driver = Driver(coord.AsyncClient, AsyncClaim, sys.stdin.readline())
    while line := await asyncio.to_thread(sys.stdin.readline):
        driver.execute(*line.split())


if sys.argv[1] == "asyncio":
    asyncio.run(serve_async())
elif sys.argv[1] == "gevent":
    serve(GeventClaim, gevent.fileobject.FileObject(0, "r"))
else:
    serve(BlockingClaim, sys.stdin)
