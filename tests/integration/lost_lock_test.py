"""The history of locks and elections, and the commands of "A lost lock" in the manual."""

import json
import os
import random
import re
import signal
import subprocess
import time
import unittest
from datetime import datetime
from urllib.parse import quote

from harness import BIN, ENVIRONMENT, ROOT, SEED, STEADY, Cluster, eventually
from proxy import Proxy

TIME = r"\d{4}-\S+Z"


def seconds(text):
    return datetime.fromisoformat(text).timestamp()


class FourLosses(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(flags=STEADY))

    def hold(self, name, endpoint, ttl):
        command = [BIN / "coordctl", "--endpoints", endpoint, "--stay", "lock", name, "--ttl", ttl]
        holder = self.enterContext(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
                                                    text=True, env=ENVIRONMENT))
        self.addCleanup(holder.kill)
        holder.token = holder.stdout.readline().split()[-1]
        holder.session = self.shown(name)["holders"][0]["session"]
        return holder

    def shown(self, name):
        return json.loads(self.cluster.coordctl("-o", "json", "lock", "--show", name, check=False).stdout or "null")

    def follow_page(self, name, member):
        """What each command of the page prints for this lock."""
        commands = re.findall(r"```sh\n(.*)\n```", (ROOT / "service/docs/lost-lock.md").read_text())
        environment = ENVIRONMENT | {"PATH": f"{BIN}:{os.environ['PATH']}", "COORDCTL_ENDPOINTS": member.address,
                                     "COORDCTL_TIMEOUT": "25s"}
        return [subprocess.run(command.replace("reports", name).replace("coordctl", "coordctl --stay"), shell=True,
                               capture_output=True, text=True, env=environment).stdout for command in commands]

    def test_page_gives_holder_time_and_cause_before_and_after_a_change_of_leader(self):
        leader = self.cluster.leader()
        link = Proxy(leader)
        self.addCleanup(link.close)
        holders = {"killed": self.hold("killed", leader.address, "4s"),
                   "paused": self.hold("paused", leader.address, "4s"),
                   "cut-off": self.hold("cut-off", link.address, "4s"),
                   "taken": self.hold("taken", leader.address, "1m")}
        first = time.time()
        holders["killed"].kill()
        holders["paused"].send_signal(signal.SIGSTOP)
        link.silent = True
        self.cluster.coordctl("lock", "--break", "taken")
        eventually("all are free", lambda: leader.served("GET", "/v1/locks").json()["locks"] == [])
        last = time.time()
        self.assertEqual(holders["cut-off"].wait(30), 5)

        def check(member):
            for name, holder in holders.items():
                history, events = self.follow_page(name, member)
                cause, by = ("broken", r"coordctl \(127.0.0.1\)") if name == "taken" else ("expired", "-")
                [(since, ended)] = re.findall(
                    rf"^{holder.token} +({TIME}) +({TIME}) +{cause} +{by} +session {holder.session} +\S+:{holder.pid} ",
                    history, re.MULTILINE)
                self.assertTrue(seconds(since) <= first < seconds(ended) + 0.001 <= last + 0.001, history)
                [event] = events.splitlines()
                self.assertRegex(event, rf"^{ended} +hold-lost +{cause} .* {holder.session} .*\(pid {holder.pid}\)")
                self.assertIn("no election or outage since", event)

        check(leader)
        leader.kill()
        self.assertIsNot(self.cluster.leader(), leader)
        for member in self.cluster.members:
            if member is not leader:
                check(member)


