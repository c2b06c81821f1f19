"""Logins by a certificate's URI name and by signed tokens, and how logins end with their credentials."""

import base64
import http.client
import json
import os
import shutil
import ssl
import subprocess
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

from credentials import AUDIENCE, ISSUER, Authority, Signer, replace
from harness import BIN, ENVIRONMENT, ROOT, STEADY, Cluster, eventually, free_port, skip

sys.path.append(str(ROOT / "tests/zookeeper"))
import raw_client as zk  # noqa: E402

URI, SUBJECT, OTHER_ISSUER = "spiffe://example.org/app", f"{ISSUER}#app", "https://other.example"
LIFE, TTL = 15, 10  # seconds, of a short credential and of a holder's session

# Each holds the lock that its argument names until app/end is written, and then makes a guarded write.
SHELL_HOLDER = """until said=$("$0" get app/end 2>&1); do [ $? = 3 ] || { echo "$said" >&2; exit 1; }; sleep 1; done
"$0" put "$1" 1 --guard lock"""
PYTHON_HOLDER = f"""import coord, sys
with coord.Client() as client, client.watch("app/end") as watch, client.lock(sys.argv[1], ttl={TTL}) as lock:
    next(watch)
    client.put(sys.argv[1], "1", guard=lock)
"""
GO_HOLDER = """package main
import ("context"; "coord.example/coord.git/client/go"; "os"; "time")
func must[T any](value T, err error) T { if err != nil { panic(err) }; return value }
func main() {
    ctx, client := context.Background(), must(coord.New(coord.Config{}))
    watch := must(client.Watch(ctx, coord.Key("app/end")))
    lock := must(client.Lock(ctx, os.Args[1], coord.TTL(%d*time.Second)))
    must(watch.Next())
    must(client.Put(ctx, os.Args[1], nil, coord.Guard(lock)))
}
""" % TTL


def basic(password, user="app"):
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


def put(link, headers=None):
    """The status of a write on this very connection; None once it is closed."""
    try:
        link.request("PUT", "/v1/kv/app/k?timeout=25s", "1", headers or {})
        response = link.getresponse()
        response.read()
        return response.status
    except (OSError, http.client.HTTPException):
        return None


def is_closed(client):
    try:
        client.call(zk.PING)
        return False
    except OSError:
        return True


