"""Tenants with the manual's rights: what they can do, and what they learn of each other."""

import select
import unittest

import raw_client as zk
from access_test import reads, silent, writes
from harness import slow
from import_test import restore, run_import
from reference import ZooKeeper
from secured import Secured, errors, login

SASL = [zk.Acl(zk.ALL, "sasl", "ann")]


class Tenants(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Secured(1, "--max-prefix-keys", "_coord/zk/apps/ann/few/=1"))
        cls.cluster.add_tenant("ann", "/apps/ann")
        cls.cluster.add_tenant("bob", "/apps/bob")
        cls.cluster.enable()
        with zk.Client(cls.cluster.endpoints) as root:
            root.pipeline([login("root"), zk.create("/apps", "secret"), zk.create("/apps/ann")])

    def connect(self, user=None, **options):
        client = self.enterContext(zk.Client(self.cluster.endpoints, **options))
        if user:
            client.ok(login(user))
        return client

    def test_Tenant_GetsTheSameAnswersAndEvents_WhateverTheOthersHave(self):
        # Also nodes whose keys sort next to the tenant's, and those that ClickHouse reads.
        paths = ["/apps/bob", "/apps/bob/ann", "/apps/an", "/apps/ann0", "/apps/ann.", "/app", "/ann", "/keeper",
                 "/keeper/feature_flags", "/keeper/other"]
        root = self.connect("root")

        def seen(others_exist):
            ann = self.connect("ann")
            ann.ok(zk.set_watches(0, exist=paths, persistent=paths, recursive=["/", *paths]))
            for path in paths if others_exist else []:
                root.ok(zk.create(path, "secret"))
            requests = [each for path in paths for each in [
                *reads(path), *writes(path), *silent(path)[:-2], zk.create(path), zk.create(f"{path}/"),
                zk.exists(f"/apps/ann/..{path}"), zk.multi(zk.check("/apps/ann"), zk.create(path))]]
            replies = [ann.call(request)[2:] for request in requests]
            for path in reversed(paths) if others_exist else []:
                root.ok(zk.multi(zk.set_data(path, "new"), zk.delete(path)))
            return list(zip(requests, replies)), ann.take_events()
        without, with_others = seen(False), seen(True)
        self.assertEqual([pair for pair in zip(without[0], with_others[0]) if pair[0] != pair[1]], [])
        self.assertEqual((without[1], with_others[1]), ([], []))

    def test_Ancestors_ShowTheirStat_AndNothingElse(self):
        ann, root = self.connect("ann"), self.connect("root")
        for path in "/", "/apps":
            self.assertEqual(ann.ok(zk.exists(path, watch=True)), root.ok(zk.exists(path)))
            for request in [*reads(path)[1:], *writes(path)]:
                reply = ann.call(request)
                self.assertEqual(reply.error or reply.value[0].value, zk.NO_AUTH, request)
        ann.ok(zk.set_watches(0, child=["/apps"], recursive=["/apps"]))
        root.pipeline([zk.create("/apps/new"), zk.delete("/apps/new"), zk.set_data("/apps", "secret")])
        self.assertEqual(ann.take_events(), [zk.Event(zk.CHANGED, "/apps")])

    def test_Ancestor_IsOnlyAboveWhatTheRulesLeaveReadable(self):
        self.cluster.add_tenant("eve", "/a/b/c")
        eve = self.connect("eve")
        probes = [zk.exists("/"), zk.exists("/a"), zk.exists("/a/b"), zk.create("/a")]
        self.assertEqual(errors(eve, *probes), [0, zk.NO_NODE, zk.NO_NODE, zk.NO_AUTH])
        self.cluster.coordctl("role", "deny", "eve", "read", "_coord/zk/a", "--key")
        self.assertEqual(errors(eve, *probes), [0, zk.NO_AUTH, zk.NO_NODE, zk.NO_AUTH])
        self.cluster.coordctl("role", "add", "less")
        self.cluster.coordctl("role", "deny", "less", "read", "_coord/zk/a/b/c")
        self.cluster.coordctl("user", "grant", "eve", "less")
        self.assertEqual(errors(eve, *probes), [zk.NO_AUTH] * 4)
        self.cluster.coordctl("role", "allow", "less", "read", "_coord/zk/z/")
        self.assertEqual(errors(eve, *probes), [0, zk.NO_AUTH, zk.NO_AUTH, zk.NO_AUTH])

    def test_CreatingEachAncestor_AndClickHousesProbes_GetTheErrorsThatProgramsExpect(self):
        self.assertEqual(errors(self.connect("ann"), zk.create("/apps"), zk.get_data("/keeper/feature_flags"),
                                zk.get_data("/keeper/api_version"), zk.get_data("/keeper/other")),
                         [zk.NODE_EXISTS, zk.NO_NODE, zk.NO_NODE, zk.NO_AUTH])
        self.cluster.add_tenant("reader", "/reader")
        self.cluster.coordctl("role", "allow", "reader", "read", "_coord/zk/apps/")
        self.cluster.coordctl("role", "allow", "reader", "read", "_coord/zk/apps", "--key")
        self.assertEqual(errors(self.connect("reader"), zk.create("/apps")), [zk.NO_AUTH], "it must not wait for it")

    def test_RefusedMulti_BlamesTheOperationThatCausedIt(self):
        ann, own = self.connect("ann"), zk.check("/apps/ann")
        ann.ok(zk.create("/apps/ann/few"))
        self.assertEqual(errors(ann, zk.multi(own, zk.delete("/apps/bob"), own), zk.multi(own, zk.create("/apps")),
                                zk.multi(own, zk.create("/apps/ann/few/1"), zk.create("/apps/ann/few/2"), own)),
                         [[0, zk.NO_AUTH, zk.ROLLED_BACK], [0, zk.NODE_EXISTS],
                          [0, 0, zk.QUOTA_EXCEEDED, zk.ROLLED_BACK]])
        old = self.connect("ann", read_only=None)
        self.assertEqual(errors(old, zk.multi(zk.create("/apps/ann/few/1"), zk.create("/apps/ann/few/2"))),
                         [[0, zk.SYSTEM_ERROR]])

    @slow  # a stall would outlast the wait for the password
    def test_RequestsAheadOfThePassword_AreServedAsItsUser_InOrder(self):
        first = self.connect("ann")
        for resumed in {}, {"session": first.session, "password": first.password}:
            client = self.connect(**resumed)
            client.send(zk.create("/apps/ann/early"), zk.delete("/apps/ann/early"))
            self.assertEqual(select.select([client.socket], [], [], 0.05)[0], [])  # so the password comes by itself
            client.send(zk.auth("only:for-acls"), login("ann"), zk.exists("/apps/ann/early"))
            self.assertEqual([(reply.xid, reply.error) for reply in [client.reply() for _ in range(5)]],
                             [(1, 0), (2, 0), (-4, 0), (-4, 0), (5, zk.NO_NODE)])

    @slow  # a stall would outlast the wait for the password
    def test_PasswordBehindAFullQueue_ClosesTheConnection_InsteadOfARefusal(self):
        client = self.connect()
        client.send(*[zk.exists("/apps/ann")] * 3000, login("ann"))
        self.assertRaises(ConnectionError, client.receive)


