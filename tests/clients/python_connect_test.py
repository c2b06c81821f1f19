"""How the Python package connects: settings, failover, one cluster, TLS and logins."""

import contextlib
import os
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import time
import unittest
from unittest import mock

from harness import ENVIRONMENT, ROOT, STEADY, Cluster, eventually, free_port, skip, slow, timing
from proxy import Proxy

sys.path.insert(0, str(ROOT / "client/python"))

import coord  # noqa: E402


class Test(unittest.TestCase):
    def connect(self, *arguments, variables=None, **options):
        variables = {f"COORDCTL_{name}": str(value) for name, value in {"TIMEOUT": "20s", **(variables or {})}.items()}
        with mock.patch.dict(os.environ, ENVIRONMENT | variables, clear=True):
            return self.enterContext(coord.Client(*arguments, **options))

    def assert_refused(self, code, text, *arguments, **options):
        with self.assertRaises(coord.Error) as caught:
            self.connect(*arguments, **options).put("k", "v")
        self.assertEqual((caught.exception.code, caught.exception.outcome), (code, "notApplied"), caught.exception)
        self.assertIn(text, caught.exception.message)


class Settings(Test):
    def test_mistakes_are_named(self):
        for text, variables in [("is a URL", {"ENDPOINTS": "http://127.0.0.1:1"}),
                                ("not HOST:PORT", {"ENDPOINTS": "127.0.0.1:70000"}),
                                ("no endpoint", {"ENDPOINTS": ","}),
                                ("COORDCTL_TIMEOUT", {"TIMEOUT": "5"}),
                                ("COORDCTL_TLS must", {"TLS": "ture"}),
                                ("COORDCTL_STAY must", {"STAY": "here"}),
                                ("go together", {"TLS_CERT": "a.crt"}),
                                ("^there is no password(?!.*secret)", {"USER": "ada:secret"}),
                                ("no user", {"PASSWORD": "secret"})]:
            with self.subTest(text), self.assertRaisesRegex(coord.Error, text):
                self.connect(variables=variables)

    @timing
    def test_unreachable_endpoint_is_named_within_the_timeout(self):
        address, started = f"127.0.0.1:{free_port()}", time.monotonic()
        self.assert_refused("unreachable", f"{address}: Connection refused",
                            variables={"ENDPOINTS": f" {address};{address}, \r\n", "TIMEOUT": "0.1s200ms",
                                       "TOKEN": "\ufefftoken\r\n"})
        self.assertLess(time.monotonic() - started, 4)

    def test_proxy_variables_are_ignored(self):
        cluster = self.enterContext(Cluster(1, STEADY))
        nobody = f"http://127.0.0.1:{free_port()}"
        with mock.patch.dict(os.environ, {"http_proxy": nobody, "ALL_PROXY": nobody, "no_proxy": "", "NO_PROXY": ""}):
            self.assertTrue(self.enterContext(coord.Client(cluster.endpoints, timeout=20)).put("k", "v"))


class Members(Test):
    @slow
    def test_lock_and_watch_move_away_from_a_silent_leader(self):
        cluster = self.enterContext(Cluster(3))
        cluster.await_discoverable()
        leader = cluster.leader()
        client = self.connect(leader.address, timeout=20)
        with client.lock("l", ttl=8) as lock, client.watch("k") as watch:
            self.assertRaises(TimeoutError, watch.next, 0.05)
            leader.signal(signal.SIGSTOP)
            client.put("k", "v", guard=lock)
            self.assertEqual(watch.next(30).text, "v")
        next(member for member in cluster.members if member is not leader).kill()
        client = self.connect(cluster.endpoints, timeout=2)
        self.assertEqual(client.get("k", consistency="local").text, "v")
        self.assertRaises(coord.Error, client.get, "k")

    @slow
    def test_discovered_members_outlast_a_member_that_knows_none(self):
        cluster = self.enterContext(Cluster(3))
        cluster.await_discoverable()
        first, *others = cluster.members
        client = self.connect(first.address, timeout=20)
        client.put("k", "v")
        for member in cluster.members:
            member.kill()
        first.start()  # without a leader, it does not apply its log
        try:
            client.get("k", consistency="local")
        except coord.Error as error:  # unless it ran long enough for a checkpoint
            self.assertIn("has not caught up", str(error))
        first.kill()
        for member in others:
            member.start()
        self.assertEqual(client.get("k").text, "v")

    def test_member_does_not_speak_for_an_address_that_another_cluster_has(self):
        first, second = Cluster(1, STEADY), self.enterContext(Cluster(1, STEADY))
        first.members[0].flags += ["--advertise-client", second.endpoints]
        self.enterContext(first)
        member = first.members[0]
        eventually("it is advertised", lambda: second.endpoints in str(member.served("GET", "/v1/members").json()))
        self.enterContext(mock.patch("random.random", return_value=0.5))  # keeps the endpoints in their order
        self.assert_refused("wrongCluster", second.endpoints, [first.endpoints, second.endpoints])