class Platform(unittest.TestCase):
    """The user app has the identities URI and SUBJECT. Workloads have an intermediate of a CA of their own."""

    def start(self, size=1, *flags, timing=STEADY):
        self.cluster = Cluster(size, [*timing, "--first-admin", "root", *flags])
        self.addCleanup(self.cluster.close)
        self.member, self.folder = self.cluster.members[0], self.cluster.directory
        folder = self.folder
        self.own, self.root = Authority(folder / "own"), Authority(folder / "platform")
        self.platform = Authority(folder / "intermediate", self.root)
        self.ca = replace(folder / "ca", self.own.pem + self.root.pem)
        self.signer, self.rsa, self.other = Signer(folder / "ec"), Signer(folder / "rsa", "RS256"), Signer(folder / "x")
        self.publish(self.signer, self.rsa)
        (folder / "other").write_text(json.dumps({"keys": [self.other.public]}, indent=1), "utf-8-sig", newline="\r\n")
        self.issue_own(self.own)
        for member in self.cluster.members:
            member.flags += [*self.files(folder / f"{member.name}.pem"), "--jwt-audience", AUDIENCE,
                             "--jwt-issuers", f"{ISSUER}={folder}/keys, {OTHER_ISSUER} = {folder}/other"]
            member.tls = self.context()
        self.cluster.ctl_flags = self.files(folder / "root.pem")
        self.cluster.health = ["health"]
        self.cluster.start()
        self.ctl("role add app")
        self.ctl("role allow app read,write,lock --all")
        self.ctl(f"user add app --role app --identity {URI} --identity {SUBJECT}")

    def issue_own(self, authority):
        authority.issue(self.folder / "root.pem", common_name="root")
        for member in self.cluster.members:
            authority.issue(self.folder / f"{member.name}.pem", "IP:127.0.0.1", common_name=member.name)

    def publish(self, *signers):
        return replace(self.folder / "keys", json.dumps({"keys": [signer.public for signer in signers]}))

    def ctl(self, line, code=0, stdin=""):
        done = self.cluster.coordctl("--timeout", "30s", *line.split(), check=False, stdin=stdin)
        self.assertEqual(done.returncode, code, f"{line}: {done.stderr}")
        return done.stdout + done.stderr

    def files(self, pem):
        return ["--tls-ca", str(self.ca), "--tls-cert", str(pem), "--tls-key", str(pem)]

    def context(self, pem=None):
        context = ssl.create_default_context(cafile=self.ca)
        if pem:
            context.load_cert_chain(pem)
        return context

    def link(self, pem=None):
        link = http.client.HTTPSConnection(self.member.address, timeout=60, context=self.context(pem))
        self.addCleanup(link.close)
        link.connect()
        link.auto_open = 0
        return link

    def pod(self, *uris, name="pod", **options):
        return self.platform.issue(self.folder / f"{name}.pem", *(f"URI:{uri}" for uri in uris), **options)

    def environment(self, file):
        """For Coord's clients, with a certificate or a token."""
        values = {"TLS_CERT": file, "TLS_KEY": file} if file.suffix else {"USER": "app", "PASSWORD_FILE": file}
        values.update(TLS_CA=self.ca, ENDPOINTS=self.cluster.endpoints, TIMEOUT="20s")
        return {**ENVIRONMENT, **{f"COORDCTL_{name}": str(value) for name, value in values.items()},
                "PYTHONPATH": str(ROOT / "client/python")}

    def run_as(self, file, *words, stdin=""):
        done = subprocess.run([BIN / "coordctl", *words], env=self.environment(file), capture_output=True, text=True,
                              input=stdin)
        return done.stderr if done.returncode else done.stdout.strip()

    def spawn(self, file, *command):
        process = self.enterContext(subprocess.Popen(command, env=self.environment(file), stdout=subprocess.DEVNULL))
        self.addCleanup(process.terminate)
        return process

    def log_in(self, token, user="app"):
        return self.member.served("POST", "/v1/login", {"user": user, "password": token})

    def restore(self):
        self.member.kill()
        shutil.rmtree(self.member.data)
        self.ctl(f"snapshot restore {self.folder}/backup --data-dir {self.member.data} --name n1 "
                 f"--initial-cluster {self.cluster.member_list}")
        self.cluster.start()
        self.assertIn("token", self.log_in(self.signer.token()).json())

    def audit(self):
        return (self.member.data / "audit.log").read_text()

    def tree(self, pem=None, token=None, timeout_ms=30_000):
        client = self.enterContext(zk.Client(self.member.address, timeout_ms, tls=self.context(pem)))
        if token:
            client.ok(zk.auth(f"app:{token}"))
        client.ok(zk.create(f"/{client.session}", flags=zk.EPHEMERAL))
        return client

    def open_all(self, pem=None, token=None):
        """Logs in by each protocol. Returns a function that waits until all of those logins have ended."""
        bearer = {"Authorization": "Bearer " + self.log_in(token).json()["token"]} if token else {}
        links = [(self.link(pem), bearer), (self.link(pem), basic(token) if token else {})]
        self.assertEqual([put(*each) for each in links], [200, 200])
        tree, etcd = self.tree(pem, token), self.link(pem)
        etcd.request("POST", "/v3/watch", json.dumps({"create_request": {"key": "eA=="}}), bearer)
        events = etcd.getresponse()
        self.assertIn(b'"created":true', events.readline())
        file = pem or replace(self.folder / "token", token)
        native = self.spawn(file, BIN / "coordctl", "lock", "native", "--ttl", f"{TTL}s", "--", "sleep", "600")
        eventually("the lock is held", lambda: "native" in self.ctl("lock --list"))

        def await_end():
            for each in links:
                eventually("HTTP is refused", lambda: put(*each) in (401, None) or time.sleep(0.2), 60)
            eventually("ZooKeeper's connection closes", lambda: is_closed(tree))
            try:
                self.assertRegex(events.readline(), b"^$|canceled|error")
            except (ConnectionError, ssl.SSLError, http.client.IncompleteRead):
                pass
            self.assertNotEqual(native.wait(60), 0)
            eventually("the lock is free", lambda: "native" not in self.ctl("lock --list"))
            if token:
                self.assertEqual(put(self.link(), bearer), 401)
        return await_end


