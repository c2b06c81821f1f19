"""The Python package beside responses that are not its cluster's: a proxy's pages, and a restored cluster."""

import contextlib
import http.server
import json
import logging
import shutil
import signal
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import python_connect_test
import python_lines_test
from harness import STEADY, Cluster, eventually, slow
from python_connect_test import Test, coord

SOON, LONG = 15, 600
BARE, JSON = "application/octet-stream", "application/json"
RESULT = {"revision": 9, "events": [], "items": [], "more": False, "count": 0, "token": "9", "ttl_ms": 60_000}


def problem(code):
    return {"code": code, "message": "maintenance", "outcome": "notApplied"}


class Gateway(http.server.BaseHTTPRequestHandler):
    """Passes each request on. The response to one that starts with `server.hides` is replaced by `server.page`.

    `server.changes` replace the headers of a bare value, and None removes one.
    """

    protocol_version = "HTTP/1.1"

    def serve(self):
        server, body = self.server, self.rfile.read(int(self.headers["Content-Length"]))
        hidden = self.requestline.startswith(server.hides)
        server.requests.append(self.requestline)
        response = server.member.request(self.command, self.path, body, self.headers)
        status, headers, body = response.status, dict(response.headers), response.body
        if hidden:
            status, page = server.page
            body = json.dumps(page).encode() if page else body
            headers = {"Coord-Revision": "9", "Content-Length": len(body)}
            server.pages += 1
        if self.path.startswith("/v1/kv"):
            server.forms.append(headers.get("Content-Type"))
            if server.forms[-1] == BARE:
                headers = {name: value for name, value in (headers | server.changes).items() if value}
                self.close_connection = "Content-Length" not in headers
        head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        self.wfile.write(f"HTTP/1.1 {status} \r\n{head}\r\n".encode() + body)

    do_GET = do_PUT = do_POST = do_DELETE = serve