class Security(Test):
    def secure(self, cluster):
        cluster.coordctl("role", "add", "app")
        cluster.coordctl("role", "allow", "app", "read,write,lock", "--all")
        for user, role in ("root", "admin"), ("app", "app"):
            cluster.coordctl("user", "add", user, "--role", role, "--password-stdin", stdin="sécret")
        cluster.coordctl("auth", "enable")

    def as_user(self, cluster, user, *arguments, **options):
        return cluster.coordctl(*arguments, environment={"COORDCTL_USER": user, "COORDCTL_PASSWORD": "sécret"},
                                **options).stdout

    def test_intermediate_ca_final_dot_and_a_first_endpoint_that_fails_tls(self):
        if not shutil.which("openssl"):
            skip("needs openssl")
        cluster = Cluster(1, STEADY)
        self.addCleanup(cluster.close)
        folder, member = cluster.directory, cluster.members[0]
        leaf = ["-addext", "basicConstraints=CA:false", "-addext", "subjectAltName=DNS:db.test,IP:127.0.0.1",
                "-addext", "extendedKeyUsage=serverAuth,clientAuth"]
        for name, issuer, more in ("top", None, []), ("middle", "top", []), ("n1", "middle", leaf):
            signer = ["-CA", f"{issuer}.crt", "-CAkey", f"{issuer}.key"] if issuer else []
            subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", f"/CN={name}",
                            "-keyout", f"{name}.key", "-out", f"{name}.crt", *signer, *more],
                           cwd=folder, check=True, capture_output=True)
        cluster.ctl_flags = ["--tls-ca", f"{folder}/middle.crt"]
        member.flags += [*cluster.ctl_flags, "--tls-cert", f"{folder}/n1.crt", "--tls-key", f"{folder}/n1.key"]
        cluster.start()
        self.secure(cluster)
        loopback = socket.getaddrinfo("127.0.0.1", member.port, type=socket.SOCK_STREAM)
        self.enterContext(mock.patch("socket.getaddrinfo", return_value=loopback))
        login = {"user": "app", "password": "sécret", "timeout": 20}
        self.enterContext(mock.patch("random.random", return_value=0.5))  # keeps the endpoints in their order
        client = self.connect(f"other.test:{member.port},db.test.:{member.port}", tls_ca=folder / "middle.crt", **login)
        self.assertTrue(client.put("k", "v"))

        # A renewed file that cannot be read at first is tried again.
        client = self.connect(member.address, tls_ca=shutil.copy(folder / "top.crt", folder / "ca.crt"), **login)
        shutil.copy(folder / "middle.crt", folder / "ca.crt")
        with mock.patch.object(ssl.SSLContext, "load_verify_locations", side_effect=PermissionError):
            self.assertRaisesRegex(coord.Error, "certificate verify failed", client.get, "k")

        def connects():
            with contextlib.suppress(coord.Error):
                return client.get("k")
        eventually("the file is loaded", connects)

    def test_increment_keeps_another_users_lease(self):
        cluster = self.enterContext(Cluster(1, STEADY))
        self.secure(cluster)
        owner, other = (self.connect(cluster.endpoints, user=user, password="sécret") for user in ("root", "app"))
        owner.put("n", "1", lease=(lease := owner.lease_grant(600)))
        self.assertRaisesRegex(coord.Error, "permissionDenied", other.put, "n", "1", lease=lease)
        self.assertEqual((other.increment("n"), owner.get("n").lease), (2, lease))

    def test_watches_work_without_the_right_to_their_common_prefix(self):
        cluster = self.enterContext(Cluster(1, STEADY))
        cluster.coordctl("role", "add", "narrow")
        for key in "ab":
            cluster.coordctl("role", "allow", "narrow", "read,write", key, "--key")
        cluster.coordctl("user", "add", "narrow", "--role", "narrow", "--password-stdin", stdin="sécret")
        self.secure(cluster)
        client = self.connect(cluster.endpoints, timeout=20, user="narrow", password="sécret")
        watches = [client.watch(key) for key in 20 * "ab"]
        for key in "ab":
            client.put(key, key)
        self.assertEqual("".join(watch.next(30).text for watch in watches), 20 * "ab")

    @slow
    def test_logins(self):
        cluster = self.enterContext(Cluster(1, ["--token-ttl-ms", "3000"]))
        self.secure(cluster)
        address, file = cluster.endpoints, cluster.directory / "password"
        file.write_bytes("\ufeffsécret\r\n\r\n".encode())
        proxy = self.enterContext(contextlib.closing(Proxy(cluster.members[0])))
        self.assert_refused("unauthenticated", "wrong", address, user="app", password="other")

        by_password = self.connect(proxy.address, variables={"USER": "app", "PASSWORD_FILE": file, "TOKEN": "stale"})
        by_password.put("k", "v")
        proxy.silent = True
        by_token = self.connect(address, variables={"USER": "root", "TOKEN": self.as_user(cluster, "app", "login")})
        with self.assertRaisesRegex(coord.LockLost, "permissionDenied"), by_token.lock("l", ttl=8) as lock:
            unused = {"COORDCTL_TOKEN": self.as_user(cluster, "app", "login")}
            eventually("a later token expires", lambda: cluster.coordctl("get", "k", environment=unused,
                                                                         check=False).returncode == 8)
            proxy.silent = False
            proxy.drop_connections()
            self.assertTrue(by_token.put("k", "renewed", guard=lock))
            self.assertTrue(by_password.put("k", "logged in again"))

            self.as_user(cluster, "root", "role", "deny", "app", "lock", "--all")
            self.assertTrue(lock.lost.wait(30))


if __name__ == "__main__":
    unittest.main()
