"""What a hold of the Python package means for the code within it: its writes, its nested holds and its threads."""

import asyncio
import contextlib
import contextvars
import gc
import importlib.util
import inspect
import queue
import threading
import time
import unittest
import weakref
from unittest import mock

import python_lines_test
from harness import eventually, skip, slow
from python_application_test import SOON, Application
from python_services_test import LONG
from python_testing_test import coord, setUpModule  # noqa: F401

from coord import UNGUARDED, txn

WRITES = [lambda client: client.put("k", "1"),
          lambda client: client.put("k", "1", ttl=LONG),
          lambda client: client.delete("k"),
          lambda client: client.delete("k", prefix=True),
          lambda client: client.cas("k", "0", "1"),
          lambda client: client.increment("k"),
          lambda client: client.txn(then=[txn.get("k"), txn.sequential("k", "")]),
          lambda client: client.txn([txn.absent("k")], otherwise=[txn.nested(then=[txn.put("k", "1")])])]


class Test(Application):
    """With the TTL of LONG, a holder learns of a break only from a guarded write."""

    def setUp(self):
        super().setUp()
        self.other = self.server.client(timeout=30)
        self.other.put("k", "0")

    def lock(self, *names, client=None, **options):
        return (client or self.client).lock(*names, ttl=10 * LONG, **options)

    def break_hold(self, grant):
        kind, name = grant.guard.split(":")[:2]
        if kind == "shard":
            self.server.break_shard(name, grant.number)
        else:
            (self.server.break_lock if kind == "lock" else self.server.break_election)(name)

    def lose(self, grant):
        """The holder knows of the loss when this returns."""
        self.break_hold(grant)
        self.assertRaises(coord.LockLost, self.other.put, "unwritten", "", guard=grant)

    def holders(self, name):
        return [each.token for each in self.other.claims(name).holders]

    def value(self):
        return self.other.get("k").text

    def sent_guards(self):
        """Records the guard of each request for keys."""
        def encode(connection, request, headers):
            if request.path in ("kv", "txn"):
                guards.append(request.query.get("guard"))
            return original(connection, request, headers)
        guards, original = [], coord._http.Connection._encode
        self.enterContext(mock.patch("coord._http.Connection._encode", encode))
        return guards

    @contextlib.contextmanager
    def held_back_writes(self):
        """Yields an event that a write to the key "k" sets, and one that lets it reach the member."""
        async def write(core, request, *arguments):
            if "'k'" in str(request):
                arrived.set()
                await coord._threads.until_set(go_on)
            return await original(core, request, *arguments)
        arrived, go_on, original = coord._threads.Signal(), coord._threads.Signal(), coord._core.Core.write
        with mock.patch("coord._core.Core.write", write):
            yield arrived, go_on


