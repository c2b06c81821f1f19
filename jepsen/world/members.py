"""The members of the cluster under test: coordd processes, each on a node and a disk of its own."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import time
from pathlib import Path
from typing import Any, Callable, Sequence

from world.disk import Disk
from world.network import Network

CLIENT_PORT, PEER_PORT = 4701, 4702
REMOVED = 4  # exit code of a member that was removed from its cluster


class Member:
    def __init__(self, name: str, network: Network, disk: Disk, binaries: Path, log: Path, seeds: str) -> None:
        self.name = name
        self.network = network
        self.disk = disk
        self.data = disk.path / "data"
        self.binaries = binaries
        self.log = log
        self.client = f"{network.address[name]}:{CLIENT_PORT}"
        self.peer = f"{network.address[name]}:{PEER_PORT}"
        self.prefix = network.on(name)
        self.seeds = seeds
        self.environment: dict[str, str] = {}
        self.process: subprocess.Popen[bytes] | None = None
        self.may_exit = False  # the current fault allows it to exit by itself
        self.unexpected_exits: list[str] = []  # its unexpected exits

    def start(self, *more: str) -> None:
        """Does nothing if it runs."""
        if self.running():
            return
        self.check_exit()
        self.may_exit = False
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                [*self.prefix, str(self.binaries / "coordd"), "--name", self.name, "--data-dir", str(self.data),
                 "--listen-client", self.client, "--listen-peer", self.peer,
                 *(more or ("--initial-cluster", self.seeds))],
                stdout=log, stderr=log, env={**os.environ, **self.environment})

    def running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def signal(self, number: int) -> None:
        if self.process is not None and self.process.poll() is None:
            self.process.send_signal(number)

    def kill(self) -> None:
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
        lines = self.log.read_text(errors="replace").splitlines()
        self.unexpected_exits.append(f"{self.name} exited unexpectedly with code {self.process.returncode}: "
                                     + " / ".join(lines[-2:]))


class Cluster:
    def __init__(self, members: Sequence[Member], binaries: Path) -> None:
        self.members = list(members)
        self.binaries = binaries
        self.endpoints = ",".join(member.client for member in members)

    def __getitem__(self, name: str) -> Member:
        return next(member for member in self.members if member.name == name)

    def coordctl(self, *words: str, timeout: int = 5) -> subprocess.CompletedProcess[str]:
        """Runs from the harness's own address, which no fault affects."""
        command = [str(self.binaries / "coordctl"), "--endpoints", self.endpoints, "--timeout", f"{timeout}s"]
        return subprocess.run([*command, *words], capture_output=True, text=True, stdin=subprocess.DEVNULL)

    def status(self) -> list[dict[str, Any]]:
        """The status of each member that responds."""
        lines = self.coordctl("-o", "json", "status", timeout=1).stdout.splitlines()
        return [entry for entry in map(json.loads, lines) if entry.get("revision") is not None]

    def leader(self) -> str | None:
        """The one of the highest term: a leader that was cut off does not know of the next."""
        leaders = [entry for entry in self.status() if entry["role"] == "leader"]
        return max(leaders, key=lambda entry: int(entry["term"]))["name"] if leaders else None

    def healthy(self) -> bool:
        return self.coordctl("health", "--strict", timeout=2).returncode == 0

    def wait_until_healthy(self, seconds: float) -> bool:
        return wait_until(self.healthy, seconds)


def wait_until(condition: Callable[[], bool], seconds: float) -> bool:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.1)
    return True
