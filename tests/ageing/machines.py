"""The members' machines, and what an operator does with them by the manual."""

from __future__ import annotations

import json
import os
import shutil
import signal
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from random import Random

from api import send
from patience import PATIENCE_SECONDS, NotYet, Violation, in_background, patiently, require, wait_for
from settings import Settings
from world.disk import Disk
from world.members import Cluster, Member
from world.network import Network

SCRATCH = Path("/run/ageing")  # the sandbox has a /run of its own


def answers(member: Member, path: str) -> bool:
    with suppress(NotYet):
        return send(member.address, "GET", path)[0] == 200
    return False


@contextmanager
def paused(member: Member) -> Iterator[None]:
    """During the block, the member's files are as a crash would leave them."""
    member.signal(signal.SIGSTOP)
    if member.process and member.running():
        os.waitid(os.P_PID, member.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
    yield
    member.signal(signal.SIGCONT)


class Machines:
    def __init__(self, settings: Settings, binaries: Path, logs: Path, loop_devices: bool) -> None:
        self.settings = settings
        names = [f"n{number}" for number in range(1, settings.members + 1)]
        self.network = Network(names)
        self.disk_bytes = dict(zip(names, settings.disks))
        self.members = [Member(name, self.network, Disk(SCRATCH / name, loop_devices, size), binaries, logs)
                        for name, size in self.disk_bytes.items()]
        self.has_cluster_file = False
        self.cluster = Cluster(self.members, binaries)
        self.addresses = [member.address for member in self.members]
        self.quorum = len(names) // 2 + 1
        self.mutex = threading.Lock()  # keeps the supervisor from seeing a member between two of its states
        in_background(self._supervise)

    def _supervise(self) -> None:
        while True:
            with self.mutex:
                for member in self.members:
                    member.check_exit()
                    if member.unexpected_exits:
                        raise Violation(member.unexpected_exits[0])
            time.sleep(0.1)

    def cluster_file(self, member: Member) -> Path:
        return SCRATCH / f"{member.name}.conf"

    def use_cluster_file(self, used: bool, found_before: int | None) -> None:
        """From each member's next start on. `found_before` is a year."""
        self.has_cluster_file = used
        deadline = f"found-before = {found_before}-01-01T00:00:00Z\n" if found_before else ""
        for member in self.members:
            self.cluster_file(member).write_text(f"members = {self.cluster.member_list}\n{deadline}")

    def start(self, members: Sequence[Member], dice: Random, *flags: str, listed: bool = True,
              may_exit: bool = False) -> None:
        """Unless `listed`, without `initial-cluster`."""
        founders = ["--initial-cluster", self.cluster.member_list] if listed else []
        for member in members:
            member.environment = self.settings.environment(dice, self.disk_bytes[member.name])
            cluster = ["--cluster-file", str(self.cluster_file(member))] if self.has_cluster_file else founders
            with self.mutex:
                member.start("--log-level", "info", *cluster, *flags)
                member.may_exit = may_exit

    def stop(self, members: Sequence[Member], manner: str) -> None:
        """`manner` is SIGTERM, SIGKILL or "power cut". All members get it at once."""
        with self.mutex:
            for member in members:
                member.check_exit()
                member.may_exit = True
        power_cut = [member for member in members if manner == "power cut" and member.disk.loop]
        for member in power_cut:
            member.disk.cut_power()
        for member in members:
            member.signal(signal.SIGTERM if manner == "SIGTERM" else signal.SIGKILL)
        for member in members:
            code = member.wait(PATIENCE_SECONDS)
            require(manner != "SIGTERM" or code == 0, f"{member.name} exited with code {code} after SIGTERM")
        for member in power_cut:
            member.disk.restore_power()

    def empty(self, members: Sequence[Member]) -> None:
        for member in members:
            if member.data.exists():
                shutil.rmtree(member.data)

    def rebuild(self, member: Member, dice: Random) -> None:
        begin = len(member.log())
        self.start([member], dice, "--rebuild")
        wait_for(f"the rebuild of {member.name}", lambda: "rebuild complete" in member.log()[begin:])

    def coordctl(self, *words: str, transient: bool = False) -> str:
        """Its output. If failures may be `transient`, it is repeated."""
        def attempt() -> str:
            done = self.cluster.attempt(*words, timeout=30)
            if done.returncode != 0:
                raise (NotYet if transient else Violation)(f"coordctl {' '.join(words)}: {done.stderr.strip()}")
            return done.stdout
        return patiently("coordctl", attempt)

    def leader(self) -> Member:
        def attempt() -> Member:
            for member in self.members:
                if json.loads(send(member.address, "GET", "/v1/status")[1]).get("role") == "leader":
                    return member
            raise NotYet("no member leads")
        return patiently("a leader", attempt)

    def wait_until_ready(self, members: Sequence[Member]) -> None:
        def attempt(member: Member) -> None:
            status, text = send(member.address, "GET", "/readyz", seconds=10)
            if status != 200:
                raise NotYet(text.decode(errors="replace"))
        for member in members:
            patiently(f"{member.name} to be ready", lambda: attempt(member))

    def wait_until_all_vote(self) -> None:
        """With a cluster file: until the leader has no change of members left to make."""
        def attempt() -> None:
            self.wait_until_ready(self.members)
            health = json.loads(self.cluster.attempt("-o", "json", "health", "--strict").stdout or "{}")
            if not health.get("healthy") or health["unreachable"] or health["cluster_file_differs"]:
                raise NotYet(str(health))
        patiently("the members to match the cluster file", attempt)

    def keep_disks(self, folder: Path) -> None:
        """Ends the life, and copies the data directories."""
        for member in self.members:
            member.kill()
            member.wait()
            if member.data.exists():
                shutil.copytree(member.data, folder / member.name)
