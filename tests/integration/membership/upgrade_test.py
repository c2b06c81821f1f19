"""The feature level of new, old and restored clusters. tests/releases/upgrade also runs the previous version."""

import shutil
import unittest
from functools import partial

from harness import ROOT, STEADY, Cluster, eventually


def data_format(member):
    return int((member.data / "identity").read_text().split()[1])


class Upgrade(unittest.TestCase):
    def create(self, size):
        self.cluster = Cluster(size, STEADY)
        self.addCleanup(self.cluster.close)
        self.ctl, self.member = partial(self.cluster.coordctl, "--timeout", "30s"), self.cluster.members[0]

    def restart(self):
        self.member.kill()
        self.cluster.start()
        self.ctl("get", "often")

    def test_a_restart_does_not_lower_the_mark_to_the_level_of_its_checkpoint(self):
        self.create(1)
        shutil.unpack_archive(ROOT / "tests/releases/5c88443d/data.tar.xz", self.cluster.directory)
        self.member.data, self.member.flags = self.cluster.directory / "killed", ["--advertise-peer=127.0.0.1:4702"]
        self.assertEqual(data_format(self.member), 7)
        self.restart()
        self.assertEqual(data_format(self.member), 11)
        written = (self.member.data / "identity").stat().st_mtime_ns
        self.restart()
        self.assertEqual((self.member.data / "identity").stat().st_mtime_ns, written)

    def test_finish_is_audited_and_a_restored_directory_has_the_mark(self):
        self.create(1)
        self.cluster.start()
        self.ctl("put", "often", "x")
        self.assertIn("can run this cluster is 0.8", self.ctl("upgrade", "finish").stdout)
        eventually("it is audited", lambda: "step = finish" in (self.member.data / "audit.log").read_text())
        self.ctl("snapshot", "save", backup := str(self.cluster.directory / "backup"))
        self.member.kill()
        shutil.rmtree(self.member.data)
        self.ctl("snapshot", "restore", backup, "--data-dir", str(self.member.data), "--name", "n1",
                 "--initial-cluster", self.cluster.member_list)
        self.assertEqual(data_format(self.member), 11)
        self.restart()

    def test_four_of_five_founders_take_ttls_jobs_and_users(self):
        self.create(5)
        self.cluster.members.pop()
        self.cluster.health = ["health"]
        self.cluster.start()
        self.ctl("put", "k", "v", "--ttl", "1h")
        self.ctl("job", "run", "j", "--id", "1", "--", "true")
        self.ctl("user", "add", "ann", "--identity", "spiffe://example.org/ann")


if __name__ == "__main__":
    unittest.main()
