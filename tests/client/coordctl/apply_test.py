"""`auth export` and `auth apply` against real members. rights_test.cc covers the file and the plan."""

import json
import subprocess
import time
import unittest

import yaml
from harness import BIN, ENVIRONMENT, STEADY, Cluster, eventually, slow

TEAM = """\
quotas:
  - {prefix: a/, keys: 1, bytes: 1MiB}
  - {user: ann, leases: 5}
roles:
  team:
    - {allow: [read, write], prefix: a/}
    - {allow: [write], prefix: b/}
users:
  ann: {roles: [team], identities: ["spiffe://example.org/ann"]}
  root: {roles: [admin]}
"""


def teams(count, role="team"):
    numbers = range(count)
    return json.dumps({
        "quotas": [{"prefix": f"teams/team-{n}/", "keys": 1000, "bytes": "10MiB"} for n in numbers]
        + [{"user": f"team-{n}", "leases": 100, "rate": 500} for n in numbers],
        "roles": {f"{role}-{n}": [{"allow": "read,write,lock", "prefix": f"teams/team-{n}/"},
                                  {"deny": "write", "key": f"teams/team-{n}/owner"}] for n in numbers},
        "users": {f"team-{n}": {"roles": f"{role}-{n}", "identities": f"spiffe://example.org/{n}"} for n in numbers}
        | {"root": {"roles": "admin"}}})


