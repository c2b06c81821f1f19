#!/usr/bin/python3
"""Checks the console's files. Usage: sources_test.py size|types"""

import subprocess
import sys

import node_package
from harness import ROOT, skip

CONSOLE = ROOT / "service/console"
BYTES_MAX = 212 * 1024


def size():
    total = sum(file.stat().st_size for file in CONSOLE.iterdir() if file.suffix in (".html", ".js", ".css", ".svg"))
    print(f"the console has {total} bytes; the limit is {BYTES_MAX}")
    return 0 if 0 < total < BYTES_MAX else 1


def types():
    if missing := node_package.missing():
        skip(f"needs {missing}")
    return subprocess.run([node_package.TOOLS, "tsc", "--project", CONSOLE]).returncode


if __name__ == "__main__":
    sys.exit({"size": size, "types": types}[sys.argv[1]]())
