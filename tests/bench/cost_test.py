"""The benchmark `cost` counts correctly, notices a wrong value, and gives the same figures twice."""

import json
import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from harness import BIN, ROOT, SANITIZED, skip

sys.path += [str(ROOT / path) for path in ("tests/etcd", "tests/zookeeper", "jepsen", ".")]
from cost.benchmark import Client, Http  # noqa: E402
from cost.lockstep import build_libraries, read_profile, shared_words  # noqa: E402

PROFILE = """events: Ir Dr Dw I1mr D1mr D1mw ILmr DLmr DLmw sysCount sysTime
ob=coordd
fn=serve()
0 700 80
cfn=operator new(unsigned long)
calls=5 0
cfn=operator new(unsigned long, void*)
calls=100 0
cfn=calloc
calls=2 0
cfn=malloc_usable_size
calls=100 0
ob=/tmp/allocated_bytes.so
fn=operator new(unsigned long)
16 30 5
cfn=operator new(unsigned long)
calls=5 0
* 200 40
+2 20
ob=libstdc++.so.6
fn=operator new(unsigned long)
cfn=malloc
calls=5 0
totals: 950 300 200 90 80 70 40 20 1 3
"""
# Each kind of allocation has a bit of its own in the sum.
ALLOCATING = """#include <malloc.h>
#include <cstdlib>
#include <new>
#include <thread>
int main(int count, char**) {
  std::thread([&] { return count > 1 ? malloc(1 << 20) : nullptr; }).join();
  if (count == 1) return 0;
  const std::align_val_t align{8};
  void* block = realloc(malloc(1), 2);
  void* blocks[] = {calloc(2, 2), memalign(8, 8), aligned_alloc(8, 16), operator new(32), operator new[](64),
                    operator new(128, std::nothrow), operator new[](256, std::nothrow), operator new(512, align),
                    operator new[](1024, align), operator new(2048, align, std::nothrow),
                    operator new[](4096, align, std::nothrow)};
  return posix_memalign(&block, 8, 8192);
}
"""


class Cost(unittest.IsolatedAsyncioTestCase):
    def test_each_allocation_counts_once(self):
        self.assertEqual(read_profile(PROFILE),
                         {"instructions": 900, "system_calls": 3, "cache_misses": 61, "allocations": 7})

    def test_each_byte_of_the_main_thread_counts_once(self):
        with tempfile.TemporaryDirectory() as name:
            folder = Path(name)
            build_libraries(folder)
            subprocess.run(["c++", "-std=c++23", "-pthread", "-xc++", "-", "-o", folder / "program"],
                           input=ALLOCATING, text=True, check=True)

            def allocated(*arguments):
                words = shared_words(folder / "sum")
                subprocess.run([folder / "program", *arguments], check=True,
                               env={"LD_PRELOAD": folder / "allocated_bytes.so", "ALLOCATED_BYTES": folder / "sum"})
                return words[0]
            self.assertEqual(allocated("all") - allocated(), 16383)

    def test_help_needs_no_packages(self):
        subprocess.run([sys.executable, "-S", ROOT / "tests/bench/run", "--help"], stdout=subprocess.PIPE, check=True)

    async def test_a_lost_put_fails_the_next_get(self):
        client = Client(mock.Mock(Http), b"key")
        client.wire.call.return_value = client.key.sent
        await client.get()
        await client.put()
        with self.assertRaisesRegex(AssertionError, "wrong value"):
            await client.get()

    def count(self, threads, *flags):
        if SANITIZED:
            skip("valgrind cannot run a sanitized program")
        run = subprocess.run([sys.executable, ROOT / "tests/bench/run", "cost", "--json", "--protocols=native",
                              "--batch=20", "--rounds=5", *flags], capture_output=True, text=True,
                             env=os.environ | {"COORD_IO_THREADS": str(threads)})
        if run.returncode == 77:
            skip(run.stderr.rpartition("skipped: ")[2].strip())
        self.assertEqual(run.returncode, 0, run.stderr)
        print(run.stdout, end="")
        return map(json.loads, run.stdout.splitlines())

    def test_threads_count_apart(self):
        (get,) = self.count(1, "--sides=coord", "--requests=get")
        self.assertLess(get["coord"]["system_calls"], 2)
        self.assertGreaterEqual(get["coord"]["thread_system_calls"], 2)  # a read and a write
        self.assertGreater(get["coord"]["thread_instructions"], 1000)

    def test_two_copies_of_a_program_agree(self):
        with tempfile.TemporaryDirectory() as folder:
            get, put = self.count(0, f"--release={BIN}", "--requests=get,put", f"--profiles={folder}")
            self.assertEqual(len(list(Path(folder).iterdir())), 4)
        self.assertGreater(put["coord"]["instructions"], get["coord"]["instructions"])
        for row in get, put:
            self.assertGreater(row["coord"]["system_calls"], 2)  # a read and a write
            self.assertGreater(row["coord"]["allocated_bytes"], 256)  # the value
            self.assertGreater(row["coord"]["cache_misses"], 0)
            for name in "instructions", "allocations", "allocated_bytes", "system_calls":
                self.assertAlmostEqual(row["coord/release"][name], 1, delta=0.02, msg=name)


if __name__ == "__main__":
    unittest.main()
