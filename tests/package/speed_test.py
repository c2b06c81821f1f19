"""The archive's programs against those of the Debian packages. `portable` unpacks both, and runs this."""

import json
import statistics
import subprocess
import time
import unittest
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
    ratios = {}
    with cluster_of(BIN) as archive, cluster_of(PACKAGED) as packaged:
        for load in LOADS:
            sums = {archive: 0, packaged: 0}
            for cluster in (archive, packaged, packaged, archive) * 4:
                sums[cluster] += rate(cluster, load)
            ratios[load] = sums[archive] / sums[packaged]
    return ratios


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