class Guards(Test):
    def test_each_write_of_a_broken_lock_is_refused_and_reveals_the_loss(self):
        lease = self.client.lease_grant(LONG)
        for write in *WRITES, lambda client: client.put("k", "1", lease=lease):
            with self.assertRaises(coord.LockLost), self.lock("l") as lock:
                self.break_hold(lock)
                self.assertRaisesRegex(coord.LockLost, "staleToken", write, self.client)
                self.assertFalse(lock.held)
            self.assertEqual([(item.key, item.text) for item in self.other.list("k")], [("k", "0")])

    def test_each_exclusive_hold_implies_its_guard(self):
        def work(grant):
            self.client.put("k", "1")
            self.assertEqual(guards[-1], grant.guard)
            done.append(grant)
        guards, done = self.sent_guards(), []
        for hold in self.lock("l"), self.lock("a", "b"), self.client.campaign("e", "", ttl=LONG):
            with hold as grant:
                work(grant)
        (lock := self.lock("l"))(lambda: work(lock._own()))()
        self.client.lead("e", "", work, ttl=LONG)
        self.client.run_once("j", work, id="1", ttl=LONG)
        with self.client.join("g", "", shards=1, work=work, ttl=LONG):
            eventually("all have written", lambda: len(done) == 7)
        self.client.put("k", "2")
        self.assertIsNone(guards[-1])

    def test_break_of_any_of_several_names_refuses_the_write(self):
        with self.assertRaisesRegex(coord.LockLost, "staleToken"), self.lock("a", "b"):
            self.server.break_lock("b")
            self.client.put("k", "1")
        self.assertEqual(self.value(), "0")

    def test_innermost_exclusive_hold_guards_until_its_release(self):
        guards = self.sent_guards()
        with self.lock("outer") as outer:
            with self.lock("inner") as inner, self.lock("s", shared=True), self.lock("p", permits=2), \
                    self.client.lease(LONG):
                self.client.put("k", "")
                self.client.put("k", "", guard=outer)
                self.client.put("k", "", guard=UNGUARDED)
                inner.release()
                self.client.put("k", "")
            self.client.put("k", "")
        self.assertEqual(guards, [inner.guard, outer.guard, None, outer.guard, outer.guard])

    def test_write_fails_unsent_after_an_outer_loss(self):
        with self.assertRaisesRegex(coord.LockLost, "outer"), self.lock("outer") as outer, self.lock("inner") as inner:
            self.lose(outer)
            guards = self.sent_guards()
            self.assertRaisesRegex(coord.LockLost, "'outer' was lost.*staleToken", self.client.put, "k", "1")
            self.client.put("k", "2", guard=inner)
        self.assertEqual((guards[:], self.value()), ([inner.guard], "2"))

    def test_write_in_finally_fails_after_a_loss_unless_it_opts_out(self):
        with self.assertRaises(coord.LockLost), self.lock("l") as lock:
            try:
                self.lose(lock)
            finally:
                self.client.put("report", "lost", guard=UNGUARDED)
                self.client.put("k", "1")
        self.assertEqual((self.value(), self.other.get("report").text), ("0", "lost"))

    def test_other_calls_clients_and_threads_are_untouched(self):
        with self.assertRaises(coord.LockLost), self.lock("l") as lock:
            self.lose(lock)
            self.client.lease_renew(lease := self.client.lease_grant(LONG))
            self.client.lease_revoke(lease)
            self.assertTrue(self.client.txn([txn.exists("k")], [txn.nested(then=[txn.get("k")])]))
            with self.client.lease(LONG), self.lock("next", client=self.other):
                self.other.increment("k")
            self.pool.submit(self.client.increment, "k").result()
            self.client.increment("k", guard=UNGUARDED)
        self.assertEqual(self.value(), "3")

    def test_copy_of_the_context_has_the_guard_until_the_work_ends_but_nests_nothing(self):
        def other_work():
            with self.lock("inner") as inner:
                self.assertTrue(inner.held)
        with self.assertRaises(coord.LockLost), self.lock("l") as lock:
            context = contextvars.copy_context()
            self.break_hold(lock)
            self.assertRaises(coord.LockLost, self.pool.submit(context.run, self.client.increment, "k").result)
            self.pool.submit(context.run, other_work).result()
        self.assertEqual(context.run(self.client.increment, "k"), 1)

    def test_hold_that_opts_out_leaves_the_outer_guard(self):
        def work(_):
            self.client.put("k", "")
        guards = self.sent_guards()
        with self.lock("outer") as outer:
            for hold in self.lock("l", guard=UNGUARDED), self.client.campaign("e", "", guard=UNGUARDED):
                with hold as grant:
                    work(grant)
            self.client.lead("e", "", work, guard=UNGUARDED)
            self.client.run_once("j", work, id="1", guard=UNGUARDED)
            with self.client.join("g", "", shards=1, work=work, guard=UNGUARDED):
                eventually("all have written", lambda: len(guards) == 5)
            self.assertRaises(TypeError, self.lock, "l", guard=outer)
        self.assertEqual(guards, [outer.guard] * 5)

    def test_acquire_guards_its_thread_until_any_thread_releases(self):
        guards, grant = self.sent_guards(), self.lock("l").acquire()
        self.assertRaises(coord.LockBusy, self.lock("l", wait=0).acquire)
        self.client.put("k", "1")
        self.pool.submit(self.client.put, "k", "2").result()
        self.break_hold(grant)
        self.assertRaises(coord.LockLost, self.client.put, "k", "3")
        self.assertRaises(coord.LockLost, self.pool.submit(grant.release).result)
        self.client.put("k", "4")
        self.assertEqual(guards, [grant.guard, None, grant.guard, None])

    def test_lost_grant_that_is_never_released_guards_until_its_name_is_asked_for_or_it_is_dropped(self):
        lock, guards = self.lock("l"), self.sent_guards()
        self.break_hold(lock.acquire())
        again = lock.acquire()
        self.client.put("k", "1")
        again.release()
        self.client.put("k", "2")
        self.assertEqual(guards, [again.guard, None])

        self.lose(lock.acquire())
        self.pool.submit(lock.acquire).result()  # a successor in the same process
        self.assertRaises(coord.LockLost, self.client.put, "k", "3")
        self.assertRaises(coord.LockBusy, lock.acquire, wait=0)
        self.assertRaises(coord.LockLost, self.client.put, "k", "3")
        self.server.break_lock("l")
        lock.acquire().release()
        self.client.put("k", "4")

        grant = self.lock("dropped").acquire()
        self.break_hold(grant)
        with contextlib.suppress(coord.LockLost):
            self.client.put("k", "5")
        self.assertEqual(self.value(), "4")
        del grant
        gc.collect()
        self.client.put("k", "6")

    def test_grant_that_is_dropped_while_it_is_held_keeps_guarding(self):
        self.lock("l").acquire()
        gc.collect()
        self.server.break_lock("l")
        self.assertRaises(coord.LockLost, self.client.put, "k", "1")

    def test_release_waits_for_a_write_of_another_thread_but_not_after_a_loss(self):
        for lost in False, True:
            with self.held_back_writes() as (arrived, go_on):
                grant = self.lock("l").acquire()
                write = self.pool.submit(contextvars.copy_context().run, self.client.increment, "k")
                self.assertTrue(arrived.wait(SOON))
                release = self.pool.submit(grant.release)
                self.assertRaises(TimeoutError, release.result, 0.3)
                if lost:
                    self.lose(grant)
                    self.assertRaises(coord.LockLost, release.result, SOON)
                go_on.set()
                self.assertEqual([type(each.exception(SOON)) for each in (write, release)],
                                 [coord.LockLost if lost else type(None)] * 2)
        self.assertEqual(self.value(), "1")

    def test_block_that_ends_in_another_context_is_warned_of_once(self):
        """FastAPI runs each step of a plain dependency in a new copy of the context."""
        coord._scopes.warn_of_split_block.cache_clear()
        self.handle_logs(lambda record: self.grants.put(record.getMessage()))
        for _ in range(2):
            with self.lock("l"):
                self.assertTrue(self.grants.empty())
        for lock in self.lock("l"), self.lock("l"):
            contextvars.copy_context().run(lock.__enter__)
            contextvars.copy_context().run(lock.__exit__, None, None, None)
        self.assertIn("pass guard=", self.grants.get_nowait())
        self.assertTrue(self.grants.empty())

    def test_shared_locks_and_decorated_generators_imply_none(self):
        @self.lock("generator")
        def items():
            yield self.client.put("k", "")
        guards, generator = self.sent_guards(), items()
        next(generator)
        with self.lock("s", shared=True), self.lock("p", permits=2, take=2):
            self.client.put("k", "")
        generator.close()
        self.assertEqual(guards, [None, None])

    def test_forked_child_writes_freely(self):
        self.assertEqual(self.run_program("""
with coord.Client() as client, client.lock("l", ttl=60):
    if (child := os.fork()) == 0:
        print(client.increment("k"), flush=True)
        os._exit(0)
    os.waitpid(child, 0)"""), "1\n")

    def test_last_save_at_a_hand_over_applies(self):
        def work(shard):
            self.idle(shard)
            self.client.put("k", "saved")
        guards = self.sent_guards()
        with self.client.join("g", "", shards=1, work=work, ttl=LONG):
            shard = self.started()
        self.assertEqual((guards[:], self.value()), ([shard.guard], "saved"))

    def test_error_handlers_can_write(self):
        def work(grant):
            self.lose(grant)
            raise ValueError

        def report(*_):
            self.client.increment("k")
            until.set()
        self.client.lead("e", "", work, on_error=report, until=(until := threading.Event()), ttl=LONG)
        until = threading.Event()
        with self.client.join("g", "", shards=1, work=work, on_error=report, until=until, ttl=LONG) as worker:
            worker.wait()
        self.assertGreaterEqual(int(self.value()), 2)

    def test_guard_that_would_have_no_effect_is_refused_unsent(self):
        guards = self.sent_guards()
        for empty in "", b"":
            self.assertRaisesRegex(coord.Error, "invalidArgument", self.client.put, "k", "", guard=empty)
        with self.client.lease(LONG) as lease:
            for other in False, lease:
                self.assertRaises(TypeError, self.client.put, "k", "", guard=other)
        self.assertRaises(TypeError, txn.put, "k", "", guard="lock:l:1")
        self.assertEqual(guards, [])

    def test_guarded_write_stays_on_the_callers_thread(self):
        self.enterContext(mock.patch.multiple("coord._lines", **python_lines_test.HURRIED))
        with self.lock("l") as lock:
            python_lines_test.get_line(self.client)
            guards = self.sent_guards()
            with python_lines_test.blocked_thread(self.client):
                self.client.put("k", "1")
        self.assertEqual(guards, [lock.guard])

    @slow
    def test_greenlet_has_the_guard_only_with_a_copy_of_the_context(self):
        if not importlib.util.find_spec("gevent"):
            skip("needs gevent")
        self.assertEqual(self.run_program("""
from gevent import monkey; monkey.patch_all()
import contextlib, contextvars, gevent
def write():
    try:
        return client.increment("k")
    except coord.LockLost:
        return "refused"
def work():
    with contextlib.suppress(coord.LockLost), client.lock("l", ttl=2) as outer, client.lock("inner", ttl=60) as inner:
        client._engines.submit(lambda core: core.lose(outer._hold, coord.Error("lockNotHeld", "")))
        print(inner.lost.wait(15), write(), gevent.spawn(contextvars.copy_context().run, write).get(),
              gevent.spawn(write).get())
with coord.Client() as client:
    gevent.spawn(work).get()"""), "True refused refused 1\n")


