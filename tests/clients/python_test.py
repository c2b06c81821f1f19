"""The Python package against one member: keys, transactions, watches, locks and elections."""

import asyncio
import contextlib
import gc
import os
import pickle
import signal
import subprocess
import sys
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from harness import ENVIRONMENT, ROOT, STEADY, Cluster, eventually, free_port, slow, timing
from proxy import Proxy

PACKAGE = str(ROOT / "client/python")
sys.path.insert(0, PACKAGE)

import coord  # noqa: E402
from coord import txn  # noqa: E402

AWKWARD = ["..", "a/../b", "./.", "/lead", "a//b/", "a b+c%41?x=1&y#z", "naïve ☃", "a:b:7", "\0\n", "\udcff\udcfe"]


def setUpModule():
    global cluster, member
    os.environ.clear()
    os.environ.update(ENVIRONMENT, COORDCTL_TIMEOUT="20s")
    cluster = unittest.enterModuleContext(Cluster(1, [*STEADY, "--advertise-client", f"127.0.0.1:{free_port()}"]))
    member = cluster.members[0]


def show(path):
    return member.request("GET", f"/v1/{path}").json()


def waiters(name):
    return show(f"locks/{name}").get("waiters")


def break_lock(name):
    cluster.coordctl("lock", "--break", name)


class Test(unittest.TestCase):
    def setUp(self):
        self.client = self.enterContext(coord.Client(member.address, timeout=20))
        self.client.delete("", prefix=True, all=True)

    def behind_proxy(self, **options):
        proxy = self.enterContext(contextlib.closing(Proxy(member)))
        return proxy, self.enterContext(coord.Client(proxy.address, **options))

    @contextlib.contextmanager
    def fails(self, code, outcome="notApplied", kind=coord.Error):
        with self.assertRaises(kind) as caught:
            yield caught
        self.assertEqual((caught.exception.code, caught.exception.outcome), (code, outcome), caught.exception)

    def program(self, text):
        process = subprocess.Popen([sys.executable, "-B", "-c", f"import coord, os, sys, time\n{text}"], text=True,
                                   stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                   env={**os.environ, "PYTHONPATH": PACKAGE, "COORDCTL_ENDPOINTS": member.address})
        self.enterContext(process)
        self.addCleanup(process.kill)
        return process


