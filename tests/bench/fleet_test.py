"""A small secured fleet of each kind keeps its locks and places through a fault, with few connections and renewals."""

import json
import subprocess
import sys
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor

from harness import ROOT, skip

FLEETS = ["go@100", "libcoord@100", "python@40", "etcd@100"]


def run_fleet(fleet, fault, flags):
    with tempfile.TemporaryDirectory() as folder:
        return subprocess.run([sys.executable, ROOT / "tests/bench/run", "idle", f"--fleets={fleet}", "--runs=1",
                               f"--faults={fault}", *flags, "--no-pin", "--json", f"--dir={folder}"],
                              capture_output=True, text=True)


class Fleet(unittest.TestCase):
    def test_kill_of_the_leader_meets_the_limits(self):
        self.outlast(FLEETS, "kill")

    def test_clients_that_stay_outlast_a_frozen_learner(self):
        self.outlast(FLEETS[:3], "freeze-learner", "--learners=2")

    def test_revocation_of_the_old_file_costs_no_lock(self):
        for fleets in FLEETS[:3], [FLEETS[3], "node@100"]:
            self.outlast(fleets, "revoke")

    def test_rotation_costs_no_lock(self):
        self.outlast(FLEETS[:3], "rotate")

    def test_slow_renewals_at_most_double_their_number(self):
        self.outlast([*FLEETS[:3], "node@100"], "slow")

    def outlast(self, fleets, fault, *flags):
        with ThreadPoolExecutor(len(fleets)) as pool:  # most of a run is a wait
            runs = dict(zip(fleets, pool.map(lambda fleet: run_fleet(fleet, fault, flags), fleets)))
        for fleet, run in runs.items():
            with self.subTest(fleet):
                if run.returncode == 77:
                    skip(run.stderr.rpartition("skipped: ")[2].strip())
                print(run.stdout, end="")
                self.assertEqual(run.returncode, 0, run.stderr)
                self.assertEqual(json.loads(run.stdout.splitlines()[-1])["load"], f"{fleet} {fault} 1")


if __name__ == "__main__":
    unittest.main()
