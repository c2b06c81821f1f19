"""The Python package with a login file, and what it sends where there is no TLS."""

import asyncio
import base64
import contextlib
import http.server
import os
import pickle
import re
import subprocess
import threading
import types
import unittest
from unittest import mock

import python_lines_test
from harness import BIN, ENVIRONMENT, STEADY, Cluster, eventually, free_port
from proxy import Proxy
from python_connect_test import Test, coord

from coord._http import Connection

PASSWORD = "only-we-know"
SECRETS = re.compile(b"|".join([b"(?i:authorization)", PASSWORD.encode(), base64.b64encode(PASSWORD.encode())]))


def secured_member(test):
    """Has TLS and the administrator root, who may also use the password. Its folder has the certificates."""
    cluster = Cluster(1, STEADY)
    test.addCleanup(cluster.close)
    folder = cluster.directory
    for pki in folder, folder / "other":
        for arguments in ["init", pki], ["issue", pki, "--user", "root,app", "--member", "n1=127.0.0.1"]:
            subprocess.run([BIN / "coordctl", "cert", *arguments], check=True, capture_output=True, env=ENVIRONMENT)
    (folder / "password").write_text(PASSWORD)
    cluster.ctl_flags = [f"--tls-ca={folder}/ca.crt", f"--tls-cert={folder}/root.crt", f"--tls-key={folder}/root.key"]
    cluster.members[0].flags += [f"--tls-ca={folder}/ca.crt", f"--tls-cert={folder}/n1.crt", "--first-admin=root",
                                 f"--tls-key={folder}/n1.key", f"--first-admin-password-file={folder}/password"]
    cluster.start()
    return cluster


