"""The stop on SIGTERM, `member drain` and `leader-priority`, with real members. rolling_restart adds the load."""

import json
import signal
import socket
import subprocess
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import BIN, ENVIRONMENT, Cluster, eventually, skip, slow, timing

PUT = b"PUT /v1/kv/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n"
HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"


def status(member):
    return member.request("GET", "/v1/status").json()


def refuses_connections(member):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", member.port)) != 0


@slow
class Case(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        # The long election timeout keeps the leader in place on a loaded machine.
        cls.cluster = cls.enterClassContext(Cluster(flags=["--election-ms", "1500"]))
        cls.cluster.await_discoverable()

    def setUp(self):
        self.cluster.start()

    def send(self, member, data):
        connection = self.enterContext(socket.create_connection(("127.0.0.1", member.port), timeout=30))
        connection.sendall(data)
        return connection

    def spawn(self, *command):
        process = self.enterContext(subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=ENVIRONMENT))
        self.addCleanup(process.kill)
        return process

    def await_exit(self, member):
        self.assertEqual(member.process.wait(30), 0)
        member.process = None

    @timing
    def test_stop_finishes_a_write_from_the_accept_queue(self):
        leader, follower = self.cluster.leader(), self.cluster.follower()
        leader.signal(signal.SIGSTOP)
        queued = self.send(leader, PUT + b"1")
        leader.signal(signal.SIGTERM)
        leader.signal(signal.SIGCONT)
        eventually("it takes no connections", lambda: refuses_connections(leader))
        eventually("it has handed over", lambda: self.cluster.leader() is not leader)
        queued.sendall(b"2")
        self.assertRegex(queued.recv(4096), rb"(?s)^HTTP/1.1 20.*Connection: close")
        self.await_exit(leader)
        self.assertEqual(follower.request("GET", "/v1/kv/k").body, b"12")

    @timing
    def test_stalled_request_delays_the_stop_for_two_seconds_or_until_sigint(self):
        for second, least, most in (signal.SIGTERM, 1.5, 5), (signal.SIGINT, 0, 1.5):
            self.cluster.start()
            member = self.cluster.follower()
            self.send(member, PUT)
            began = time.monotonic()
            for number in signal.SIGTERM, second:
                member.signal(number)
                eventually("it stops", lambda: refuses_connections(member))
            self.await_exit(member)
            self.assertTrue(least < (took := time.monotonic() - began) < most, (second, took))

    @timing
    def test_members_that_stop_together_do_not_wait(self):
        self.send(self.cluster.leader(), PUT)
        began = time.monotonic()
        for member in self.cluster.members:
            member.signal(signal.SIGTERM)
        for member in self.cluster.members:
            self.await_exit(member)
        self.assertLess(time.monotonic() - began, 1.5)

    def test_drain_moves_leadership_and_clients_until_it_is_undone(self):
        ctl = self.cluster.coordctl
        watch = self.spawn(BIN / "coordctl", "--endpoints", self.cluster.endpoints, "watch", "w")
        eventually("it watches", lambda: any(status(each)["watches"] for each in self.cluster.members))
        member = next(each for each in self.cluster.members if status(each)["watches"])
        ctl("leader", "transfer", member.name)
        self.assertEqual(ctl("member", "drain", member.name).stderr, "")
        self.assertEqual([status(member)[key] for key in ("role", "draining", "watches")], ["follower", True, 0])
        self.assertIn(b"[-] drain", member.request("GET", "/readyz").body)
        self.assertIn(b"coord_draining 1", member.request("GET", "/metrics").body)
        self.assertIn("follower,draining", ctl("status").stdout)
        self.assertIn("voter,draining", ctl("member", "list").stdout)
        self.assertEqual(json.loads(ctl("-o", "json", "health", "--strict").stdout)["draining"], [member.name])
        self.assertIn("--undo", ctl("leader", "transfer", member.name, check=False).stderr)
        self.assertEqual(member.request("PUT", "/v1/kv/w", "moved").headers["Connection"], "close")
        self.assertIn("moved", watch.stdout.readline())
        self.assertEqual(status(member)["watches"], 0)
        self.assertEqual(self.send(member, HTTP2_PREFACE).recv(1), b"")
        ctl("member", "drain", member.name, "--undo")
        ctl("leader", "transfer", member.name)
        self.assertEqual(member.request("GET", "/readyz").status, 200)

    @timing
    def test_etcd_lock_waiter_keeps_its_place_when_it_moves(self):
        member, other = self.cluster.follower(), self.cluster.leader()

        def lock(at, lease):
            return pool.submit(at.request, "POST", "/v3/lock/lock", {"name": "bA==", "lease": lease})

        def queue():
            return [key["create_revision"] for key in other.request("POST", "/v3/kv/range", keys).json().get("kvs", [])]
        pool = self.enterContext(ThreadPoolExecutor())
        keys = {"key": "bC8=", "range_end": "bDA="}  # the prefix l/
        for lease in 1, 2:
            other.request("POST", "/v3/lease/grant", {"ID": lease, "TTL": 60})
            waiting = lock(member, lease)
            eventually("it is queued", lambda: len(queue()) == lease)
        before = queue()
        self.cluster.coordctl("member", "drain", member.name)
        self.assertEqual(waiting.result().status, 503)
        self.assertEqual(queue(), before)
        waiting = lock(other, 2)
        other.request("POST", "/v3/lease/revoke", {"ID": 1})
        self.assertEqual((waiting.result().status, queue()), (200, before[1:]))
        self.cluster.coordctl("member", "drain", member.name, "--undo")

    def test_cluster_with_all_members_drained_still_serves(self):
        ctl = self.cluster.coordctl
        notes = [ctl("member", "drain", member.name).stderr for member in self.cluster.members]
        self.assertIn("still leads", notes[-1])
        eventually("strict health fails", lambda: ctl("health", "--strict", check=False).returncode == 7)
        self.assertIn("all members are draining", ctl("health").stderr)
        ctl("put", "k", "v")
        for member in self.cluster.members:
            eventually("it takes gRPC", lambda: self.send(member, HTTP2_PREFACE).recv(1))
        for member in self.cluster.members:
            ctl("member", "drain", member.name, "--undo")

    def test_member_with_a_full_disk_does_not_take_over(self):
        ctl, full = self.cluster.coordctl, self.cluster.follower()
        full.stop()
        self.addCleanup(full.stop)
        full.start(*full.flags, "--storage-reserve", "1000000GiB", "--leader-priority", "1")
        eventually("it is ready", lambda: full.request("GET", "/readyz").status == 200)
        leader = self.cluster.leader()
        (other,) = set(self.cluster.members) - {leader, full}
        self.addCleanup(other.stop)
        for member in other, leader:
            ctl("member", "drain", member.name)
        ctl("put", "k", "v")
        leader.stop()
        self.assertIs(self.cluster.leader(), other)

    @timing
    def test_stop_prefers_the_higher_priority(self):
        preferred = self.cluster.follower()
        preferred.stop()
        preferred.start(*preferred.flags, "--leader-priority", "1")
        for other in set(self.cluster.members) - {preferred}:
            self.cluster.start()
            self.cluster.coordctl("leader", "transfer", other.name)
            eventually("the new leader knows that all have caught up", self.cluster.healthy)
            other.stop()
            self.assertEqual(status(preferred)["role"], "leader")
        preferred.stop()

    def test_watch_as_pid_1_ends_on_sigterm(self):
        unshare = ["unshare", "--map-root-user", "--pid", "--kill-child"]
        if subprocess.run([*unshare, "true"]).returncode != 0:
            skip("cannot create a PID namespace")
        self.cluster.coordctl("put", "k", "v")
        watch = self.spawn(*unshare, BIN / "coordctl", "--endpoints", self.cluster.endpoints, "watch", "--list", "k")
        watch.stdout.readline()
        subprocess.run(["kill", Path(f"/proc/{watch.pid}/task/{watch.pid}/children").read_text().strip()], check=True)
        self.assertEqual(watch.wait(10), 128 + signal.SIGTERM)


if __name__ == "__main__":
    unittest.main()
