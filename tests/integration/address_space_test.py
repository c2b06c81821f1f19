"""A member whose address space is smaller than LMDB's full map."""

import shutil
import unittest

from harness import BIN, Cluster, Member, skip


class AddressSpace(unittest.TestCase):
    def test_snapshot_has_room_beside_the_state(self):
        if BIN.parent.name in ("asan", "tsan"):
            skip("a sanitizer needs terabytes of addresses")
        with Cluster(1) as cluster:
            # A restored cluster has no log from before the backup, so a new member needs a snapshot.
            first, backup = cluster.members[0], str(cluster.directory / "backup")
            cluster.coordctl("put", "mode", "blue")
            cluster.coordctl("snapshot", "save", backup)
            first.kill()
            shutil.rmtree(first.data)
            cluster.coordctl("snapshot", "restore", backup, "--data-dir", str(first.data), "--name", "n1",
                             "--initial-cluster", cluster.member_list)
            cluster.start()

            new = Member("n2", cluster.directory)
            self.addCleanup(new.kill)
            new.wrapper = ["prlimit", f"--as={17 << 30}"]  # a map of 16 GiB would fit, but no second one
            new.start("--join", first.address)
            new.expect_log("waits to be added")
            cluster.coordctl("member", "add", "n2", "--peer", new.peer_address)
            new.expect_log("installed the leader's snapshot")
            self.assertIn("data.mdb can grow to only 4096 MiB", new.log())
            self.assertNotIn("can grow to only 4096 MiB", first.log())


if __name__ == "__main__":
    unittest.main()
