"""The members' machines, and what an operator does with them by the manual."""

from __future__ import annotations

import json
import shutil
import signal
import threading
import time
from collections.abc import Sequence
from pathlib import Path
from random import Random

from api import send
from patience import PATIENCE_SECONDS, NotYet, Violation, in_background, patiently, require, wait_for
from settings import Settings
from world.disk import Disk
from world.members import Cluster, Member
from world.network import Network

SCRATCH = Path("/run/ageing")  # the sandbox has a /run of its own


class Machines:
    def __init__(self, settings: Settings, binaries: Path, logs: Path, loop_devices: bool) -> None:
        self.settings = settings
        names = [f"n{number}" for number in range(1, settings.members + 1)]
        self.network = Network(names)
        self.members = [Member(name, self.network, Disk(SCRATCH / name, loop_devices, settings.disk_bytes), binaries,
                               logs) for name in names]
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

    def start(self, members: Sequence[Member], dice: Random, *flags: str, listed: bool = True,
              may_exit: bool = False) -> None:
        """Unless `listed`, without `initial-cluster`."""
        founders = ["--initial-cluster", self.cluster.member_list] if listed else []
        for member in members:
            member.environment = self.settings.environment(dice)
            with self.mutex:
                member.start("--log-level", "info", *founders, *flags)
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
                if b"restart it with --rebuild" in send(member.address, "GET", "/v1/status")[1]:
                    self.stop([member], "SIGTERM")  # it has no room for the leader's state beside its own
                    self.rebuild(member, Random(member.name))
                raise NotYet(text.decode(errors="replace"))
        for member in members:
            patiently(f"{member.name} to be ready", lambda: attempt(member))

    def keep_disks(self, folder: Path) -> None:
        """Ends the life, and copies the data directories."""
        for member in self.members:
            member.kill()
            member.wait()
            if member.data.exists():
                shutil.copytree(member.data, folder / member.name)
