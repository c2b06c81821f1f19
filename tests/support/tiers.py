"""The tests that ctest knows, and their tiers (.cmake/tests.cmake)."""

import json
import subprocess
import sys
from collections.abc import Iterable
from dataclasses import dataclass


@dataclass
class Test:
    number: int  # its position in the list, from 1
    name: str
    labels: list[str]
    command: list[str]

    @property
    def second_tier(self) -> bool:
        return "slow" in self.labels or "timing" in self.labels


def list_tests(arguments: list[str]) -> list[Test]:
    """Those that ctest would run with these arguments."""
    listed = subprocess.run(["ctest", *arguments, "--show-only=json-v1"], stdout=subprocess.PIPE, text=True)
    if listed.returncode != 0:
        sys.exit(listed.returncode)
    tests = []
    for number, test in enumerate(json.loads(listed.stdout)["tests"], 1):
        properties = {each["name"]: each["value"] for each in test.get("properties", [])}
        tests.append(Test(number, test["name"], properties.get("LABELS", []), test.get("command", [])))
    return tests


def selection(tests: Iterable[Test]) -> str:
    """The value of ctest's -I, beside the arguments that listed the tests. Two -LE would not add up."""
    return ",".join(["0,0,0", *(str(test.number) for test in tests)])
