"""Runs the programs of node/ against real members."""

import shutil
import subprocess
import unittest
from pathlib import Path

import node_package
from harness import BIN, STEADY, Cluster, skip, slow, timing
from package_tests import PackageTest


class NodeClient(PackageTest):
    @classmethod
    def setUpClass(cls):
        if missing := node_package.missing():
            skip(f"needs {missing}")
        super().setUpClass()
        shutil.copytree(Path(__file__).with_name("node"), cls.folder, dirs_exist_ok=True)
        node_package.install(cls.folder)

    def node(self, *arguments):
        subprocess.run(["node", *arguments], cwd=self.folder, env=self.environment, check=True, timeout=800)

    def test_parsers(self):
        self.node("parsers.js")

    def test_renewals(self):
        self.node("renewals.js")

    def test_keys(self):
        self.start(Cluster(1, STEADY))
        self.node("keys.js")

    def test_holds(self):
        self.start(Cluster(1, STEADY))
        self.node("holds.js")

    def test_implied_guards(self):
        self.start(Cluster(1, STEADY))
        self.node("guards.js")

    def test_letting_go_after_a_break(self):
        self.start(Cluster(1, STEADY))
        self.node("breaks.js")

    def test_nested_holds(self):
        self.start(Cluster(1, STEADY))
        self.node("nesting.js")

    def test_views_groups_and_leases(self):
        self.start(Cluster(1, STEADY))
        self.node("services.js")

    @slow
    def test_timers_of_workers_and_leases(self):
        self.start(Cluster(1, STEADY))
        self.node("slow_services.js")

    def test_the_server_for_tests(self):
        self.environment["COORDD"] = str(BIN / "coordd")
        self.node("server.js")

    def test_bare_values_and_the_comparison_of_clusters(self):
        self.start(Cluster(1, STEADY))
        self.node("bare_values.js")
        self.node("clusters.js")

    @slow
    def test_sizes_of_responses(self):
        self.start(Cluster(1, [*STEADY, "--max-request-bytes=8MiB", "--max-value-bytes=8372224",
                               "--max-txn-operations=4096"]))
        self.node("--max-old-space-size=256", "sizes.js")

    def test_secured(self):
        self.start_secured(Cluster(1, STEADY))
        self.node("secured.js")

    def test_a_login_file_of_coordctl(self):
        self.start_from_init()
        self.node("billing.js")

    @slow
    def test_keys_with_more_writers_than_sessions(self):
        self.start(Cluster(1, STEADY))
        self.node("keys.js", "100")

    @slow
    def test_many_locks_leave_nothing_behind(self):
        self.start(Cluster(1, STEADY))
        self.node("--expose-gc", "churn.js")

    @timing
    def test_patience(self):
        self.start_secured(Cluster(1, ["--token-ttl-ms", "3000"]))
        self.node("patience.js")

    @timing
    def test_300_secured_holders_keep_their_locks(self):
        self.check_300_secured_holders("node", "fleet.js")


if __name__ == "__main__":
    unittest.main()
