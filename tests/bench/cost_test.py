"""The benchmark `cost` counts correctly, notices a wrong value, and gives the same figures twice."""

import json
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from harness import BIN, ROOT, SANITIZED, skip

sys.path += [str(ROOT / path) for path in ("tests/etcd", "tests/zookeeper", "jepsen", ".")]
from cost.benchmark import Client, Http  # noqa: E402
from cost.lockstep import read_profile  # noqa: E402

PROFILE = """events: Ir sysCount sysTime
ob=coordd
fn=serve()
cfn=operator new(unsigned long)
calls=5 0
cfn=operator new(unsigned long, void*)
calls=100 0
cfn=calloc
calls=2 0
cfn=malloc_usable_size
calls=100 0
ob=libstdc++.so.6
fn=operator new(unsigned long)
cfn=malloc
calls=5 0
totals: 900 3
"""


class Cost(unittest.IsolatedAsyncioTestCase):
    def test_each_allocation_counts_once(self):
        self.assertEqual(read_profile(PROFILE), {"instructions": 900, "allocations": 7, "system_calls": 3})

    async def test_a_lost_put_fails_the_next_get(self):
        client = Client(mock.Mock(Http), b"key")
        client.wire.call.return_value = client.key.sent
        await client.get()
        await client.put()
        with self.assertRaisesRegex(AssertionError, "wrong value"):
            await client.get()

    def test_two_copies_of_a_program_agree(self):
        if SANITIZED:
            skip("valgrind cannot run a sanitized program")
        with tempfile.TemporaryDirectory() as folder:
            run = subprocess.run([sys.executable, ROOT / "tests/bench/run", "cost", f"--release={BIN}", "--json",
                                  "--protocols=native", "--requests=get,put", "--batch=20", "--rounds=5",
                                  f"--profiles={folder}"], capture_output=True, text=True)
            if run.returncode == 77:
                skip(run.stderr.rpartition("skipped: ")[2].strip())
            self.assertEqual(run.returncode, 0, run.stderr)
            self.assertEqual(len(list(Path(folder).iterdir())), 4)
        print(run.stdout, end="")
        get, put = map(json.loads, run.stdout.splitlines())
        self.assertGreater(put["coord"]["instructions"], get["coord"]["instructions"])
        for row in get, put:
            self.assertGreater(row["coord"]["system_calls"], 2)  # a read and a write
            for name in "instructions", "allocations", "system_calls":
                self.assertAlmostEqual(row["coord/release"][name], 1, delta=0.02, msg=name)


if __name__ == "__main__":
    unittest.main()
