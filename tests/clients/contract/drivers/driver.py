"""The contract's driver for Python: driver.py blocking|asyncio|gevent. ../clients.py describes its input and output."""

import sys

if sys.argv[1] == "gevent":
    import gevent.monkey
    gevent.monkey.patch_all()
    import gevent.fileobject

import asyncio
import contextlib
import contextvars
import itertools
import logging
import os
import signal
import threading
import time
from _thread import start_new_thread
from concurrent.futures import ThreadPoolExecutor

import coord

LOOK_INTERVAL = 0.1


class Reporter:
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


class Claim(Reporter):
    def __init__(self, client, ttl, kind, name, delay_ms, wait_ms):
        self.client, self.name = client, name
        options = {"ttl": ttl, "delay": int(delay_ms) / 1000, "wait": int(wait_ms) / 1000 or None}
        self.manager = client.lock(name, **options) if kind == "lock" else client.campaign(name, "value", **options)
        self.lock = self.held_at = self.cancel = None
        self.over = False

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


class Loop(Reporter):
    def __init__(self, client, ttl, kind, name, code, shards, worker_id, return_within_ms):
        self.client, self.ttl, self.kind, self.name, self.code = client, ttl, kind, name, code
        self.value = worker_id
        self.options = {"ttl": ttl} | ({"shards": int(shards), "work": self.work} if kind == "join" else {})
        if worker_id != "-":
            self.options["on_error"] = self.on_error
            if kind == "join":
                self.options |= {"worker_id": worker_id, "return_within": int(return_within_ms) / 1000}
        self.until = threading.Event()
        if code == "blocks-log":
            logging.basicConfig(level=logging.DEBUG)

    def note(self, event, grant):
        self.report(event, f"{getattr(grant, 'number', 0)} {grant.token}")

    def cued(self, grant, *codes):
        return self.code in codes and os.path.exists(f"/run/cues/{self.name}.{getattr(grant, 'number', 0)}")

    def fail_on_cue(self, grant):
        if self.cued(grant, "throws", "blocks-on-error", "uncaught", "exit"):
            self.note("failed", grant)
            raise SystemExit if self.code == "exit" else ValueError("poison")

    @contextlib.contextmanager
    def running(self, grant):
        self.note("granted", grant)
        try:
            yield
        finally:
            self.note("stopped", grant)

    def work_in_thread(self, grant, await_stop):
        with self.running(grant):
            while not await_stop(2 * LOOK_INTERVAL):
                self.fail_on_cue(grant)
            self.note("signalled", grant)
            time.sleep(self.ttl / 50)
            while self.cued(grant, "hangs"):
                time.sleep(LOOK_INTERVAL)
        if self.code == "saves":
            with contextlib.suppress(coord.Error):
                self.client.put(f"{self.name}/{grant.number}", str(grant.token))

    def inner_terms(self, grant):
        """The name and the options of the lock or job inside the leader's work."""
        return f"{self.name}.{grant.token}", {"ttl": self.ttl * (30 if "long" in self.code else 1), "wait": 1}

    def show(self, update):
        items = " ".join(f"{key}={item.text}" for key, item in sorted(update.snapshot.items()))
        self.report("saw", f"{update.snapshot.revision} {update.current:d} {items}")


class BlockingLoop(Loop):
    def run(self):
        with self.reporting("ended"):
            if self.kind == "view":
                for update in self.client.view(f"{self.name}/"):
                    self.show(update)
            elif self.kind == "lead":
                self.client.lead(self.name, "value", self.work, until=self.until, **self.options)
            else:
                with self.client.join(self.name, self.value, until=self.until, **self.options) as worker:
                    worker.wait()

    def nest(self, grant):
        def inner_work(stop):
            self.note("entered", grant)
            while not stop.wait(2 * LOOK_INTERVAL) and not grant.stop.is_set():
                self.note("worked", grant)
        name, options = self.inner_terms(grant)
        with self.running(grant):
            while not grant.stop.wait(2 * LOOK_INTERVAL):
                self.note("worked", grant)
                with contextlib.suppress(coord.Error):
                    if self.code.endswith("job"):
                        self.client.run_once(name, lambda run: inner_work(run.stop), id="v42", **options)
                    else:
                        with self.client.lock(name, **options) as lock:
                            inner_work(lock.lost)

    def work(self, grant):
        if self.code.startswith("nests"):
            return self.nest(grant)
        if self.code != "threads":
            return self.work_in_thread(grant, grant.stop.wait)
        with ThreadPoolExecutor() as pool:
            pool.submit(self.work_in_thread, grant, grant.stop.wait)

    def on_error(self, grant, _):
        self.note("reported", grant)
        while self.cued(grant, "blocks-on-error"):
            time.sleep(LOOK_INTERVAL)

    def start(self, function):
        threading.Thread(target=function, daemon=True).start()

    def end(self):
        self.until.set()


