"""One client process on the package `coord`, with the flags, workloads and history of jepsen-client.

The workloads are coroutines. With --asyncio they share an event loop and an AsyncClient; otherwise each has a thread,
and calls the blocking Client.
"""

from __future__ import annotations

import argparse
import asyncio
import collections
import contextlib
import inspect
import itertools
import math
import random
import sys
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

from history import HistoryWriter

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "client/python"))

import coord  # noqa: E402

Json = dict[str, Any]
SHARDS = 40
TURN = 3  # seconds


class History(HistoryWriter):
    def fail(self, operation: int, error: coord.Error) -> None:
        self.write(operation, outcome=error.outcome, error=error.code, message=error.message)

    @contextlib.asynccontextmanager
    async def record(self, op: str, **arguments: object) -> AsyncIterator[Json]:
        """The block makes the call, and fills in the answer. An Error ends only the block."""
        operation = self.begin(op, **arguments)
        answer: Json = {}
        try:
            yield answer
        except coord.Error as error:
            self.fail(operation, error)
        else:
            self.succeed(operation, **answer)


async def finished(call: Any) -> Any:
    """The result of a call of either client."""
    return await call if inspect.isawaitable(call) else call


async def enter(stack: contextlib.AsyncExitStack, manager: Any) -> Any:
    return await stack.enter_async_context(manager) if hasattr(manager, "__aenter__") else stack.enter_context(manager)


def record_of(item: coord.Item | None) -> Json | None:
    if item is None:
        return None
    return {"value": item.text, "revision": item.mod_revision, "created": item.create_revision, "version": item.version}


