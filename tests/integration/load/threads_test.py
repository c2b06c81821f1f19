"""Members whose clients are on I/O threads: where the connections go, and what a frozen thread costs."""

import base64
import contextlib
import ctypes
import json
import os
import re
import subprocess
import time
import unittest
from pathlib import Path

from harness import BIN, ENVIRONMENT, STEADY, Cluster, Response, eventually, skip, slow

PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT, WAIT_FOR_THREADS = 17, 0x4206, 0x4207, 0x40000000
TWO_THREADS = ("--io-threads", "2")


@contextlib.contextmanager
def frozen(member, name):
    """Stops one thread, as a debugger would. A signal would stop them all."""
    def ptrace(request):
        return ctypes.CDLL(None).ptrace(request, thread, None, None) == 0
    (thread,) = (int(task.name) for task in Path(f"/proc/{member.process.pid}/task").iterdir()
                 if (task / "comm").read_text().strip() == name)
    if not ptrace(PTRACE_SEIZE):
        skip("may not trace its own children")
    assert ptrace(PTRACE_INTERRUPT)
    os.waitpid(thread, WAIT_FOR_THREADS)
    try:
        yield
    finally:
        assert ptrace(PTRACE_DETACH)


def answer(connection):
    response = connection.getresponse()
    return Response(response.status, response.headers, response.read())


def call(connection, method, target, body=None):
    connection.request(method, target, body)
    response = answer(connection)
    assert response.status < 300, response.body
    return response.body.decode()


def grant(connection, ttl):
    return f"/v1/leases/{json.loads(call(connection, 'POST', f'/v1/leases?ttl={ttl}'))['id']}"


def by_thread(connection, metric):
    return [float(value) for value in re.findall(rf"(?m)^coord_io_thread_{metric}{{.*}} (\S+)",
                                                 call(connection, "GET", "/metrics"))]


class Threads(unittest.TestCase):
    def connect(self, member, count):
        """Once the member has no others, so that they alternate between the threads, beginning with the first."""
        def alone():
            connection = self.enterContext(contextlib.closing(member.connect()))
            status = json.loads(call(connection, "GET", f"/v1/members/{member.name}/status"))
            if status["connections"] == 1 and not any(by_thread(connection, "connections")[1:]):
                return connection
            return connection.close()
        connections = [eventually("the other connections are closed", alone)]
        while len(connections) < count:
            connections.append(self.enterContext(contextlib.closing(member.connect())))
            call(connections[-1], "GET", "/v1/members")
        return connections

    def test_default_keeps_the_first_clients_on_the_loop(self):
        cluster = Cluster(1, STEADY)
        (member,) = cluster.members
        member.environment["COORD_IO_THREADS"] = ""
        with cluster:
            connections = self.connect(member, 20)
            if not (counts := by_thread(connections[0], "connections")):
                skip("this machine has no processor for an I/O thread")
            self.assertEqual(sum(counts), 4)

    def test_write_is_read_on_another_thread(self):
        """In etcd's protocol, even by a local read at a follower."""
        with Cluster(3, [*STEADY, *TWO_THREADS]) as cluster:
            member = cluster.follower()
            writer, reader = self.connect(member, 2)
            self.assertEqual(by_thread(reader, "connections"), [1, 1])
            before = by_thread(reader, "busy_seconds_total")
            for number in range(200):
                written = {"key": "aw==", "value": base64.b64encode(b"%d" % number).decode()}
                call(writer, "POST", "/v3/kv/put", json.dumps(written))
                read = json.loads(call(reader, "POST", "/v3/kv/range", '{"key": "aw==", "serializable": true}'))
                self.assertEqual(read["kvs"][0]["value"], written["value"])
            after = by_thread(reader, "busy_seconds_total")
            self.assertEqual([late > early for late, early in zip(after, before, strict=True)], [True, True])

    @slow
    def test_frozen_thread_costs_no_lease(self):
        """A lone member, which cannot hand over."""
        with Cluster(1, [*STEADY, *TWO_THREADS]) as cluster:
            (member,) = cluster.members
            connections = self.connect(member, 20)
            holders, others = connections[::2], connections[1::2]

            leases = [grant(holder, "6s") for holder in holders]
            abandoned = grant(others[0], "6s")

            def begin_renewals():
                for holder, lease in zip(holders, leases, strict=True):
                    holder.request("POST", f"{lease}/renew")

            def expect_renewals():
                self.assertEqual([answer(holder).status for holder in holders], [200] * len(holders))
            with frozen(member, "io-1"):
                begin_renewals()
                until = time.monotonic() + 13
                while time.monotonic() < until:
                    call(others[0], "PUT", "/v1/kv/k", "commits go on")
                    time.sleep(0.1)  # the writer's pace
            expect_renewals()

            def has_ended():
                begin_renewals()
                expect_renewals()
                return member.request("GET", abandoned).status == 404
            eventually("the abandoned lease ends", has_ended)

    @slow
    def test_frozen_thread_closes_no_connection_with_a_request(self):
        with Cluster(1, [*STEADY, "--io-threads", "1"]) as cluster:
            (member,) = cluster.members
            (connection,) = self.connect(member, 1)
            connection.putrequest("PUT", "/v1/kv/k")
            connection.putheader("Content-Length", "4")
            connection.endheaders(b"ha")
            time.sleep(1)  # until the member waits for the rest
            with frozen(member, "io-1"):
                connection.send(b"lf")
                time.sleep(12)  # longer than a body may pause
            self.assertEqual(connection.getresponse().status // 100, 2)

    @slow
    def test_leader_with_a_frozen_thread_hands_over_and_no_lock_is_lost(self):
        with Cluster(3, TWO_THREADS) as cluster:
            leader = cluster.leader()
            holders = [subprocess.Popen([BIN / "coordctl", "--endpoints", cluster.endpoints, "lock", f"lock{number}",
                                         "--ttl", "6s", "--", "sh", "-c", "echo held; read line"],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=ENVIRONMENT)
                       for number in range(6)]
            for holder in holders:
                self.enterContext(holder)
                self.addCleanup(holder.kill)
                self.assertEqual(holder.stdout.readline(), b"held\n")
            with frozen(leader, "io-1"):
                began = time.monotonic()
                leader.expect_log("unfit to lead: one of its I/O threads has stalled")
                eventually("another member leads", lambda: cluster.leader() is not leader)
                time.sleep(max(0, began + 15 - time.monotonic()))  # over two TTLs
            for holder in holders:
                holder.communicate(b"\n")
            self.assertEqual([holder.returncode for holder in holders], [0] * len(holders))
            leader.expect_log("this member is fit again")

    @slow
    def test_holder_that_waits_for_ever_is_disconnected_in_time(self):
        """Such as a stream of etcd's client. The fence is only the leader's, and ends with its leadership."""
        for role in Cluster.leader, Cluster.follower:
            with self.subTest(role.__name__), Cluster(3, TWO_THREADS) as cluster:
                member = role(cluster)
                other = next(each for each in cluster.members if each is not member)
                holder, _ = self.connect(member, 2)
                lease = grant(holder, "10s")
                with frozen(member, "io-1"):
                    holder.request("POST", f"{lease}/renew")
                    with self.assertRaises(ConnectionError):
                        holder.getresponse()
                    self.assertEqual(other.served("POST", f"{lease}/renew").status, 200)


if __name__ == "__main__":
    unittest.main()
