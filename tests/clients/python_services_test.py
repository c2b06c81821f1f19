"""The Python package's lead(), view(), join() and group(), blocking and with asyncio."""

import asyncio
import queue
import subprocess
import sys
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

from harness import ENVIRONMENT, STEADY, eventually
from python_testing_test import PACKAGE, Server, coord, setUpModule  # noqa: F401

LONG = 60  # a TTL or a wait that does not end in a passing test


class Test(unittest.TestCase):
    def setUp(self):
        self.pool = self.enterContext(ThreadPoolExecutor())
        self.server = self.enterContext(Server(*STEADY))
        self.client = self.server.client(timeout=30)
        self.grants = queue.Queue()

    def idle(self, grant):
        self.grants.put(grant)
        grant.stop.wait()

    def started(self):
        return self.grants.get(timeout=LONG)

    def workers(self):
        with self.client.group("g") as group:
            return sorted(worker.text for worker in group.workers)

    def run_async(self, test):
        async def main():
            async with asyncio.timeout(LONG), coord.AsyncClient(self.server.endpoint, timeout=30) as client:
                await test(client)
        asyncio.run(main())


class Claims(Test):
    def test_holders_waiters_and_a_foreign_guard(self):
        other, name = self.server.client(timeout=30), "a:\udcff"
        self.assertEqual(other.claims(name), coord.Claims([], [], []))
        with self.client.lock(name, ttl=LONG) as lock:
            self.pool.submit(other.lock(name, shared=True, ttl=LONG).acquire)
            [waiter] = eventually("it waits", lambda: other.claims(name).waiters)
            [holder] = other.claims(name).holders
            self.assertEqual((holder.token, holder.name, holder.shared), (lock.token, "test", False))
            self.assertEqual((waiter.token, waiter.shared), (0, True))
            other.put("k", "", guard=lock.guard)
        self.assertRaises(coord.LockLost, other.put, "k", "", guard=lock.guard)


class Lead(Test):
    def test_outlasts_a_passing_error_and_a_loss_and_resigns_when_the_work_returns(self):
        tokens = []

        def work(leadership):
            tokens.append(leadership.token)
            if len(tokens) == 1:
                raise ExceptionGroup("", [coord.Error("noQuorum", "")])
            if len(tokens) == 2:
                self.server.break_election("e")
            self.client.put("k", "", guard=leadership)
        self.client.lead("e", "v", work, ttl=LONG)
        self.assertTrue(tokens[0] == tokens[1] < tokens[2], tokens)
        self.assertIsNone(self.client.leader("e"))

    def test_exception_reaches_the_caller_and_starts_no_delay(self):
        for failure in ValueError(), KeyboardInterrupt(), coord.LockLost("staleToken", "another lock"):
            def work(_):
                raise failure
            self.assertRaises(type(failure), self.client.lead, "e", "v", work, ttl=LONG, delay=LONG)
            self.assertEqual(self.client.claims("e", election=True), coord.Claims([], [], []))

    def test_wrong_arguments_end_it(self):
        self.assertRaisesRegex(coord.Error, "keyTooLarge", self.client.lead, "e" * 2000, "v", self.idle)
        self.assertRaisesRegex(TypeError, "AsyncClient", self.client.lead, "e", "v", asyncio.sleep)

    def test_until_ends_a_candidate_and_a_leader(self):
        def work(leadership):
            self.idle(leadership)
            self.client.put("saved", "", guard=leadership)
        first, second = threading.Event(), threading.Event()
        leader = self.pool.submit(self.client.lead, "e", "a", work, ttl=LONG, until=first)
        self.started()
        candidate = self.pool.submit(self.client.lead, "e", "b", work, ttl=LONG, until=second)
        eventually("it waits", lambda: self.client.claims("e", election=True).waiters)
        for until, call in (second, candidate), (first, leader):
            until.set()
            call.result(LONG)
        self.assertEqual(self.client.get("saved").version, 1)
        eventually("nobody leads", lambda: not self.client.leader("e"))

    def test_closing_the_client_is_a_loss_and_frees_nothing(self):
        client = self.server.client(timeout=30)
        call = self.pool.submit(client.lead, "e", "v", self.idle, ttl=LONG)
        leadership = self.started()
        client.close()
        self.assertEqual((call.exception(LONG).code, leadership.lost.is_set()), ("cancelled", True))
        self.assertEqual(self.client.leader("e").token, leadership.token)

    def test_asyncio_resigns_after_a_cancellation_or_an_exception(self):
        @self.run_async
        async def _(client):
            async def work(leadership):
                try:
                    call.cancel()
                    await asyncio.sleep(LONG)
                finally:
                    await client.put("saved", "", guard=leadership)
            await asyncio.wait([call := asyncio.create_task(client.lead("e", "v", work, ttl=LONG))])
            self.assertTrue(call.cancelled() and await client.get("saved") and not await client.leader("e"))
            with self.assertRaises(ZeroDivisionError):
                await client.lead("e", "v", lambda _: 1 / 0, ttl=LONG)
            self.assertEqual((await client.leader("e"), asyncio.current_task().cancelling()), (None, 0))

    def test_asyncio_cancellation_does_not_hide_a_failure_to_save(self):
        @self.run_async
        async def _(client):
            async def work(_):
                try:
                    call.cancel()
                    await asyncio.sleep(LONG)
                finally:
                    raise OSError
            await asyncio.wait([call := asyncio.create_task(client.lead("e", "v", work, ttl=LONG))])
            self.assertIsInstance(call.cancelled() or call.exception(), OSError)


