"""The Python package's on_error, marks and worker ids."""

import asyncio
import contextlib
import functools
import importlib.util
import json
import queue
import threading
import time
import unittest
import urllib.request
from unittest import mock

from harness import eventually, skip, slow
from python_application_test import SOON, Application
from python_services_test import LONG
from python_testing_test import coord, setUpModule  # noqa: F401


class Workers(Application):
    def setUp(self):
        super().setUp()
        self.errors = queue.Queue()

    def join(self, work, shards=1, **options):
        def end():
            self.go_on.set()
            with contextlib.suppress(BaseException), worker:
                pass
        worker = self.client.join("g", "a", shards=shards, work=work, ttl=LONG, **options)
        self.addCleanup(end)
        return worker

    def report(self, grant, error):
        self.errors.put((grant, error))

    def show(self):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{self.server.endpoint}/v1/groups/g", timeout=LONG) as response:
            return json.load(response)

    def await_trouble(self, trouble, number=0):
        def shard():
            return (shown := self.show()["shards"][number])["trouble"] == trouble and shown
        return eventually(f"the trouble is {trouble}", shard, SOON)

    def intercept(self, field, react=None):
        """Returns the bodies of the requests with that field. `react` runs before each is sent."""
        async def call(cluster, each, lane=None):
            if field in (each.request.body or {}):
                bodies.append(each.request.body)
                if react:
                    await react()
            return await original(cluster, each, lane)
        original, bodies = coord._cluster.Cluster.call, []
        self.enterContext(mock.patch("coord._cluster.Cluster.call", call))
        return bodies

    def pause_for(self, seconds):
        self.enterContext(mock.patch.multiple("coord._trouble", _PAUSE_MIN=seconds, _PAUSE_MAX=seconds))


