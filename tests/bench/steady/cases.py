"""The cases of `steady`, and the verdict on their figures."""

import math
import random
import statistics
from dataclasses import dataclass

from results import Figures

Run = dict[str, Figures]  # by side; "coord" is the build under test
LOADS = ("updates", "locks", "zookeeper", "updates", "burst", "watchers")  # consecutive seeds take these in turn
QUIET_RATE, QUIET_BYTES = 50, 10  # of the measured writer beside the watchers
WATCHERS_DELAY_MS_MAX = 20  # by which they may raise its median


@dataclass(frozen=True)
class Case:
    load: str
    rate: int  # requests a second
    value_bytes: int
    clients: int  # for updates, a burst and watchers: the watchers, beside one writer
    sync_ms: tuple[float, float]  # each sync takes a uniformly drawn time in this range
    rtt_ms: int  # between any two members
    slowing: bool = False  # syncs take `first_share` of their time at first, and all of it from mid-measurement
    at: str = "follower"
    users: bool = False

    @property
    def first_share(self) -> float:
        return 0.1 if self.slowing else 1

    def __str__(self) -> str:
        size = f" of {self.value_bytes} B" if self.value_bytes else ""
        syncs = " to ".join(f"{each:g}" for each in sorted(set(self.sync_ms)))
        load = f"a quiet writer beside {self.clients} watchers of" if self.load == "watchers" else self.load
        return (f"{load} {self.rate}/s{size}, {'slowing ' * self.slowing}syncs of {syncs} ms, "
                f"{self.rtt_ms} ms apart, at a {self.at}{', users' * self.users}")


NAMED = {"zones": Case("updates", 300, 3000, 2, sync_ms=(1, 3), rtt_ms=2, users=True),
         "slow-disk": Case("updates", 200, 10_000, 2, sync_ms=(5, 60), rtt_ms=0),
         "regions": Case("updates", 200, 10_000, 2, sync_ms=(1, 3), rtt_ms=70, users=True),
         "watchers": Case("watchers", 50, 10_000, 1000, sync_ms=(1, 3), rtt_ms=0)}


def draw(seed: int) -> Case:
    choose, load = random.Random(seed).choice, LOADS[seed % len(LOADS)]
    at = ["follower", "follower", "learner"]
    if load == "watchers":  # slow disks and long links would hide the delay that the watchers cause
        return Case(load, *choose([(100, 200, 3000), (50, 2000, 2000), (50, 10_000, 1000), (20, 10_000, 2000)]),
                    sync_ms=(1, choose([1, 3, 5])), rtt_ms=choose([0, 2]), at=choose(at), users=choose([False, True]))
    rate, value_bytes = choose({"updates": [(40, 30_000), (100, 10_000), (150, 10_000), (100, 1000), (200, 3000)],
                                "locks": [(50, 0), (75, 0), (100, 0)],
                                "zookeeper": [(150, 10_000), (200, 1000), (300, 100)],
                                "burst": [(70, 30_000), (200, 10_000), (300, 3000)]}[load])
    sync_ms = choose([2, 5, 10, 25, 40, 60, 100])
    return Case(load, rate, value_bytes, clients=choose([10, 20] if load == "locks" else [1, 2, 3]),
                sync_ms=(sync_ms / choose([1, 10]), sync_ms), rtt_ms=choose([0, 0, 2, 10, 30, 70, 150]),
                slowing=choose([False, False, True]), at=choose(at), users=choose([False, True]))


def select(words: list[str]) -> dict[str, Case]:
    """Each word is a name, a seed, or a range of seeds such as 1-40."""
    cases: dict[str, Case] = {}
    for word in words:
        first, _, last = word.partition("-")
        cases |= {word: NAMED[word]} if word in NAMED else {
            str(seed): draw(seed) for seed in range(int(first), int(last or first) + 1)}
    return cases


def medians(runs: list[Run]) -> Run:
    """Noise excuses no wrong result and no failure of this build, so one of those in any run remains."""
    return {side: {name: max(values) if name == "wrong" or (side, name) == ("coord", "fails")
                   else statistics.median(values)
                   for name in figures for values in [[run[side][name] for run in runs]]}
            for side, figures in runs[0].items()}


def judge(run: Run) -> str:
    """Returns "ok", "not counted" if no other side serves the case, or "MISSED: " and the reasons."""
    ours = run["coord"]
    others = [figures for side, figures in run.items() if side != "coord" and not figures["fails"]]
    limits = {"wrong": 0.0}
    if others:
        limits |= {"fails": 0, "p50_ms": 1.25 * min(each["p50_ms"] for each in others) + 5,
                   "p99_ms": 2 * min(each["p99_ms"] for each in others)}
    if "alone_p50_ms" in ours:  # the other sides may be slow beside watchers too
        limits["p50_ms"] = min(limits.get("p50_ms", math.inf), ours["alone_p50_ms"] + WATCHERS_DELAY_MS_MAX)
    missed = [f"{name} above {round(limit, 1):g}" for name, limit in limits.items() if ours[name] > limit]
    # A quiet writer is easy to serve if the watchers get nothing.
    if ours["watched_mb"] < (least_mb := max((each["watched_mb"] for each in others), default=0) / 2):
        missed.append(f"watched_mb below {least_mb:.0f}")
    if missed:
        return "MISSED: " + ", ".join(missed)
    return "ok" if others else "not counted"
