"""Data directories and their files are moved, replaced and put back, before a start and while members run."""

import contextlib
import os
import shutil
import signal
import tempfile
import time
import unittest
from pathlib import Path

from harness import FOUNDING, Cluster, Member, eventually, free_port, wait_until

VALUE = b"precious" * 1000  # large enough for a value file


def contents(directory):
    return {path.relative_to(directory): path.is_file() and hash(path.read_bytes()) for path in directory.rglob("*")}


def aside(path):
    return path.with_name(path.name + ".aside")


def swap(path):
    """Exchanges the path with what was set aside. For a directory, that stands for a mount."""
    hidden = path.rename(path.with_name("hidden"))
    aside(path).rename(path)
    hidden.rename(aside(path))


def pause(member):
    member.signal(signal.SIGSTOP)
    os.waitpid(member.process.pid, os.WUNTRACED)


class Directory(unittest.TestCase):
    def run(self, result=None):
        before = len(result.failures + result.errors)
        super().run(result)
        self.cluster.close(show_logs=len(result.failures + result.errors) > before)

    def tearDown(self):
        for member in self.cluster.members:
            self.assertNotIn("/proc/self", member.log())

    def found(self, size, with_file):
        """Returns the stopped members of a cluster that holds VALUE."""
        flags = ("--election-ms", "200", "--heartbeat-ms", "40")
        self.cluster = Cluster(size, flags)
        self.file = self.cluster.directory / "cluster.conf"
        self.edit()
        for member in self.cluster.members if with_file else []:
            member.flags = ["--cluster-file", str(self.file), *flags]
        self.cluster.start()
        self.put("key")
        self.expect_value()
        self.stop()
        return self.cluster.members

    def edit(self, rest="\n", deadline=FOUNDING):
        self.file.write_text(f"{deadline}members = {self.cluster.member_list}{rest}")

    def stop(self):
        for member in self.cluster.members:
            member.stop()
            member.log_file.write_text("")

    def put(self, key, value=VALUE):
        eventually("a write succeeds",
                   lambda: self.cluster.members[0].request("PUT", f"/v1/kv/{key}", value).status < 300)

    def expect_value(self, key="key"):
        for member in self.cluster.members:
            if member.process is None:
                member.start()
        for member in self.cluster.members:
            eventually(f"{member.name} has the value", lambda: VALUE in member.request("GET", f"/v1/kv/{key}").body)

    def expect_exit(self, member, code, text):
        self.assertEqual(member.process.wait(30), code)
        self.assertIn(text, member.log().splitlines()[-1])
        member.kill()

    def test_Late_Volumes_AreTakenUpByWaitingMembers(self):
        members = self.found(3, True)
        self.edit(deadline="found-before = 2020-01-01T00:00:00Z\n")
        for member in members:
            member.data.rename(aside(member.data))
            member.start()
        for member in members:
            member.expect_log("waiting on")
        swap(members[0].data)
        swap(members[1].data)
        shutil.copytree(aside(members[2].data), members[2].data, dirs_exist_ok=True)
        self.edit()
        self.expect_value()
        self.assertEqual([member.name for member in members if "as a new member" in member.log()], [])

    def test_Late_Volume_IsTakenUpByARunningMember(self):
        member, = self.found(1, True)
        member.data.rename(aside(member.data))
        self.cluster.start()
        pause(member)  # unlike a mount, the swap leaves the path empty for a moment
        swap(member.data)
        member.signal(signal.SIGCONT)
        self.expect_value()

    def test_Late_Directory_StopsARunningMember_AndIsNotTouched(self):
        member, = self.found(1, False)
        for path in (member.data, member.data / "log", member.data / "state"):
            before = contents(shutil.copytree(path, aside(path)))
            self.expect_value()
            swap(path)
            self.expect_exit(member, 1, f"{path} is no longer the directory")
            self.assertEqual(contents(path), before)
            swap(path)
            # A clean stop writes a checkpoint before the member notices.
            self.expect_value()
            self.put("more")
            swap(path)
            member.stop()
            self.assertEqual(contents(path), before)
            swap(path)
        self.expect_value("more")

    def test_Undo_OfMissingFiles_LetsTheMemberStart(self):
        member, = self.found(1, False)
        for patterns in (["identity"], ["log"], ["log/*.log"], ["identity", "log", "state"], ["log/*.log", "state"]):
            paths = [path for pattern in patterns for path in member.data.glob(pattern)]
            for path in paths:
                path.rename(aside(path))
            before = contents(member.data)
            member.start()
            self.expect_exit(member, 5, str(member.data))
            self.assertEqual(contents(member.data), before, patterns)
            for path in paths:
                aside(path).rename(path)
        self.expect_value()

    def damage_while_running(self, member):
        self.cluster.start()
        file, = member.data.glob("state/*.values")
        whole = file.read_bytes()
        with file.open("r+b") as out:
            out.write(bytes(len(whole)))
        with contextlib.suppress(OSError):  # the member ends
            member.request("GET", "/v1/kv/key")
        return lambda: file.write_bytes(whole)

    def test_Undo_OfDamage_LetsTheMemberStart(self):
        member, = self.found(1, False)
        undo = self.damage_while_running(member)
        self.expect_exit(member, 5, str(member.data / "state"))
        undo()
        self.expect_value()

    def test_Undo_OfDamage_IsNoticedByAWaitingMember(self):
        member, = self.found(1, True)
        undo = self.damage_while_running(member)
        member.expect_log("waiting on")
        self.assertRegex(member.log(), "error .* waiting on")
        undo()
        self.expect_value()

    def test_Undo_MayMoveTheDamagedDirectoryAwayFirst(self):
        member, = self.found(1, True)
        shutil.copytree(member.data, aside(member.data))
        self.damage_while_running(member)
        member.expect_log("waiting on")
        member.data.rename(member.data.with_name("damaged"))
        self.expect_to_await_copy(member)

    def expect_to_await_copy(self, member):
        member.expect_log(f"{member.data} has changed")
        self.assertFalse(wait_until(member.data.exists, 4))
        aside(member.data).rename(member.data)
        self.expect_value()

    def copy_and_damage(self):
        member, = self.found(1, True)
        shutil.copytree(member.data, aside(member.data))
        shutil.rmtree(member.data / "log")
        return member

    def test_Undo_MayMoveTheDirectory_WhileItIsInspected(self):
        member = self.copy_and_damage()
        os.mkfifo(member.data / "rebuild.new")  # the member's trial write waits for a reader, and then fails
        os.link(member.data / "rebuild.new", self.cluster.directory / "pipe")
        member.start()
        member.expect_log("waiting on")
        member.data.rename(member.data.with_name("damaged"))
        self.addCleanup(os.close, os.open(self.cluster.directory / "pipe", os.O_RDONLY | os.O_NONBLOCK))
        self.expect_to_await_copy(member)

    def test_Undo_MayMoveTheDirectory_WhileAnEditTakesEffect(self):
        member = self.copy_and_damage()

        def pause_during_edit():
            member.kill()
            member.log_file.write_text("")
            member.start()
            member.expect_log("waiting on")
            self.file.write_text(f"{FOUNDING}members = {member.name}=127.0.0.1:{free_port()}\n")
            time.sleep(0.6)  # nothing shows that the member has seen the edit; it looks every 250 ms
            pause(member)
            return "the cluster file has changed" not in member.log()

        eventually("it is paused before the edit takes effect", pause_during_edit)
        member.data.rename(member.data.with_name("damaged"))
        time.sleep(1)  # ClusterFileWatch::kSettleTime
        member.signal(signal.SIGCONT)
        self.expect_to_await_copy(member)

    def test_Late_Volume_IsNotCondemnedByAnEarlierRebuild(self):
        member, = self.found(1, True)
        self.edit(deadline="found-before = 2020-01-01T00:00:00Z\n")
        member.data.rename(aside(member.data))
        member.start(*member.flags, "--rebuild")
        member.expect_log("waiting on")
        swap(member.data)
        self.expect_value()

    def test_Undo_OfAnOlderCopy_LiftsTheMarker(self):
        member = self.found(3, False)[2]
        paths = [member.data / "log", member.data / "state"]
        for path in paths:
            shutil.copytree(path, aside(path))
        self.cluster.start()
        for key in ("later", "last"):
            self.put(key)
            self.expect_value(key)
        member.stop()
        for path in paths:
            swap(path)
        member.start()
        self.expect_exit(member, 5, "older copy")
        self.stop()
        member.start()  # no peer could show it again
        self.expect_exit(member, 5, "older copy")
        for path in paths:
            swap(path)
        self.expect_value("last")

    def turn_into_backup(self):
        backup, members = self.cluster.directory / "backup", self.cluster.members
        self.cluster.coordctl("snapshot", "recover", str(backup), "--data-dir", str(members[0].data), "--yes")
        for member in members:
            shutil.rmtree(member.data)
        return backup

    def test_Place_OfTheState_MayBeAnotherFileSystem(self):
        members = self.found(3, True)
        # A restored cluster has no log for its state, so a rebuilt member needs a snapshot.
        self.edit(f"\nrestore-from = {self.turn_into_backup()}\n")
        self.expect_value()
        members[2].stop()
        other = tempfile.mkdtemp(dir="/dev/shm")
        self.addCleanup(shutil.rmtree, other, ignore_errors=True)
        shutil.rmtree(members[2].data)
        members[2].data.mkdir()
        (members[2].data / "state").symlink_to(other)
        self.cluster.start()
        eventually("it has the state", lambda: any(Path(other).glob("*.values")))
        self.expect_value()

    def test_Place_IsNotTakenByASecondProcessOfTheSameName(self):
        member = self.found(3, True)[2]
        twin = Member("twin", self.cluster.directory)
        twin.name = member.name
        self.addCleanup(twin.kill)
        twin.start(*member.flags)
        shutil.rmtree(member.data)
        self.cluster.start()
        twin.expect_log("no other process runs as n3")
        self.assertFalse((twin.data / "identity").exists())

    def test_Place_IsNotFoundedFromACutFile(self):
        member, = self.found(1, True)
        backup = self.turn_into_backup()
        self.edit("")
        member.start()
        member.expect_log("may be half-written")
        self.edit(f"\nrestore-from = {backup}")
        self.expect_value()
        member.stop()
        member.start(*member.flags, "--check-config")
        member.expect_log(f"#   restore-from = {backup}")


if __name__ == "__main__":
    unittest.main()