class Logins(Platform):
    def test_Certificate_LogsInByItsOnlyUri_ElseByItsCommonName(self):
        self.start()
        for uris, common_name, user in [([URI], None, "app"), ([URI], "root", "app"), (["a:b"], "root", "root"),
                                        (["a:b", "a:c"], "root", "root")]:
            self.assertEqual(self.run_as(self.pod(*uris, common_name=common_name), "whoami"), user)
        for uris, reason in [([URI, "a:b"], "several URI names"), ([URI + "/"], "no user's identity"),
                             ([SUBJECT], SUBJECT)]:
            for common_name in "nobody", None:
                pem = self.pod(*uris, common_name=common_name)
                self.assertIn(reason, self.run_as(pem, "put", "k", "v"))
            eventually("the reason is recorded", lambda: reason in self.audit())
            self.assertEqual(put(self.link(pem), basic(self.signer.token())), 200)
        self.assertIn(f"identity {URI}", self.audit())

    def test_UnboundSpiffeId_IsNoUser(self):
        self.start(1)
        for uris in [URI + "x"], [URI.upper()], ["a:b", URI + "x"], [URI, "a:b"]:
            for common_name in "app", "root":
                self.assertEqual(put(self.link(self.pod(*uris, common_name=common_name))), 401)
        self.assertEqual(put(self.link(self.pod(URI, common_name="app"))), 200)

    def test_Token_IsRefusedWithItsReason_WhichNeverQuotesIt(self):
        self.start()
        sign, now = self.signer.token, int(time.time())
        refused = [(sign(aud="other"), "audience"), (sign(aud=None), "audience"), (sign(iss=ISSUER + "/"), "issuer"),
                   (sign(sub="App"), "no identity of this user"), (sign(sub=None), "no subject"),
                   (self.other.token(iss=OTHER_ISSUER), "no identity of this user"),
                   (self.other.token(), "unknown key"),
                   (self.other.token(header={"kid": "ec", "jwk": self.other.public}), "no key of its issuer"),
                   (sign(header={"alg": "HS256"}), "algorithm"), (self.rsa.token(header={"alg": "RS512"}), "algorithm"),
                   (sign(header={"alg": "none"}).rpartition(".")[0] + ".", "no signature"),
                   (sign().rpartition(".")[0], "no signature"), (sign() + "A", "malformed signature"),
                   (sign(header={"crit": ["b64"]}), "extension"), (sign(exp=None), "no expiry"), (sign(-1), "expired"),
                   (sign(nbf=now + 900), "not valid before"), (sign(iat=now + 900), "not valid before"),
                   (sign(pad="x" * 12_300), "16 KiB")]
        for token, reason in refused:
            answer = self.log_in(token)
            self.assertEqual(answer.status, 401, reason)
            self.assertIn(reason, answer.body.decode())
            eventually("the reason is recorded", lambda: reason in self.audit().splitlines()[-1])
            self.assertNotIn(token[-20:], answer.body.decode() + self.audit() + self.member.log())
        self.assertEqual(self.log_in(sign(), "root").status, 401)
        eventually("guesses are throttled", lambda: self.log_in(f"eyJ.{time.time()}").status == 429)
        for token in sign(aud=AUDIENCE), sign(nbf=now + 30), sign(header={"kid": None}), self.rsa.token() + "\r\n":
            self.assertEqual(self.log_in(token).status, 200)

    def test_Password_MayLookLikeAToken_AndNoTokenChangesIt(self):
        self.start()
        for password in "eyJ.just.words", self.signer.token(-1):
            self.ctl("user passwd app --password-stdin", stdin=password)
            self.assertEqual(self.log_in(password).status, 200)
        file = replace(self.folder / "token", self.signer.token())
        self.assertIn("cannot change", self.run_as(file, "user", "passwd", "--password-stdin", stdin="lasts longer"))

    def test_Herd_LogsIn_AfterItsOldTokensWereRefused(self):
        self.start()
        tokens = [self.rsa.token(seconds, jti=str(n)) for seconds in (-1, 3600) for n in range(100)]
        with ThreadPoolExecutor(100) as pool:
            self.assertEqual([answer.status for answer in pool.map(self.log_in, tokens)], [401] * 100 + [200] * 100)

    def test_Commands_BindAnIdentityToOneUser_AndABackupKeepsIt(self):
        self.start()
        self.assertIn('belongs to the user "app"', self.ctl(f"user add twin --identity {URI}", 1))
        self.assertNotIn("twin", self.ctl("user list"))
        for line in "bind app word", "bind app issuer#", f"add {URI}":
            self.ctl(f"user {line}", 2)
        self.ctl("user unbind app a:b", 3)
        self.ctl(f"user bind app {URI}")
        self.assertIn("unchanged", self.ctl("user unbind app a:b --ensure"))
        ensure = f"user add app --ensure --identity a:b,c --identity {SUBJECT}"
        self.assertIn(f"bound a:b,c, unbound {URI}", self.ctl(ensure))
        self.ctl(f"snapshot save {self.folder}/backup")
        self.restore()
        self.assertIn("unchanged", self.ctl(ensure))

    def test_DefaultUsersClient_LogsInAgain_OnceItsIdentityIsBound(self):
        port = f"127.0.0.1:{free_port()}"
        self.start(1, "--listen-zookeeper", port, "--zookeeper-default-user", "guest")
        self.ctl("user add guest --role app --no-password")
        for identity, pem in ("a:late", self.pod("a:late")), (f"{ISSUER}#late", None):
            with self.subTest(identity), zk.Client(port, tls=self.context(pem)) as client:
                if not pem:
                    client.ok(zk.auth("app:" + self.signer.token(sub="late")))
                client.ok(zk.create(f"/{client.session}"))
                self.ctl(f"user bind app {identity}")
                eventually("the connection closes", lambda: time.sleep(0.2) or is_closed(client))

    def test_Start_NeedsAnAudience_AndUsableFiles(self):
        cluster = Cluster(1)
        self.addCleanup(cluster.close)
        keys = replace(cluster.directory / "keys", '{\n"keys": [')
        for issuers, audience, reason in [(f"i={keys}", "", "add jwt-audience"), (keys, "a", "ISSUER=FILE"),
                                          (f"i={keys}", "a", "line 2"), (f"i={keys}x", "a", "No such file")]:
            done = subprocess.run([*cluster.members[0].command(), "--jwt-issuers", issuers, "--jwt-audience", audience],
                                  capture_output=True, text=True, timeout=60, env=ENVIRONMENT)
            self.assertIn(reason, done.stderr)


