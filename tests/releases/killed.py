"""The directories of three members that were killed, and the checks that a version starts on them with all their data.

n1 was the leader. n3 was killed first, and lacks the later writes. Each log has committed entries beyond the member's
checkpoint. The directories name fixed addresses, so each cluster runs this script in a network namespace of its own.
"""

import json
import shutil
import socket
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

from harness import ENVIRONMENT, FOUNDING, ROOT, STEADY, Cluster, Group, Member, eventually, skip
from printed import differences, masked
from releases import LEVELS
from stored import PASSWORD, VARYING, Single, everything, fill, numbered_text, pack

UNSHARE = ["unshare", "--map-root-user", "--net", "--uts", "--mount"]


def make(binaries, release, target):
    """Writes killed.tar.xz, with the directories and what that version reads from them."""
    if failure := isolated("make", binaries, release, target):
        sys.exit(failure)


def check(binaries, release, source, lost):
    """Starts the members of the archive in `source`, and returns a failure's report.
    `lost` is "nothing", the member whose disk is gone, or "space" if all disks are full."""
    return isolated("check", binaries, release, source, lost)


def require_namespaces():
    if subprocess.run([*UNSHARE, "true"]).returncode != 0:
        skip("there are no user namespaces")


def isolated(*words):
    setup = 'PATH=$PATH:/usr/sbin:/sbin; ip link set lo up && exec "$@"'
    done = subprocess.run([*UNSHARE, "sh", "-c", setup, "sh", sys.executable, "-B", __file__, *words], text=True,
                          env=ENVIRONMENT | {"PYTHONPATH": str(ROOT / "tests/support")}, stderr=subprocess.PIPE)
    return f"exit code {done.returncode}\n{done.stderr}" if done.returncode != 0 else None


class Three(Single):
    """Calls go to `member`. Nothing runs before start()."""

    def __init__(self, binaries, level):
        Cluster.__init__(self, 0)
        self.members = [Member(f"n{number}", self.directory, f"127.0.0.{number}") for number in (1, 2, 3)]
        self.member, self.binaries, self.level, self.headers = self.members[0], binaries, level, {}
        self.cluster_file, self.flags = self.directory / "cluster.conf", STEADY

    def __enter__(self):
        return self

    def listed(self):
        return (["--cluster-file", self.cluster_file] if self.cluster_file.exists() else
                ["--initial-cluster", self.member_list])

    def start(self, members=None):
        for member in self.members:
            member.binaries, member.flags = self.binaries, [*self.listed(), *self.flags]
        group = Group(members or self.members, self.binaries)
        group.health, group.start_seconds_max = ["health"] if members else self.health, 60
        group.start()

    def json(self, *words):
        """The lines that coordctl prints. It would move to the leader if it were not told to stay."""
        done = Group([self.member], self.binaries).coordctl("--timeout", "25s", "-o", "json", *words,
                                                            environment={"COORDCTL_STAY": "true"})
        return list(map(json.loads, done.stdout.splitlines()))

    def read(self):
        if self.level == 1:
            return read_first_release(self)
        self.log_in()
        answers = everything(self)
        for issuer in answers.get("issuers", {}).values():
            del issuer["members"]  # depends on which of them run
        for listed in answers.get("groups", {}).get("groups", []):
            group = answers[f"groups/{listed['name']}"]
            if group["moving"]:  # a shard counts as hung once it has been wanted back for ten seconds
                for each in listed, group, *group["shards"]:
                    each.pop("hung", None)
                    each.pop("trouble", None)
        return answers


def read_first_release(three):
    """It had only coordctl."""
    commands = ("get  --prefix", "get  --prefix --rev 12", "watch often --rev 1 --count 12", "lease list",
                "lock --list", "elect --leader checkpointed", "elect --leader logged")
    answers = {command: three.json(*command.split(" ")) for command in commands}
    for lease in answers["lease list"]:
        del lease["waiting"]  # only its locks reported their waiters
    return answers


