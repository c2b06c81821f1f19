"""Beyond loopback, a client without a credential gets nothing, and those with one still do their work."""

import contextlib
import json
import os
import re
import shutil
import ssl
import subprocess
import time
import unittest

from harness import BIN, ENVIRONMENT, FOUNDING, STEADY, Cluster, Member, eventually, free_port
from stranger import KEY, Probe, Stranger, b64, main_in_private_network, zk

SHUT_OUT = "serves only clients with a certificate: use one, turn access control on (first-admin), or set insecure"
PLAIN = "--tls-mode=off", "--peer-tls-mode=off"
PASSWORD = "the password"
BASIC = {"Authorization": "Basic " + b64(f"root:{PASSWORD}")}


class Site(unittest.TestCase):
    """An operator's folder. The member nN is at 10.9.0.N."""

    def setUp(self):
        self.cluster = self.enterContext(contextlib.closing(Cluster(0)))
        self.folder = self.cluster.directory
        self.enterContext(contextlib.chdir(self.folder))
        self.login = {}  # the variables of ctl()

    def ctl(self, line, code=0, stdin="", **login):
        variables = {f"COORDCTL_{name}": value for name, value in ({"TIMEOUT": "30s"} | (login or self.login)).items()}
        done = subprocess.run([BIN / "coordctl", *line.split()], input=stdin, capture_output=True, text=True,
                              env=ENVIRONMENT | variables)
        if code is None:
            return done.returncode == 0
        if done.returncode != code:
            self.fail(f"{line}: exit code {done.returncode}: {done.stderr}\n{self.logs()}")
        return done.stderr if code else done.stdout

    def logs(self):
        return "\n".join(member.log()[-1500:] for member in self.cluster.members if member.log_file.exists())

    def start(self, number, *flags):
        """With its settings file, if there is one."""
        member = Member(f"n{number}", self.folder, f"10.9.0.{number}")
        if os.path.exists(f"n{number}.conf"):
            member.command = lambda: [BIN / "coordd", "--config", f"n{number}.conf", "--data-dir", member.data]
        member.flags = list(flags)
        self.cluster.members.append(member)
        member.start()
        return member

    def await_health(self):
        try:
            eventually("the cluster is healthy", lambda: self.ctl("--timeout 2s health --strict", None), 60)
        except AssertionError as error:
            self.fail(f"{error}\n{self.logs()}")

    def await_role(self, name, role, other_than=None):
        """Returns the member's id."""
        def find():
            row = re.search(rf"(?m)^{name}\s+(\w+)\s+({role})\s", self.ctl("member list"))
            return row and row[1] != other_than and row[1]
        return eventually(f"{name} is a {role}", find, 60)

    def issue(self, count=1):
        self.ctl("cert init pki")
        self.ctl("cert issue pki --user root --member " + ",".join(f"n{n}=10.9.0.{n}" for n in range(1, count + 1)))
        self.login = {"ENDPOINTS": "10.9.0.1", "TLS_CA": "pki/ca.crt", "TLS_CERT": "pki/root.crt",
                      "TLS_KEY": "pki/root.key"}

    @staticmethod
    def tls(name, pki="pki"):
        return f"--tls-ca={pki}/ca.crt", f"--tls-cert={pki}/{name}.crt", f"--tls-key={pki}/{name}.key"

    @staticmethod
    def context(user=None):
        context = ssl.create_default_context(cafile="pki/ca.crt")
        if user:
            context.load_cert_chain(f"pki/{user}.crt", f"pki/{user}.key")
        return context

    def first_admin(self):
        (self.folder / "password").write_text(PASSWORD)
        return "--first-admin=root", "--first-admin-password-file=password"

    @staticmethod
    def by_password(endpoints="10.9.0.1"):
        return {"ENDPOINTS": endpoints, "USER": "root", "PASSWORD": PASSWORD}

    def assert_serves_no_stranger(self, *addresses, ca=None):
        for address in addresses:
            self.assertEqual(Stranger(address, ca).served(), set(), address)


