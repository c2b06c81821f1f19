"""lead(), view() and join() of both Python clients start in an outage, outlast ten more, and do not grow."""

import asyncio
import contextlib
import gc
import os
import shutil
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

from harness import Cluster, eventually, free_port
from python_testing_test import coord, setUpModule  # noqa: F401

TTL, SHARDS = 1, 3
NOISE = {"threads": 4, "files": 6, "grants": 10, "objects": 2000}  # from the attempts that are in flight


def usage():
    gc.collect()
    return {"threads": threading.active_count(), "files": len(os.listdir("/proc/self/fd")),
            "grants": sum(type(each).__name__.endswith("Duty") for each in gc.get_objects()),
            "objects": len(gc.get_objects())}


class Outages(unittest.TestCase):
    def setUp(self):
        self.running, self.views, self.shutdown = set(), [], threading.Event()

    @contextlib.contextmanager
    def working(self, grant):
        name = grant.guard.rpartition(":")[0]
        self.assertNotIn(name, self.running)
        self.running.add(name)
        try:
            yield
        finally:
            self.running.remove(name)

    def blocking(self, address):
        def work(grant):
            with self.working(grant):
                while not grant.stop.wait(0.2):
                    client.put("progress", "", guard=grant)

        def join():
            client.join("blocking", "", shards=SHARDS, work=work, ttl=TTL, until=self.shutdown).wait()
        with ThreadPoolExecutor() as pool, coord.Client(address, timeout=0.5) as client:
            calls = pool.submit(join), pool.submit(lambda: self.views.append(client.view("v/")))
            client.lead("blocking", "", work, ttl=TTL, until=self.shutdown)
            for call in calls:
                call.result(60)

    async def with_asyncio(self, address):
        async def work(grant):
            with self.working(grant):
                while True:
                    await asyncio.sleep(0.2)
                    await client.put("progress", "", guard=grant)

        async def join():
            async with client.join("asyncio", "", shards=SHARDS, work=work, ttl=TTL) as worker:
                await worker.wait()

        async def view():
            self.views.append(await client.view("v/").__aenter__())
        async with coord.AsyncClient(address, timeout=0.5) as client, asyncio.TaskGroup() as group:
            tasks = [group.create_task(each) for each in (join(), view(), client.lead("asyncio", "", work, ttl=TTL))]
            await asyncio.to_thread(self.shutdown.wait)
            for task in tasks:
                task.cancel()

    def recover(self, member, expected):
        member.start()
        eventually("all work runs", lambda: len(self.running) == 2 * (1 + SHARDS), 60)
        eventually("the views are current",
                   lambda: [list(view.snapshot) for view in self.views if view.current] == [expected] * 2, 60)

    def compact_unseen(self, cluster, member):
        """On another port, so that the views miss the changes."""
        address, member.address = member.address, f"127.0.0.1:{free_port()}"
        member.start()
        with coord.Client(member.address, timeout=30) as client:
            client.delete("v/old")
            revision = [client.put("v/new", "") for _ in range(2)][-1].revision
        cluster.coordctl("compact", str(revision))
        member.kill()
        member.address = address

    def test_ten_outages_and_a_compaction(self):
        cluster = self.enterContext(Cluster(1))
        member, keys, samples = cluster.members[0], ["v/old"], []
        cluster.coordctl("put", "v/old", "1")
        member.kill()
        pool = self.enterContext(ThreadPoolExecutor())
        self.addCleanup(pool.submit(self.blocking, member.address).result)
        self.addCleanup(pool.submit(asyncio.run, self.with_asyncio(member.address)).result)
        self.addCleanup(self.shutdown.set)
        time.sleep(TTL)
        self.recover(member, keys)
        for outage in range(10):
            member.kill()
            time.sleep(1.1 * TTL)
            eventually("all work has stopped", lambda: not self.running)
            if outage == 0:
                eventually("the views are cut off", lambda: not any(view.current for view in self.views))
                self.assertEqual(list(self.views[0].snapshot), keys)
                self.compact_unseen(cluster, member)
                keys = ["v/new"]
            samples.append(usage())
            self.recover(member, keys)
        for name, noise in NOISE.items():
            amounts = [sample[name] for sample in samples]
            self.assertLessEqual(min(amounts[-2:]), max(amounts[:2]) + noise, f"{name}: {amounts}")

    def test_another_cluster_at_the_address_ends_every_loop(self):
        cluster, pool = self.enterContext(Cluster(1)), self.enterContext(ThreadPoolExecutor(3))
        member, client = cluster.members[0], self.enterContext(coord.Client(cluster.endpoints, timeout=30))
        calls = [pool.submit(list, client.view("v/")), pool.submit(client.join("g", "", ttl=2).wait),
                 pool.submit(client.lead, "e", "", lambda leadership: leadership.stop.wait(), ttl=2)]
        eventually("it leads", lambda: client.leader("e"))
        member.kill()
        shutil.rmtree(member.data)
        member.start("--initial-cluster-token", "another")
        self.assertEqual([call.exception(60).code for call in calls], ["wrongCluster"] * 3)


if __name__ == "__main__":
    unittest.main()
