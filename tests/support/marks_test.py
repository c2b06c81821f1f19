"""A script that marks cases with @slow or @timing is registered for exactly the tiers that its cases are in."""

import ast
import re
import unittest

from harness import ROOT


def mark_of(node, default):
    return next((name for name in map(ast.unparse, node.decorator_list) if name in ("slow", "timing")), default)


def tiers_of(source):
    return {mark_of(method, mark_of(case, "first")) for case in ast.parse(source).body if isinstance(case, ast.ClassDef)
            for method in case.body if getattr(method, "name", "").startswith("test")}


class Tiers(unittest.TestCase):
    def test_no_case_is_left_out(self):
        for script in ROOT.glob("tests/**/*_test.py"):
            if re.search(r"(?m)^ *@(slow|timing)\b", source := script.read_text()):
                folder = next(each for each in script.parents if (each / "CMakeLists.txt").exists())
                calls = re.findall(rf"coord_python_test\(\S+\s+{script.relative_to(folder)}([^)]*)",
                                   (folder / "CMakeLists.txt").read_text())
                with self.subTest(str(script)):
                    self.assertEqual({"first" if "FIRST_TIER" in call else "timing" if "TIMING" in call else "slow"
                                      for call in calls}, tiers_of(source))


if __name__ == "__main__":
    unittest.main()
