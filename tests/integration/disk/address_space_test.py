"""A member whose address space is smaller than LMDB's full map."""

import base64
import json
import shutil
import subprocess
import unittest

from harness import BIN, ENVIRONMENT, Cluster, Member, skip

LIMITED = ["prlimit", f"--as={17 << 30}"]  # a map of 16 GiB would fit, but no second one


class AddressSpace(unittest.TestCase):
    def setUp(self):
        if BIN.parent.name in ("asan", "tsan"):
            skip("a sanitizer needs terabytes of addresses")

    def test_existing_state_opens_and_an_import_fits(self):
        with Cluster(1) as cluster:
            member, snapshot = cluster.members[0], cluster.directory / "etcd.db"
            cluster.coordctl("put", "mode", "blue")
            member.stop()
            member.wrapper = LIMITED
            cluster.start()
            lines = member.request("POST", "/v3/maintenance/snapshot", {}).body.splitlines()
            snapshot.write_bytes(b"".join(base64.b64decode(json.loads(line)["result"]["blob"]) for line in lines))
            member.kill()
            shutil.rmtree(member.data)
            subprocess.run([*LIMITED, BIN / "coordctl", "snapshot", "restore", snapshot, "--data-dir", member.data,
                            "--name", "n1", "--initial-cluster", cluster.member_list], env=ENVIRONMENT, check=True)
            cluster.start()
            self.assertEqual(cluster.coordctl("get", "mode").stdout.strip(), "blue")

    def test_snapshot_has_room_beside_the_state(self):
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
            new.wrapper = LIMITED
            new.start("--join", first.address)
            new.expect_log("waits to be added")
            cluster.coordctl("member", "add", "n2", "--peer", new.peer_address)
            new.expect_log("installed the leader's snapshot")
            self.assertIn("data.mdb can grow to only 4096 MiB", new.log())
            self.assertNotIn("can grow to only 4096 MiB", first.log())


if __name__ == "__main__":
    unittest.main()