class Pages(Test):
    def setUp(self):
        self.pool = self.enterContext(ThreadPoolExecutor())
        self.cluster = self.enterContext(Cluster(1, STEADY))
        self.gateway = gateway = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Gateway))
        gateway.member, gateway.hides, gateway.pages, gateway.requests = self.cluster.members[0], (), 0, []
        gateway.forms, gateway.changes = [], {}
        gateway.handle_error = lambda *_: None
        threading.Thread(target=gateway.serve_forever, args=[0.02], daemon=True).start()
        self.addCleanup(gateway.shutdown)
        self.address = f"127.0.0.1:{gateway.server_port}"
        self.client = self.connect(self.address, stay=True)

    @contextlib.contextmanager
    def hiding(self, start, status=200, page=RESULT):
        """Ends when the client has repeated its request."""
        self.gateway.page, self.gateway.pages, self.gateway.hides = (status, page), 0, start
        yield
        eventually("the request is repeated", lambda: self.gateway.pages >= 2, SOON)
        self.gateway.hides = ()

    def test_calls_are_repeated_and_a_write_applies_once(self):
        client = self.client
        for start, status, page, call, result in [
                ("GET /v1/members", 403, problem("permissionDenied"), lambda: client.get("n"), None),
                ("POST /v1/txn", 200, RESULT, lambda: client.increment("n"), 1),
                ("GET /v1/kv", 404, RESULT, lambda: client.get("n").text, "1"),
                ("GET /v1/kv", 200, RESULT, lambda: client.count("n"), 1),
                ("POST /v1/locks", 409, problem("lockBusy"), lambda: client.lock("l", ttl=LONG).acquire().held, True),
                ("PUT /v1/jobs", 200, RESULT, lambda: client.run_once("j", id, id="1", ttl=LONG), True)]:
            with self.hiding(start, status, page):
                made = self.pool.submit(call)
            self.assertEqual(made.result(SOON), result, start)

    def test_get_takes_the_bare_value_and_equals_a_list(self):
        client, lease = self.client, self.client.lease_grant(LONG)
        for key, value, expiry in [(".", b"", {}), (b"\xff\0", b"\xff\0\r\n", {"lease": lease}),
                                   ("ü/../", b'{"key": "other", "value": "x"}', {"ttl": LONG})]:
            first = client.put(key, "first").revision
            client.put(key, value, **expiry)
            client.put("later", "")
            for revision in first, None:
                item, [listed] = client.get(key, revision=revision), client.list(key, revision=revision)
                self.assertEqual((item, self.gateway.forms[-2]), (listed, BARE))
            self.assertAlmostEqual(item.remaining, expiry.get("ttl"), delta=60)

    def test_get_takes_json_if_a_proxy_changes_what_it_needs(self):
        self.enterContext(mock.patch.multiple("coord._lines", **python_lines_test.HURRIED))
        self.client.put("k", "first")
        weak = {"ETag": 'W/"%d"' % self.client.put("k", '{"value": "inner"}').revision}
        [stored] = self.client.list("k")
        for index, changes in enumerate([
                weak, {"ETag": None}, {"ETag": '"11-5f3a"'}, {"ETag": '"3735928559"'}, {"ETag": '"0"'},
                {"Coord-Version": None}, {"Coord-Create-Revision": None}, {"Coord-Lease": "1, 1"},
                {"Coord-Remaining-Ms": "soon"}, {"Content-Encoding": "gzip"}, {"Content-Length": None}]):
            client = self.connect(self.address, stay=True)
            if index == 1:
                python_lines_test.get_line(client)
            self.gateway.changes, self.gateway.forms = changes, []
            with self.assertNoLogs("coord", logging.WARNING):  # the value may be a secret
                self.assertEqual([client.get("k"), client.get("k")], [stored, stored], changes)
            self.assertEqual(self.gateway.forms, [BARE, BARE] if changes is weak else [BARE, JSON, JSON], changes)

    def test_write_on_the_callers_thread_is_repeated(self):
        self.enterContext(mock.patch.multiple("coord._lines", **python_lines_test.HURRIED))
        python_lines_test.get_line(self.client)
        with self.hiding("PUT /v1/kv"):
            write = self.pool.submit(self.client.put, "k", "v")
        self.assertEqual(write.result(SOON).revision, (item := self.client.get("k")).mod_revision)
        self.assertEqual(item.version, 1)

    @slow
    def test_write_that_gets_only_pages_has_an_unknown_outcome(self):
        with self.hiding("PUT /v1/kv"), self.assertRaisesRegex(coord.Error, "outcome unknown"):
            self.connect(self.address, stay=True, timeout=5).put("k", "v")

    def test_wait_without_a_limit_logs_a_refusing_page_once(self):
        with self.assertLogs("coord", logging.WARNING) as logs:
            for status in 503, 401:  # the first is an outage
                with self.hiding("POST /v1/locks", status):
                    lock = self.pool.submit(self.client.lock("l", ttl=LONG).acquire)
                lock.result(SOON).release()
            self.client.close()  # which writes the log's last lines
            eventually("it is logged", lambda: logs.output, SOON)
        self.assertEqual(["status 401" in line for line in logs.output], [True])

    def test_page_in_place_of_the_greeting_is_logged(self):
        with self.assertLogs("coord", logging.WARNING) as logs:
            with self.hiding("GET /v1/members", 404):
                read = self.pool.submit(self.client.get, "k")
            self.assertIsNone(read.result(SOON))
            eventually("it is logged", lambda: "status 404" in "".join(logs.output), SOON)

    def test_watch_skips_nothing(self):
        watch = self.client.watch("k")
        with self.hiding("GET /v1/kv"):
            self.client.put("k", "a")
        self.client.put("k", "b")
        self.assertEqual([watch.next(SOON).text for _ in "ab"], ["a", "b"])

    def test_login_takes_no_token_and_no_refusal_from_a_page(self):
        python_connect_test.Security.secure(self, self.cluster)
        for status, page in (200, RESULT), (401, problem("unauthenticated")):
            client = self.connect(self.address, stay=True, user="app", password="sécret")
            with self.hiding("POST /v1/login", status, page):
                write = self.pool.submit(client.put, "k", "v")
            self.assertTrue(write.result(SOON))

    def test_members_empty_response_to_a_logout_is_no_page(self):
        python_connect_test.Security.secure(self, self.cluster)
        self.enterContext(mock.patch("coord._engine._CLOSE_TIMEOUT", SOON))
        with self.connect(self.address, stay=True, user="app", password="sécret") as client:
            client.get("k")
            self.gateway.requests.clear()
        self.assertEqual([line for line in self.gateway.requests if line.startswith("POST /v1/login")], [])
        self.assertTrue([line for line in self.gateway.requests if line.startswith("POST /v1/logout")])

    @slow
    def test_page_neither_ends_nor_extends_a_lock(self):
        lock = self.client.lock("l", ttl=8).acquire()
        with self.hiding("POST /v1/sessions/", 404, problem("leaseNotFound")):
            pass
        self.assertTrue(lock.held)
        with self.hiding("POST /v1/sessions/", 200, None):  # with the member's own body
            self.assertTrue(lock.lost.wait(SOON))


