"""Members recover by themselves from full disks and quotas. Mounting needs root or a user namespace."""

from __future__ import annotations

import base64
import contextlib
import http.client
import os
import shutil
import signal
import subprocess
import sys
import threading
import unittest
from pathlib import Path
from unittest import mock

from harness import BIN, ENVIRONMENT, FOUNDING, ROOT, Cluster, Member, Response, eventually, skip

sys.path.append(str(ROOT / "jepsen"))
from world.sandbox import CLONE_NEWNS, CannotTest, unshare  # noqa: E402

MIB = 1 << 20
VALUE = os.urandom(MIB // 2)
HEADERS: dict[str, str] = {}


def run(*command: str | Path) -> None:
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def put(member: Member, key: str, value: bytes = VALUE) -> Response:
    return member.request("PUT", f"/v1/kv/{key}", value, HEADERS)


def get(member: Member, path: str) -> Response:
    return member.request("GET", f"/v1/{path}", headers=HEADERS)


def fill(disk: Path) -> None:
    """Takes the last byte with an unrelated file."""
    with contextlib.suppress(OSError), (disk / "filler").open("ab", buffering=0) as filler:
        while True:
            filler.write(VALUE[:4096])


class SpaceTest(unittest.TestCase):
    def create(self, size: int) -> list[Member]:
        self.cluster = Cluster(size, ["--election-ms", "1500"] if size > 1 else [])
        self.addCleanup(self.cluster.close, show_logs=True)
        self.first = self.cluster.members[0]
        self.first.flags += ["--leader-priority", "9"]
        return self.cluster.members

    def mount(self, member: Member, *source: str | Path) -> None:
        member.data.mkdir()
        if os.geteuid() != 0:
            try:
                unshare(CLONE_NEWNS)
            except CannotTest as error:
                skip(str(error))
        if subprocess.run(["mount", *source, member.data]).returncode != 0:
            skip("cannot mount a file system")
        self.addCleanup(run, "umount", "--lazy", member.data)

    def small_disk(self, member: Member, options: str = "size=96m") -> None:
        self.mount(member, "-t", "tmpfs", "-o", options, "tmpfs")

    def failing_disk(self, member: Member) -> Path:
        """Returns the directory for the files that failing_disk.cc lists."""
        faults = self.cluster.directory
        member.environment |= {"LD_PRELOAD": str(BIN / "failing_disk.so"), "FAILING_DISK": str(faults),
                               "ASAN_OPTIONS": "verify_asan_link_order=0"}
        return faults

    def restart_after_sigbus(self, member: Member) -> None:
        ended = threading.Event()

        def supervise() -> None:
            while not ended.wait(0.1):
                if (process := member.process) and process.poll() == -signal.SIGBUS:
                    member.start()
        supervisor = threading.Thread(target=supervise)
        supervisor.start()
        self.addCleanup(supervisor.join)
        self.addCleanup(ended.set)

    def start(self) -> None:
        self.cluster.start()
        eventually("n1 leads", lambda: self.cluster.coordctl("leader", "transfer", "n1", check=False).returncode == 0
                   or self.cluster.leader() is self.first)

    def write(self, prefix: str, mib: int) -> None:
        for number in range(2 * mib):
            eventually("a write succeeds", lambda: put(self.first, f"{prefix}/{number}").status == 200)

    def write_until_refused(self, prefix: str) -> str:
        for number in range(1000):
            body = eventually("n1 responds", lambda: put(self.first, f"{prefix}/{number}")).body
            if b"storageFull" in body:
                return body.decode()
        self.fail(f"no write was refused; the last response: {body!r}")

    def delete(self, prefix: str) -> None:
        self.cluster.coordctl("--timeout", "60s", "del", f"{prefix}/", "--prefix", "--yes")

    def await_writes(self, seconds: float = 60) -> None:
        eventually("writes resume", lambda: put(self.first, "last", b"1").status == 200, seconds)

    def checkpoint(self) -> None:
        self.assertEqual(get(self.first, "snapshot").status, 200)

    def overfill_follower(self, kept_mib: int) -> Member:
        """Leaves n3 full and behind, and the cluster with that much data."""
        follower = self.cluster.members[2]
        self.small_disk(follower)
        self.start()
        self.write("kept", kept_mib)
        self.write("old", 110 - kept_mib)
        eventually("n3 is exhausted", lambda: "stops appending" in follower.log())
        follower.kill()
        self.delete("old")
        revision = put(self.first, "last", b"1").json()["revision"]
        self.cluster.coordctl("--timeout", "60s", "compact", str(revision))
        self.checkpoint()
        return follower

    def await_return(self, follower: Member) -> None:
        eventually("n3 has caught up", lambda: get(follower, "kv/last").status == 200, 120)
        eventually("n3 votes", lambda: [m["role"] == "learner" for m in get(self.first, "members").json()["members"]]
                   == [False] * 3)
        self.cluster.members[1].kill()
        self.await_writes()
        self.assertEqual(get(follower, "kv/kept/0").body, VALUE)

    def test_Follower_takes_a_small_snapshot_and_keeps_its_id(self) -> None:
        self.create(3)
        follower = self.overfill_follower(1)
        follower.start()
        self.await_return(follower)
        self.assertNotIn("rebuilding", follower.log())

    def test_Rebuild_makes_room_for_a_large_snapshot(self) -> None:
        self.create(3)
        follower = self.overfill_follower(30)
        fill(follower.data)
        follower.start()
        self.await_return(follower)

    def test_ClusterFile_rebuilds_too(self) -> None:
        members = self.create(3)
        file = self.cluster.directory / "cluster"
        file.write_text(f"{FOUNDING}members = {self.cluster.member_list}\n")
        for member in members:
            member.flags[:2] = ["--cluster-file", str(file)]
        follower = self.overfill_follower(30)
        follower.start()
        self.await_return(follower)

    @mock.patch.dict(HEADERS, Authorization="Basic " + base64.b64encode(b"root:first secret").decode())
    @mock.patch.dict(ENVIRONMENT, COORDCTL_USER="root", COORDCTL_PASSWORD="first secret")
    def test_RefusedRebuild_leaves_the_member_as_it_was(self) -> None:
        members = self.create(3)
        file = self.cluster.directory / "password"
        file.write_text("first secret")
        for member in members:
            member.flags += ["--first-admin", "root", "--first-admin-password-file", str(file)]
        follower = self.overfill_follower(30)
        identity = (follower.data / "identity").read_text()
        follower.start()
        eventually("the rebuild is refused", lambda: "the rebuild failed" in follower.log(), 120)
        # The listed options name the owner by an id that is invalid in a user namespace.
        run("mount", "--options-mode=ignore", "-o", "remount,size=256m", follower.data)
        self.await_return(follower)
        self.assertEqual((follower.data / "identity").read_text(), identity)

    def test_Majority_of_small_followers_is_freed_by_deletes(self) -> None:
        for follower in self.create(3)[1:]:
            self.small_disk(follower)
        self.start()
        self.write_until_refused("old")
        self.delete("old")
        self.await_writes()

    def test_Deletes_free_space_behind_a_blocked_checkpoint(self) -> None:
        member, = self.create(1)
        self.small_disk(member, "size=128m")
        self.start()
        self.assertFalse((member.data / "ballast").exists(), "a member with little data holds nothing")
        for restarts in (False, True):
            self.write("old", 40)
            self.checkpoint()
            self.write("old/pending", 2)
            if restarts:
                member.kill()
            fill(member.data)
            if restarts:
                member.start()
            eventually("writes are refused", lambda: b"storageFull" in put(member, "last", b"1").body)
            self.delete("old")
            self.await_writes()
            (member.data / "filler").unlink()

    def test_Inodes_are_named(self) -> None:
        member, = self.create(1)
        self.small_disk(member, "size=256m,nr_inodes=64")
        self.start()
        self.write("old", 6)
        with contextlib.suppress(OSError):
            for number in range(64):
                (member.data / f"filler{number}").touch()
        self.assertIn("no free inodes", self.write_until_refused("old"))
        for filler in member.data.glob("filler*"):
            filler.unlink()
        self.await_writes()

    def test_Quota_is_named_and_freed_by_deletes_or_by_raising_it(self) -> None:
        if shutil.which("mkfs.btrfs") is None:
            skip("no mkfs.btrfs")
        member, = self.create(1)
        image = self.cluster.directory / "image"
        run("truncate", "--size=3G", image)
        run("mkfs.btrfs", "--quiet", image)
        self.mount(member, "-o", "loop", image)
        run("btrfs", "quota", "enable", member.data)
        member.data /= "limited"
        run("btrfs", "subvolume", "create", member.data)
        run("btrfs", "qgroup", "limit", "200M", member.data)
        self.restart_after_sigbus(member)
        self.start()
        self.write("kept", 1)
        self.assertIn("disk quota", self.write_until_refused("old"))
        self.delete("old")
        self.await_writes()
        # The log, too, must wait if another file takes the rest.
        self.write("old", 50)
        fill(member.data)
        self.write_until_refused("old")
        member.kill()
        member.start()
        eventually("the quota is named again", lambda: b"disk quota" in put(member, "old/0").body)
        eventually("the data is there", lambda: get(member, "kv/kept/0").body == VALUE)
        run("btrfs", "qgroup", "limit", "2G", member.data)
        self.await_writes()

    def test_MetaPage_without_room_stops_only_new_data(self) -> None:
        member, = self.create(1)
        faults = self.failing_disk(member)
        self.start()
        self.write("kept", 1)
        self.checkpoint()
        (faults / "meta").touch()
        self.assertIn("disk quota", self.write_until_refused("old"))
        self.assertEqual(get(member, "kv/kept/0").body, VALUE)
        for _ in range(300):
            self.assertEqual(member.request("DELETE", "/v1/kv/kept/0").status, 200)
            self.assertIn(b"storageFull", put(member, "new").body)
        self.delete("kept")
        (faults / "lock").touch()
        eventually("reopening raises SIGBUS", lambda: not member.running())
        self.assertIn("If it is only full, free some space", member.log())
        self.assertFalse((member.data / "ballast").exists())
        (faults / "meta").unlink()
        member.kill()
        self.start()
        self.await_writes()
        self.checkpoint()
        member.kill()
        self.start()
        self.assertEqual(get(member, "kv/old/0").body, VALUE)
        self.assertEqual([get(member, f"kv/kept/{number}").status for number in (0, 1)], [404, 404])
        self.assertNotIn("damaged", member.log())

    def test_Backup_gives_way_to_writes_after_a_refused_meta_page(self) -> None:
        member, = self.create(1)
        faults = self.failing_disk(member)
        self.start()
        self.write("kept", 60)
        with contextlib.closing(member.connect()) as connection:
            connection.request("GET", "/v1/snapshot")
            backup = connection.getresponse()
            (faults / "meta").touch()
            self.write_until_refused("old")
            (faults / "meta").unlink()

            def accepts_writes() -> bool:
                backup.read(16384)  # keeps the backup from timing out
                return put(member, "last", b"1").status == 200
            eventually("writes resume", accepts_writes, 20)
            self.assertRaises((http.client.IncompleteRead, ConnectionError), backup.read)
        self.checkpoint()

    def test_ShortWrites_are_repeated_but_a_failed_sync_is_not(self) -> None:
        member, = self.create(1)
        faults = self.failing_disk(member)
        self.start()
        (faults / "short").touch()
        self.assertIn("disk quota", self.write_until_refused("old"))
        (faults / "short").unlink()
        self.await_writes()
        self.checkpoint()
        self.await_writes()
        (faults / "sync").touch()
        self.cluster.coordctl("--timeout", "2s", "snapshot", "save", "/dev/null", check=False)
        eventually("the member exits", lambda: not member.running())
        self.assertIn("txn_commit: Input/output error", member.log())


if __name__ == "__main__":
    result = unittest.main(exit=False).result
    if not result.wasSuccessful():
        sys.exit(1)
    for _, reason in result.skipped:
        skip(reason)
