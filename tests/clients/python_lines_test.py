"""A busy blocking client makes its first attempts on the caller's thread, and keeps every promise of the others."""

import contextlib
import importlib.util
import os
import random
import signal
import socket
import subprocess
import threading
import time
import unittest
import warnings
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import python_application_test
import python_connect_test
from harness import BIN, STEADY, Cluster, eventually, skip, slow, timing
from proxy import Proxy
from python_testing_test import coord, setUpModule  # noqa: F401

SOON = 15  # a wait that ends early in a passing test
# One line, whatever the machine's speed.
HURRIED = {"_CALLS_TO_OPEN": 3, "_CALLS_TO_KEEP": 0, "_PERIOD": 0.2, "_PROMPT": 2, "_LINES_MAX": 1}


def lines(client):
    return client._engines.lines()


def get_line(client):
    def attempt():
        for _ in range(coord._lines._CALLS_TO_OPEN):
            client.put("warm", "")
        return next((line for line in lines(client)._idle if line.is_ready() and line.is_current()), None)
    return eventually("the client has a line", attempt, SOON)


@contextlib.contextmanager
def blocked_thread(client):
    blocked, go_on = threading.Event(), threading.Event()

    async def block(_):
        blocked.set()
        return go_on.wait(SOON)
    job = client._engines.submit(block)
    blocked.wait()
    try:
        yield
    finally:
        go_on.set()
    assert job.wait(), "a call has waited for the client's thread"


class Test(python_connect_test.Test):
    def setUp(self):
        self.enterContext(mock.patch.multiple("coord._lines", **HURRIED))


class OneMember(Test):
    def setUp(self):
        super().setUp()
        self.cluster = self.enterContext(Cluster(1, STEADY))
        self.member = self.cluster.members[0]
        self.proxy = self.enterContext(contextlib.closing(Proxy(self.member)))
        self.client, self.other = self.connect(self.proxy.address, stay=True), self.connect(self.member.address)
        self.line = get_line(self.client)

    def sessions(self):
        return [each["id"] for each in self.member.request("GET", "/v1/sessions").json()["sessions"]]

    def on_alarm(self, handler, *timer):
        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, lambda *_: handler()))
        self.addCleanup(signal.setitimer, signal.ITIMER_REAL, 0)
        if timer:
            signal.setitimer(signal.ITIMER_REAL, *timer)


class Attempts(OneMember):
    def test_prompt_calls_need_no_other_thread(self):
        with blocked_thread(self.client):
            self.assertTrue(self.client.put("k", "v") and self.client.cas("k", "v", "w"))
            self.assertEqual((self.client.get("k").text, self.client.get("none")), ("w", None))
            self.assertEqual((self.client.count(), len(self.client.list().items)), (2, 2))

    def test_write_whose_response_is_lost_or_cut_applies_once(self):
        self.proxy.lose_response_to = b"/v1/txn"
        self.assertEqual((self.client.increment("n"), self.line.is_open()), (1, False))
        line = get_line(self.client)
        self.proxy.cut_responses_at = b"results"
        with ThreadPoolExecutor() as pool:
            call = pool.submit(self.client.increment, "n")
            eventually("it is cut", lambda: self.proxy.cuts)
            self.proxy.cut_responses_at = None
        self.assertEqual((call.result(), self.other.get("n").text, line.is_open()), (2, "2", False))

    def test_slow_response_and_refusal_count_without_a_second_request(self):
        self.client.put("text", "v")
        lines(self.client)._prompt, self.proxy.delay = 0.01, 0.1
        with mock.patch.object(coord._cluster.Cluster, "_start_attempt", side_effect=AssertionError):
            self.assertEqual(self.client.increment("n"), 1)
            lines(self.client)._prompt = 2
            with self.assertRaises(coord.Error) as caught:
                self.client.increment("text")
        self.assertEqual((caught.exception.code, caught.exception.outcome), ("notANumber", "notApplied"))
        self.assertEqual(lines(self.client)._idle, [self.line])

    def test_refused_guard_loses_its_lock_on_the_clients_thread(self):
        lock, threads = self.client.lock("l", ttl=600).acquire(), []
        lock._hold.on_loss = lambda: threads.append(threading.current_thread().name)
        self.cluster.coordctl("lock", "--break", "l")
        self.assertRaises(coord.LockLost, self.client.put, "k", "", guard=lock)
        self.assertEqual((lock.held, threads), (False, ["coord"]))

    def test_large_values_and_requests_that_cannot_be_sent(self):
        self.client.put("k", value := os.urandom(500_000))
        self.assertEqual(self.client.get("k").value, value)
        with self.assertRaisesRegex(coord.Error, "invalidArgument"):
            self.client.get("k", consistency="\ud800")
        self.assertEqual(self.client.get("k").value, value)

    def test_write_outlasts_the_end_of_its_session(self):
        self.member.request("DELETE", f"/v1/sessions/{self.sessions()[0]}")
        self.assertEqual([self.client.increment("n") for _ in range(2)], [1, 2])

    def test_line_that_was_closed_while_idle_leaves_no_doubt(self):
        self.proxy.accepts = False
        self.proxy.drop_connections()
        eventually("the client's thread has noticed", lambda: not self.line.endpoint.is_connected())
        with mock.patch.object(coord._cluster.Cluster, "deadline", lambda _: coord._tasks.now() + 0.3), \
                self.assertRaises(coord.Error) as caught:
            self.client.put("k", "")
        self.assertEqual(caught.exception.outcome, "notApplied")
        self.proxy.accepts = True

    @timing
    def test_silence_keeps_the_deadline_and_leaves_the_outcome_unknown(self):
        get_line(client := self.connect(self.proxy.address, stay=True, timeout=2))
        lines(client)._prompt, self.proxy.silent, started = 1, True, time.monotonic()
        with self.assertRaises(coord.Error) as caught:
            client.put("k", "")
        self.assertAlmostEqual(time.monotonic() - started, 2, delta=0.4)
        self.assertEqual(caught.exception.outcome, "unknown")
        self.proxy.silent = False


