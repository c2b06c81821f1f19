"""Real members whose links are slow, refuse connections or change their address, and what health says of it."""

import json
import socket
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

from harness import Cluster, eventually, free_port


class Relay:
    """Forwards connections to `target`. While `rate` is set, at that many bytes a second in that direction."""

    def __init__(self, target):
        self.target = "127.0.0.1", int(target.split(":")[1])
        self.rate = None
        self.delay = 0  # of the responses, in seconds
        self.accepts = True
        self.carried = 0
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        while True:
            threading.Thread(target=self.forward, args=[self.listener.accept()[0]], daemon=True).start()

    def forward(self, near):
        with near, socket.socket() as far:
            if self.accepts and far.connect_ex(self.target) == 0:
                threading.Thread(target=self.copy, args=[far, near, False], daemon=True).start()
                self.copy(near, far, True)

    def copy(self, source, sink, forward):
        def send_at(due, data):
            time.sleep(max(0, due - time.monotonic()))
            sink.sendall(data)

        try:
            with ThreadPoolExecutor(1) as later:
                while data := source.recv(16384):
                    if forward:
                        sink.sendall(data)
                        self.carried += len(data)
                        time.sleep(len(data) / self.rate if self.rate else 0)
                    else:
                        later.submit(send_at, time.monotonic() + self.delay, data)
            sink.shutdown(socket.SHUT_RDWR)
        except OSError:
            pass


class LinksTest(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster(3)
        self.addCleanup(self.cluster.close)
        self.n1, self.n2, self.n3 = self.cluster.members
        self.to_n3 = Relay(self.n3.peer_address)
        for member in self.cluster.members:
            member.flags = [flag.replace(self.n3.peer_address, self.to_n3.address) for flag in member.flags]
        # As the leader, it counts a member as active between two slow appends.
        self.n1.flags += ["--election-ms", "3000"]
        self.cluster.start()
        eventually("n1 leads", lambda: self.cluster.coordctl("leader", "transfer", "n1", check=False).returncode == 0)

    def expect_degraded(self, text, name):
        eventually(f"health says '{text}'", lambda: text in self.cluster.coordctl("health", check=False).stderr)
        self.assertEqual(self.cluster.coordctl("health", "--strict", check=False).returncode, 7)
        health = json.loads(self.cluster.coordctl("-o", "json", "health").stdout)
        self.assertEqual(health["failures_borne"], 0)
        self.assertIn(name, health["unfit"] + health["unreachable"])

    def test_VoterBehindASlowLink_FailsStrictHealth_AndIsSentTheLogOnce(self):
        self.n3.stop()
        for number in range(120):
            eventually("a put succeeds", lambda: self.n1.request("PUT", f"/v1/kv/{number}", b"x" * 50_000).status < 300)
        self.to_n3.rate, self.to_n3.carried = 600_000, 0
        self.n3.start()
        self.expect_degraded("n3 has not caught up", "n3")
        self.to_n3.rate = 5_000_000
        self.cluster.start()
        self.assertLess(self.to_n3.carried, 9_000_000)

    def test_DrainedLeader_HandsOverToADistantVoter(self):
        self.cluster.coordctl("member", "drain", "n2")
        self.to_n3.delay = 0.4
        self.cluster.coordctl("member", "drain", "n1")
        eventually("n3 leads", lambda: self.cluster.leader() is self.n3)

    def test_FollowersThatCannotReachEachOther_FailStrictHealth(self):
        self.to_n3.accepts = False
        self.n2.stop()
        self.n2.start()
        self.expect_degraded("n2 cannot reach n3", "n2")
        self.to_n3.accepts = True
        self.cluster.start()

    def test_Members_ServeAtTheirOldAddresses_UntilEachIsRestartedAtItsNewOne(self):
        moved = {member: f"127.0.0.1:{free_port()}" for member in self.cluster.members}
        for member, address in moved.items():
            self.cluster.coordctl("member", "update", member.name, "--peer", address)
        for member, address in moved.items():
            for each in self.cluster.members:
                eventually("a put succeeds", lambda: each.request("PUT", "/v1/kv/k", b"v").status < 300)
            member.stop()
            member.peer_address = address
            member.flags = ["--initial-cluster", ",".join(f"{each.name}={moved[each]}" for each in moved)]
            self.cluster.start()

    def test_StrictHealth_Fails_WhenItMayNotLookAtTheMembers(self):
        self.cluster.coordctl("user", "add", "root", "--role", "admin", "--password-stdin", stdin="a password\n")
        self.cluster.coordctl("auth", "enable")
        self.cluster.coordctl("health")
        self.assertIn("cannot be checked", self.cluster.coordctl("health", "--strict", check=False).stderr)


if __name__ == "__main__":
    unittest.main()
