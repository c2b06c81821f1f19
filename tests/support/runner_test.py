"""The runner, from the project's CMake functions through the real ctest to the report; and CI's decisions."""

import os
import re
import runpy
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from harness import ROOT
from tiers import Test

CASE = "class Case(unittest.TestCase):\n  def test_a(self): {}\n  def test_b(self): {}\nunittest.main()"
SCRIPTS = {
    "Passes" + "WithALongName" * 10: ("FIRST_TIER", "print('skipped: only a word in its output')"),
    "Fails": ("", CASE.format("self.fail()", "skip('no Go')")),
    "Whole": ("FIRST_TIER", "skip('no etcd')"),
    "Part": ("FIRST_TIER", CASE.format("pass", "skip('no Go')")),
    "Measures": ("TIMING", "pass"),
    "Silent": ("FIRST_TIER", CASE.format("pass", "self.skipTest('')")),
}


class Runner(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        lines = ["cmake_minimum_required(VERSION 4.4)", "project(runner NONE)", "enable_testing()",
                 f'include("{ROOT}/.cmake/tests.cmake")', "add_custom_target(coordd)", "add_custom_target(coordctl)",
                 "add_test(Missing no-such-program)", "set_tests_properties(Missing PROPERTIES LABELS slow)"]
        for name, (tier, script) in SCRIPTS.items():
            (cls.folder / name).write_text(f"import unittest\nfrom harness import skip\n{script}")
            lines.append(f"coord_python_test({name} {name} {tier})")
        (cls.folder / "CMakeLists.txt").write_text("\n".join(lines))
        (cls.folder / "tests").symlink_to(ROOT / "tests")
        subprocess.run(["cmake", "-GNinja", "."], cwd=cls.folder, check=True)

    def run_tests(self, *arguments, passes=True):
        done = subprocess.run(["tests/support/ctest", ".", *arguments], cwd=self.folder, capture_output=True, text=True,
                              env=os.environ | {"COLUMNS": "80"})
        self.assertEqual(done.returncode == 0, passes, done)
        return done.stdout

    def test_the_first_tier_lists_its_skips_and_counts_the_rest(self):
        output = self.run_tests()
        self.assertIn(":\n  Part: no Go\n  Silent: it gives no reason\n  Whole: no etcd\n`tests/run --install`", output)
        self.assertEqual(output.splitlines()[-2:], ["1 passed, 0 failed, 3 skipped", "3 left to `tests/run --all`"])
        self.assertEqual([len(line) for line in output.splitlines() if "WithALongName" in line], [80])

    def test_all_counts_a_missing_program_as_a_failure(self):
        self.assertEqual(self.run_tests("--all", passes=False).splitlines()[-1], "2 passed, 2 failed, 3 skipped")

    def test_exclusions_add_to_the_tier(self):
        self.assertIn("\n1 passed, 0 failed, 1 skipped\n2 left", self.run_tests("-LE", "timing", "-E", "Whole|Part"))

    def test_the_second_tier_runs_where_there_is_no_first(self):
        self.assertTrue(self.run_tests("-R", "Measures").endswith("\n1 passed, 0 failed, 0 skipped\n"))

    def test_a_rerun_finds_a_test_whose_number_has_changed(self):
        self.run_tests("--all", "-R", "Fails", passes=False)
        log = self.folder / "Testing/Temporary/LastTestsFailed.log"
        log.write_text("2:" + log.read_text().partition(":")[2])
        self.assertIn("\n0 passed, 1 failed", self.run_tests("--rerun-failed", passes=False))

    def test_a_skip_fails_unless_its_reason_is_allowed(self):
        for reason in "no etcd", "no IPv6":
            (self.folder / "allowed").write_text(f"# a comment\n\n*: no Go\nSilent: *\nWhole: {reason}\n")
            self.run_tests("--allowed", "allowed", "-R", "Whole", passes=reason == "no etcd")


class Setup(unittest.TestCase):
    def test_it_configures_only_for_a_change(self):
        """Configuring breaks a ctest that reads the same folder."""
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(ROOT / ".ci", root / ".ci")
        (root / ".ci/packages").write_text("")
        presets = Path(shutil.copy(ROOT / "CMakePresets.json", root))
        (root / "CMakeLists.txt").write_text("cmake_minimum_required(VERSION 4.4)\nproject(setup NONE)\n"
                                             'message(STATUS "tests ${COORD_TESTS}, A=${A}")')

        def configured(*flags):
            output = subprocess.check_output([root / ".ci/setup", *flags, "release"], text=True)
            return re.findall(r"(?m)^-- (tests .*)", output)

        self.assertEqual(configured("--without", "tests"), ["tests OFF, A="])
        self.assertEqual(configured("--without", "tests"), [])
        self.assertEqual(configured(), ["tests ON, A="])
        self.assertEqual(configured("-DA=10"), ["tests ON, A=10"])
        self.assertEqual(configured("-DA=1"), ["tests ON, A=1"])
        self.assertEqual(configured("-DA=1") + configured(), [])
        presets.write_text(presets.read_text().replace('"COORD_TESTS": "ON"', '"COORD_TESTS": "ON", "A": "2"'))
        self.assertEqual(configured(), ["tests ON, A=2"])


class Share(unittest.TestCase):
    TESTS = [*(Test(0, f"Http{number}", ["slow"], []) for number in range(8)), Test(0, "EtcdKv", ["timing"], []),
             Test(0, "Edited", ["slow"], [str(ROOT / "tests/a.py")]),
             Test(0, "EtcdQuick", ["unit"], []), Test(0, "EtcdPart", ["slow", "slow-seeds"], [])]

    def turns(self, *changed):
        script = runpy.run_path(str(ROOT / ".ci/share"))
        return [[test.name for test in script["share"](self.TESTS, changed, turn)] for turn in range(20)]

    def test_every_turn_follows_the_change(self):
        self.assertEqual(self.turns("service/etcd/kv.cc", "tests/a.py"), [["Edited", "EtcdKv"]] * 20)

    def test_many_covering_tests_take_turns(self):
        turns = self.turns("service/http/server.cc")
        self.assertEqual(set(map(len, turns)), {4})
        self.assertEqual(set(sum(turns, [])), {test.name for test in self.TESTS[:8]})


class Jobs(unittest.TestCase):
    def jobs(self, membership, limits, **variables):
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        files = {"proc/self/cgroup": membership, "proc/meminfo": f"MemTotal:  {31 << 20} kB"}
        for name, text in (files | {f"sys/fs/cgroup/{name}": text for name, text in limits.items()}).items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(f"{text}\n")
        # nproc prints OMP_NUM_THREADS.
        return int(subprocess.check_output([ROOT / ".ci/jobs", root], env={"OMP_NUM_THREADS": "64", **variables}))

    def test_the_lowest_limit_decides(self):
        self.assertEqual(self.jobs("0::/", {"cpu.max": "max 100000", "memory.max": "max"}), 15)
        self.assertEqual(self.jobs("0::/", {}, OMP_NUM_THREADS="6"), 6)
        self.assertEqual(self.jobs("0::/a/b", {"a/cpu.max": "300000 100000", "a/b/cpu.max": "500000 100000"}), 3)
        self.assertEqual(self.jobs("0::/", {"cpu.max": "800000 100000", "memory.max": 4 * 10**9}), 2)
        self.assertEqual(self.jobs("0::/", {"cpu.max": "20000 100000"}), 1)
        self.assertEqual(self.jobs("0::/", {"memory.max": 1 << 30}, COORD_JOBS="5"), 5)

    def test_version_1_in_a_container(self):
        membership = "4:memory:/docker/a\n1:cpu,cpuacct:/docker/a"
        for quota, memory, jobs in (200000, 2**63 - 4096, 2), (-1, 6 << 30, 3):
            limits = {"cpu,cpuacct/cpu.cfs_quota_us": quota, "cpu,cpuacct/cpu.cfs_period_us": 100000,
                      "memory/memory.limit_in_bytes": memory}
            self.assertEqual(self.jobs(membership, limits), jobs)


if __name__ == "__main__":
    unittest.main()