class FromInit(Site):
    def test_Control_AnInsecureClusterServesEveryQuestion(self):
        self.issue()
        self.start(1, "--insecure", "--tls-mode=optional", *self.tls("n1"))
        self.await_health()
        self.ctl(f"put {KEY} value")
        expected = {("10.9.0.1:4701", tls, name) for tls in (False, True) for name in Stranger("").questions}
        with Probe(["10.9.0.1:4701"], "pki/ca.crt") as probe:
            with contextlib.suppress(AssertionError):
                eventually("all are served", lambda: probe.served == expected, 60)
        self.assertEqual(probe.served, expected)

    def test_Stranger_GetsNothing_FromTheFirstPacketOn(self):
        self.ctl("init n1=10.9.0.1,n2=10.9.0.2,n3=10.9.0.3")
        self.login = {"LOGIN": "root.pem"}
        addresses = [f"10.9.0.{number}:{port}" for number in (1, 2, 3, 4) for port in (4701, 4702, 4703)]
        probe = self.enterContext(Probe(addresses, "ca.crt"))

        def start(number):
            return self.start(number, f"--listen-metrics=10.9.0.{number}:4703")

        def check(phase):
            self.await_health()
            self.assertEqual(self.ctl(f"get {KEY}").strip(), "value", phase)
            self.assertNotIn("intruder", self.ctl("user list"), phase)
            self.assertEqual(probe.served, set(), phase)

        members = [start(number) for number in (1, 2, 3)]
        self.ctl(f"put {KEY} value")
        self.ctl("snapshot save on.backup")
        self.ctl("auth disable --yes")  # leaves a stretch of the log in which it is off
        self.ctl("snapshot save off.backup")
        check("the first start")
        self.ctl("auth enable")

        self.ctl("init --add n4=10.9.0.4")
        members.append(start(4))
        joined = self.await_role("n4", "voter|leader")
        members[3].stop()
        members[3].start(*members[3].flags, "--rebuild")
        self.await_role("n4", "voter|leader", joined)
        check("a join and a rebuild")
        probe.await_round()

        listed = (self.folder / "cluster.conf").read_text()
        for backup, text in [("on", listed), ("off", listed), ("off", re.sub("(?m)^first-admin.*", "", listed))]:
            for member in members:
                member.kill()
                shutil.rmtree(member.data)
            (self.folder / "cluster.conf").write_text(f"restore-from = {backup}.backup\n{text}")
            for member in members:
                member.start()
            check(f"a restore with access control {backup}")
        probe.await_round()
        check("the end")


