"""Lists the tests that ctest skipped, wholly or in part, with their reasons, after the last lines of failed ones."""

from __future__ import annotations

import argparse
import re
import sys
from fnmatch import fnmatchcase
from pathlib import Path
from xml.etree import ElementTree

# Scripts print "skipped: REASON". GoogleTest prints "FILE:LINE: Skipped", and the reason on the next line.
REASON = re.compile(r"(?:\bskipped: |: Skipped\n|: cannot test: )(.+)")


def skips_in(report: Path) -> list[tuple[str, str]]:
    """A test's name and a reason, for each reason."""
    skips = []
    for case in ElementTree.parse(report).iter("testcase"):
        if case.attrib["status"] in ("notrun", "disabled"):
            unstated = "disabled" if case.attrib["status"] == "disabled" else "it gives no reason"
            reasons = set(REASON.findall(case.findtext("system-out", ""))) or {unstated}
            skips += [(case.attrib["name"], reason) for reason in reasons]
    return sorted(skips)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("report", type=Path, help="the file of ctest --output-junit")
    parser.add_argument("--allowed", type=Path, help="fail unless a pattern in this file matches each 'TEST: REASON'")
    options = parser.parse_args()
    for case in ElementTree.parse(options.report).iterfind("testcase[@status='fail']"):
        print(f"\n{case.attrib['name']} ended with:", *case.findtext("system-out", "").splitlines()[-25:], sep="\n  ")
    skips = [f"{name}: {reason}" for name, reason in skips_in(options.report)]
    if not skips:
        print("\nNo test was skipped.")
        return
    print("\nSkipped, wholly or in part:", *skips, sep="\n  ", flush=True)
    if options.allowed is None:
        print("`tests/run --install` installs the programs that tests need, and runs the tests again.")
        return
    patterns = options.allowed.read_text().splitlines()
    if refused := [skip for skip in skips if not any(fnmatchcase(skip, pattern) for pattern in patterns)]:
        sys.exit("\n  ".join([f"Failed, because {options.allowed} does not allow these skips:", *refused]))


if __name__ == "__main__":
    main()