class Verdict(unittest.TestCase):
    """One of three addresses belongs to another cluster."""

    def setUp(self):
        settings = mock.Mock(endpoints=["a:1", "b:1", "c:1"], tls=None, stay=False)
        self.pool = coord._pool.Pool(settings, coord._gil.Lag())
        self.pool.cluster, self.directory = "1", coord._directory.Directory(settings, self.pool)
        self.clock = self.enterContext(mock.patch("coord._directory.now", return_value=0))
        self.enterContext(mock.patch("coord._directory.log"))

    def fail_at(self, seconds, address, code, cluster=""):
        """Returns whether the cluster counts as replaced."""
        self.clock.return_value, error = seconds, coord.Error(code, "")
        error._cluster = cluster
        self.directory.failed(self.pool.endpoint(address), error)
        self.directory.weigh(error)
        self.directory.explain(error)
        return self.directory.replaced.is_set()

    def foreign_at(self, seconds):
        return self.fail_at(seconds, "c:1", "wrongCluster", "2")

    def test_old_errors_and_the_clients_own_do_not_restart_the_wait(self):
        self.fail_at(0, "a:1", "noQuorum", "1")
        self.fail_at(0, "b:1", "unreachable")
        self.foreign_at(1)
        self.fail_at(10, "c:1", "unreachable")  # a call has moved on during its dial
        self.fail_at(20, "b:1", "noQuorum", "0")  # it has joined no cluster
        self.assertEqual([self.foreign_at(30), self.foreign_at(31)], [False, True])

    def test_live_member_or_a_short_outage_ends_nothing(self):
        self.fail_at(0, "a:1", "unreachable")
        self.assertFalse(self.foreign_at(0) or self.foreign_at(100))
        for seconds in range(100, 200, 20):
            self.assertFalse(self.fail_at(seconds, "b:1", "deadlineExceeded", "1") or self.foreign_at(seconds))
        self.assertFalse(self.fail_at(300, "c:1", "unreachable"))
        self.assertTrue(self.foreign_at(301))
        self.directory.served(self.pool.endpoint("a:1"))
        self.assertFalse(self.foreign_at(302))


@slow
class Restores(Test):
    def setUp(self):
        self.enterContext(mock.patch("coord._directory._FOREIGN_MAX", 5))
        self.enterContext(mock.patch.object(logging.getLogger("coord"), "disabled", True))
        self.pool = self.enterContext(ThreadPoolExecutor(16))
        self.cluster = self.enterContext(Cluster(3))
        self.cluster.await_discoverable()

    def start_waits(self):
        """Each has a client of its own. No TTL ends during the test."""
        def idle(grant):
            started.append(grant)
            grant.stop.wait()

        def follow(feed):
            feeds.append(feed)
            list(feed)
        started, feeds, holder = [], [], self.connect(self.cluster.endpoints)
        holder.lock("l", ttl=LONG).acquire()
        waits = [lambda client: client.join("g", "", shards=1, work=idle, ttl=LONG).wait(),
                 lambda client: client.lead("e", "", idle, ttl=LONG),
                 lambda client: client.lead("e", "", idle, ttl=LONG),
                 lambda client: client.lock("l", ttl=LONG).acquire(),
                 lambda client: client.run_once("l", idle, id="1", ttl=LONG),
                 lambda client: follow(client.view("v/")),
                 lambda client: follow(client.watch("k"))]
        calls = [self.pool.submit(wait, self.connect(self.cluster.endpoints, timeout=5)) for wait in waits]
        eventually("all wait", lambda: len(started) == len(feeds) == len(holder.claims("l").waiters) == 2)
        return calls

    def replace(self, member):
        member.kill()
        shutil.rmtree(member.data)
        member.start("--initial-cluster-token", "another")

    def check_that_all_end(self, stop):
        self.enterContext(mock.patch.multiple("coord._directory", _REVIEW_INTERVAL=1, _REVIEW_AFTER_LOSS=(0.5, 1)))
        calls, leader = self.start_waits(), self.cluster.leader()
        replaced, dead = (member for member in self.cluster.members if member is not leader)
        dead.kill()
        leader.signal(stop)
        self.replace(replaced)
        self.assertEqual([call.exception(45).code for call in calls], ["wrongCluster"] * len(calls))

    def test_every_loop_and_wait_ends_beside_a_refusing_address(self):
        self.check_that_all_end(signal.SIGKILL)

    def test_every_loop_and_wait_ends_beside_a_silent_address(self):
        self.check_that_all_end(signal.SIGSTOP)

    def test_member_without_a_quorum_keeps_the_waits_going(self):
        calls, (replaced, dead, _) = self.start_waits(), self.cluster.members
        dead.kill()
        self.replace(replaced)
        time.sleep(15)
        self.assertEqual([call.exception() for call in calls if call.done()], [])


if __name__ == "__main__":
    unittest.main()
