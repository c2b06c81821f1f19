"""Follows service/docs/teams.md, with a team that uses all four protocols."""

import json
import unittest

import raw_client as zk
from harness import eventually, slow
from secured import Secured, errors, login


class Quotas(unittest.TestCase):
    def start(self, size=1):
        self.cluster = self.enterContext(Secured(size))
        self.ctl = self.cluster.coordctl
        for user in "ann", "bob":
            self.cluster.add_tenant(user, f"/{user}")
            self.ctl("role", "allow", user, "read,write,lock", f"{user}/")
        self.cluster.enable()
        self.member = self.cluster.follower() if size > 1 else self.cluster.members[0]
        self.tokens = {user: self.member.served("POST", "/v1/login", {"user": user, "password": f"{user}-password"})
                       .json()["token"] for user in ("ann", "bob", "root")}

    def call(self, user, method, target, body=None):
        def attempt():
            response = self.member.served(method, target, body, {"Authorization": f"Bearer {self.tokens[user]}"})
            return response.status != 429 and response
        return eventually("the usage is counted", attempt)

    def session(self, user):
        return self.call(user, "POST", "/v1/sessions?ttl=1h").json()["id"]

    def used(self, user="root"):
        return {(quota["setting"], quota["prefix"]): quota["used"]
                for quota in self.call(user, "GET", "/v1/status").json()["quotas"] if quota["prefix"]}

    def as_ann(self, *words):
        password = self.cluster.directory / "ann"
        password.touch(0o600)
        password.write_text("ann-password")
        flags, self.cluster.ctl_flags = self.cluster.ctl_flags, ["--user", "ann", "--password-file", str(password)]
        done = self.ctl(*words, check=False)
        self.cluster.ctl_flags = flags
        return done

    def test_Leases_AreLimitedInEveryProtocol_AndCanBeRevokedAtTheLimit(self):
        self.start()
        first = self.session("ann")
        self.ctl("config", "set", "max-user-leases", "ann=2")
        self.session("ann")
        self.assertEqual(self.used("ann"), {("max-user-leases", "ann"): 2})
        self.assertEqual(self.used("bob"), {})
        self.assertEqual(self.call("ann", "POST", "/v1/leases?ttl=1h").status, 507)
        self.assertIn("max-user-leases", self.as_ann("lease", "grant", "1h").stderr)
        refusal = self.member.request("POST", "/v3/lease/grant", {"TTL": 60}, {"Authorization": self.tokens["ann"]})
        self.assertIn(b"max-user-leases", refusal.body)
        with self.assertRaises((OSError, EOFError)), zk.Client(self.cluster.endpoints) as client:
            client.pipeline([login("ann"), zk.create("/ann")])
        self.session("bob")
        self.assertEqual(self.call("ann", "POST", f"/v1/sessions/{first}/renew").status, 200)
        self.assertEqual(self.as_ann("lease", "revoke", first).returncode, 0)
        with zk.Client(self.cluster.endpoints) as client:
            self.assertEqual(errors(client, login("ann"), zk.create("/ann")), [0, 0])
            self.assertEqual(self.used(), {("max-user-leases", "ann"): 2})

    @slow
    def test_JobsAndLargeAcls_Count_AlsoAfterARestart(self):
        self.start()
        self.ctl("config", "set", "max-prefix-bytes", "ann/=600,_coord/zk/ann=1500")
        runs = [self.as_ann("job", "run", f"ann/{job}", "--id", str(number), "--", "true")
                for number, job in enumerate("jjjkj")]
        self.assertEqual([run.returncode == 0 for run in runs], [True, True, True, False, True])
        self.assertIn("max-prefix-bytes", runs[3].stderr)
        self.assertIn("counts 517 of 600", self.cluster.coordctl("du", "ann/").stderr)
        acl = [*zk.OPEN, zk.Acl(zk.ALL, "digest", "x" * 1000 + ":y")]
        with zk.Client(self.cluster.endpoints) as client:
            requests = [login("ann"), zk.create("/ann", acl=acl), zk.create("/ann/a", acl=acl), zk.create("/ann/a"),
                        zk.set_acl("/ann/a", acl), zk.set_acl("/ann", zk.OPEN), zk.set_acl("/ann/a", acl)]
            self.assertEqual([client.call(request).error for request in requests],
                             [0, 0, zk.QUOTA_EXCEEDED, 0, zk.QUOTA_EXCEEDED, 0, 0])
        before = self.used()
        self.member.stop()
        self.cluster.start()
        eventually("the count is the same", lambda: self.used() == before)
        self.ctl("job", "forget", "ann/j", "--all")
        self.assertEqual(self.used()["max-prefix-bytes", "ann/"], 0)

    @slow
    def test_Evict_EndsAllOfOneUser_AlsoOfARemovedOne(self):
        self.start(3)
        self.ctl("config", "set", "max-prefix-keys", "ann/=1000,bob/=1000")
        for user in "ann", "bob":
            gone, session = self.session(user), self.session(user)
            for group, worker in ("a", gone), ("b", session):
                self.call(user, "POST", f"/v1/groups/{user}/{group}?session={worker}&shards=150&id=w&return_within=1h")
            self.call(user, "DELETE", f"/v1/sessions/{gone}")
            self.call(user, "POST", f"/v1/locks/{user}/lock?session={session}")
            self.call(user, "PUT", f"/v1/kv/{user}/key?lease={session}", "value")
        for _ in range(200):
            self.session("ann")
        self.assertEqual(self.call("bob", "POST", "/v1/users/ann/evict").status, 403)
        self.assertEqual(self.call("root", "POST", "/v1/users/ann/evict?skip_delay").json(),
                         {"leases": 201, "shards": 300})
        eventually("only ann's are gone", lambda: list(self.used().values()) == [0, 303])
        self.ctl("user", "remove", "bob")
        self.assertEqual(json.loads(self.ctl("user", "evict", "bob", "--skip-delay", "-o", "json").stdout),
                         {"user": "bob", "leases": 1, "shards": 300})
        eventually("all are gone", lambda: list(self.used().values()) == [0, 0])

    @slow
    def test_Evict_UnderARate_CountsAll(self):
        self.start()
        for _ in range(300):
            self.session("ann")
        self.ctl("config", "set", "max-user-rate", "root=100")
        self.assertEqual(json.loads(self.ctl("user", "evict", "ann", "-o", "json").stdout)["leases"], 300)

    @slow
    def test_TryForATakenLock_NeedsNoRoom(self):
        self.start()
        self.call("ann", "POST", f"/v1/locks/ann/taken?session={self.session('ann')}")
        busy = self.as_ann("lock", "ann/taken", "--try", "--", "true").returncode
        self.ctl("config", "set", "max-prefix-keys", "ann/=1")
        self.assertEqual(self.as_ann("lock", "ann/taken", "--try", "--", "true").returncode, busy)
        self.assertIn("max-prefix-keys", self.as_ann("lock", "ann/free", "--try", "--", "true").stderr)

    @slow
    def test_TenThousandTeams_HaveEveryQuota_AndReportsStayBounded(self):
        self.start()
        teams = [*(f"a-team-{number:05}" for number in range(10_000)), "ann"]
        lists = {setting: ",".join(team + rest for team in teams) for setting, rest in [
            ("max-prefix-keys", "/=1"), ("max-prefix-bytes", "/=10485760"), ("max-user-leases", "=5"),
            ("max-user-rate", "=1000")]}
        for setting, value in lists.items():
            self.assertEqual(self.call("root", "PUT", f"/v1/config/{setting}", {"value": value}).status, 200)
        self.member.stop()
        self.cluster.start()
        stored = self.call("root", "GET", "/v1/config").json()["settings"]
        self.assertTrue({each["name"]: each["cluster"] for each in stored if each["cluster"]} == lists)
        self.assertEqual({setting for setting, _ in self.used("ann")}, set(lists))
        self.assertEqual([self.call("ann", "PUT", f"/v1/kv/ann/{key}", "").status for key in "ab"], [200, 507])
        self.assertEqual((len(self.used()), self.used()["max-prefix-keys", "ann/"]), (4000, 1))
        metrics = self.call("root", "GET", "/metrics").body
        self.assertEqual(metrics.count(b"coord_quota_used{"), 100)
        self.assertIn(b'coord_quota_used{quota="max-prefix-keys",prefix="ann/"} 1', metrics)
        refusal = self.call("root", "PUT", "/v1/config/max-prefix-keys", {"value": "x" * 2**20 + "=1"})
        self.assertIn(b"more than 1048576 bytes", refusal.body)


if __name__ == "__main__":
    unittest.main()
