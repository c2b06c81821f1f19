"""What a stall of all disks costs, on ext4 and loop devices of this test's own (P11). Needs root."""

import os
import subprocess
import sys
import tempfile
import time
import unittest
from contextlib import ExitStack, closing, contextmanager
from unittest import mock

from harness import BIN, ENVIRONMENT, ROOT, Cluster, eventually, skip

sys.path.append(str(ROOT / "jepsen"))
from capabilities import have_loop_devices  # noqa: E402
from world.disk import MEGABYTE, Disk  # noqa: E402
from world.sandbox import CLONE_NEWNS, CannotTest, sh, unshare  # noqa: E402

STALL_SECONDS = 15  # one and a half times the default TTL
LOST = 5  # coordctl's exit code
COLD_VALUE = os.urandom(200_000)
# Records its token, or that another holder's work still runs.
WORK = 'exec 9>>"$0"; if flock -n 9; then echo "$COORD_LOCK_TOKEN"; else echo overlap; fi >&9; exec sleep 1d'


def setUpModule():
    if not have_loop_devices():
        skip("needs root, loop devices and mkfs.ext4")
    try:
        unshare(CLONE_NEWNS)
    except CannotTest as error:
        skip(str(error))
    sh("mount", "--make-rprivate", "/")


@contextmanager
def frozen(disk):
    """Not even SIGKILL ends a process that waits for the disk. So a watchdog thaws it if this test dies or hangs."""
    assert disk.path.is_mount()
    watchdog = f'timeout {4 * STALL_SECONDS} cat; fsfreeze --unfreeze "$0"'
    # The watchdog is no child, because ctest kills those. Leaving the block closes its input.
    with subprocess.Popen(["setsid", "--fork", "sh", "-c", watchdog, disk.path], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
        disk.freeze()
        try:
            yield
        finally:
            disk.thaw()
            process.communicate()


class Stall(unittest.TestCase):
    """Three members with default settings. Each has a holder of a lock, and a rival that waits at the next one."""

    def setUp(self):
        self.cluster = Cluster()
        self.addCleanup(self.cluster.close, show_logs=True)
        # The members' devices are files on this disk, so freezing it stalls them below their file systems.
        self.backing = self.mount(self.cluster.directory / "backing", 2000 * MEGABYTE)
        with mock.patch.object(tempfile, "tempdir", str(self.backing.path)):
            self.disks = [self.mount(member.data, 400 * MEGABYTE) for member in self.cluster.members]
        for member in self.cluster.members:
            member.data /= "data"
            self.addCleanup(member.kill)
        self.cluster.start()

    def mount(self, path, size):
        disk = Disk(path, loop=True, size=size)
        self.addCleanup(os.close, disk.descriptor)
        self.addCleanup(sh, "umount", "--lazy", str(path))
        return disk

    def hold_locks(self):
        members = self.cluster.members
        self.holders = [self.lock(number, member) for number, member in enumerate(members)]
        eventually("the holders work", lambda: self.count_grants() == [1, 1, 1])
        for number in range(3):
            self.lock(number, members[number - 1])
            eventually("the rival waits", lambda: members[0].served("GET", f"/v1/locks/{number}").json()["waiters"])

    def lock(self, number, member):
        history = self.cluster.directory / f"lock{number}"
        history.touch()
        process = self.enterContext(subprocess.Popen(
            [BIN / "coordctl", "--endpoints", member.address, "lock", str(number), "--", "sh", "-c", WORK, history],
            env=ENVIRONMENT, stdin=subprocess.DEVNULL))
        self.addCleanup(process.terminate)
        return process

    def count_grants(self):
        """For each lock. Fails if two holders have worked at once, or if a token has not grown."""
        histories = [(self.cluster.directory / f"lock{number}").read_text().split() for number in range(3)]
        for tokens in histories:
            self.assertNotIn("overlap", tokens)
            self.assertEqual(tokens, sorted(set(tokens), key=int))
        return list(map(len, histories))

    def terms(self):
        return [member.served("GET", "/v1/status").json()["term"] for member in self.cluster.members]

    def expect_write_to_hang(self, leader):
        self.assertEqual(leader.request("PUT", "/v1/kv/stalled?timeout=1s", "x").status, 504)

    def expect_loop_to_hang(self, member):
        with closing(member.connect(timeout=2)) as connection, self.assertRaises(TimeoutError):
            connection.request("GET", "/livez")
            connection.getresponse()

    def expect_losses(self):
        """During the stall, so that no holder relies on a member to stop it."""
        self.assertEqual([holder.wait(2 * STALL_SECONDS) for holder in self.holders], [LOST] * 3)
        self.assertEqual(self.count_grants(), [1, 1, 1])

    def expect_return(self, grants):
        eventually("the cluster is healthy", self.cluster.healthy)
        self.cluster.coordctl("put", "after", "x")
        eventually(f"each lock has had {grants} holders", lambda: self.count_grants() == [grants] * 3, 60)

    def test_stalled_writes_cost_no_lock_and_no_election(self):
        self.hold_locks()
        leader, terms = self.cluster.leader(), self.terms()
        with frozen(self.backing):
            self.expect_write_to_hang(leader)
            time.sleep(STALL_SECONDS)
            self.expect_write_to_hang(leader)
        self.assertEqual([holder.poll() for holder in self.holders], [None] * 3)
        self.expect_return(grants=1)
        self.assertEqual(self.terms(), terms)

    def test_health_reports_a_stall_instead_of_refused_puts(self):
        leader = self.cluster.leader()
        leader.served("POST", "/v3/maintenance/alarm", {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": "1"})
        self.assertIn("puts and new locks are refused", self.cluster.coordctl("health").stdout)

        def stalled():
            done = self.cluster.coordctl("health", check=False)
            return done if "check the members' disks" in done.stderr else None
        with frozen(self.backing):
            self.assertEqual(leader.request("DELETE", "/v1/kv/stalled?timeout=1s").status, 504)
            done = eventually("health reports the stall", stalled)
        self.assertEqual((done.returncode, done.stdout), (7, ""))

    def test_frozen_file_system_of_only_the_leader_costs_no_lock(self):
        self.cluster.await_discoverable()
        self.hold_locks()
        with frozen(self.disks[self.cluster.members.index(self.cluster.leader())]):
            time.sleep(STALL_SECONDS)
        self.assertEqual([holder.poll() for holder in self.holders], [None] * 3)
        self.expect_return(grants=1)

    def test_frozen_file_systems_cost_the_locks_but_allow_no_second_holder(self):
        self.hold_locks()
        with ExitStack() as stack:
            for disk in self.disks:
                stack.enter_context(frozen(disk))
            self.expect_losses()
        self.expect_return(grants=2)

    def test_cold_read_costs_the_locks_but_allows_no_second_holder(self):
        self.cluster.members[0].served("PUT", "/v1/kv/cold", COLD_VALUE)
        for member in self.cluster.members:  # moves the value from memory to a file
            member.stop()
        self.cluster.start()
        self.hold_locks()
        leader = self.cluster.leader()
        for path in leader.data.glob("state/*.values"):
            with path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        with frozen(self.backing), closing(leader.connect()) as reader:
            self.expect_write_to_hang(leader)  # a loop device's reads queue behind its writes
            reader.request("GET", "/v1/kv/cold")
            time.sleep(0.5)
            self.expect_loop_to_hang(leader)
            self.expect_losses()
        self.expect_return(grants=2)
        self.assertEqual(leader.served("GET", "/v1/kv/cold").body, COLD_VALUE)


if __name__ == "__main__":
    unittest.main()
