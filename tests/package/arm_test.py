"""The arm64 archive under qemu-user, beside the x86-64 one. `portable` unpacks both, and runs this."""

import os
import shlex
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import stored
from harness import BIN, Cluster, Group, eventually
from printed import await_level
from releases import HERE, LEVELS, NEWEST

PAGE_BYTES = 4096, 16384, 65536
LMDB_PAGE_BYTES_MAX = 32768


def emulated(page_bytes):
    """A folder of scripts that run the arm64 programs. Their address space is smaller than LMDB's full map."""
    folder = Path(f"emulated-{page_bytes}").resolve()
    folder.mkdir(exist_ok=True)
    for name in "coordd", "coordctl":
        command = shlex.join(["qemu-aarch64", "-cpu", "neoverse-n1", "-p", str(page_bytes), "-R", "32G",
                              os.path.abspath(f"aarch64/bin/{name}")])
        (folder / name).write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        (folder / name).chmod(0o755)
    return folder


def write(member, count, value_bytes):
    """The keys have bytes above 127, whose order would depend on the sign of char."""
    def put(number):
        response = member.request("PUT", f"/v1/kv/key%{number % 256:02x}", os.urandom(value_bytes))
        assert response.status < 300, response.body
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(put, range(count)))


def leave_behind(cluster, member):
    """Stops the member, and writes until the others have dropped the log that it needs."""
    member.stop()
    segments = [min(other.data.glob("log/*.log")) for other in cluster.members if other is not member]

    def dropped():
        write(cluster.leader(), 1000, 4001)
        return not any(path.exists() for path in segments)
    eventually("the log is cut", dropped, 120)


def state_of(member):
    """The member's own records, without the backup's label. One of them holds the running digest."""
    backup = member.data.with_suffix(".backup")
    backup.unlink(missing_ok=True)
    Group([member], member.binaries).coordctl("snapshot", "save", "--stale", str(backup))
    records = backup.read_bytes()
    return records[:records.rindex(b"coord-backup")]


def expect_equal_states(cluster):
    eventually("all members have the same state", lambda: len(set(map(state_of, cluster.members))) == 1, 60)


def lmdb_page_bytes(member):
    with (member.data / "state/data.mdb").open("rb") as file:
        return int.from_bytes(file.read(44)[40:], "little")  # mm_psize of the first meta page


class Arm(unittest.TestCase):
    def test_member_catches_up_by_snapshot_leads_and_has_the_same_digest(self):
        for page_bytes in PAGE_BYTES:
            cluster = Cluster(3, ["--log-bytes-kept=0", "--election-timeout-ms=2000"])
            other, _, arm = cluster.members
            arm.binaries = emulated(page_bytes)
            with self.subTest(page_bytes), cluster:
                await_level(arm, LEVELS[NEWEST])
                leave_behind(cluster, arm)
                cluster.start()
                arm.expect_log("installed the leader's snapshot")
                self.assertEqual(lmdb_page_bytes(arm), min(page_bytes, LMDB_PAGE_BYTES_MAX))

                cluster.coordctl("leader", "transfer", arm.name)
                write(arm, 256, 101)
                Group([arm], arm.binaries).coordctl("lock", "job", "--", "true")
                self.assertIs(cluster.leader(), arm)
                expect_equal_states(cluster)

                # Each architecture recovers from the other's files.
                arm.kill()
                other.kill()
                arm.binaries, other.binaries = BIN, arm.binaries
                cluster.start()
                write(other, 256, 1001)
                expect_equal_states(cluster)

    def test_files_are_read_and_written_as_by_the_last_release_on_x86_64(self):
        for page_bytes in PAGE_BYTES:
            for kind in *stored.KINDS, "written":
                with self.subTest(page_bytes, kind=kind):
                    self.assertEqual(stored.compare(emulated(page_bytes), LEVELS[NEWEST], HERE / NEWEST, kind), [])


if __name__ == "__main__":
    unittest.main()