class AsyncGuards(Test):
    def test_each_exclusive_hold_guards_the_writes_of_its_task(self):
        async def test(client):
            async def work(grant):
                guards.clear()
                for write in WRITES:
                    await write(client)
                async with asyncio.timeout(LONG):
                    await client.put("k", "0")
                self.assertEqual(set(guards), {grant.guard})
                done.set()
            done = asyncio.Event()
            async with client.join("g", "", shards=1, work=work, ttl=LONG):
                await done.wait()
            async with self.lock("l", client=client) as lock:
                await work(lock)
                await client.lead("e", "", work, ttl=LONG)
                await client.run_once("j", work, id="1", ttl=LONG)
                await (inner := self.lock("inner", client=client))(lambda: work(inner._own()))()
        guards = self.sent_guards()
        self.run_async(test)

    def test_new_task_has_the_guard_and_writes_freely_after_the_block(self):
        async def test(client):
            async def write(after):
                await after
                await client.increment("k")
            for lost in False, True:
                with contextlib.suppress(coord.LockLost):
                    async with self.lock("l", client=client) as lock:
                        await asyncio.gather(write(asyncio.sleep(0)))
                        pool = asyncio.create_task(write(ended := asyncio.Future()))
                        if lost:
                            self.break_hold(lock)
                            await asyncio.gather(write(asyncio.sleep(0)))
                ended.set_result(None)
                await pool
                self.assertEqual(guards, [lock.guard] * (1 + lost) + [None])
                guards.clear()
        guards = self.sent_guards()
        self.run_async(test)
        self.assertEqual(self.value(), "4")

    def test_acquire_guards_its_caller_also_through_wait_for(self):
        async def test(client):
            lock = self.lock("l", client=client)
            grant = await asyncio.wait_for(lock.acquire(), LONG)
            await client.put("k", "1")
            await lock.release()
            await client.put("k", "2")
            self.assertEqual(guards, [grant.guard, None])
        guards = self.sent_guards()
        self.run_async(test)

    def test_each_release_waits_for_the_writes_that_the_work_has_not_awaited(self):
        async def test(client):
            async def work(_):
                writes.extend(asyncio.create_task(client.increment("k")) for _ in range(50))
                await asyncio.sleep(0)
                asyncio.get_running_loop().call_later(0.3, go_on.set)
                started.set()

            async def join():
                async with client.join("g", "", shards=1, work=work, ttl=LONG):
                    await started.wait()
            for hold in (lambda: self.lock("l", client=client)(work)(None), join,
                         lambda: client.lead("e", "", work, ttl=LONG),
                         lambda: client.run_once("j", work, id="1", ttl=LONG)):
                writes, started = [], asyncio.Event()
                with self.held_back_writes() as (_, go_on):
                    await hold()
                    await asyncio.gather(*writes)
        guards = self.sent_guards()
        self.run_async(test)
        self.assertEqual((None in guards, self.value()), (False, "200"))

    def test_task_with_a_lock_of_its_own_writes_after_the_loss_of_an_inherited_one(self):
        async def test(client):
            async def request():
                async with self.lock("own", client=client):
                    self.lose(outer)
                    await client.put("k", "1")
            outer = await self.lock("outer", client=client).acquire()
            await asyncio.create_task(request())
            await self.lock("second", client=client).acquire()
            with self.assertRaises(coord.LockLost):
                await client.put("k", "2")
        self.run_async(test)
        self.assertEqual(self.value(), "1")

    def test_writes_are_coroutine_functions(self):
        """Wrappers for retries or tracing ask this, to decide whether they await the call."""
        for name in "put", "delete", "cas", "increment", "txn":
            self.assertTrue(inspect.iscoroutinefunction(getattr(coord.AsyncClient, name)), name)

    def test_write_in_finally_fails_after_a_loss_unless_it_opts_out(self):
        async def test(client):
            with self.assertRaises(coord.LockLost):
                async with self.lock("l", client=client) as lock:
                    try:
                        self.break_hold(lock)
                        await client.put("k", "1")
                    finally:
                        await client.put("report", "lost", guard=UNGUARDED)
                        await client.put("k", "2")
        self.enterContext(mock.patch("coord._async_client._CANCEL_AGAIN_AFTER", LONG))
        self.run_async(test)
        self.assertEqual((self.value(), self.other.get("report").text), ("0", "lost"))

    def test_refused_write_that_is_caught_does_not_swallow_the_cancellation(self):
        async def test(client):
            with self.assertRaises(coord.LockLost):
                async with self.lock("l", client=client) as lock:
                    with contextlib.suppress(coord.Error):
                        try:
                            self.lose(lock)
                            await asyncio.Future()
                        finally:
                            await client.put("k", "1")
                    await asyncio.sleep(SOON)
                    self.fail("the work has gone on")
            self.assertEqual(asyncio.current_task().cancelling(), 0)
        self.run_async(test)

    def test_last_save_applies_and_an_error_handler_is_unguarded(self):
        async def test(client):
            async def work(shard):
                if not guards:
                    raise ValueError
                try:
                    self.grants.put(shard)
                    await asyncio.Future()
                finally:
                    await client.put("k", "saved")
            worker = client.join("g", "", shards=1, work=work, on_error=lambda *_: client.put("report", ""), ttl=LONG)
            async with worker:
                shard = await asyncio.to_thread(self.started)
            self.assertEqual(guards, [None, shard.guard])
        guards = self.sent_guards()
        self.run_async(test)
        self.assertEqual(self.value(), "saved")


