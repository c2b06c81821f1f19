"""A small secured fleet of each kind keeps its locks and places through a kill of the leader, with few connections."""

import json
import subprocess
import sys
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor

from harness import ROOT, skip

FLEETS = ["go@100", "libcoord@100", "python@40", "etcd@100"]


def kill_leader_under(fleet):
    with tempfile.TemporaryDirectory() as folder:
        return subprocess.run([sys.executable, ROOT / "tests/bench/run", "idle", f"--fleets={fleet}", "--runs=1",
                               "--faults=kill", "--no-pin", "--json", f"--dir={folder}"],
                              capture_output=True, text=True)


class Fleet(unittest.TestCase):
    def test_kill_of_the_leader_meets_the_limits(self):
        with ThreadPoolExecutor(len(FLEETS)) as pool:  # most of a run is a wait
            runs = dict(zip(FLEETS, pool.map(kill_leader_under, FLEETS)))
        for fleet, run in runs.items():
            with self.subTest(fleet):
                if run.returncode == 77:
                    skip(run.stderr.rpartition("skipped: ")[2].strip())
                print(run.stdout, end="")
                self.assertEqual(run.returncode, 0, run.stderr)
                self.assertEqual(json.loads(run.stdout.splitlines()[-1])["load"], f"{fleet} kill 1")


if __name__ == "__main__":
    unittest.main()