class Keys(Test):
    def test_put_get_delete(self):
        self.assertIsNone(self.client.get("k"))
        first = self.client.put("k", "é")
        second = self.client.put("k", b"", previous=True)
        self.assertEqual([item.text for item in second.previous], ["é"])
        self.assertEqual(self.client.get("k"), coord.Item("k", b"", first.revision, second.revision, 2, 0))
        self.assertEqual(self.client.get("k", revision=first.revision).text, "é")
        self.assertEqual([self.client.delete("k").deleted for _ in range(2)], [1, 0])

    def test_empty_prefix_is_deleted_only_with_all(self):
        self.client.put("k", "v")
        everything = txn.delete("", prefix=True)
        for delete in (lambda: self.client.delete("", prefix=True), lambda: self.client.txn(then=[everything]),
                       lambda: self.client.txn(otherwise=[txn.nested(then=[everything])])):
            with self.fails("invalidArgument"):
                delete()
        self.assertEqual(self.client.txn(then=[txn.delete("", prefix=True, all=True)]).results[0].deleted, 1)

    def test_increment_keeps_the_expiry_and_cas_removes_it(self):
        self.assertEqual([self.client.increment("missing") for _ in range(2)], [1, 2])
        self.assertIsNone(self.client.get("missing").remaining)
        self.client.put("leased", "1", lease=(lease := self.client.lease_grant(600)))
        self.assertEqual((self.client.increment("leased"), self.client.get("leased").lease), (2, lease))
        self.client.put("timed", "1", ttl=600)
        self.assertEqual(self.client.increment("timed", 2), 3)
        self.assertGreater(self.client.get("timed").remaining, 500)
        self.assertTrue(self.client.cas("timed", "3", "4") and self.client.txn(then=[txn.increment("leased")]))
        self.assertEqual((self.client.get("timed").remaining, self.client.get("leased").lease), (None, lease))

    def test_window_of_a_rate_limit_ends_although_a_plain_increment_refunds(self):
        self.assertEqual([self.client.increment("rate", ttl=6), self.client.increment("rate", -1)], [1, 0])
        eventually("the window ends", lambda: not self.client.get("rate"))
        with self.fails("keyNotFound"):
            self.client.increment("rate", -1, keep_lease=True)

    def test_any_bytes_are_keys_values_and_names(self):
        value = bytes(range(256))
        for key in AWKWARD:
            with self.subTest(ascii(key)), self.client.lock(key) as lock, self.client.watch(key) as watch:
                self.client.put(key, value, guard=lock)
                self.assertTrue(self.client.cas(key, value, key))
                item = self.client.get(key.encode(errors="surrogateescape"))
                self.assertEqual((item.key, item.value), (key, key.encode(errors="surrogateescape")))
                self.assertEqual(next(watch).key, key)
        self.assertCountEqual([item.key for item in self.client.list() if not item.key.startswith("_coord/")], AWKWARD)

    def test_list_reads_all_pages_or_continues_at_one_revision(self):
        for number in range(7):
            self.client.put(f"big/{number}", b"x" * 900_000)
        self.assertEqual(len(self.client.list("big/")), 7)
        first = self.client.list("big/", limit=5)
        self.client.delete("big/6")
        rest = self.client.list("big/", limit=5, cursor=first.cursor)
        self.assertEqual([item.key for item in [*first, *rest]], [f"big/{number}" for number in range(7)])
        self.assertEqual((len(first), rest.cursor, self.client.count("big/")), (5, None, 6))
        self.assertEqual([(item.key, item.value) for item in self.client.list(start="big/2", end="big/3",
                                                                              keys_only=True)], [("big/2", b"")])

    def test_list_sorts_and_filters(self):
        revisions = [self.client.put(f"s/{key}", "").revision for key in "bca"]
        page = self.client.list("s/", sort="mod_revision", descending=True, min_mod_revision=revisions[1])
        self.assertEqual([item.key for item in page], ["s/a", "s/c"])

    def test_compare_and_swap(self):
        self.assertEqual([bool(self.client.cas("k", None, "1")) for _ in range(2)], [True, False])
        item = self.client.get("k")
        self.assertEqual([bool(self.client.cas("k", item, "1")) for _ in range(2)], [True, False])

    def test_transaction(self):
        self.client.put("t/a", "1")
        when = [txn.value("t/a") != "2", txn.version("t/a") >= 1, txn.count("t/") < 2, txn.absent("t/b")]
        then = [txn.increment("t/a", -3), txn.sequential("q/", "job"),
                txn.nested([txn.exists("t/c")], otherwise=[txn.put("t/b", "")])]
        done = self.client.txn(when, then)
        self.assertEqual((done.succeeded, done.results[0].number, done.results[2].succeeded), (True, -2, False))
        self.assertEqual(self.client.get(done.results[1].key).text, "job")
        again = self.client.txn(when, then, [txn.get("t/", prefix=True, limit=1), txn.delete("t/", prefix=True)])
        self.assertEqual((bool(again), again.results[0].items[0].text, again.results[0].more, again.results[1].deleted),
                         (False, "-2", True, 2))
        with self.assertRaises(TypeError):
            self.client.txn([1 < txn.version("t/a") < 5])

    @timing  # an attempt that times out leaves the outcome in doubt
    def test_refused_writes_are_not_applied(self):
        self.test_errors_have_a_code(outcome="notApplied")

    def test_errors_have_a_code(self, outcome=mock.ANY):
        self.client.put("word", "one")
        for code, call in [("notANumber", lambda: self.client.increment("word")),
                           ("emptyKey", lambda: self.client.put("", "v")),
                           ("keyTooLarge", lambda: self.client.put("k" * 5000, "v")),
                           ("valueTooLarge", lambda: self.client.put("k", b"v" * 20_000_000)),
                           ("invalidArgument", lambda: self.client.delete("", prefix=True)),
                           ("leaseNotFound", lambda: self.client.put("k", "v", lease=5))]:
            with self.subTest(code), self.fails(code, outcome) as caught:
                call()
        self.assertEqual(pickle.loads(pickle.dumps(caught.exception)).code, "leaseNotFound")
        for call in lambda: self.client.put("k", 5), lambda: self.client.put("k", "v", guard=self.client.lock("l")):
            self.assertRaises(TypeError, call)

    def test_write_applies_once_when_its_response_is_lost(self):
        proxy, client = self.behind_proxy()
        proxy.lose_response_to = b"POST /v1/txn"
        self.assertEqual((client.increment("n"), proxy.lose_response_to), (1, None))

    @timing
    def test_write_is_in_doubt_only_if_it_was_sent(self):
        proxy, client = self.behind_proxy(timeout=1)
        client.put("k", "v")
        proxy.silent = True
        for outcome in "unknown", "notApplied":
            with self.assertRaises(coord.Error) as caught:
                client.put("k", "v")
            self.assertEqual(caught.exception.outcome, outcome)

    def test_write_continues_after_its_session_was_killed(self):
        for session in show("sessions")["sessions"]:
            member.request("DELETE", f"/v1/sessions/{session['id']}")
        self.assertEqual(self.client.increment("n"), 1)

    def test_many_threads_share_a_client(self):
        with coord.Client(member.address, timeout=20, name="threads") as client, ThreadPoolExecutor(50) as pool:
            self.assertCountEqual(pool.map(client.increment, ["n"] * 300), range(1, 301))
        with self.fails("cancelled"):
            client.get("n")

    @timing  # close() waits for 2 s at most
    def test_closed_client_leaves_no_session(self):
        self.test_many_threads_share_a_client()
        self.assertNotIn("threads", [session["name"] for session in show("sessions")["sessions"]])


