"""A cluster in which one process runs at a time, the clocks stand still, and callgrind counts the leader's work."""

import asyncio
import mmap
import os
import re
import signal
import subprocess
import time
from collections import Counter
from collections.abc import Awaitable, Iterable
from pathlib import Path
from typing import TypeVar

from harness import Cluster, Member, eventually
from results import Figures

ELAPSED_NS, PROFILES, HAD_EVENTS = range(3)  # the fields of Control in stopped_clock.cc
TICK_MS = 50  # a heartbeat; a much longer step would look like a stall
WAIT_MS_MAX = 10_000
CLIENT_TURNS = 30  # of asyncio: several times what a client needs from a response to its next request
# Size, ways and line size. They are fixed, so that the figures do not depend on the machine's own caches.
CACHES = "--I1=32768,8,64", "--D1=32768,8,64", "--LL=1048576,16,64"
ALLOCATES = re.compile(r"operator new(\[\])?\(unsigned long(?!, void\*)|mi_new|"
                       r"(mi_|__libc_)?(malloc|calloc|realloc|aligned_alloc|(posix_)?memalign|strn?dup)\b")
T = TypeVar("T")


class Lockstep:
    def __init__(self, cluster: Cluster, libraries: Path) -> None:
        """Before the cluster starts. `libraries` is the folder of build_libraries()."""
        self.cluster, self.leader = cluster, cluster.members[0]
        self.controls: list[memoryview] = []
        self.interruptions = self.elapsed_ms = 0
        for member in cluster.members:
            file = member.log_file.with_suffix(".clock")
            self.controls.append(shared_words(file))
            member.environment = {"LD_PRELOAD": f"{libraries}/stopped_clock.so", "STOPPED_CLOCK": str(file)}
        file = cluster.directory / "allocated"
        self.allocated = shared_words(file)
        self.leader.environment["ALLOCATED_BYTES"] = str(file)
        self.leader.environment["LD_PRELOAD"] += f":{libraries}/allocated_bytes.so"
        # Callgrind counts an instruction for each byte of a `rep movsb`, which glibc uses for large copies.
        self.leader.environment["GLIBC_TUNABLES"] = f"glibc.cpu.x86_rep_movsb_threshold={1 << 30}"
        self.leader.wrapper = ["valgrind", "--tool=callgrind", "--instr-atstart=no", "--separate-threads=yes",
                               "--collect-systime=yes", "--compress-strings=no", "--vgdb=no",
                               "--cache-sim=yes", *CACHES, f"--callgrind-out-file={cluster.directory}/profile"]

    def begin(self) -> None:
        def leads() -> bool:
            self.cluster.coordctl("leader", "transfer", self.leader.name, check=False)
            return self.cluster.leader() is self.leader
        eventually("the member under callgrind leads", leads, 120)
        for member in self.cluster.members:
            suspend(member)
        self.pass_time(3000)  # outlasts the cooldowns that the slow start has caused

    def step(self) -> bool:
        """Runs each member until it has nothing to do. Returns whether any had work."""
        self.interruptions += 1
        for member, control in zip(self.cluster.members, self.controls):
            control[ELAPSED_NS], control[HAD_EVENTS] = self.elapsed_ms * 1_000_000, 0
            member.signal(signal.SIGCONT)
            await_sleep(member)
            suspend(member)
        return any(control[HAD_EVENTS] for control in self.controls)

    def pass_time(self, ms: int) -> None:
        for _ in range(0, ms, TICK_MS):
            self.elapsed_ms += TICK_MS
            while self.step():
                pass

    async def complete(self, calls: Iterable[Awaitable[T]]) -> list[T]:
        """The clients take turns with the members. Time passes only while all of them wait."""
        results, deadline_ms = asyncio.gather(*calls), self.elapsed_ms + WAIT_MS_MAX
        while True:
            for _ in range(CLIENT_TURNS):
                await asyncio.sleep(0)
            if not self.step():
                if results.done():
                    return list(results.result())
                assert self.elapsed_ms < deadline_ms, "a response or an event is missing"
                self.elapsed_ms += TICK_MS

    def take_profile(self) -> tuple[Path, Figures]:
        """The work of the leader's main loop since the last call, and that of its I/O threads. The first call starts
        the counting."""
        allocated_bytes, self.allocated[0] = self.allocated[0], 0
        earlier = set(self.cluster.directory.glob("profile.*"))
        self.controls[0][PROFILES] += 1
        self.step()
        files = set(self.cluster.directory.glob("profile.*")) - earlier
        file = next((each for each in files if each.name.endswith("-01")), None)
        assert file, "the leader's loop does not wait in epoll_wait()"
        counts = read_profile(file.read_text())
        counts["system_calls"] -= self.interruptions  # each has repeated an epoll_wait()
        threads = [read_profile(each.read_text()) for each in files - {file}]
        counts["thread_instructions"] = sum(each["instructions"] for each in threads)
        counts["thread_system_calls"] = sum(each["system_calls"] - self.interruptions for each in threads)
        self.interruptions = 0
        return file, counts | {"allocated_bytes": allocated_bytes}


def build_libraries(folder: Path) -> None:
    for source in Path(__file__).parent.glob("*.cc"):
        subprocess.run(["c++", "-std=c++23", "-O2", "-shared", "-fPIC", "-o", folder / f"{source.stem}.so", source],
                       check=True)


def shared_words(path: Path) -> memoryview:
    """Creates a file of zeros for a library to map."""
    with path.open("w+b") as file:
        file.truncate(mmap.PAGESIZE)
        return memoryview(mmap.mmap(file.fileno(), 0)).cast("q")


def suspend(member: Member) -> None:
    assert member.process and member.running(), f"{member.name} has exited"
    member.signal(signal.SIGSTOP)
    os.waitid(os.P_PID, member.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)


def await_sleep(member: Member) -> None:
    """Needs two equal samples of the context switches, because one thread may wake another during a sample."""
    assert member.process
    before, began = None, time.monotonic()
    while member.running():
        try:
            status = "".join(each.read_text() for each in Path(f"/proc/{member.process.pid}/task").glob("*/status"))
        except (FileNotFoundError, ProcessLookupError):  # a thread has ended
            continue
        if re.search(r"State:\t[^S]", status):
            waited_s = time.monotonic() - began
            assert waited_s < 300, f"{member.name} never sleeps"
            time.sleep(0.001 + waited_s / 8)  # the polling interval
        elif before == (before := re.findall(r"switches:\t(\d+)", status)):
            return


def read_profile(text: str) -> Figures:
    """An allocation counts once, even if `new` calls malloc(). The instructions that count its bytes are left out."""
    last: dict[str, str] = {}
    allocations = overhead = 0
    previous = ""
    for name, value in re.findall(r"^(ob|fn|cfn|calls|events|totals|[-+*\d]+)[=: ] ?(.*)", text, re.MULTILINE):
        if name.isalpha():
            last[name] = value
        elif previous != "calls" and last["ob"].endswith("/allocated_bytes.so"):  # a position with its own costs
            overhead += int(value.split()[0])
        if name == "calls" and ALLOCATES.match(last["cfn"]):
            if not (ALLOCATES.match(last["fn"]) or "malloc.so" in last["ob"]):
                allocations += int(value.split()[0])
        previous = name
    totals = Counter(dict(zip(last["events"].split(), map(int, last["totals"].split()))))  # it omits trailing zeros
    return {"instructions": totals["Ir"] - overhead, "system_calls": totals["sysCount"],
            "cache_misses": totals["ILmr"] + totals["DLmr"] + totals["DLmw"], "allocations": allocations}