def make_inside(three, target):
    socket.sethostname("host")  # coordctl leaves it in the data
    n1, n2, n3 = three.members
    made = three.directory / "made"
    made.mkdir()
    three.cluster_file.write_text(f"{FOUNDING}members = {three.member_list}\n")
    shutil.copy(three.cluster_file, made)
    three.start()
    three.call("POST", "users", {"name": "root", "password": PASSWORD})
    three.call("PUT", "users/root/roles/admin")
    fill(three, "checkpointed")
    for member in three.members:
        member.stop()

    three.start()
    three.json("leader", "transfer", "n1")
    time.sleep(11)  # for the checkpoint that the election causes
    three.json("put", "reached-all", "x")
    eventually("n3 has the write", lambda: has(n3, "log", b"reached-all"))
    n3.kill()
    fill(three, "logged")
    three.json("put", "reached-two", "x")
    for member in n1, n2:
        member.kill()
    for member in three.members:
        assert has(member, "state", b"checkpointed") and not has(member, "state", b"reached-all"), "run it again"
        assert has(member, "log", b"reached-two") == (member is not n3)
        shutil.copytree(member.data, made / member.name,
                        ignore=shutil.ignore_patterns("*.spare", "*.tmp", "lock.mdb", "ballast"))

    three.start()
    three.json("get", "reached-two")
    (made / "answers.json").write_text(json.dumps(masked(three.read(), VARYING), indent=1))
    pack(made, target / "killed.tar.xz")


def has(member, folder, text):
    return any(text in path.read_bytes() for path in (member.data / folder).iterdir() if path.is_file())


def rise_on_full_disks(three):
    for member in three.members:
        # Alone, so without a leader, it creates the files that are not pinned.
        member.binaries = three.binaries
        member.start(*three.listed())
        member.expect_log("cannot be reached")
        member.stop()
        with suppress(OSError), (member.data / "filler").open("wb", buffering=0) as filler:
            while True:
                filler.write(bytes(1 << 20))
    three.start(up_to_date := three.members[:2])
    for three.member in up_to_date:
        three.json("get", "reached-two")
        three.expect_release_level()
    assert "is full" in Group(up_to_date, three.binaries).coordctl("put", "refused", "x", check=False).stderr
    for member in three.members:
        (member.data / "filler").unlink()
    for member in up_to_date:
        eventually("the level is recorded", lambda: (member.data / "identity").read_text().startswith("coord-data 11"))


def check_inside(three, source, lost):
    if lost == "space":
        for member in three.members:
            member.data.mkdir()
            subprocess.run(["mount", "-t", "tmpfs", "-o", "size=96m", "tmpfs", member.data], check=True)
    shutil.unpack_archive(source / "killed.tar.xz", three.directory)
    pinned = json.loads((three.directory / "answers.json").read_text())

    def expect_all_data(members, when, risen=False):
        for three.member in members:
            found = differences(pinned, three.read(), f"{when}, at {three.member.name}: ")
            assert not found, "\n".join(found[:30])
            if not risen:
                three.expect_release_level()

    if lost == "space":
        rise_on_full_disks(three)
    survivors = [member for member in three.members if member.name != lost]
    if survivors != three.members:
        three.flags = ()  # by a cluster file, a member is replaced only after 20 election timeouts
    three.start(survivors)
    expect_all_data(survivors, "after the start")
    for member in three.members:
        if member not in survivors:
            shutil.rmtree(member.data)
            # A cluster file needs no flag for that.
            member.start(*member.flags, *([] if three.cluster_file.exists() else ["--rebuild"]))
    three.health = ["health", "--strict"]
    three.start()
    expect_all_data(three.members, "with all members")
    three.finish_upgrade()
    expect_all_data(three.members, "after the rise", risen=True)

    three.json("put", "new", numbered_text("new", 2000))
    for three.member in three.members:
        assert three.call("GET", "kv/new")["value"] == numbered_text("new", 2000)


def main(task, binaries, release, folder, lost=None):
    with Three(Path(binaries), LEVELS[release]) as three:
        if task == "make":
            make_inside(three, Path(folder))
        else:
            check_inside(three, Path(folder), lost)


if __name__ == "__main__":
    main(*sys.argv[1:])
