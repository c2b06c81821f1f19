"""The benchmarks of continuous backup. Each is a command of `run`, whose help shows its docstring."""

import contextlib
import functools
import json
import os
import re
import signal
import subprocess
import sys
import time
from argparse import Namespace
from collections.abc import Iterator
from pathlib import Path

from driver import Measurements, alternate, build, new_cluster, run_load, say
from harness import BIN, ENVIRONMENT, Cluster, eventually
from results import Figures, Results


@contextlib.contextmanager
def following(cluster: Cluster) -> Iterator[subprocess.Popen[bytes]]:
    folder = cluster.directory / "archive"
    command = [f"{BIN}/coordctl", "--endpoints", cluster.endpoints, "snapshot", "follow", str(folder)]
    with subprocess.Popen(command, env=ENVIRONMENT, stderr=subprocess.DEVNULL) as process:
        try:
            eventually("the archive has a backup", lambda: list(folder.glob("*.backup")))
            yield process
        finally:
            process.kill()


def follow(options: Namespace) -> None:
    """Puts while `snapshot follow` runs or is frozen, against puts without it."""
    def measure(state: str, load: str, side: str) -> Measurements:
        with new_cluster(options, "coord") as cluster, contextlib.ExitStack() as stack:
            if side == "follow":
                stack.enter_context(following(cluster)).send_signal(signal.SIGSTOP if state == "frozen" else 0)
            yield f"{state}/{load}", run_load(options, cluster, "native", load, int(load.split("@")[1]))
    build("load-bench")
    alternate(options, ["follow", "alone"], *(functools.partial(measure, state, load)
                                              for load in options.loads for state in ("running", "frozen")))


def timed_replay(folder: Path, revision: int) -> Figures:
    command = [f"{BIN}/coordctl", "snapshot", "replay", str(folder), f"{folder}.backup", "--rev", str(revision)]
    began, peak_kib = time.monotonic(), 0
    with subprocess.Popen(command, env=ENVIRONMENT | {"TMPDIR": str(folder.parent)}, stdout=2) as process:
        while process.poll() is None:
            # Not the resident size, which counts mapped pages that the kernel can drop.
            if found := re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text()):
                peak_kib = max(peak_kib, int(found[1]))
            time.sleep(0.01)  # the sampling interval
    assert process.returncode == 0, "the replay failed"
    return {"ops_s": revision / (time.monotonic() - began), "peak_mib": peak_kib / 1024}


def replay(options: Namespace) -> None:
    """Replays N puts from an archive's first backup, and then ten times as many. Fails if the first is slower than the
    cluster was, or if the second takes over twice its memory."""
    build("coord-bench")
    options.dir.mkdir(parents=True, exist_ok=True)
    (load,), results = options.loads, Results(["replay", "cluster"])
    with new_cluster(options, "coord") as cluster:
        folder, revision, rate = cluster.directory / "archive", 0, 0.0
        with following(cluster) as process:
            while revision < 10 * options.writes:
                rate = max(rate, run_load(options, cluster, "libcoord", load, value_size=options.value_size)["ops_s"])
                revision = json.loads(cluster.coordctl("-o", "json", "put", "last", "x").stdout)["revision"]
                say(f"revision {revision}")
            cluster.coordctl("snapshot", "save", "/dev/null")  # takes long enough for the archive to catch up
            process.terminate()
            process.wait()
        for member in cluster.members:
            member.kill()
        for later in sorted(folder.glob("*.backup"))[1:]:
            later.unlink()
        for writes in options.writes, 10 * options.writes:
            results.add(f"{writes} writes", "cluster", {"ops_s": rate})
            for _ in range(options.runs):
                os.sync()
                results.add(f"{writes} writes", "replay", timed_replay(folder, writes))
    results.show(options.json)
    few, many = (results.summary(each)["replay"] for each in results.runs)
    if few["ops_s"] < rate or many["peak_mib"] > 2 * few["peak_mib"]:
        sys.exit("not reached: the cluster's rate, or ten times the writes in twice the memory")
