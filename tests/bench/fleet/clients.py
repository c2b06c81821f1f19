"""A fleet of real clients, and its claims as the clients report them and as the cluster has them.

Each kind of client has a driver, which takes its settings from coordctl's variables. For each line `NUMBER lock NAME`
it creates a client with default settings, which acquires the lock and keeps it. Go's driver also takes `NUMBER lead
NAME`. A driver prints `NUMBER held` for a grant, and `NUMBER lost REASON` for a loss or a failure.
"""

import base64
import json
import os
import shutil
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple, Self

import node_package
from driver import GOPATH, client_settings, compile_go
from harness import BIN, ENVIRONMENT, Cluster, Member, wait_until
from results import Figures
from security import PREFIX, Security

HERE = Path(__file__).parent
# Clients in one process: within its limit on open files, and for Python few enough to share one interpreter lock.
KINDS = {"go": 1000, "libcoord": 250, "python": 25, "node": 250, "etcd": 1000}


class Claims(NamedTuple):
    """Each claim has what a client would change by acquiring or queueing again."""
    holders: set[tuple[Any, ...]]
    waiters: set[tuple[Any, ...]]


def missing_for(kind: str) -> str | None:
    if kind in ("go", "etcd") and not shutil.which("go"):
        return "Go"
    if kind == "etcd" and not ((GOPATH / "src/go.etcd.io").is_dir() and shutil.which("etcdctl")):
        return "golang-etcd-server-dev and etcdctl"
    return node_package.missing() if kind == "node" else None


def prepare(kind: str, source: Path, folder: Path) -> list[str]:
    """Returns the driver's command line. Those in Go and the package for Node.js are compiled in `folder`."""
    if kind == "libcoord":
        return [str(BIN / "fleet-driver")]
    if kind == "python":
        return ["env", f"PYTHONPATH={source}/client/python", "/usr/bin/python3", "-B", str(HERE / "python_driver.py")]
    if kind == "node":
        node_package.install(folder, source)
        return ["node", str(shutil.copy(HERE / "node_driver.js", folder))]
    # Real clients do not share a heap, whose collection delays them all at once.
    return ["env", "GOGC=400", compile_go(HERE, kind, source, folder)]


class Fleet:
    """With the role "waiters", each client with an odd number waits behind the one before it."""

    def __init__(self, cluster: Cluster, security: Security | None, kind: str, size: int, role: str) -> None:
        self.cluster, self.kind, self.size, self.role = cluster, kind, size, role
        self.holders = range(0, size, 2 if role == "waiters" else 1)
        self.processes: list[subprocess.Popen[str]] = []
        self.held: set[int] = set()
        self.lost: dict[int, str] = {}  # with the reason; also waiters that were granted the lock
        self.expected = Claims(set(), set())
        self.reported_at = 0.0  # of the last line from any driver
        self.settings = client_settings(security, cluster.endpoints)
        if learners := cluster.members[3:]:
            self.settings |= {"ENDPOINTS": ",".join(each.address for each in learners), "STAY": "true"}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for process in self.processes:
            process.kill()
            process.wait()

    def start(self, command: list[str]) -> None:
        """Returns when the cluster has every claim, or when that has failed."""
        environment = ENVIRONMENT | {f"COORDCTL_{name}": value for name, value in self.settings.items()}
        for _ in range(0, self.size, KINDS[self.kind]):
            self.processes.append(subprocess.Popen(command, env=environment, text=True, stdin=subprocess.PIPE,
                                                   stdout=subprocess.PIPE))
            threading.Thread(target=self.read, args=[self.processes[-1]], daemon=True).start()
        arrivals_max = 2 if self.kind == "python" else 16  # more would time out behind one interpreter lock
        for started, number in enumerate(self.holders):
            if not wait_until(lambda: started - len(self.held) < arrivals_max or self.lost, 30) or self.lost:
                break
            self.add(number, number)

        def complete() -> bool:
            self.expected = self.claims(self.cluster.members[0])
            return bool(self.lost) or self.all_hold() and sum(map(len, self.expected)) == self.size
        wait_until(complete, 30)

    def losses(self, witness: Member) -> Figures:
        """Since the start. A client that never got its lock or place counts too."""
        now = self.claims(witness)
        return {"locks_lost": len(self.holders) - len(self.expected.holders & now.holders),
                "places_lost": self.size - len(self.holders) - len(self.expected.waiters & now.waiters),
                "reported_lost": len(self.lost)}

    def read(self, process: subprocess.Popen[str]) -> None:
        for line in process.stdout or ():
            word, event, *reason = line.split()
            number, self.reported_at = int(word), time.monotonic()
            if event == "held" and number in self.holders:
                self.held.add(number)
                # A waiter's client does not report that it has queued, so the holders set the pace.
                if self.role == "waiters" and number + 1 < self.size:
                    self.add(number + 1, number)
            else:
                self.held.discard(number)
                self.lost.setdefault(number, " ".join(reason) or "the waiter was granted the lock")

    def add(self, number: int, lock: int) -> None:
        assert (pipe := self.processes[number // KINDS[self.kind]].stdin)
        os.write(pipe.fileno(), f"{number} {'lead' if self.role == 'leaders' else 'lock'} {PREFIX}/{lock}\n".encode())

    def all_hold(self) -> bool:
        return len(self.held) == len(self.holders)

    def claims(self, witness: Member) -> Claims:
        assert all(process.poll() is None for process in self.processes), "a driver has exited"
        found = Claims(set(), set())
        for holders, waiters in (self.etcd_queues if self.kind == "etcd" else self.coord_queues)(witness):
            found.holders.update(holders)
            found.waiters.update(waiters)
        return found

    def coord_queues(self, witness: Member) -> Iterator[list[list[tuple[Any, ...]]]]:
        noun, cursor = "elections" if self.role == "leaders" else "locks", ""
        while True:
            page = witness.served("GET", f"/v1/{noun}?prefix={PREFIX}{cursor}").json()
            for lock in page[noun]:
                yield [[(lock["name"], each["session"], each["token"], each["since"]) for each in lock[part]]
                       for part in ("holders", "waiters")]
            if not page.get("cursor"):
                return
            cursor = f"&cursor={page['cursor']}"

    def etcd_queues(self, witness: Member) -> Iterator[list[list[tuple[Any, ...]]]]:
        """A claim is the key NAME/LEASE, and the oldest one of a name holds the lock."""
        names = {"TLS_CA": "CACERT", "TLS_CERT": "CERT", "TLS_KEY": "KEY"}
        settings = {f"ETCDCTL_{names.get(name, name)}": value for name, value in self.settings.items()}
        settings["ETCDCTL_ENDPOINTS"] = witness.url
        output = subprocess.check_output(["etcdctl", "get", "--prefix", f"{PREFIX}/", "--write-out=json",
                                          "--dial-timeout=60s", "--command-timeout=60s"], env=ENVIRONMENT | settings)
        queues: dict[bytes, list[tuple[Any, ...]]] = {}
        for each in json.loads(output).get("kvs", []):
            key = base64.b64decode(each["key"])
            queues.setdefault(key.rpartition(b"/")[0], []).append((each["create_revision"], key))
        for queue in queues.values():
            queue.sort()
            yield [queue[:1], queue[1:]]
