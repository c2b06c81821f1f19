"""What real members report about themselves: /metrics, /readyz and their logs."""

import contextlib
import json
import re
import signal
import time
import unittest

from harness import STEADY, Cluster, eventually


class Scrape:
    """One /metrics. scrape("name", label="value") is the sum of the matching samples, which must exist."""

    def __init__(self, member):
        response = member.request("GET", "/metrics")
        assert response.status == 200, response.body
        self.samples = []
        for line in response.body.decode().splitlines():
            if not line.startswith("#"):
                name, labels, value = re.fullmatch(r"(\w+)(?:\{(.*)\})? (\S+)", line).groups("")
                self.samples.append((name, dict(re.findall(r'(\w+)="((?:[^"\\]|\\.)*)"', labels)), float(value)))

    def all(self, metric, **labels):
        return [value for name, own, value in self.samples if name == metric and labels.items() <= own.items()]

    def __call__(self, metric, **labels):
        values = self.all(metric, **labels)
        assert values, f"no sample of {metric} {labels}"
        return sum(values)


def becomes(member, metric, value, **labels):
    eventually(f"{metric} {labels} of {member.name} is {value}",
               lambda: Scrape(member).all(metric, **labels) == [value])


def not_ready(member, text):
    """Waits until /readyz fails and mentions `text`, and returns its lines by the name of their check."""
    def attempt():
        response = member.request("GET", "/readyz")
        return response.body.decode() if response.status == 503 and text in response.body.decode() else None
    return checks(eventually(f"{member.name} is not ready: {text}", attempt))


def checks(body):
    lines = (re.match(r"\W*(member|leader|read|shutdown)\b\W*(.*)", line) for line in body.splitlines())
    return dict(line.groups() for line in lines if line)