class AsyncLoop(Loop):
    async def run(self):
        with self.reporting("ended"):
            if self.kind == "view":
                async with self.client.view(f"{self.name}/") as view:
                    async for update in view:
                        self.show(update)
            elif self.kind == "lead":
                await self.client.lead(self.name, "value", self.work, **self.options)
            else:
                async with self.client.join(self.name, self.value, **self.options) as worker:
                    await worker.wait()

    async def nest(self, grant):
        """Only a cancellation ends it."""
        async def inner_work(_):
            self.note("entered", grant)
            while True:
                await asyncio.sleep(2 * LOOK_INTERVAL)
                self.note("worked", grant)
        name, options = self.inner_terms(grant)
        with self.running(grant):
            while True:
                await asyncio.sleep(2 * LOOK_INTERVAL)
                self.note("worked", grant)
                with contextlib.suppress(coord.Error):
                    if self.code.endswith("job"):
                        await self.client.run_once(name, inner_work, id="v42", **options)
                    else:
                        async with self.client.lock(name, **options) as lock:
                            await inner_work(lock)

    async def work(self, grant):
        if self.code.startswith("nests"):
            return await self.nest(grant)
        if self.code == "threads":
            return await asyncio.to_thread(self.work_in_thread, grant,
                                           lambda _: time.sleep(LOOK_INTERVAL) or grant.stop.is_set())
        with self.running(grant):
            with contextlib.suppress(asyncio.CancelledError):
                while True:
                    self.fail_on_cue(grant)
                    await asyncio.sleep(2 * LOOK_INTERVAL)
            self.note("signalled", grant)
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(self.ttl / 50)
            await self.block(grant, "hangs")
        if self.code == "saves":
            with contextlib.suppress(coord.Error):
                await self.client.put(f"{self.name}/{grant.number}", str(grant.token))

    async def on_error(self, grant, _):
        self.note("reported", grant)
        caller = asyncio.current_task()
        await self.block(grant, "blocks-on-error")
        if self.kind == "lead" and caller.cancelling():  # this task is also the one that end() cancels
            raise asyncio.CancelledError

    async def block(self, grant, code):
        while self.cued(grant, code):
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(LOOK_INTERVAL)

    def start(self, function):
        self.end = asyncio.create_task(function()).cancel


class Call(Reporter):
    def start(self):
        if isinstance(self.client, coord.AsyncClient):
            self.task = asyncio.create_task(self.run_async())
        else:
            threading.Thread(target=self.run, daemon=True).start()


class JobCall(Call):
    def __init__(self, client, ttl, name, run_id, window_ms, fails):
        self.client, self.name, self.job, self.fails = client, name, name.partition("#")[0], fails == "1"
        self.options = {"ttl": ttl} | ({"window": int(window_ms) / 1000} if run_id == "-" else {"id": run_id})
        self.over = False

    def end(self):
        self.over = True

    def pauses(self, run):
        self.report("granted", f"{run.token} {run.attempt} {run.key}")
        while not self.over:
            if run.stop.is_set():
                return
            yield LOOK_INTERVAL / 5
        self.report("completed")
        if self.fails:
            raise coord.Error("internal", "poison")

    def run(self):
        with self.reporting("ended"):
            self.client.run_once(self.job, lambda run: list(map(time.sleep, self.pauses(run))), **self.options)

    async def run_async(self):
        async def work(run):
            with contextlib.suppress(asyncio.CancelledError):
                for pause in self.pauses(run):
                    await asyncio.sleep(pause)
        with self.reporting("ended"):
            await self.client.run_once(self.job, work, **self.options)


