"""The data directory is private, however it was made, and its other uses keep working."""

import os
import shutil
import stat
import subprocess
import unittest
from contextlib import closing

from harness import BIN, FOUNDING, STEADY, Cluster, Member, eventually, skip, slow

MEMBER, OTHER = 61001, 61002  # ids of users and groups


def mode(path):
    return stat.S_IMODE(path.stat().st_mode)


def modes(directory):
    found = {}
    for folder, _, files in os.walk(directory, followlinks=True):
        for path in [directory / folder, *(directory / folder / name for name in files)]:
            try:
                found[str(path.relative_to(directory))] = mode(path)
            except FileNotFoundError:
                pass  # a running member's draft
    return found


def exposed(directory):
    return {name for name, bits in modes(directory).items() if bits & 0o077}


def widen(directory, folders=0o755):
    """As version 0.8 left it, or wider."""
    for name in modes(directory):
        if name != "audit.log":
            (directory / name).chmod(folders if (directory / name).is_dir() else 0o644)


class Site(unittest.TestCase):
    def setUp(self):
        self.addCleanup(os.umask, os.umask(0))
        self.cluster = self.enterContext(closing(Cluster(1, STEADY)))
        [self.member] = self.cluster.members
        self.folder, self.data = self.cluster.directory, self.member.data
        self.members = f"members = {self.cluster.member_list}\n"

    def serve(self):
        """Starts the member, fills it, and stops it."""
        self.cluster.start()
        self.cluster.coordctl("--timeout", "30s", "put", "secret", "v" * 5000)
        self.cluster.coordctl("--timeout", "30s", "role", "add", "audited", "--ensure")
        self.member.stop()

    def backup(self):
        with Cluster(1, STEADY) as source:
            source.coordctl("--timeout", "30s", "put", "old", "v" * 5000)
            source.coordctl("--timeout", "30s", "snapshot", "save", str(self.folder / "backup"))
        return str(self.folder / "backup")

    def restore(self, backup, directory, check=True):
        return self.cluster.coordctl("snapshot", "restore", backup, "--data-dir", str(directory), "--name", "n1",
                                     "--initial-cluster", self.cluster.member_list, check=check)


class Modes(Site):
    def test_NewDirectory_IsPrivate_ButNotItsParents(self):
        self.member.data = f"{self.folder}/a/b/"
        self.serve()
        self.assertLessEqual({"identity", "audit.log", "state/data.mdb"}, set(modes(self.folder / "a/b")))
        self.assertEqual(exposed(self.folder / "a"), {"."})

    def test_MemberThatWaitsForItsCluster_HasAPrivateDirectory(self):
        (self.folder / "conf").write_text(f"found-before = 2000-01-01T00:00:00Z\n{self.members}")
        self.member.start("--cluster-file", str(self.folder / "conf"))
        eventually("it has locked the directory", (self.data / "lock").exists)
        self.assertEqual(exposed(self.data), set())

    def test_OldDirectory_BecomesPrivate_ButNotByARefusedStartOrAReading(self):
        self.serve()
        for folders in 0o755, 0o750:
            (self.data / "lost+found").mkdir(exist_ok=True)
            widen(self.data, folders)
            before = modes(self.data)
            subprocess.run([*self.member.command(), "--check-config"], capture_output=True, check=True)
            stranger = Member("n2", self.folder)
            stranger.data = self.data
            self.addCleanup(stranger.kill)
            stranger.start()
            stranger.expect_log("belongs to the member 'n1'")
            stranger.process.wait(60)
            self.cluster.coordctl("snapshot", "recover", f"{self.folder}/saved", "--data-dir", str(self.data), "--yes")
            self.assertEqual(modes(self.data), before)
            self.serve()
            self.assertEqual(exposed(self.data), {"lost+found"})

    def test_Links_AreFollowed(self):
        self.serve()
        widen(self.data)
        for link, target in (self.data / "log", "fast"), (self.data, "real"):
            link.symlink_to(link.rename(self.folder / target))
        self.serve()
        self.assertEqual(exposed(self.folder / "real") | exposed(self.folder / "fast"), set())

    def test_DirectoriesWithOtherUses_KeepTheirModes_AndTheFilesArePrivate(self):
        self.data.mkdir(0o755)
        (self.data / "notes").touch(0o644)
        self.member.wrapper, self.member.data = ["env", "-C", str(self.data)], "."
        self.serve()
        self.assertEqual(exposed(self.data), {".", "notes"})
        (self.data / "log/theirs").touch()
        widen(self.data)
        self.serve()
        self.assertEqual(exposed(self.data), {".", "notes", "log", "log/theirs"})

    def test_StickyDirectory_KeepsItsMode(self):
        self.data.mkdir(0o1777)
        self.serve()
        self.assertEqual((mode(self.data), exposed(self.data)), (0o1777, {"."}))

    def test_Restore_IsPrivate_AndAFailedOneChangesNothing(self):
        backup = self.backup()
        self.restore(backup, self.folder / "a/b")
        self.assertEqual(exposed(self.folder / "a"), {"."})
        self.data.mkdir(0o755)
        (self.folder / "cut").write_bytes((self.folder / "backup").read_bytes()[:-200])
        self.assertNotEqual(self.restore(str(self.folder / "cut"), self.data, check=False).returncode, 0)
        self.assertEqual(modes(self.data), {".": 0o755})
        self.restore(backup, self.data)
        self.assertEqual(exposed(self.data), set())

    def test_RestoreFrom_IsPrivate(self):
        self.data.mkdir(0o755)
        (self.folder / "conf").write_text(f"{FOUNDING}restore-from = {self.backup()}\n{self.members}")
        self.member.flags = ["--cluster-file", str(self.folder / "conf")]
        self.serve()
        self.assertEqual(exposed(self.data), set())

    @slow
    def test_RebuiltMember_IsPrivate(self):
        with Cluster(3) as cluster:
            member = cluster.follower()
            cluster.await_discoverable()
            member.stop()
            widen(member.data)
            member.start(*member.flags, "--rebuild")
            eventually("the cluster is healthy", cluster.healthy, 90)
            member.stop()
            self.assertEqual(exposed(member.data), set())