class Worker:
    def __init__(self, client: Any, history: History, plan: argparse.Namespace, number: int) -> None:
        self.client, self.history, self.plan = client, history, plan
        self.ttl = plan.ttl_ms / 1000
        self.random = random.Random(plan.seed * 1000 + number)
        self.name = f"{plan.client}-{number}"
        self.id = {0: "", 1: plan.client.partition(".")[0]}.get(number, "shared")  # in a group; empty: none
        self.values = (f"{self.name}-{count}" for count in itertools.count(1))
        self.held_until = 0
        self.shards: collections.deque[Any] = collections.deque(maxlen=4)  # the newest grants; some have ended

    async def rounds(self) -> AsyncIterator[None]:
        while not self.plan.over:
            yield
            await asyncio.sleep(self.random.uniform(0, self.plan.pause_ms / 500))

    async def read(self, **subject: str) -> int | None:
        """Of a `key` or a `prefix`. Returns the revision."""
        async with self.history.record("read", **subject) as answer:
            page = await finished(self.client.list(*subject.values()))  # get() has no revision for a missing key
            records = {subject["key"]: None} if "key" in subject else {}
            answer.update(revision=page.revision, records={**records, **{item.key: record_of(item) for item in page}})
        return answer.get("revision")

    async def write(self, key: str, guard: Any = None, token: int = 0, delete: bool = False) -> None:
        value = None if delete else next(self.values)
        async with self.history.record("write", put={key: value}, **{"guard": token} if guard else {}) as answer:
            result = await finished(self.client.delete(key, previous=True) if delete else
                                    self.client.put(key, value, guard=guard, previous=True))
            answer.update(revision=result.revision, succeeded=True,
                          before={key: record_of(next(iter(result.previous), None))})

    async def exactly_once(self) -> None:
        async for _ in self.rounds():
            key = f"n/{self.random.randrange(3)}"
            if self.random.randrange(10) == 0:
                await self.read(key=key)
                continue
            async with self.history.record("increment", key=key) as answer:
                result = await finished(self.client.txn(then=[coord.txn.increment(key)]))
                answer.update(revision=result.revision, number=result.results[0].number)

    async def watched_writes(self) -> None:
        async for _ in self.rounds():
            await self.write(f"w/{self.random.randrange(10)}", delete=self.random.randrange(5) == 0)

    async def start(self, open_watch: Callable[[], Any]) -> Any:
        """Only a watch that has started outlasts faults."""
        while True:
            try:
                return await enter(contextlib.AsyncExitStack(), open_watch())
            except coord.Error:
                if self.plan.over:
                    raise
                await asyncio.sleep(0.1)

    async def watch(self) -> None:
        operation = self.history.begin("watch", prefix="w/", **{"from": 1})
        wanted, give_up_at = None, 0.0
        try:
            watch = await self.start(lambda: self.client.watch("w/", prefix=True, after=0))
            # After the load has stopped, the watch must reach the revision of a linearizable read.
            while wanted is None or (watch.revision < wanted and time.monotonic() < give_up_at):
                if wanted is None and self.plan.over:
                    wanted, give_up_at = await self.read(key="w/0"), time.monotonic() + 30
                events = []
                with contextlib.suppress(TimeoutError):
                    event = await finished(watch.next(0.2))
                    events.append({"key": event.key, "revision": event.mod_revision,
                                   "value": None if event.deleted else event.text})
                self.history.write(operation, observed="events" if events else "progress", revision=watch.revision,
                                   partial=False, events=events)
            self.history.succeed(operation, revision=watch.revision, wanted=wanted)
        except coord.Error as error:
            self.history.fail(operation, error)

    async def observe(self) -> None:
        operation = self.history.begin("observe", name="e/0")
        try:
            observer = await self.start(lambda: self.client.observe("e/0"))
            while not self.plan.over:
                with contextlib.suppress(TimeoutError):
                    leader = await finished(observer.next(0.5))
                    self.history.write(operation, observed="leader" if leader else "nobody",
                                       **{"token": leader.token, "value": leader.text} if leader else {})
            self.history.succeed(operation)
        except coord.Error as error:
            self.history.fail(operation, error)

    async def use(self, work: Callable[[Any, str], Awaitable[None]], name: str, value: str | None,
                  wait: float | None) -> Any:
        """Works under the lock, or with a value under the leadership. Returns its handle, if it was granted."""
        operation = self.history.begin("lock", name=name, **{"value": value} if value else {})
        lock, self.held_until = None, 0
        try:
            async with contextlib.AsyncExitStack() as stack:
                lock = await enter(stack, self.client.campaign(name, value, ttl=self.ttl, wait=wait) if value else
                                   self.client.lock(name, ttl=self.ttl, wait=wait))
                self.history.succeed(operation, token=lock.token)
                try:
                    await work(lock, name)
                finally:
                    operation = self.history.begin("release", name=name, token=lock.token, held_until=self.held_until)
            self.history.succeed(operation)
        except coord.Error as error:
            self.history.fail(operation, error)
        return lock

    def still_holds(self, lock: Any) -> bool:
        asked_at = time.monotonic_ns()
        if held := bool(lock.held):
            self.held_until = asked_at
        return held

    async def work_briefly(self, lock: Any, name: str) -> None:
        for _ in range(self.random.randint(1, 6)):
            if self.still_holds(lock):
                await self.write(name, lock, lock.token)
                await asyncio.sleep(self.random.uniform(0, 0.04))

    async def use_briefly(self, name: str, value: str | None = None) -> None:
        lock = await self.use(self.work_briefly, name, value, wait=4)
        if lock and self.random.randrange(4) == 0:  # imitates a holder that does not know that it has lost the lock
            await self.write(name, lock, lock.token)

    async def lock(self) -> None:
        async for _ in self.rounds():
            await self.use_briefly(f"l/{self.random.randrange(2)}")

    async def election(self) -> None:
        async for _ in self.rounds():
            if self.random.randrange(3) == 0:
                await self.use_briefly("e/0", next(self.values))
                continue
            async with self.history.record("leader", name="e/0") as answer:
                leader = await finished(self.client.leader("e/0"))
                answer.update({"token": leader.token, "value": leader.text} if leader else {"token": None})

    def begin_work(self, shard: Any) -> int:
        self.shards.append(shard)
        return self.history.begin("work", name=f"g/{shard.number}", token=shard.token, value=self.name,
                                  worker_id=self.id)

    def work_in_thread(self, shard: Any) -> None:
        operation = self.begin_work(shard)
        shard.stop.wait()
        time.sleep(shard.token % 100 / 1000)  # the next owner must wait for this
        self.history.succeed(operation)

    async def work_in_task(self, shard: Any) -> None:
        operation = self.begin_work(shard)
        try:
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            await asyncio.sleep(shard.token % 100 / 1000)
        finally:
            self.history.succeed(operation)

    async def settle(self, group: Any) -> None:
        await asyncio.sleep(3)
        routes = {key: group.owner_of(key).text for key in itertools.islice(self.values, 10)}
        self.history.succeed(self.history.begin("settled", value=self.name, worker_id=self.id, shards=SHARDS,
                                                routes=routes))
        await asyncio.sleep(2)

    async def group(self, leaves_per_mille: int = 5) -> None:
        """As in ../client/groups.cc."""
        group = await enter(contextlib.AsyncExitStack(), self.client.group("g"))
        work = self.work_in_task if self.plan.asyncio else self.work_in_thread
        terms = {"ttl": self.ttl, **({"worker_id": self.id, "return_within": 1} if self.id else {})}
        again = True
        while again:
            again = False
            async with self.history.record("join", value=self.name), contextlib.AsyncExitStack() as stack:
                await enter(stack, self.client.join("g", self.name, shards=SHARDS, work=work, **terms))
                turn_ends = time.monotonic() + (TURN if self.id == "shared" else math.inf)
                async for _ in self.rounds():
                    if self.shards:
                        shard = self.random.choice(self.shards)
                        await self.write(f"g/{shard.number}", shard.guard, shard.token)
                    if again := self.random.randrange(1000) < leaves_per_mille or time.monotonic() > turn_ends:
                        break
                else:
                    await self.settle(group)