class Failures(Workers):
    def test_shard_runs_again_under_its_grant_and_is_marked_until_it_has_recovered(self):
        def work(shard):
            if shard.number == 1 and self.errors.qsize() < 3:
                raise ValueError("x" + "é" * 200)
            self.idle(shard)

        def report(shard, error):
            self.go_on.wait(LONG)
            self.report(shard, threading.current_thread().name)
        self.pause_for(0.01)
        marks = self.intercept("mark")
        with mock.patch("coord._trouble._RECOVERY", 0), self.join(work, 2, on_error=report):
            healthy = self.started()
            self.assertEqual(self.await_trouble("failing", 1)["reason"], "ValueError: x" + "é" * 121)
            time.sleep(0.6)
            self.assertEqual(len(marks), 1)  # a blocked handler keeps the mark, which is written once
            self.go_on.set()
            recovered = self.started()
            self.assertEqual(list(self.errors.queue), [(recovered, "coord shard 'g:1'")] * 3)
            self.await_trouble(None, 1)
            self.assertTrue(recovered.held and not healthy.stop.is_set())

    def test_mark_lasts_while_a_thread_of_the_failed_work_runs(self):
        async def work(shard):
            if not self.go_on.is_set():
                asyncio.get_running_loop().run_in_executor(None, self.go_on.wait, LONG)
                raise TimeoutError
        self.pause_for(0)
        self.enterContext(mock.patch("coord._trouble._RECOVERY", 0))

        @self.run_async
        async def _(client):
            async with client.join("g", "a", shards=1, work=work, ttl=LONG, on_error=self.report):
                try:
                    shard, _ = await asyncio.to_thread(self.errors.get, timeout=SOON)
                    self.assertEqual(shard._hold.trouble.mark()[0], "failing")
                finally:
                    self.go_on.set()

    def test_pauses_double_up_to_a_limit_and_start_again_after_a_recovery(self):
        def fail_after(seconds):
            clock.return_value += seconds
            trouble.add_failure(ValueError("\udcff"))
            return trouble.next_pause()
        clock, trouble = self.enterContext(mock.patch("coord._trouble.now", return_value=0)), coord._trouble.Trouble()
        pause = 0
        for longest in 0.25, 0.5, 1, 2, 4, 8, 16, 30, 30:
            self.assertTrue(0.75 * longest <= (pause := fail_after(pause + 9.9)) <= longest)
        self.assertLessEqual(fail_after(pause + 10.1), 0.25)

    def test_signal_ends_the_pause(self):
        self.pause_for(10 * LONG)
        worker, until = self.join(lambda _: 1 / 0, on_error=self.report), threading.Event()
        call = self.pool.submit(self.client.lead, "e", "v", lambda _: 1 / 0, until=until, on_error=self.report)
        self.errors.get(timeout=LONG), self.errors.get(timeout=LONG)
        self.assertRaises(queue.Empty, self.errors.get, timeout=0.5)
        worker.leave()
        until.set()
        self.assertEqual((worker.wait(SOON), call.result(SOON)), (True, None))

    def test_exit_or_failure_of_the_handler_ends_the_loop(self):
        for kind, work, report in [(SystemExit, mock.Mock(side_effect=SystemExit), self.report),
                                   (KeyError, lambda _: 1 / 0, mock.Mock(side_effect=KeyError)),
                                   (TypeError, lambda _: 1 / 0, mock.AsyncMock())]:
            self.assertRaises(kind, self.join(work, on_error=report).wait, SOON)
            self.assertRaises(kind, self.client.lead, "e", "v", work, ttl=LONG, on_error=report)
        self.assertEqual((self.errors.qsize(), self.workers(), self.client.leader("e")), (0, [], None))

    def test_outage_is_no_failure(self):
        work = mock.Mock(side_effect=[coord.Error("noQuorum", ""), coord.Error("tls", ""), None])
        self.client.lead("e", "v", work, ttl=LONG)
        work = mock.Mock(side_effect=[coord.Error(code, "") for code in ("noQuorum", "unauthenticated")] + [None])
        self.client.lead("e", "v", work, ttl=LONG, on_error=self.report)
        self.assertEqual([error.code for _, error in self.errors.queue], ["unauthenticated"])

    def test_temporary_error_that_persists_is_a_failure_only_with_a_handler(self):
        def failing(code):
            return mock.Mock(side_effect=[coord.Error(code, "")] * 3 + [None])
        self.enterContext(mock.patch("coord._trouble._RELAPSE_PATIENCE", 0))
        self.enterContext(mock.patch("coord._workers.pause_after", return_value=0))
        self.client.lead("e", "v", failing("compacted"), ttl=LONG)
        for code in "noQuorum", "leaseNotFound":  # an outage must outlast the TTL
            self.client.lead("e", "v", failing(code), ttl=LONG, on_error=self.report)
        self.join(failing("compacted"), on_error=self.report)
        self.assertIn("compacted", self.await_trouble("failing")["reason"])
        self.assertEqual([self.errors.get(timeout=SOON)[1].code for _ in range(2)], ["leaseNotFound", "compacted"])

    def test_last_save_that_fails_with_a_temporary_error_is_logged(self):
        def work(shard):
            self.idle(shard)
            raise coord.Error("storageFull", "no room for the offset")
        with self.assertLogs("coord") as logs:
            with self.join(work):
                self.started()
            eventually("it is logged", lambda: "no room for the offset" in str(logs.output), SOON)

    def test_end_of_a_loop_is_logged_because_nobody_may_await_it(self):
        @self.run_async
        async def _(client):
            async def join(name, value, work):
                async with client.join(name, value, shards=1, work=work) as worker:
                    await worker.wait()
            for loop in client.lead, join:
                with self.assertLogs("coord", "ERROR") as logs:
                    await asyncio.gather(loop("g", "a", lambda _: 1 / 0), return_exceptions=True)
                    eventually("it is logged", lambda: "ZeroDivisionError" in str(logs.output), SOON)

    def test_leader_resigns_before_the_handler_and_campaigns_again(self):
        def work(leadership):
            self.grants.put(leadership.token)
            return 1 / (self.grants.qsize() - 1)
        self.client.lead("e", "v", work, ttl=LONG, delay=LONG,
                         on_error=lambda leadership, _: self.report(leadership.token, self.client.leader("e")))
        self.assertEqual(list(self.errors.queue), [(first := self.started(), None)])
        self.assertGreater(self.started(), first)

    def test_mark_that_fails_is_repeated_and_one_that_hangs_delays_nothing(self):
        async def refuse_then_hang():
            if len(marks) == 1:
                raise coord.Error("permissionDenied", "injected")
            await asyncio.Future()
        self.enterContext(mock.patch("coord._shards._MARK_RETRY", 0.01))
        marks = self.intercept("mark", refuse_then_hang)
        first = self.join(lambda _: 1 / 0, 2, on_error=self.report)
        eventually("it is repeated", lambda: len(marks) == 2, SOON)
        with self.join(self.idle, 2):
            self.started()
            first.leave()
            self.assertTrue(first.wait(SOON))

    def test_asyncio_awaits_the_handler_and_cancels_it_with_the_signal(self):
        @self.run_async
        async def _(client):
            async def work(_):
                raise [asyncio.CancelledError, ValueError, OSError][len(seen)]

            async def report(shard, error):
                seen.append((shard.number, type(error)))
                if len(seen) == 3:
                    blocked.set()
                    await asyncio.Future()
            seen, blocked = [], asyncio.Event()
            async with client.join("g", "a", shards=1, work=work, ttl=LONG, on_error=report):
                await blocked.wait()
                await asyncio.to_thread(self.await_trouble, "failing")
            self.assertEqual(seen, [(0, asyncio.CancelledError), (0, ValueError), (0, OSError)])
            with self.assertRaises(KeyError):
                async with client.join("g", "a", shards=1, work=lambda _: 1 / 0, on_error=lambda *_: {}[0]):
                    await asyncio.Future()

    def test_asyncio_leader_reports_each_failure_also_after_a_cancellation(self):
        @self.run_async
        async def _(client):
            async def work(_):
                try:
                    if seen:
                        call.cancel()
                        await asyncio.Future()
                finally:
                    raise OSError

            async def report(*_):
                seen.append(await client.leader("e"))
            seen = []
            await asyncio.wait([call := asyncio.create_task(client.lead("e", "v", work, ttl=LONG, on_error=report))])
            self.assertEqual((call.cancelled(), seen), (True, [None, None]))

    @slow
    def test_gevent(self):
        if not importlib.util.find_spec("gevent"):
            skip("needs gevent")
        self.assertEqual(self.run_program("""
from gevent import monkey; monkey.patch_all()
import queue
errors = queue.Queue()
with coord.Client() as client:
    with client.join("g", "a", shards=2, work=lambda it: 1 / it.number, on_error=lambda it, _: errors.put(it.number)):
        print(errors.get(), errors.get())
    client.lead("e", "v", lambda _, runs=iter([0, 1]): 1 / next(runs), on_error=lambda _, it: print(it))"""),
                         "0 0\ndivision by zero\n")