class HealthyCluster(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(flags=["--max-prefix-keys", "few/=1", *STEADY]))
        cls.leader, cls.follower = cls.cluster.leader(), cls.cluster.follower()

    def session(self):
        session = self.leader.request("POST", "/v1/sessions?ttl=5m").json()["id"]
        self.addCleanup(self.leader.request, "DELETE", f"/v1/sessions/{session}")
        return session

    def test_Roles_MatchTheCluster(self):
        for member in self.cluster.members:
            scrape = Scrape(member)
            self.assertEqual(scrape("coord_member_info", name=member.name), 1)
            self.assertEqual(scrape("coord_is_leader"), member is self.leader)
            self.assertEqual((scrape("coord_has_leader"), scrape("coord_voters"), scrape("coord_learners")), (1, 3, 0))
            self.assertEqual(len(scrape.all("coord_peer_lag_entries")), 2 if member is self.leader else 0)
            self.assertGreater(scrape("coord_disk_size_bytes"), scrape("coord_disk_free_bytes"))
            self.assertGreater(scrape("coord_event_loop_turn_duration_seconds_count"), 0)

    def test_Put_IsCountedOnce_WhereItArrives(self):
        self.leader.request("PUT", "/v1/kv/first", "1")
        before = {member: Scrape(member) for member in (self.leader, self.follower)}
        started = time.monotonic()
        for number in range(5):
            self.assertLess(self.follower.request("PUT", f"/v1/kv/counted/{number}", "1").status, 300)
        elapsed = time.monotonic() - started

        def growth(member, metric, **labels):
            return Scrape(member)(metric, **labels) - before[member](metric, **labels)

        self.assertEqual(growth(self.follower, "coord_request_duration_seconds_count", operation="put"), 5)
        self.assertEqual(growth(self.leader, "coord_request_duration_seconds_count", operation="put"), 0)
        self.assertTrue(0 < growth(self.follower, "coord_request_duration_seconds_sum", operation="put") < elapsed)
        self.assertEqual(growth(self.leader, "coord_keys"), 5)
        self.assertEqual(growth(self.leader, "coord_revision"), 5)
        self.assertGreaterEqual(growth(self.leader, "coord_commit_index"), 5)
        self.assertGreaterEqual(growth(self.leader, "coord_log_sync_duration_seconds_count"), 5)
        self.assertGreater(growth(self.leader, "coord_log_sync_duration_seconds_sum"), 0)
        self.assertGreater(growth(self.follower, "coord_http_responses_total"), 5)
        becomes(self.leader, "coord_peer_lag_entries", 0, peer=self.follower.name)

    def test_Lock_IsCountedWithItsWaiter_UntilReleased(self):
        holder, waiter = self.session(), self.session()
        self.assertEqual(self.leader.request("POST", f"/v1/locks/a?session={holder}").status, 200)
        with contextlib.closing(self.follower.connect()) as waiting:
            waiting.request("POST", f"/v1/locks/a?session={waiter}&wait=1m")
            becomes(self.follower, "coord_queue_length", 1, queue="locks")
            scrape = Scrape(self.follower)
            self.assertEqual([scrape(f"coord_{name}") for name in ("leases", "locks", "lock_waiters", "elections")],
                             [2, 1, 1, 0])
            self.leader.request("DELETE", f"/v1/locks/a?session={holder}")
            self.assertEqual(waiting.getresponse().status, 200)
        becomes(self.follower, "coord_lock_waiters", 0)
        self.leader.request("DELETE", f"/v1/locks/a?session={waiter}")
        becomes(self.follower, "coord_locks", 0)

    def test_HandOver_IsCountedAndTimed_WhileItLingers(self):
        owner, newcomer = self.session(), self.session()
        for worker in owner, newcomer:
            eventually("it joins",
                       lambda: self.leader.request("POST", f"/v1/groups/g?session={worker}&shards=6").status == 200)
        becomes(self.follower, "coord_shards_moving", 3)
        scrape = Scrape(self.follower)
        self.assertEqual([scrape(f"coord_{name}") for name in ("groups", "group_workers", "shards", "shards_unowned")],
                         [1, 2, 6, 0])

        def lingers():
            self.leader.request("POST", f"/v1/sessions/{owner}/renew")
            return Scrape(self.follower)("coord_shard_handover_max_seconds") >= 1
        eventually("the hand-over lingers", lingers)
        self.leader.request("DELETE", f"/v1/sessions/{owner}")
        becomes(self.follower, "coord_shard_handover_max_seconds", 0)

    def test_FailingShard_IsNamed_UntilItsHoldEnds(self):
        worker, path = self.session(), "/v1/groups/a%22b"
        eventually("it joins", lambda: self.leader.request("POST", f"{path}?session={worker}&shards=2").status == 200)
        token = json.loads(self.leader.request("GET", path).body)["shards"][1]["token"]
        mark = f"{path}?session={worker}&mark=failing&shard=1&token={token}"
        eventually("it marks", lambda: self.leader.request("PUT", mark).status == 200)
        becomes(self.follower, "coord_shard_trouble", 1, group=r'a\"b', shard="1", trouble="failing")
        becomes(self.follower, "coord_shards_troubled", 1, trouble="failing")
        self.leader.request("DELETE", f"/v1/sessions/{worker}")
        becomes(self.follower, "coord_shards_troubled", 0, trouble="failing")
        self.assertEqual(Scrape(self.follower).all("coord_shard_trouble"), [])

    def test_Watch_IsCountedWithItsConnection_UntilItCloses(self):
        with contextlib.closing(self.follower.connect()) as watching:
            watching.request("GET", "/v1/kv/watched", headers={"Accept": "text/event-stream"})
            becomes(self.follower, "coord_watches", 1)
            becomes(self.follower, "coord_client_connections", 2, protocol="http")
        becomes(self.follower, "coord_watches", 0)
        becomes(self.follower, "coord_client_connections", 1, protocol="http")

    def test_Refusal_IsCountedByQuotaAndByCode(self):
        self.assertEqual(Scrape(self.leader)("coord_request_errors_total", code="quotaExceeded"), 0)
        self.assertLess(self.leader.request("PUT", "/v1/kv/few/1", "1").status, 300)
        self.assertGreaterEqual(self.leader.request("PUT", "/v1/kv/few/2", "1").status, 400)
        scrape = Scrape(self.leader)
        for metric in ("coord_quota_limit", "coord_quota_used", "coord_quota_refusals_total"):
            self.assertEqual(scrape(metric, quota="max-prefix-keys", prefix="few/"), 1, metric)
        self.assertEqual(scrape("coord_request_errors_total", code="quotaExceeded"), 1)

    def test_Checkpoint_IsTimed_WhenABackupNeedsOne(self):
        before = Scrape(self.leader)("coord_checkpoint_duration_seconds_sum")
        self.leader.request("PUT", "/v1/kv/saved", "1")
        self.assertEqual(self.leader.request("GET", "/v1/snapshot").status, 200)
        self.assertTrue(0 < Scrape(self.leader)("coord_checkpoint_duration_seconds_sum") - before < 60)

    def test_Readyz_ListsEveryCheck_WhenVerbose(self):
        response = self.follower.request("GET", "/readyz?verbose")
        self.assertEqual(response.status, 200)
        self.assertEqual(checks(response.body.decode()), dict.fromkeys(["member", "leader", "read", "shutdown"], "ok"))


