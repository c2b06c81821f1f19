"""The archive's programs against those of the Debian packages. `portable` unpacks both, and runs this."""

import json
import statistics
import subprocess
import time
import unittest
from pathlib import Path

from harness import BIN, ENVIRONMENT, ROOT, Cluster

PACKAGED = Path("packaged/usr/bin").resolve()
PAIRS = 5
RATIO_MIN = 0.9  # allows for the noise between runs


def rates(binaries):
    """Operations per second of each load, on a new cluster."""
    cluster, found = Cluster(), {}
    for each in cluster, *cluster.members:
        each.binaries = binaries
    with cluster:
        for load in "put", "get":
            found[load] = json.loads(subprocess.check_output(
                [ROOT / "build/release/bin/coord-bench", load, "--json", "--endpoints", cluster.endpoints,
                 "--outstanding=64", "--warmup=500ms", "--duration=2s"], env=ENVIRONMENT))["ops_s"]
        calls, started = 30, time.monotonic()
        for _ in range(calls):
            cluster.coordctl("put", "key", "value")
        return found | {"coordctl": calls / (time.monotonic() - started)}


class Speed(unittest.TestCase):
    def test_the_archive_is_not_slower_than_the_packages(self):
        orders = (BIN, PACKAGED), (PACKAGED, BIN)
        pairs = [{binaries: rates(binaries) for binaries in orders[turn % 2]} for turn in range(PAIRS)]
        for load in pairs[0][BIN]:
            ratios = sorted(pair[BIN][load] / pair[PACKAGED][load] for pair in pairs)
            print(f"{load}, archive / packages:", *(f"{ratio:.2f}" for ratio in ratios))
            with self.subTest(load):
                self.assertGreaterEqual(statistics.median(ratios), RATIO_MIN)


if __name__ == "__main__":
    unittest.main()