class View(Test):
    def test_reports_merged_differences_and_keeps_old_snapshots(self):
        for key in "v/b", "v/a", "w":
            self.client.put(key, "1")
        with self.client.view("v/") as view:
            first = view.next(0)
            self.assertEqual(first.changed, self.client.list("v/").items)
            self.assertRaises(TimeoutError, view.next, 0)
            self.client.delete("v/b")
            last = [self.client.put("v/0", value) for value in "12"][-1]
            eventually("it has caught up", lambda: view.snapshot.revision >= last.revision)
            update = view.next(0)
            self.assertEqual((update.changed, update.deleted), ([self.client.get("v/0")], [first.snapshot[b"v/b"]]))
            self.assertEqual((list(first.snapshot), list(update.snapshot)), (["v/a", "v/b"], ["v/0", "v/a"]))
            reader = self.pool.submit(list, view)
        self.assertEqual((reader.result(LONG), view.current), ([], False))

    def test_asyncio_sees_whole_revisions(self):
        @self.run_async
        async def _(client):
            async with client.view("") as view:
                writes = asyncio.gather(*(client.txn(then=[coord.txn.increment(key) for key in "ab"])
                                          for _ in range(20)))
                async for update in view:
                    values = [item.text for item in update.snapshot.values()]
                    self.assertEqual(values[:1], values[1:])
                    if "20" in values:
                        break
                await writes

    def test_final_error_reaches_every_read(self):
        view = self.client.view("v/")
        view.next(0)
        reader = self.pool.submit(list, view)
        self.client.close()
        self.assertEqual(reader.exception(LONG).code, "cancelled")
        self.assertRaises(coord.Error, lambda: view.snapshot)

    def test_wait_limits_the_start(self):
        self.server.stop()
        self.assertRaises(TimeoutError, self.client.view, "v/", wait=0.1)
        self.assertRaises(TimeoutError, self.client.join, "g", "a", wait=0.1)

    def test_continues_in_a_forked_child(self):
        program = ("import coord, os\nclient = coord.Client(timeout=30); view = client.view('v/')\n"
                   "if os.fork(): os.wait()\n"
                   "else: client.put('v/k', ''); print(any(update.changed for update in view))")
        variables = {"PYTHONPATH": PACKAGE, "COORDCTL_ENDPOINTS": self.server.endpoint}
        self.assertEqual(subprocess.check_output([sys.executable, "-Bc", program], env=ENVIRONMENT | variables,
                                                 timeout=LONG), b"True\n")


