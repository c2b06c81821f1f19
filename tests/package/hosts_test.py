"""The x86-64 archive in other root directories, as an ordinary user. `portable` runs this in its namespaces."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

import raw_client as zk
from harness import ENVIRONMENT, Member, eventually
from sasl.mechanisms import Digest, exchange

USER = 12345  # in no passwd file
NAMES = {f"n{number}": f"n{number}.coord.test" for number in (1, 2, 3)}
HOSTS = "".join(f"127.0.1.{member[1]} {name}\n" for member, name in NAMES.items())
OWN_CA = "--tls-ca=pki/ca.crt"


class Hosts(unittest.TestCase):
    def install(self, system=None):
        """Makes a root with the archive's files, /proc, /dev and an empty home, on top of a bare system if given."""
        self.root = Path(tempfile.mkdtemp(dir=Path.cwd()))
        if system:
            subprocess.run(["cp", "-a", "--reflink=auto", f"{system}/.", self.root], check=True)
        self.root.chmod(0o755)
        shutil.copytree("x86_64", self.root / "usr/local", symlinks=True, dirs_exist_ok=True)
        for folder in "proc", "dev", "etc", "home":
            (self.root / folder).mkdir(exist_ok=True)
        for folder in "proc", "dev":
            subprocess.run(["mount", "--rbind", f"/{folder}", self.root / folder], check=True)
        os.chown(self.root / "home", USER, USER)
        self.inside = ["unshare", f"--root={self.root}", "--wd=/home", f"--setuid={USER}", f"--setgid={USER}"]

    def write(self, path, text):
        file = self.root / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.unlink(missing_ok=True)  # a link could lead out of the root
        file.write_text(text)

    def serve_names(self):
        records = [f"--host-record={name},{address}" for address, name in map(str.split, HOSTS.splitlines())]
        server = self.enterContext(subprocess.Popen([
            "dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null", "--pid-file", "--no-resolv", "--no-hosts",
            "--local=/#/", "--bind-interfaces", "--listen-address=127.0.0.53", *records]))
        self.addCleanup(server.kill)
        self.write("etc/resolv.conf", "nameserver 127.0.0.53\n")
        eventually("dnsmasq listens", lambda: "3500007F:0035" in Path("/proc/net/udp").read_text())

    def coordctl(self, *arguments, **variables):
        endpoints = ",".join(f"{name}:4701" for name in NAMES.values())
        return subprocess.run([*self.inside, "/usr/local/bin/coordctl", *arguments], capture_output=True, text=True,
                              env={"PATH": ENVIRONMENT["PATH"], "COORDCTL_ENDPOINTS": endpoints} | variables)

    def ok(self, *arguments, **variables):
        done = self.coordctl(*arguments, **variables)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def start(self, member, *flags):
        member.wrapper, member.binaries, member.data = self.inside, Path("/usr/local/bin"), Path(member.name)
        member.start(*flags)
        self.addCleanup(member.kill)

    def elect_and_lock(self):
        self.ok("cert", "init", "pki")
        self.ok("cert", "issue", "pki", "--member", ",".join(map("=".join, NAMES.items())))
        members = [Member(name, self.root / "home", host) for name, host in NAMES.items()]
        peers = ",".join(f"{each.name}={each.peer_address}" for each in members)
        for member in members:
            self.start(member, "--initial-cluster", peers, OWN_CA, f"--tls-cert=pki/{member.name}.crt",
                       f"--tls-key=pki/{member.name}.key")

        def healthy():
            for member in members:
                self.assertTrue(member.running(), member.log())
            return self.coordctl(OWN_CA, "health", "--strict").returncode == 0
        eventually("the cluster is healthy", healthy)
        self.assertEqual(members[0].process_figure("Uid"), USER)
        self.ok(OWN_CA, "lock", "job", "--", "/usr/local/bin/coordctl", OWN_CA, "put", "job", "done")
        self.assertEqual(self.ok(OWN_CA, "get", "job").strip(), "done")

    def test_members_grant_a_lock_with_names_from_hosts_or_dns(self):
        for system in None, "bullseye", "trixie":
            for source in "hosts", "dns":
                with self.subTest(system=system, source=source):
                    self.install(system)
                    if source == "dns":
                        self.serve_names()
                    else:
                        self.write("etc/hosts", HOSTS)
                    self.elect_and_lock()
                self.doCleanups()

    def test_modules_in_nsswitch_conf_are_ignored(self):
        self.install("trixie")
        self.write("etc/nsswitch.conf", "hosts: files myhostname sss resolve\n")
        self.serve_names()
        self.elect_and_lock()

    def test_providers_in_openssl_cnf_are_ignored(self):
        self.install()
        self.write("usr/lib/ssl/openssl.cnf", "openssl_conf=init\n[init]\nproviders=list\n[list]\nbase=on\nfips=on\n"
                                              "[on]\nactivate=1\n")
        self.write("etc/hosts", HOSTS)
        self.elect_and_lock()

    def test_the_cas_of_each_distribution_are_trusted(self):
        self.install()
        self.write("etc/hosts", HOSTS)
        self.elect_and_lock()
        self.assertIn("certificate", self.coordctl("--tls", "get", "job").stderr)
        self.ok("--tls", "get", "job", SSL_CERT_FILE="pki/ca.crt")
        for bundle in ("etc/ssl/certs/ca-certificates.crt", "etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
                       "etc/ssl/ca-bundle.pem"):
            self.write(bundle, (self.root / "home/pki/ca.crt").read_text())
            self.ok("--tls", "get", "job")
            (self.root / bundle).unlink()

    def test_a_keytab_is_refused_with_what_to_install(self):
        self.install()
        done = subprocess.run([*self.inside, "/usr/local/bin/coordd", "--data-dir=data", "--zookeeper-keytab=keys"],
                              capture_output=True, text=True, timeout=60)
        self.assertEqual(done.returncode, 1)
        self.assertIn("install the Debian package coord-server", done.stderr)

    def test_digest_md5_needs_no_library_of_the_host(self):
        self.install()
        digest, member = Digest(self.root / "home"), Member("n1", self.root / "home")
        self.start(member, f"--zookeeper-jaas-file={digest.file.name}")
        with eventually("a session begins", lambda: zk.Client(member.address)) as client:
            self.assertEqual(exchange(client, digest.client("kafka")), 0)
            self.assertEqual(dict(client.ok(zk.WHO_AM_I))["sasl"], "kafka")
        with zk.Client(member.address) as client:
            self.assertEqual(exchange(client, digest.client("kafka", password="guess")), zk.AUTH_FAILED)

    def test_times_are_read_in_the_local_zone(self):
        self.install()
        shutil.copytree("/usr/share/zoneinfo/Asia", self.root / "usr/share/zoneinfo/Asia")
        refused = "events", "--since", "2100-01-01 12:00"  # the message has the time in UTC
        self.assertIn("T12:00", self.coordctl(*refused).stderr)
        self.assertIn("T03:00", self.coordctl(*refused, TZ="Asia/Tokyo").stderr)
        (self.root / "etc/localtime").symlink_to("/usr/share/zoneinfo/Asia/Kolkata")
        self.assertIn("T06:30", self.coordctl(*refused).stderr)


if __name__ == "__main__":
    os.umask(0o022)
    unittest.main()
