"""The feature level of new, old and restored clusters. tests/releases/upgrade also runs the previous version."""

import json
import shutil
import unittest
from functools import partial

from harness import BIN, ROOT, STEADY, Cluster, eventually, slow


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

    def create_old(self, release):
        self.create(1)
        shutil.unpack_archive(ROOT / f"tests/releases/{release}/data.tar.xz", self.cluster.directory)
        self.member.data, self.member.flags = self.cluster.directory / "killed", ["--advertise-peer=127.0.0.1:4702"]

    def status(self):
        return json.loads(self.ctl("-o", "json", "status").stdout)

    def test_an_upgrade_shows_in_status_until_it_is_finished(self):
        self.create_old("a46f3ab0")
        self.restart()
        self.assertIn("coordctl upgrade finish", self.ctl("status").stderr)
        self.assertEqual((self.status()["feature_level"], self.status()["oldest_version"]), (9, "0.9"))
        self.assertEqual(data_format(self.member), 11)
        self.ctl("upgrade", "finish")
        self.assertNotIn("upgrade", self.ctl("status").stderr)
        self.assertEqual((self.status()["feature_level"], data_format(self.member)), (10, 12))

    @slow
    def test_the_rise_does_not_block_the_loop_if_a_sync_takes_300_ms(self):
        self.create_old("a46f3ab0")
        syncs = self.cluster.directory / "syncs-on-the-loop"
        self.member.environment |= {"LD_PRELOAD": str(BIN / "slow_disk.so"), "COORD_TEST_SYNC_MS": "300",
                                    "COORD_TEST_LOOP_SYNCS": str(syncs)}
        self.restart()
        syncs.write_text("")  # the start has some
        self.ctl("upgrade", "finish")
        self.assertEqual((data_format(self.member), syncs.read_text()), (12, ""))

    def test_a_cluster_from_a_file_repeats_no_token_of_the_one_that_it_replaces(self):
        tokens = []
        for _ in range(2):
            with Cluster(1, STEADY, from_file=True) as cluster:
                tokens += [int(cluster.coordctl("lock", "l", "--", "sh", "-c", "echo $COORD_LOCK_TOKEN").stdout)]
                history = cluster.members[0].served("GET", "/v1/lock-history/l").json()
                self.assertEqual((len(history["holds"]), history["history_since"]), (1, None))
        self.assertGreater(tokens[1], tokens[0])

    def test_a_restart_does_not_lower_the_mark_to_the_level_of_its_checkpoint(self):
        self.create_old("5c88443d")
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
        self.assertIn("can run this cluster is 0.10", self.ctl("upgrade", "finish").stdout)
        eventually("it is audited", lambda: "step = finish" in (self.member.data / "audit.log").read_text())
        self.ctl("snapshot", "save", backup := str(self.cluster.directory / "backup"))
        self.member.kill()
        shutil.rmtree(self.member.data)
        self.ctl("snapshot", "restore", backup, "--data-dir", str(self.member.data), "--name", "n1",
                 "--initial-cluster", self.cluster.member_list)
        self.assertEqual(data_format(self.member), 12)
        self.restart()

    def test_four_of_five_founders_take_ttls_jobs_and_users(self):
        self.create(5)
        self.cluster.members.pop()
        self.cluster.health = ["health"]
        self.cluster.start()
        self.ctl("put", "k", "v", "--ttl", "1h")
        self.ctl("job", "run", "j", "--id", "1", "--", "true")
        self.ctl("user", "add", "ann", "--identity", "spiffe://example.org/ann")
        self.assertEqual(self.member.served("GET", "/v1/status").json()["feature_level"], 10)


if __name__ == "__main__":
    unittest.main()
