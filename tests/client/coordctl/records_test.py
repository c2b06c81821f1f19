"""`coordctl -o json` and HTTP show each record with the same fields and values."""

import base64
import json
import unittest

from harness import STEADY, Cluster

PASSWORD = "root's secret"
# These change between two requests, so only their types are compared.
MOVING = {"remaining_ms", "wanted_ms", "trouble_ms", "delay_ms", "uptime_ms", "connections", "used", "log_bytes",
          "state_bytes", "loop_stall_max_us", "disk_free_bytes", "commit_index", "applied_index", "last_index",
          "match_index", "behind"}


def comparable(value, name=""):
    """Ids become text: HTTP writes them as strings, and coordctl as numbers up to 2^53."""
    if isinstance(value, dict):
        return {field: comparable(each, field) for field, each in value.items()}
    if isinstance(value, list):
        return [comparable(each) for each in value]
    if name in MOVING:
        return type(value)
    return str(value) if name in {"id", "session", "lease", "cluster", "leader"} and type(value) is int else value


class Records(unittest.TestCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(1, STEADY))
        cls.ctl("user add root --role admin --password-stdin", stdin=PASSWORD)
        cls.ctl("auth enable")

    @classmethod
    def ctl(cls, line, stdin=""):
        done = cls.cluster.coordctl("--timeout=30s", "--user=root", "-o", "json", *line.split(), stdin=stdin,
                                    environment={"COORDCTL_PASSWORD": PASSWORD})
        return [json.loads(each) for each in done.stdout.splitlines()]

    def call(self, method, path, body=None):
        login = {"Authorization": "Basic " + base64.b64encode(f"root:{PASSWORD}".encode()).decode()}
        response = self.cluster.members[0].request(method, f"/v1/{path}", body, login)
        self.assertLess(response.status, 300, response.body)
        return response.json()

    def session(self):
        return self.call("POST", "sessions?ttl=1h&name=worker&pid=7")["id"]

    def assert_alike(self, line, path, items=None):
        """Compares the command's lines with the response, or with its array `items`. Returns the lines."""
        response = self.call("GET", path)
        by_http = response[items] if items else [{k: v for k, v in response.items() if k not in {"more", "cursor"}}]
        by_ctl = self.ctl(line)
        self.assertTrue(by_ctl, line)
        with self.subTest(line):
            self.assertEqual(comparable(by_ctl), comparable(by_http))
        return by_ctl

    def test_leases_and_sessions(self):
        holder, waiter = self.session(), self.session()
        for session in holder, waiter:
            self.call("POST", f"locks/leased?session={session}&keep_place")
        lease = self.ctl("lease grant 1h")[0]["id"]
        self.ctl(f"put leased v --lease {lease}")
        self.assert_alike(f"lease ttl {lease}", f"leases/{lease}")
        self.assert_alike(f"session show {holder}", f"sessions/{holder}")
        self.assert_alike("lease list", "leases", "leases")
        self.assert_alike("session list", "sessions", "sessions")
        self.assertEqual(comparable(self.ctl(f"lease keepalive {lease} --once")),
                         comparable([self.call("POST", f"leases/{lease}/renew")]))

    def test_locks_and_elections(self):
        former, holder, waiter = self.session(), self.session(), self.session()
        for session in former, holder, waiter:
            self.call("POST", f"locks/l?session={session}&permits=2&delay=1h&keep_place")
        self.call("DELETE", f"sessions/{former}?kill")
        self.call("POST", f"elections/e?session={holder}&value=%FF")
        [lock] = self.assert_alike("lock --show l", "locks/l")
        self.assertEqual([len(lock[claims]) for claims in ("holders", "waiters", "delayed")], [1, 1, 1])
        self.assertEqual(lock["holders"][0].get("user"), "root")
        self.assert_alike("lock --list", "locks", "locks")
        self.assert_alike("elect --show e", "elections/e")
        self.assert_alike("elect --list", "elections", "elections")

    def test_groups(self):
        first = self.session()
        self.call("POST", f"groups/g?session={first}&shards=4&id=pod&value=v")
        token = self.call("GET", "groups/g")["shards"][0]["token"]
        self.call("PUT", f"groups/g?session={first}&mark=failing&shard=0&token={token}&reason=down")
        self.assert_alike("group show g", "groups/g")
        self.assert_alike("group list", "groups", "groups")

    def test_roles_and_users(self):
        for line in ("add r", "allow r read,lock a/", "deny r read a/b --key", "allow r write c --to d",
                     "allow r backup"):
            self.ctl(f"role {line}")
        self.assert_alike("role list", "roles", "roles")
        self.assert_alike("user list", "users", "users")

    def test_versions_and_listings(self):
        for line in "put d/k one", "del d/k", "put d/k two", "put d/sub/k v":
            self.ctl(line)
        self.assert_alike("history d/k", "history/d/k", "versions")
        self.assert_alike("ls -l d/", "keys/d/?separator=/", "items")

    def test_members_and_status(self):
        self.assert_alike("member list", "members?progress", "members")
        by_http = self.call("GET", "status")
        # A quota without a prefix has null over HTTP, and "" in coordctl.
        self.assertEqual({quota["prefix"] for quota in by_http["quotas"]}, {None})
        by_http["quotas"] = [quota | {"prefix": ""} for quota in by_http["quotas"]]
        self.assertEqual(comparable(self.ctl("status")), comparable([by_http]))


if __name__ == "__main__":
    unittest.main()
