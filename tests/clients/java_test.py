"""Runs the tests of java/ against real members."""

import subprocess
import unittest
from pathlib import Path

import java_package
from harness import STEADY, Cluster, free_port, skip, slow, timing
from package_tests import PackageTest

JARS = [Path(f"/usr/share/java/{name}.jar") for name in (
    "junit-jupiter-api", "junit-jupiter-engine", "junit-platform-commons", "junit-platform-console",
    "junit-platform-engine", "junit-platform-launcher", "junit-platform-reporting", "opentest4j", "apiguardian-api",
    "picocli")]
SIDE_BY_SIDE = [f"--config=junit.jupiter.execution.parallel.{setting}" for setting in (
    "enabled=true", "config.strategy=fixed", "config.fixed.parallelism=8")]


class JavaClient(PackageTest):
    @classmethod
    def setUpClass(cls):
        if missing := java_package.missing() or next((jar for jar in JARS if not jar.exists()), None):
            skip(f"needs {missing}: .ci/setup --with java --packages")
        super().setUpClass()
        programs = list(Path(__file__).with_name("java").glob("*.java"))
        cls.java = java_package.install(cls.folder / "classes", programs, jars=JARS)

    def junit(self, *classes, options=()):
        subprocess.run([*self.java, "org.junit.platform.console.ConsoleLauncher", "--disable-banner",
                        "--disable-ansi-colors", "--fail-if-no-tests", *options,
                        *(f"--select-class=coord.{name}" for name in classes)],
                       cwd=self.folder, env=self.environment, check=True, timeout=850)

    def test_parsers_keys_and_holds(self):
        self.start(Cluster(1, STEADY))
        self.environment["OTHER_CLUSTER"] = self.enterContext(Cluster(1, STEADY)).endpoints
        self.junit("ParsersTest", "KeysTest", "HoldsTest", "GuardsTest", "StopsTest", options=SIDE_BY_SIDE)

    @slow
    def test_secured(self):
        self.openssl("genrsa", "-traditional", "-out", "rsa.key")
        self.openssl("ecparam", "-genkey", "-name", "prime256v1", "-out", "ec.key")
        for kind in "rsa", "ec":
            self.openssl("req", "-x509", "-subj", "/CN=app", "-key", f"{kind}.key", "-out", f"{kind}.crt")
        self.start_secured(Cluster(1, STEADY))
        self.junit("SecuredTest")

    @slow
    def test_login_files_and_plain_text(self):
        self.start_for_logins()
        self.junit("LoginFilesTest", "PlainTextTest")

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
    def test_two_clusters(self):
        self.start(Cluster(1, STEADY))
        self.environment["OTHER_CLUSTER"] = self.enterContext(Cluster(1, STEADY)).endpoints
        self.environment["REFUSING_ADDRESS"] = f"127.0.0.1:{free_port()}"
        self.junit("ClustersTest", options=SIDE_BY_SIDE)

    @timing
    def test_short_lived_tokens(self):
        self.start_secured(Cluster(1, ["--token-ttl-ms", "3000"]))
        self.junit("TokensTest")

    @timing
    def test_300_secured_holders_keep_their_locks(self):
        self.check_300_secured_holders(*self.java, "coord.Fleet")


if __name__ == "__main__":
    unittest.main()