class WhileOff(Site):
    def test_EveryPortBeyondLoopback_ServesOnlyCertificates(self):
        self.issue()
        member = self.start(1, *self.tls("n1"), "--tls-mode=optional", "--listen-etcd=0.0.0.0:2379",
                            "--listen-zookeeper=10.9.0.1:2181", "--listen-plain=10.9.0.1:4704,127.0.0.1:4705")
        self.await_health()
        self.ctl("user add root --role admin --password-stdin", stdin=PASSWORD)
        self.ctl(f"put {KEY} value")
        with zk.Client("10.9.0.1:2181", tls=self.context("root")) as client:
            client.ok(zk.create(f"/{KEY}"))
        self.assert_serves_no_stranger("10.9.0.1:4701", "10.9.0.1:4704", "127.0.0.1:2379")
        self.assert_serves_no_stranger("10.9.0.1:4701", ca="pki/ca.crt")
        self.assertRaises(ConnectionError, zk.Client, "10.9.0.1:2181")
        local = Stranger("127.0.0.1:4705")
        self.assertEqual(local.served(), set(local.questions))

        for target, name in ("/v1/login", "user"), ("/v3/auth/authenticate", "name"):
            self.assertFalse(member.request("POST", target, {name: "root", "password": PASSWORD}).json().get("token"))
        for method, target, body in [("GET", "/metrics", None), ("GET", "/v1/members", None),
                                     ("PUT", "/v1/kv/k", "v"), ("POST", "/v3/kv/put", {"key": b64("k")})]:
            refused = member.request(method, target, body, BASIC if "/v1/" in target else {})
            self.assertEqual((refused.status, SHUT_OUT in refused.body.decode()), (403, True), target)
        self.assertIn(SHUT_OUT, self.ctl("get k", 8, **self.by_password()))
        self.assertIn(SHUT_OUT, zk.word(member.address, "mntr"))
        self.assertEqual(zk.word(member.address, "ruok"), "imok")
        self.ctl("health", **self.by_password())
        for target, status in {"/livez": 200, "/version": 200, "/health": 503, "/readyz": 503}.items():
            self.assertEqual(member.request("GET", target).status, status, target)
        self.assertIn(SHUT_OUT, member.request("GET", "/readyz").body.decode())
        member.expect_log("clients are shut out")
        self.assertEqual(member.log().count("clients are shut out"), 1)

        self.ctl("auth enable")
        self.assertEqual(member.request("GET", "/readyz").status, 200)
        self.assertEqual(self.ctl(f"get {KEY}", **self.by_password()).strip(), "value")

    def test_RequiredCertificates_MakeItReady_AndListenPlainStillRefusesStrangers(self):
        self.issue()
        member = self.start(1, *self.tls("n1"), "--tls-client-certs=required", "--listen-plain=10.9.0.1:4704")
        self.await_health()
        member.tls = self.context("root")
        self.assertEqual(member.served("GET", "/readyz").status, 200)
        self.assert_serves_no_stranger("10.9.0.1:4704")
        self.assertNotIn("shut out", member.log())

    def test_Disabling_IsRefusedWithoutACertificate_AndEndsWhatWasOpenWithoutOne(self):
        self.issue()
        member = self.start(1, *self.tls("n1"), "--tls-mode=optional", *self.first_admin())
        self.ctl(f"put {KEY} before")
        self.assertIn("would shut this client out", self.ctl("auth disable --yes", 8, **self.by_password()))
        token = member.served("POST", "/v1/login", {"user": "root", "password": PASSWORD}).json()["token"]
        bearer = {"Authorization": f"Bearer {token}"}
        self.assertIn(b"would shut this client out", member.request("POST", "/v3/auth/disable", {}, bearer).body)
        idle, watching, of_etcd = (self.enterContext(contextlib.closing(member.connect())) for _ in range(3))

        def read():
            idle.request("GET", f"/v1/kv/{KEY}?consistency=local", headers=bearer)
            return (response := idle.getresponse()).status, response.read()
        self.assertEqual(read(), (200, b"before"))
        events = member.stream(watching, f"/v1/kv/{KEY}", bearer)
        of_etcd.request("POST", "/v3/watch", json.dumps({"create_request": {"key": b64(KEY)}}), bearer)
        etcd_events = of_etcd.getresponse()
        self.assertIn(b'"created":true', etcd_events.readline())
        tree = self.enterContext(zk.Client(member.address))
        tree.ok(zk.auth(f"root:{PASSWORD}"))
        tree.ok(zk.add_watch("/", recursive=True))
        certified = self.enterContext(zk.Client(member.address, tls=self.context("root")))

        self.ctl("auth disable --yes")
        self.ctl(f"put {KEY} after")
        certified.ok(zk.create("/after"))
        self.assertEqual(read()[0], 403)
        rest = events.read().decode()
        self.assertEqual((SHUT_OUT in rest, "after" in rest), (True, False), rest)
        self.assertIn(SHUT_OUT, etcd_events.readline().decode())
        self.assertRaises(ConnectionError, tree.receive)
        member.stop()
        member.start()  # first-admin does nothing now
        member.expect_log("clients are shut out")
        self.assert_serves_no_stranger(member.address)

    def test_MemberThatMayBeBehind_SendsPasswordsElsewhere(self):
        self.login = self.by_password()
        self.start(1, *PLAIN, *self.first_admin())
        self.ctl(f"put {KEY} value")
        self.assertNotIn("shut out", self.cluster.members[0].log())
        waiting = self.start(2, *PLAIN, "--initial-cluster=n2=10.9.0.2:4702,n3=10.9.0.3:4702")
        eventually("it listens", lambda: waiting.request("GET", "/livez").status == 200)
        for headers in BASIC, {}:
            self.assertEqual(waiting.request("GET", f"/v1/kv/{KEY}?consistency=local", None, headers).status, 503)
        self.assertEqual(waiting.request("POST", "/v1/login", {"user": "root", "password": PASSWORD}).status, 503)

    def test_Join_NeedsACertificateOrInsecure(self):
        self.start(1, *PLAIN).expect_log("clients are shut out")
        self.start(2, *PLAIN, "--join=10.9.0.1:4701").expect_log(SHUT_OUT)


