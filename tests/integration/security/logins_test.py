"""Listing and revoking login files, and what that does to their connections."""

import hashlib
import json
import re
import resource
import shutil
import ssl
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

from credentials import Authority
from harness import eventually, free_port, skip, slow, timing
from login_files import PROTOCOLS, Credential, Secured, writes_a_node, zk


class Revocations(Secured):
    def fingerprint(self, file):
        pem = re.search(f"{ssl.PEM_HEADER}.*?{ssl.PEM_FOOTER}", (self.folder / file).read_text(), re.DOTALL)[0]
        return hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem)).hexdigest()[:32]

    def expect(self, **files):
        self.assertEqual({name: Credential(self, f"{name}.pem").reads_by_http() for name in files}, files)

    def test_Revocation_EndsAllOtherFiles_AndTheirConnections(self):
        self.start(3)
        leaked = self.copy("billing.pem")
        self.ctl("cert issue . --renew --user billing")
        self.ctl("cert issue . --user billing --login newer.pem")
        good = Credential(self, "billing.pem")
        links = [(each, each.link(member)) for member in self.cluster.members for each in (leaked, good)]
        self.assertEqual({each.get(link) for each, link in links}, {200})
        listed = self.logins()["logins"]
        self.assertEqual([(each["fingerprint"], each["connections"], each["hosts"]) for each in listed],
                         [(self.fingerprint(file), 3, ["127.0.0.1"]) for file in ("leaked.pem", "billing.pem")])
        self.assertIn("belongs to", self.ctl("user revoke-logins billing --keep root.pem", 2))
        self.shell("coordctl cert init other; coordctl cert issue other --user billing")
        self.assertIn("another CA", self.ctl("user revoke-logins billing --keep other/billing.crt", 2))
        self.ctl("user revoke-logins billing --keep billing.pem")
        eventually("the connections close", lambda: len(self.logins()["logins"]) == 1)
        self.assertEqual([each.get(link) for each, link in links], [None, 200] * 3)
        self.assertTrue(self.logins()["logins"][0]["kept"])
        self.assertRegex(self.ctl("--login newer.pem get k", 8), r"issued at 2\S+, and .* revoked at 2")
        self.assertIn("already revoked", self.ctl("user revoke-logins billing --keep leaked.pem", 1))
        self.ctl("cert issue . --user billing --login later.pem")
        self.expect(leaked=False, newer=False, billing=True, later=True)
        eventually("the audit log names both files", lambda: {
            (each["certificate"], each["outcome"]) for each in self.audit() if "certificate" in each} >= {
                (self.fingerprint("leaked.pem"), "unauthenticated"), (self.fingerprint("billing.pem"), "ok")})
        self.ctl("user restore-logins billing")
        self.expect(leaked=True)

    def test_UnusedConnection_ClosesInsteadOfBeingRefused(self):
        self.start()
        stale = Credential(self, "billing.pem")
        self.assertEqual(stale.get(unused := stale.link(), "/livez"), 200)
        self.ctl("user revoke-logins billing")
        self.assertEqual([stale.get(unused), stale.get(stale.link())], [None, 401])

    @timing
    def test_FleetsConnections_CloseInManyTurns_AndAWatchGetsNeitherEventNorRefusal(self):
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        self.start()
        stale, revoked, closed = Credential(self, "billing.pem"), threading.Event(), threading.Event()
        links = []

        def connect(_):
            links.append(link := stale.link())
            return stale.get(link)
        with ThreadPoolExecutor(8) as pool:
            self.assertEqual(set(pool.map(connect, range(3000))), {200})
        links[-1].request("GET", "/v1/kv/busy", headers={"Accept": "text/event-stream"})
        self.assertEqual((watch := links[-1].getresponse()).status, 200)

        def long_turns():
            metrics = self.member.served("GET", "/metrics").body.decode()
            count, short = (int(re.search(rf"(?m)^coord_event_loop_turn_duration_seconds_{each} (\d+)", metrics)[1])
                            for each in ("count", 'bucket{le="0.05"}'))
            return count - short

        def write():
            while not closed.is_set():
                self.member.served("PUT", "/v1/kv/busy", b"afterwards" if revoked.is_set() else b"before")
        before, writer = long_turns(), threading.Thread(target=write)
        writer.start()
        self.addCleanup(writer.join)
        self.addCleanup(closed.set)
        while b'"before"' not in (line := watch.fp.readline()):
            self.assertTrue(line)
        self.ctl("user revoke-logins billing")
        revoked.set()
        eventually("the connections close", lambda: not self.logins()["logins"])
        self.assertEqual(long_turns(), before)
        self.assertNotRegex(b"".join(iter(watch.fp.readline, b"")), b"unauthenticated|afterwards")

    def audit(self):
        return map(json.loads, (self.member.data / "audit.log").read_text().splitlines())

    def test_RemovedUsersFiles_StayRevoked_ButAFailedAdditionRevokesNone(self):
        self.start()
        self.ctl("user remove billing")
        self.assertNotIn("--no-password", self.ctl("--login billing.pem get k", 8))
        self.ctl("user add billing --role billing --login new.pem")
        self.expect(billing=False, new=True)
        self.shell("coordctl auth export > rights.yaml; coordctl user remove billing")
        self.assertIn("restore-logins billing", self.ctl("auth apply rights.yaml"))
        self.ctl("user remove billing")
        self.assertIn("restore-logins billing", self.ctl("user add billing --role billing --no-password"))
        self.expect(new=False)

        self.ctl("user bind billing a:taken")
        self.ctl("cert issue . --user early --login early.pem")
        self.ctl("user add early --identity a:taken", 1)
        self.ctl("user add early --role billing --no-password")
        self.ctl("user add n1 --role billing --no-password")
        self.assertIn("old login files", self.ctl("user remove n1"))
        self.ctl("user add n1 --role billing --no-password")
        self.expect(early=True, n1=True)
        self.ctl("user remove n1")
        self.assertIn("--removed", self.ctl("user revoke-logins n1", 3))
        self.ctl("user revoke-logins n1 --removed")
        self.ctl("user add n1 --role billing --no-password")
        self.expect(n1=False)

    def test_RevokedSubject_PassesNoAclOfZooKeeper_UnderAnotherLogin(self):
        self.start()
        self.shell("echo a long password | coordctl user add web --role billing --password-stdin")
        Credential(self, "billing.pem").tree().ok(zk.create("/own", acl=[zk.Acl(zk.ALL, "x509", "CN=billing")]))
        both = Credential(self, "billing.pem", "web", "a long password")
        (before := both.tree()).ok(zk.get_data("/own"))
        for change in "revoke-logins", "remove":
            self.ctl(f"user {change} billing")
            self.assertEqual(both.tree().call(zk.get_data("/own")).error, zk.NO_AUTH)
            eventually("the earlier connection closes", lambda: not writes_a_node(lambda: before))

    def test_Administrator_KeepsTheOwnFile_AndGetsTheResponseToTheOwnRemoval(self):
        self.start()
        self.assertIn("own login", self.ctl("user revoke-logins root", 1))
        self.ctl("user add second --role admin --login second.pem")
        self.assertIn("removed user second", self.ctl("--login second.pem user remove second"))
        self.assertIn("admin right", self.ctl("--login billing.pem user logins billing", 8))
        self.ctl("user logins nobody", 3)

    def test_Command_NamesWhatStillWorks(self):
        self.start()
        lease = self.ctl("--login billing.pem lease grant 300d").split()[0]
        self.ctl("user bind billing a:thief")
        said = self.ctl("user revoke-logins billing")
        self.assertIn(f"lease revoke {lease}", said)
        self.assertIn("user unbind billing a:thief", said)
        self.ctl("cert issue . --renew --user billing --after 2200-01-01T00:00:00Z")
        ahead = Credential(self, "billing.pem")
        self.assertEqual(ahead.get(ahead.link()), 200)
        self.assertIn("still logs in", self.ctl("user revoke-logins billing", 1))
        self.ctl("auth disable --yes")
        self.assertIn("every file still works", self.ctl("user revoke-logins billing --keep billing.pem"))

    def test_OtherCasCertificate_CountsByItsStart_AndAnIdentityIsNotRevoked(self):
        self.start()
        other = Authority(self.folder / "other")
        other.issue(self.folder / "named.pem", common_name="billing")
        other.issue(self.folder / "bound.pem", "URI:a:pod", common_name="billing")
        self.shell("cat other/crt >> n1.pem; coordctl user bind billing a:pod")
        eventually("the member trusts that CA", Credential(self, "named.pem").reads_by_http)
        self.ctl("user revoke-logins billing")
        self.expect(named=False, bound=True)

    def test_Revocation_OutlastsARestart_AndARestoreOfALaterBackup(self):
        self.outlast_a_restore(lambda: self.ctl("snapshot save later.backup"))

    @slow
    def test_Revocation_OutlastsARestoreOfEtcdsSnapshot(self):
        if not shutil.which("etcdctl"):
            skip("etcdctl is not installed")
        self.outlast_a_restore(lambda: Credential(self, "root.pem").run("etcdctl", "snapshot", "save", "later.backup"))

    def outlast_a_restore(self, save):
        self.start()
        self.ctl("user add former --role billing --login former.pem")
        self.ctl("user remove former")
        self.ctl("user revoke-logins billing")
        save()
        self.member.kill()
        self.cluster.start()
        self.expect(billing=False, root=True)
        self.member.kill()
        shutil.rmtree(self.member.data)
        self.ctl(f"snapshot restore later.backup --data-dir n1 --name n1 --initial-cluster {self.cluster.member_list}")
        self.cluster.start()
        self.ctl("user add former --role billing --no-password")
        self.expect(billing=False, former=False, root=True)

    def test_Metric_HasTheFirstExpiryOfAConnectedFile_ThatNoMachineRenews(self):
        self.start()

        def days_left():
            metrics = self.member.served("GET", "/metrics").body.decode()
            seconds = float(re.search(r"(?m)^coord_login_expiry_timestamp_seconds (\S+)", metrics)[1])
            return round((seconds - time.time()) / 86400)
        links = []
        for lifetime in "20d", "1d":
            self.ctl(f"cert issue . --renew --user billing --valid-for {lifetime}")
            links.append((credential := Credential(self, "billing.pem")).link())
            self.assertEqual((credential.get(links[-1]), days_left()), (200, 20))
        links[0].close()
        eventually("only root's file counts", lambda: days_left() > 3000)

    def test_NewLoginFile_HasTheCurrentMembers_UnlessTheCallersLineHasNone(self):
        self.start(3)
        self.cluster.await_discoverable()
        members = sorted(member.address for member in self.cluster.members)
        balancer = f"localhost:{self.member.port}"
        for user, line, expected in [("a", f"{members[1]},127.0.0.1:{free_port()}", ",".join(members)),
                                     ("b", balancer, balancer)]:
            self.shell(f"sed -i '1s/.*/endpoints = {line}/' root.pem; coordctl user add {user} --login {user}.pem",
                       COORDCTL_ENDPOINTS=self.cluster.endpoints)
            self.assertEqual((self.folder / f"{user}.pem").read_text().splitlines()[0], f"endpoints = {expected}")

    @slow
    def test_Revocation_ReachesAMemberByASnapshot(self):
        self.start(3, "--log-bytes-kept", "1MiB")
        behind = self.cluster.follower()
        behind.kill()
        self.ctl("user revoke-logins billing")
        self.shell("head -c 700000 /dev/urandom | base64 -w0 > value\n"
                   "for n in $(seq 150); do coordctl put large --file value; done")
        self.cluster.start()
        behind.expect_log("installed the leader's snapshot")
        revoked = Credential(self, "billing.pem")
        self.assertEqual(eventually("it decides", lambda: {revoked.get(revoked.link(behind))} - {503}), {401})

    @slow
    def test_RefusedCertificate_KeepsItsConnectionFor5To10Seconds_UnlessItLogsInOtherwise(self):
        port = f"127.0.0.1:{free_port()}"
        self.start(1, "--listen-zookeeper", port, "--zookeeper-default-user", "guest")
        self.ctl("user add guest --role billing --no-password")
        self.shell("echo a long password | coordctl user add web --role billing --password-stdin")
        self.ctl("user revoke-logins billing")
        stale, web = Credential(self, "billing.pem"), Credential(self, "billing.pem", "web", "a long password")
        refused, with_password = stale.link(), stale.link()
        self.ctl("cert issue . --user nobody --login nobody.pem")
        guest = self.enterContext(zk.Client(port, 40_000, tls=self.context("nobody.pem")))
        self.assertFalse(writes_a_node(lambda: self.enterContext(zk.Client(port, tls=self.context("billing.pem")))))
        began = time.monotonic()
        self.assertEqual([stale.get(with_password), web.get(with_password), stale.get(refused)], [401, 200, 401])
        eventually("the connection closes", lambda: time.sleep(0.2) or stale.get(refused) is None)
        self.assertTrue(5 <= time.monotonic() - began <= 12)
        time.sleep(5)  # beyond the latest time for the others
        self.assertEqual([web.get(with_password), stale.get(stale.link(), "/readyz")], [200, 200])
        self.assertTrue(writes_a_node(lambda: guest))

    @slow
    def test_Reconnect_FailsNoRequest_AndShowsTheNewFile(self):
        self.start(3)
        user, statuses, done = Credential(self, "billing.pem"), [], threading.Event()
        idle = [link for _ in range(10) if user.get(link := user.link()) == 200]
        tree = user.tree()
        self.assertEqual((len(idle), writes_a_node(lambda: tree)), (10, True))
        holder = user.spawn("coordctl", "lock", "held", "--", "sh", "-c", "echo held; sleep 600")
        holder.stdout.readline()

        def read():
            while not done.is_set():
                link = user.link()
                while link.sock is not None and not done.is_set():
                    statuses.append(user.get(link))
        (reader := threading.Thread(target=read)).start()
        self.addCleanup(reader.join)
        self.addCleanup(done.set)
        eventually("the reader runs", lambda: statuses)
        self.ctl("cert issue . --renew --user billing")
        after = self.logins("billing --reconnect")
        self.assertGreater(after["not_back"], 5)  # the holder may have opened spare connections meanwhile
        shown = [each["fingerprint"] for each in after["logins"]]
        self.assertEqual((shown, set(statuses), holder.poll()), ([self.fingerprint("billing.pem")], {200}, None))
        self.assertEqual((set(map(user.get, idle)), writes_a_node(lambda: tree)), ({None}, False))

    @slow
    def test_RevokedFile_IsRefusedInAllProtocols_AlsoOnOpenConnections(self):
        if not shutil.which("etcdctl"):
            skip("etcdctl is not installed")
        self.start()
        leaked = Credential(self, "billing.pem")
        self.assertEqual(leaked.works(), PROTOCOLS)
        assert_ended = leaked.open_all()
        self.ctl("user revoke-logins billing")
        assert_ended()
        self.assertEqual(leaked.works(), set())


if __name__ == "__main__":
    unittest.main()