class Stubborn(Call):
    """Its writes are made in further tasks, or in threads with a copy of its context."""

    def __init__(self, client, ttl, name, kind, delay_ms, code):
        self.client, self.ttl, self.name, self.kind, self.code = client, ttl, name, kind, code
        self.options, self.over = {"ttl": ttl, "delay": int(delay_ms) / 1000}, False
        self.keys = {"overwrites": [name], "hurries": [f"{name}/{number}" for number in range(8)]}.get(code, [])
        self.event = "wrote" if code == "overwrites" else "saved"

    def end(self):
        self.over = True

    def manager(self):
        if self.kind == "lock":
            return self.client.lock(self.name, **self.options)
        return self.client.campaign(self.name, "value", **self.options)

    def pauses(self, grant, signal):
        self.report("granted", grant.token)
        signalled = False
        while not self.over:
            if not signalled and (signalled := signal.is_set()):
                self.report("lost")
            yield LOOK_INTERVAL / 5

    def run(self):
        def put(key):
            with self.reporting(self.event):
                self.client.put(key, "late")

        def work(grant, signal):
            list(map(time.sleep, self.pauses(grant, signal)))
            writers = [threading.Thread(target=contextvars.copy_context().run, args=[put, key]) for key in self.keys]
            list(map(threading.Thread.start, writers))
            writers[0].join() if self.code == "overwrites" else time.sleep(self.ttl / 100)
            self.report("stopped")
        with self.reporting("ended"):
            if self.kind == "job":
                return self.client.run_once(self.name, lambda run: work(run, run.stop), id="v42", **self.options)
            with self.manager() as lock:
                work(lock, lock.lost)

    async def run_async(self):
        async def put(key):
            with self.reporting(self.event):
                await self.client.put(key, "late")

        async def work(grant, signal):
            for pause in self.pauses(grant, signal):
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.sleep(pause)
            self.writers = [asyncio.create_task(put(key)) for key in self.keys]
            with contextlib.suppress(asyncio.CancelledError):
                await (asyncio.wait(self.writers) if self.code == "overwrites" else asyncio.sleep(self.ttl / 100))
            if self.code == "overwrites":  # the loss cancels only once
                await self.writers[0]
            self.report("stopped")
        with self.reporting("ended"):
            if self.kind == "job":
                return await self.client.run_once(self.name, lambda run: work(run, run.stop), id="v42", **self.options)
            async with self.manager() as lock:
                await work(lock, lock.lost)


class LocalRead(Call):
    def __init__(self, client, name):
        self.client, self.name = client, name

    def run(self):
        self.report("asked")
        with self.reporting("ended"):
            self.client.get(self.name, consistency="local")

    async def run_async(self):
        self.report("asked")
        with self.reporting("ended"):
            await self.client.get(self.name, consistency="local")


class Router(Call):
    def __init__(self, client, name):
        self.client, self.name, self.group, self.key = client, name, None, None

    def route(self, key):
        self.key = key
        self.start()

    def run(self):
        if self.group is None:
            self.group = self.client.group(self.name)
        self.show()

    async def run_async(self):
        if self.group is None:
            self.group = await self.client.group(self.name).__aenter__()
        self.show()

    def show(self):
        try:
            owner = self.group.owner_of(self.key)
        except coord.Error as error:
            self.report("routed", "-" if error.code == "lockNotFound" else error)
        else:
            self.report("routed", f"{owner.shard} {owner.token} {owner.text}")


class KeyCall(Call):
    def __init__(self, client, kind, name, revision):
        self.client, self.kind, self.name, self.after = client, kind, name, int(revision)

    def call(self):
        return self.client.put(self.name, "value") if self.kind == "put" else self.client.get(self.name)

    def run(self):
        with self.reporting("ended"):
            if self.kind != "watch":
                return self.call()
            for _ in self.client.watch(self.name, after=self.after):
                self.report("served")

    async def run_async(self):
        with self.reporting("ended"):
            if self.kind != "watch":
                return await self.call()
            async for _ in self.client.watch(self.name, after=self.after):
                self.report("served")


