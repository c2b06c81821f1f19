"""TLS with real members: protocols, refusals, exchanged certificates, membership, and the move from plain text."""

import os
import shutil
import socket
import ssl
import subprocess
import threading
import unittest
from http.client import HTTPSConnection

from harness import BIN, Cluster, Member, eventually, slow


class TlsTest(unittest.TestCase):
    def prepare(self, size):
        """A cluster that is not started yet, and certificates for n1 to n4 and the user root."""
        self.cluster = Cluster(size)
        self.addCleanup(self.cluster.close)
        self.certs = self.cluster.directory / "certs"
        self.ca = str(self.certs / "ca.crt")
        self.cert("init", self.certs)
        self.cert("issue", self.certs, "--user", "root", "--member", ",".join(f"n{n}=127.0.0.1" for n in range(1, 5)))
        return self.cluster.members

    def start(self, size, *flags):
        for member in self.prepare(size):
            member.flags += [*self.files(member.name), *flags]
        self.cluster.ctl_flags = self.files("root")
        self.cluster.start()
        return self.cluster.members

    def cert(self, *arguments):
        subprocess.run([BIN / "coordctl", "cert", *arguments], check=True, capture_output=True)

    def files(self, name, prefix="--tls"):
        return [f"{prefix}-ca", self.ca, f"{prefix}-cert", f"{self.certs}/{name}.crt",
                f"{prefix}-key", f"{self.certs}/{name}.key"]

    def handshake(self, member):
        """Returns the serial number of the member's certificate."""
        context = ssl.create_default_context(cafile=self.ca)
        with socket.create_connection(("127.0.0.1", member.port), 30) as plain:
            with context.wrap_socket(plain, server_hostname="127.0.0.1") as secured:
                return secured.getpeercert()["serialNumber"]

    def refusal(self, *flags):
        self.cluster.ctl_flags = list(flags)
        done = self.cluster.coordctl("put", "k", "v", check=False)
        self.assertNotEqual(done.returncode, 0)
        return done.stderr

    @slow
    def test_Port_AcceptsOnlyCurrentProtocolsAndCiphers(self):
        member, = self.start(1)

        def connects(*flags):
            return subprocess.run(["openssl", "s_client", "-connect", member.address, *flags], timeout=30,
                                  stdin=subprocess.DEVNULL, capture_output=True).returncode == 0
        self.assertTrue(connects("-tls1_3", "-alpn", "h2,http/1.1"))
        self.assertTrue(connects("-tls1_2"))
        for version in "-tls1", "-tls1_1":
            self.assertFalse(connects(version, "-cipher", "ALL:@SECLEVEL=0"))
        member.expect_log("only versions before TLS 1.2")
        self.assertFalse(connects("-tls1_2", "-cipher", "ALL:eNULL:!ECDHE+AESGCM:!ECDHE+CHACHA20:@SECLEVEL=0"))
        member.expect_log("no acceptable cipher")

    def test_Clients_LearnWhyTheyAreRefused(self):
        member, = self.start(1, "--tls-client-certs", "required")
        self.assertIn("accepts only TLS", self.refusal())
        answer = member.request("GET", "/livez")
        self.assertEqual((answer.status, answer.body), (400, b"This port accepts only TLS: use https://.\n"))
        self.assertEqual(answer.headers["Coord-Refusal"], "tls")
        self.assertIn("requires a client certificate", self.refusal("--tls-ca", self.ca))

        other = self.cluster.directory / "other"
        self.cert("init", other)
        self.cert("issue", other, "--user", "eve")
        self.assertIn("'n1' was issued by an unknown authority", self.refusal("--tls-ca", f"{other}/ca.crt"))
        eve = "--tls-cert", f"{other}/eve.crt", "--tls-key", f"{other}/eve.key"
        self.assertIn("refused the certificate 'eve'", self.refusal("--tls-ca", self.ca, *eve))
        member.expect_log("the client's certificate 'eve' was issued by an unknown authority")
        self.assertEqual(member.log().count("the client uses plain text"), 1)

    @slow
    def test_ExpiredLeader_GivesWay_AndIsNotReady_UntilRenewed(self):
        first = self.start(3)[0]
        self.cluster.coordctl("leader", "transfer", "n1")
        # Only an old connection still reaches it.
        probe = HTTPSConnection(first.address, timeout=30, context=ssl.create_default_context(cafile=self.ca))
        self.addCleanup(probe.close)

        def readiness():
            probe.request("GET", "/readyz")
            return probe.getresponse().read().decode()
        self.assertNotIn("expired", readiness())
        self.cert("issue", self.certs, "--renew", "--member", "n1", "--valid-for", "8s")
        eventually("n1 is not ready", lambda: "the certificate 'n1' expired" in readiness(), 30)
        self.cluster.members[1].expect_log("n1 handed over because its certificate has expired")
        strict = self.cluster.coordctl("health", "--strict", check=False)
        self.assertEqual(strict.returncode, 7)
        self.assertIn("n1 might not come back from a restart: the certificate 'n1' expired", strict.stderr)
        self.cert("issue", self.certs, "--renew", "--member", "n1", "--valid-for", "1h")
        first.expect_log("fit again")
        self.assertNotIn("expired", readiness())

    @slow
    def test_Certificates_AreExchangedUnderLoad_WithoutAFailure(self):
        members = self.start(3)
        done, outcomes = threading.Event(), []

        def load():
            while not done.is_set():
                outcomes.append(self.cluster.coordctl("put", "k", "v", check=False))
        thread = threading.Thread(target=load)
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(done.set)
        staged = shutil.copytree(self.certs, self.cluster.directory / "staged")
        for member in members:
            before = self.handshake(member)
            self.cert("issue", staged, "--member", f"{member.name}=127.0.0.1", "--renew", "--new-key")
            for file, changed in (f"{member.name}.key", False), (f"{member.name}.crt", True):
                os.replace(staged / file, self.certs / file)
                wanted = len(outcomes) + 3
                eventually("more writes are done", lambda: len(outcomes) >= wanted)
                self.assertEqual(self.handshake(member) != before, changed)
        self.assertEqual([outcome.stderr for outcome in outcomes if outcome.returncode != 0], [])

    @slow
    def test_Health_Fails_WhileAMemberHasFilesThatWouldKeepItOut(self):
        first, _, _ = self.prepare(3)
        own = shutil.copytree(self.certs, self.cluster.directory / "own")
        for member in self.cluster.members:
            flags = self.files(member.name)
            member.flags += [flag.replace(str(self.certs), str(own)) for flag in flags] if member is first else flags
        self.cluster.ctl_flags = ["--tls-ca", self.ca]
        self.cluster.start()
        other = self.cluster.directory / "other"
        self.cert("init", other)
        self.cert("issue", other, "--member", "n1=127.0.0.1")

        def install(source, *files):
            for file in files:
                shutil.copy(source / file, own / file)

        def health_fails_with(text):
            done = self.cluster.coordctl("health", "--strict", check=False)
            return done.returncode == 7 and text in done.stderr
        install(other, "n1.crt", "n1.key")
        eventually("the pair is rejected", lambda: health_fails_with("fails verification with the CA file"))
        self.handshake(first)
        # These files fit each other. Only the peers can tell that they are wrong.
        install(other, "ca.crt")
        eventually("the trial fails", lambda: health_fails_with("n1 might not come back from a restart: new conn"))
        install(self.certs, "ca.crt", "n1.crt", "n1.key")
        self.cluster.start()

    def test_HostThatARenewalAdds_IsAcceptedOverHttp(self):
        member, = self.start(1)
        member.tls = ssl.create_default_context(cafile=self.ca)

        def status():
            return member.request("GET", "/v1/members", headers={"Host": "db.example"}).status
        self.assertEqual(status(), 403)
        self.cert("issue", self.certs, "--member", "n1=127.0.0.1", "--host", "db.example", "--renew")
        self.assertEqual(status(), 200)

    @slow
    def test_Coordctl_NamesAnHttpServer_AndDoesNotBlameItsFlags(self):
        member, = self.prepare(1)
        server = subprocess.Popen(["openssl", "s_server", "-www", "-alpn", "h2,http/1.1", "-accept", member.address,
                                   "-cert", self.certs / "n1.crt", "-key", self.certs / "n1.key"],
                                  stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        eventually("it listens", lambda: self.handshake(member))
        refusal = self.refusal("--tls-ca", self.ca)
        self.assertIn("an HTTP proxy, or etcd?", refusal)
        self.assertNotIn("--tls", refusal)

    def test_PeerPort_RefusesAllButTheMembersOwnCertificate(self):
        first, second, third = self.prepare(3)
        for member in first, second:
            member.flags += self.files(member.name)
            member.start()
        plain = third.flags
        for flags, reason in (([], "accepts only TLS"), (self.files("root"), "'root' is not a member's"),
                              (self.files("n2"), "'n2' belongs to another member")):
            third.flags = plain + flags
            third.start()
            first.expect_log(reason)
            third.expect_log(reason)
            third.kill()
        third.flags = plain + self.files("n3")
        self.cluster.ctl_flags = ["--tls-ca", self.ca]
        self.cluster.start()

    @slow
    def test_Cluster_GrowsAndRebuilds_WithAccessControlOn(self):
        members = self.start(3)
        for command in "user add root --no-password", "user grant root admin", "auth enable":
            self.cluster.coordctl(*command.split())
        joiner = Member("n4", self.cluster.directory)
        joiner.flags = ["--join", members[0].address, *self.files("n4")]
        members.append(joiner)
        joiner.start()
        joiner.expect_log("serving clients")
        self.cluster.coordctl("member", "add", "n4", "--peer", joiner.peer_address)
        self.cluster.start()

        lost = self.cluster.follower()
        lost.kill()
        (lost.data / "audit.log.1").write_text("kept")
        lost.flags.append("--rebuild")
        lost.start()
        lost.expect_log("--rebuild also needs an administrator")
        lost.kill()
        self.cluster.coordctl("user", "add", lost.name, "--role", "admin", "--no-password")
        lost.start()
        lost.expect_log("rebuild complete")
        self.assertEqual((lost.data / "audit.log.1").read_text(), "kept")

    @slow
    def test_PlainCluster_MovesToTls_ByTwoRollingRestarts(self):
        members = self.prepare(3)
        self.cluster.start()
        plain = members[0].flags
        for modes in ["--tls-mode", "optional", "--peer-tls-mode", "optional"], []:
            for member in members:
                member.stop()
                self.cluster.coordctl("put", "k", member.name)
                member.flags = [*plain, *self.files(member.name), *modes]
                self.cluster.start()
            self.cluster.ctl_flags = ["--tls-ca", self.ca]
        self.assertIn("accepts only TLS", self.refusal())


if __name__ == "__main__":
    unittest.main()