class Nesting(Test):
    def inner_holds(self):
        """Each calls the work with its grant and its signal to stop."""
        def lock(work):
            with self.lock("inner", delay=LONG) as grant:
                work(grant, grant.lost)

        def join(work):
            with self.client.join("inner", "", shards=1, work=lambda it: work(it, it.stop), ttl=LONG) as worker:
                worker.wait(2 * SOON)
        return [lock, join, lambda work: self.client.lead("inner", "", lambda it: work(it, it.stop), ttl=LONG),
                lambda work: self.client.run_once("job", lambda it: work(it, it.stop), id="1", ttl=LONG)]

    def test_outer_loss_stops_the_inner_work_whose_hold_is_released(self):
        def work(grant, stop):
            self.pool.submit(self.lose, outer)
            seen.append((stop.wait(SOON), grant.held))
        seen = []
        for inner in self.inner_holds():
            with self.assertRaises(coord.LockLost), self.lock("outer", permits=2) as outer:
                self.assertRaisesRegex(coord.LockLost, "'outer' was lost", inner, work)
                self.assertRaisesRegex(coord.LockLost, "'outer' was lost", inner, seen.append)
        self.assertEqual((seen, self.other.claims("inner")), ([(True, False)] * 4, coord.Claims([], [], [])))
        self.assertEqual([run.outcome for run in self.other.job_show("job").runs], ["failed"])

    def test_leader_and_shard_start_again_after_a_loss_within_a_nested_hold(self):
        def work(grant):
            def inner_work(_, stop):
                self.lose(grant)
                seen.append(stop.is_set())
            if inner := next(holds, None):
                inner(inner_work)
            else:
                self.go_on.set()
        holds, seen = iter(self.inner_holds()), []
        self.client.lead("e", "", work, ttl=LONG)
        self.go_on.clear()
        holds = iter(self.inner_holds())
        with self.client.join("g", "", shards=1, work=work, ttl=LONG):
            self.assertTrue(self.go_on.wait(LONG))
        self.assertEqual(seen, [True] * 8)

    def test_outer_loss_ends_the_wait_for_an_inner_hold(self):
        def lose(name):
            eventually("it waits", lambda: self.other.claims(name).waiters)
            self.lose(outer)
        for name, inner in zip(["inner", "job"], self.inner_holds()[::3]):
            self.lock(name, client=self.other).acquire()
            with self.assertRaises(coord.LockLost), self.lock("outer") as outer:
                self.pool.submit(lose, name)
                self.assertRaisesRegex(coord.LockLost, "'outer' was lost", inner, self.fail)
            eventually("it has left the queue", lambda: not self.other.claims(name).waiters)

    def test_inner_loss_and_a_released_or_replaced_outer_hold_stop_nothing(self):
        with self.lock("outer") as outer:
            with self.assertRaises(coord.LockLost), self.lock("inner") as inner:
                self.lose(inner)
                with self.lock("inner") as again:
                    self.assertTrue(again.held)
                self.lock("acquired").acquire().release()
            self.client.put("k", "1")
            with self.lock("next") as following:
                outer.release()
                self.assertTrue(following.held and self.client.put("k", "2"))

    def test_blocks_that_overlap_keep_no_ended_hold_alive(self):
        stacks = [self.enterContext(contextlib.ExitStack()) for _ in range(2)]
        holds = []
        for number in range(6):
            holds.append(weakref.ref(stacks[number % 2].enter_context(self.lock(f"l{number}"))._hold))
            stacks[1 - number % 2].close()
        eventually("the first is collected", lambda: (gc.collect(), holds[0]() is None)[1], SOON)


