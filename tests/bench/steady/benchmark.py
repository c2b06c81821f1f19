"""The benchmark `steady`: its programs, the runs of a case, and the table."""

import contextlib
import dataclasses
import itertools
import json
import multiprocessing
import os
import shutil
import subprocess
import sys
import tempfile
import time
from argparse import Namespace
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from driver import GOPATH, build, note_other_load, programs_of, say
from harness import BIN, ROOT
from security import Security
from steady.cases import Case, Run, judge, medians, select
from steady.sides import SCRATCH, Side
from world import distance, sandbox
from world.network import Network

HERE = Path(__file__).parent
SIDES = ("coord", "release", "etcd")


def steady(options: Namespace) -> None:
    """Requests at a fixed rate, on slow disks and long links. Fails if Coord is worse than a release or than etcd."""
    prepare(options)
    if not options.json:
        print("| case | load and surroundings | coord: median; p99 in ms | release | etcd | runs | verdict |\n"
              + "|---" * 7 + "|", flush=True)
    verdicts: Counter[str] = Counter()
    for number, (name, case) in enumerate(select(options.cases).items()):
        try:
            runs = [run_case(options, case, number + turn) for turn in range(options.runs)]
            while judge(medians(runs[:options.runs])).startswith("MISSED") and len(runs) < options.runs_on_miss:
                say("  repeating after", row(name, case, runs[-1:]))
                runs.append(run_case(options, case, number + len(runs)))
        except (AssertionError, OSError) as error:  # the other cases are still worth their time
            say(f"Case {name} ({case}) could not run: {error}")
            verdicts["could not run"] += 1
            continue
        verdict = judge(medians(runs))
        verdicts[verdict.split(":")[0]] += 1
        record = dataclasses.asdict(case) | medians(runs) | {"case": name, "runs": runs, "verdict": verdict}
        print(json.dumps(record) if options.json else row(name, case, runs), flush=True)
    say("Cases:", ", ".join(f"{count} {verdict}" for verdict, count in verdicts.items()))
    sys.exit(1 if verdicts["MISSED"] else 2 if verdicts["could not run"] or not verdicts["ok"] else 0)


def prepare(options: Namespace) -> None:
    """Finds or builds all programs, and enters the sandbox."""
    if options.coord == BIN:
        build(packages=True)
    options.release = programs_of(options.release)
    etcd = options.etcd or Path(subprocess.check_output(ROOT / "tests/etcd/find-etcd", text=True).strip())
    options.etcd = etcd / "etcd" if etcd.is_dir() else etcd
    for side, program in zip(SIDES, (options.coord / "coordd", options.release / "coordd", options.etcd)):
        say(f"{side}:", sandbox.sh(str(program), "--version").splitlines()[0])
    note_other_load()
    sandbox.enter()
    options.dir = tempfile.tempdir = str(SCRATCH)
    shutil.copytree(ROOT / "client/go", SCRATCH / "src/coord.example/coord.git/client/go")
    subprocess.run(["go", "build", "-o", SCRATCH / "generator"], cwd=HERE / "generator", check=True,
                   env=os.environ | {"GO111MODULE": "off", "GOPATH": f"{SCRATCH}:{GOPATH}"})
    sandbox.sh("c++", "-std=c++23", "-o", str(SCRATCH / "slow-disk"), str(HERE / "slow_disk.cc"))


@contextlib.contextmanager
def new_network(case: Case) -> Iterator[Network]:
    sandbox.unshare(sandbox.CLONE_NEWNET)
    network = Network(["n1", "n2", "n3", "n4"][:4 if case.at == "learner" else 3])
    try:
        distance.separate(network, mbit=0, rtt_ms=case.rtt_ms)
        for node, peer in itertools.permutations(network.address, 2):
            # Linux's default, on any host. BBR paces its frames, which multiplies the carrier's work.
            sandbox.sh("ip", "-n", node, "route", "change", network.address[peer], "dev", peer,
                       "src", network.address[node], "congctl", "cubic")
        yield network
    finally:
        for carrier in multiprocessing.active_children():
            carrier.kill()
            carrier.join()
        for node in network.address:
            sandbox.sh("ip", "netns", "delete", node)


def run_case(options: Namespace, case: Case, turn: int) -> Run:
    """Starts a new cluster for each side at once, and loads one at a time. The order reverses with each turn."""
    with new_network(case) as network, contextlib.ExitStack() as stack:
        hosts = list(network.address.values())
        security = Security("certificate", 1, hosts=hosts, binaries=options.coord) if case.users else None
        sides = [stack.enter_context(Side(options, name, case)) for name in SIDES[::-1 if turn % 2 else 1]
                 if (name, case.load) != ("etcd", "zookeeper")]
        with ThreadPoolExecutor() as pool:
            for started in [pool.submit(side.start, network, security) for side in sides]:
                started.result()
        warmup_s, seconds = options.warmup, options.duration
        if case.load == "burst":
            time.sleep(options.quiet)
            warmup_s, seconds = 0, seconds / 2
        run = {}
        for side in sides:
            with side:
                run[side.name] = side.measure(warmup_s=warmup_s, seconds=seconds)
    return run


def row(name: str, case: Case, runs: list[Run]) -> str:
    """A row of a Markdown table. It shows the failures and leader changes of all runs, which a median could hide."""
    cells = dict.fromkeys(SIDES, "")
    for side, figures in medians(runs).items():
        fails, requests, changes = (sum(run[side][count] for run in runs)
                                    for count in ("fails", "requests", "leader_changed"))
        cells[side] = (f"{figures['p50_ms']:.0f}; {figures['p99_ms']:.0f}"
                       + (f", alone {figures['alone_p50_ms']:.0f}, {figures['watched_mb']:.0f} MB watched"
                          if case.load == "watchers" else "")
                       + f", {fails} of {requests} fail" * bool(fails) + ", new leader" * bool(changes))
    return f"| {name} | {case} | {' | '.join(cells.values())} | {len(runs)} | {judge(medians(runs))} |"