class Sasl(unittest.TestCase):
    def secure(self, cluster):
        for name in "ann", "bob":
            cluster.add_tenant(name, "/shared")
        cluster.enable()
        clients = [self.enterContext(zk.Client(cluster.follower().address)) for _ in range(2)]
        for client, name in zip(clients, ["ann", "bob"]):
            client.pipeline([login(name), zk.sync()])
        return clients

    def check_only_ann_passes(self, ann, bob):
        requests = [zk.create("/shared/child"), zk.get_children("/shared"), zk.delete("/shared/child"),
                    zk.set_data("/shared", ""), zk.check("/shared"), zk.set_acl("/shared", SASL)]
        self.assertEqual(errors(bob, zk.sync(), zk.auth("ann:guess"), *requests), [0, 0] + [zk.NO_AUTH] * 6)
        self.assertEqual(errors(ann, *requests), [0] * 6)

    @slow
    def test_NewAcl_MatchesOnlyThatUser(self):
        cluster = self.enterContext(Secured(2))
        ann, bob = self.secure(cluster)
        self.assertEqual(errors(bob, zk.create("/other", acl=SASL)), [zk.NO_AUTH])
        self.assertEqual(errors(ann, zk.create("/shared", acl=[zk.Acl(zk.ALL, "sasl", "")])), [zk.INVALID_ACL])
        ann.ok(zk.create("/shared", acl=SASL))
        self.check_only_ann_passes(ann, bob)
        ann.ok(zk.set_acl("/shared", [zk.Acl(zk.ALL, "auth", "")]))
        self.assertEqual([entry.scheme for entry in ann.ok(zk.get_acl("/shared"))[0]], ["digest"])
        self.assertEqual(errors(ann, zk.set_acl("/shared", [zk.Acl(zk.ALL, "sasl", "")])), [zk.INVALID_ACL])

    @slow
    def test_ImportedAcl_MatchesOnlyThatUser(self):
        provider = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
        cluster = Secured(2)
        self.addCleanup(cluster.close)
        with ZooKeeper(settings=[provider]) as source, zk.Client(source.endpoints) as client:
            client.ok(zk.create("/shared", acl=SASL))
            source.members[0].stop()
            self.assertEqual(run_import(source.members[0].data).returncode, 0)
            restore(source.directory, cluster)
        ann, bob = self.secure(cluster)
        ann.ok(zk.get_data("/shared"))
        self.check_only_ann_passes(ann, bob)


if __name__ == "__main__":
    unittest.main()