class LettingGo(Test):
    """After a break or a kill, the next holder waits until the work has ended, and no longer."""

    def request(self, method, path, **query):
        request = coord._http.Request(method, path, query)
        return self.other._engines.submit(lambda core: core.read(request)).wait().json

    def is_stopping(self, path, name):
        try:
            if path == "elections/":  # one without a candidate is not shown
                return bool(self.other.campaign(name, "", wait=0).acquire().release())
            shown = self.request("GET", path, name=name)
        except coord.Error as error:
            self.assertIn(error.code, ("lockBusy", "lockNotFound"))
            return error.code == "lockBusy"
        return any(each["stopping"] for each in shown.get("shards", shown.get("delayed", [])))

    def check(self, path, name, holding):
        """`holding` calls the work in a hold. Only letting go can end the wait, which would last for the TTL."""
        def work(grant):
            if seen:
                return
            shard = {"shard": 0} if path == "groups/" else {}
            if how == "kill":
                self.request("DELETE", f"sessions/{grant._hold.session.id}", kill=True)
            else:
                self.request("DELETE", path, **{"name": name, "token": grant.token, "break": True}, **shard)
            self.assertRaises(coord.LockLost, self.client.put, "k", "1")
            time.sleep(0.3)  # for a release that comes too early
            seen.append(self.is_stopping(path, name))
        for how in "break", "kill":
            with self.subTest(how):
                seen = []
                with contextlib.suppress(coord.LockLost):
                    holding(work, lambda: seen)
                self.assertEqual(seen, [True])
                eventually("it has let go", lambda: not self.is_stopping(path, name), SOON)

    def test_lock_with_a_session_of_its_own_or_a_shared_one(self):
        def holding(work, _):
            others = [self.lock(f"{name}/{len(kept)}/{number}", guard=UNGUARDED).acquire() for number in range(count)]
            kept.extend(others)
            with self.lock(name) as lock:
                self.assertEqual(len(lock._hold.session.claims) > 1, count > 0)
                work(lock)
        kept = []
        for name, count in ("alone", 0), ("shared", 4):
            self.check("locks/", name, holding)

    def test_leader_job_and_shard(self):
        def join(work, is_done):
            with self.client.join("g", "", shards=1, work=work, ttl=LONG):
                eventually("the work has ended", is_done)
                eventually("it has let go", lambda: not self.is_stopping("groups/", "g"), SOON)
        self.check("elections/", "e", lambda work, _: self.client.lead("e", "", work, ttl=LONG))
        self.check("locks/", "j", lambda work, _: self.client.run_once("j", work, id="1", ttl=LONG))
        self.check("groups/", "g", join)

    def test_killed_hold_with_a_delay_lets_go_and_keeps_the_delay(self):
        with self.assertRaises(coord.LockLost), self.client.lock("l", ttl=20, delay=LONG) as lock:
            self.request("DELETE", f"sessions/{lock._hold.session.id}", kill=True)
            self.assertTrue(lock.lost.wait(LONG))
        eventually("it has let go", lambda: not self.is_stopping("locks/", "l"), 8)
        self.assertEqual(len(self.other.claims("l").delayed), 1)

    def test_server_skips_the_wait_only_without_a_delay(self):
        def waits(name):
            return self.request("GET", "groups/", name=name)["shards"][0]["delay_ms"] > 0
        for delay in 0, LONG:
            self.lock(f"l{delay}", delay=delay).acquire()
            self.server.break_lock(f"l{delay}")
            self.assertEqual(len(self.other.claims(f"l{delay}").delayed), bool(delay))
            with self.other.join(f"g{delay}", "", shards=1, delay=delay, ttl=LONG,
                                 work=lambda shard: (self.grants.put(shard), self.go_on.wait(LONG))):
                self.started()
                self.server.break_shard(f"g{delay}", 0)
                self.assertEqual(waits(f"g{delay}"), bool(delay))
                self.go_on.set()
            self.go_on.clear()
            self.grants.queue.clear()


