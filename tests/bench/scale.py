"""The benchmarks at large sizes. README.md describes the workloads and the figures."""

from __future__ import annotations

import argparse
import base64
import contextlib
import functools
import json
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from driver import Measurements, alternate, anonymous_mib, as_flags, build, new_cluster
from harness import Cluster, Member, eventually
from reference import Etcd
from results import Figures

MIB = 1 << 20
PENDING = re.compile(rb"^coord_checkpoint_pending_bytes (\d+)", re.MULTILINE)
# Each group runs on a new cluster, in this order. Watches and leases get their own, so that memory is theirs alone.
GROUPS = [["fill", "unpaged", "update", "list", "unpaged_updated", "renewals_alone", "renewals", "recover", "shrink",
           "delete"], ["watches"], ["fanout"], ["leases"]]
BRINGS = {"unpaged": "unpaged_updated", "renewals": "renewals_alone"}  # a figure that would mislead without the other
CLIENT_FLAGS = {"keys": 100_000, "value_bytes": 2048, "outstanding": 256, "updates": 100_000, "rate": 0,
                "watchers": 3, "stalled_watchers": 0, "watches": 500_000, "fanout": 10_000, "leases": 500_000,
                "ttl": 60, "seconds": 0}


def read_key(member: Member) -> Any:
    """A linearizable read, which needs the member to be up to date. Returns its header, or None."""
    response = member.request("POST", "/v3/kv/range", {"key": base64.b64encode(b"bench/0000000000").decode()})
    return response.json()["header"] if response.status == 200 else None


def await_serving(member: Member) -> Any:
    def attempt() -> Any:
        assert member.running(), f"{member.name} has exited"
        return read_key(member)
    return eventually(f"{member.name} serves", attempt, 3600)


def files_of(member: Member) -> list[Path]:
    return [Path(folder, name) for folder, _, names in os.walk(member.data) for name in names]