class Signals(OneMember):
    def test_exception_of_a_handler_reaches_the_caller_and_no_response_goes_to_the_next_call(self):
        for failure in KeyboardInterrupt(), TimeoutError(), ConnectionResetError(), coord.Error("cancelled", ""):
            line = get_line(self.client)
            self.proxy.silent = True
            self.on_alarm(mock.Mock(side_effect=failure), 0.1)
            with self.assertRaises(type(failure)) as caught:
                self.client.get("warm")
            self.proxy.silent = False
            self.assertEqual((caught.exception, line.is_open(), self.client.get("none")), (failure, False, None))

    def test_interrupted_write_does_not_overwrite_the_next(self):
        late = []

        def delay(line):
            late.append(bytes(line._unsent))
            raise KeyboardInterrupt
        with mock.patch.object(coord._line.Line, "_transfer", delay), self.assertRaises(KeyboardInterrupt):
            self.client.put("k", "old")
        self.client.put("k", "new")
        with socket.create_connection(("127.0.0.1", self.member.port), SOON) as connection:
            connection.sendall(late[0])
            self.assertTrue(connection.recv(1))
        self.assertEqual(self.other.get("k").text, "new")

    def test_handler_calls_the_client(self):
        self.proxy.delay, results = 0.3, []
        self.on_alarm(lambda: results.append(self.client.increment("b", 7)), 0.1)
        self.assertEqual((self.client.increment("a"), results), (1, [7]))

    def test_close_during_an_attempt_leaves_its_outcome_unknown_and_nothing_open(self):
        def close():
            self.proxy.silent = False
            self.client.close()
        self.proxy.silent, lines(self.client)._prompt = True, 0.5
        self.on_alarm(close, 0.1)
        with self.assertRaises(coord.Error) as caught:
            self.client.put("k", "")
        self.assertEqual((caught.exception.code, caught.exception.outcome), ("cancelled", "unknown"))
        self.assertEqual((self.line.is_open(), self.sessions()), (False, []))

    @slow
    def test_exceptions_at_random_moments_mix_up_no_responses_and_leak_no_line(self):
        def interrupt():
            raise TimeoutError
        self.enterContext(mock.patch.multiple("coord._lines", _PERIOD=0.02, _CALLS_TO_KEEP=1))
        self.enterContext(warnings.catch_warnings(action="ignore"))  # about what the garbage collector must end
        self.on_alarm(interrupt)
        client = self.connect(self.member.address, timeout=2)
        for number in range(1000):
            client.put("k", str(number))
            with contextlib.suppress(TimeoutError):
                signal.setitimer(signal.ITIMER_REAL, random.uniform(1e-6, 4e-4))
                client.get("none") if number % 2 else client.put("other", "")
                signal.setitimer(signal.ITIMER_REAL, 0)
            self.assertEqual(client.get("k").text, str(number))
        eventually("no line is left", lambda: not lines(client)._kept, SOON)


