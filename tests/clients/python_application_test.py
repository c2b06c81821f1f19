"""The Python package beside application code that blocks, hangs, starts threads or tasks, forks or exits."""

import asyncio
import gc
import logging
import queue
import shutil
import subprocess
import sys
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from harness import ENVIRONMENT, STEADY, Cluster, eventually, free_port, slow
from python_services_test import LONG, Test
from python_testing_test import PACKAGE, coord, setUpModule  # noqa: F401

SOON = 15  # a wait that ends early in a passing test


class Application(Test):
    def setUp(self):
        super().setUp()
        self.go_on = threading.Event()
        self.addCleanup(self.go_on.set)

    def handle_logs(self, emit):
        handler, logger = logging.Handler(), logging.getLogger("coord")
        handler.emit = emit
        logger.addHandler(handler)
        self.addCleanup(logger.removeHandler, handler)

    def run_program(self, text):
        variables = {"PYTHONPATH": PACKAGE, "COORDCTL_ENDPOINTS": self.server.endpoint, "COORDCTL_TIMEOUT": "30s"}
        command = [sys.executable, "-BWignore", "-c", f"import asyncio, coord, logging, os, signal, sys, time\n{text}"]
        ended = subprocess.run(command, env=ENVIRONMENT | variables, timeout=2 * SOON, capture_output=True, text=True)
        self.assertEqual((ended.returncode, ended.stderr), (0, ""))
        return ended.stdout


class Logs(Application):
    LOSE = """
def lose(name):
    lock = client.lock(name, ttl=60).acquire()
    async def run(_):
        lock._hold.lose(coord.Error("lockNotHeld", "it was broken"))
    client._engines.submit(run).done.wait()
client = coord.Client()
"""

    def lose(self, name):
        lock = self.client.lock(name, ttl=LONG).acquire()
        self.server.break_lock(name)
        write = self.pool.submit(self.client.put, "k", "", guard=lock)
        self.assertIsInstance(write.exception(SOON), coord.LockLost)

    def test_blocked_handler_delays_nothing_and_records_keep_their_times(self):
        records = queue.Queue()
        self.handle_logs(lambda record: (self.go_on.wait(LONG), records.put(record)))
        self.lose("a")
        self.lose("b")
        unblocked_at = time.time()
        self.go_on.set()
        for name in "ab":
            record = records.get(timeout=SOON)
            self.assertIn(f"'{name}' was lost", record.getMessage())
            self.assertEqual((record.created <= unblocked_at, record.funcName), (True, "lose"))

    def test_backlog_is_bounded_and_the_dropped_lines_are_counted(self):
        lines = []
        self.handle_logs(lambda record: (self.go_on.wait(LONG), lines.append(record.getMessage())))
        with mock.patch("coord._log._BACKLOG_MAX", 2):
            for name in "abcde":
                self.lose(name)
        self.go_on.set()
        eventually("it is reported", lambda: len(lines) == 4, SOON)
        self.assertIn("2 lines were dropped", "".join(lines))

    @slow
    def test_last_lines_are_written_once_by_the_process_that_logged_them(self):
        self.assertCountEqual(self.run_program(self.LOSE + """
class Slow(logging.Handler):
    def emit(self, record):
        time.sleep(0.2)
        os.write(1, record.getMessage().split("'")[1].encode())
logging.getLogger().addHandler(Slow())
lose("a"); lose("b")
if os.fork() == 0:
    lose("c")
else:
    os.wait()
    lose("d")"""), "abcd")

    @slow
    def test_full_pipe_does_not_hang_the_exit(self):
        for logs in "logging.basicConfig(); lose('a')", "coord._log.log.warning('without a handler')":
            self.assertEqual(self.run_program(self.LOSE + f"""
import fcntl
coord._log._EXIT_WAIT = 0.2
reader, writer = os.pipe()
os.write(writer, b"x" * fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ))
os.dup2(writer, 2)
{logs}
print("done")"""), "done\n")

    @slow
    def test_program_without_a_configuration_shows_retries_and_the_end_of_lead(self):
        self.assertRegex(self.run_program("""
from concurrent.futures import ThreadPoolExecutor
os.dup2(1, 2)
def work(_, codes=iter(["compacted", "compacted", "wrongCluster"])):
    raise coord.Error(next(codes), "")
ThreadPoolExecutor().submit(coord.Client().lead, "e", "v", work).exception()"""),
                         "^.*will run again.*compacted.*\n.*does not start again.*wrongCluster.*\n$")

    def test_one_thread_writes_all_lines(self):
        """Under gevent, each further thread would leak the descriptors of its hub."""
        threads = queue.Queue()
        self.handle_logs(lambda _: threads.put(threading.current_thread()))
        for name in "ab":
            self.lose(name)
            self.assertTrue(coord._log.log.flush(SOON))
        self.assertIs(threads.get_nowait(), threads.get_nowait())

    def test_hung_work_is_reported(self):
        lines = queue.Queue()
        self.handle_logs(lambda record: lines.put(record.getMessage()))
        self.enterContext(mock.patch("coord._service._STOP_PATIENCE", 0.05))
        worker = self.client.join("g", "a", shards=1, work=lambda shard: (self.idle(shard), self.go_on.wait(LONG)))
        self.started()
        worker.leave()
        self.assertIn("the work for the shard 'g:0' has not ended", lines.get(timeout=SOON))
        self.go_on.set()
        worker.wait()

    def test_failure_names_its_shard(self):
        with self.assertRaises(ZeroDivisionError) as caught:
            self.client.join("g", "a", shards=3, work=lambda shard: 1 / (shard.number - 2)).wait()
        self.assertIn("shard 'g:2'", caught.exception.__notes__[0])


