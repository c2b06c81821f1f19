"""Every check is in the rotation of .ci/run, or has a reason in .ci/unscheduled."""

import os
import re
import runpy
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from harness import BIN, ROOT
from outside_suite import read_exceptions
from tiers import list_tests

sys.path.append(str(ROOT / "jepsen"))
from protocols import PROTOCOLS  # noqa: E402


def plan(turn, *flags):
    return subprocess.check_output([ROOT / ".ci/run", "--plan", *flags], text=True,
                                   env=os.environ | {"COORD_CI_TURN": str(turn)})


def selected(tests, arguments):
    """What tests/run takes. Asking ctest would cost seconds each time."""
    flags = dict(zip(arguments[::2], arguments[1::2]))
    if not flags:
        return [test for test in tests if not test.second_tier]
    assert flags.keys() <= {"-L", "-LE", "-I"}, flags
    first, stride = map(int, flags.get("-I", "1,,1").split(",,"))
    return [test for test in tests if any(re.search(flags["-L"], label) for label in test.labels)
            and not any(re.search(flags.get("-LE", "^$"), label) for label in test.labels)][first - 1::stride]


def variants():
    """Maps each check that is an argument of a script to a pattern for its command."""
    benchmarks = re.findall(r"\badd\((?:\w+\.)?(\w+)[,)]", (ROOT / "tests/bench/run").read_text())
    portable = re.findall(r"(?m)^check_(\w+)\(", (ROOT / "tests/package/portable").read_text())
    kinds = [("protocol", PROTOCOLS, "jepsen/run --protocol {} --matrix short --seed"),
             ("benchmark", [name.replace("_", "-") for name in benchmarks], "tests/bench/run {}"),
             ("portable", portable, "tests/package/portable build/dist {}")]
    return {f"{kind}:{name}": command.format(name) + r"\s" for kind, names, command in kinds for name in names}


class Rotation(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        with tempfile.TemporaryDirectory() as folder:  # so that the running ctest keeps its log
            Path(folder, "CTestTestfile.cmake").write_text(f'subdirs("{BIN.parent}")')
            cls.tests = list_tests(["--test-dir", folder])

    def expect_every_check(self, commands):
        tests = [test for arguments in set(re.findall(r"tests/run --strict(.*)", commands))
                 for test in selected(self.tests, arguments.split())]
        words = {os.path.relpath(ROOT / word, ROOT)
                 for word in {*commands.split(), *(word for test in tests for word in test.command)}}
        scripts = {str(path.relative_to(ROOT)) for folder in ("tests", "jepsen") for path in (ROOT / folder).rglob("*")
                   if path.is_file() and (path.name.endswith("_test.py") or os.access(path, os.X_OK))}
        missing = {test.name for test in self.tests} - {test.name for test in tests} | scripts - words
        missing |= {name for name, pattern in variants().items() if not re.search(pattern, commands)}
        # This also fails for a reason that no check needs any more.
        self.assertEqual(missing - read_exceptions(ROOT / ".ci/unscheduled", sorted(missing)), set(),
                         "add these to a part of .ci/run, or give a reason in .ci/unscheduled")

    def test_the_rounds_reach_every_check(self):
        turns = plan(0).count("\nPart: ")
        self.expect_every_check("".join(plan(turns * number) for number in range(6)))

    def test_all_has_every_check(self):
        self.expect_every_check(plan(0, "--all"))

    def test_the_rounds_of_a_sanitized_server_reach_every_test(self):
        script = runpy.run_path(str(ROOT / ".ci/sanitized"))
        self.assertEqual({test.name for each in range(script["ROUNDS"]) for test in script["choose"](self.tests, each)},
                         {test.name for test in script["choose"](self.tests, None)})


class Due(unittest.TestCase):
    script = runpy.run_path(str(ROOT / ".ci/due"))
    rotation = re.findall(r"(?m)^Part: (.*)", plan(0))

    def turns(self, *changed):
        """The part and the round of each turn."""
        covering, count = self.script["covering"](changed), len(self.rotation)
        return [(self.script["choose"](covering, self.rotation[turn % count], turn), turn // count)
                for turn in range(count * 300)]

    def test_one_subject_always_has_its_part(self):
        for path, part in [("client/go/client.go", "programs+benchmarks"), ("raft/transport/link.cc", "asan-server"),
                           ("service/packaging/postinst", "packages+containers"),
                           ("service/packaging/wheels", "portable"), ("tests/package/debian13", "debian13")]:
            self.assertTrue((ROOT / path).exists() and part in self.rotation, path)
            self.assertEqual({name for name, _ in self.turns("raft/core/log.cc", path)}, {part})

    def test_other_changes_follow_the_rotation(self):
        turns = self.turns("raft/core/log.cc", "client/go/README.md", "service/packaging/site/mkdocs.yml")
        self.assertEqual([name for name, _ in turns], self.rotation * 300)

    def test_wide_changes_reach_each_share_of_each_part(self):
        paths = ["client/lib/core.cc", "schema/rpc/loop.cc", "service/packaging/postinst", "service/packaging/wheels"]
        for count in 2, 3, 4:
            self.assertEqual({(name, number % 6) for name, number in self.turns(*paths[:count])},
                             {(name, share) for name in self.rotation for share in range(6)})

    def test_the_run_takes_the_chosen_part_and_names_the_others(self):
        root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(ROOT / ".ci", root / ".ci")
        (root / "tests/releases").mkdir(parents=True)
        shutil.copy(ROOT / "tests/releases/releases.py", root / "tests/releases")

        def output(changed):  # until the part's first script, which is missing
            for name, command in ("setup", ""), ("optional-programs", ""), ("changed", f"printf '{changed}'"):
                (root / ".ci" / name).write_text(f"#!/bin/sh\n{command}")
            return subprocess.run([root / ".ci/run", "--only"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                                  text=True, env=os.environ | {"COORD_CI_TURN": "1"}).stdout

        self.assertIn("\nPart: packages+containers\n", output("tests/package/run"))
        self.assertRegex(output("tests/package/run\nclient/lib/core.cc"), r"\.ci/run --only (programs|packages)\+")


if __name__ == "__main__":
    unittest.main()