class OneMember(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(1))
        self.member = self.cluster.members[0]

    def call(self, method, target, body=None, program="app"):
        response = self.member.served(method, target, body, {"User-Agent": program})
        self.assertLess(response.status, 300, response.body)
        return response.json()

    def session(self, **terms):
        return self.call("POST", "/v1/sessions", {"ttl": "10m", "name": "app", "host": "h", "pid": 7, **terms})["id"]

    def acquire(self, name, session=None, **terms):
        return self.call("POST", f"/v1/locks/{name}", {"session": session or self.session(), **terms})

    def release(self, hold):
        return self.call("DELETE", f"/v1/locks/{hold['name']}?session={hold['session']}&token={hold['token']}")

    def history(self, name, *flags, command="lock"):
        return json.loads(self.cluster.coordctl("-o", "json", command, "--history", name, *flags).stdout)

    def causes(self, name):
        return [(hold["cause"], hold["by"]) for hold in self.history(name)["holds"]]

    def restart(self):
        self.member.stop()
        self.cluster.start()

    def test_shared_locks_permits_and_sets_match_the_holders_that_were_seen(self):
        choose = random.Random(SEED)
        terms = {"one": {}, "other": {}, "shared": {"mode": "shared"}, "shared-too": {"mode": "shared"},
                 "permits": {"permits": 80, "take": 2}}
        requests = [["one"], ["other"], ["one", "other"], *3 * [["shared"], ["shared", "shared-too"], ["permits"]]]
        held, ended = {name: [] for name in terms}, {name: [] for name in terms}
        most = 0
        for step in range(500):
            holds = [(name, hold) for name in terms for hold in held[name]]
            cause = None
            if step < 150 or not holds or choose.random() < 0.3:
                names = choose.choice(requests)
                self.acquire("", self.session(pid=step + 1), names=names, keep_place=True, **terms[names[0]])
            else:
                name, hold = choose.choice(holds)
                cause, target, program = choose.choice([
                    ("released", f"/v1/locks/{name}?session={hold['session']}&token={hold['token']}", "app"),
                    ("released", f"/v1/locks/{name}?session={hold['session']}", "app"),
                    ("broken", f"/v1/locks/{name}?session={hold['session']}", "admin"),
                    ("broken", f"/v1/locks/{name}?break&token={hold['token']}", "admin"),
                    ("closed", f"/v1/sessions/{hold['session']}", "app"),
                    ("revoked", f"/v1/sessions/{hold['session']}", "admin")])
                self.call("DELETE", target, program=program)
            now = {name: [] for name in terms} | {lock["name"]: lock["holders"]
                                                  for lock in self.call("GET", "/v1/locks")["locks"]}
            for name, hold in holds:
                if hold not in now[name]:
                    ended[name].insert(0, (hold["token"], hold["session"], hold["since"], cause,
                                           f"{program} (127.0.0.1)", None if cause == "released" else hold["pid"]))
            held, most = now, max(most, min(len(now["shared"]), len(now["permits"])))
        self.assertGreater(most, 32)
        for name in terms:
            found, cursor = [], ""
            while cursor is not None:
                page = self.call("GET", f"/v1/lock-history/{name}?limit=3&cursor={cursor}")
                self.assertEqual((page["unlisted"], page["holds"][3:]), (0, []))
                found, cursor = found + page["holds"], page["cursor"]
            self.assertEqual([tuple(hold[field] for field in ("token", "session", "since", "cause", "by", "pid"))
                              for hold in found], ended[name])
            self.assertEqual([hold["token"] for hold in self.history(name, "--limit", "1000")["holds"]],
                             [hold["token"] for hold in found])
        few = self.history("shared", "--limit", "2")
        self.assertEqual((len(few["holds"]), few["more"]), (2, True))

    def test_leader_has_its_last_value_and_text_stays_text(self):
        name, first, second = "a\n\x1b[31m", self.session(name="x\ny", host="\x1b[2J"), self.session()
        election = f"/v1/elections/?name={quote(name)}"
        token = self.call("POST", election, {"session": first, "value": "old"})["token"]
        self.call("POST", election, {"session": second, "value": "next", "keep_place": True})
        self.call("PUT", election, {"session": first, "token": token, "value": "new\n"})
        self.cluster.coordctl("session", "kill", first)
        [past] = self.history(name, command="elect")["holds"]
        self.assertEqual([past[field] for field in ("token", "value", "cause", "name")],
                         [token, "new\n", "revoked", "x\ny"])
        printed = self.cluster.coordctl("elect", "--history", name).stdout
        self.assertEqual(len(printed.splitlines()), 2)
        self.assertNotIn("\x1b", printed)
        self.assertEqual(self.history(name)["holds"], [])

    def test_restarted_member_guesses_no_cause_and_counts_what_it_cannot_show(self):
        self.release(self.acquire("l"))
        self.acquire("l")
        self.cluster.coordctl("lock", "--break", "l", "--skip-delay")
        self.acquire("l", self.session(ttl="2s"))
        kept = self.acquire("l", wait="20s")
        crowd = [self.acquire("crowd", mode="shared") for _ in range(33)]
        self.release(crowd[-1])
        self.assertEqual([cause for cause, _ in self.causes("l")], ["expired", "broken", "released"])
        self.assertEqual([hold["token"] for hold in self.history("crowd")["holds"]], [crowd[-1]["token"]])
        self.restart()
        self.release(kept)
        self.assertEqual(self.causes("l"), [("released", "app (127.0.0.1)"), ("session-ended", None),
                                            ("unknown", "coordctl (127.0.0.1)"), ("unknown", "app (127.0.0.1)")])
        self.assertEqual(self.history("crowd"), {"holds": [], "history_since": None, "unlisted": 2, "more": False})
        self.assertIn("not shown: 2 grants and ends", self.cluster.coordctl("lock", "--history", "crowd").stderr)

    def test_history_says_where_compaction_has_ended_it(self):
        self.release(self.acquire("l"))
        sole, shared = self.acquire("l"), [self.acquire("s", mode="shared") for _ in range(2)]
        self.assertIsNone(self.history("l")["history_since"])
        revision = self.call("PUT", "/v1/kv/k", "v")["revision"]
        self.cluster.coordctl("compact", str(revision))
        since = self.call("GET", "/v1/locks/l")["holders"][0]["since"]
        self.release(sole)
        self.release(shared[0])
        oldest = self.call("GET", "/v1/history/k")["versions"][0]["time"]
        history = self.history("l")
        self.assertEqual([(hold["token"], hold["since"]) for hold in history["holds"]], [(sole["token"], since)])
        self.assertEqual((history["history_since"], history["more"]), (oldest, False))
        self.assertIn(f"reaches back to {oldest}", self.cluster.coordctl("lock", "--history", "l").stderr)
        self.assertEqual([(hold["token"], hold["since"]) for hold in self.history("s")["holds"]],
                         [(shared[0]["token"], None)])
        self.assertEqual(self.member.request("GET", "/v1/lock-history/l?cursor=00").status, 400)

    def test_page_ends_although_it_has_found_no_hold(self):
        leader = self.session()
        token = self.call("POST", "/v1/elections/e", {"session": leader})["token"]
        self.call("DELETE", f"/v1/elections/e?session={leader}&token={token}")
        again = self.call("POST", "/v1/elections/e", {"session": leader})["token"]
        for _ in range(1001):
            self.call("PUT", "/v1/elections/e", {"session": leader, "token": again, "value": "v"})
        page = self.call("GET", "/v1/election-history/e")
        self.assertEqual((page["holds"], page["more"]), ([], True))
        self.assertEqual([hold["token"] for hold in self.history("e", command="elect")["holds"]], [token])


if __name__ == "__main__":
    unittest.main()
