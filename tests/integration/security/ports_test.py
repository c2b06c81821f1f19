"""Which ports may serve plain text beyond loopback, by coordd's settings and by etcd's. In a network of its own."""

import http.client
import os
import ssl
import subprocess
import sys
import tempfile
import unittest
from contextlib import closing, contextmanager
from pathlib import Path

from harness import BIN, ENVIRONMENT, ROOT, eventually, skip

sys.path.append(str(ROOT / "jepsen"))
from world.network import HOSTS, Network  # noqa: E402
from world.sandbox import CannotTest, enter  # noqa: E402

NAMES = "10.0.0.1 far.test 127.far.test\n127.0.1.1 near.test\n"
TLS = "--tls-ca pki/ca.crt --tls-cert pki/n1.crt --tls-key pki/n1.key "
FAR = "--listen-client 10.0.0.1:4701 --listen-peer 10.0.0.1:4702 "
ETCD_TLS = "etcd --cert-file pki/n1.crt --key-file pki/n1.key --trusted-ca-file pki/ca.crt "
ETCD_PEER_FILES = "--peer-cert-file pki/n1.crt --peer-key-file pki/n1.key --peer-trusted-ca-file pki/ca.crt "
ETCD_FAR = "etcd --listen-client-urls http://0.0.0.0:2379 --listen-peer-urls http://10.0.0.1:2380 "
ETCD_MIXED = ETCD_TLS + "--listen-client-urls https://10.0.0.1:2379,http://10.0.0.1:2378 "
ETCD_OPTIONAL = ("etcd --cert-file pki/n1.crt --key-file pki/n1.key "
                 "--listen-client-urls https://10.0.0.1:2379,http://10.0.0.1:2379 ")


def setUpModule():
    os.chdir(unittest.enterModuleContext(tempfile.TemporaryDirectory(prefix="coord-test-")))
    Network(["n1"]).publish_names()
    for words in ("init pki", "issue pki --user root --member n1=10.0.0.1"):
        subprocess.run([BIN / "coordctl", "cert", *words.split()], env=ENVIRONMENT, check=True, capture_output=True)
    Path("open.yml").write_text("listen-client-urls: http://0.0.0.0:2379\n")
    Path("modes.conf").write_text("tls-mode = off\npeer-tls-mode = off\n")
    Path("insecure.conf").write_text("insecure = True\r\n")
    Path("cluster.conf").write_text("members = n1=far.test:4702\n")


