"""Runs the tests of java/ against real members."""

import subprocess
import time
import unittest
from pathlib import Path

import java_package
from harness import BIN, STEADY, Cluster, skip, slow, timing
from package_tests import PackageTest

SIDE_BY_SIDE = [f"--config=junit.jupiter.execution.parallel.{setting}" for setting in (
    "enabled=true", "config.strategy=fixed", "config.fixed.parallelism=8")]


class JavaClient(PackageTest):
    @classmethod
    def setUpClass(cls):
        if missing := java_package.missing() or next((jar for jar in java_package.JUNIT if not jar.exists()), None):
            skip(f"needs {missing}: .ci/setup --with java --packages")
        super().setUpClass()
        programs = list(Path(__file__).with_name("java").glob("*.java"))
        cls.java = java_package.install(cls.folder / "classes", programs, jars=java_package.JUNIT)

    def junit(self, *classes, options=(), flags=()):
        subprocess.run([*self.java, *flags, "org.junit.platform.console.ConsoleLauncher", "--disable-banner",
                        "--disable-ansi-colors", "--fail-if-no-tests", *options,
                        *(f"--select-class=coord.{name}" for name in classes)],
                       cwd=self.folder, env=self.environment, check=True, timeout=850)

    def test_parsers_keys_and_holds(self):
        self.start(Cluster(1, STEADY))
        self.environment["OTHER_CLUSTER"] = self.enterContext(Cluster(1, STEADY)).endpoints
        self.junit("ParsersTest", "KeysTest", "HoldsTest", "GuardsTest", "StopsTest", "FormsTest",
                   options=SIDE_BY_SIDE)

    def test_breaks_and_a_close_inside_a_work(self):
        self.start(Cluster(1, STEADY))
        self.junit("BreaksTest", "CloseTest", options=SIDE_BY_SIDE)

    @slow
    def test_large_responses(self):
        self.start(Cluster(1, [*STEADY, "--max-value-bytes", "8000000", "--max-request-bytes", "8388608",
                               "--max-txn-operations", "4096"]))
        self.junit("MemoryTest", flags=["-Xmx256m"])
        self.junit("SmallHeapTest", flags=["-Xmx32m"])

    @slow
    def test_host_names(self):
        cluster = Cluster(1, STEADY)
        self.openssl("req", "-x509", "-subj", "/CN=n1", "-key", "ca/n1.key", "-out", "names.crt", "-addext",
                     "subjectAltName=IP:127.0.0.1,DNS:n1,DNS:coord,DNS:STACK_coord,DNS:*.wild.test")
        certificate = self.environment["COORDCTL_TLS_CA"] = str(self.folder / "names.crt")
        cluster.ctl_flags = ["--tls-ca", certificate]
        cluster.members[0].flags += ["--tls-ca", certificate, "--tls-cert", certificate,
                                     "--tls-key", str(self.folder / "ca/n1.key")]
        self.start(cluster)
        self.junit("NamesTest", flags=["-Djdk.net.hosts.file=hosts"])

    @timing
    def test_slow_downloads(self):
        self.start(Cluster(1, STEADY))
        self.junit("DownloadsTest", options=SIDE_BY_SIDE)

    def test_groups_views_and_the_test_server(self):
        self.start(Cluster(1, STEADY))
        self.environment["COORDD"] = str(BIN / "coordd")
        self.junit("GroupsTest", "ViewsTest", "TreeTest", "TestServerTest", options=SIDE_BY_SIDE)

    @slow
    def test_shards_in_trouble(self):
        self.start(Cluster(1, STEADY))
        self.junit("TroubleTest", options=SIDE_BY_SIDE)

    @timing
    def test_1024_shards_outlast_the_leader_and_leave_no_thread(self):
        cluster = self.start(Cluster(3))
        worker = self.enterContext(subprocess.Popen([*self.java, "coord.ManyShards"], env=self.environment, text=True,
                                                    stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.addCleanup(worker.kill)
        self.assertEqual(worker.stdout.readline(), "holding\n")
        cluster.leader().kill()
        time.sleep(12)  # longer than the TTL
        self.assertEqual(worker.communicate(timeout=60)[0], "1024 runs, 1024 shards, threads []\n")
        self.assertNotIn("many", cluster.coordctl("group", "list").stdout)

    @slow
    def test_secured(self):
        self.start_secured(Cluster(1, STEADY))
        self.junit("LoginFilesTest")

    @slow
    def test_a_login_file_of_coordctl(self):
        self.start_from_init()
        self.junit("BillingTest")

    @slow
    def test_many_locks_leave_nothing_behind(self):
        self.start(Cluster(1, STEADY))
        self.junit("ChurnTest")

    @timing
    def test_deadlines(self):
        self.start(Cluster(1, STEADY))
        self.junit("DeadlinesTest")

    @timing
    def test_short_lived_tokens(self):
        self.start_secured(Cluster(1, ["--token-ttl-ms", "3000"]))
        self.junit("TokensTest")

    @timing
    def test_300_secured_holders_keep_their_locks(self):
        self.check_300_secured_holders(*self.java, "coord.Fleet")


if __name__ == "__main__":
    unittest.main()