class Protocols(Platform):
    def test_Uri_AndTheLargestToken_WorkInAllFour(self):
        if not shutil.which("etcdctl"):
            skip("etcdctl is not installed")
        self.start()
        room = (16384 - len(self.rsa.token(pad=""))) * 3 // 4
        token = next(each for n in range(3) if len(each := self.rsa.token(pad="x" * (room - n))) <= 16384)
        pem, root = self.pod(URI), self.folder / "root.pem"
        self.open_all(token=token + "\n")
        self.tree(pem)
        for words in (["--user", f"app:{token}", "put", "k", "v"], ["--cert", pem, "--key", pem, "put", "k", "v"],
                      ["--cert", root, "--key", root, "snapshot", "save", self.folder / "backup"]):
            subprocess.run(["etcdctl", "--endpoints", f"https://{self.member.address}", "--cacert", self.ca,
                            "--dial-timeout=30s", "--command-timeout=30s", *words], check=True, capture_output=True)
        self.restore()


class TokenEnds(Platform):
    def test_Expiry_EndsItsLogins_ThoughTheyAreRenewed(self):
        self.start()
        token = self.signer.token(LIFE)
        bearer = {"Authorization": "Bearer " + self.log_in(token).json()["token"]}
        self.assertLessEqual(self.member.served("POST", "/v1/login/renew", None, bearer).json()["ttl_ms"], LIFE * 1000)
        self.open_all(token=token)()

    def test_RemovedKey_EndsItsLogins_ButAHalfWrittenFileDoesNot(self):
        self.start()
        await_end, link, other = self.open_all(token=self.signer.token()), self.link(), basic(self.rsa.token())
        replace(self.folder / "keys", '{"keys": [')
        self.member.expect_log("previous keys stay in use")
        self.assertIn("previous keys stay in use", self.ctl("status"))
        self.assertIn("jwt-issuers", self.ctl("health --strict", 7))
        self.assertEqual(put(link, other), 200)
        self.publish(self.rsa)
        await_end()
        self.ctl("health --strict")
        self.assertEqual(put(self.link(), other), 200)

    def test_RemovedIdentity_EndsItsLogins(self):
        self.start()
        for identity, credential in (SUBJECT, {"token": self.signer.token()}), (URI, {"pem": self.pod(URI)}):
            await_end = self.open_all(**credential)
            self.ctl(f"user unbind app {identity}")
            await_end()

    def test_ZooKeeperSession_Ends_ThoughItsClientKeepsResumingIt(self):
        self.start()
        client = self.tree(token=self.signer.token(), timeout_ms=5000)
        self.ctl(f"user unbind app {SUBJECT}")

        def has_expired():
            with client.resume() as again:
                return again.timeout_ms == 0
        eventually("the session ends", lambda: time.sleep(0.3) or has_expired(), 60)


