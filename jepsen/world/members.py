"""The members of the cluster under test: coordd processes, each on a node and a disk of its own."""

from __future__ import annotations

import json
import signal
import subprocess
from pathlib import Path
from typing import Any, Sequence

import harness
from world.disk import Disk
from world.network import Network


class Member(harness.Member):
    """Notices the exits that no fault explains."""

    def __init__(self, name: str, network: Network, disk: Disk, binaries: Path, logs: Path) -> None:
        super().__init__(name, logs, network.address[name])
        self.disk = disk
        self.data = disk.path / "data"
        self.binaries = binaries
        self.wrapper = network.on(name)
        self.environment = {}  # with busy polling, as in production
        self.insecure = True
        self.may_exit = False  # the current fault allows it to exit by itself
        self.unexpected_exits: list[str] = []

    def start(self, *flags: str) -> None:
        """Does nothing if it runs."""
        if not self.running():
            self.check_exit()
            self.may_exit = False
            super().start(*flags)

    def kill(self) -> None:
        """Does not wait, so that several members can be killed at once."""
        self.check_exit()
        self.may_exit = True
        self.signal(signal.SIGKILL)

    def stop(self) -> None:
        """Sends SIGTERM and waits for the exit; kills it after a timeout."""
        self.check_exit()
        self.may_exit = True
        self.signal(signal.SIGCONT)
        self.signal(signal.SIGTERM)
        self.wait(12.0)

    def wait(self, seconds: float = 30.0) -> int | None:
        """Its exit code; it is killed if it has not exited by then."""
        if self.process is None:
            return None
        try:
            return self.process.wait(seconds)
        except subprocess.TimeoutExpired:
            self.process.kill()
            return self.process.wait()

    def check_exit(self) -> None:
        """Records the exit, if no injected fault explains it."""
        if self.may_exit or self.process is None or self.process.poll() is None:
            return
        self.may_exit = True  # noticed
        lines = self.log().splitlines()
        self.unexpected_exits.append(f"{self.name} exited unexpectedly with code {self.process.returncode}: "
                                     + " / ".join(lines[-2:]))


class Cluster(harness.Group):
    members: Sequence[Member]

    def __getitem__(self, name: str) -> Member:
        return next(member for member in self.members if member.name == name)

    def attempt(self, *words: str, timeout: int = 5) -> subprocess.CompletedProcess[str]:
        """A coordctl that may fail. It runs from the harness's own address, which no fault affects."""
        return self.coordctl("--timeout", f"{timeout}s", *words, check=False)

    def status(self) -> list[dict[str, Any]]:
        """The status of each member that responds."""
        lines = self.attempt("-o", "json", "status", timeout=1).stdout.splitlines()
        return [entry for entry in map(json.loads, lines) if entry.get("revision") is not None]

    def leader(self) -> str | None:
        """The one of the highest term: a leader that was cut off does not know of the next."""
        leaders = [entry for entry in self.status() if entry["role"] == "leader"]
        return max(leaders, key=lambda entry: int(entry["term"]))["name"] if leaders else None

    def wait_until_healthy(self, seconds: float) -> bool:
        return bool(harness.wait_until(self.healthy, seconds))
