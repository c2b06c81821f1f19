"""The client processes of a run, one on each node."""

from __future__ import annotations

import itertools
import math
import signal
import subprocess
import time
from pathlib import Path
from typing import Callable


class Clients:
    def __init__(self, command: Callable[[str, str, int], list[str]], output: Path) -> None:
        """`command` takes the node, and a name and a number that no other process has."""
        self.command, self.output = command, output
        self.numbers = itertools.count(1)
        self.processes: dict[str, subprocess.Popen[bytes]] = {}  # by node
        self.names: dict[str, str] = {}  # of those processes in the history
        self.stopped_at: dict[str, float] = {}  # by node
        self.stops: list[tuple[str, float, float]] = []  # see History.client_stops

    def start(self, node: str) -> None:
        number = next(self.numbers)
        name = self.names[node] = f"{node}.{number}" if node in self.names else node
        with open(self.output / f"{name}.history", "wb") as history:
            self.processes[node] = subprocess.Popen(self.command(node, name, number), stdin=subprocess.PIPE,
                                                    stdout=history)

    def pause(self, node: str) -> None:
        self.stopped_at[node] = time.monotonic()
        self.processes[node].send_signal(signal.SIGSTOP)

    def kill(self, node: str) -> None:
        self.stopped_at[node] = time.monotonic()
        self.processes[node].kill()
        self.processes[node].communicate()

    def resume(self) -> None:
        """Continues the paused processes, and replaces the killed ones. One that has crashed stays down."""
        while self.stopped_at:
            node, since = self.stopped_at.popitem()
            killed = self.processes[node].returncode == -signal.SIGKILL
            self.stops.append((self.names[node], since, math.inf if killed else time.monotonic()))
            if killed:
                self.start(node)
            else:
                self.processes[node].send_signal(signal.SIGCONT)
