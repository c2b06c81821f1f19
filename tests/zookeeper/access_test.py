"""With access control on, ZooKeeper's protocol gives a user nothing beyond the rights on the nodes' keys.

The operations and words are taken from the sources, so a new one fails here until it has a row.
"""

import itertools
import json
import re
import ssl
import subprocess
import unittest
from contextlib import nullcontext

import raw_client as zk
from harness import BIN, ROOT, STEADY, eventually

# The rights of each user on the whole tree.
USERS = {"stranger": "", "reader": "read", "blind": "write", "writer": "read,write"}
OPEN_WORDS, USER_WORDS = {"ruok", "isro", "envi"}, {"srvr", "mntr", "conf", "stat"}
ADMIN_WORDS, UNSERVED_WORDS = {"cons", "dump", "wchs", "wchc", "wchp"}, {"crst", "srst", "dirs", "gtmk", "hash"}


def reads(path):
    return [zk.exists(path, True), zk.get_data(path, True), zk.get_acl(path), zk.get_children(path, True),
            zk.get_children(path, stat=True), zk.count_descendants(path), zk.check(path), zk.multi(zk.check(path)),
            zk.add_watch(path), zk.add_watch(path, recursive=True), zk.multi_read(zk.get_data(path)),
            zk.multi_read(zk.get_children(path))]


def writes(path):
    child = f"{path}/child"
    return [zk.create(child), zk.create(child, flags=zk.EPHEMERAL_SEQUENTIAL, stat=True),
            zk.create(child, flags=zk.CONTAINER), zk.create(child, flags=zk.TTL, ttl_ms=10**6), zk.delete(path),
            zk.set_data(path, "new"), zk.set_acl(path, zk.OPEN), zk.multi(zk.check(path), zk.set_data(path, "new"))]


def silent(path):
    """These need no right, so neither their replies nor their events may depend on a hidden node."""
    return [zk.set_watches(0, [path], [path], [path]), zk.set_watches(0, persistent=[path], recursive=[path]),
            zk.check_watches(path, 2), zk.remove_watches(path, 1), zk.sync(path), zk.get_ephemerals(path), zk.PING,
            zk.WHO_AM_I, zk.auth("root:guess"), zk.Request(16)]


def error_of(request, reply):
    if reply.error == 0 and request.opcode in (14, 22):
        return min(each.value if each.opcode == -1 else 0 for each in reply.value)
    return reply.error


