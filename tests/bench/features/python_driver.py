"""The driver for the Python client, blocking or with asyncio, or for python3-etcd3. drivers.py describes it."""

import asyncio
import itertools
import os
import sys
import threading
from pathlib import Path

import coord
from coord import txn


class Batch:
    def __init__(self, client, line):
        feature, size, rounds, self.prefix, revision, file = line.rstrip("\n").split(" ", 5)
        self.client, self.size, self.revision = client, int(size), int(revision)
        self.keys = [f"{self.prefix}{100_000 + number}" for number in range(self.size)]
        self.value = Path(file).read_bytes()
        self.rounds = (getattr(self, feature)() for _ in range(int(rounds)))
        self.run_ids = (f"{revision}-{number}" for number in itertools.count())

    def right(self, items):
        return sum(item.key == key and item.value == self.value for item, key in zip(items, self.keys, strict=True))

    def transaction(self):
        return self.client.txn(when=[txn.absent(self.prefix)], then=[txn.put(key, self.value) for key in self.keys])


class Blocking(Batch):
    def get(self):
        return self.client.get(self.keys[0]).value == self.value

    def put(self):
        return self.client.put(self.keys[0], self.value).revision > self.revision

    def txn(self):
        return len(self.transaction().results)

    def list(self):
        return self.right(self.client.list(self.prefix))

    def watch(self):
        with self.client.watch(self.prefix, prefix=True, after=self.revision) as watch:
            return self.right(itertools.islice(watch, self.size))

    def view(self):
        with self.client.view(self.prefix) as view:
            return self.right(view.snapshot.values())

    def lock(self, depth=0, token=0):
        if depth == self.size:
            return 0
        with self.client.lock(self.keys[depth]) as lock:
            return (lock.token > token) + self.lock(depth + 1, lock.token)

    def job(self, depth=0):
        if depth == self.size:
            return 0
        right = []
        self.client.run_once(self.keys[depth], lambda run: right.append((run.attempt == 1) + self.job(depth + 1)),
                             id=next(self.run_ids))
        return sum(right)

    def group(self):
        def work(shard):
            started.add(shard.number)
            if len(started) == self.size:
                complete.set()
        started, complete = set(), threading.Event()
        with self.client.join(self.keys[0], "", shards=self.size, work=work):
            complete.wait()
        return len(started)


class Async(Batch):
    async def get(self):
        return (await self.client.get(self.keys[0])).value == self.value

    async def put(self):
        return (await self.client.put(self.keys[0], self.value)).revision > self.revision

    async def txn(self):
        return len((await self.transaction()).results)

    async def list(self):
        return self.right(await self.client.list(self.prefix))

    async def watch(self):
        async with self.client.watch(self.prefix, prefix=True, after=self.revision) as watch:
            return self.right([await anext(watch) for _ in self.keys])

    async def view(self):
        async with self.client.view(self.prefix) as view:
            return self.right(view.snapshot.values())

    async def lock(self, depth=0, token=0):
        if depth == self.size:
            return 0
        async with self.client.lock(self.keys[depth]) as lock:
            return (lock.token > token) + await self.lock(depth + 1, lock.token)

    async def job(self, depth=0):
        async def work(run):
            right.append((run.attempt == 1) + await self.job(depth + 1))
        right = []
        if depth < self.size:
            await self.client.run_once(self.keys[depth], work, id=next(self.run_ids))
        return sum(right)

    async def group(self):
        async def work(shard):
            started.add(shard.number)
            if len(started) == self.size:
                complete.set()
        started, complete = set(), asyncio.Event()
        async with self.client.join(self.keys[0], "", shards=self.size, work=work):
            await complete.wait()
        return len(started)


class Etcd(Batch):
    def get(self):
        return self.client.get(self.keys[0])[0] == self.value

    def put(self):
        return self.client.put(self.keys[0], self.value).header.revision > self.revision


def connect_etcd3():
    import etcd3
    names = dict(ca_cert="TLS_CA", cert_cert="TLS_CERT", cert_key="TLS_KEY", user="USER", password="PASSWORD")
    settings = {argument: os.environ.get(f"COORDCTL_{name}") for argument, name in names.items()}
    return etcd3.client(*os.environ["COORDCTL_ENDPOINTS"].split(":"), **settings)


async def serve_async():
    async with coord.AsyncClient() as client:
        for line in sys.stdin:
            print(sum([await each for each in Async(client, line).rounds]), flush=True)


def serve(kind, client):
    for line in sys.stdin:
        print(sum(kind(client, line).rounds), flush=True)


if sys.argv[1] == "asyncio":
    asyncio.run(serve_async())
elif sys.argv[1] == "etcd3":
    serve(Etcd, connect_etcd3())
else:
    serve(Blocking, coord.Client())
