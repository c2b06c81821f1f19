"""The first administrator, and changes of users and roles that a script repeats, on real processes."""

import base64
import contextlib
import json
import shutil
import unittest

from harness import ENVIRONMENT, FOUNDING, STEADY, Cluster, eventually, slow

ENVIRONMENT["COORDCTL_TIMEOUT"] = "60s"  # a starved member takes seconds to hash a password


def basic(user, password):
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


ROOT = basic("root", "first secret")
AS_ROOT = {"COORDCTL_USER": "root", "COORDCTL_PASSWORD": "first secret"}


def ready(*members):
    for member in members:
        eventually(f"{member.name} is ready", lambda: member.request("GET", "/readyz").status == 200)


def status_of_read(member, credentials=None):
    """404 if the read is allowed."""
    return member.request("GET", "/v1/kv/k", None, credentials).status


class FirstAdmin(unittest.TestCase):
    def prepare(self, size):
        self.cluster = self.enterContext(contextlib.closing(Cluster(size, STEADY)))
        self.cluster.health = ["health"]
        self.file = self.cluster.directory / "root.password"
        self.settings = ["--first-admin", "root", "--first-admin-password-file", str(self.file)]
        return self.cluster.members

    @slow
    def test_no_protocol_is_served_before_and_nothing_is_undone_after(self):
        members = self.prepare(3)
        first = members[0]
        for member in members:
            member.flags += self.settings
            member.start()
        eventually("it misses the file", lambda: b"root.password" in first.request("GET", "/readyz").body)
        self.assertIn("root.password", first.log())
        for path, status in {"/livez": 200, "/readyz": 503, "/health": 503, "/v1/kv/k": 503, "/v1/auth": 503,
                             "/v1/snapshot?local": 503, "/v1/kv/k?wait=1s": 503, "/v1/status": 503}.items():
            self.assertEqual(first.request("GET", path).status, status, path)
        self.assertEqual(first.request("POST", "/v1/users?name=intruder").status, 503)
        self.assertEqual(first.request("POST", "/v1/login", {"user": "root", "password": "x"}).status, 503)
        self.assertEqual(first.request("POST", "/v3/kv/range", {"key": "aw==", "serializable": True}).status, 503)
        for command in (["put", "k", "v"], ["health"]):
            refused = self.cluster.coordctl("--timeout", "3s", *command, check=False)
            self.assertEqual(refused.returncode, 7)
            self.assertIn("first administrator", refused.stdout + refused.stderr)

        draft = self.file.with_suffix(".new")
        draft.write_bytes(b"\xef\xbb\xbffirst secret\r\n")
        draft.rename(self.file)
        self.cluster.coordctl("--timeout", "30s", "put", "other", "v", environment=AS_ROOT)
        ready(*members)
        self.assertEqual([(status_of_read(each), status_of_read(each, ROOT)) for each in members], 3 * [(401, 404)])

        self.cluster.coordctl("auth", "disable", "--yes", environment=AS_ROOT)
        self.cluster.coordctl("user", "remove", "root")
        for member in members:
            member.kill()
        self.cluster.start()
        ready(*members)
        self.file.unlink()
        first.stop()
        first.start(*first.flags, "--rebuild")
        ready(first)
        self.assertEqual(status_of_read(first), 404)
        self.assertEqual(self.cluster.coordctl("user", "list").stdout, "")

    @slow
    def test_one_member_secures_an_open_cluster_and_takes_over_the_name(self):
        first, *others = self.prepare(3)
        self.cluster.start()
        self.cluster.coordctl("user", "add", "root", "--password-stdin", stdin="planted secret")
        token = self.cluster.coordctl("login", environment=AS_ROOT | {"COORDCTL_PASSWORD": "planted secret"}).stdout
        self.file.write_text("first secret\n", encoding="utf-8-sig")
        first.stop()
        first.start(*first.flags, *self.settings)
        ready(first)
        for member in others:
            eventually("it is closed", lambda: status_of_read(member) == 401)
        self.assertEqual([status_of_read(first, who) for who in (
            ROOT, basic("root", "planted secret"), {"Authorization": f"Bearer {token.strip()}"})], [404, 401, 401])

    def test_the_cluster_file_may_name_it(self):
        (member,) = self.prepare(1)
        self.file.write_text("first secret")
        listed = self.cluster.directory / "cluster"
        listed.write_text(f"{FOUNDING}members = {self.cluster.member_list}\nfirst-admin = root\n"
                          f"first-admin-password-file = {self.file}\n")
        member.start("--cluster-file", str(listed))
        ready(member)
        self.assertEqual((status_of_read(member), status_of_read(member, ROOT)), (401, 404))

    @slow
    def test_changes_by_the_cluster_file_are_audited(self):
        first, second = self.prepare(2)
        self.file.write_text("first secret")
        listed = self.cluster.directory / "cluster"
        for member, members in ((first, f"n1={first.peer_address}"), (second, self.cluster.member_list)):
            listed.write_text(f"{FOUNDING}members = {members}\n")
            member.start("--cluster-file", str(listed), *self.settings)
            ready(member)
        for step in ("adding n2", "promoting n2"):
            eventually(f"{step} is audited", lambda: f"cluster file: {step}" in (first.data / "audit.log").read_text())

    def test_a_backup_keeps_its_users_only_with_access_control_on(self):
        (member,) = self.prepare(1)
        member.flags += self.settings
        self.file.write_text("first secret")
        self.cluster.start()
        on, off = (str(self.cluster.directory / name) for name in ("on", "off"))
        for command in (["snapshot", "save", on], ["auth", "disable", "--yes"], ["snapshot", "save", off]):
            self.cluster.coordctl(*command, environment=AS_ROOT)
        self.file.write_text("second secret")
        for backup, password in ((on, "first secret"), (off, "second secret")):
            member.kill()
            shutil.rmtree(member.data)
            self.cluster.coordctl("snapshot", "restore", backup, "--data-dir", str(member.data), "--name", "n1",
                                  "--initial-cluster", self.cluster.member_list)
            self.cluster.start()
            self.assertEqual((status_of_read(member), status_of_read(member, basic("root", password))), (401, 404))
            self.assertIn(b"\ncoord_backup_last_success_timestamp_seconds 0\n",
                          member.request("GET", "/metrics", None, basic("root", password)).body)