class ClientsThread(Application):
    def block_in_a_finalizer(self, client):
        """The garbage collector runs on any thread allocates."""
        class Garbage:
            def __del__(_):
                self.go_on.wait(LONG)

        async def collect(_):
            garbage = Garbage()
            garbage.cycle = garbage
            del garbage
            gc.collect()
        client._engines.submit(collect)

    def test_runs_no_code_of_until_or_of_an_iterator(self):
        threads = set()

        class Until(threading.Event):
            def is_set(self):
                threads.add(threading.current_thread().name)
                return True

        def operations():
            threads.add(threading.current_thread().name)
            yield coord.txn.put("k", "v")
        self.client.lead("e", "v", self.idle, until=Until())
        self.client.txn(then=operations())
        self.assertEqual((self.client.get("k").text, "coord" in threads), ("v", False))

    @slow
    def test_loss_is_signalled_while_it_is_blocked(self):
        with self.client.join("g", "a", shards=1, work=lambda shard: (self.idle(shard), self.grants.put(shard)), ttl=2):
            lock, _ = self.client.lock("l", ttl=2).acquire(), self.started()
            self.block_in_a_finalizer(self.client)
            try:
                self.assertTrue(lock.lost.wait(SOON) and self.grants.get(timeout=SOON).lost.is_set())
            finally:
                self.go_on.set()

    @slow
    def test_loss_cancels_tasks_while_it_is_blocked(self):
        @self.run_async
        async def _(client):
            running, cancelled = asyncio.Event(), asyncio.Event()

            async def work(_):
                try:
                    running.set()
                    await asyncio.Future()
                finally:
                    cancelled.set()
            async with client.join("g", "a", shards=1, work=work, ttl=2):
                await running.wait()
                lock = await client.lock("l", ttl=2).acquire()
                self.block_in_a_finalizer(client)
                try:
                    await asyncio.wait_for(asyncio.gather(lock.lost.wait(), cancelled.wait()), SOON)
                finally:
                    self.go_on.set()