class CertificateEnds(Platform):
    def test_Expiry_EndsTheLoginsByTheCertificate_AndOtherConnectionsOnlyOnRequest(self):
        self.start()
        password = basic(self.signer.token())
        for uris, common_name in ([URI], None), ([], "app"):
            pem = self.pod(*uris, common_name=common_name, seconds=LIFE)
            other = self.link(pem)
            self.assertEqual(put(other, password), 200)
            self.open_all(pem)()
            self.assertEqual(put(other, password), 200)
            self.assertIn(put(other), (401, None))
        self.start(1, "--tls-close-expired", "true")
        other, password = self.link(self.pod(common_name="app", seconds=LIFE)), basic(self.signer.token())
        self.assertEqual(put(other, password), 200)
        eventually("it closes", lambda: put(other, password) is None or time.sleep(0.2), 60)

    def test_ExpiredCertificateOfNoUser_KeepsItsConnection_UntilThatUserExists(self):
        self.start()
        self.ctl("auth disable --yes")
        link = self.link(self.pod(common_name="apiserver", seconds=5))

        def is_served():
            try:
                link.request("POST", "/v3/kv/range", json.dumps({"key": "eA=="}))
                return b"header" in link.getresponse().read()
            except (OSError, http.client.HTTPException):
                return False
        for _ in range(9):
            self.assertTrue(is_served())
            time.sleep(1)  # together, beyond the expiry
        self.ctl("user add apiserver --role app --no-password")
        eventually("it closes", lambda: not is_served() or time.sleep(0.2))

    def test_RemovedCa_EndsItsConnections_ButAnEquivalentFileDoesNot(self):
        self.start()
        pem = self.pod(URI)
        await_end, link = self.open_all(pem), self.link(pem)
        self.root.renew()
        for text in self.root.pem, self.platform.pem:
            replace(self.ca, self.own.pem)  # as if half written
            self.link()  # makes the member read it
            replace(self.ca, self.own.pem + text)
            for _ in range(8):
                self.assertEqual(put(link), 200)
                time.sleep(1)  # together, longer than two checks
        replace(self.ca, self.own.pem)
        await_end()

    def test_RemovedCa_CutsOffAMemberThatStillUsesIt(self):
        self.start(3)
        new, stolen = Authority(self.folder / "new"), self.cluster.leader()
        replace(self.ca, self.own.pem + new.pem)
        before = (self.folder / f"{stolen.name}.pem").read_text()
        self.issue_own(new)
        replace(self.folder / f"{stolen.name}.pem", before)
        stolen.tls = self.context(self.folder / "root.pem")
        self.assertEqual(stolen.served("PUT", "/v1/kv/k", "1").status, 200)
        replace(self.ca, new.pem)
        eventually("it has no quorum", lambda: time.sleep(0.3) or stolen.request("GET", "/v1/kv/k").status == 503, 60)
        self.ctl("put k 2")

    def test_CaRemovedOnlyForMembers_EndsTheirConnectionsOnBothPorts(self):
        self.start(3)
        new, stolen = Authority(self.folder / "new"), self.cluster.members[2]
        peer_ca = replace(self.folder / "peer-ca", self.own.pem + new.pem)
        replace(self.ca, self.ca.read_text() + new.pem)
        for member in self.cluster.members:
            member.kill()
            member.flags += ["--peer-tls-ca", str(peer_ca)]
            if member is not stolen:
                new.issue(self.folder / f"{member.name}.pem", "IP:127.0.0.1", common_name=member.name)
        self.cluster.start()
        stolen.tls = self.context(self.folder / "root.pem")
        self.assertEqual(stolen.served("PUT", "/v1/kv/k", "1").status, 200)
        as_member, as_user = self.link(self.folder / f"{stolen.name}.pem"), self.link(self.folder / "root.pem")
        self.assertEqual([put(as_member), put(as_user)], [401, 200])
        replace(peer_ca, new.pem)
        eventually("the client port closes it", lambda: time.sleep(0.3) or put(as_member) is None)
        eventually("it has no quorum", lambda: time.sleep(0.3) or stolen.request("GET", "/v1/kv/k").status == 503, 60)
        eventually("the user's connection goes on", lambda: put(as_user) == 200)