class Limits(OneMember):
    def test_close_ends_the_line_and_its_session(self):
        self.client.close()
        self.assertEqual((self.line.is_open(), self.sessions()), (False, []))
        self.assertRaisesRegex(coord.Error, r"closed \(cancelled\)", self.client.put, "k", "")

    @slow
    def test_client_with_few_calls_gives_its_line_up_and_opens_none(self):
        with mock.patch.multiple("coord._lines", _CALLS_TO_OPEN=50, _CALLS_TO_KEEP=10, _PERIOD=0.1):
            def call():
                self.client.get("k")
                time.sleep(0.02)
                return not lines(self.client)._kept
            eventually("it has no line", call, SOON)
            self.assertFalse(self.line.is_open())
            self.assertTrue(all(call() for _ in range(60)))

    def test_writer_needs_one_session_on_and_off_its_line(self):
        self.client.put("large", bytes(100_000))
        self.assertRaisesRegex(coord.Error, "notANumber", self.client.increment, "large")
        self.client.lease_revoke(self.client.lease_grant(60))
        with blocked_thread(self.client):
            self.client.put("k", "")
        self.assertEqual(len(self.sessions()), 1)

    def test_reader_opens_no_session(self):
        before = self.sessions()
        eventually("it has a line", lambda: [self.other.get("k") for _ in range(3)] and lines(self.other)._idle)
        self.assertEqual(self.sessions(), before)
        self.assertEqual(self.other.increment("n"), 1)

    @slow
    def test_many_threads_share_few_lines(self):
        def count(_):
            return self.client.increment("n"), len(lines(self.client)._kept)
        with mock.patch.multiple("coord._lines", _PERIOD=0.05, _LINES_MAX=3), ThreadPoolExecutor(40) as pool:
            sums, kept = zip(*pool.map(count, range(2000)))
        self.assertEqual((sorted(sums), max(kept)), (list(range(1, 2001)), 3))


class Programs(python_application_test.Application):
    BUSY = f"""
vars(coord._lines).update({HURRIED})
client = coord.Client()
until = time.monotonic() + {SOON}
while not client._engines.lines()._idle and time.monotonic() < until:
    client.put("warm", "")
"""

    def test_forked_child_leaves_its_parents_line_alone(self):
        self.assertEqual(self.run_program(self.BUSY + """
line, child = client._engines.lines()._idle[0], os.fork()
right = all(client.increment(f"n{child}") == number for number in range(1, 200))
if not child:
    client.close()
    os._exit(not right)
print(right, os.wait()[1], client.increment("n"), line.is_open())"""), "True 0 1 True\n")

    @slow
    def test_call_blocks_no_other_greenlet(self):
        if not importlib.util.find_spec("gevent"):
            skip("needs gevent")
        self.assertEqual(self.run_program(self.BUSY + """
import gevent.monkey; gevent.monkey.patch_all()
other = gevent.spawn(print, "other")
for _ in range(20):
    client.put("k", "")
print("done")"""), "other\ndone\n")


class Changes(Test):
    def test_tls_and_a_new_login(self):
        cluster = Cluster(1, STEADY)
        self.addCleanup(cluster.close)
        folder = cluster.directory / "tls"
        for arguments in ["init", folder], ["issue", folder, "--member", "n1=127.0.0.1"]:
            subprocess.run([BIN / "coordctl", "cert", *arguments], check=True, capture_output=True)
        cluster.ctl_flags = ["--tls-ca", f"{folder}/ca.crt"]
        cluster.members[0].flags += [*cluster.ctl_flags, "--tls-cert", f"{folder}/n1.crt", "--tls-key",
                                     f"{folder}/n1.key"]
        cluster.start()
        python_connect_test.Security.secure(self, cluster)
        client = self.connect(cluster.endpoints, tls_ca=folder / "ca.crt", user="app", password="sécret")
        client.put("large", value := os.urandom(100_000))
        get_line(client)
        with blocked_thread(client):
            self.assertEqual(client.get("large").value, value)
        for number in 1, 2:
            line = get_line(client)
            client._engines.submit(lambda core: core.cluster.log_out(core.cluster.deadline())).wait()
            if number == 2:
                client.claims("l")  # logs in again
                line.attempt = mock.Mock(side_effect=AssertionError("it sends the old token"))
            self.assertEqual(client.increment("n"), number)

    @timing
    def test_frozen_leader_costs_one_hedge(self):
        cluster = self.enterContext(Cluster(3))
        cluster.await_discoverable()
        leader = cluster.leader()
        self.enterContext(mock.patch("coord._lines._PROMPT", 0.4))
        client = self.connect(leader.address, timeout=5)
        eventually("it has a second member", lambda: client.put("k", "") and
                   client._engines._own()._core.cluster._directory._has_second())
        line = get_line(client)
        self.assertEqual(line.address, leader.address)
        leader.signal(signal.SIGSTOP)
        self.addCleanup(leader.signal, signal.SIGCONT)
        started = time.monotonic()
        self.assertTrue(client.get("k", consistency="local"))
        self.assertAlmostEqual(time.monotonic() - started, 1, delta=0.25)
        self.assertEqual(client.increment("n"), 1)
        self.assertNotEqual(get_line(client).address, leader.address)
        eventually("the silent line is closed", lambda: not line.is_open())

    @slow
    def test_line_follows_the_client_to_the_leader(self):
        cluster = self.enterContext(Cluster(3))
        cluster.await_discoverable()
        client = self.connect(cluster.follower().address)
        eventually("its line goes to the leader", lambda: get_line(client).address == cluster.leader().address)


if __name__ == "__main__":
    unittest.main()