class Load(Reporter):
    """Each call has a thread, greenlet or task of its own. Thread.start() would wait for each thread."""

    def __init__(self, client, kind, name, number):
        self.client, self.kind, self.name, self.number = client, kind, name, int(number)
        self.served, self.tasks = itertools.count(1), set()

    def start(self):
        if self.kind == "locks":
            for number in range(self.number):
                self.spawn(self.keep, f"{self.name}/{number}")
        elif self.number:
            self.spawn(self.offer)
        else:
            for _ in range(64):
                self.spawn(self.read)

    def pauses(self):
        began, started = time.monotonic(), 0
        while True:
            due = int((time.monotonic() - began) * self.number)
            for _ in range(started, due):
                self.spawn(self.read)
            started = due
            yield 0.005

    def count_read(self):
        if next(self.served) % 100 == 0:
            self.report("served")

    @contextlib.contextmanager
    def calling(self):
        try:
            yield
        except coord.Error as error:
            self.report("failed", f"{error.code} {error.outcome} {error.message}")
        if not self.number:
            self.spawn(self.read)


class BlockingLoad(Load):
    def spawn(self, function, *arguments):
        start_new_thread(function, arguments)

    def offer(self):
        for pause in self.pauses():
            time.sleep(pause)

    def read(self):
        with self.calling():
            self.client.get(self.name)
            self.count_read()

    def keep(self, name):
        with self.calling(), self.client.lock(name) as lock:
            self.report("served")
            lock.lost.wait()


class AsyncLoad(Load):
    def spawn(self, function, *arguments):
        self.tasks.add(task := asyncio.create_task(function(*arguments)))
        task.add_done_callback(self.tasks.remove)

    async def offer(self):
        for pause in self.pauses():
            await asyncio.sleep(pause)

    async def read(self):
        with self.calling():
            await self.client.get(self.name)
            self.count_read()

    async def keep(self, name):
        with self.calling():
            async with self.client.lock(name):
                self.report("served")
                await asyncio.Event().wait()


class Driver:
    def __init__(self, client_type, claim_type, loop_type, first_line):
        self.ttl, timeout = (int(word) / 1000 for word in first_line.split())
        self.client, self.claim_type, self.claims = client_type(timeout=timeout), claim_type, {}
        self.loop_type, self.routers = loop_type, {}

    def execute(self, command, name, *arguments):
        """Returns a loop that must run in the main thread or task, because it exits by an exception there."""
        if command == "end":
            self.claims[name].end()
        elif command in ("job", "stubborn"):
            self.claims[name] = (JobCall if command == "job" else Stubborn)(self.client, self.ttl, name, *arguments)
            self.claims[name].start()
        elif command == "read":
            self.claims[name] = LocalRead(self.client, name)
            self.claims[name].start()
        elif command in ("put", "get", "watch"):
            self.claims[name] = KeyCall(self.client, command, name, *arguments)
            self.claims[name].start()
        elif command in ("reads", "locks"):
            load_type = AsyncLoad if isinstance(self.client, coord.AsyncClient) else BlockingLoad
            load_type(self.client, command, name, *arguments).start()
        elif command == "route":
            self.routers.setdefault(name, Router(self.client, name)).route(*arguments)
        elif command == "write":
            self.claims[name].start(self.claims[name].write)
        elif command in ("lead", "join", "view"):
            loop = self.claims[name] = self.loop_type(self.client, self.ttl, command, name, *arguments)
            return loop if loop.code in ("exit", "uncaught", "sigterm", "ctrl-c") else loop.start(loop.run)
        else:
            claim = self.claims[name] = self.claim_type(self.client, self.ttl, command, name, *arguments)
            claim.start(claim.run)


def serve(claim_type, lines):
    driver = Driver(coord.Client, claim_type, BlockingLoop, lines.readline())
    while line := lines.readline():
        if loop := driver.execute(*line.split()):
            with driver.client:
                return loop.run()


async def serve_async():
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(32))  # for the work of all shards
    driver = Driver(coord.AsyncClient, AsyncClaim, AsyncLoop, sys.stdin.readline())
    while line := await asyncio.to_thread(sys.stdin.readline):
        if loop := driver.execute(*line.split()):
            async with driver.client:
                return await loop.run()


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
if sys.argv[1] == "asyncio":
    asyncio.run(serve_async())
elif sys.argv[1] == "gevent":
    serve(GeventClaim, gevent.fileobject.FileObject(0, "r"))
else:
    serve(BlockingClaim, sys.stdin)