class Access(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = zk.Coord(1, STEADY)
        cls.member, cls.certs = cls.cluster.members[0], cls.cluster.directory / "certs"
        users = [f"--user={name}" for name in ["root", *USERS]]
        for command in ["init", cls.certs], ["issue", cls.certs, "--member", "n1=127.0.0.1", *users]:
            subprocess.run([BIN / "coordctl", "cert", *command], check=True, capture_output=True)
        cls.member.flags += cls.flags_of("n1")
        cls.cluster.ctl_flags, cls.member.tls = cls.flags_of("root"), cls.tls(None)
        cls.enterClassContext(cls.cluster)
        cls.cluster.coordctl("user", "add", "root", "--role", "admin", "--no-password")
        for name, rights in USERS.items():
            cls.cluster.coordctl("role", "add", name)
            if rights:
                cls.cluster.coordctl("role", "allow", name, rights, "_coord/zk/")
            cls.cluster.coordctl("user", "add", name, "--role", name, "--password-stdin", stdin=f"{name}-password")
        cls.cluster.coordctl("auth", "enable")

    @classmethod
    def flags_of(cls, name):
        return [f"--tls-ca={cls.certs}/ca.crt", f"--tls-cert={cls.certs}/{name}.crt",
                f"--tls-key={cls.certs}/{name}.key"]

    @classmethod
    def tls(cls, user):
        context = ssl.create_default_context(cafile=cls.certs / "ca.crt")
        if user:
            context.load_cert_chain(cls.certs / f"{user}.crt", cls.certs / f"{user}.key")
        return context

    def connect(self, user, **resumed):
        return self.enterContext(zk.Client(self.member.address, tls=self.tls(user), **resumed))

    def log_in_with_rules(self, name, *rules):
        self.cluster.coordctl("role", "add", name)
        for verb, *rule in map(str.split, rules):
            self.cluster.coordctl("role", verb, name, "read,write", *rule)
        self.cluster.coordctl("user", "add", name, "--role", name, "--password-stdin", stdin=f"{name}-password")
        client = self.connect(None)
        client.ok(zk.auth(f"{name}:{name}-password"))
        return client

    def test_EveryOperation_HasARow(self):
        source = (ROOT / "service/zookeeper/requests.h").read_text().split("enum class Op")[1].split("};")[0]
        tried = {request.opcode for request in [*reads("/"), *writes("/"), *silent("/"), zk.CLOSE_SESSION]}
        self.assertEqual(tried, set(map(int, re.findall(r"= (-?\d+),", source))) - {-1, 102})  # sasl/ tests 102

    def test_ReadsAndWrites_NeedTheRightsOnTheKey(self):
        root = self.connect("root")
        for user, requests in itertools.product([None, *USERS], [reads, writes]):
            self.member.tls = self.tls(user)
            shared = None if user else self.connect(None)  # each new connection would await a password
            for number in range(len(requests("/"))):
                path = root.ok(zk.create("/node", "secret", zk.SEQUENTIAL))
                readable = user in ("reader", "writer")
                self.assertEqual(self.member.request("GET", f"/v1/kv/_coord/zk{path}").status == 200, user == "reader")
                request, before = requests(path)[number], root.ok(zk.exists(path))
                connection = nullcontext(shared) if shared else self.connect(user)
                with self.subTest(user=user, request=request), connection as client:
                    if readable and (requests is reads or user == "writer"):
                        self.assertEqual(error_of(request, client.call(request)), 0)
                        continue
                    for each in request, requests("/missing")[number]:
                        self.assertEqual(error_of(each, client.call(each)), zk.NO_AUTH)
                    self.assertEqual(root.ok(zk.exists(path)), before)
                    root.ok(zk.delete(path))
                    self.assertEqual(client.take_events(), [])

    def test_OtherOperations_RevealNothingOfAHiddenNode(self):
        root = self.connect("root")

        def seen(user, exists):
            client = self.connect(user)
            if exists:
                root.ok(zk.create("/hidden", flags=zk.EPHEMERAL))
            replies = [client.call(request)[2:] for request in silent("/hidden")]
            root.pipeline([zk.set_data("/hidden", "new"), zk.delete("/hidden")])
            return replies, client.take_events()
        for user in None, "stranger", "blind":
            self.assertEqual(seen(user, True), seen(user, False))
        self.assertNotEqual(seen("reader", True), seen("reader", False))

    def test_RightsOnSingleNodes_DoNotCoverTheirChildrenOrSiblings(self):
        root = self.connect("root")
        client = self.log_in_with_rules("narrow", "allow _coord/zk/one --key", "allow _coord/zk/one/a --key")
        client.ok(zk.create("/one"))
        for request in [zk.get_children("/one"), zk.multi_read(zk.get_children("/one")), zk.count_descendants("/one"),
                        zk.add_watch("/one", recursive=True), zk.create("/one/a", flags=zk.SEQUENTIAL),
                        zk.multi(zk.check("/one"), zk.create("/one/b"))]:
            self.assertEqual(error_of(request, client.call(request)), zk.NO_AUTH, request)
        client.ok(zk.set_watches(client.zxid, child=["/one"], persistent=["/one"], recursive=["/one"]))
        root.pipeline([zk.create("/one/b"), zk.set_data("/one", "")])
        self.assertEqual(client.take_events(), [zk.Event(zk.CHANGED, "/one")])

    def test_NodeThatIsDeniedLater_IsHidden_UnderEverySpelling(self):
        client = self.log_in_with_rules("wide", "allow _coord/")
        client.ok(zk.create("/denied", flags=zk.EPHEMERAL))
        client.ok(zk.add_watch("/", recursive=True))
        self.cluster.coordctl("role", "deny", "wide", "read,write", "_coord/zk/denied", "--key")
        for path in "/denied", "denied", "//denied", "/denied/", "/./denied", "/zookeeper/../denied", "/denied\0":
            for request in zk.exists(path), zk.check(path), zk.set_data(path, ""), zk.delete(path):
                self.assertNotEqual(client.call(request).error, 0, request)
        self.assertEqual(client.call(zk.get_children("")).error, zk.NO_AUTH)
        self.connect("root").ok(zk.set_data("/denied", ""))
        self.assertEqual((client.ok(zk.get_ephemerals()), client.take_events()), ([], []))

    def test_ChangeOfThePassword_ClosesTheConnection_BeforeAnyEvent(self):
        client = self.log_in_with_rules("former", "allow _coord/zk/")
        client.ok(zk.add_watch("/"))
        self.cluster.coordctl("user", "passwd", "former", "--password-stdin", stdin="another-password")
        self.connect("root").ok(zk.set_data("/", ""))
        self.assertRaises(ConnectionError, client.receive)

    def test_ResumedSession_IsRenewedBeforeItsLogin_OrIsRefused_AfterAChangeOfThePassword(self):
        client = self.log_in_with_rules("resuming", "allow _coord/zk/")
        session = {"session": client.session, "password": client.password}

        def left_ms():
            shown = self.cluster.coordctl("lease", "ttl", str(client.session), "-o", "json")
            return json.loads(shown.stdout)["remaining_ms"]
        eventually("some of its time has passed", lambda: left_ms() < client.timeout_ms - 1000)
        before = left_ms()
        self.assertGreater(self.connect(None, **session).timeout_ms, 0)
        self.assertGreater(left_ms(), before)
        self.cluster.coordctl("user", "passwd", "resuming", "--password-stdin", stdin="another-password")
        # As a renewal that was admitted just before the change.
        self.cluster.coordctl("lease", "keepalive", "--once", str(client.session))
        self.assertRaises(ConnectionError, self.connect, None, **session)

    def test_Password_LogsIn_OnlyIfItIsRight(self):
        client = self.connect(None)
        for password, error in ("wrong", zk.NO_AUTH), ("reader-password", 0):
            self.assertEqual(client.pipeline([zk.auth(f"reader:{password}"), zk.exists("/")])[1].error, error)

    def test_Session_IsResumedOrClosed_OnlyByItsUser(self):
        owner = self.connect("writer")
        owner.ok(zk.create("/owned", flags=zk.EPHEMERAL))
        session = {"session": owner.session, "password": owner.password}
        self.assertEqual(self.connect("reader", **session).timeout_ms, 0)
        self.assertEqual(self.connect(None, **session).call(zk.CLOSE_SESSION).error, zk.NO_AUTH)
        self.assertRaises(ConnectionError, self.connect(None, **session).call, zk.auth("reader:reader-password"))
        owner.ok(zk.exists("/owned"))
        replies = self.connect(None, **session).pipeline([zk.auth("writer:writer-password"), zk.get_ephemerals()])
        self.assertEqual(replies[1].value, ["/owned"])

    def test_Acl_NamesACertificate_AndBindsAllButAdministrators(self):
        writer = self.connect("writer")
        writer.ok(zk.create("/private", acl=[zk.Acl(zk.ALL, "auth", "")]))
        self.assertEqual(writer.ok(zk.get_acl("/private"))[0][0].scheme, "x509")
        self.assertEqual(self.connect("reader").call(zk.get_data("/private")).error, zk.NO_AUTH)
        self.connect("root").ok(zk.get_data("/private"))

    def test_EveryWord_IsRefused_UnlessTheCallerHasTheRight(self):
        words = set(re.findall(r'"([a-z]{4})"', (ROOT / "service/zookeeper/words/names.h").read_text()))
        self.assertEqual(words, OPEN_WORDS | USER_WORDS | ADMIN_WORDS | UNSERVED_WORDS)
        self.connect("root")
        for user, allowed in (None, OPEN_WORDS), ("writer", OPEN_WORDS | USER_WORDS), ("root", words - UNSERVED_WORDS):
            answers = {each: zk.word(self.member.address, each, self.tls(user)) for each in words}
            self.assertEqual({each for each in words if "is not executed" not in answers[each]}, allowed)
            self.assertEqual("127.0.0.1" in answers["stat"], user == "root")


if __name__ == "__main__":
    unittest.main()