class Ports(unittest.TestCase):
    def setUp(self):
        HOSTS.write_text(NAMES)

    @contextmanager
    def started(self, line, *own_flags):
        """`line` has variables, `etcd` and flags, as in a shell. Yields the process, and a function for its output."""
        words = line.split()
        variables = dict(word.split("=") for word in words if word[0].isupper())
        with tempfile.TemporaryDirectory(dir=".") as folder, open(f"{folder}/log", "w") as log:
            self.data = Path(folder) / "data"
            prefix = "--coord-" if "etcd" in words else "--"
            command = [*Network.on("n1"), BIN / "coordd", *(word for word in words if not word[0].isupper()),
                       *(prefix + flag for flag in (f"data-dir={self.data}", *own_flags))]
            process = subprocess.Popen(command, env=ENVIRONMENT | variables, stdout=log, stderr=log)
            try:
                yield process, Path(log.name).read_text
            finally:
                process.kill()
                process.wait()

    def expect_refused(self, line, *ports):
        for flags in (), ("check-config",):
            with self.subTest(line=line, flags=flags), self.started(line, *flags) as (process, output):
                eventually("it exits or serves", lambda: process.poll() is not None or "serving" in output())
                self.assertEqual(process.poll(), 2, output())
                for words in ("coordctl init", "--coord-insecure" if "etcd" in line.split() else "--insecure"):
                    self.assertIn(words, output())
                named = output().rpartition("without TLS (")[2].partition(")")[0].split("; ")
                self.assertCountEqual([each.split()[0] for each in named], [f"listen-{port}" for port in ports])
                self.assertFalse(self.data.exists())

    def expect_accepted(self, line):
        with self.subTest(line=line):
            with self.started(line, "check-config") as (process, output):
                self.assertEqual(process.wait(30), 0, output())
            with self.started(line) as (process, output):
                eventually("it exits or serves", lambda: process.poll() is not None or "serving clients" in output())
                self.assertIn("serving clients", output())

    def test_BoundAddress_Decides(self):
        for host in ("10.0.0.1", "10.9.9.9", "0.0.0.0", "0", "*", "[::]", "[::ffff:10.0.0.1]", "far.test",
                     "127.far.test"):
            self.expect_refused(f"--listen-client {host}:4701", "client")
        for host in "127.0.0.1", "127.8.9.1", "127.1", "localhost", "near.test", "[::ffff:127.0.0.1]":
            self.expect_accepted(f"--listen-client {host}:4701 --listen-peer {host}:4702")
        self.expect_accepted("--advertise-client 10.0.0.1:4701 --initial-cluster n1=10.0.0.1:4702 "
                             "--listen-peer 127.0.0.1:4702")

    def test_EveryPort_NeedsItsOwnConsent(self):
        self.expect_refused(FAR + "--listen-etcd localhost:2379,10.0.0.1:2380 --listen-zookeeper 0.0.0.0:2181",
                            "client", "peer", "etcd", "zookeeper")
        self.expect_refused("--cluster-file cluster.conf", "peer")
        self.expect_refused("--initial-cluster n1=10.0.0.1:4702", "peer")
        self.expect_refused(FAR + "--tls-mode off", "peer")
        self.expect_refused(FAR + "--peer-tls-mode off --tls-mode=", "client")
        self.expect_refused(FAR + TLS.replace("--", "--peer-"), "client")
        self.expect_refused(FAR + "--tls-ca pki/ca.crt", "client", "peer")
        self.expect_refused(FAR + "COORD_INSECURE=1 --insecure=false", "client", "peer")

    def test_TlsOrConsent_Starts(self):
        for line in (TLS, TLS + "--tls-mode optional --peer-tls-mode optional", TLS + "--peer-tls-mode off",
                     TLS + "--tls-mode off", "--config modes.conf", "COORD_TLS_MODE=off COORD_PEER_TLS_MODE=off",
                     "--insecure", "--insecure true", "COORD_INSECURE=1", "--config insecure.conf"):
            self.expect_accepted(FAR + line)
        self.expect_accepted("--listen-plain 0.0.0.0:4703 --listen-metrics 0.0.0.0:4704")

    def test_HelpAndSample_NeedNoConsent(self):
        for flag in "help", "sample-config":
            with self.started(FAR, flag) as (process, output):
                self.assertEqual(process.wait(30), 0)
                self.assertIn("insecure", output())

    def test_NameThatResolvesLater_IsJudgedThen(self):
        line = "--listen-client late.test:4701 "
        for flags, checked, address, refused in (("", 2, "10.0.0.1", True), ("", 2, "127.0.0.1", False),
                                                 (TLS, 0, "10.0.0.1", False), ("--insecure", 0, "10.0.0.1", False)):
            HOSTS.write_text(NAMES)
            with self.started(line + flags, "check-config") as (process, output):
                self.assertEqual(process.wait(30), checked, output())
            with self.started(line + flags) as (process, output):
                eventually("it waits for the name", lambda: "to resolve" in output())
                HOSTS.write_text(f"{address} late.test\n")
                eventually("it exits or serves", lambda: process.poll() is not None or "serving clients" in output())
                self.assertEqual((process.poll(), self.data.exists()), (2, False) if refused else (None, True))

    def test_TranslatedSettings_AreNoConsent(self):
        self.expect_refused(ETCD_FAR, "client", "peer")
        self.expect_refused(ETCD_FAR + "--client-cert-auth " + ETCD_PEER_FILES, "client", "peer")
        self.expect_refused("ETCD_LISTEN_PEER_URLS=http://0.0.0.0:2380 etcd", "peer")
        self.expect_refused("etcd --config-file open.yml", "client")
        self.expect_refused(ETCD_MIXED, "plain")
        self.expect_refused(ETCD_OPTIONAL, "client")
        self.expect_refused(ETCD_OPTIONAL + "COORD_TLS_MODE=required", "client")

    def test_EtcdsFlags_WithTlsOrConsent_Start(self):
        for line in ("etcd", "etcd --listen-metrics-urls http://0.0.0.0:2381",
                     ETCD_TLS + "--listen-client-urls https://10.0.0.1:2379,http://127.0.0.1:2379 "
                     "--listen-peer-urls https://10.0.0.1:2380 " + ETCD_PEER_FILES,
                     ETCD_FAR + "--coord-insecure", "COORD_INSECURE=true etcd --config-file open.yml",
                     ETCD_FAR + "--coord-tls-mode off --coord-peer-tls-mode=off",
                     ETCD_FAR + "--coord-config modes.conf",
                     ETCD_FAR + "COORD_TLS_MODE=off COORD_PEER_TLS_MODE=off", ETCD_OPTIONAL + "COORD_TLS_MODE=optional",
                     ETCD_MIXED + "--coord-listen-plain 10.0.0.1:2378"):
            self.expect_accepted(line)

    def test_ClientCertAuth_DemandsACertificate_EvenIfInsecure(self):
        def status(*files):
            context = ssl.create_default_context(cafile="pki/ca.crt")
            if files:
                context.load_cert_chain(*files)
            with closing(http.client.HTTPSConnection("10.0.0.1:2379", timeout=30, context=context)) as connection:
                connection.request("POST", "/v3/kv/range", '{"key": "YQ=="}')
                return connection.getresponse().status
        for more in "", "--coord-insecure":
            with self.started(ETCD_TLS + "--client-cert-auth --listen-client-urls https://10.0.0.1:2379 " + more):
                eventually("a certificate is served", lambda: status("pki/root.crt", "pki/root.key") == 200)
                self.assertRaises(OSError, status)


if __name__ == "__main__":
    try:
        enter()
    except CannotTest as error:
        skip(str(error))
    unittest.main()