class Watches(Test):
    def test_continues_a_list_and_survives_lost_connections(self):
        proxy, client = self.behind_proxy()
        self.client.put("w/old", "1")
        page = client.list("w/")
        both = self.client.txn(then=[txn.put("w/a", "2"), txn.delete("w/old")]).revision
        watch = client.watch("w/", prefix=True, after=page.revision, previous=True)
        self.assertEqual((next(watch).key, watch.revision), ("w/a", both - 1))
        event = next(watch)
        self.assertEqual((event.deleted, event.previous.text, watch.revision), (True, "1", both))
        self.assertRaises(TimeoutError, watch.next, 0.05)
        proxy.silent = True
        self.client.put("w/b", "3")
        self.assertRaises(TimeoutError, watch.next, 0.05)
        proxy.silent = False
        self.assertEqual(watch.next(30).key, "w/b")

    def test_revision_never_passes_an_unread_event(self):
        first, *later = (self.client.put("unread", "v").revision for _ in range(5))
        watch = self.client.watch("unread", after=first)
        for revision in later:
            self.assertLess(watch.revision, revision)
            next(watch)
            self.assertGreaterEqual(watch.revision, revision)

    def test_ends_when_it_is_closed_or_compacted(self):
        watch = self.client.watch("k")
        threading.Timer(0.1, watch.close).start()
        self.assertEqual(list(watch), [])
        revisions = [self.client.put("k", "v").revision for _ in range(3)]
        cluster.coordctl("compact", str(revisions[-1]))
        with self.fails("compacted"):
            self.client.watch("k", after=revisions[0])
        watch = self.client.watch("k")
        threading.Timer(0.1, self.client.close).start()
        with self.fails("cancelled"):
            next(watch)

    def test_observer_follows_leaders_and_their_values(self):
        observer = self.client.observe("e")
        with self.client.campaign("e", "first") as leadership:
            self.client.proclaim(leadership, b"\xff")
            self.assertEqual(self.client.leader("e"), coord.Leader(b"\xff", leadership.token))
        self.assertIsNone(self.client.leader("e"))
        leaders = [coord.Leader(value, leadership.token) for value in (b"first", b"\xff")]
        self.assertEqual([observer.next(30) for _ in range(4)], [None, *leaders, None])


