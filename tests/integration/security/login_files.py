"""A cluster with the files of `coordctl init`, and a client that tries one credential in all four protocols."""

import base64
import contextlib
import http.client
import json
import shutil
import ssl
import subprocess
import sys
import unittest

from harness import BIN, ENVIRONMENT, ROOT, STEADY, Cluster, eventually

sys.path.append(str(ROOT / "tests/zookeeper"))
import raw_client as zk  # noqa: E402

BROKEN = (OSError, http.client.HTTPException)
PROTOCOLS = {"native", "http", "etcd", "zookeeper"}


class Secured(unittest.TestCase):
    """The user billing may do everything with keys and locks."""

    def start(self, size=1, *flags, binaries=BIN):
        self.cluster = Cluster(size, [*STEADY, "--first-admin", "root", *flags])
        self.addCleanup(self.cluster.close)
        self.member, self.folder = self.cluster.members[0], self.cluster.directory
        self.ctl("cert init .")
        self.ctl(f"cert issue . --user root --login root.pem --endpoints {self.cluster.endpoints}")
        for member in self.cluster.members:
            self.ctl(f"cert issue . --member {member.name}=127.0.0.1 --login {member.name}.pem")
            member.flags += [f"--tls-{each}={self.folder}/{member.name}.pem" for each in ("ca", "cert", "key")]
            member.binaries, member.tls = binaries, self.context("root.pem")
        self.cluster.ctl_flags, self.cluster.health = ["--login", str(self.folder / "root.pem")], ["health"]
        self.cluster.start()
        self.ctl("user add billing --role billing --login billing.pem")
        self.ctl("role allow billing read,write,lock --all")

    def environment(self, **settings):
        values = {"TIMEOUT": "30s", **settings}
        return ENVIRONMENT | {"PATH": f"{BIN}:{ENVIRONMENT['PATH']}"} | {f"COORDCTL_{k}": v for k, v in values.items()}

    def shell(self, script, code=0, **variables):
        """As root, in the folder. Returns both streams."""
        settings = {"LOGIN": str(self.folder / "root.pem")} if (self.folder / "root.pem").exists() else {}
        done = subprocess.run(["bash", "-eo", "pipefail", "-c", script], cwd=self.folder, text=True, timeout=150,
                              env=self.environment(**settings) | variables, stdin=subprocess.DEVNULL,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.assertEqual(done.returncode, code, f"{script}: {done.stdout}")
        return done.stdout

    def ctl(self, line, code=0):
        return self.shell(f"coordctl {line}", code)

    def logins(self, arguments="billing"):
        return json.loads(self.shell(f"coordctl -o json user logins {arguments} 2>/dev/null"))

    def context(self, file=None):
        context = ssl.create_default_context(cafile=self.folder / "ca.crt")
        if file:
            context.load_cert_chain(self.folder / file)
        return context

    def copy(self, file, name="leaked.pem"):
        shutil.copy(self.folder / file, self.folder / name)
        return Credential(self, name)


class Credential:
    """A file, a user's password, or both. It trusts the current CA, so that only a member can refuse it."""

    def __init__(self, test, file=None, user=None, password=None):
        self.test, self.file, self.user, self.password = test, file, user, password
        basic = base64.b64encode(f"{user}:{password}".encode()).decode()
        self.headers = {"Authorization": f"Basic {basic}"} if user else {}

    def environment(self):
        """For coordctl and etcdctl."""
        folder, address = self.test.folder, self.test.member.address
        coord = {"ENDPOINTS": address, "TLS_CA": f"{folder}/ca.crt"}
        etcd = {"API": "3", "ENDPOINTS": f"https://{address}", "CACERT": f"{folder}/ca.crt"}
        if self.file:
            coord |= dict.fromkeys(["TLS_CERT", "TLS_KEY"], f"{folder}/{self.file}")
            etcd |= dict.fromkeys(["CERT", "KEY"], f"{folder}/{self.file}")
        if self.user:
            coord |= {"USER": self.user, "PASSWORD": self.password}
            etcd |= {"USER": f"{self.user}:{self.password}"}
        return self.test.environment(**coord) | {f"ETCDCTL_{name}": value for name, value in etcd.items()}

    def run(self, *command):
        return subprocess.run(command, env=self.environment(), capture_output=True, text=True, cwd=self.test.folder)

    def spawn(self, *command):
        process = self.test.enterContext(subprocess.Popen(command, env=self.environment(), text=True,
                                                          stdout=subprocess.PIPE, stderr=subprocess.DEVNULL))
        self.test.addCleanup(process.kill)
        return process

    def link(self, member=None):
        """An HTTP connection that is never opened again."""
        link = http.client.HTTPSConnection((member or self.test.member).address, timeout=60,
                                           context=self.test.context(self.file))
        self.test.addCleanup(link.close)
        link.connect()
        link.auto_open = 0
        return link

    def get(self, link, target="/v1/kv/?prefix&limit=1&timeout=25s"):
        """The status; None once the connection is closed."""
        with contextlib.suppress(*BROKEN):
            link.request("GET", target, headers=self.headers)
            response = link.getresponse()
            response.read()
            return response.status
        return None

    def tree(self):
        client = self.test.enterContext(zk.Client(self.test.member.address, 40_000, tls=self.test.context(self.file)))
        if self.user:
            client.call(zk.auth(f"{self.user}:{self.password}"))
        return client

    def reads_by_http(self):
        with contextlib.suppress(*BROKEN):
            return self.get(self.link()) == 200
        return False

    def works(self):
        """The protocols in which it is served, on new connections. Needs etcdctl."""
        worked = {"native": self.run("coordctl", "--timeout=10s", "put", "k", "v").returncode == 0,
                  "etcd": not self.run("etcdctl", "--dial-timeout=5s", "--command-timeout=5s", "get", "k").returncode,
                  "http": self.reads_by_http(), "zookeeper": writes_a_node(self.tree)}
        return {protocol for protocol, ok in worked.items() if ok}

    def open_all(self):
        """Uses each protocol. Returns a function that asserts that none of those connections serves any more."""
        link, tree = self.link(), self.tree()
        self.test.assertEqual((self.get(link), writes_a_node(lambda: tree)), (200, True))
        key = f"watched/{tree.session}"
        start = json.loads(self.test.ctl(f"-o json put {key} before"))["revision"]
        watches = [self.spawn(program, "watch", key, f"--rev={start}") for program in ("coordctl", "etcdctl")]
        for watch in watches:
            eventually("the watch runs", lambda: "before" in watch.stdout.readline())

        def assert_ended():
            self.test.ctl(f"put {key} after")
            self.test.assertIn(self.get(link), (401, None))
            self.test.assertFalse(writes_a_node(lambda: tree))
            with contextlib.suppress(subprocess.TimeoutExpired):
                watches[1].wait(3)  # etcdctl may dial forever
            for watch in watches:
                watch.kill()
                self.test.assertNotIn("after", watch.stdout.read())
        return assert_ended


def writes_a_node(connect):
    with contextlib.suppress(*BROKEN):
        return connect().call(zk.create("/n", flags=zk.EPHEMERAL_SEQUENTIAL)).error == 0
    return False
