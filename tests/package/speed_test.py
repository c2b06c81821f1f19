"""The archive's programs against those of the Debian packages. `portable` unpacks both, and runs this."""

import json
import statistics
import subprocess
import time
import unittest
from collections import Counter
from pathlib import Path

from harness import BIN, ENVIRONMENT, ROOT, Cluster

PACKAGED = Path("packaged/usr/bin").resolve()
LOADS = "get", "put", "coordctl"
PAIRS = 5
RATIO_MIN = 0.9  # allows for the noise between runs


def cluster_of(binaries):
    cluster = Cluster()
    for each in cluster, *cluster.members:
        each.binaries = binaries
    return cluster


def rate(cluster, load):
    """Operations per second, in one short turn."""
    if load == "coordctl":
        started = time.monotonic()
        cluster.coordctl("put", "key", "value")
        return 1 / (time.monotonic() - started)
    return json.loads(subprocess.check_output(
        [ROOT / "build/release/bin/coord-bench", load, "--json", "--endpoints", cluster.leader().address,
         "--keys=1000", "--outstanding=64", "--warmup=50ms", "--duration=250ms"], env=ENVIRONMENT))["ops_s"]


def compare_pair():
    """The ratio for each load. Two new clusters take short turns, because a machine's speed drifts within seconds."""
    sums = Counter()
    # Both orders: even with the same programs, the cluster that goes first can lose a fifth of its puts to stalls.
    for order in (BIN, PACKAGED), (PACKAGED, BIN):
        with cluster_of(order[0]) as first, cluster_of(order[1]) as second:
            for load in LOADS:
                for cluster in (first, second, second, first) * 4:
                    sums[load, cluster.binaries] += rate(cluster, load)
    return {load: sums[load, BIN] / sums[load, PACKAGED] for load in LOADS}


class Speed(unittest.TestCase):
    def test_the_archive_is_not_slower_than_the_packages(self):
        pairs = [compare_pair() for _ in range(PAIRS)]
        for load in LOADS:
            ratios = sorted(pair[load] for pair in pairs)
            print(f"{load}, archive / packages:", *(f"{ratio:.2f}" for ratio in ratios))
            with self.subTest(load):
                self.assertGreaterEqual(statistics.median(ratios), RATIO_MIN)


if __name__ == "__main__":
    unittest.main()