class Locks(Test):
    def assert_busy(self, *names, **options):
        with self.fails("lockBusy", kind=coord.LockBusy) as caught, self.client.lock(*names, **{"wait": 0, **options}):
            pass
        return caught.exception

    def test_threads_of_one_client_exclude_each_other(self):
        def count(_):
            with self.client.lock("l") as lock:
                item = self.client.get("n")
                self.client.put("n", str(int(item.text) + 1 if item else 1), guard=lock)
            self.assertFalse(lock.held or lock.lost.is_set())
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(count, range(40)))
        self.assertEqual(self.client.get("n").text, "40")

    @timing
    def test_wait_ends_and_names_the_holder(self):
        with coord.Client(member.address, name="the-holder") as other, other.lock("l"):
            for wait in 0, 1.2:
                self.assertIn("the-holder", self.assert_busy("l", wait=wait, ttl=4).message)
                eventually("it has left the queue", lambda: waiters("l") == [])

    def test_wait_that_ends_before_its_poll_is_busy(self):
        ask = coord._holds._ask

        async def ask_slowly(core, hold, session, until):
            token = await ask(core, hold, session, until)
            await asyncio.sleep(until - coord._tasks.now() + 0.01)
            return token
        with self.client.lock("late"), mock.patch("coord._holds._ask", ask_slowly):
            self.assert_busy("late", wait=2)

    def test_shared_permits_and_several_names(self):
        with self.client.lock("l", shared=True), self.client.lock("l", shared=True):
            self.assert_busy("l")
        with self.client.lock("l", permits=3, take=2), self.client.lock("l", permits=3):
            self.assert_busy("l", permits=3)
        with self.client.lock("b", "a") as lock:
            self.assert_busy("c", "a")
            self.client.put("k", "v", guard=lock)
        self.assertEqual(show("locks")["locks"], [])

    @slow
    def test_delay_follows_a_loss_but_no_release(self):
        proxy, client = self.behind_proxy()
        with client.lock("slow", delay=600):
            pass
        with self.fails("sessionExpired"), client.lock("slow", ttl=2, wait=0, delay=600) as lock:
            proxy.silent = True
            self.assertTrue(lock.lost.wait(30))  # without a look at `held`
            proxy.silent = False
        client.close()
        eventually("the delay runs", lambda: show("locks/slow")["delayed"])
        member.request("DELETE", f"/v1/locks/slow?break&token={lock.token}&skip_delay")

    def test_suspend_is_noticed_without_a_request(self):
        read = time.clock_gettime
        suspend = mock.patch("time.clock_gettime", lambda clock: read(clock) + 501 * (clock == time.CLOCK_BOOTTIME))
        for noticed in lambda: not lock.held, lambda: lock.lost.wait(30):
            with self.fails("sessionExpired", kind=coord.LockLost), self.client.lock("l", ttl=600) as lock:
                with suspend:
                    self.assertTrue(noticed())
                self.assertFalse(lock.held)
        eventually("the lock is given up", lambda: show("locks/l").get("code") == "lockNotFound")

    def test_leaving_the_block_reports_a_loss_that_nothing_else_has(self):
        with self.fails("lockNotHeld", kind=coord.LockLost), self.client.lock("l", ttl=600):
            break_lock("l")

    def test_refused_guard_reports_the_loss_at_once(self):
        with self.fails("staleToken", kind=coord.LockLost), self.client.lock("l", ttl=600) as lock:
            break_lock("l")
            with self.fails("staleToken", kind=coord.LockLost):
                self.client.put("k", "v", guard=lock)
            self.assertTrue(lock.lost.is_set() and not lock.held)

    def test_exception_of_the_block_passes_and_releases(self):
        with self.assertRaises(KeyError), self.client.lock("l"):
            raise KeyError
        self.assertEqual(show("locks/l")["code"], "lockNotFound")

    def test_lost_responses_to_lock_and_unlock_do_no_harm(self):
        proxy, client = self.behind_proxy()
        proxy.lose_response_to = b"POST /v1/locks"
        with client.lock("l", wait=0):
            self.assertIsNone(proxy.lose_response_to)
            proxy.lose_response_to = b"DELETE /v1/locks"
        self.assertEqual((proxy.lose_response_to, show("locks/l")["code"]), (None, "lockNotFound"))

    def test_waiter_queues_again_after_its_session_has_ended(self):
        def wait():
            with self.client.lock("l") as lock:
                return lock.held
        with ThreadPoolExecutor(1) as pool:
            with self.client.lock("l"):
                waiting = pool.submit(wait)
                session = eventually("it waits", lambda: waiters("l"))[0]["session"]
                member.request("DELETE", f"/v1/sessions/{session}")
                eventually("it waits again", lambda: waiters("l"))
            self.assertTrue(waiting.result())

    def test_closing_the_client_leaves_a_running_block_its_ttl(self):
        with self.fails("cancelled", kind=coord.LockLost), self.client.lock("l", ttl=600) as lock:
            self.client.close()
            self.assertTrue(lock.lost.is_set())
        self.assertEqual(show("locks/l")["holders"][0]["token"], lock.token)
        member.request("DELETE", f"/v1/sessions/{show('locks/l')['holders'][0]['session']}")

    def test_lock_that_was_entered_by_hand_lasts_as_long_as_its_handle(self):
        lock = self.client.lock("by hand").__enter__()
        gc.collect()
        self.assertTrue(lock.held)
        del lock
        gc.collect()
        eventually("it is released", lambda: not self.client.get("_coord/lock/by hand"))