class LoginFiles(Test):
    def setUp(self):
        self.cluster = secured_member(self)
        self.cluster.coordctl("user", "add", "app", "--no-password")  # without rights
        self.folder, self.address = self.cluster.directory, self.cluster.endpoints
        self.nobody = f"127.0.0.1:{free_port()}"
        self.root, self.app = self.login("root.pem"), self.login("app.pem", "app.key app.crt ca.crt")

    def login(self, name, parts="root.key root.crt ca.crt", line="endpoints = {}\n", encode=str.encode):
        text = line.format(self.address) + "".join((self.folder / part).read_text() for part in parts.split())
        (self.folder / name).write_bytes(encode(text))
        return self.folder / name

    def assert_root(self, *arguments, **options):
        self.assertTrue(self.connect(*arguments, **options).put("k", "v"))

    def assert_app(self, *arguments, **options):
        self.assert_refused("permissionDenied", "app", *arguments, **options)

    def test_variable_or_argument_is_all_that_a_client_needs(self):
        self.assert_root(variables={"LOGIN": f"{self.root}\r\n"})
        self.assert_app(login=str(self.app))

        async def read(**options):
            async with coord.AsyncClient(timeout=20, **options) as client:
                return (await client.get("k")).text
        for variables, options in ({"COORDCTL_LOGIN": str(self.root)}, {}), ({}, {"login": self.root}):
            with mock.patch.dict(os.environ, ENVIRONMENT | variables, clear=True):
                self.assertEqual(asyncio.run(read(**options)), "v")

    def test_unusable_path_is_named_with_the_cause(self):
        for cause, file in ("No such file", self.folder / "missing.pem"), ("directory", self.folder):
            for options in {"login": file}, {"variables": {"LOGIN": file}}:
                with self.subTest(options), self.assertRaisesRegex(coord.Error, cause) as caught:
                    self.connect(**options)
                self.assertIn(str(file), caught.exception.message)
        self.assertRaisesRegex(coord.Error, "login is empty", self.connect, login="", variables={"LOGIN": self.root})

    def test_system_without_files_in_memory_reads_a_clean_file(self):
        with mock.patch("coord._pem._HAS_MEMORY_FILES", False), mock.patch("os.memfd_create", None):
            self.assert_root(self.address, login=self.login("a.pem", line=""))

    def test_no_error_shows_the_key(self):
        text = self.root.read_text()
        joined = self.login("a.pem", encode=lambda text: text.replace("\n", " ").encode())
        for cause, login in ("not its content", text), ("line of its own", joined):
            for options in {"login": login}, {"variables": {"LOGIN": login}}:
                with self.assertRaisesRegex(coord.Error, cause) as caught:
                    self.connect(**options)
                self.assertNotIn(text.splitlines()[3], str(caught.exception))

    def test_argument_beats_variables(self):
        stale = {"ENDPOINTS": self.nobody, "LOGIN": "missing", "TLS": "wrong", "TLS_CA": "missing", "TLS_CERT": "a",
                 "TLS_KEY": "b", "USER": "root", "PASSWORD": PASSWORD, "PASSWORD_FILE": "missing", "TOKEN": "stale"}
        self.assert_app(login=self.app, variables=stale)
        self.assert_app(tls_cert=self.folder / "app.crt", tls_key=self.folder / "app.key",
                        variables={"LOGIN": self.root})
        self.assert_app(self.address, tls_ca=self.folder / "ca.crt", tls_cert=self.folder / "app.crt",
                        tls_key=self.folder / "app.key", variables={"LOGIN": "missing"})
        self.assertRaisesRegex(coord.Error, "missing.*No such file", self.connect, self.address, login="missing")
        self.assertRaisesRegex(coord.Error, "needs TLS", self.connect, tls=False, variables={"LOGIN": self.app})
        plain = self.enterContext(Cluster(1, STEADY))
        self.assert_root(plain.endpoints, tls=False, variables={"LOGIN": self.app})
        self.assert_root(plain.endpoints, variables={"LOGIN": ""})

    def test_settings_beside_a_login_file_override_it(self):
        elsewhere = self.login("a.pem", "app.key app.crt other/ca.crt", f"endpoints = {self.nobody}\n")
        beside = {"endpoints": self.address, "tls_ca": self.folder / "ca.crt", "user": "root", "password": PASSWORD}
        token = {"token": self.cluster.coordctl("--user=root", f"--password-file={self.folder}/password",
                                                "login").stdout}
        second = {"tls_cert": self.folder / "root.crt", "tls_key": self.folder / "root.key"}
        for form in dict, lambda **options: {"variables": {name.upper(): value for name, value in options.items()}}:
            self.assert_root(**form(login=elsewhere, **beside))
            self.assert_root(**form(login=self.app, **token))
            self.assert_refused("invalidArgument", "not both", **form(login=self.app, **second))

    def test_renewed_file_is_read_again_from_any_directory(self):
        with contextlib.chdir(self.folder):
            client = self.connect(login=self.login("a.pem", "root.key root.crt other/ca.crt").name)
        self.assertRaisesRegex(coord.Error, "certificate verify failed", client.get, "k")
        self.login("a.pem")
        self.assertTrue(client.put("k", "v"))
        self.assertTrue(self.enterContext(pickle.loads(pickle.dumps(client))).put("k", "v"))


class FromInit(Test):
    def test_files_of_init_and_user_add(self):
        cluster = Cluster(1)
        self.addCleanup(cluster.close)
        folder, member = cluster.directory, cluster.members[0]

        def coordctl(words, check=True, **variables):
            return subprocess.run([BIN / "coordctl", *words.split()], cwd=folder, check=check, capture_output=True,
                                  env=ENVIRONMENT | {"COORDCTL_TIMEOUT": "20s"} | variables).returncode == 0
        coordctl(f"init n1=127.0.1.42:{member.port}")  # the next port, for peers, is not claimed on 127.0.0.1
        member.command = lambda: [BIN / "coordd", "--config", folder / "n1.conf", "--data-dir", member.data]
        member.start(*STEADY)
        eventually("root is let in", lambda: coordctl("--login root.pem user list", check=False))
        coordctl("--login root.pem role add billing")
        coordctl("--login root.pem role allow billing read,write,lock billing/")
        coordctl("user add billing --role billing --login billing.pem", COORDCTL_LOGIN="root.pem")
        self.assertTrue(self.connect(login=folder / "root.pem").put("k", "v"))
        client = self.connect(variables={"LOGIN": folder / "billing.pem"})
        with client.lock("billing/l", ttl=60):
            self.assertTrue(client.put("billing/k", "v"))
        self.assertRaisesRegex(coord.Error, "permissionDenied", client.get, "k")


