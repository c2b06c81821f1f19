"""The arm64 archive under qemu-user, beside the x86-64 one. `portable` unpacks both, and runs this."""

import os
import shlex
import struct
import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import stored
from harness import BIN, Cluster, Group, eventually
from releases import HERE, LEVELS, SAME_FORMAT

LMDB_PAGE_BYTES_MAX = 32768
MAP_BYTES = 4 << 30  # what fitting_map_bytes() chooses with qemu's -R 32G


def emulated(page_bytes=4096):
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


def rewrite_with_pages(file, page_bytes):
    """Gives data.mdb the pages that LMDB chooses on such a kernel, and the length of its whole map. With larger pages
    than the host's, qemu-user maps a file only up to its end. It then uses the rest of the range for other memory,
    which is lost when LMDB unmaps the range."""
    page_bytes = min(page_bytes, LMDB_PAGE_BYTES_MAX)
    records = subprocess.check_output(["mdb_dump", "-a", file.parent])
    # An empty file is two pages with an MDB_meta. LMDB has no setting for their size.
    meta_page, magic, version, integer_keys, no_root, last_page = 8, 0xBEEFC0DE, 1, 8, -1, 1
    file.write_bytes(b"".join(
        struct.pack("<Q2xH4x II8xQ IH34xq 40xq Q", number, meta_page, magic, version, MAP_BYTES, page_bytes,
                    integer_keys, no_root, no_root, last_page).ljust(page_bytes, b"\0") for number in (0, 1)))
    subprocess.run(["mdb_load", file.parent], input=records, capture_output=True, check=True)
    os.truncate(file, MAP_BYTES)


class Arm(unittest.TestCase):
    def lead_and_compare(self, cluster, member):
        cluster.start()
        cluster.coordctl("leader", "transfer", member.name)
        write(member, 256, 101)
        Group([member], member.binaries).coordctl("lock", "job", "--", "true")
        worker = [BIN / "coordctl", "--endpoints", member.address, "group", "join", "workers", "--shards", "3"]
        self.assertEqual(subprocess.run([*worker, "--", "sh", "-c", "exit 42"], timeout=60).returncode, 42)
        self.assertIs(cluster.leader(), member)
        eventually("all members have the same state", lambda: len(set(map(state_of, cluster.members))) == 1, 60)

    def test_member_catches_up_by_snapshot_leads_and_has_the_same_digest(self):
        cluster = Cluster(3, ["--log-bytes-kept=0", "--election-ms=2000"])
        other, _, arm = cluster.members
        arm.binaries = emulated()
        with cluster:
            leave_behind(cluster, arm)
            arm.start()
            arm.expect_log("installed the leader's snapshot")
            self.lead_and_compare(cluster, arm)

            for page_bytes in 16384, 65536:
                arm.stop()
                rewrite_with_pages(arm.data / "state/data.mdb", page_bytes)
                arm.binaries = emulated(page_bytes)
                self.lead_and_compare(cluster, arm)

            # Each architecture recovers from the other's files.
            arm.kill()
            other.kill()
            arm.binaries, other.binaries = BIN, emulated()
            self.lead_and_compare(cluster, other)

    def test_files_are_read_and_written_as_by_the_last_releases_on_x86_64(self):
        for release in SAME_FORMAT:
            for kind in *stored.KINDS, "written":
                with self.subTest(kind, release=release):
                    self.assertEqual(stored.compare(emulated(), LEVELS[release], HERE / release, kind), [])


if __name__ == "__main__":
    unittest.main()