class AsyncNesting(Test):
    def check(self, inner_work):
        """Only a cancellation ends the outer work, which catches each failure of the inner hold."""
        async def test(client):
            async def lock(work):
                async with self.lock("inner", client=client) as grant:
                    await work(grant)

            async def join(work):
                async with client.join("inner", "", shards=1, work=work, ttl=LONG) as worker:
                    await worker.wait()

            async def work(outer):
                if ended.is_set():
                    return
                try:
                    with contextlib.suppress(Exception):
                        await inner(lambda grant: inner_work(client, outer, grant))
                    went_on.append(outer)
                    await asyncio.sleep(SOON)
                finally:
                    ended.set()
            for inner in (lock, join, lambda work: client.lead("inner", "", work, ttl=LONG),
                          lambda work: client.run_once("job", work, id="1", ttl=LONG)):
                ended = asyncio.Event()
                await client.lead("e", "", work, ttl=LONG)
                ended = asyncio.Event()
                async with client.join("g", "", shards=1, work=work, ttl=LONG):
                    await ended.wait()
                ended = asyncio.Event()
                with self.assertRaisesRegex(coord.LockLost, "outer"):
                    async with self.lock("outer", client=client) as outer:
                        await work(outer)
                self.assertEqual((went_on, asyncio.current_task().cancelling()), ([], 0))
        went_on = []
        self.handle_logs(lambda _: None)
        self.run_async(test)

    def test_outer_loss_cancels_the_work(self):
        async def work(_, outer, inner):
            self.lose(outer)
            self.grants.put(inner.held)
            await asyncio.Future()
        self.check(work)
        self.assertEqual(set(self.grants.queue), {False})

    def test_both_are_lost_at_once(self):
        async def work(_, outer, inner):
            for grant in inner, outer:
                self.lose(grant)
            await asyncio.Future()
        self.check(work)

    def test_failure_of_the_inner_work_does_not_replace_the_cancellation(self):
        async def work(client, outer, _):
            self.lose(outer)
            try:
                await asyncio.Future()
            finally:
                await client.put("k", "1")
        self.check(work)
        self.assertEqual(self.value(), "0")

    def test_inner_work_that_swallows_the_cancellation_does_not_hide_it(self):
        async def work(_, outer, inner):
            self.lose(outer)
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.Future()
        self.check(work)

    def test_inner_loop_that_fails_before_its_start_raises_its_own_error(self):
        async def test(client):
            async with self.lock("outer", client=client):
                with self.assertRaisesRegex(coord.Error, "emptyKey"):
                    await client.lead("", "", self.fail, ttl=LONG)
                await client.put("k", "1")
        self.run_async(test)

    def test_loss_that_a_nested_block_finds_first_ends_the_outer_block(self):
        async def test(client):
            with self.assertRaisesRegex(coord.LockLost, "outer"):
                async with self.lock("outer", client=client) as outer:
                    self.lose(outer)
                    async with self.lock("inner", client=client):
                        self.fail("it has begun")
            await asyncio.sleep(0)  # no cancellation is left over
        self.run_async(test)