class Failures(unittest.TestCase):
    def test_LostLeader_IsCountedAndLoggedOnce_ByLeaderAndFollower(self):
        with Cluster(flags=STEADY) as cluster:
            lost = cluster.leader()
            others = [member for member in cluster.members if member is not lost]
            before = {member: Scrape(member) for member in others}
            logged = {member: len(member.log()) for member in others}

            def lines(member, text):
                return member.log()[logged[member]:].count(f"{lost.name} ({lost.peer_address}) {text}")

            lost.kill()
            cluster.coordctl("put", "a", "1")
            self.assertEqual(len(Scrape(cluster.leader()).all("coord_peer_lag_entries")), 1, "its lag is unknown")
            for member in others:
                eventually("the loss is logged", lambda: lines(member, "cannot be reached"))
                becomes(member, "coord_has_leader", 1)
                scrape = Scrape(member)
                self.assertEqual(scrape("coord_peer_reachable", peer=lost.name), 0)
                for metric in ("coord_term", "coord_leader_changes_total"):
                    self.assertGreater(scrape(metric), before[member](metric), metric)

            cluster.start()
            for member in others:
                eventually("the return is logged", lambda: lines(member, "is back"))
                becomes(member, "coord_peer_reachable", 1, peer=lost.name)
            becomes(cluster.leader(), "coord_peer_lag_entries", 0, peer=lost.name)
            for member in others:
                self.assertEqual((lines(member, "cannot be reached"), lines(member, "is back")), (1, 1), member.log())

    def test_Readyz_FailsAndNamesTheMissing_UntilAMajorityIsBack(self):
        with Cluster(flags=STEADY) as cluster:
            left = cluster.leader()
            frozen, killed = (member for member in cluster.members if member is not left)
            frozen.process.send_signal(signal.SIGSTOP)
            killed.kill()
            # It may still believe that it leads, but it cannot confirm a read.
            self.assertEqual(left.request("GET", "/readyz").status, 503)

            failed = not_ready(left, "a majority of the members is out of reach")
            self.assertIn(f"{killed.name} at {killed.peer_address}: Connection refused", failed["leader"])
            self.assertNotEqual(failed["read"], "ok")
            self.assertEqual((failed["member"], failed["shutdown"]), ("ok", "ok"))
            self.assertEqual(left.request("GET", "/livez").status, 200)
            self.assertEqual(Scrape(left)("coord_has_leader"), 0)

            frozen.process.send_signal(signal.SIGCONT)
            eventually("it is ready again", lambda: left.request("GET", "/readyz").status == 200)

    def test_MemberThatWaitsForItsFirstStart_HasMetrics_AndIsNotReady(self):
        with contextlib.closing(Cluster()) as cluster:
            alone = cluster.members[0]
            alone.start()
            self.assertIn("the first start waits for", not_ready(alone, "first start")["member"])
            self.assertEqual(Scrape(alone).all("coord_peer_reachable"), [0, 0])


class LogLevel(unittest.TestCase):
    def test_Level_ChangesWhatIsLogged_UntilARestart(self):
        with Cluster(flags=STEADY) as cluster:
            member = cluster.follower()

            def set_level(level):
                return member.request("PUT", "/v1/log-level", {"level": level})

            def log_of_an_election():
                logged = len(member.log())
                other = next(other for other in cluster.members if other is not member)
                cluster.coordctl("leader", "transfer", other.name)
                cluster.coordctl("leader", "transfer", member.name)
                eventually("it serves", lambda: member.request("GET", "/readyz").status == 200)
                return member.log()[logged:]

            text = log_of_an_election()
            self.assertRegex(text, r"member \d+ leads")
            self.assertNotIn("campaigning", text)
            self.assertEqual(set_level("debug").json()["level"], "debug")
            self.assertIn("campaigning", log_of_an_election())
            self.assertEqual(set_level("warn").json()["level"], "warn")
            self.assertNotRegex(log_of_an_election(), r"member \d+ leads")

            refused = set_level("loud")
            self.assertEqual(refused.status, 400)
            self.assertIn(b"debug", refused.body)
            self.assertEqual(member.request("GET", "/v1/log-level").json()["level"], "warn")
            member.kill()
            cluster.start()
            self.assertEqual(member.request("GET", "/v1/log-level").json()["level"], "info")


if __name__ == "__main__":
    unittest.main()
