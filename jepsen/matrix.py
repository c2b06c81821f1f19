"""Many runs in turn, over all workloads and nemeses."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import time
from pathlib import Path

from nemeses import CLIENT_NEMESES
from protocols import PROTOCOLS
from world.sandbox import interrupt

Runs = list[tuple[str, list[str]]]

MAIN_NEMESES = ["kill", "partition", "pause"]
# By protocol. Every workload and every nemesis of members; for etcd, the main nemeses.
SHORT: dict[str, Runs] = {
    "coord": [
        ("registers", ["kill", "partition", "power"]),
        ("set", ["power", "loss", "damage"]),
        ("bank", ["pause", "one-way", "upgrade"]),
        ("watch", ["partition", "kill", "transfer"]),
        ("lock", ["pause", "partition", "clock-jump"]),
        ("election", ["transfer", "one-way", "members", "break"]),
        ("group", [*MAIN_NEMESES, "break"]),
        ("lease", ["kill", "outage", "clock-drift", "slow"]),
        ("exactly-once", ["kill", "full", "partition", "empty"]),
    ],
    "etcd": [
        ("registers", ["kill", "partition"]),
        ("set", ["power", "loss"]),
        ("bank", ["pause", "one-way"]),
        ("watch", ["partition", "kill"]),
        ("lock", ["pause", "partition"]),
        ("election", ["transfer", "members"]),
        ("lease", ["outage", "clock-drift"]),
    ],
}


def fits(protocol: str, workload: str, nemesis: str) -> bool:
    """Only Coord's own holds can be broken, and only a group's judges allow for clients that stop."""
    if nemesis == "break":
        return workload in ("lock", "election", "group") and protocol not in ("etcd", "zookeeper")
    return workload == "group" or nemesis not in CLIENT_NEMESES


def short(protocol: str) -> tuple[Runs, int]:
    """The runs, and the seconds of each."""
    runs = SHORT.get(protocol) or [(workload, MAIN_NEMESES) for workload in PROTOCOLS[protocol]]
    if "group" in PROTOCOLS[protocol]:
        runs = [*runs, ("group", [*CLIENT_NEMESES, "partition"]), ("lock", ["break", "partition"])]
    return runs, 50 if protocol == "coord" else 30


def night(protocol: str, nemeses: list[str]) -> Runs:
    return [(workload, [nemesis]) for nemesis in nemeses for workload in PROTOCOLS[protocol]
            if fits(protocol, workload, nemesis)]


def run(runs: Runs, left_out: dict[str, str], seconds: int, output: Path, arguments: list[str]) -> int:
    """Runs each in its own process and sandbox. Returns the exit code."""
    signal.signal(signal.SIGTERM, interrupt)
    done = 0
    failed: list[Path] = []
    totals: dict[str, int] = {}
    begin = time.monotonic()
    for number, (workload, nemeses) in enumerate(runs, 1):
        chosen = [nemesis for nemesis in nemeses if nemesis not in left_out]
        if not chosen:
            continue
        folder = output / f"{number:03}-{workload}"
        print(f"\n{number}/{len(runs)}", end=" ", flush=True)
        if one(["--workload", workload, "--nemesis", ",".join(chosen), "--time", f"{seconds}s",
                "--output", str(folder), *arguments]) != 0:
            failed.append(folder)
        done += 1
        if (folder / "result.json").exists():
            for name, count in json.loads((folder / "result.json").read_text())["counts"].items():
                totals[name] = totals.get(name, 0) + count
    print(f"\n{done} runs in {time.monotonic() - begin:.0f} s: "
          + ", ".join(f"{count} {name}" for name, count in sorted(totals.items())))
    for folder in failed:
        print(f"FAILED: {folder / 'report.html'}")
    passed = done > 0 and not failed
    print("passed: no violation, nothing undecided" if passed else "failed")
    return 0 if passed else 1


def one(arguments: list[str]) -> int:
    process = subprocess.Popen([sys.executable, sys.argv[0], *arguments])
    try:
        return process.wait()
    except KeyboardInterrupt:
        process.terminate()
        process.wait()
        raise
