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


class Project(unittest.TestCase):
    """A small project with Coord's scripts, presets and CMake modules."""

    def create(self, lines, sources):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(ROOT / ".ci", self.root / ".ci")
        (self.root / "tests").mkdir()
        (self.root / "tests/support").symlink_to(ROOT / "tests/support")
        for name in "CMakePresets.json", "tests/run":
            shutil.copy(ROOT / name, self.root / name)
        lines = ["cmake_minimum_required(VERSION 4.4)", "project(small CXX)", f"set(CMAKE_MODULE_PATH {ROOT}/.cmake)",
                 "include(coord)", "set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)", *lines]
        for name, text in (sources | {"CMakeLists.txt": "\n".join(lines), ".ci/packages": ""}).items():
            (self.root / name).write_text(text)

    def call(self, *command):
        done = subprocess.run(command, cwd=self.root, capture_output=True, text=True,
                              env=os.environ | {"COORD_CMAKE_ARGS": ""})
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout


class Batches(Project):
    def edit(self, *numbers):
        """Returns what a plain build compiles: the number of each source, or "batch" and its number."""
        for number in numbers:
            (self.root / f"{number}.cc").write_text(f"int f{number}() {{ return 1; }}")
        objects = re.findall(r"Building CXX object \S+/(\S+)", self.call("ninja", "-C", "build/dev"))
        return {("batch " if "unity" in name else "") + re.search(r"\d+", name)[0] for name in objects}

    def test_an_edited_source_leaves_its_batch_and_moves_no_other(self):
        sources = {f"{number}.cc": "" for number in range(30)}
        self.create(["set(CMAKE_UNITY_BUILD ON)", f"add_library(library {' '.join(sources)})", "include(edited)"],
                    sources)
        self.call("cmake", "--preset", "dev")
        self.assertEqual(self.edit(), {"batch 0", "batch 1", "batch 2"})
        self.assertEqual(self.edit(1), {"1", "batch 0"})
        self.assertEqual(self.edit(1), {"1"})
        self.assertEqual(self.edit(1, 29), {"1", "29", "batch 2"})
        self.call("cmake", "--preset", "dev")
        self.assertEqual(self.edit(), set())
        self.assertEqual(self.edit(*range(12, 17)), {"batch 1"}, "a pull or a sweep")
        for first in 2, 6, 12:
            self.edit(*range(first, first + 4))
        self.assertEqual(self.edit(16, 17, 18), {"16", "17", "18", "batch 1", "batch 0"}, "the oldest returns")
        self.assertEqual(self.edit(29), {"29"})


class Selection(Project):
    # GoogleTest's own headers would take seconds for each build.
    FRAMEWORK = r"""extern "C" int puts(const char*);
        #define TEST(suite, name) int suite##name = puts(#suite ".\n  " #name);
        #define TEST_P(suite, name) int suite##name = puts("Each/" #suite ".\n  " #name "/Red");
        int main() {}
        """

    def built_for(self, pattern, passes):
        output = self.call("tests/run", "-R", pattern)
        self.assertIn(f"\n{passes} passed, 0 failed", output)
        return set(re.findall(r"Linking CXX \D+ bin/(\S+)", output))

    def test_a_pattern_builds_what_its_tests_run(self):
        tests = {"one": "TEST(One, Works)", "two": "TEST(Two, Works)", "colour": "TEST_P(Colour, Shows)",
                 "shade": "TEST_P(Shade, Shows)"}
        self.create(["enable_testing()", "include(GoogleTest)", "include(tests)", "add_custom_target(installable)",
                     *(f"add_library({name} INTERFACE IMPORTED)"
                       for name in ("GTest::gtest_main", "GTest::gmock", "rapidcheck", "rapidcheck_gtest")),
                     *(f"add_executable({name} main.cc)" for name in ("coordd", "coordctl", "coord-sim")),
                     "add_executable(on_request EXCLUDE_FROM_ALL main.cc)", "add_library(preloaded MODULE main.cc)",
                     "set_target_properties(preloaded PROPERTIES LIBRARY_OUTPUT_DIRECTORY bin)",
                     *(f"coord_test({name} SOURCES {name}.cc LABELS unit)" for name in tests),
                     "add_test(NAME coord-sim.seeds COMMAND coord-sim)", "coord_python_test(Script script.py)",
                     "coord_define_script_programs()"],
                    {f"{name}.cc": f"{self.FRAMEWORK}\n{test}" for name, test in tests.items()} |
                    {"main.cc": "int main() {}", "script.py": ""})
        self.assertEqual(self.built_for(r"^One\.Works$", passes=1), {"one"})
        with open(self.root / "one.cc", "a") as source:
            source.write("\n#define PROPERTY TEST\nPROPERTY(One,\n         IsNew)")
        self.assertEqual(self.built_for("IsNew|seeds", passes=2), {"one", "coord-sim"})
        self.assertEqual(self.built_for("Script|Colour.Shows", passes=2),
                         {"coordd", "coordctl", "libpreloaded.so", "colour"})
        (self.root / "colour.cc").touch()
        self.assertEqual(self.built_for("Colour.Shows/Red", passes=1), {"colour"})
        self.assertEqual(self.built_for("Shade.Shows/Red", passes=1), {"shade", "two"}, "no known name matches")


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