def cpu_s(member: Member) -> float:
    assert member.process
    fields = Path(f"/proc/{member.process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


class Bench:
    """The workloads, as methods, on one running cluster."""

    def __init__(self, cluster: Cluster, options: argparse.Namespace) -> None:
        self.cluster, self.members, self.options = cluster, cluster.members, options
        self.peak_mib = 0.0

    def fill(self) -> Figures:
        figures = self.load("fill")
        self.settle()
        return figures | {"disk_mib": self.disk_mib()}

    def update(self) -> Figures:
        before = self.device_bytes_written()
        figures = self.load("update")
        self.settle()
        written_kib = (self.device_bytes_written() - before) / 1024 / len(self.members)
        return figures | {"written_kib_per_update": written_kib / figures["updates"], "disk_mib": self.disk_mib()}

    def list(self) -> Figures:
        return self.load("list")

    def unpaged(self) -> Figures:
        return self.load("unpaged")

    def unpaged_updated(self) -> Figures:
        """The values are then no longer stored in the order of their keys."""
        self.load("update", updates=3 * self.options.keys, watchers=0, stalled_watchers=0, rate=0, seconds=0)
        self.settle()
        return self.unpaged()

    def renewals_alone(self) -> Figures:
        return self.load("renewals", seconds=2)

    def renewals(self) -> Figures:
        """The flood has a process of its own, so that no renewal waits for it in the client."""
        flood: Figures = {}
        leader = self.cluster.leader()
        goal = int(await_serving(leader)["revision"]) + self.options.outstanding
        with self.client("update", flood, updates=10**12, watchers=0, stalled_watchers=0, seconds=0) as client:
            while int(await_serving(leader)["revision"]) < goal and client.poll() is None:
                self.pause()
            figures = self.load("renewals")
            client.terminate()
        return figures | {"updates_per_s": flood["updates_per_s"], "update_p50_ms": flood["p50_ms"]}

    def delete(self) -> Figures:
        return self.load("delete")

    def stream(self) -> Figures:
        """Restarts the members first, so that the stream cannot hide in memory that the fill has freed."""
        for member in self.members:
            member.stop()
        self.cluster.start()
        self.settle()
        leader = self.cluster.leader()
        before = {kind: leader.process_figure(kind) / 1024 for kind in ("RssAnon", "RssFile")}
        figures = self.load("stream")
        return figures | {"anonymous_before_mib": before["RssAnon"],
                          "mapped_growth_mib": leader.process_figure("RssFile") / 1024 - before["RssFile"]}

    def watches(self) -> Figures:
        return self.load("watches")

    def fanout(self) -> Figures:
        assert (process := self.cluster.leader().process)
        return self.load("fanout", leader_process=process.pid)

    def leases(self) -> Figures:
        return self.load("leases")

    def recover(self) -> Figures:
        """Under steady updates, kills a follower twice, and then empties it."""
        victim = self.cluster.follower()
        others = ",".join(member.address for member in self.members if member is not victim)
        rate = self.options.rate or 1000
        figures: Figures = {}
        with self.client("update", figures, endpoints=others, rate=rate, updates=10**12, seconds=0) as client:
            for name in ["restart_s", "cold_restart_s"] + ([] if isinstance(self.cluster, Etcd) else ["catch_up_s"]):
                goal = int(await_serving(victim)["revision"]) + 10 * rate  # leaves a log to replay
                while int(await_serving(victim)["revision"]) < goal and client.poll() is None:
                    self.pause()
                figures[name] = self.restart(victim, cold=name == "cold_restart_s", empty=name == "catch_up_s")
            client.terminate()
        return figures

    def shrink(self) -> Figures:
        before = self.disk_mib()
        figures = self.load("thin")
        begun = shrunk = time.monotonic()
        least = self.disk_mib()
        while time.monotonic() - shrunk < (15 if least < before / 4 else 60):
            self.pause()
            if (size := self.disk_mib()) < 0.99 * least:
                least, shrunk = size, time.monotonic()
        return figures | {"shrink_s": shrunk - begun, "disk_left_percent": 100 * self.disk_mib() / before}

    def restart(self, member: Member, *, cold: bool, empty: bool) -> float:
        """Returns the seconds from the start until it serves and, if it was emptied, votes."""
        member.kill()
        if empty:
            shutil.rmtree(member.data)
        for path in files_of(member) if cold else []:
            with path.open("rb") as file:
                os.fdatasync(file)
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        begun = time.monotonic()
        member.start(*member.flags, *(["--rebuild", "--join", self.cluster.endpoints] if empty else []))
        while empty and "rebuild complete" not in member.log() and member.running():
            self.pause()
        await_serving(member)
        return time.monotonic() - begun

    def load(self, workload: str, **flags: object) -> Figures:
        figures: Figures = {}
        before = sum(map(cpu_s, self.members))
        with self.client(workload, figures, **flags):
            pass
        return figures | {"members_cpu_s": sum(map(cpu_s, self.members)) - before}

    @contextlib.contextmanager
    def client(self, workload: str, figures: Figures, **flags: object) -> Iterator[subprocess.Popen[bytes]]:
        """Runs scale-bench. After the block, waits for it, and adds its figures and the members'."""
        given = {name: getattr(self.options, name, None) for name in CLIENT_FLAGS}
        arguments = as_flags(**given | {"endpoints": self.cluster.endpoints} | flags)
        term = self.term()
        self.peak_mib = 0
        with subprocess.Popen([self.options.client, workload, *arguments], stdout=subprocess.PIPE) as process:
            try:
                yield process
                while process.poll() is None:
                    self.pause()
            finally:
                process.kill()
            assert process.returncode == 0, f"scale-bench {workload} failed"
            figures |= json.loads(process.communicate()[0])
        figures |= {"leader_changed": int(self.term() != term), "anonymous_mib": self.peak_mib}

    def pause(self) -> None:
        self.peak_mib = max(self.peak_mib, anonymous_mib(self.cluster))
        time.sleep(0.1)

    def term(self) -> int:
        """Also waits until every member has applied everything."""
        return max(int(await_serving(member)["raft_term"]) for member in self.members)

    def settle(self) -> None:
        """Waits for deferred writes: until no checkpoint is pending, and the members have been idle for 2 s."""
        for member in self.members:
            while (pending := PENDING.search(member.request("GET", "/metrics").body)) and int(pending[1]) > MIB / 16:
                self.pause()
        before = -MIB
        while (written := sum(member.process_figure("write_bytes", "io") for member in self.members)) >= before + MIB:
            before = written
            time.sleep(2)

    def disk_mib(self) -> float:
        """Allocated blocks of the largest data directory."""
        blocks = dict.fromkeys(self.members, 0)
        for member in self.members:
            for path in files_of(member):
                with contextlib.suppress(FileNotFoundError):
                    blocks[member] += path.stat().st_blocks
        return max(blocks.values()) * 512 / MIB

    def device_bytes_written(self) -> int:
        os.sync()
        return int(device_statistics(self.options.dir).read_text().split()[6]) * 512


def device_statistics(directory: Path) -> Path:
    device = directory.stat().st_dev
    return Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")


def scale(options: argparse.Namespace) -> None:
    """Coord and etcd at large sizes, over etcd's protocol."""
    def measure(group: list[str], system: str) -> Measurements:
        if "update" in only and not device_statistics(options.dir).exists():
            sys.exit(f"{options.dir} has no block device to count writes at: choose a --dir on ext4 or XFS")
        quota = (8 << 30) + 4 * (options.keys + options.updates) * options.value_bytes
        watches = max(options.watches, options.fanout, options.watchers + options.stalled_watchers)
        limit = f"--quota-backend-bytes={quota}" if system == "etcd" else f"--max-watches={watches}"
        with new_cluster(options, system, limit) as cluster:
            yield from ((name, getattr(Bench(cluster, options), name)()) for name in group if name in only)
    only = {*options.only, *(BRINGS[name] for name in options.only if name in BRINGS)}
    if {"shrink", "delete"} <= only:
        sys.exit("--only: shrink and delete each need all the keys")
    if only & set(GROUPS[0]):
        only.add("fill")
    build("scale-bench")
    alternate(options, ["coord", "etcd"], *(functools.partial(measure, group) for group in GROUPS if only & set(group)))


def stream(options: argparse.Namespace) -> None:
    """One RangeStream of all keys at the leader, beside puts. Fails above the bound on memory or on a put."""
    def measure(system: str) -> Measurements:
        with new_cluster(options, system) as cluster:
            bench = Bench(cluster, options)
            bench.fill()
            for _ in range(options.streams):
                measured.append(bench.stream())
                yield "stream", measured[-1]
    measured: list[Figures] = []
    build("scale-bench")
    alternate(options, ["coord"], measure)
    if any(figures["anonymous_mib"] * MIB >= options.bound_mb * 1e6 for figures in measured):
        sys.exit(f"a member had more than {options.bound_mb} MB")
    if any(figures["slowest_put_ms"] > options.bound_ms for figures in measured):
        sys.exit(f"a put took more than {options.bound_ms} ms")
