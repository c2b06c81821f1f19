"""A user who may write ZooKeeper's nodes gets them by no other protocol, because only that one applies their ACLs."""

import base64
import contextlib
import json
import sys
import unittest

from harness import ROOT, STEADY, eventually

sys.path.append(str(ROOT / "tests/zookeeper"))
import raw_client as zk  # noqa: E402

NODE, SECRET = "_coord/zk/vault", "s3cret"
ROLES = {"tree": ["allow read,write _coord/zk/"],
         "tenant": ["allow read _coord/zk/", "allow write _coord/zk/own/"],
         "all": ["allow read,write,lock --all"],
         "watcher": ["allow read _coord/zk/"],
         "denied": ["allow read,write --all", "deny write _coord/zk/"]}


def b64(text):
    return base64.b64encode(text.encode()).decode()


# Each request names only keys of nodes, and reveals something about NODE.
ONE, MANY = {"key": b64(NODE)}, {"key": b64("_coord/zk/"), "range_end": b64("_coord/zk0")}
READS = [("GET", f"/v1/{target}", None) for target in (
    f"kv/{NODE}", f"kv/{NODE}?consistency=local", "kv/_coord/zk/?prefix", "kv/_coord/zk/?prefix&count_only",
    "kv/_coord/zk/?prefix&sort=value", "keys/_coord/zk/", f"history/{NODE}", f"kv/{NODE}?after=1&wait=20s")]
READS += [("POST", "/v1/txn", txn) for txn in (
    {"then": [{"op": "get", "key": NODE}]}, {"else": [{"op": "get", "key": "_coord/zk/", "prefix": True}]},
    {"compares": [{"key": NODE, "value": SECRET}]}, {"compares": [{"key": "_coord/zk/", "prefix": True, "count": 1}]})]
READS += [("POST", "/v3/kv/range", keys) for keys in (ONE, MANY)]
READS += [("POST", "/v3/kv/txn", {"success": [{"request_txn": {"success": [{"request_range": keys}]}}],
                                  "compare": [{"key": b64(NODE), "target": "VALUE", "value": b64(SECRET)}]})
          for keys in (ONE, MANY)]


