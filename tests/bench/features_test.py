"""The benchmark `features` accepts every client's right answers, and refuses wrong ones."""

import contextlib
import shutil
import subprocess
import sys
import tempfile
import unittest
from argparse import Namespace
from pathlib import Path

from harness import ROOT, Cluster, skip

sys.path += [str(ROOT / path) for path in ("tests/etcd", "tests/zookeeper", "client/python", ".")]

import coord  # noqa: E402
from features.benchmark import SIZES, Case  # noqa: E402
from features.drivers import CLIENTS, Driver  # noqa: E402

TOOLS = {"go": "go", "node": "npm", "java": "javac"}


class Features(unittest.TestCase):
    def test_help_needs_no_installed_package(self):
        subprocess.run([sys.executable, "-S", ROOT / "tests/bench/run", "--help"], check=True, capture_output=True)

    def test_right_answers_pass_and_wrong_ones_fail(self):
        with Cluster(1) as cluster, coord.Client(cluster.endpoints) as root, tempfile.TemporaryDirectory() as name:
            for client in set(CLIENTS) - {"libcoord"}:  # its driver needs the installed library
                with self.subTest(client):
                    if client in TOOLS and not shutil.which(TOOLS[client]):
                        skip(f"needs {TOOLS[client]}")
                    driver = Driver(client, "coord", Namespace(), Path(name) / client, {"ENDPOINTS": cluster.endpoints})
                    with contextlib.closing(driver):
                        for variant in SIZES:
                            self.check(Case(f"{variant}@3", cluster, root, Path(name)), driver)

    def check(self, case, driver):
        case.run(driver, 2)
        if case.feature not in ("lock", "job", "group"):
            case.file.write_bytes(case.value[:-1] + b"?")  # the driver now expects, or writes, another value
            self.assertRaisesRegex(AssertionError, "were right|wrong keys", case.run, driver, 2)


if __name__ == "__main__":
    unittest.main()
