"""Each way to skip, through the project's CMake function and the real ctest, up to the report."""

import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from harness import ROOT

CASE = "class Case(unittest.TestCase):\n  def test_a(self): {}\n  def test_b(self): {}\nunittest.main()"
SCRIPTS = {
    "Passes": "print('skipped: only a word in its output')",
    "Whole": "skip('no etcd')",
    "Part": CASE.format("pass", "skip('no Go')"),
    "Silent": CASE.format("pass", "self.skipTest('')"),
    "Fails": CASE.format("self.fail()", "skip('no Go')"),
}


class Skips(unittest.TestCase):
    def test_every_skip_is_listed_and_fails_unless_its_reason_is_allowed(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        lines = ["cmake_minimum_required(VERSION 3.25)", "project(skips NONE)", "enable_testing()",
                 f'include("{ROOT}/.cmake/tests.cmake")', "add_custom_target(coordd)", "add_custom_target(coordctl)"]
        for name, script in SCRIPTS.items():
            (folder / name).write_text(f"import unittest\nfrom harness import skip\n{script}")
            lines.append(f"coord_python_test({name} {name})")
        (folder / "CMakeLists.txt").write_text("\n".join(lines))
        (folder / "tests").symlink_to(ROOT / "tests")

        def run(*command):
            return subprocess.run(command, cwd=folder, capture_output=True, text=True)

        self.assertEqual(run("cmake", "-GNinja", ".").stderr, "")
        self.assertRegex(run("ctest", "--output-junit", "report").stdout, r"FAILED:\s+5 - Fails")
        report = sys.executable, "tests/support/skips.py", "report"
        self.assertIn(":\n  Part: no Go\n  Silent: it gives no reason\n  Whole: no etcd\n`tests/run --install`",
                      run(*report).stdout)
        for reason, code in ("no etcd", 0), ("no IPv6", 1):
            (folder / "allowed").write_text(f"# a comment\n\n*: no Go\nSilent: *\nWhole: {reason}\n")
            self.assertEqual(run(*report, "--allowed", "allowed").returncode, code)


if __name__ == "__main__":
    unittest.main()
