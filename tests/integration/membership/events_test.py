"""`coordctl events` and the outages in `member list`, used as "Why did the leader change" in the manual says."""

import json
import signal
import unittest

from harness import BIN, Cluster, Member, eventually


class Case(unittest.TestCase):
    def setUp(self):
        # The long election timeout keeps the leader in place on a loaded machine.
        self.cluster = Cluster(flags=["--election-ms", "1500"])
        self.hangs = self.cluster.directory / "hangs"
        for member in self.cluster.members:
            member.environment |= {"LD_PRELOAD": str(BIN / "slow_disk.so"), "COORD_TEST_SYNC_MS": "0",
                                   "COORD_TEST_LOOP_SYNCS": "/dev/null", "COORD_TEST_DISK_HANGS": str(self.hangs)}
        self.enterContext(self.cluster)

    def ask(self, *arguments):
        shown = self.cluster.coordctl("-o", "json", *arguments, check=False)
        return [json.loads(line) for line in shown.stdout.splitlines()]

    def events(self, kind):
        return [event for event in self.ask("events", "--since", "1h") if event["kind"] == kind]

    def depose(self, fault):
        """Returns the leader, its successor, and the successor's term."""
        old = self.cluster.leader()
        fault(old)
        others = [member for member in self.cluster.members if member is not old]
        new, status = eventually("another member leads", lambda: next(
            ((m, s) for m in others if (s := m.request("GET", "/v1/status").json())["role"] == "leader"), None))
        return old, new, status["term"]

    def await_cause(self, term, cause):
        """Waits until one event explains the term by that cause."""
        def found():
            events = [event for event in self.events("leader") if event["term"] == term]
            return [event["cause"] for event in events] == [cause] and events[0]
        return eventually(f"term {term} has the cause {cause}", found)

    def test_stalled_disk_is_explained_although_it_recorded_nothing_and_all_restart(self):
        def stall(leader):
            self.hangs.write_text(str(leader.process.pid))
            self.cluster.coordctl("--timeout", "30s", "put", "k", "v")
        old, new, term = self.depose(stall)
        text = f"{old.name} stepped down because its disk stalled"
        self.assertEqual(self.await_cause(term, "disk")["member"], new.name)
        self.assertRegex(new.log(), rf"term {term}: this member \w+ leads: {text}")
        old.kill()
        for member in self.cluster.members:
            member.stop()
        self.cluster.start()
        self.assertNotIn(old.name, self.await_cause(term, "disk")["seen_by"])
        self.assertRegex(self.cluster.coordctl("events").stdout, rf"leader +disk +n\d,n\d +{new.name} leads: {text}")

    def test_lost_member_whose_port_refuses_is_explained(self):
        # It dies last, because a dial that meets a dying process gets another error than a refusal.
        *others, last = self.cluster.members
        for member in self.cluster.members:
            member.kill()
        for member in others:
            member.start()
        lost = eventually("it is lost", lambda: [each for each in self.events("lost") if each["member"] == last.name])
        self.assertEqual({event["text"] for event in lost},
                         {f"{last.name} is out of reach: its process is not running (Connection refused)"})

    def test_killed_leader_is_shown_as_down_by_later_leaders_and_without_one(self):
        old, new, term = self.depose(Member.kill)
        self.await_cause(term, "exit")

        def listed(*command):
            return next((each for each in self.ask(*command) if each["name"] == old.name and "down_since" in each), {})
        down = eventually("it is down", lambda: listed("member", "list"))
        self.assertIn("its process is not running", down["down_reason"])
        self.assertNotIn("behind", down)
        self.assertEqual(listed("status")["down_since"], down["down_since"])
        self.assertEqual(self.ask("health")[0]["down"][0]["down_since"], down["down_since"])
        for command in (["member", "list"], ["status"], ["health"]):
            self.assertIn(f"has been down since {down['down_since']}", self.cluster.coordctl(*command).stderr)
        self.assertIn("member list shows", self.cluster.coordctl("member", "drain", old.name, check=False).stderr)

        for member in self.cluster.members:
            member.stop()
        new.start()
        shown = eventually("it is still down", lambda: next(
            (each for each in new.request("GET", "/v1/members").json()["members"]
             if each["name"] == old.name and "down_since" in each), None))
        self.assertEqual(shown["down_since"], down["down_since"])
        self.await_cause(term, "exit")
        self.assertIn(f"cannot reach {old.name}", self.cluster.coordctl("events").stderr)
        self.cluster.start()
        eventually("it is found", lambda: old.name in [event["member"] for event in self.events("found")])
        self.assertEqual(listed("member", "list"), {})

    def test_paused_leader_is_silent_until_it_can_tell(self):
        old, _, term = self.depose(lambda leader: leader.signal(signal.SIGSTOP))
        self.await_cause(term, "silence")
        old.signal(signal.SIGCONT)
        self.assertIn(f"{old.name} was paused or blocked for ", self.await_cause(term, "pause")["text"])

    def test_handovers_give_their_reason(self):
        for cause, act in [("transfer", lambda _: self.cluster.coordctl("leader", "transfer")),
                           ("drain", lambda leader: self.cluster.coordctl("member", "drain", leader.name)),
                           ("shutdown", Member.stop)]:
            old, _, term = self.depose(act)
            self.assertFalse(self.await_cause(term, cause)["warning"])
            self.cluster.coordctl("member", "drain", old.name, "--undo", check=False)
        old.flags += ["--leader-priority", "1"]
        old.start()
        eventually("it takes over", lambda: "priority" in [event["cause"] for event in self.events("leader")])

    def test_lost_majority_is_explained_without_a_quorum(self):
        leader = self.cluster.leader()
        for member in self.cluster.members:
            if member is not leader:
                member.kill()
        self.assertEqual(eventually("it is recorded", lambda: self.events("no-leader"))[-1]["cause"], "majority")

    def test_events_are_listed_every_time_while_a_majority_is_silent(self):
        # With a password, no attempt to connect times out before the command does.
        self.cluster.coordctl("user", "add", "ops", "--password-stdin", stdin="a secret")
        for member in self.cluster.members[1:]:
            member.signal(signal.SIGSTOP)
            self.addCleanup(member.signal, signal.SIGCONT)
        eventually("it is recorded", lambda: b"no-leader" in self.cluster.members[0].request("GET", "/v1/events").body)
        for _ in range(10):
            shown = self.cluster.coordctl("--user", "ops", "events", environment={"COORDCTL_PASSWORD": "a secret"})
            self.assertIn("no-leader", shown.stdout)

    def test_membership_is_recorded_once_and_an_unusable_file_stops_nobody(self):
        damaged, blocked, removed = self.cluster.members
        for member in self.cluster.members:
            member.stop()
        (damaged.data / "cluster-events").write_bytes((damaged.data / "cluster-events").read_bytes()[:-30])
        (blocked.data / "cluster-events").unlink()
        (blocked.data / "cluster-events").mkdir()
        self.cluster.start()
        self.assertIn("discarding the earlier events", damaged.log())
        eventually("it warns", lambda: "new events will not survive a restart" in blocked.log())
        self.cluster.coordctl("member", "remove", removed.name)
        eventually("both record one event", lambda: [(e["text"], e["seen_by"]) for e in self.events("membership")]
                   == [("n3 was removed from the cluster", ["n1", "n2"])])
        self.assertEqual(len(self.ask("events", "--limit", "2")), 2)
        self.assertEqual(damaged.request("GET", "/v1/events?since=2999-01-01T00:00:00Z").json()["events"], [])


if __name__ == "__main__":
    unittest.main()