class Procedures(Site):
    def write_cluster_file(self, voters, learners=()):
        lines = [f"{kind} = " + ", ".join(f"n{n}=10.9.0.{n}:4702" for n in numbers) + "\n"
                 for kind, numbers in (("learners", learners), ("members", voters)) if numbers]
        (self.folder / "draft").write_text(FOUNDING + "".join(lines))
        os.replace("draft", "cluster.conf")

    def test_TlsFirst_AndAccessControlByHand(self):
        self.issue(3)
        self.write_cluster_file([1, 2, 3])
        for n in 1, 2, 3:
            (self.folder / f"n{n}.conf").write_text(
                f"name = n{n}\ncluster-file = cluster.conf\nlisten-client = 10.9.0.{n}:4701\ntls-ca = pki/ca.crt\n"
                f"tls-cert = pki/n{n}.crt\ntls-key = pki/n{n}.key\n")
            self.start(n)
        self.login["ENDPOINTS"] = "10.9.0.1:4701,10.9.0.2:4701,10.9.0.3:4701"
        self.await_health()
        self.assert_serves_no_stranger("10.9.0.2:4701", ca="pki/ca.crt")
        for line in ("user add root --role admin --no-password", "auth enable", "role add billing",
                     "role allow billing read,write,lock billing/"):
            self.ctl(line)
        self.ctl("user add billing --role billing --password-stdin", stdin=PASSWORD)
        (self.folder / "billing.password").write_text(PASSWORD)
        self.ctl("--user billing --password-file billing.password put billing/mode blue")
        self.assertIn("lacks the read right", self.ctl("--user billing --password-file billing.password get p/m", 8))
        self.assertIn("not logged in", self.ctl("get billing/mode", 8, ENDPOINTS="10.9.0.1", TLS_CA="pki/ca.crt"))

    def test_LostPassword_IsSetWithATemporaryCa(self):
        self.login = self.by_password()
        member = self.start(1, *PLAIN, *self.first_admin())
        self.ctl(f"put {KEY} value")
        self.ctl("cert init rescue")
        self.ctl("cert issue rescue --member n1=10.9.0.1 --user root")
        member.stop()
        member.start(*self.tls("n1", "rescue"), "--tls-mode=optional", "--peer-tls-mode=off")
        self.ctl(" ".join(self.tls("root", "rescue")) + " --stay user passwd root --password-stdin", stdin="a new one",
                 ENDPOINTS=member.address)
        member.stop()
        member.start()
        self.login["PASSWORD"] = "a new one"
        self.assertEqual(self.ctl(f"get {KEY}").strip(), "value")

    def test_WithPasswords_ALearnerJoinsAndIsRebuilt(self):
        self.login = self.by_password()
        self.write_cluster_file([1])
        self.start(1, *PLAIN, *self.first_admin(), "--cluster-file=cluster.conf")
        self.ctl(f"put {KEY} value")
        self.write_cluster_file([1], learners=[2])
        learner, old = self.start(2, *PLAIN, "--cluster-file=cluster.conf"), None
        for rebuilds in True, False:
            # From its first moment on, and without first-admin of its own.
            found = self.ctl(f"--stay get --stale {KEY}", **self.by_password(learner.address))
            self.assertEqual(found.strip(), "value")
            old = self.await_role("n2", "learner", old)
            self.assert_serves_no_stranger(learner.address)
            if rebuilds:
                learner.stop()
                learner.start(*learner.flags, "--rebuild")

    def test_WithCertificates_JoinAndRebuildWork_WithAccessControlOffAndOn(self):
        self.issue(3)
        self.start(1, *self.tls("n1"), *STEADY)
        self.ctl(f"put {KEY} value")
        for number in 2, 3:
            member = self.start(number, *self.tls(f"n{number}"), *STEADY, "--join=10.9.0.1:4701")
            member.expect_log("waits to be added")
            self.ctl(f"member add {member.name} --peer {member.peer_address} --learner")
            old = self.await_role(member.name, "learner")
            self.ctl(f"user add {member.name} --role admin --no-password")
            member.stop()
            member.start(*member.flags, "--rebuild")
            member.expect_log("rebuild complete")
            self.await_role(member.name, "learner|voter", old)
            self.assertEqual(self.ctl(f"--endpoints {member.address} --stay get --stale {KEY}").strip(), "value")
            self.assert_serves_no_stranger(member.address, ca="pki/ca.crt")
            self.ctl("user add root --role admin --no-password --ensure")
            self.ctl("auth enable")


