"""Real members under a write load, operated only by editing the cluster file and by starting and stopping them."""

import os
import random
import re
import shutil
import threading
import time
import unittest
from contextlib import closing
from http.client import HTTPConnection, HTTPException

from harness import FOUNDING, Cluster, Group, eventually, free_port

ELECTION_SECONDS = 0.2
SILENCE_SECONDS = 20 * ELECTION_SECONDS  # before a member is replaced


class ClusterFile(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster(5)
        self.all = list(self.cluster.members)
        self.file = self.cluster.directory / "cluster.conf"
        self.timing = ["--election-ms", str(int(1000 * ELECTION_SECONDS)), "--heartbeat-ms", "40"]
        for member in self.all:
            member.flags = ["--cluster-file", str(self.file), *self.timing]
        self.cluster.members = self.all[:3]
        self.learners = []  # among the cluster's members
        self.acknowledged = []
        self.ended = threading.Event()

    def run(self, result=None):
        before = len(result.failures + result.errors)
        super().run(result)
        self.ended.set()
        self.cluster.members = self.all
        self.cluster.close(show_logs=len(result.failures + result.errors) > before)

    def start_load(self):
        for writer in range(2):
            threading.Thread(target=self.write, args=[writer], daemon=True).start()

    def write(self, writer):
        number = 0
        while not self.ended.wait(0.01):
            key = f"load/{writer}/{(number := number + 1)}"
            try:
                response = random.choice(self.cluster.members).request("PUT", f"/v1/kv/{key}?timeout=2s", key)
                if response.status < 300:
                    self.acknowledged.append(key)
            except (OSError, HTTPException):
                pass

    def edit(self, *lines):
        """Lists the cluster's members."""
        draft = self.file.with_suffix(".new")
        voters = Group([member for member in self.cluster.members if member not in self.learners])
        if self.learners:
            lines += (f"learners = {Group(self.learners).member_list}",)
        draft.write_text("".join(f"{line}\n" for line in (f"members = {voters.member_list}", *lines)))
        os.replace(draft, self.file)

    def found(self):
        """Later edits have no found-before, which only founding needs."""
        self.edit(FOUNDING)
        self.start_load()
        return self.settle()

    def in_their_roles(self):
        learners = [member.name for member in self.learners]
        members = self.cluster.members[0].request("GET", "/v1/members").json().get("members", [])
        return {each["name"]: each for each in members if (each["role"] == "learner") == (each["name"] in learners)}

    def settle(self, keys=None):
        """Starts the listed members, and waits until they have their roles and accept writes. Each must have all
        acknowledged writes, or `keys`. Returns their ids."""
        for member in self.cluster.members:
            if member.process is None:
                member.start()
        listed = {member.name: member.peer_address for member in self.cluster.members}
        eventually("the members are as listed", lambda: self.cluster.healthy() and listed == {
            name: each["peer"] for name, each in self.in_their_roles().items()}, 90)
        count = len(self.acknowledged)
        eventually("the load makes progress", lambda: len(self.acknowledged) > count + 10)
        expected = set(self.acknowledged if keys is None else keys)
        for member in self.cluster.members:
            self.assertEqual(expected - eventually("a read succeeds", lambda: self.stored(member)), set(), member.name)
        self.assertEqual([m.name for m in self.all if m.process and not m.running()], [], "members have exited")
        return {name: each["id"] for name, each in self.in_their_roles().items()}

    def stored(self, member):
        keys, cursor = set(), ""
        while (response := member.request("GET", f"/v1/kv/load/?prefix{cursor}")).status == 200:
            page = response.json()
            keys |= {item["key"] for item in page["items"] if item["value"] == item["key"]}
            if not page["more"]:
                return keys
            cursor = f"&cursor={page['cursor']}"
        return None

    def resize(self, size):
        self.cluster.members = self.all[:size]
        self.edit()
        return self.settle()

    def empty(self, member):
        member.kill()
        shutil.rmtree(member.data)

    def expect_replaced(self, member, before):
        after = self.settle()
        self.assertEqual([name for name in after if after[name] != before[name]], [member.name])
        return after

    def move(self, members):
        for member in members:
            member.stop()
            member.peer_address = f"127.0.0.1:{free_port()}"
        self.edit()
        return self.settle()

    def test_Size_FollowsTheFile(self):
        founders = self.found()
        first = self.resize(5)
        self.all[4].stop()  # as Kubernetes does, before the file changes
        self.assertEqual(self.resize(3), founders)
        self.assertTrue(self.all[3].running())
        self.all[3].stop()
        second = self.resize(5)  # with the old volumes
        self.assertEqual({name for name in second if second[name] != first[name]}, {"n4", "n5"})

    def test_EmptiedVolumes_AreReplacedInTurn(self):
        ids = self.found()
        for member in self.cluster.members:
            self.empty(member)
            ids = self.expect_replaced(member, ids)

    def test_StoppedMember_StaysAMember_AndIsReplacedIfItsVolumeIsDamaged(self):
        ids = self.found()
        member = self.cluster.leader()
        member.kill()
        time.sleep(1.5 * SILENCE_SECONDS)  # nothing must happen
        self.assertEqual(self.cluster.coordctl("health", "--strict", check=False).returncode, 7)
        self.assertEqual(self.settle(), ids)
        member.stop()
        for segment in member.data.glob("log/*.log"):
            with segment.open("r+b") as file:
                file.write(b"damaged")
        self.expect_replaced(member, ids)

    def test_ListOfOnlyNewNames_FoundsNoSecondCluster(self):
        self.edit()
        links = {member: member.data.with_suffix(".conf") for member in self.cluster.members}
        for member, link in links.items():
            link.symlink_to(self.file)
            member.flags[1] = str(link)
        self.found()
        leader = self.cluster.leader()
        links[leader].unlink()  # the edit does not reach the leader
        self.cluster.members = self.all[3:]
        self.edit(FOUNDING)
        eventually("the edit is in force", lambda: all("n4=" in each.log() for each in links if each is not leader))
        monitoring = f"127.0.0.1:{free_port()}"
        self.all[3].flags += ["--listen-metrics", monitoring]
        for member in self.cluster.members:
            member.start()
        eventually("the new member says why it waits", lambda: "no other is founded" in self.all[3].log())
        with closing(HTTPConnection(monitoring, timeout=30)) as connection:
            connection.request("GET", "/metrics")
            self.assertIn(b"\ncoord_is_leader 0", connection.getresponse().read())  # for the alerts
        links[leader].symlink_to(self.file)
        self.resize(5)

    def test_Rebuild_KeepsAnotherMembersDirectory(self):
        self.found()
        owner, other = self.all[:2]
        for member in (owner, other):
            member.stop()
        other.data = owner.data
        other.start(*other.flags, "--rebuild")
        eventually("it exits", lambda: not other.running())
        self.assertIn("belongs to the member 'n1'", other.log())

    def test_Addresses_ChangeOneByOne_AndAllAtOnce(self):
        ids = self.found()
        for member in self.cluster.members:
            self.assertEqual(self.move([member]), ids)
        self.assertEqual(self.move(self.cluster.members), ids)

    def test_LostCluster_IsFoundedFromABackup_OnlyAfterANewDeadline(self):
        self.found()
        saved, backup = list(self.acknowledged), self.cluster.directory / "backup"
        self.cluster.coordctl("snapshot", "save", str(backup))
        for member in self.cluster.members:
            self.empty(member)
            member.log_file.unlink()
        self.edit("found-before = 2020-01-01T00:00:00Z", f"restore-from = {backup}")
        for member in self.cluster.members:
            member.start()
        for member in self.cluster.members:
            eventually("the member says why it waits", lambda: "found-before" in member.log())
            self.assertEqual([member.request("GET", path).status for path in ("/livez", "/readyz")], [200, 503])
        self.acknowledged.clear()
        self.edit("found-before = 2060-01-01T00:00:00Z", f"restore-from = {backup}")
        ids = self.settle(saved)
        self.acknowledged += saved
        self.empty(self.all[0])  # it must not go back to the backup
        self.expect_replaced(self.all[0], ids)

    def test_NoDeadline_FoundsNothing_UntilTheLoggedLineIsAdded(self):
        self.edit()
        for member in self.cluster.members:
            member.start()
        for member in self.cluster.members:
            line = eventually("the line is logged", lambda: re.search(r"found-before = \S+$", member.log(), re.M))[0]
            self.assertFalse((member.data / "identity").exists())
        self.assertIn("found-before = ", self.cluster.coordctl("health", check=False).stderr)
        self.edit(line)
        self.start_load()
        ids = self.settle()
        self.edit()
        for member in self.cluster.members:
            member.stop()
        self.assertEqual(self.settle(), ids)

    def test_Learners_JoinHealAndLeave(self):
        self.found()
        self.cluster.members, self.learners = self.all[:], self.all[3:]
        self.edit()
        learner = self.all[3]
        learner.start()
        eventually("a learner is ready without the other", lambda: learner.request("GET", "/readyz").status == 200)
        ids = self.settle()
        self.assertIn("contradicts", self.cluster.coordctl("member", "promote", "n4", check=False).stderr)
        self.empty(learner)
        self.assertFalse(self.cluster.healthy())
        ids = self.expect_replaced(learner, ids)
        learner.stop()
        for segment in learner.data.glob("log/*.log"):
            with segment.open("r+b") as file:
                file.write(b"damaged")
        ids = self.expect_replaced(learner, ids)
        self.assertEqual(self.move([learner]), ids)
        self.learners = [learner]
        self.resize(4)
        eventually("n5 has left", lambda: "n5" not in self.cluster.coordctl("member", "list").stdout)

    def test_Roles_FollowTheFile_EvenForTheLeader(self):
        self.cluster.members, self.learners = self.all[:4], self.all[1:4]
        ids = self.found()
        for learners in self.all[:1], self.all[1:2], []:
            self.learners = learners
            self.edit()
            self.assertEqual(self.settle(), ids)
        eventually("both promotions are events",
                   lambda: self.cluster.coordctl("events").stdout.count("n2 was promoted") >= 2)
        self.assertIn("n1 was demoted", self.cluster.coordctl("events").stdout)

    def test_LearnerByHand_KeepsItsRoleWithTheFile(self):
        for member in self.cluster.members:
            member.start("--initial-cluster", self.cluster.member_list, *self.timing)
        self.found()
        learner = self.all[3]
        learner.start("--join", self.cluster.endpoints, *self.timing)
        eventually("n4 is added", lambda: self.cluster.coordctl(
            "member", "add", "n4", "--peer", learner.peer_address, "--learner", check=False).returncode == 0)
        self.learners = [learner]
        ids = self.resize(4)
        for member in self.cluster.members:
            member.stop()
            self.assertEqual(self.settle(), ids)

    def test_ClusterOfInitialCluster_SwitchesToTheFile(self):
        for member in self.cluster.members:
            member.start("--initial-cluster", self.cluster.member_list, *self.timing)
        ids = self.found()
        for member in self.cluster.members:
            member.stop()
            self.assertEqual(self.settle(), ids)
        self.empty(self.all[1])
        self.expect_replaced(self.all[1], ids)
        self.resize(4)


if __name__ == "__main__":
    unittest.main()