Task = Callable[[Worker], Any]
# What the first worker does, what the others do, and the prefix that is read at the end.
WORKLOADS: dict[str, tuple[Task, Task, str]] = {
    "exactly-once": (Worker.exactly_once, Worker.exactly_once, "n/"),
    "watch": (Worker.watch, Worker.watched_writes, "w/"),
    "lock": (Worker.lock, Worker.lock, "l/"),
    "election": (Worker.observe, Worker.election, "e/"),
    "group": (lambda worker: worker.group(leaves_per_mille=0), Worker.group, "g/"),
}


async def run(plan: argparse.Namespace) -> None:
    first, others, prefix = WORKLOADS[plan.workload]
    history = History(plan.client)
    client: Any = (coord.AsyncClient if plan.asyncio else coord.Client)(plan.endpoints, timeout=3, name=plan.client)
    tasks = [first] + [others] * (plan.workers - 1)
    works = [task(Worker(client, history, plan, number)) for number, task in enumerate(tasks)]
    await asyncio.gather(*(work if plan.asyncio else asyncio.to_thread(asyncio.run, work) for work in works))
    for _ in range(10):
        if await Worker(client, history, plan, plan.workers).read(prefix=prefix) is not None:
            break
    await finished(client.close())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("workload", choices=WORKLOADS)
    parser.add_argument("--asyncio", action="store_true")
    parser.add_argument("--endpoints", required=True)
    defaults = {"client": "c1", "seed": 0, "workers": 3, "pause-ms": 20, "ttl-ms": 3000}
    for flag, default in defaults.items():
        parser.add_argument(f"--{flag}", type=type(default), default=default)
    plan = parser.parse_args(namespace=argparse.Namespace(over=False))

    def wait_for_the_end() -> None:
        sys.stdin.read()
        plan.over = True
    threading.Thread(target=wait_for_the_end, daemon=True).start()
    asyncio.run(run(plan))


if __name__ == "__main__":
    main()