class Recorder(Proxy):
    """Records the bytes of all connections."""

    def __init__(self, member):
        self.sent, self.before_answer, self.answered = bytearray(), bytearray(), False
        self.closes = False  # each connection after one response, as some proxies do
        self.refuses = None  # the start of the requests that get a proxy's page
        super().__init__(member)

    def forward(self, source, target, doomed, requests):
        def recv(size):
            data = source.recv(size)
            if requests:
                while self.refuses and data.startswith(self.refuses):
                    source.sendall(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n")
                    data = source.recv(size)
                if self.closes:
                    data = data.replace(b" HTTP/1.1\r\n", b" HTTP/1.1\r\nConnection: close\r\n")
                self.sent += data
                self.before_answer += b"" if self.answered else data
            elif b"\r\nCoord-Cluster: " in data:
                self.answered = True
            return data
        super().forward(types.SimpleNamespace(recv=recv), target, doomed, requests)


class Page(http.server.BaseHTTPRequestHandler):
    """A proxy's page that resembles a member's refusal."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        body = b'{"code": "unauthenticated", "message": "log in", "outcome": "notApplied"}'
        self.wfile.write(b"HTTP/1.1 %d \r\nContent-Length: %d\r\n\r\n%s" % (self.server.status, len(body), body))

    do_POST = do_GET


class WithoutTls(Test):
    def record(self, member):
        return self.enterContext(contextlib.closing(Recorder(member)))

    def credentials(self, folder, token):
        (folder / "password").write_text(PASSWORD)
        (folder / "updates").write_text(f"{token} ended")
        return [{"user": "root", "password": PASSWORD}, {"token": token},
                {"variables": {"USER": "root", "PASSWORD_FILE": folder / "password"}},
                {"variables": {"TOKEN": "ended", "TOKEN_UPDATES": folder / "updates"}}]

    def secure(self, cluster):
        """Returns a token."""
        cluster.coordctl("user", "add", "root", "--role", "admin", "--password-stdin", stdin=PASSWORD)
        cluster.coordctl("auth", "enable")
        return cluster.coordctl("login", environment={"COORDCTL_USER": "root", "COORDCTL_PASSWORD": PASSWORD}
                                ).stdout.strip()

    def test_port_with_tls_gets_no_secret(self):
        cluster = secured_member(self)
        for options in self.credentials(cluster.directory, "token"):
            with self.subTest(options):
                relay = self.record(cluster.members[0])
                client = self.connect(relay.address, **options)
                for call in client.get, lambda key: client.watch(key).next(20), lambda key: client.lock(key).acquire():
                    self.assertRaisesRegex(coord.Error, "accepts only TLS.*COORDCTL_LOGIN.*COORDCTL_TLS_CA", call, "k")
                client.close()
                self.assertNotRegex(relay.sent, SECRETS)

    def test_proxys_page_is_no_answer(self):
        server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Page))
        server.handle_error = lambda *_: None
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        self.addCleanup(server.shutdown)
        for server.status, options in (200, {"token": "token"}), (401, {"user": "root", "password": PASSWORD}):
            relay = self.record(server.server_port)
            with self.subTest(options), self.assertLogs("coord") as logs:
                client = self.connect(relay.address, timeout=0.5, **options)

                def has_retried():
                    self.assertRaises(coord.Error, client.get, "k")
                    return relay.sent.count(b" HTTP/1.1\r\n") >= 3 and f"status {server.status}" in str(logs.output)
                eventually("it has retried, and logged the page", has_retried)
                self.assertNotRegex(relay.sent, SECRETS)

    def test_member_answers_first_and_only_once(self):
        cluster = self.enterContext(Cluster(1, STEADY))
        self.enterContext(mock.patch.multiple("coord._lines", **python_lines_test.HURRIED))
        for secured in False, True:
            for options in self.credentials(cluster.directory, self.secure(cluster) if secured else "token"):
                with self.subTest(options, secured=secured):
                    relay = self.record(cluster.members[0])
                    client = self.connect(relay.address, stay=True, **options)
                    with client.lock("l", ttl=60), client.watch("k") as watch:
                        asked = relay.sent.count(b"GET /v1/login")
                        relay.drop_connections()
                        client.put("k", "v")
                        self.assertEqual(watch.next(20).text, "v")
                    python_lines_test.get_line(client)
                    self.assertRegex(relay.sent, SECRETS)
                    self.assertNotRegex(relay.before_answer, SECRETS)
                    self.assertEqual(relay.sent.count(b"GET /v1/login"), asked)

    def test_answer_counts_beyond_its_connection(self):
        cluster = self.enterContext(Cluster(1, STEADY))
        for options in self.credentials(cluster.directory, self.secure(cluster)):
            relay = self.record(cluster.members[0])
            relay.closes = True
            client = self.connect(relay.address, stay=True, **options)
            with mock.patch.object(Connection, "_describe", autospec=True, side_effect=Connection._describe) as broken:
                self.assertTrue(client.put("k", "v"))
            self.assertEqual([call for call in broken.call_args_list if isinstance(call.args[1], ConnectionError)], [])
            self.assertNotRegex(relay.before_answer, SECRETS)

    def test_proxy_may_refuse_the_first_request(self):
        cluster = self.enterContext(Cluster(1, STEADY))
        for options in self.credentials(cluster.directory, self.secure(cluster)):
            relay = self.record(cluster.members[0])
            relay.refuses = b"GET /v1/login"
            self.assertTrue(self.connect(relay.address, stay=True, **options).put("k", "v"))
            self.assertNotRegex(relay.before_answer, SECRETS)

    def test_client_without_credentials_begins_with_its_greeting(self):
        relay = self.record(self.enterContext(Cluster(1, STEADY)).members[0])
        self.connect(relay.address).get("k")
        self.assertRegex(relay.sent, b"^GET /v1/members")

    def test_each_discovered_address_must_answer_for_itself(self):
        cluster, with_tls = Cluster(3, STEADY), secured_member(self).members[0]
        relays = [self.record(member) for member in (*cluster.members[:2], with_tls)]
        for member, relay in zip(cluster.members, relays):
            member.flags += ["--advertise-client", relay.address]
        self.enterContext(cluster).await_discoverable()
        self.secure(cluster)
        for relay in relays:  # of coordctl
            relay.drop_connections()
            relay.sent, relay.before_answer = bytearray(), bytearray()
        client = self.connect(relays[0].address, user="root", password=PASSWORD, timeout=1)

        def read():
            with contextlib.suppress(coord.Error):
                return client.get("k") is None
        eventually("it has connected", read)
        for lost, then in (0, 1), (1, 2):
            relays[lost].accepts = False
            relays[lost].drop_connections()
            eventually("it goes on", lambda: (read(), b" /v1/" in relays[then].sent)[1])
            eventually("it uses the next member", lambda: then == 2 or read())
        self.assertEqual([(bool(SECRETS.search(relay.before_answer)), bool(SECRETS.search(relay.sent)))
                          for relay in relays], [(False, True), (False, True), (False, False)])


if __name__ == "__main__":
    unittest.main()
