"""Shards that do not run, with workers that speak plain HTTP: their moves, crash loops and `coordctl group remove`.

The row `sick-host` of tests/clients/contract has the moves for the libraries and for `coordctl group join`.
"""

import unittest

from harness import STEADY, Cluster, eventually


class Groups(unittest.TestCase):
    def start(self, members=1):
        self.cluster = self.enterContext(Cluster(members, STEADY))
        self.ctl = self.cluster.coordctl
        self.ctl("--timeout", "30s", "put", "k", "v")

    def call(self, method, path):
        response = self.cluster.members[0].request(method, f"/v1/{path}")
        self.assertLess(response.status, 300, response.body)
        return response.json()

    def join(self, terms="shards=8", ttl="1h"):
        session = self.call("POST", f"sessions?ttl={ttl}")["id"]
        self.call("POST", f"groups/g?session={session}&{terms}")
        return session

    def work(self, session, fails=False):
        """One round of a worker. Returns how many shards it had."""
        for shard in (shards := self.call("GET", path := f"groups/g?session={session}")["shards"]):
            if shard["wanted"]:
                self.call("PUT", f"{path}&release={shard['number']}:{shard['token']}")
            elif fails:
                self.call("PUT", f"{path}&mark=failing&shard={shard['number']}&token={shard['token']}")
        return len(shards)

    def test_shards_leave_a_sick_worker(self):
        def fail():
            self.work(sick, fails=True)
            self.work(sick)
            return self.work(healthy)
        self.start(3)
        sick, healthy = self.join(), self.join()
        self.assertEqual([fail(), fail()], [4, 4])
        self.assertEqual(self.call("GET", "groups/g")["failing"], 4)
        eventually("the shards have moved", lambda: fail() == 8)
        self.assertEqual([each["lent_by"] for each in self.call("GET", "groups/g")["shards"]].count(sick), 4)
        self.assertEqual(self.ctl("group", "show", "g").stdout.count(f"lent by session {sick}"), 4)

    def test_worker_that_keeps_dying_shows(self):
        self.start()
        for ttl in "3s", "3s", "3s", "1h":
            session = self.join("shards=2&id=pod&return_within=1h", ttl)
            eventually("it has the shards", lambda: self.work(session))
            eventually("it ends", lambda: ttl == "1h" or not self.work(session))
        self.assertEqual(self.ctl("group", "show", "g").stdout.count("its workers keep dying"), 2)

    def test_remove_ends_waits_and_on_request_delays(self):
        def refusal():
            done = self.ctl("group", "remove", "g", check=False)
            self.assertEqual(done.returncode, 5)
            return done.stderr
        self.start()
        session = self.join("shards=200&id=pod&return_within=1h")
        self.assertIn("has workers", refusal())
        self.call("DELETE", f"sessions/{session}")
        self.assertEqual([self.ctl("group", "remove", "g").stdout for _ in range(2)],
                         ["g\tremoved\n", "g\tno such group\n"])
        self.join("shards=3&delay=1h", "3s")
        eventually("it has expired", lambda: "--skip-delay" in refusal())
        self.ctl("group", "remove", "g", "--skip-delay")
        self.assertEqual(self.work(self.join()), 8)


if __name__ == "__main__":
    unittest.main()