class Processes(Test):
    @timing
    def test_ctrl_c_leaves_the_queue(self):
        with self.client.lock("l"):
            waiter = self.program("import signal; signal.signal(signal.SIGINT, signal.default_int_handler)\n"
                                  "with coord.Client().lock('l', ttl=600): pass")
            eventually("it waits", lambda: waiters("l"))
            waiter.send_signal(signal.SIGINT)
            self.assertTrue(waiter.communicate(timeout=30)[1].endswith("\nKeyboardInterrupt\n"))
            self.assertEqual(waiters("l"), [])

    def test_forked_child_has_its_own_sessions_and_none_of_the_locks(self):
        parent = self.program("""
import warnings; warnings.filterwarnings('ignore', '.*multi-threaded')  # Python 3.12 and newer
with coord.Client() as client, client.lock('l', ttl=60) as lock:
    client.increment('n')
    if os.fork() == 0:
        print(lock.held, client.increment('n', guard=lock), flush=True)
        sys.exit()
    os.wait()
    print(lock.held, client.increment('n', guard=lock))""")
        self.assertEqual(parent.communicate(timeout=30), ("False 2\nTrue 3\n", ""))

    def test_program_exits_within_a_block(self):
        program = self.program("""
def work():
    with coord.Client() as client, client.lock('exit', ttl=60):
        yield
running = work()
next(running)""")
        self.assertEqual((program.communicate(timeout=30), program.returncode), (("", ""), 0))

    def test_thread_connects_after_the_main_thread_has_ended(self):
        program = self.program(f"""
import threading
def work():
    threading.main_thread().join()
    with coord.Client('localhost:{member.port}') as client, client.lock('l') as lock:
        print(lock.held)
threading.Thread(target=work).start()""")
        self.assertEqual(program.communicate(timeout=30), ("True\n", ""))

    def test_dropped_client_ends_its_thread(self):
        before = set(threading.enumerate())
        coord.Client(member.address).put("k", "v")
        gc.collect()
        eventually("the thread ends", lambda: set(threading.enumerate()) <= before)


class Asyncio(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.client = await self.enterAsyncContext(coord.AsyncClient(member.address, timeout=20))

    def test_has_the_names_of_the_blocking_client(self):
        for name in "Client", "Lock", "Lease", "Watch":
            blocking, other = ([each for each in dir(getattr(coord, prefix + name)) if not each.startswith("_")]
                               for prefix in ("", "Async"))
            self.assertEqual(blocking, other)

    async def test_many_tasks_share_a_client(self):
        self.assertCountEqual(await asyncio.gather(*(self.client.increment("tasks") for _ in range(300))),
                              range(1, 301))

    async def test_loss_cancels_the_inner_and_the_outer_block_but_not_the_task(self):
        for broken in ["outer"], ["inner"], ["inner", "outer"]:
            with self.assertRaises(coord.LockLost):
                async with self.client.lock("outer", ttl=8) as outer, self.client.lock("inner", ttl=8) as inner:
                    for name in broken:
                        break_lock(name)
                    # Blocks the loop, so that all losses arrive in one step.
                    eventually("it is noticed", lambda: [outer.held, inner.held].count(False) == len(broken))
                    await asyncio.Future()
            self.assertEqual((asyncio.current_task().cancelling(), outer.lost.is_set()), (0, "outer" in broken))

    async def test_cancellation_stays_one_and_gives_the_lock_up(self):
        async def work():
            async with self.client.lock("l", ttl=600):
                await asyncio.Future()
        tasks = [asyncio.create_task(work()) for _ in range(2)]
        await asyncio.to_thread(eventually, "one waits", lambda: waiters("l"))
        # At every stage of the acquisition.
        for pause in range(20):
            tasks.append(asyncio.create_task(work()))
            await asyncio.sleep(pause / 4000)
            tasks[-1].cancel()
        for task in tasks[:2]:
            task.cancel()
        await asyncio.wait(tasks)
        self.assertTrue(all(task.cancelled() for task in tasks))
        eventually("the lock is free", lambda: show("locks/l").get("code") == "lockNotFound")

    @timing
    async def test_blocked_loop_does_not_lose_the_lock(self):
        async with self.client.lock("l", ttl=2) as lock:
            time.sleep(2)
            self.assertTrue(lock.held)

    async def test_watch_loses_nothing_to_a_cancellation(self):
        async with self.client.watch("cancelled") as watch:
            with self.assertRaises(TimeoutError):
                await asyncio.wait_for(anext(watch), 0.05)
            await self.client.put("cancelled", "v")
            async for event in watch:
                watch.close()
        self.assertEqual(event.text, "v")


if __name__ == "__main__":
    unittest.main()