class Holders(Platform):
    def test_RenewedFiles_KeepLocksAndWatches_ThroughExpiryAndANewCa(self):
        if not shutil.which("go"):
            skip("Go is not installed")
        self.start(3, timing=())  # the change of the CA causes an election, which must be short beside the TTL
        (self.folder / "main.go").write_text(GO_HOLDER)
        (self.folder / "go.mod").write_text(
            f'module holder\ngo 1.19\nrequire coord.example/coord.git/client/go v0.0.0\n'
            f'replace coord.example/coord.git/client/go => "{ROOT}/client/go"\n')
        subprocess.run(["go", "build", "-buildvcs=false"], cwd=self.folder, check=True,
                       env=os.environ | {"GO111MODULE": "on", "GOPROXY": "off", "GOWORK": "off"})
        ends, ctl, holders, watchers = time.time() + 2 * LIFE, BIN / "coordctl", [], []
        for file in self.pod(URI, seconds=2 * LIFE), replace(self.folder / "token", self.signer.token(2 * LIFE)):
            name = f"app/{file.name}"
            watchers.append(self.spawn(file, ctl, "watch", "app/end"))
            holders += [
                self.spawn(file, ctl, "lock", name, "--ttl", f"{TTL}s", "--", "sh", "-c", SHELL_HOLDER, ctl, name),
                self.spawn(file, sys.executable, "-B", "-c", PYTHON_HOLDER, name + "/python"),
                self.spawn(file, self.folder / "holder", name + "/go")]
        eventually("all hold their locks", lambda: self.ctl("lock --list").count("app/") == len(holders))
        self.pod(URI)
        replace(self.folder / "token", self.rsa.token() + "\n")
        time.sleep(ends + 2 - time.time())
        new = Authority(self.folder / "new")
        replace(self.ca, self.ca.read_text() + new.pem)
        time.sleep(2)  # for the clients to read it
        self.issue_own(new)
        new.issue(self.folder / "pod.pem", f"URI:{URI}")
        time.sleep(2)
        replace(self.ca, new.pem)
        eventually("connections close", lambda: any("CA is no longer" in each.log() for each in self.cluster.members))
        time.sleep(TTL + 4)
        self.assertEqual({each.poll() for each in holders + watchers}, {None})
        self.ctl("put app/end 1")
        self.assertEqual([holder.wait(60) for holder in holders], [0] * len(holders))


if __name__ == "__main__":
    unittest.main()