class Apply(unittest.TestCase):
    def serve(self, size=1, *flags):
        self.cluster = self.enterContext(Cluster(size, [*STEADY, *flags]))
        self.cluster.ctl_flags, self.login = ["--timeout=30s"], {}
        eventually("root is added", lambda: self.cluster.coordctl(
            "user", "add", "root", "--role=admin", "--password-stdin", stdin="secret", check=False).returncode == 0)
        eventually("access control is on", lambda: self.cluster.coordctl("auth", "enable", check=False).returncode == 0)
        self.login = {"COORDCTL_TOKEN": self.ctl("login", user="root").strip()}

    def ctl(self, *arguments, stdin="", user=None, code=0):
        login = {"COORDCTL_USER": user, "COORDCTL_PASSWORD": "secret"} if user else self.login
        done = self.cluster.coordctl(*arguments, stdin=stdin, check=False, environment=login)
        self.assertEqual(done.returncode, code, done.stderr)
        return done.stderr if code else done.stdout

    def apply(self, text, *flags, **options):
        return self.ctl("auth", "apply", "-", *flags, stdin=text, **options)

    def expect_match(self, text):
        self.assertEqual(self.apply(text, "--prune"), "unchanged: the cluster matches the file\n")

    def test_cluster_follows_the_file_and_passwords_stay(self):
        self.serve()
        self.ctl("user", "add", "ann", "--password-stdin", stdin="secret")
        planned = self.apply(TEAM, "--dry-run").splitlines()
        self.assertEqual(self.apply(TEAM).splitlines(), [*planned[:-1], "applied 9 changes"])
        self.assertEqual(self.ctl("auth", "export"), TEAM)
        for key, code in ("a/1", 0), ("a/2", 8), ("b/1", 0):
            self.ctl("put", key, "v", user="ann", code=code)
        self.apply(TEAM, user="ann", code=8)

        changed = self.apply("roles: {team: [{allow: [read, write], prefix: a/}]}", "-o", "json")
        self.assertEqual(list(map(json.loads, changed.splitlines())), [
            {"change": "remove", "role": "team", "allow": "write", "prefix": "b/"},
            {"done": "applied", "changes": 1, "unconfirmed": []}])
        self.ctl("put", "b/1", "v", user="ann", code=8)

        successor = "quotas: []\nroles: {}\nusers:\n  ann: {roles: [admin]}\n"
        self.assertIn("standard input:4: you are user root", self.apply(successor, "--prune", code=2))
        self.apply(successor)
        self.apply(successor, "--prune", user="ann")
        self.assertEqual(self.ctl("auth", "export", user="ann"), successor)

    def test_star_is_noted_unless_it_is_a_principals_host(self):
        self.serve()
        exact = ["spiffe://example.org/*", "urn:a/*", "sasl:*", "sasl:a/*.org@R", "sasl:*/*@R", "sasl:a/*@*"]
        for identity in *exact, "sasl:a/*@R", "sasl:a/*", "sasl:a/host@R", "sasl:*@R":
            done = self.cluster.coordctl("auth", "apply", "-", "--dry-run", environment=self.login,
                                         stdin=json.dumps({"users": {"a": {"identities": identity}}}))
            self.assertEqual("* is no pattern" in done.stderr, identity in exact, identity)

    def test_refused_file_changes_nothing(self):
        self.serve()
        before = self.ctl("auth", "export")
        self.assertIn("standard input:11: there is no role", self.apply(TEAM + "  zoe: {roles: tema}", code=2))
        self.assertIn("empty", self.apply("", "--prune", code=2))
        self.assertEqual(self.ctl("auth", "export"), before)

    def test_export_restores_any_bytes_and_the_members_own_quotas(self):
        self.serve(1, "--max-prefix-keys=own/=5")
        empty = "{quotas: [], roles: {}, users: {root: {roles: admin}}}"
        self.apply('quotas: [{prefix: {base64: "/wA="}, keys: 1}, {prefix: "\'a=b", bytes: 1}, {prefix: "", keys: 9}]')
        self.ctl("role", "add", "007")
        for prefix in "\udcff\n", "a*", 'é: "#\\':
            self.ctl("role", "deny", "007", "read", prefix, "--prefix")
        text, as_json = self.ctl("auth", "export"), self.ctl("auth", "export", "-o", "json")
        self.assertIn("{prefix: own/, keys: 5}", text)
        self.assertEqual(yaml.safe_load(text), json.loads(as_json))
        self.expect_match(text)
        self.apply(empty, "--prune")
        self.expect_match(empty)
        self.apply(as_json)
        self.assertEqual(self.ctl("auth", "export"), text)

    @slow
    def test_thousand_teams_apply_in_one_run_and_a_second_writes_nothing(self):
        self.serve(3)
        began = time.monotonic()
        self.assertTrue(self.apply(teams(1000), "--prune").endswith("\napplied 12000 changes\n"))
        print(f"1,000 teams: {time.monotonic() - began:.1f} s")

        def last_entry():
            return max(json.loads(line)["commit_index"] for line in self.ctl("status", "-o", "json").splitlines())
        # Members also write entries of their own.
        eventually("a run adds no entry", lambda: last_entry() == (self.expect_match(teams(1000)) or last_entry()))
        self.expect_match(self.ctl("auth", "export"))

    @slow
    def test_low_rate_quota_only_slows_the_run(self):
        self.serve(1, "--max-client-rate=20")
        self.cluster.ctl_flags = ["--timeout=5s"]
        self.apply(json.dumps({"users": {f"u{n}": {} for n in range(150)}}))

    @slow
    def test_calls_that_all_time_out_under_a_rate_quota_are_repeated(self):
        self.serve()
        self.ctl("config", "set", "max-client-rate", "1")
        self.cluster.ctl_flags = ["--timeout=4700ms"]  # ends between two admissions, so no thread begins another call
        users = {f"u{n}": {} for n in range(8)}
        self.apply(text := json.dumps({"users": users | {"root": {"roles": "admin"}}}))
        self.expect_match(text)

    @slow
    def test_killed_run_is_finished_by_the_next(self):
        self.serve()
        self.apply(teams(100))
        (file := self.cluster.directory / "renamed.json").write_text(teams(100, "renamed"))
        self.ctl("config", "set", "max-host-rate", "coordctl@127.0.0.1=100")
        member, token = self.cluster.members[0], {"Authorization": f"Bearer {self.login['COORDCTL_TOKEN']}"}
        command = [BIN / "coordctl", "--endpoints", member.address, "--timeout=60s", "auth", "apply", file, "--prune"]
        run = self.enterContext(subprocess.Popen(command, env=ENVIRONMENT | self.login, stdout=subprocess.DEVNULL))
        self.addCleanup(run.kill)
        eventually("there is a bridge", lambda: b"_apply." in member.request("GET", "/v1/users", None, token).body, 90)
        run.kill()
        self.ctl("config", "unset", "max-host-rate")
        self.assertIn('- role: "_apply.', self.apply(file.read_text(), "--prune"))
        self.expect_match(file.read_text())


if __name__ == "__main__":
    unittest.main()
