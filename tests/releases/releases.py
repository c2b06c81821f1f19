"""The releases, and their programs."""

import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
# Commit and feature level, oldest first.
LEVELS = {"430f445": 1, "073bbdb": 3, "e9fc1b22": 4, "5c88443d": 5, "3a0882e6": 6, "b28c5474": 7, "9fd3b222": 8,
          "d4802e7a": 9, "a46f3ab0": 9}
NEWEST = list(LEVELS)[-1]  # the only one whose programs still run
PINNED = list(LEVELS)[1:]  # the first one has only killed.tar.xz here
ARCHIVED = list(LEVELS)[4:]  # they have `snapshot follow`
SAME_FORMAT = list(LEVELS)[2:]  # their backups and records are still written byte for byte


def in_history(release: str) -> bool:
    return subprocess.run(["git", "cat-file", "-e", f"{release}^{{commit}}"], cwd=HERE,
                          stderr=subprocess.DEVNULL).returncode == 0


def build(release: str, *targets: str) -> Path:
    """Returns the release's tree. The programs are in its build/release/bin."""
    if subprocess.run([HERE / "build", release, *targets]).returncode != 0:
        sys.exit(f"cannot build {release}")
    return HERE.parents[1] / "build/releases" / release
