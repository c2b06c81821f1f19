"""The keys of issuers in the cluster, and members whose key files differ."""

import json
import sys
import time
import unittest
from contextlib import ExitStack

from credentials import AUDIENCE, ISSUER, replace
from harness import BIN, ROOT, eventually, skip, slow, timing
from identities_test import TTL, Platform, put

sys.path += [str(ROOT / "jepsen"), str(ROOT / "tests/clients")]
from contract import clients  # noqa: E402
from contract.holders import hold  # noqa: E402

STORED = "https://stored.example/" + "long" * 20


def key_set(*keys):
    return json.dumps({"keys": keys}, indent=1)


class StoredKeys(Platform):
    def trust(self, text, code=0, issuer=STORED):
        return self.ctl(f"auth trust {issuer} - --audience own", code, text)

    def login_by(self, signer, audience="own"):
        return self.log_in(signer.token(iss=STORED, aud=audience))

    def test_Keys_ApplyAtOnce_AndABadDownloadChangesNothing(self):
        self.start()
        self.ctl(f"user bind app {STORED}#app")
        self.assertIn(STORED, self.login_by(self.signer).body.decode())
        self.trust(key_set(self.signer.public | {"d": "the-private-part"}, self.rsa.public))
        self.trust("\ufeff" + key_set(self.rsa.public, self.signer.public).replace("\n", "\r\n"))
        for text, reason in [("", "empty"), (key_set(), "no key"), ("<html>", "line 1"), ('{\n"keys": [', "line 2"),
                             ('{"kind": "Status"}', "key set"), (" \n" * 300_000, "256 KiB")]:
            self.assertIn(reason, self.trust(text, 2))
        self.assertEqual(self.ctl("events").count("issuer:"), 1)
        self.assertIn('keys "ec", "rsa"', self.ctl("config list"))
        self.assertEqual(self.login_by(self.signer, AUDIENCE).status, 401)
        bearer = {"Authorization": "Bearer " + self.login_by(self.signer).json()["token"]}
        self.assertEqual(put(self.link(), bearer), 200)
        self.trust(key_set(self.rsa.public))
        self.assertEqual((put(self.link(), bearer), self.login_by(self.rsa).status), (401, 200))
        self.ctl(f"auth untrust {STORED}")
        self.assertEqual(self.login_by(self.rsa).status, 401)
        self.assertNotIn("the-private-part", self.audit() + self.member.log())

    @slow
    def test_Keys_NeedAnAdministrator_AndABackupKeepsThem(self):
        self.start(1)
        self.ctl(f"user bind app {STORED}#app")
        keys = key_set(self.other.public)
        token = replace(self.folder / "token", self.signer.token())
        self.assertIn("admin", self.run_as(token, "auth", "trust", STORED, "-", "--audience=own", stdin=keys))
        self.trust(keys)
        self.ctl(f"snapshot save {self.folder}/backup")
        self.restore()
        self.assertEqual(self.login_by(self.other).status, 200)
        self.assertNotIn("listed twice", self.ctl("status"))
        self.trust(keys, issuer=ISSUER)
        self.assertIn("listed twice", self.ctl("status"))


@timing
class LaggingFile(Platform):
    def hold(self, name, lock, token):
        return hold(self.enterContext(ExitStack()), name, self.commands[name], self.environment(token), TTL, lock)[1]

    def test_Clients_UseTheOtherMembers_WhileTheLeaderLacksTheirKey(self):
        names = "coordctl", "python", "go", "node"
        for missing in filter(None, map(clients.missing_for, names)):
            skip(f"needs {missing}")
        self.start(3)
        self.commands = {name: clients.prepare(name, ROOT, BIN, self.folder) for name in names}
        own = replace(self.folder / "own-keys", key_set(self.signer.public))
        self.member.stop()
        self.member.flags = [flag.replace(f"{self.folder}/keys", str(own)) for flag in self.member.flags]
        self.cluster.start()
        eventually("it leads", lambda: self.cluster.coordctl("leader", "transfer", "n1", check=False).returncode == 0)
        eventually("status warns", lambda: "that this member lacks" in self.ctl("status"))
        ends, token = time.time() + 2 * TTL, replace(self.folder / "token", self.signer.token(2 * TTL))
        claims = [self.hold(name, f"before/{name}", token) for name in names]
        replace(token, self.rsa.token())
        claims += [self.hold(name, f"after/{name}", token) for name in names]
        time.sleep(max(ends - time.time(), 0) + 2 * TTL)
        self.assertEqual([claim.describe(0) for claim in claims if "lost" in claim or "stopped" in claim], [])
        self.assertEqual(self.log_in(self.other.token()).status, 401)
        login = self.cluster.members[1].served("POST", "/v1/login", {"user": "app", "password": self.rsa.token()})
        self.assertEqual(put(self.link(), {"Authorization": "Bearer " + login.json()["token"]}), 503)


if __name__ == "__main__":
    unittest.main()
