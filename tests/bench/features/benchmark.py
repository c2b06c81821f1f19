"""The benchmark `features`: its cases, their data and checks, and the measurement."""

import contextlib
import functools
import itertools
import math
import random
import tempfile
import time
from argparse import Namespace
from pathlib import Path

import coord
from driver import Measurements, alternate, build, client_settings, new_cluster, security_of, used_s
from harness import Cluster
from results import Figures
from security import PREFIX

from .drivers import Driver, start_drivers

VALUE_BYTES = 256  # where the size is a number of items
# A small and a large size: a value's bytes for a get or put, and otherwise the items of one round.
SIZES = {"get": (VALUE_BYTES, 500_000), "get-binary": (500_000,), "put": (VALUE_BYTES, 500_000),
         "put-binary": (500_000,), "txn": (1, 100), "list": (10, 5000), "watch": (10, 5000), "view": (10, 5000),
         "lock": (1, 50), "job": (1, 50), "group": (4, 256)}


class Case:
    """FEATURE@SIZE. The cases that read the same keys share a prefix."""

    def __init__(self, name: str, cluster: Cluster, root: coord.Client, folder: Path) -> None:
        self.name, self.cluster, self.root = name, cluster, root
        variant, size = name.split("@")
        self.feature, _, binary = variant.partition("-")
        self.items, length = (1, int(size)) if self.feature in ("get", "put") else (int(size), VALUE_BYTES)
        text = b'{"host": "10.0.0.7:8080", "description": "an ordinary document, with a few quotes to escape"}\n'
        self.value = random.Random(1).randbytes(length) if binary else (text * math.ceil(length / len(text)))[:length]
        self.file = folder / f"{length}.{binary or 'text'}"
        self.file.write_bytes(self.value)
        self.reads = self.feature in ("get", "list", "watch", "view")
        self.prefix = f"{PREFIX}/{'read' if self.reads else self.feature}-{self.items}-{self.file.name}/"
        self.keys = [f"{self.prefix}{100_000 + number}" for number in range(self.items)]
        if self.reads:
            first = root.get(self.keys[0])
            for key in [] if first else self.keys:
                root.put(key, self.value)
            self.revision = root.list(self.prefix, limit=1).items[0].create_revision - 1

    def run(self, driver: Driver, rounds: int) -> Figures:
        """Fails unless the driver has found every item right, and the cluster has what the rounds should leave."""
        if not self.reads:
            self.root.delete(self.prefix, prefix=True)
            self.revision = self.root.put(f"{PREFIX}/batch", "").revision
        began, used = time.monotonic(), used_s(driver.process.pid)
        right = driver.ask(self.feature, self.items, rounds, self.prefix, self.revision, self.file)
        elapsed, used = time.monotonic() - began, used_s(driver.process.pid) - used
        items, subject = rounds * self.items, f"{driver.name}, {self.name}"
        assert right == items, f"{subject}: {right} of {items} items were right"
        if self.feature in ("put", "txn"):
            stored = [(item.key, item.value, item.version) for item in self.root.list(self.prefix)]
            assert stored == [(key, self.value, rounds) for key in self.keys], f"{subject}: wrong keys were written"
        if self.feature in ("lock", "job", "group"):
            noun = "groups" if self.feature == "group" else "locks"
            left = self.cluster.leader().served("GET", f"/v1/{noun}?prefix={self.prefix}").json()[noun]
            assert not left, f"{subject}: not released: {left}"
        return {"client_cpu_us": used / items * 1e6, "elapsed_us": elapsed / items * 1e6}

    def warm_up(self, driver: Driver, seconds: float) -> float:
        """Returns the highest rate of its batches, in rounds a second."""
        end, rounds, rate = time.monotonic() + seconds, 1, 0.0
        while True:
            rate = max(rate, 1e6 / (self.run(driver, rounds)["elapsed_us"] * self.items))
            if (left := end - time.monotonic()) <= 0:
                return rate
            rounds = min(8 * rounds, math.ceil(rate * left))


def features(options: Namespace) -> None:
    """Each client's processor time and the elapsed time for an item of each feature, against the same client of a
    release and against etcd's clients, all on one member."""
    @functools.cache
    def prepare(driver: Driver) -> list[Case]:
        """Runs all its cases before any is measured, because they share most of the code that is compiled."""
        own = [case for case in cases if case.feature in driver.features]
        for case in own:
            case.warm_up(driver, options.jit_warmup / len(own) if driver.compiles else 0)
        return own

    def measure(client: str, case: Case, side: str) -> Measurements:
        if (driver := drivers.get((client, side))) and case in prepare(driver):
            rate = case.warm_up(driver, options.warmup)  # also reopens the connections that were idle
            yield f"{client}/{case.name}", case.run(driver, math.ceil(rate * options.duration))
    names = [name for each in options.features
             for name in ([each] if "@" in each else [f"{each}@{size}" for size in SIZES[each]])]
    sides = ["coord", "release", "peer"]
    build(*["coord_installed"] * ("libcoord" in options.clients), packages=True)
    options.dir.mkdir(parents=True, exist_ok=True)
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="coord-bench-")))
        cluster = stack.enter_context(new_cluster(options, "coord"))
        leader, security = cluster.leader().address, security_of(options)
        root = stack.enter_context(coord.Client(
            leader, tls_ca=security.ca, tls_cert=security.certificate("root"), tls_key=security.key("root"))
            if security else coord.Client(leader, tls=False))
        drivers = start_drivers(options, options.systems or sides, folder, client_settings(security, leader), stack)
        cases = [Case(name, cluster, root, folder) for name in names]
        parts = (functools.partial(measure, *each) for each in itertools.product(options.clients, cases))
        results = alternate(options, sides, *parts, brief=True)
    if not options.json:
        print(f"\n{'client_cpu_us':20}", *(f"{client:>10}" for client in options.clients))
        for name in names:
            cells = (results.summary(load).get("coord") if load in results.runs else None
                     for load in (f"{client}/{name}" for client in options.clients))
            print(f"{name:20}", *(f"{cell['client_cpu_us']:10.1f}" if cell else " " * 10 for cell in cells))
