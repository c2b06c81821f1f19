"""Acknowledged writes outlive killed members and a lost disk. The C++ tests add load and more faults."""

import shutil
import unittest
from functools import partial

from harness import Cluster, Group


class Restart(unittest.TestCase):
    def test_every_member_has_every_write_after_all_are_killed_and_one_is_rebuilt(self):
        cluster = self.enterContext(Cluster())
        ctl = partial(cluster.coordctl, "--timeout", "60s")
        ctl("put", "k/1", "checkpointed")
        ctl("put", "k/2", "deleted")
        for member in cluster.members:
            member.stop()
        cluster.start()
        cluster.leader().kill()
        ctl("del", "k/2")
        ctl("put", "k/3", "logged")
        for member in cluster.members:
            member.kill()
        cluster.start()
        lost = cluster.leader()
        lost.kill()
        shutil.rmtree(lost.data)
        ctl("put", "k/4", "missed")
        lost.start(*lost.flags, "--rebuild")
        lost.expect_log("rebuild complete")
        for member in cluster.members:
            values = Group([member]).coordctl("--timeout", "60s", "get", "k/", "--prefix", "--value-only").stdout
            self.assertEqual(values.split(), ["checkpointed", "logged", "missed"], member.name)


if __name__ == "__main__":
    unittest.main()
