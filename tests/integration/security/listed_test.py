"""Whose certificate counts as a member's, in a cluster with a cluster file, TLS and access control."""

import shutil
import ssl
import unittest

from credentials import replace
from harness import FOUNDING, Cluster, Group, eventually


class Listed(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster(5)
        self.addCleanup(self.cluster.close)
        self.all = self.cluster.members
        self.pki = self.cluster.directory / "pki"
        self.cluster.coordctl("cert", "init", str(self.pki))
        self.cluster.coordctl("cert", "issue", str(self.pki), "--user", "root", "--member", ",".join(
            [f"{name}=127.0.0.1" for name in ("n1", "n2", "n3", "n4", "n5", "shared", "host.test")]
            + ["far=127.0.0.9"]))
        self.cluster.ctl_flags = self.files("root")
        self.group = Group(self.all[:3])
        self.group.ctl_flags = self.files("root")
        for member in self.all:
            member.flags = ["--cluster-file", f"{member.data}.conf", "--first-admin", "root", *self.files(member.name)]

    def files(self, name):
        return ["--tls-ca", f"{self.pki}/ca.crt", "--tls-cert", f"{self.pki}/{name}.crt",
                "--tls-key", f"{self.pki}/{name}.key"]

    def edit(self, listed, at=None):
        for member in at or self.all:
            replace(member.data.with_suffix(".conf"), f"{FOUNDING}members = {Group(listed).member_list}\n")

    def counts(self, name, at):
        """Whether that certificate, which is no user's, may read the member list."""
        at.tls = ssl.create_default_context(cafile=self.pki / "ca.crt")
        at.tls.load_cert_chain(self.pki / f"{name}.crt", self.pki / f"{name}.key")
        return at.request("GET", "/v1/members").status == 200

    def expect_counts(self, expected, at):
        eventually(f"{at.name} admits {expected}",
                   lambda: expected == {name: self.counts(name, at) for name in expected})

    def await_members(self, listed):
        def names():
            lines = self.group.coordctl("member", "list", check=False).stdout.splitlines()[1:]
            return sorted(line.split()[0] for line in lines if "learner" not in line)
        eventually("the voters are as listed", lambda: names() == [member.name for member in listed], 90)

    def test_Certificate_CountsWhileItsMemberIsListedOrInTheCluster(self):
        n1, n2, n3, n4, _ = self.all
        self.edit(self.all[:3])
        self.group.start()
        self.expect_counts({"n1": True, "n2": True, "n4": False, "shared": False}, n1)
        self.edit([n1, n2], at=[n1])  # by mistake
        n1.expect_log("the cluster file has changed")
        self.expect_counts({"n3": True, "n4": False}, n1)

        self.edit(self.all[:4], at=[n1, n4])  # the edit arrives machine by machine
        n4.start()
        self.expect_counts({"n4": True}, n1)
        self.expect_counts({"n4": False}, n2)
        self.edit(self.all[:4])
        self.await_members(self.all[:4])

        self.edit(self.all[:3])
        self.await_members(self.all[:3])
        self.expect_counts({"n3": True, "n4": False}, n1)
        for member in n2, n3:
            member.kill()
        self.expect_counts({"n4": True}, n1)  # without a leader, n1 may have missed a change

    def test_UnlistedName_CannotTakeAPlaceOnItsHost_ButACertificateForThatHostCan(self):
        n1, _, n3, _, _ = self.all
        self.edit(self.all[:3])
        self.group.start()
        n3.stop()
        self.group.coordctl("put", "k", "v")
        self.expect_counts({"n4": False}, n1)
        n3.start(*n3.flags[:4], *self.files("n4"))
        n1.expect_log("the certificate 'n4' is for no member that the cluster file of n1 lists")
        self.assertFalse(self.group.healthy())
        n3.stop()
        n3.flags[4:] = self.files("host.test")
        self.group.start()

    def test_CertificateForHosts_CountsAtAListedHost(self):
        self.edit(self.all[:3])
        for member in self.group.members:
            member.flags[4:] = self.files("shared")
        self.group.start()
        self.expect_counts({"shared": True, "far": False}, self.all[0])

    def test_MembersWithOtherKindsOfCertificates_Reconnect(self):
        n1, n2, n3, _, _ = self.all
        self.edit(self.all[:3])
        n2.flags[4:] = self.files("shared")
        n3.flags[4:] = self.files("n5")
        self.group.start()
        self.expect_counts({"shared": True, "n5": True, "n4": False}, n1)
        for member in n2, n3:
            member.stop()
            self.group.start()
        self.assertNotIn("is for no member", n1.log())

        n3.stop()
        n3.flags[4:] = self.files("n3")
        self.group.start()
        self.expect_counts({"shared": True, "n5": False}, n1)

    def test_MemberWithoutTheFile_JoinsOnceListed_IsRebuilt_AndLearnsOfItsRemoval(self):
        n4 = self.all[3]
        n4.flags = ["--join", self.group.endpoints, *self.files("n4")]
        self.edit(self.all[:3])
        self.group.start()
        for member in self.group.members:
            self.expect_counts({"n4": False}, member)
        n4.start()
        self.assertEqual(n4.process.wait(60), 1)
        self.assertIn("it must list this member", n4.log())
        self.edit(self.all[:4])
        for member in self.group.members:
            self.expect_counts({"n4": True}, member)
        n4.start()
        eventually("n4 is added", lambda: self.group.coordctl(
            "member", "add", "n4", "--peer", n4.peer_address, check=False).returncode == 0)
        # The rebuild is a change by hand. It is refused until the leader knows that a voter lacks the file.
        self.await_members(self.all[:4])
        self.edit(self.all)
        eventually("the leader knows that", lambda: any(
            "n4 has no cluster-file" in member.log() for member in self.group.members))

        self.group.coordctl("user", "add", "n4", "--role", "admin", "--no-password")
        n4.kill()
        shutil.rmtree(n4.data)
        n4.start(*n4.flags, "--rebuild")
        n4.expect_log("rebuild complete")

        n4.stop()
        self.edit(self.all[:3])
        self.await_members(self.all[:3])
        n4.start()
        self.assertEqual(n4.process.wait(60), 4, n4.log())


if __name__ == "__main__":
    unittest.main()