class Children(Application):
    def test_task_inherits_the_guard_until_it_tries_to_acquire(self):
        @self.run_async
        async def _(client):
            async def child():
                self.assertTrue(lock.held and await client.put("k", "", guard=lock))
                with self.assertRaises(coord.LockBusy):
                    await lock.acquire(wait=0)
                self.assertFalse(lock.held)
                with self.assertRaises(RuntimeError):
                    await lock.release()
            lock = client.lock("l", ttl=LONG)
            grant = await lock.acquire()
            await asyncio.create_task(child())
            self.assertTrue(lock.held)
            await asyncio.shield(lock.release())  # runs in another task
            self.assertFalse(grant.held)

    def test_task_releases_the_grant_that_it_has_inherited(self):
        @self.run_async
        async def _(client):
            async def child():
                await lock.release()
            await (lock := client.lock("l", ttl=LONG)).acquire()
            await asyncio.create_task(child())
            self.assertEqual((lock.held, (await client.claims("l")).holders), (False, []))

    def test_thread_of_a_shard_that_acquires_releases_only_its_own_grant(self):
        def work(_):
            lock.acquire()
            lock.release()
            self.assertFalse(lock.held)
            self.assertRaises(RuntimeError, lock.release)
            self.go_on.set()
        lock = self.client.lock("l", permits=2, ttl=LONG)
        grant = lock.acquire()
        self.client.join("g", "a", shards=1, work=work, until=self.go_on).wait()
        self.assertTrue(grant.held)

    def test_forked_child_of_the_work_is_stopped(self):
        self.assertEqual(self.run_program("""
def work(leadership):
    if os.fork() == 0:
        print(leadership.stop.wait(5), flush=True)
        os._exit(0)
    os.wait()
coord.Client().lead("e", "v", work, ttl=60)"""), "True\n")

    def test_first_read_of_a_view_in_a_forked_child_is_current(self):
        self.assertEqual(self.run_program("""
client = coord.Client(); view = client.view("v/")
if os.fork(): os.wait()
else: client.put("v/k", ""); print(list(view.snapshot), view.current)"""), "['v/k'] True\n")


class Tasks(Application):
    def test_shard_is_released_after_the_threads_of_its_work(self):
        def batch():
            self.grants.put(None)
            self.go_on.wait(LONG)

        async def nested(_):
            await asyncio.create_task(asyncio.to_thread(batch))

        async def with_a_queue(_):
            await asyncio.gather(*(asyncio.get_running_loop().run_in_executor(pool, batch) for _ in range(2)))
        pool = self.enterContext(ThreadPoolExecutor(1))
        for work in nested, with_a_queue:
            @self.run_async
            async def _(client):
                self.go_on.clear()
                async with client.join("g", "a", shards=1, work=work, ttl=LONG) as worker:
                    await asyncio.to_thread(self.started)
                    worker.leave()
                    left, _ = await asyncio.wait([asyncio.create_task(worker.wait())], timeout=0.5)
                    self.go_on.set()
                self.assertEqual((left, self.grants.qsize(), self.workers()), (set(), 0, []))

    def test_loss_is_visible_while_the_event_loop_is_blocked(self):
        @self.run_async
        async def _(client):
            async def work(shard):
                self.grants.put(shard)
                await asyncio.Future()
            async with client.join("g", "a", shards=1, work=work, ttl=LONG):
                shard, lock = await asyncio.to_thread(self.started), await client.lock("l", ttl=LONG).acquire()
                events = shard.stop, shard.lost, lock.lost
                self.assertEqual([each.is_set() for each in events], [False] * 3)
                shard._hold.session.ended = lock._hold.session.ended = True  # as at their deadlines
                self.assertEqual([each.is_set() for each in events], [True] * 3)

    def test_stop_is_not_visible_before_its_cancellation_which_would_end_the_save(self):
        @self.run_async
        async def _(client):
            async def work(shard):
                try:
                    worker.leave()
                    eventually("the client has the signal", shard._hold.stop.is_set, SOON)
                    while not shard.stop.is_set():
                        await asyncio.sleep(0)
                finally:
                    self.assertTrue(shard.held)
                    await client.put("saved", "", guard=shard)
            async with (worker := client.join("g", "a", shards=1, work=work, ttl=LONG)):
                await worker.wait()
            self.assertTrue(await client.get("saved"))

    def test_thread_that_checks_only_held_ends_before_the_release(self):
        def batch(grant):
            self.grants.put(grant)
            eventually("it is not held", lambda: not grant.held, SOON)
            self.client.put(grant.guard, "", guard=grant)

        async def return_early(grant):
            asyncio.get_running_loop().run_in_executor(None, batch, grant)

        @self.run_async
        async def _(client):
            for work in return_early, lambda shard: asyncio.to_thread(batch, shard):
                async with client.join("g", "a", shards=1, work=work, ttl=LONG):
                    self.assertTrue((shard := await asyncio.to_thread(self.started)).held)
                self.assertTrue(await client.get(shard.guard))
            await client.lead("e", "v", return_early, ttl=LONG)
            self.assertTrue(await client.get(self.started().guard))

    def test_call_of_a_task_that_outlives_the_work_delays_the_release_for_a_limited_time(self):
        def flush():
            self.grants.put(None)
            self.go_on.wait(SOON)
        self.enterContext(mock.patch("coord._executors._SHARED_WAIT", 0.5))

        @self.run_async
        async def _(client):
            async def work(_):
                tasks.append(asyncio.create_task(asyncio.to_thread(flush)))
                await asyncio.Future()
            tasks = []
            async with client.join("g", "a", shards=1, work=work, ttl=LONG):
                await asyncio.to_thread(self.started)
                leaves_at = time.monotonic()
            self.assertGreaterEqual(time.monotonic() - leaves_at, 0.5)
            self.assertFalse(tasks[0].done())
            self.go_on.set()

    def test_work_that_absorbs_the_shutdowns_cancellation_finds_stop_set(self):
        self.assertEqual(self.run_program("""
async def serve(running):
    async def work(shard):
        try:
            running.set()
            await asyncio.Future()
        except asyncio.CancelledError:
            print(shard.stop.is_set(), shard.lost.is_set())
    async with coord.AsyncClient() as client, client.join("g", "a", shards=1, work=work, ttl=60):
        await asyncio.Future()
async def main():
    task = asyncio.create_task(serve(running := asyncio.Event()))
    await running.wait()
asyncio.run(main())"""), "True False\n")

    @slow
    def test_shutdown_lets_the_work_save_and_leaves(self):
        for number, end in enumerate(["pass", "asyncio.get_running_loop().call_soon(sys.exit); await task",
                                      "[each.cancel() for each in asyncio.all_tasks()]; await task"]):
            with self.subTest(end):
                self.run_program(f"""
async def serve(running):
    async def work(shard):
        try:
            await running.wait()
            await asyncio.Future()
        finally:
            if shard.number:
                await asyncio.sleep(0.1)
                await client.put("saved/{number}", "", guard=shard)
    async with coord.AsyncClient() as client, client.join("g{number}", "a", shards=2, work=work, ttl=60):
        await asyncio.Future()
async def main():
    task = asyncio.create_task(serve(running := asyncio.Barrier(3)))
    await running.wait()
    await asyncio.sleep(0)
    {end}
try: asyncio.run(main())
except asyncio.CancelledError: pass""")
                with self.client.group(f"g{number}") as group:
                    self.assertEqual((bool(self.client.get(f"saved/{number}")), group.workers), (True, []))


