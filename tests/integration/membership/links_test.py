"""Real members whose links are slow, refuse connections or change their address, and what health says of it."""

import json
import unittest

from harness import Cluster, eventually, free_port
from proxy import Proxy


class LinksTest(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster(3)
        self.addCleanup(self.cluster.close)
        self.n1, self.n2, self.n3 = self.cluster.members
        self.to_n3 = Proxy(self.n3, peers=True)
        self.addCleanup(self.to_n3.close)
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
