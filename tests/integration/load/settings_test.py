"""`coordctl config` with real members."""

import base64
import http.client
import json
import shutil
import socket
import unittest

from grpc_test import KEY, OK, PREFACE, PUT, SETTINGS, Client, frame
from harness import STEADY, Cluster, Member, eventually, skip, slow


def in_force(member, name):
    setting = next(each for each in member.request("GET", "/v1/config").json()["settings"] if each["name"] == name)
    return next((at["value"], at["source"]) for at in setting["members"] if at["name"] == member.name)


def status(connection, key="k", value="v", headers={}):
    connection.request("PUT", f"/v1/kv/{key}", value, headers)
    response = connection.getresponse()
    response.read()
    return response.status


class Settings(unittest.TestCase):
    def start(self, size):
        self.cluster = self.enterContext(Cluster(size, STEADY))
        self.ctl, self.member = self.cluster.coordctl, self.cluster.members[0]

    def connect(self, member, host="127.0.0.1"):
        connection = http.client.HTTPConnection(member.address, timeout=30, source_address=(host, 0))
        self.addCleanup(connection.close)
        return connection

    @slow
    def test_a_half_done_change_is_reported_and_overridden_on_open_connections(self):
        self.start(3)
        odd = self.cluster.follower()
        odd.stop()
        odd.flags += ["--max-value-bytes", "2000", "--history-keep", "60m"]
        self.cluster.start()
        self.assertRegex(self.ctl("health", "--strict").stderr, f"max-value-bytes differs.*{odd.name} has .2000")
        self.assertEqual(json.loads(self.ctl("-o", "json", "health").stdout)["settings_differ"], ["max-value-bytes"])
        self.assertRegex(self.ctl("config", "list").stdout, f"max-value-bytes +{odd.name} +--max-value-bytes +2000")
        plain, grpc = [self.connect(member) for member in self.cluster.members], Client(odd.port)
        self.addCleanup(grpc.close)
        grpc.send(PREFACE + frame(SETTINGS, 0, 0))

        def accepted():
            return {status(connection, value="v" * 100) == 200 for connection in plain} | {
                grpc.call(PUT, KEY + b"\x12\x64" + b"v" * 100) == OK,
                self.ctl("put", "k", "v" * 100, check=False).returncode == 0}
        self.assertEqual(accepted(), {True})
        self.assertEqual(odd.request("PUT", "/v1/config/max-value-bytes?value=99").json()["unconfirmed"], [])
        self.assertEqual(accepted(), {False})
        self.assertNotIn("differs", self.ctl("health").stderr)
        self.ctl("config", "unset", "max-value-bytes")
        self.assertEqual(accepted(), {True})
        self.assertEqual(in_force(odd, "max-value-bytes"), ("2000", "--max-value-bytes"))
        eventually("it is audited", lambda: "max-value-bytes" in (odd.data / "audit.log").read_text())
        self.ctl("config", "set", "max-request-bytes", "8MiB")
        self.ctl("config", "set", "max-value-bytes=4MiB")
        self.assertEqual({status(self.connect(each), value="v" * (3 << 20)) for each in self.cluster.members}, {200})

    def test_values_survive_a_restart_a_restore_and_a_snapshot(self):
        self.start(1)
        self.ctl("put", "hot/1", "v")
        self.ctl("config", "set", "max-prefix-keys", "hot/ = 1")
        self.assertEqual(status(self.connect(self.member), "hot/2"), 507)
        # They conflict with the member's own max-request-bytes.
        for change in "set max-request-bytes 8MiB", "set max-value-bytes 4MiB", "unset max-request-bytes":
            self.ctl("config", *change.split())
        backup = str(self.cluster.directory / "backup")
        self.ctl("snapshot", "save", backup)
        for end in self.member.kill, self.member.stop, None:
            if end is None:
                self.member.kill()
                shutil.rmtree(self.member.data)
                self.ctl("snapshot", "restore", backup, "--data-dir", str(self.member.data), "--name", "n1",
                         "--initial-cluster", self.cluster.member_list)
            else:
                end()
            self.cluster.start()
            self.assertEqual(status(self.connect(self.member), "hot/2"), 507)
            self.assertIn("the largest values are refused", self.ctl("status").stderr)
        # A restored cluster has no log from before the backup.
        new = Member("n2", self.cluster.directory)
        self.addCleanup(new.kill)
        new.start("--join", self.member.address)
        eventually("it waits", lambda: "waits to be added" in new.log())
        self.ctl("member", "add", "n2", "--peer", new.peer_address)
        self.assertEqual(in_force(new, "max-prefix-keys"), ("hot/=1", "cluster"))
        self.ctl("config", "set", "history-revisions", "1")
        self.ctl("config", "set", "history-keep", "100ms")
        old = self.member.request("PUT", "/v1/kv/k", "v").json()["revision"]
        eventually("it is compacted", lambda: self.ctl("put", "k", "v") and
                   self.member.request("GET", f"/v1/kv/k?revision={old}").status == 410)

    def test_bad_changes_are_refused_and_no_value_locks_out(self):
        self.start(1)
        for name, value, reason in [("data-dir", "x", "each member's own"), ("max-wathces", "1", "mean max-watches"),
                                    ("zookeeper-min-session-timeout-ms", "1m", "change the other one first"),
                                    ("max-watches", "0", "1 or more"), ("max-value-bytes", "2MiB", "must be more"),
                                    ("max-host-rate", "importer[4711]@10.0.0.7=1", "has a process id"),
                                    ("max-host-rate", "10.0.0.0/24=1", "not an IP address")]:
            done = self.ctl("config", "set", name, value, check=False)
            self.assertEqual((done.returncode, reason in done.stderr), (2, True), done.stderr)
        holder = self.connect(self.member)
        self.assertEqual(status(holder), 200)
        names = ["max-connections", "max-client-connections", "max-client-rate", "max-key-bytes", "max-txn-operations"]
        for name in names:
            self.ctl("config", "set", name, "1")
        self.assertEqual(status(self.connect(self.member)), 429)
        self.assertIn("set max-connections to", self.ctl("events").stdout)
        self.assertEqual(self.member.request("DELETE", f"/v1/config/{names.pop()}").status, 200)
        for name in reversed(names):
            self.ctl("config", "unset", name)
        self.assertEqual(status(self.connect(self.member), "key"), 200)
        self.ctl("config", "set", "max-connections", str(1 << 40))
        self.assertIn("open files allows only", self.ctl("status").stderr)

    def test_keys_beyond_a_lower_limit_are_read_by_prefix_in_pages(self):
        self.start(1)
        keys = [f"long/{letter * 200}" for letter in "ab"]
        for key in keys:
            self.ctl("put", key, "v")
        self.ctl("config", "set", "max-key-bytes", "64")
        target = "/v1/kv/long/?prefix&limit=1"
        cursor = self.member.request("GET", target).json()["cursor"]
        self.assertIn(keys[1].encode(), self.member.request("GET", f"{target}&cursor={cursor}").body)

    @slow
    def test_a_host_is_limited_on_a_port_for_both_families(self):
        cluster = Cluster(1)
        [member] = cluster.members
        try:
            socket.create_server(("::ffff:127.0.0.1", 0), family=socket.AF_INET6, dualstack_ipv6=True).close()
        except (OSError, ValueError):
            skip("no IPv6")
        command = [f"[::ffff:127.0.0.1]:{member.port}" if word == member.address else word for word in member.command()]
        member.command = lambda: command + ["--advertise-client", member.address]
        with cluster:
            for host in "127.0.0.2", "::FFFF:7f00:2":
                shown = cluster.coordctl("config", "set", "max-host-rate", f"{host}=1", "--replace").stdout
                self.assertEqual(shown, "max-host-rate = 127.0.0.2=1\n")
                self.assertIn(429, {status(self.connect(member, "127.0.0.2")) for _ in range(20)})

    @slow
    def test_one_host_or_user_is_limited_and_no_other(self):
        self.start(1)
        users = {name: {"Authorization": "Basic " + base64.b64encode(f"{name}:a secret".encode()).decode()}
                 for name in ("root", "flood")}

        def limited(host, user=None):
            connection = self.connect(self.member, host)
            return 429 in {status(connection, headers=users.get(user, {})) for _ in range(20)}
        self.ctl("config", "set", "max-host-rate", "127.0.0.2=1")
        self.assertEqual((limited("127.0.0.2"), limited("127.0.0.1")), (True, False))
        self.ctl("role", "add", "writer")
        self.ctl("role", "allow", "writer", "write", "--all")
        for name, role in ("root", "admin"), ("flood", "writer"):
            self.ctl("user", "add", name, "--role", role, "--password-stdin", stdin="a secret")
        self.ctl("config", "set", "max-user-rate", "flood=1")
        self.assertEqual(self.member.request("PUT", "/v1/auth", {"enabled": True}, users["root"]).status, 200)
        self.assertEqual([limited("127.0.0.1", "flood"), limited("127.0.0.1", "root"), limited("127.0.0.2", "root")],
                         [True, False, True])
        self.assertIn(b"127.0.0.2", self.member.request("GET", "/v1/events", None, users["root"]).body)
        self.assertEqual(self.member.request("DELETE", "/v1/config/max-user-rate", None, users["root"]).status, 200)
        for path in "/v1/config", "/v1/status", "/v1/events", "/metrics":
            response = self.member.request("GET", path, None, users["flood"])
            self.assertEqual((response.status, b"127.0.0.2" in response.body), (200, False))
        self.assertEqual(self.member.request("GET", "/v1/auth", None, users["flood"]).json()["roles"],
                         [{"name": "writer", "rules": [{"right": "write", "deny": False, "key": "", "prefix": True}]}])
        shown = self.ctl("whoami", environment={"COORDCTL_USER": "flood", "COORDCTL_PASSWORD": "a secret"})
        self.assertEqual((shown.stdout, shown.stderr), ("flood\n", "coordctl: role writer allow write all\n"))


if __name__ == "__main__":
    unittest.main()