class Ensure(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(1, STEADY))
        (self.member,) = self.cluster.members
        self.cluster.coordctl("user", "add", "root", "--role", "admin", "--password-stdin", stdin="first secret")
        self.cluster.coordctl("auth", "enable")

    def ctl(self, line, stdin="", check=True):
        return self.cluster.coordctl("-o", "json", *line.split(), stdin=stdin, check=check, environment=AS_ROOT)

    def test_a_script_can_be_repeated_and_fails_as_before_without_the_flag(self):
        file = self.cluster.directory / "password"
        file.write_text("ann's secret\r\n")
        for line, code in [("role add r", 1), ("role allow r read k --key", 0), ("auth enable", 0),
                           (f"user add ann --role r --new-password-file {file}", 1), ("user grant ann r", 0),
                           ("role unset r read k --key", 3), ("role remove r", 3), ("user revoke ann r", 3),
                           ("user remove ann", 3)]:
            self.ctl(line + " --ensure" * bool(code))
            again = json.loads(self.ctl(line + " --ensure" * bool(code)).stdout)
            self.assertEqual(again.get("done") == "unchanged", bool(code), line)
            self.assertEqual(self.ctl(line, check=False).returncode, code, line)

    @slow
    def test_a_user_ends_up_as_asked_and_keeps_its_logins_if_it_was(self):
        for line in ("role add r", "role allow r read k --key", "user add ann --role admin --no-password"):
            self.ctl(line)
        add = "user add ann --role r --ensure --password-stdin"
        self.assertEqual(json.loads(self.ctl(add, "one secret").stdout)["done"], "changed")
        login = self.member.request("POST", "/v1/login", {"user": "ann", "password": "one secret"}).json()
        token = {"Authorization": f"Bearer {login['token']}"}
        self.assertFalse(login["admin"])
        self.ctl(add, "one secret")
        self.assertEqual(status_of_read(self.member, token), 404)
        self.ctl(add, "another secret")
        self.assertEqual([status_of_read(self.member, who) for who in (token, basic("ann", "another secret"))],
                         [401, 404])
        self.ctl("user add ann --ensure --no-password")
        self.assertEqual(status_of_read(self.member, basic("ann", "another secret")), 401)
        self.ctl("user add root --role admin --ensure --password-stdin", "my own new secret")
        self.assertEqual(status_of_read(self.member, basic("root", "my own new secret")), 404)

    def test_http(self):
        def call(method, target, body=None, who=ROOT):
            response = self.member.request(method, target, body, who)
            return response.status, response.json().get("password_changed", False)
        self.assertEqual([call("POST", "/v1/users?ensure", {"name": "ann", "password": each}) for each in "aab"],
                         [(201, False), (200, False), (200, True)])
        self.assertEqual(call("POST", "/v1/users?ensure", {"name": "root", "password": "x"}, basic("ann", "b"))[0], 403)
        self.assertEqual([call("POST", "/v1/roles?name=r" + flag)[0] for flag in ("&ensure", "&ensure", "")],
                         [201, 200, 409])
        for target in ("/v1/roles/r?", "/v1/roles/r/rules?right=backup&", "/v1/users/ann/roles/r?", "/v1/users/ann?"):
            self.assertEqual([call("DELETE", target + flag)[0] for flag in ("ensure", "ensure", "ensure=false")],
                             [200, 200, 404], target)


if __name__ == "__main__":
    unittest.main()