class Join(Test):
    def join(self, value, work, shards=2, **options):
        return self.client.join("g", value, shards=shards, work=work, ttl=LONG, **options)

    def test_works_on_every_shard_and_routes(self):
        client = self.client

        def work(shard):
            while not shard.stop.wait(1):
                client.put(f"offsets/{shard.number}", str(shard.token), guard=shard)
        with client.join("indexers", "10.0.0.7:8080", shards=64, work=work, ttl=LONG):
            eventually("all have written", lambda: client.count("offsets/") == 64)
            group = self.enterContext(client.group("indexers"))
            owner = group.owner_of("123456789")  # CRC-32's check value is 0xCBF43926
            self.assertEqual((owner.text, owner.shard, str(owner.token)),
                             ("10.0.0.7:8080", 0x26, client.get("offsets/38").text))
        eventually("it has left", lambda: not group.workers)
        self.assertRaisesRegex(coord.Error, "lockNotFound", group.owner_of, "k")

    def test_shard_moves_after_its_work_has_ended_and_the_other_keeps_running(self):
        go_on = threading.Event()
        with self.join("a", lambda shard: (self.idle(shard), go_on.wait(LONG))) as first:
            shards = [self.started(), self.started()]
            with self.join("b", self.idle):
                [moving] = eventually("one is wanted", lambda: [each for each in shards if each.stop.is_set()])
                self.assertRaises(queue.Empty, self.grants.get, timeout=0.2)
                self.client.put("saved", "", guard=moving)
                go_on.set()
                self.assertEqual(self.started().number, moving.number)
                self.assertRaises(coord.LockLost, self.client.put, "k", "", guard=moving.guard)
                self.assertEqual([each for each in shards if each.stop.is_set()], [moving])
                self.assertFalse(moving.held or moving.lost.is_set() or first.wait(0))

    def test_leaving_hands_over_each_shard_as_its_work_ends(self):
        go_on = [threading.Event() for _ in range(3)]
        with self.join("a", lambda shard: (self.idle(shard), go_on[shard.number].wait(LONG)), 3) as first:
            shards = [self.started() for _ in go_on]
            first.leave()
            with self.join("b", self.idle, 3):
                for shard in shards:
                    go_on[shard.number].set()
                    self.assertEqual(self.started().number, shard.number)

    def test_broken_shard_runs_again_only_after_its_old_work(self):
        go_on = threading.Event()
        with self.join("a", lambda shard: (self.idle(shard), go_on.wait(LONG))):
            broken, other = self.started(), self.started()
            self.server.break_shard("g", broken.number)
            self.assertTrue(broken.lost.wait(LONG))
            self.assertRaises(queue.Empty, self.grants.get, timeout=0.2)
            go_on.set()
            self.assertGreater(self.started().token, broken.token)
            self.assertFalse(other.stop.is_set())

    def test_work_that_returns_keeps_its_shard_until_it_is_wanted(self):
        with self.join("a", self.grants.put):
            shards = [self.started(), self.started()]
            self.assertRaises(queue.Empty, self.grants.get, timeout=0.2)
            with self.join("b", self.idle):
                moved = self.started().number
                self.assertEqual([each.number for each in shards if not each.held], [moved])

    def test_exception_stops_all_work_and_frees_the_shards_before_the_block_ends(self):
        with self.assertLogs(level="ERROR") as logs, self.assertRaises(ZeroDivisionError):
            with self.join("a", lambda shard: (1 / shard.number, shard.stop.wait()), delay=LONG):
                eventually("it is logged", lambda: [each for each in logs.records if each.exc_info])
                self.assertEqual(self.workers(), [])
        with self.join("b", self.idle, shards=3):  # a delay would keep the old number
            self.started()

    def test_exit_does_not_hide_a_failure_to_save(self):
        with self.assertRaises(ZeroDivisionError), self.join("a", lambda shard: (self.idle(shard), 1 / 0)):
            self.started()
            sys.exit()

    def test_registry_and_refusals(self):
        with self.client.join("g", "a", ttl=LONG), self.client.join("g", "b", ttl=LONG):
            self.assertRaisesRegex(coord.Error, "lockModeMismatch", self.join, "c", self.idle)
            self.assertRaisesRegex(coord.Error, "invalidArgument", self.join, "c", self.idle, shards=4097)
            self.assertRaisesRegex(coord.Error, "go together", self.join, "c", None)
            self.assertEqual(self.workers(), ["a", "b"])

    def test_asyncio_exception_cancels_the_block_and_the_other_work(self):
        @self.run_async
        async def _(client):
            running = asyncio.Barrier(3)

            async def work(shard):
                try:
                    await running.wait()
                    await asyncio.sleep(LONG / shard.number)
                finally:
                    await client.increment("saved", guard=shard)
            with self.assertRaises(ZeroDivisionError):
                async with client.join("g", "a", shards=2, work=work, ttl=LONG), client.group("g") as group:
                    self.assertEqual([owner.text for owner in group.owners], ["a", "a"])
                    await running.wait()
                    await asyncio.sleep(LONG)
        self.assertEqual((self.client.get("saved").text, self.workers()), ("2", []))


if __name__ == "__main__":
    unittest.main()