class HiddenNodes(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(zk.Coord(1, STEADY))
        (cls.member,) = cls.cluster.members
        ctl = cls.cluster.coordctl
        for name, rules in ROLES.items():
            ctl("role", "add", name)
            for verb, *rule in map(str.split, rules):
                ctl("role", verb, name, *rule)
        for name in "admin", *ROLES:
            ctl("user", "add", name, "--role", name, "--password-stdin", stdin="password")
        ctl("auth", "enable")
        logins = [{"user": name, "password": "password"} for name in ("admin", *ROLES)]
        cls.tokens = {each["user"]: cls.member.served("POST", "/v1/login", each).json()["token"] for each in logins}
        cls.owner = cls.enterClassContext(zk.Client(cls.member.address, 40_000))
        cls.owner.ok(zk.auth("admin:password"))
        cls.owner.ok(zk.create("/vault", SECRET, acl=[zk.Acl(zk.ALL, "digest", zk.digest_id("owner:password"))]))
        for key in "A", "z":  # on both sides of the reserved keys
            cls.ctl("admin", "put", key, "plain")

    @classmethod
    def ctl(cls, user, *words):
        return cls.cluster.coordctl("--timeout", "30s", *words, environment={"COORDCTL_TOKEN": cls.tokens[user]}).stdout

    def bearer(self, user):
        return {"Authorization": f"Bearer {self.tokens[user]}"}

    def ask(self, user, method, target, body=None):
        return self.member.served(method, target, body, self.bearer(user))

    def watch(self, user, target):
        link = self.enterContext(contextlib.closing(self.member.connect()))
        return self.member.stream(link, target, self.bearer(user))

    def test_Writers_AreRefused_AndReadersAreNot(self):
        for user in "admin", *ROLES:
            for request in READS:
                with self.subTest(user=user, request=request):
                    self.assertEqual(self.ask(user, *request).status, 403 if user in ("tree", "tenant", "all") else 200)
        self.assertIn(b"applies the nodes' ACLs", self.ask("tree", *READS[0]).body)

    def test_NoWrite_ChangesOrReturnsANode(self):
        for user in "tree", "all":
            for request in [("PUT", f"/v1/kv/{NODE}", "x"), ("DELETE", f"/v1/kv/{NODE}"),
                            ("DELETE", "/v1/kv/_coord/?prefix"), ("POST", "/v3/kv/put", ONE | {"prev_kv": True}),
                            ("POST", "/v3/kv/deleterange", MANY | {"prev_kv": True})]:
                self.assertIn(self.ask(user, *request).status, (400, 403), request)
        around = {"key": b64("B"), "range_end": b64("y"), "prev_kv": True}
        deleted = self.ask("all", "POST", "/v3/kv/deleterange", around)
        self.assertEqual((deleted.status, deleted.json().get("prev_kvs")), (200, None))
        self.assertEqual(self.ctl("admin", "get", NODE).strip(), SECRET)

    def test_UserOfAllKeys_ListsEverythingElse(self):
        for words in ["get", "", "--prefix"], ["get", "", "--prefix", "--stale"], ["ls"], ["find", ""]:
            for user in "all", "denied":
                shown = self.ctl(user, *words)
                self.assertEqual(("A" in shown, "z" in shown, "_coord" in shown), (True, True, user == "denied"), words)
        for target in "/v1/kv/?prefix&sort=value", "/v1/kv/?from=_coord/zk/", "/v1/kv/_?prefix":
            listed = self.ask("all", "GET", target)
            self.assertEqual((listed.status, b"vault" in listed.body), (200, False), target)
        everything = {"key": b64("\0"), "range_end": b64("\0")}
        compare = everything | {"target": "VERSION", "result": "GREATER"}
        txn = {"compare": [compare], "success": [{"request_put": {"key": b64("z"), "value": b64("plain")}},
                                                 {"request_range": everything}]}
        for found in (self.ask("all", "POST", "/v3/kv/range", everything).json(),
                      self.ask("all", "POST", "/v3/kv/txn", txn).json()["responses"][1]["response_range"]):
            self.assertEqual([each["key"] for each in found["kvs"]], [b64("A"), b64("z")])
        wide = {"then": [{"op": "get", "key": "_", "prefix": True}]}
        self.assertEqual(self.ask("all", "POST", "/v1/txn", wide).status, 403)

    def test_Activity_OfTheSameUser_NamesNoNode(self):
        client = self.enterContext(zk.Client(self.member.address, 40_000))
        client.ok(zk.auth("tree:password"))
        client.call(zk.exists("/unlisted", watch=True))
        for target in "/v1/top", "/v1/watches":
            eventually("an administrator sees it", lambda: client.call(zk.exists("/unlisted"))
                       and b"unlisted" in self.ask("admin", "GET", f"{target}?user=tree").body)
            own = self.ask("tree", "GET", target)
            self.assertEqual((own.status, b"unlisted" in own.body), (200, False), target)
            self.assertEqual(self.ask("tree", "GET", f"{target}?prefix=_coord/zk/u").status, 403)

    def test_Watches_ShowNodesOnlyToReaders(self):
        def until(events, text):
            seen = ""
            while text not in seen and (line := events.readline()):
                seen += line.decode()
            self.assertIn(text, seen)
            return seen
        self.ctl("admin", "auth", "disable", "--yes")
        earlier = self.watch("all", "/v1/kv/?prefix")
        self.ctl("admin", "auth", "enable")
        everything, nodes = self.watch("all", "/v1/kv/?prefix&list"), self.watch("watcher", "/v1/kv/_coord/zk/?prefix")
        self.assertEqual(self.watch("all", "/v1/kv/_coord/?prefix").status, 403)
        link = self.enterContext(contextlib.closing(self.member.connect()))
        link.request("POST", "/v3/watch", json.dumps({"create_request": MANY}), self.bearer("tree"))
        self.assertIn(b"permission denied", link.getresponse().readline())
        self.owner.ok(zk.set_data("/vault", SECRET))
        self.ctl("admin", "put", "z", "the end")
        self.assertNotIn("vault", until(everything, "the end") + until(earlier, "the end"))
        until(nodes, SECRET)

        self.ctl("admin", "role", "allow", "watcher", "write", "_coord/zk/own/")
        self.addCleanup(self.ctl, "admin", "role", "unset", "watcher", "write", "_coord/zk/own/")
        self.owner.ok(zk.create("/later"))
        self.assertNotIn("later", until(nodes, "permissionDenied"))

    def test_WideWatch_Ends_WhenItsUserMayWriteNodes(self):
        events = self.watch("denied", "/v1/kv/?prefix")
        self.ctl("admin", "role", "unset", "denied", "write", "_coord/zk/")
        self.addCleanup(self.ctl, "admin", "role", "deny", "denied", "write", "_coord/zk/")
        self.owner.ok(zk.set_data("/vault", SECRET))
        first = next(line for line in events if b"vault" in line or b"permissionDenied" in line)
        self.assertNotIn(b"vault", first)


if __name__ == "__main__":
    unittest.main()