class CatchingUp(unittest.TestCase):
    """On loopback, where only the first barrier keeps a member from serving a state without access control."""

    def setUp(self):
        self.cluster = self.enterContext(Cluster(1, STEADY))
        (self.first,) = self.cluster.members
        self.cluster.coordctl("put", KEY, "value")
        self.new = Member("n2", self.cluster.directory)
        self.addCleanup(self.new.kill)
        self.new.start(*STEADY, "--join", self.first.address)
        self.new.expect_log("waits to be added")

    def add(self, *flags):
        self.cluster.coordctl(*flags, "--timeout", "30s", "member", "add", "n2", "--peer", self.new.peer_address,
                              "--learner")
        own_record = f'"{self.new.address}"'.encode()
        login = BASIC if flags else {}  # a password would start a barrier
        eventually("it has caught up", lambda: own_record in self.new.request("GET", "/v1/members", None, login).body)

    def restart_alone(self, before=lambda: None):
        self.new.stop()
        self.first.stop()
        before()
        self.new.start(*STEADY, "--join", self.first.address)
        eventually("it listens", lambda: not self.new.running() or self.new.request("GET", "/livez").status == 200)
        self.assertTrue(self.new.running(), self.new.log())

    def stale_answers(self):
        return [self.new.request("GET", target).status
                for target in (f"/v1/kv/{KEY}?consistency=local", "/v1/snapshot?local&timeout=3s")]

    def test_RestoredMember_ServesStaleReads_BeforeTheOthersStart(self):
        members = f"{self.cluster.member_list},n3=127.0.0.1:{free_port()}"
        backup = str(self.cluster.directory / "backup")
        self.cluster.coordctl("snapshot", "save", backup)
        self.first.stop()
        shutil.rmtree(self.first.data)
        self.cluster.coordctl("snapshot", "restore", backup, "--data-dir", str(self.first.data), "--name", "n1",
                              "--initial-cluster", members)
        self.first.start("--initial-cluster", members)
        eventually("it serves", lambda: self.first.request("GET", f"/v1/kv/{KEY}?consistency=local").body == b"value")

    def test_Member_ThatRestartsHalfway_ServesNothing(self):
        halfway = self.cluster.directory / "halfway"
        self.first.stop()  # often before its own record, so that the state resembles a restored one
        shutil.copytree(self.first.data / "state", halfway)
        self.cluster.start()
        self.cluster.coordctl("user", "add", "root", "--role", "admin", "--password-stdin", stdin=PASSWORD)
        self.cluster.coordctl("auth", "enable")
        (self.cluster.directory / "password").write_text(PASSWORD)
        self.add("--user", "root", "--password-file", str(self.cluster.directory / "password"))
        self.restart_alone(lambda: shutil.copytree(halfway, self.new.data / "state", dirs_exist_ok=True))
        self.assertEqual(self.stale_answers(), [503, 503])
        questions = Stranger(self.new.address, seconds=2).raw
        asked = {name: questions[name] for name in ("json key", "grpc key", "http watch", "zookeeper node")}
        self.assertEqual(Stranger("").served(asked), set())
        self.assertEqual(self.new.request("GET", "/v1/status").status, 200)
        self.first.start()
        eventually("it has caught up", lambda: self.stale_answers() == [401, 401])

    def test_Member_OfAnOpenCluster_ServesStaleReadsWithoutAQuorum_ThoughItWasNeverAsked(self):
        self.add()
        time.sleep(3)  # for its own barrier, which a request to check on it would replace
        self.first.kill()
        self.assertEqual(self.stale_answers(), [200, 200])
        self.restart_alone()
        self.assertEqual(self.stale_answers(), [200, 200])

    def test_Founder_ServesStaleReadsWithoutAQuorum_ThoughItWasNeverAsked(self):
        cluster = self.enterContext(contextlib.closing(Cluster(3, STEADY)))
        for member in cluster.members:
            member.start()
        for member in cluster.members:
            member.expect_log(" leads")
        time.sleep(5)  # for its own barrier, which a request to check on it would replace
        follower = next(member for member in cluster.members if not re.search(r"this member \w+ leads", member.log()))
        for member in cluster.members:
            if member is not follower:
                member.kill()
        self.assertEqual(follower.request("GET", f"/v1/kv/{KEY}?consistency=local").status, 404)


if __name__ == "__main__":
    main_in_private_network()
