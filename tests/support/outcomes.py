"""The last lines of a run: how failed tests ended, why others were skipped, and the counts."""

import os
import re
from fnmatch import fnmatchcase
from pathlib import Path
from xml.etree import ElementTree

# Scripts print "skipped: REASON". GoogleTest prints "FILE:LINE: Skipped", and the reason on the next line.
REASON = re.compile(r"(?:\bskipped: |: Skipped\n|: cannot test: )(.+)")


def is_skipped(case: ElementTree.Element) -> bool:
    """ctest also writes <skipped> for a test whose program is missing, and counts that test as failed."""
    return case.attrib["status"] == "disabled" or any("SKIP_" in tag.attrib["message"] for tag in case.iter("skipped"))


def reasons_of(case: ElementTree.Element) -> set[str]:
    unstated = "disabled" if case.attrib["status"] == "disabled" else "it gives no reason"
    return set(REASON.findall(case.findtext("system-out", ""))) or {unstated}


def report(junit: Path, allowed: Path | None, left: list[str]) -> bool:
    """Returns false if no pattern in `allowed` matches a skip. `left` has the names of the tests that were left out."""
    cases = list(ElementTree.parse(junit).iter("testcase"))
    skipped = list(filter(is_skipped, cases))
    failed = [case for case in cases if case.attrib["status"] != "run" and case not in skipped]
    for case in failed:
        print(f"\n{case.attrib['name']} ended with:", *case.findtext("system-out", "").splitlines()[-25:], sep="\n  ")
    skips = sorted(f"{case.attrib['name']}: {reason}" for case in skipped for reason in reasons_of(case))
    if skips:
        print("\nSkipped, wholly or in part:", *skips, sep="\n  ")
        print("`tests/run --install` installs the programs that tests need.")
    patterns = allowed.read_text().splitlines() if allowed else ["*"]
    if refused := [skip for skip in skips if not any(fnmatchcase(skip, pattern) for pattern in patterns)]:
        print(f"Failed, because {allowed} does not allow these skips:", *refused, sep="\n  ")
    print(f"\nThe seed was {os.environ['COORD_TEST_SEED']}.")
    print(f"{len(cases) - len(failed) - len(skipped)} passed, {len(failed)} failed, {len(skipped)} skipped")
    if left:
        # Until its program is built, a test with parameters counts once.
        bound = " or more" if any(name.endswith("_NOT_BUILT") for name in left) else ""
        print(f"{len(left)}{bound} left to `tests/run --all`")
    return not refused
