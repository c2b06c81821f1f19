"""A member is gone, with its host name. A member of a new cluster gets its IP address, as a pod may."""

import sys
import tempfile
import time
import unittest
from pathlib import Path

from harness import ROOT, Group, Member, skip

sys.path.append(str(ROOT / "jepsen"))
from world.network import Network  # noqa: E402
from world.sandbox import CannotTest, enter  # noqa: E402

REDIAL_S = 3  # longer than the pause between two dials


class ReusedAddress(unittest.TestCase):
    def cluster(self, nodes, host_of):
        directory = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="coord-test-")))
        members = [Member(node, directory, self.network.address[node]) for node in nodes]
        for member in members:
            member.wrapper, member.insecure = self.network.on(member.name), True
            member.flags = ["--initial-cluster", ",".join(f"{node}={host_of(node)}:4702" for node in nodes)]
            self.addCleanup(member.kill)
        return Group(members)

    def test_NewCluster_Starts_WhileAnOldOneRemembersItsAddress(self):
        self.network = Network(["n1", "n2", "n3", "n4", "n5"])
        self.network.publish_names()
        old = self.cluster(["n1", "n2", "n3"], lambda node: f"{node}.test")
        old.start()
        self.network.withdraw_names()
        old.members[2].kill()
        new = self.cluster(["n3", "n4", "n5"], self.network.address.get)
        heir = new.members[0]
        heir.start()
        time.sleep(REDIAL_S)
        self.assertTrue(heir.running(), heir.log())
        new.start()
        Group(old.members[:2]).coordctl("put", "k", "v")


if __name__ == "__main__":
    try:
        enter()
    except CannotTest as error:
        skip(str(error))
    unittest.main()
