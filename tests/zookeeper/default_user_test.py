"""The setting zookeeper-default-user: which clients it serves, and who owns their sessions."""

import contextlib
import itertools
import json
import resource
import ssl
import subprocess
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor

import raw_client as zk
from harness import BIN, eventually, free_port, slow
from secured import Secured, errors, login


class DefaultUser(unittest.TestCase):
    def start(self, size=1, *flags, enabled=True):
        self.cluster = self.enterContext(Secured(size, "--zookeeper-default-user", "guest", *flags))
        self.member = self.cluster.follower() if size > 1 else self.cluster.members[0]
        self.port = self.cluster.ports[self.member]
        self.cluster.add_tenant("guest", "/guest")
        self.cluster.add_tenant("ann", "/ann")
        if enabled:
            self.cluster.enable()

    def connect(self, address=None):
        return self.enterContext(zk.Client(address or self.port))

    def resume(self, client, address=None):
        return self.enterContext(client.resume(address))

    def owner(self, client):
        return json.loads(self.cluster.coordctl("lease", "ttl", str(client.session), "-o", "json").stdout)["owner"]

    def test_ClientWithoutALogin_HasItsRights_OnlyOnListenZooKeeper(self):
        others = {flag: f"127.0.0.1:{free_port()}" for flag in ["--listen-etcd", "--listen-plain", "--listen-metrics"]}
        self.start(1, *[word for pair in others.items() for word in pair])
        guest = self.connect()
        self.assertEqual(errors(guest, zk.auth("only:for-acls"), zk.auth("ann:wrong"), zk.create("/guest", "secret"),
                                zk.exists("/ann")), [0, 0, 0, zk.NO_AUTH])
        self.assertEqual(self.owner(guest), "guest")
        for letters in "srvr", "mntr", "conf", "stat", "cons", "dump", "wchs", "wchc", "wchp":
            self.assertEqual("is not executed" in zk.word(self.port, letters), letters[0] in "dw" or letters == "cons")
        self.assertNotIn("127.0.0.1", zk.word(self.port, "stat"))

        addresses = [self.member.address, others["--listen-etcd"], others["--listen-plain"]]
        strangers = [self.connect(address) for address in addresses]
        self.assertEqual([errors(each, zk.get_data("/guest")) for each in strangers], [[zk.NO_AUTH]] * 3)
        self.assertRaises(ConnectionError, guest.resume, self.member.address)
        for address in addresses:
            self.assertIn("is not executed", zk.word(address, "mntr"))
            native = subprocess.run([self.cluster.binaries / "coordctl", "--endpoints", address, "get",
                                     "_coord/zk/guest"], capture_output=True, text=True, env={})
            self.assertIn("not logged in", native.stderr)
        for address in *addresses, others["--listen-metrics"]:
            self.member.address = address
            self.assertIn(self.member.request("GET", "/v1/kv/_coord/zk/guest").status, (401, 404))
            self.assertIn(self.member.request("POST", "/v3/kv/range", {"key": "X2Nvb3JkL3prL2d1ZXN0"}).status,
                          (400, 401, 404))
        with zk.connect(self.port) as other:
            other.sendall(b"GET ")
            self.assertEqual(other.recv(1), b"")

    @slow  # a stall would outlast the wait for the password
    def test_Password_GoesBeforeTheDefault_AndItsSessionStaysItsUsers(self):
        self.start()
        ann = self.connect()
        self.assertEqual(errors(ann, zk.create("/ann"), login("ann"), zk.create("/guest")), [0, 0, zk.NO_AUTH])
        self.assertEqual(self.owner(ann), "ann")
        self.assertEqual(errors(self.resume(ann), zk.create("/guest"), zk.CLOSE_SESSION), [zk.NO_AUTH] * 2)
        self.assertEqual(errors(self.resume(ann), zk.exists("/ann"), login("ann")), [0, 0])

    @slow
    def test_LateLogin_TakesTheSessionOver_WithItsNodes(self):
        self.start(2)
        client = self.connect()
        client.ok(zk.multi(zk.create("/guest"), zk.create("/guest/lock", flags=zk.EPHEMERAL)))
        self.cluster.add_tenant("bob", "/bob")  # after the session began
        client = self.resume(client)
        self.assertEqual(errors(client, zk.exists("/guest"), login("bob"), zk.create("/bob", flags=zk.EPHEMERAL),
                                zk.exists("/guest")), [0, 0, 0, zk.NO_AUTH])
        client.ok(zk.PING)
        self.assertEqual(self.owner(client), "bob")
        self.assertRaises(ConnectionError, self.resume(client).call, login("ann"))
        client = self.resume(client, self.cluster.ports[self.cluster.leader()])
        self.assertEqual(client.pipeline([login("bob"), zk.exists("/bob")])[1].value.owner, client.session)
        self.assertEqual(self.connect().ok(zk.exists("/guest/lock")).owner, client.session)

    def await_closing(self, client):
        client.socket.settimeout(10)  # well within the session's timeout
        self.assertRaises(ConnectionError, client.receive)

    @slow
    def test_PasswordAheadOfItsUser_IsAskedForAgain_AndKeepsTheLock(self):
        self.start(2, enabled=False)
        others = [self.connect() for _ in range(3)]
        for other, digest in zip(others, ["only:for-acls", "ann:wrong", "ann:ann-password"]):
            self.assertEqual(errors(other, zk.auth(digest), zk.sync()), [0, 0])
        bob = self.connect()
        self.assertEqual(errors(bob, login("bob"), zk.auth("only:for-acls"), zk.create("/bob", flags=zk.EPHEMERAL)),
                         [0, 0, 0])
        self.cluster.add_tenant("bob", "/bob")
        self.await_closing(bob)
        bob = self.resume(bob)
        bob.ok(login("bob"))
        self.cluster.enable()
        self.assertEqual(errors(bob, zk.exists("/guest"), zk.delete("/bob")), [zk.NO_AUTH, 0])
        for other in others:
            other.ok(zk.sync())

    @slow
    def test_PasswordThatIsSetLater_IsAskedForAgain_BehindManyConnections(self):
        self.start()
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        for _ in range(1100):  # more than the member checks at a time
            self.connect()
        ann = self.connect()
        self.assertEqual(errors(ann, zk.auth("ann:next-password"), zk.create("/ann")), [0, zk.NO_AUTH])
        self.cluster.coordctl("user", "passwd", "ann", "--password-stdin", stdin="next-password")
        self.await_closing(ann)
        self.assertEqual(errors(self.resume(ann), zk.auth("ann:next-password"), zk.create("/ann")), [0, 0])

    @slow
    def test_CertificateAheadOfItsUser_IsAskedForAgain(self):
        pki = self.enterContext(tempfile.TemporaryDirectory()) + "/pki"
        for command in ["init", pki], ["issue", pki, "--member", "n1=127.0.0.1", "--user", "bob"]:
            subprocess.run([BIN / "coordctl", "cert", *command], check=True, capture_output=True)
        self.start(1, f"--tls-ca={pki}/ca.crt", f"--tls-cert={pki}/n1.crt", f"--tls-key={pki}/n1.key",
                   "--tls-mode=optional")
        tls = ssl.create_default_context(cafile=f"{pki}/ca.crt")
        tls.load_cert_chain(f"{pki}/bob.crt", f"{pki}/bob.key")
        bob = self.enterContext(zk.Client(self.port, tls=tls))
        self.assertEqual(errors(bob, zk.create("/bob")), [zk.NO_AUTH])
        self.cluster.add_tenant("bob", "/bob")
        self.await_closing(bob)
        self.resume(bob).ok(zk.create("/bob"))
        self.assertEqual(self.owner(bob), "bob")

    @slow
    def test_IdleSession_Exists_AndOutlastsTheEnablingOfAccessControl(self):
        self.start(enabled=False)
        idle, busy = self.connect(), self.connect()
        busy.ok(zk.create("/guest", flags=zk.EPHEMERAL))
        eventually("the idle session is granted",
                   lambda: self.cluster.coordctl("lease", "ttl", str(idle.session), check=False).returncode == 0)
        self.cluster.enable()
        for client in busy, self.resume(idle):
            self.assertEqual(errors(client, zk.set_data("/guest", ""), zk.create("/ann")), [0, zk.NO_AUTH])

    @slow
    def test_UserThatBecomesAnAdministrator_NeverActsAsOne(self):
        self.start(2)
        root = self.connect()
        root.pipeline([login("root"), zk.create("/guest", acl=[zk.Acl(zk.READ, "world", "anyone")]), zk.create("/ann")])

        def keep_trying(client):
            """Only the ACL refuses the first of these writes."""
            try:
                while True:
                    self.assertEqual(errors(client, zk.set_data("/guest", ""), zk.set_data("/ann", "")),
                                     [zk.NO_AUTH] * 2)
            except ConnectionError:
                pass
        for _ in range(3):
            clients = [self.connect(port) for port in self.cluster.ports.values() for _ in range(3)]
            for client in clients:
                client.ok(zk.sync())
            with ThreadPoolExecutor(len(clients)) as pool:
                trying = pool.map(keep_trying, clients)
                self.cluster.coordctl("user", "grant", "guest", "admin")
                list(trying)
            self.assertIn("is not executed", zk.word(self.port, "dump"))
            self.cluster.coordctl("user", "revoke", "guest", "admin")
        self.assertEqual([root.ok(zk.exists(path)).version for path in ("/guest", "/ann")], [0, 0])

    @slow
    def test_AdministratorOrMissingUser_ServesNobody_ButPasswordsStillDo(self):
        self.start()
        for change in ["grant", "guest", "admin"], ["remove", "guest"]:
            self.cluster.coordctl("user", *change)
            self.assertEqual(errors(self.connect(), zk.exists("/guest")), [zk.NO_AUTH])
            self.assertEqual(errors(self.connect(), login("ann"), zk.exists("/ann")), [0, zk.NO_NODE])
            self.assertIn("is not executed", zk.word(self.port, "mntr"))
        self.cluster.add_user("guest", "guest")
        guest = self.connect()
        guest.ok(zk.add_watch("/guest"))
        self.cluster.coordctl("user", "remove", "guest")
        self.assertRaises(ConnectionError, guest.receive)

    @slow
    def test_SessionThatTheUserCanNoLongerServe_IsNotRenewed(self):
        self.start()
        guest = self.connect()
        guest.ok(zk.create("/guest", flags=zk.EPHEMERAL))
        self.cluster.coordctl("user", "grant", "guest", "admin")
        self.assertRaises(ConnectionError, guest.resume)  # a handshake's answer would renew the session

    @slow
    def test_Administrator_PassesNoAcl_WhileAccessControlIsOff(self):
        self.start(enabled=False)
        guest = self.connect()
        guest.ok(zk.create("/guest", acl=[zk.Acl(zk.READ, "world", "anyone")]))
        self.cluster.coordctl("user", "grant", "guest", "admin")
        self.assertRaises(ConnectionError, guest.call, zk.set_data("/guest", ""))
        self.assertEqual(errors(self.resume(guest), zk.set_data("/guest", "")), [zk.NO_AUTH])

    @slow
    def test_LatePasswordThatCannotBeChecked_ClosesTheConnection(self):
        self.start()
        guesses = (f"ann:wrong{number}" for number in itertools.count())

        def is_closed():
            guest = self.connect()
            guest.ok(zk.sync())
            with contextlib.suppress(ConnectionError):
                while True:  # until this address must wait
                    errors(self.connect(), zk.auth(next(guesses)), zk.sync())
            try:
                self.assertEqual(errors(guest, login("ann"), zk.exists("/ann")), [0, zk.NO_NODE])
            except ConnectionError:
                return True
        eventually("a password arrives during the wait", is_closed)


if __name__ == "__main__":
    unittest.main()
