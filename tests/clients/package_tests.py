"""What the tests of the packages for Node.js and Java share: their clusters, and the faults of a fleet."""

import signal
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

from harness import BIN, ENVIRONMENT, SEED, STEADY, Cluster


def start_for_billing(test):
    """Starts a member from `coordctl init`. Its directory gets billing.pem, the login that owns billing/."""
    cluster = Cluster(1)
    member, folder = cluster.members[0], cluster.directory

    def coordctl(*arguments):
        subprocess.run([BIN / "coordctl", "--timeout", "20s", *arguments], cwd=folder, env=ENVIRONMENT, check=True,
                       capture_output=True)

    coordctl("init", f"n1={member.address}")
    listing = folder / "cluster.conf"  # its peer port follows the client port, and may be taken
    listing.write_text(listing.read_text().replace(f"127.0.0.1:{member.port + 1}", member.peer_address))
    member.flags = ["--config", str(folder / "n1.conf"), *STEADY]
    cluster.ctl_flags = root = ["--login", str(folder / "root.pem")]
    test.enterContext(cluster)
    coordctl(*root, "role", "add", "billing")
    coordctl(*root, "role", "allow", "billing", "read,write,lock", "billing/", "--prefix")
    coordctl(*root, "user", "add", "billing", "--role", "billing", "--login", "billing.pem")
    return cluster


class PackageTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        """The folder gets the authority `ca`."""
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory(prefix="coord-test-")))
        for words in ["init"], ["issue", "--host", "127.0.0.1", "--member", "n1,n2,n3", "--user", "app"]:
            subprocess.run([BIN / "coordctl", "cert", words[0], cls.folder / "ca", *words[1:]], env=ENVIRONMENT,
                           check=True, capture_output=True)

    def setUp(self):
        self.environment = ENVIRONMENT | {"SEED": str(SEED), "COORDCTL": str(BIN / "coordctl"),
                                          "COORDCTL_TIMEOUT": "20s"}

    def start(self, cluster):
        self.environment["COORDCTL_ENDPOINTS"] = cluster.endpoints
        return self.enterContext(cluster)

    def openssl(self, *arguments):
        return subprocess.run(["openssl", *arguments], cwd=self.folder, check=True, capture_output=True,
                              text=True).stdout

    def start_secured(self, cluster):
        ca, password = self.folder / "ca", cluster.directory / "password"
        password.write_text("secret")
        cluster.ctl_flags = ["--tls-ca", f"{ca}/ca.crt"]
        for member in cluster.members:
            member.flags += ["--tls-ca", f"{ca}/ca.crt", "--tls-cert", f"{ca}/{member.name}.crt",
                             "--tls-key", f"{ca}/{member.name}.key"]
        self.start(cluster)
        for user in "root", "app":
            cluster.coordctl("user", "add", user, "--role", "admin", "--password-stdin", stdin="secret")
        cluster.coordctl("auth", "enable")
        cluster.ctl_flags += ["--user", "root", "--password-file", str(password)]
        self.environment |= {"COORDCTL_TLS_CA": f"{ca}/ca.crt", "COORDCTL_USER": "root",
                             "COORDCTL_PASSWORD_FILE": str(password)}
        return cluster

    def start_from_init(self):
        """The only variable of coordctl that the client gets names the login file of billing, who owns billing/."""
        login = start_for_billing(self).directory / "billing.pem"
        self.environment = ENVIRONMENT | {"SEED": str(SEED), "COORDCTL_LOGIN": str(login)}

    def check_300_secured_holders(self, *command):
        """Each process has a session, and so a share of the processors, of its own."""
        cluster, ttl = Cluster(3), 10
        for member in cluster.members:
            member.wrapper = ["setsid"]
        self.start_secured(cluster)
        hosts = [self.enterContext(subprocess.Popen(
            [*command, str(number), "50"], cwd=self.folder, env=self.environment, text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True)) for number in range(6)]
        self.addCleanup(lambda: [host.kill() for host in hosts])
        self.assertEqual([host.stdout.readline() for host in hosts], ["holding\n"] * 6)
        cluster.leader().kill()
        time.sleep(1.2 * ttl)
        cluster.start()
        (frozen := cluster.leader()).signal(signal.SIGSTOP)
        time.sleep(1.5 * ttl)
        frozen.signal(signal.SIGCONT)
        cluster.start()
        for member in cluster.members:
            member.stop()
            cluster.start()
            time.sleep(ttl)
        self.assertEqual([host.communicate(timeout=60)[0] for host in hosts], ["kept 50\n"] * 6)