@slow
class OtherUsers(Site):
    def setUp(self):
        if os.geteuid() != 0 or not shutil.which("setpriv"):
            skip("needs root and setpriv")
        super().setUp()
        self.folder.chmod(0o755)
        self.member.binaries = self.folder
        shutil.copy(BIN / "coordd", self.folder)
        self.member.wrapper = self.user(MEMBER, MEMBER)

    @staticmethod
    def user(user, group):
        return ["setpriv", f"--reuid={user}", f"--regid={group}", "--clear-groups"]

    def readable(self, group):
        """The files that another user of the group can read, by their names."""
        return {name for name in modes(self.data) if (self.data / name).is_file() and subprocess.run(
            [*self.user(OTHER, group), "head", "-c1", self.data / name], capture_output=True).returncode == 0}

    def test_VolumeOfRoot_ServesAnyUserOfItsGroup_WithPrivateContents(self):
        self.data.mkdir()
        self.data.chmod(0o2775)
        self.member.wrapper = self.user(MEMBER, 0)
        self.serve()
        self.assertEqual((mode(self.data), self.readable(0)), (0o2775, set()))
        # What the kubelet does for fsGroup. The pod then comes back with the same user, or another.
        for user in MEMBER, MEMBER + 10:
            subprocess.run(["chmod", "-R", "g+rwX", self.data], check=True)
            self.member.wrapper = self.user(user, 0)
            self.serve()
            if user == MEMBER:
                self.assertEqual(self.readable(0), {"audit.log"})
        self.assertEqual(self.readable(OTHER), set())

    def test_LogOnAVolumeOfRoot_HasPrivateSegments(self):
        self.data.mkdir()
        os.chown(self.data, MEMBER, MEMBER)
        self.serve()
        widen(self.data, 0o775)
        for path in self.data, self.data / "log":
            os.chown(path, 0, MEMBER)
        self.serve()
        self.assertEqual(self.readable(MEMBER), set())

    def test_LogShipper_KeepsReadingTheAuditLog_AndNothingElse(self):
        self.data.mkdir()
        os.chown(self.data, MEMBER, MEMBER)
        self.serve()
        widen(self.data, 0o750)
        (self.data / "audit.log").chmod(0o640)
        self.serve()
        self.assertEqual(self.readable(MEMBER), {"audit.log"})

    def test_RestoreByRoot_ServesAfterAChown(self):
        self.data = self.member.data = self.folder / "new/parent/data"
        self.restore(self.backup(), self.data)
        subprocess.run(["chown", "-R", f"{MEMBER}:{MEMBER}", self.data], check=True)
        self.assertEqual(self.readable(MEMBER), set())
        self.serve()


if __name__ == "__main__":
    unittest.main()
