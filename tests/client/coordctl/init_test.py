"""`coordctl init`, and `cert issue` on its files. No member runs: login_file_test.py has those cases."""

import json
import os
import random
import re
import ssl
import time
import unittest

from harness import BIN, SEED, skip
from operator_folder import OperatorFolder

BLOCK = re.compile(r"-----BEGIN.*?-----END[^\n]*\n", re.DOTALL)


class Init(OperatorFolder):
    def text(self, name):
        return (self.folder / name).read_bytes().decode()

    def days_left(self, name):
        end = self.out(f"openssl x509 -noout -enddate -in {name}").removeprefix("notAfter=")
        return round((ssl.cert_time_to_seconds(end) - time.time()) / 86400)

    def hosts(self, name):
        return re.findall(r"(?:DNS|Address):([^,\s]+)", self.out(f"openssl x509 -noout -ext subjectAltName -in {name}"))

    def settings(self, name):
        printed = self.out(f"coordd --config {name}.conf --check-config")
        return dict(re.findall(r'^([a-z-]+) = "?(.*?)"? +#', printed, re.MULTILINE))

    def test_keys_are_private_whatever_the_umask(self):
        for umask in "0", "777":
            self.out(f"mkdir {umask}; cd {umask}; umask {umask}; coordctl init n1=10.0.0.1")
            modes = {path.name: path.stat().st_mode & 0o777 for path in (self.folder / umask).iterdir()}
            self.assertEqual(modes, dict.fromkeys(["ca.key", "n1.pem", "root.pem"], 0o600)
                             | dict.fromkeys(["ca.crt", "cluster.conf", "n1.conf"], 0o644))

    def test_every_kind_of_address_gives_settings_that_coordd_takes(self):
        self.out("COORDCTL_ENDPOINTS=other:1 COORDCTL_LOGIN=root.pem coordctl init --host lb.example.org,10.0.0.9"
                 " 'a=10.0.0.1, b=fd00::1,c=[fd00::1]:4711,d=DB.example.org:5000'")
        self.assertEqual(self.text("root.pem").splitlines()[0],
                         "endpoints = 10.0.0.1:4701,[fd00::1]:4701,[fd00::1]:4711,db.example.org:5000")
        for name, addresses in {"a": "10.0.0.1:4701 10.0.0.1:4702 10.0.0.1:4701 10.0.0.1:4702",
                                "c": "[fd00::1]:4711 [fd00::1]:4712 [fd00::1]:4711 [fd00::1]:4712",
                                "d": "*:5000 *:5001 db.example.org:5000 db.example.org:5001"}.items():
            settings = self.settings(name)
            found = [settings[f"{use}-{port}"] for use in ("listen", "advertise") for port in ("client", "peer")]
            self.assertEqual(found, addresses.split())
            self.assertEqual(settings["http-hosts"], f"{name},lb.example.org")
        self.assertEqual(self.hosts("d.pem"), ["d", "db.example.org", "lb.example.org", "10.0.0.9"])

    def test_member_listens_everywhere_for_a_public_address_which_a_cloud_may_translate(self):
        private = ["10.255.0.1", "100.127.0.1", "127.0.0.2", "169.254.0.1", "172.31.0.1", "192.168.0.1"]
        hosts = [*private, "11.0.0.1", "100.128.0.1", "172.32.0.1", "192.0.2.1"]  # nothing is contacted
        self.out("coordctl init " + ",".join(f"n{number}={host}" for number, host in enumerate(hosts)))
        for number, host in enumerate(hosts):
            settings, bound = self.settings(f"n{number}"), host if host in private else "*"
            found = [settings[f"{use}-{port}"] for use in ("listen", "advertise") for port in ("client", "peer")]
            self.assertEqual(found, [f"{bound}:4701", f"{bound}:4702", f"{host}:4701", f"{host}:4702"])

    def test_certificates_cover_the_endpoints_but_no_other_member(self):
        self.out("coordctl init n1=a,n2=10.0.0.2 --host other --endpoints lb.example.org,[fd00::9]:1,A,n2,10.0.0.2")
        self.assertEqual(self.hosts("n1.pem"), ["n1", "a", "other", "lb.example.org", "FD00:0:0:0:0:0:0:9"])
        self.assertNotIn("A", self.hosts("n2.pem"))

    def test_bad_lists_write_nothing(self):
        many = ",".join(f"n{n}=10.0.0.{n}" for n in range(1, 33))
        for members, words in {
                "''": "empty", "n1=a,,n2=b": "empty item", "10.0.0.1": "NAME=HOST", "n1=": "neither", "=a": "name is",
                "n1=a,n1=b": "two members", "n1=a,n1=a": "two members", "n1=a,n2=A": "share a port",
                "n1=a:4701,n2=a:4702": "share a port", "n1=a,root=b": "another name", "cluster=a": "another name",
                "n1=a,ca=b": "name ca", "../n1=a": "name is", "n1=0.0.0.0": "listen on", "n1=[::]:1": "listen on",
                "'n1=*.example.org'": "wildcard", "n1=a:0": "port", "n1=a:65535": "port", "n1=a:70000": "neither",
                "n1=https://a": "neither", "$'n1=a\\nname=b'": "neither", "n1=a --host 'b#'": "neither",
                many: "at most 31"}.items():
            self.refused(f"coordctl init {members}", words)

    def test_no_file_is_overwritten(self):
        for name in "ca.key", "ca.crt", "root.pem", "n1.pem", "n2.conf", "cluster.conf":
            self.out(f"rm -f ./*; echo mine > {name}")
            self.refused("coordctl init n1=a,n2=b", f"{name} exists")
        self.out("rm ./*; ln -s ../elsewhere n2.pem")
        self.refused("coordctl init n1=a,n2=b", "n2.pem exists")

    def test_failed_write_leaves_nothing(self):
        self.refused("trap '' XFSZ; ulimit -f 1; coordctl init n1=a", "too large")

    def test_if_missing_keeps_a_finished_folder_and_refuses_a_partial_one(self):
        self.out("coordctl init --if-missing n1=a --endpoints lb:1")
        before = self.files()
        self.assertTrue(before["root.pem"].startswith(b"endpoints = lb:1\n"))
        self.out("coordctl init --if-missing n1=b")
        self.assertEqual(self.files(), before)
        self.out("rm cluster.conf")
        self.refused("coordctl init --if-missing n1=a", "ca.key exists")

    def test_add_changes_only_the_list_of_members(self):
        self.refused("coordctl init --add n4=d", "cluster.conf")
        self.out("coordctl init n1=a --host lb")
        edited = "found-before = 2001-01-01T00:00:00Z\r\nMembers: n1=a:4702{}  # ours\r\nlearners = n3=c:4702\r\n"
        (self.folder / "cluster.conf").write_bytes(edited.format("").encode())
        printed = self.out("coordctl -o json init --add n2=b,n3=c,n4=a:4711").splitlines()
        self.assertEqual(json.loads(printed[0]),
                         {"name": "n2", "endpoint": "b:4701", "files": ["cluster.conf", "n2.conf", "n2.pem"]})
        self.assertEqual(self.text("cluster.conf"), edited.format(", n2=b:4702, n4=a:4712"))
        self.assertEqual(self.hosts("n2.pem"), ["n2", "b", "lb"])
        self.out("openssl verify -CAfile n1.pem n2.pem")
        self.refused("coordctl init --add n2=b", "n2.pem exists")
        self.refused("coordctl init --add n3=e", "two members")
        self.refused("coordctl init --add n5=c", "share a port")

    def test_add_takes_every_form_of_a_list_that_coordd_takes(self):
        self.out("coordctl init n1=a")
        for form in ("members = n1=a:4702,\n  n2=b:4702{}\n", "\ufeffmembers = 'n1=a:4702, n2=b:4702{}' ; ours\n",
                     "members = [n1=a:4702, n2=b:4702{}]\nlearners = []\n",
                     "# members = n1=a:4702, n2=b:4702\nmembers = n1=a:4702, n2=b:4702{}\n# n1=a:4702, n2=b:4702",
                     "members:\n - n1=a:4702\n - n2=b:4702{}\nlearners:\n - n5=e:4702\n"):
            (self.folder / "cluster.conf").write_bytes(form.format("").encode())
            self.out("rm -f n[345].*; coordctl init --add n3=fd00::1,n4=d" + ",n5=e" * ("n5" in form))
            self.assertEqual(self.text("cluster.conf"), form.format(", n3=[fd00::1]:4702, n4=d:4702"))
            self.assertIn('members = "n1=a:4702,n2=b:4702,n3=[fd00::1]:4702,n4=d:4702"',
                          self.out("coordd --config n4.conf --check-config"))
        self.out("echo 'members = n1=a:4702,' > cluster.conf")
        self.refused("coordctl init --add n6=f", "cluster.conf:")

    def test_runs_at_the_same_time_lose_no_member(self):
        self.out("for n in 1 2 3; do coordctl init --if-missing n1=a & all+=($!); done\n"
                 "for each in ${all[@]}; do wait $each; done\n"
                 "for n in 2 3 4 5 6; do coordctl init --add n$n=host$n & done; wait")
        self.assertCountEqual(re.findall(r"n(\d)=", self.text("cluster.conf")), "123456")

    def test_content_in_place_of_the_path_is_not_printed(self):
        self.out("coordctl init n1=a")
        refusal = self.shell('COORDCTL_LOGIN="$(cat root.pem)" coordctl whoami').stderr
        self.assertIn("not its content", refusal)
        self.assertNotIn(self.text("root.pem").splitlines()[2], refusal)

    def test_renewal_gives_ten_years_and_keeps_a_members_key_and_the_addresses(self):
        self.out("coordctl init n1=a --host lb; coordctl cert issue . --user pair")
        self.assertEqual([self.days_left(name) for name in ("n1.pem", "root.pem")], [3650, 3650])
        self.out("coordctl cert issue . --renew --member n1 --user root --valid-for 1d")
        before = {"n1.pem": BLOCK.findall(self.text("n1.pem"))[0], "root.pem": "endpoints = a:4701\n"}
        self.assertEqual(self.days_left("root.pem"), 1)
        self.out("COORDCTL_ENDPOINTS=other:1 coordctl cert issue . --renew --member n1 --user root,pair,moved")
        for name, start in before.items():
            self.assertTrue(self.text(name).startswith(start))
            self.assertEqual((self.folder / name).stat().st_mode & 0o777, 0o600)
        self.assertEqual([self.days_left(name) for name in ("n1.pem", "root.pem", "moved.pem", "pair.crt", "ca.crt")],
                         [3650, 3650, 3650, 730, 10950])
        self.assertEqual(self.hosts("n1.pem"), ["n1", "a", "lb"])
        self.out("coordctl cert issue . --renew --user root --endpoints b:1 --valid-for 20000d")
        self.assertEqual(self.text("root.pem").splitlines()[0], "endpoints = b:1")
        self.assertEqual(self.days_left("root.pem"), 10950)

    def test_renewal_gives_a_login_file_a_new_key_and_says_how_to_end_the_old_file(self):
        self.out("coordctl init n1=a; cp root.pem old.pem")
        notes = self.out("coordctl cert issue . --renew --member n1 --user root 2>&1 >/dev/null")
        self.assertNotEqual(*(self.out(f"openssl pkey -pubout -in {name}") for name in ("old.pem", "root.pem")))
        self.assertEqual(re.findall("revoke-logins.*", notes), ["revoke-logins root --keep ./root.pem"])

    def test_renewal_of_a_member_needs_its_file_or_its_hosts(self):
        self.out("coordctl init n1=a,db=db --host lb; rm db.pem")
        self.refused("coordctl cert issue . --renew --user root --member n1,db", "db.pem is missing")
        self.refused("coordctl cert issue . --renew --member n1 --login other.pem", "other.pem is missing")
        self.refused("coordctl cert issue . --renew --member n9 --host lb", "no file of a member n9")
        self.out("coordctl cert issue . --renew --member db=db,lb")
        self.assertEqual(self.hosts("db.pem"), ["db", "lb"])
        self.out("rm root.pem")
        self.refused("coordctl cert issue . --renew --member n2", "n2.crt is missing")

    def test_renewal_keeps_the_modes(self):
        self.out("coordctl init n1=a; coordctl cert issue . --user pair; mv root.pem real; ln -s real root.pem")
        modes = {"n1.pem": 0o400, "root.pem": 0o640, "pair.key": 0o440, "pair.crt": 0o600}
        for name, mode in modes.items():
            (self.folder / name).chmod(mode)
        self.out("coordctl cert issue . --renew --new-key --member n1 --user root,pair")
        self.assertEqual({name: (self.folder / name).stat().st_mode & 0o777 for name in modes}, modes)

    def test_renewal_keeps_owner_and_group_where_it_may_and_opens_the_file_to_no_other_group(self):
        if os.geteuid() != 0:
            skip("needs root")
        self.out(f"cp {BIN}/coordctl .; ./coordctl init n1=a; chown -R 1001:1001 .; chmod 755 ..")
        caller = "setpriv --reuid=1001 --regid=1001 --groups=1002"
        for runner, before, after in (("", "1003:1004", "1003:1004 640"), (caller, "1001:1002", "1001:1002 640"),
                                      (caller, "1003:1002", "1001:1002 640"), (caller, "1001:1004", "1001:1001 600")):
            self.out(f"chown {before} root.pem; chmod 640 root.pem")
            notes = self.out(f"{runner} ./coordctl cert issue . --renew --user root 2>&1")
            self.assertEqual(self.out("stat -c '%u:%g %a' root.pem"), after)
            self.assertEqual(f"belonged to {before}" in notes, not after.startswith(before), notes)

    def test_after_takes_a_time_that_is_years_ahead(self):
        self.out("coordctl init n1=a; coordctl cert issue . --renew --user root --after 2100-01-01T00:00:00.250Z")
        self.assertIn(f"{4102444800251:012X}", self.out("openssl x509 -noout -serial -in root.pem"))
        self.refused("coordctl cert issue . --renew --user root --after soon", "must be a time")

    def test_issue_refuses_the_file_of_another_user_or_cluster(self):
        self.out("coordctl init n1=a; mkdir other; cd other; coordctl init n1=b")
        self.refused("coordctl cert issue . --user root --login root.pem", "root.pem exists")
        self.refused("coordctl cert issue . --renew --user ann --login root.pem", "not to ann")
        self.refused("coordctl cert issue . --renew --user n1", "belongs to a member")
        self.refused("coordctl cert issue other --renew --user root --login root.pem", "another CA")
        self.refused("coordctl cert issue . --user a,b --login a.pem", "one user")
        self.out("rm root.pem")
        self.refused("coordctl cert issue . --user root --login root.pem", "--endpoints")

    def test_endpoints_line_is_found_however_the_file_was_saved(self):
        self.out("coordctl init n1=a")
        blocks, chance = BLOCK.findall(self.text("root.pem")), random.Random(SEED)

        def gap():
            return chance.choice(["", " ", "  ", "\t"])
        for _ in range(60):
            wanted = ",".join(chance.sample(["a:1", "10.0.0.1:4701", "[::1]:2", "endpoints:3"], chance.randint(1, 3)))
            name = "".join(chance.choice([letter, letter.upper()]) for letter in "endpoints")
            quote, note = chance.choice(["", '"', "'"]), chance.choice(["", "# ours"])
            line = f"{gap()}{name}{gap()}{chance.choice('=:')}{gap()}{quote}{wanted}{quote}{gap()}{note}\n"
            parts = [*blocks, line, "# endpoints = old:1\n", "old-endpoints = old:1\n", "endpoints\n", "\n"]
            chance.shuffle(parts)
            parts.insert(chance.randint(parts.index(line) + 1, len(parts)), "endpoints = second:1\n")
            saved = chance.choice(["", "\ufeff"]) + "".join(parts).replace("\n", chance.choice(["\n", "\r\n"]))
            (self.folder / "root.pem").write_bytes(saved.encode().rstrip(chance.choice([b"", b"\r\n"])))
            self.out("coordctl cert issue . --renew --user root")
            self.assertEqual(self.text("root.pem").split("\n")[0], f"endpoints = {wanted}", f"seed {SEED}: {line!r}")


if __name__ == "__main__":
    unittest.main()