class Loops(Application):
    def test_write_refused_under_the_text_of_its_own_guard_is_a_loss(self):
        def work(leadership):
            self.grants.put(leadership)
            if self.grants.qsize() == 1:
                self.server.break_election("e")
                self.server.client(timeout=30).put("k", "", guard=leadership.guard)
        self.client.lead("e", "v", work, ttl=LONG)
        self.assertEqual([self.started().lost.is_set() for _ in range(2)], [True, False])

    @slow
    def test_another_cluster_beside_a_dead_address_ends_it(self):
        self.enterContext(mock.patch("coord._directory._FOREIGN_MAX", 0.5))
        member = self.enterContext(Cluster(1, STEADY)).members[0]
        view = self.enterContext(coord.Client([member.address, f"127.0.0.1:{free_port()}"], timeout=1)).view("v/")
        member.kill()
        shutil.rmtree(member.data)
        member.start("--initial-cluster-token", "another")
        self.assertEqual(self.pool.submit(list, view).exception(SOON).code, "wrongCluster")

    @slow
    def test_view_starts_although_a_page_takes_longer_than_the_timeout(self):
        def trickle(connection, data):
            loop = asyncio.get_running_loop()
            for start in range(0, len(data), 2000):
                due[connection] = max(due.get(connection, 0), loop.time()) + 0.05
                loop.call_at(due[connection], receive, connection, data[start:start + 2000])
        self.client.put("v/k", "x" * 60_000)
        receive, due = coord._http.Connection.data_received, {}
        with mock.patch("coord._http.Connection.data_received", trickle):
            view = self.server.client(timeout=1).view("v/", wait=SOON)
        self.assertEqual(list(view.snapshot), ["v/k"])


if __name__ == "__main__":
    unittest.main()
