"""The page "A leaked credential" runs as printed in each of its cases, beside a holder in every client."""

import json
import shutil
import sys
import tempfile
import time
import unittest
from pathlib import Path

from credentials import AUDIENCE, ISSUER, Signer
from harness import BIN, ROOT, eventually, skip
from login_files import PROTOCOLS, Credential, Secured

sys.path += [str(ROOT / folder) for folder in ("jepsen", "tests/clients", "tests/manual")]
from contract import clients  # noqa: E402
from contract.history import Claim  # noqa: E402
from pages import Page  # noqa: E402

PAGE, TLS = Page(ROOT, "service/docs/leaked-credential.md"), Page(ROOT, "service/docs/tls.md")
HOLDERS = ["libcoord", "coordctl", "python", "python-asyncio", "go", "node", "java"]
TTL = 15


class Leaks(Secured):
    @classmethod
    def setUpClass(cls):
        if missing := next(filter(None, map(clients.missing_for, HOLDERS)), None):
            skip(f"needs {missing}")
        if not shutil.which("etcdctl"):
            skip("etcdctl is not installed")
        build = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.commands = {name: clients.prepare(name, ROOT, BIN, build) for name in HOLDERS}

    def setUp(self):
        self.start(3)
        for user in "backup", "prometheus":
            self.ctl(f"user add {user} --login {user}.pem")
        self.stolen, self.open, self.variables = [], [], {}

    def hold(self, **settings):
        self.holders = []
        for name, command in self.commands.items():
            kind = clients.Coordctl if name == "coordctl" else clients.Library
            client = kind(name, command, self.environment(**settings), TTL)
            self.addCleanup(client.close)
            client.ask(claim := Claim(name, f"held-by-{name}", TTL))
            eventually(f"{name} holds its lock", lambda: "granted" in claim, 60)
            self.holders.append((client, claim))

    def use(self, credential):
        self.assertEqual(credential.works(), PROTOCOLS)
        self.stolen.append(credential)
        self.open.append(credential.open_all())

    def take_a_lock_for_a_year(self, thief):
        holder = thief.spawn("coordctl", "lock", "hostage", "--ttl=360d")
        eventually("the thief holds the lock", lambda: "hostage" in self.ctl("lock --list"))
        holder.kill()
        leases = map(json.loads, self.ctl("-o json lease list").splitlines())
        own = max(leases, key=lambda lease: lease["ttl_ms"])
        [good] = json.loads(self.ctl("-o json lock --show held-by-go"))["holders"]
        link = thief.link()
        link.request("POST", f"/v1/locks/hostage-of-a-holder?session={good['session']}", headers=thief.headers)
        self.assertEqual(link.getresponse().status, 200)
        self.variables |= {"id": str(own["id"]), "name": "hostage-of-a-holder"}

    def dig_in(self, thief):
        """As an administrator."""
        earlier = self.copy("backup.pem", "earlier.pem")
        self.shell("coordctl role add all; coordctl role allow all read,write --all; coordctl user grant backup all\n"
                   "coordctl cert issue . --renew --user backup; coordctl user revoke-logins backup --keep backup.pem\n"
                   "coordctl auth export > rights.yaml")
        signer, self.variables["issuer"] = Signer(self.folder / "signer"), ISSUER
        (self.folder / "keys").write_text(json.dumps({"keys": [signer.public]}))
        (self.folder / "password").write_text("the thief's own")
        for line in ["user add mallory --role admin --new-password-file password", "user restore-logins backup",
                     *(f"user passwd {user} --new-password-file password" for user in ("root", "billing")),
                     f"auth trust {ISSUER} keys --audience {AUDIENCE}", f"user bind billing {ISSUER}#app"]:
            self.assertEqual((done := thief.run("coordctl", *line.split())).returncode, 0, done.stderr)
        passwords = [Credential(self, user=user, password="the thief's own") for user in ("mallory", "root", "billing")]
        for made in thief, earlier, Credential(self, user="billing", password=signer.token()), *passwords:
            self.use(made)
        self.take_a_lock_for_a_year(thief)

    def follow(self, *headings, page=PAGE):
        for heading in headings:
            blocks = [block for block in page.blocks if block.heading == heading and block.language == "sh"]
            self.assertTrue(blocks, heading)
            for block in blocks:
                printed = self.shell(block.text, **self.variables)
                if block.output:
                    page.expect_output(block.text.strip(), printed)
                time.sleep(2)  # for copying the files, which the members and the holders share here

    def verify(self):
        for assert_ended in self.open:
            assert_ended()
        for credential in self.stolen:
            self.assertEqual(credential.works(), set(), (credential.file, credential.user))
        self.assertNotIn(ISSUER, self.ctl("config list") + self.ctl("user list"))
        self.assertNotIn("hostage", self.ctl("lock --list"))
        time.sleep(TTL)  # a holder that cannot renew has lost its lock by then
        locks = self.ctl("lock --list")
        for client, claim in self.holders:
            self.assertIn(claim.name, locks)
            client.end(claim)
            eventually("the holder releases", lambda: "ended" in claim)
            self.assertEqual(("lost" in claim, claim.details["ended"]), (False, ""), claim.describe(claim["granted"]))


class LoginFile(Leaks):
    def test_Page_LeavesTheThiefNothing(self):
        self.hold(LOGIN=f"{self.folder}/billing.pem")
        self.use(thief := self.copy("billing.pem"))
        self.take_a_lock_for_a_year(thief)
        self.follow("A login file", "The thief's leases")
        self.verify()


class Password(Leaks):
    def test_Page_LeavesTheThiefNothing(self):
        self.shell("(umask 077 && echo the first one > web.password)\n"
                   "coordctl user add web --role billing --password-stdin < web.password")
        self.hold(ENDPOINTS=self.cluster.endpoints, TLS_CA=f"{self.folder}/ca.crt", USER="web",
                  PASSWORD_FILE=f"{self.folder}/web.password")
        self.use(thief := Credential(self, user="web", password="the first one"))
        self.take_a_lock_for_a_year(thief)
        self.follow("A password", "The thief's leases")
        self.verify()


class AdministratorsFile(Leaks):
    def test_Page_LeavesTheThiefNothing(self):
        self.hold(LOGIN=f"{self.folder}/billing.pem")
        self.dig_in(self.copy("root.pem"))
        self.follow("An administrator's file", "An administrator's changes", "The thief's leases")
        self.verify()


class KeyOfTheCa(Leaks):
    def change_the_ca(self):
        self.follow("Changing the CA", page=TLS)
        eventually("only the new issuer is shown", lambda: len({it["issuer"] for it in self.logins("")["logins"]}) == 1)
        self.follow("An administrator's changes", "The thief's leases")
        self.verify()

    def test_Page_LeavesTheThiefNothing(self):
        self.hold(LOGIN=f"{self.folder}/billing.pem")
        self.ctl("cert issue . --user root --login forged.pem --after 2200-01-01T00:00:00Z")
        self.dig_in(Credential(self, "forged.pem"))
        self.change_the_ca()


class MembersKey(KeyOfTheCa):
    def test_Page_LeavesTheThiefNothing(self):
        """A copy of root's file stands for what the thief can do through the peer port."""
        self.hold(LOGIN=f"{self.folder}/billing.pem")
        member = self.copy("n2.pem", "member.key")
        link = member.link()
        self.assertEqual(member.get(link, "/v1/members"), 200)
        self.dig_in(self.copy("root.pem"))
        self.stolen.append(member)
        self.change_the_ca()
        self.assertEqual([member.get(each, "/v1/members") for each in (link, member.link())], [None, None])


if __name__ == "__main__":
    unittest.main()
