"""The traces of lost holds in all four protocols: log lines, events and metrics."""

import base64
import contextlib
import datetime
import json
import re
import signal
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

from harness import ROOT, STEADY, Cluster, eventually, slow, timing

sys.path.append(str(ROOT / "tests/zookeeper"))
import raw_client as zk  # noqa: E402

CALM = r"no election or outage since\)"
LOSSES = ("hold-lost", "session-lost")


def b64(text):
    return base64.b64encode(text.encode()).decode()


def seconds(text):
    return datetime.datetime.fromisoformat(text).timestamp()


def series(member, name):
    """By the value of its one label."""
    text = member.request("GET", "/metrics").body.decode()
    return {label: int(value) for label, value in re.findall(rf'^{name}{{\w+="(.*)"}} (\d+)$', text, re.M)}


class Case(unittest.TestCase):
    def start(self, size=1, flags=STEADY):
        self.cluster = self.enterContext(Cluster(size, flags))
        self.member = self.cluster.leader()

    def call(self, method, target, body=None, **headers):
        response = self.member.served(method, target, body, {"User-Agent": "app", **headers})
        self.assertEqual(response.status // 100, 2, response.body)
        return response.json()

    def session(self, *claims, ttl="1h", **headers):
        session = self.call("POST", f"/v1/sessions?ttl={ttl}&name=billing&host=h1&pid=12", **headers)["id"]
        for claim in claims:
            self.call("POST", f"/v1/{claim}{'&' if '?' in claim else '?'}session={session}", **headers)
        return session

    def events(self, **headers):
        return self.call("GET", "/v1/events?limit=1000", **headers)["events"]

    def losses(self, **headers):
        return [event for event in self.events(**headers) if event["kind"] in LOSSES]

    def trace(self, lease, **headers):
        """The one event about that lease."""
        (event,) = eventually(f"{lease} is traced", lambda: [
            each for each in self.losses(**headers) if re.search(rf"(session|lease) {lease} ", each["text"])])
        return event

    def assert_counts(self, member, expired=0, revoked=0, broken=0):
        self.assertEqual(series(member, "coord_holds_lost_total"),
                         {"expired": expired, "revoked": revoked, "broken": broken})


class Traces(Case):
    def test_expiry_names_the_holder_its_holds_and_its_last_renewal(self):
        self.start()
        self.session("locks/taken")
        session = self.session("locks/a", "elections/b", "groups/g?shards=2", ttl="3s")
        self.member.request("POST", f"/v1/locks/taken?session={session}&wait=100ms")
        before = time.time()
        self.call("POST", f"/v1/sessions/{session}/renew")
        after = time.time()
        event = self.trace(session)
        self.assertEqual((event["kind"], event["cause"], event["warning"]), ("hold-lost", "expired", True))
        text = (rf'session {session} expired \(TTL 3s, last renewal (\S+), {CALM}: "billing" on "h1" \(pid 12\) '
                'lost lock "a", election "b", shard 0 of "g", shard 1 of "g"')
        self.assertRegex(event["text"], f"^{text}$")
        self.assertTrue(before - 0.001 <= seconds(re.match(text, event["text"])[1]) <= after)
        self.member.expect_log(event["text"])
        self.assertIn(f"session {session} expired", self.cluster.coordctl("events").stdout)
        self.assert_counts(self.member, expired=1)

    def test_breaks_and_revocations_name_their_author(self):
        self.start()
        lock, shard, revoked, released = map(self.session, ("locks/a", "groups/g?shards=1", "locks/b", "locks/c"))
        self.cluster.coordctl("lock", "--break", "a")
        self.cluster.coordctl("group", "break", "g", "0")
        self.call("DELETE", f"/v1/sessions/{revoked}", **{"User-Agent": "other"})
        self.call("DELETE", f"/v1/locks/c?session={released}", **{"User-Agent": "other"})
        for session, cause, author, hold in [(lock, "broken", "coordctl", 'lock "a"'),
                                             (shard, "broken", "coordctl", 'shard 0 of "g"'),
                                             (revoked, "revoked", "other", 'lock "b"'),
                                             (released, "broken", "other", 'lock "c"')]:
            event = self.trace(session)
            self.assertEqual(event["cause"], cause)
            self.assertRegex(event["text"], rf'was {cause} .*: "{author} \(127.0.0.1\)" took {hold} from "billing" ')
        self.assert_counts(self.member, revoked=1, broken=3)

    def test_break_of_a_set_names_all_its_locks(self):
        self.start()
        session = self.session("locks/kept")
        self.call("POST", f"/v1/locks?session={session}", {"names": ["a", "b"]})
        self.cluster.coordctl("lock", "--break", "b")
        self.assertIn(' took lock "b", lock "a" from ', self.trace(session)["text"])

    def test_killed_session_is_traced_although_both_programs_are_coordctl(self):
        self.start()
        with ThreadPoolExecutor() as pool:
            pool.submit(self.cluster.coordctl, "lock", "a", "--", "sleep", "60", check=False)
            session = eventually("it holds", lambda: [
                each for each in self.call("GET", "/v1/sessions")["sessions"]
                if self.member.request("GET", "/v1/locks/a").json().get("holders")])[0]["id"]
            self.cluster.coordctl("session", "kill", session)
        self.assertRegex(self.trace(session)["text"], r'was revoked .* took lock "a" from "coordctl')

    def test_leases_of_etcd_and_sessions_of_zookeeper(self):
        self.start()
        lock, election, key, only_ttl = (self.call("POST", "/v3/lease/grant", {"TTL": 3})["ID"] for _ in range(4))
        self.call("POST", "/v3/lock/lock", {"name": b64("a"), "lease": lock})
        self.call("POST", "/v3/election/campaign", {"name": b64("b"), "lease": election})
        self.call("POST", "/v3/kv/put", {"key": b64("leader"), "lease": key})
        self.call("POST", "/v3/kv/put", {"key": b64("cached"), "lease": only_ttl})
        self.call("POST", f"/v1/leases/{key}/renew")
        with zk.Client(self.member.address, 4000) as holder, zk.Client(self.member.address, 4000) as idle:
            holder.ok(zk.create("/lock", flags=zk.EPHEMERAL))
        for lease, hold in [(lock, f'key "a/{int(lock):x}"'), (election, f'key "b/{int(election):x}"'),
                            (key, 'key "leader"'), (holder.session, 'node "/lock"')]:
            self.assertRegex(self.trace(lease)["text"], f"expired .*{CALM}: .* lost {hold}$")
        event = self.trace(idle.session)
        self.assertEqual((event["kind"], event["warning"]), ("session-lost", False))
        eventually("the key ends", lambda: self.member.request("GET", "/v1/kv/cached").status == 404)
        self.assertEqual(len(self.losses()), 5)
        self.assert_counts(self.member, expired=4)

    def test_holders_that_let_go_leave_no_trace(self):
        self.start()
        self.cluster.coordctl("lock", "a", "--", "true")
        session = self.session("locks/a", "locks/b", "elections/c", "groups/g?shards=2")
        self.call("DELETE", f"/v1/locks/a?session={session}")
        self.call("DELETE", f"/v1/sessions/{session}")
        moved = self.session("locks/a")  # its own session identifies a holder that has another address by now
        self.call("DELETE", f"/v1/sessions/{moved}", **{"User-Agent": "other", "Idempotency-Key": f"{moved}/1"})
        lease = self.call("POST", "/v3/lease/grant", {"TTL": 60})["ID"]
        self.call("POST", "/v3/lock/lock", {"name": b64("a"), "lease": lease})
        self.call("POST", "/v3/lease/revoke", {"ID": lease})
        with zk.Client(self.member.address) as client:
            client.ok(zk.create("/lock", flags=zk.EPHEMERAL))
            client.call(zk.CLOSE_SESSION)
        self.assertEqual(self.losses(), [])
        self.assert_counts(self.member)

    def test_names_stay_text_and_are_bounded(self):
        self.start()
        session = self.call("POST", "/v1/sessions?ttl=2s&name=x%0Ay%1B%5B2J")["id"]
        names = ['a"\n{}', *(f"{number}" + "\x01" * 200 for number in range(4)), "y", "z"]
        self.call("POST", f"/v1/locks?session={session}", {"names": names})
        self.assertLess(len(self.trace(session)["text"]), 1024)
        self.member.expect_log(r'lock "a\"\n{}", and more')
        self.assertIn(r'"x\ny\x1b[2J" on ', self.member.log())
        self.assertNotRegex(self.member.log() + self.cluster.coordctl("events").stdout, "[\x01\x1b]")

    def test_names_are_shown_to_administrators_and_the_holders_user(self):
        self.start()
        self.cluster.coordctl("role", "add", "app")
        self.cluster.coordctl("role", "allow", "app", "lock", "--all")
        for user, role in [("root", "admin"), ("ann", "app"), ("bob", "app")]:
            self.cluster.coordctl("user", "add", user, "--role", role, "--password-stdin", stdin="a password")
        root, ann, bob = ({"Authorization": "Basic " + b64(f"{user}:a password")} for user in ("root", "ann", "bob"))
        with zk.Client(self.member.address) as client:  # the leader deletes this node in a session of its own
            client.ok(zk.create("/brief", flags=zk.TTL, ttl_ms=3000))
            client.call(zk.CLOSE_SESSION)
        self.cluster.coordctl("--user", "root", "auth", "enable", environment={"COORDCTL_PASSWORD": "a password"})
        node = "/v1/kv/_coord/zk/brief"
        eventually("it is deleted", lambda: self.member.request("GET", node, headers=root).status == 404)
        closed, revoked = self.session("locks/closed", **ann), self.session("locks/secret", **ann)
        self.call("DELETE", f"/v1/sessions/{closed}", **ann, **{"User-Agent": "other"})
        self.call("DELETE", f"/v1/sessions/{revoked}", **root)
        for login in (root, ann):
            (event,) = self.losses(**login)
            self.assertRegex(event["text"], '"root" took lock "secret" from "billing" .* of user "ann"$')
        self.assertRegex(self.trace(revoked, **bob)["text"], f"was revoked .*{CALM}$")
        self.assertNotRegex(json.dumps(self.events(**bob)), "secret|billing|ann")

    def test_restarts_keep_the_trace_and_do_not_repeat_it(self):
        self.start()
        session = self.session("locks/a")
        self.cluster.coordctl("lock", "--break", "a", "--skip-delay")
        event = self.trace(session)
        eventually("it is saved", lambda: b'lock "a"' in (self.member.data / "cluster-events").read_bytes())
        self.member.kill()  # so the entry is replayed
        self.cluster.start()
        self.assertEqual(self.trace(session), event)
        self.assertEqual(self.member.log().count("was broken"), 1)
        self.assert_counts(self.member)

        session = self.session("locks/a", ttl="3s")
        self.member.stop()  # so the grant is not replayed
        self.cluster.start()
        self.assertRegex(self.trace(session)["text"], r"last renewal at least \S+ earlier, an election")

    def test_election_is_leaderless_after_an_expiry_but_not_when_it_is_finished(self):
        self.start()
        finished = self.session("elections/finished")
        self.session("elections/b")
        session = self.session("elections/a", ttl="3s")
        self.assertEqual(series(self.member, "coord_election_leaderless"), {})
        self.call("DELETE", f"/v1/sessions/{finished}")
        self.trace(session)
        self.assertEqual(series(self.member, "coord_election_leaderless"), {"a": 1})
        self.session("elections/a")
        self.assertEqual(series(self.member, "coord_election_leaderless"), {})


@slow
class Faults(Case):
    def test_trace_outlasts_its_leader_and_a_later_one_names_the_election(self):
        self.start(3, ["--election-ms", "1500"])
        first = self.session("locks/a", ttl="2s")
        for member in self.cluster.members:
            member.expect_log(f"session {first} expired")
        event = self.trace(first)
        second = self.session("locks/a", ttl="5s")
        self.member.kill()
        self.member = self.cluster.leader()
        self.assertEqual(self.trace(first)["text"], event["text"])
        self.assertRegex(self.trace(second)["text"], r", an election( and an outage of up to \S+)? since\)")
        self.assert_counts(self.member, expired=2)

    def test_outage_without_an_election_is_named_with_its_length(self):
        self.start()
        session = self.session("locks/a", ttl="3s")
        self.member.signal(signal.SIGSTOP)
        time.sleep(2.5)  # the outage
        self.member.signal(signal.SIGCONT)
        length = re.search(r", an outage of up to ([\d.]+)s since", self.trace(session)["text"])
        self.assertGreater(float(length[1]), 2)

    def test_holder_that_gives_up_after_an_outage_has_lost_its_lock(self):
        self.start()
        patient, idle, session = self.session("locks/b"), self.session(ttl="4s"), self.session("locks/a", ttl="4s")
        self.call("POST", f"/v1/renew?ids={patient},{idle},{session}")
        self.call("PUT", "/v1/kv/after-the-renewal", "")
        self.member.signal(signal.SIGSTOP)
        time.sleep(3.5)  # the outage: over 5/6 of the TTL
        self.member.signal(signal.SIGCONT)
        for each in (session, idle, patient):
            self.call("DELETE", f"/v1/sessions/{each}")
        (event,) = self.losses()
        self.assertRegex(event["text"], rf'^session {session} was given up .*an outage of up to .* lost lock "a"$')
        self.assert_counts(self.member, expired=1)

    def test_members_agree_on_a_summary_although_one_was_paused(self):
        self.start(3)
        follower = self.cluster.follower()
        sessions = [self.session(f"locks/{number}") for number in range(50)]
        time.sleep(10 - time.time() % 10)  # until a window begins
        for session in sessions:
            self.call("DELETE", f"/v1/sessions/{session}", **{"User-Agent": "other"})
            if session == sessions[30]:
                eventually("it has applied them", lambda: series(follower, "coord_holds_lost_total")["revoked"] == 31)
                follower.signal(signal.SIGSTOP)
        self.member.expect_log("more losses")
        follower.signal(signal.SIGCONT)
        follower.expect_log("30 more losses")
        self.assertEqual([event["text"].split()[0] for event in self.losses() if event["cause"] == "many"], ["30"])


@timing
class Masses(Case):
    def test_mass_expiry_is_summarized_and_causes_no_election(self):
        self.start(3, [])
        count, sessions = 20_000, []

        def hold(numbers):
            with contextlib.closing(self.member.connect()) as connection:
                def post(target):
                    connection.request("POST", target)
                    response = connection.getresponse()
                    body = json.load(response)
                    self.assertIn(response.status, (200, 201), body)
                    return body
                for number in numbers:
                    sessions.append(session := post("/v1/sessions?ttl=30s&timeout=25s")["id"])
                    post(f"/v1/locks/{number}?session={session}&timeout=25s")

        def renew(first):
            self.call("POST", "/v1/renew?ids=" + ",".join(sessions[first:first + 256]))
        with ThreadPoolExecutor(80) as pool:
            for first in range(0, count, 2000):
                list(pool.map(hold, [range(first + lane, first + 2000, 80) for lane in range(80)]))
                list(pool.map(renew, range(0, len(sessions), 256)))
        self.assert_counts(self.member)
        others, term = self.events(), self.call("GET", "/v1/status")["term"]

        def traced(texts):
            """A summary replaces an earlier one with the same start."""
            summaries = [re.search(r"(\d+) more losses of holds from (\S+)", text) for text in texts]
            return summaries.count(None) + sum({each[2]: int(each[1]) for each in summaries if each}.values())

        def lines(member):
            return re.findall(r".*(?:expired \(TTL|more losses).*", member.log())
        for member in self.cluster.members:
            eventually("all are logged", lambda: traced(lines(member)) == count, 120)
            self.assert_counts(member, expired=count)
        losses = self.losses()
        self.assertEqual(sum(traced([event["text"]]) for event in losses), count)
        windows = {int(seconds(event["time"])) // 10 for event in losses}
        self.assertLessEqual(len(losses), 21 * len(windows))
        self.assertLessEqual(len(lines(self.member)), 30 * len(windows))
        self.assertEqual([event for event in self.events() if event["kind"] not in LOSSES], others)
        self.assertEqual(self.call("GET", "/v1/status")["term"], term)


if __name__ == "__main__":
    unittest.main()