class Grace(Workers):
    def test_hand_over_waits_for_a_call_in_any_pool(self):
        async def work(grant):
            await asyncio.wrap_future(self.pool.submit(batch, grant))  # not through run_in_executor()
            self.assertTrue(self.client.put(grant.guard, "", guard=grant))

        def batch(grant):
            self.grants.put(grant)
            eventually("it is signalled", grant.stop.is_set, SOON)

        @self.run_async
        async def _(client):
            async with client.join("g", "a", shards=1, work=work, ttl=LONG, grace=LONG):
                shard = await asyncio.to_thread(self.started)
            call = asyncio.create_task(client.lead("e", "v", work, ttl=LONG, grace=float("inf")))
            leadership = await asyncio.to_thread(self.started)
            call.cancel()
            await asyncio.wait([call])
            self.assertTrue(await client.get(shard.guard) and await client.get(leadership.guard))

    def test_work_is_cancelled_after_it_or_at_a_loss_and_a_pause_at_once(self):
        async def work(shard):
            self.grants.put(shard)
            await asyncio.Future()
        self.pause_for(10 * LONG)

        @self.run_async
        async def _(client):
            join = functools.partial(client.join, "g", "a", shards=1, work=work, ttl=LONG, grace=10 * LONG)
            self.assertRaisesRegex(coord.Error, "invalidArgument", join, grace=-1)
            async with join(grace=0.05):
                await asyncio.to_thread(self.started)
            async with join() as worker:
                shard = await asyncio.to_thread(self.started)
                worker.leave()
                await shard.stop.wait()
                self.server.break_shard("g", 0)
            async with join(work=lambda _: 1 / 0, on_error=self.report):
                await asyncio.to_thread(self.errors.get, timeout=SOON)