class Threads(Test):
    def linger(self, grant):
        """A call that ends only after its hold has turned false, and the test lets it."""
        self.grants.put(grant)
        eventually("it is no longer held", lambda: not grant.held)
        self.go_on.wait(LONG)
        self.other.increment("k", guard=grant)

    def assert_released_after_the_call(self, name):
        self.assertRaises(coord.LockBusy, self.other.lock(name, wait=0.3).acquire)
        self.go_on.set()
        with self.other.lock(name, wait=SOON):
            self.assertEqual(self.value(), "1")

    async def interrupt(self, call):
        """Times out while the call runs."""
        async def expire():
            await asyncio.to_thread(self.started)
            timeout.reschedule(0)
        with self.assertRaises(TimeoutError):
            async with asyncio.timeout(None) as timeout:
                expiring = asyncio.create_task(expire())
                await call
        await expiring

    async def block(self, client, name="l"):
        async with self.lock(name, client=client) as lock:
            await asyncio.to_thread(self.linger, lock)

    def test_timeout_is_punctual_and_the_release_waits_for_the_thread(self):
        async def test(client):
            await self.interrupt(self.block(client))
            self.assert_released_after_the_call("l")  # with the event loop blocked
        self.run_async(test)

    def test_release_waits_although_the_grant_is_collected(self):
        def call():
            self.grants.put(None)
            self.go_on.wait(LONG)
            self.other.increment("k")

        async def block(client):
            async with self.lock("l", client=client):
                await asyncio.to_thread(call)

        async def test(client):
            await self.interrupt(block(client))
            await asyncio.sleep(0)  # the loop drops the cancellation, with its frames
            gc.collect()
            self.assert_released_after_the_call("l")
        self.run_async(test)

    def test_thread_keeps_the_guard_for_as_long_as_the_release_waits_for_it(self):
        def call(client, loop, grant):
            self.lose(grant)
            eventually("the work has ended", lambda: not hold_in_scope(grant))
            outcomes.put(asyncio.run_coroutine_threadsafe(client.put("k", "late"), loop).exception(SOON))

        def hold_in_scope(grant):
            return any(each.in_scope for each in vars(grant).values() if isinstance(each, coord._holds.Hold))

        async def test(client):
            async def work(grant):
                await asyncio.to_thread(call, client, asyncio.get_running_loop(), grant)
            with self.assertRaises(coord.LockLost):
                async with self.lock("l", client=client) as lock:
                    await work(lock)
            await client.put("after", "the block")
            self.assertIsInstance(await asyncio.to_thread(outcomes.get, timeout=SOON), coord.LockLost)
            with self.assertRaises(coord.LockLost):
                await client.run_once("j", work, id="a", ttl=10 * LONG)
            self.assertIsInstance(outcomes.get(timeout=SOON), coord.LockLost)
        outcomes = queue.Queue()
        self.run_async(test)
        self.assertEqual(self.value(), "0")

    def test_exception_beside_a_call_of_another_task(self):
        async def test(client):
            async def fail():
                await asyncio.to_thread(self.started)
                raise ValueError
            with self.assertRaises(ValueError):
                async with self.lock("l", client=client) as lock:
                    await asyncio.gather(asyncio.to_thread(self.linger, lock), fail())
            self.assert_released_after_the_call("l")
        self.run_async(test)

    def test_timeout_that_the_block_catches(self):
        async def test(client):
            async with self.lock("l", client=client) as lock:
                await self.interrupt(asyncio.get_running_loop().run_in_executor(self.pool, self.linger, lock))
            self.assert_released_after_the_call("l")
        self.run_async(test)

    def test_call_that_is_left_running_on_purpose_or_begins_later_delays_nothing(self):
        async def test(client):
            async with self.lock("left", client=client):
                calls = [asyncio.get_running_loop().run_in_executor(None, self.go_on.wait, LONG)]
            self.assertEqual(self.holders("left"), [])
            await self.interrupt(self.block(client))
            calls.append(asyncio.get_running_loop().run_in_executor(None, ended.wait, LONG))
            self.assert_released_after_the_call("l")
            ended.set()
        self.addCleanup((ended := threading.Event()).set)
        self.run_async(test)

    def test_closed_client_renews_until_the_thread_has_ended(self):
        async def test(client):
            kept = await self.lock("kept", client=client).acquire()
            await self.interrupt(self.block(client))
            await client.close()
            self.assertFalse(kept.held)
            self.assert_released_after_the_call("l")
            self.assertEqual(self.holders("kept"), [kept.token])
        self.run_async(test)

    def test_job_outlasts_the_thread_of_a_lock_within_it(self):
        async def test(client):
            async def work(_):
                await self.interrupt(self.block(client))
                raise ValueError
            job = asyncio.create_task(client.run_once("job", work, id="1", ttl=LONG))
            await asyncio.to_thread(eventually, "the lock is held", lambda: self.holders("l"))
            await asyncio.to_thread(self.assert_released_after_the_call, "job")
            with self.assertRaises(ValueError):
                await job
            await asyncio.to_thread(eventually, "the lock is released", lambda: not self.holders("l"))
        self.run_async(test)

    def test_job_outlasts_its_own_thread_that_follows_a_lock(self):
        async def test(client):
            async def work(run):
                async with self.lock("l", client=client):
                    await asyncio.to_thread(time.sleep, 0)
                await asyncio.to_thread(self.linger, run)
            job = asyncio.create_task(client.run_once("job", work, id="1", ttl=LONG))
            await asyncio.to_thread(self.started)
            job.cancel()
            await asyncio.to_thread(self.assert_released_after_the_call, "job")
            await asyncio.wait([job])
        self.run_async(test)

    def test_block_that_starts_its_successor_keeps_no_ended_task_alive(self):
        async def test(client):
            async def step():
                async with self.lock("l", client=client):
                    tasks.append(weakref.ref(asyncio.current_task()))
                    if len(tasks) < 150:  # the event loop keeps up to 100 cancelled timers, with their contexts
                        latest[:] = [asyncio.create_task(step())]
                    else:
                        gc.collect()
                        kept.set_result(tasks[0]())
            tasks, kept, latest = [], asyncio.Future(), [asyncio.create_task(step())]
            self.assertIsNone(await kept)
            await latest[0]
        self.run_async(test)

    def test_thread_that_delays_a_release_is_logged(self):
        async def test(client):
            await self.interrupt(self.block(client))
            self.assertIn("'l' is not released yet", self.started())
            self.go_on.set()
        self.enterContext(mock.patch("coord._async_client._CALLS_PATIENCE", 0.01))
        self.handle_logs(lambda record: self.grants.put(record.getMessage()))
        self.run_async(test)


if __name__ == "__main__":
    unittest.main()
