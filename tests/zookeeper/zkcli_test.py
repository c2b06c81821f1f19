#!/usr/bin/python3
"""Runs zkcli_commands.txt in zkCli.sh against ZooKeeper and against Coord, and compares what each command prints.

Only times, zxids and session ids are normalized: zxids to their rank, and session ids, which are random in Coord, to
the order of their appearance.
"""

import difflib
import os
import re
import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import STEADY, slow
from raw_client import Coord
from reference import QUICK_JVM, ZooKeeper, require

ZKCLI = "/usr/share/zookeeper/bin/zkCli.sh"
# Another thread prints the events, at any point in a command's output.
EVENT = re.compile(r"\n(WATCHER::|WatchedEvent .*)\n")


def rank(text, label, order):
    """Replaces the numbers after `label` by their place in `order(numbers)`. Zero stays zero."""
    pattern = re.compile(rf"({label} = )(0x[0-9a-f]+)")
    numbers = order(dict.fromkeys([0, *(int(match[2], 16) for match in pattern.finditer(text))]))
    return pattern.sub(lambda match: f"{match[1]}#{numbers.index(int(match[2], 16))}", text)


def transcript(address, commands):
    # The thread of the events also completes `sync`, so its line comes after all events of the command before it.
    script = "".join(f"{command}\nsync /\n" for command in ["whoami", *commands])
    flags = [*QUICK_JVM, "-Dzookeeper.sasl.client=false", "-Dfile.encoding=UTF-8", "-Duser.timezone=UTC"]
    output = subprocess.run([ZKCLI, "-server", address], input=script, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                            encoding="utf-8", timeout=240, env={**os.environ, "JVMFLAGS": " ".join(flags)}).stdout
    output = rank(rank(output, "[cmp]Zxid", sorted), "ephemeralOwner", list)
    output = re.sub(r"(?m)([cm]time = )(?!.* 1970$).*", r"\1TIME", output)
    sections = output.split("Sync is OK\n")[1:-1]
    assert len(sections) == len(commands), f"{len(sections)} of {len(commands)} commands ran:\n{output[-2000:]}"
    lines = []
    for command, section in zip(commands, sections):
        events = [event for event in re.findall(r"WatchedEvent .*", section) if not event.endswith("path:null")]
        lines += [f"> {command}", *EVENT.sub("", section).splitlines(), *events]
    return lines


class ZkCli(unittest.TestCase):
    def test_Node_IsCreatedWatchedAndDeleted(self):
        with Coord(1, STEADY) as coord:
            lines = transcript(coord.endpoints, ["create -e /a one", "get -w /a", "delete /a", "ls /"])
        self.assertRegex("\n".join(lines), r"(?s)\nCreated /a\n.*\none\n.*NodeDeleted path:/a.*\n\[zookeeper\]")

    @slow
    def test_Commands_PrintTheSame(self):
        lines = Path(__file__).with_name("zkcli_commands.txt").read_text(encoding="utf-8").splitlines()
        commands = [line for line in lines if line and not line.startswith("#")]
        with ZooKeeper() as zookeeper, Coord(1) as coord, ThreadPoolExecutor() as pool:
            expected, actual = pool.map(lambda cluster: transcript(cluster.endpoints, commands), [zookeeper, coord])
        if expected != actual:
            self.fail("\n".join(difflib.unified_diff(expected, actual, "ZooKeeper", "Coord", n=12, lineterm="")))
        print(*actual, f"{len(commands)} commands printed the same", sep="\n")


if __name__ == "__main__":
    require(ZKCLI)
    unittest.main()