class Hangs(Workers):
    def block(self, patience, **options):
        """Returns the worker and its other shard, once shard 0 has returned to it under work that hangs."""
        def work(shard):
            self.idle(shard)
            if shard.number == 0:
                self.go_on.wait(LONG)
        self.enterContext(mock.patch("coord._shards._HUNG_AFTER", patience))
        worker = self.join(work, 2, **options)
        broken, other = sorted([self.started(), self.started()], key=lambda shard: shard.number)
        self.server.break_shard("g", 0)
        self.assertTrue(broken.lost.wait(LONG))
        return worker, other

    def test_blocked_grant_is_released_at_once_but_the_worker_waits_for_its_work(self):
        worker, _ = self.block(10 * LONG)
        eventually("it has returned", lambda: self.show()["shards"][0]["session"])
        worker.leave()
        with self.join(self.idle, 2):
            self.assertEqual({self.grants.get(timeout=SOON).number for _ in range(2)}, {0, 1})
            self.assertFalse(worker.wait(0.2))
        self.go_on.set()
        self.assertTrue(worker.wait(LONG))

    def test_with_a_handler_it_is_marked_until_it_starts(self):
        _, other = self.block(0.05, on_error=self.report)
        self.await_trouble("hung")
        self.go_on.set()
        self.assertEqual(self.started().number, 0)
        self.await_trouble(None)
        self.assertFalse(other.stop.is_set())

    def test_without_a_handler_the_worker_leaves_until_its_work_has_ended(self):
        lines, marks = [], self.intercept("mark")
        self.handle_logs(lambda record: lines.append(record.getMessage()))
        _, other = self.block(0.05)
        self.assertTrue(other.stop.wait(SOON) and not other.lost.is_set())
        with self.join(self.idle, 2):
            self.assertEqual({self.grants.get(timeout=SOON).number for _ in range(2)}, {0, 1})
        self.go_on.set()
        self.assertEqual(({self.started().number for _ in range(2)}, marks), ({0, 1}, []))
        eventually("it is logged", lambda: "shard 'g:0' does not stop" in "".join(lines), SOON)


class Ids(Workers):
    def test_standby_inherits_the_shard_which_then_waits_for_the_id(self):
        with self.join(self.idle, worker_id="pod", return_within=LONG):
            first = self.started()
            standby = self.join(self.idle, worker_id=b"pod", return_within=LONG)
            self.assertEqual(sorted((each["id"], each["standby"], each["return_within_ms"])
                                    for each in self.show()["workers"]),
                             [("pod", False, LONG * 1000), ("pod", True, LONG * 1000)])
        with standby:
            self.assertGreater(self.started().token, first.token)
        self.assertEqual(self.await_trouble("waiting")["worker_id"], "pod")

    def test_refusals(self):
        for options in {"return_within": 1}, {"worker_id": ""}, {"worker_id": "a", "return_within": -1}:
            self.assertRaisesRegex(coord.Error, "invalidArgument", self.join, self.idle, **options)


if __name__ == "__main__":
    unittest.main()
