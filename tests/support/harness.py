"""The launcher of real members for all tests outside C++, and a minimal HTTP client.

The programs are taken from the folder that COORD_BIN names (default: build/release/bin). COORD_IO_THREADS
is the only one of coordd's variables that members inherit.
"""

from __future__ import annotations

import http.client
import json
import os
import random
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import unittest
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NoReturn, TypeVar

ROOT = Path(__file__).resolve().parents[2]
BIN = Path(os.environ.get("COORD_BIN", ROOT / "build/release/bin")).resolve()
ENVIRONMENT = {name: value for name, value in os.environ.items()
               if not name.startswith(("COORD_", "COORDCTL_")) or name == "COORD_IO_THREADS"}
TIERS = os.environ.get("COORD_TEST_TIER", "first,slow,timing").split(",")
SEED = int(os.environ.get("COORD_TEST_SEED", 1))
SANITIZED = "COORD_TEST_SANITIZED" in os.environ  # by .ci/sanitized: members are several times as slow and large
STEADY = ("--election-ms", "3000")  # flags with which a stall of 2 s deposes no leader
FOUNDING = "found-before = 2200-01-01T00:00:00Z\n"  # the line with which a cluster file may found a cluster
FROM_FILE = "COORD_TEST_FROM_FILE" in os.environ  # clusters have such a file, and so revisions from the clock
T = TypeVar("T")
C = TypeVar("C", bound="Cluster")

_port_claims: list[socket.socket] = []


class Skipped(unittest.SkipTest, SystemExit):
    """Within unittest it skips the current test. Elsewhere it ends the script."""


def skip(reason: str) -> NoReturn:
    """Either way, ctest counts the script as skipped unless it fails, and outcomes.py reports the reason."""
    print(f"skipped: {reason}", file=sys.stderr)
    skipped = Skipped(reason)
    skipped.code = 77
    raise skipped


def slow(test: T) -> T:
    """Moves a unittest method or class to the second tier: it waits out real time, or needs more than Coord."""
    return _assign_tier(test, "slow")


def timing(test: T) -> T:
    """Moves a unittest method or class to the tests that run alone: a stalled process can fail it."""
    return _assign_tier(test, "timing")


def _assign_tier(test: T, tier: str) -> T:
    setattr(test, "coord_tier", tier)
    if test.__module__ == "__main__":  # a script without marks of its own runs whole, whatever it imports
        setattr(unittest.defaultTestLoader, "getTestCaseNames", _cases_of_tier)
    return test


def _cases_of_tier(case: type[unittest.TestCase]) -> list[str]:
    """The methods in TIERS. A method's mark overrides its class's; without either it is in "first"."""
    return [name for name in unittest.TestLoader.getTestCaseNames(unittest.defaultTestLoader, case)
            if getattr(getattr(case, name), "coord_tier", getattr(case, "coord_tier", "first")) in TIERS]


def faketime_preload(library: Path | None, binaries: Path) -> str:
    """The end of LD_PRELOAD for libfaketime. It deadlocks with jemalloc, so the system's allocator replaces that."""
    linked = subprocess.run(["ldd", binaries / "coordd"], capture_output=True, text=True).stdout
    return f"{library} libstdc++.so.6 libc.so.6" if "libjemalloc" in linked else str(library)


def free_port() -> int:
    """A port that stays free while a member restarts: it is below the kernel's range for outgoing connections,
    and claimed against other tests by the name of an abstract socket, as in process.cc."""
    while True:
        port = random.SystemRandom().randrange(10_000, 32_000)
        claim = socket.socket(socket.AF_UNIX)
        with socket.socket() as probe:
            try:
                claim.bind(f"\0coord-test-port-{port}")
                probe.bind(("127.0.0.1", port))
            except OSError:
                claim.close()
                continue
        _port_claims.append(claim)
        return port


def wait_until(attempt: Callable[[], T | None], seconds: float) -> T | None:
    """Repeats `attempt` until it returns something true, or the time is over. Returns its last result."""
    deadline = time.monotonic() + seconds
    while not (result := attempt()) and time.monotonic() <= deadline:
        time.sleep(0.02)  # the polling interval
    return result


def eventually(what: str, attempt: Callable[[], T | None], seconds: float = 30) -> T:
    """Like wait_until(), but fails at the end. A failed connection counts as not yet."""
    failure = ""

    def guarded() -> T | None:
        nonlocal failure
        try:
            return attempt()
        except (OSError, http.client.HTTPException) as error:
            failure = f" ({error!r})"
            return None
    if result := wait_until(guarded, seconds * (3 if SANITIZED else 1)):
        return result
    raise AssertionError(f"timed out waiting until {what}{failure}")


@dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body)


class Member:
    """One coordd: on free ports of loopback, or on the default ports of a `host` of its own.
    Its attributes may be changed between two starts."""

    def __init__(self, name: str, directory: Path, host: str | None = None) -> None:
        self.name = name
        self.port, peer_port = (4701, 4702) if host else (free_port(), free_port())
        self.address, self.peer_address = (f"{host or '127.0.0.1'}:{port}" for port in (self.port, peer_port))
        self.url = f"http://{self.address}"
        self.data = directory / name
        self.log_file = directory / f"{name}.log"
        self.binaries = BIN
        self.wrapper: list[str] = []  # a command that runs coordd, for example in a namespace
        self.flags: list[str] = []
        self.environment = {"COORD_BUSY_POLL_US": "0"}  # tests run side by side
        self.insecure = False  # open on purpose, in a network of the test's own
        self.tls: ssl.SSLContext | None = None  # for request()
        self.process: subprocess.Popen[bytes] | None = None

    def command(self) -> list[str | Path]:
        return [self.binaries / "coordd", "--name", self.name, "--data-dir", self.data, "--listen-client", self.address,
                "--listen-peer", self.peer_address]

    def start(self, *flags: str) -> None:
        """With these flags instead of its usual ones, if there are any."""
        environment = ENVIRONMENT | self.environment | ({"COORD_INSECURE": "true"} if self.insecure else {})
        with self.log_file.open("ab") as log:
            self.process = subprocess.Popen([*self.wrapper, *self.command(), *(flags or self.flags)], stdout=log,
                                            stderr=log, stdin=subprocess.DEVNULL, env=environment)

    def running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def signal(self, number: int) -> None:
        if self.process is not None:
            self.process.send_signal(number)

    def stop(self) -> None:
        """Shuts it down cleanly."""
        self._end(signal.SIGTERM, 30)

    def kill(self) -> None:
        self._end(signal.SIGKILL, None)

    def _end(self, number: int, seconds: float | None) -> None:
        if self.process is not None:
            self.process.send_signal(number)
            self.process.wait(seconds)
            self.process = None

    def log(self) -> str:
        return self.log_file.read_text(errors="replace")

    def expect_log(self, text: str) -> None:
        eventually(f"{self.name} logs '{text}'", lambda: text in self.log())

    def process_figure(self, name: str, file: str = "status") -> int:
        """A number of /proc/PID/FILE. Memory is in KiB, and 0 if most of it is a sanitizer's."""
        if SANITIZED and name.startswith(("Rss", "Vm")):
            return 0
        assert self.process
        return int(Path(f"/proc/{self.process.pid}/{file}").read_text().split(f"\n{name}:")[1].split()[0])

    def connect(self, timeout: float = 30) -> http.client.HTTPConnection:
        if self.tls is not None:
            return http.client.HTTPSConnection(self.address, timeout=timeout, context=self.tls)
        return http.client.HTTPConnection(self.address, timeout=timeout)

    def request(self, method: str, target: str, body: object = None,
                headers: Mapping[str, str] | None = None) -> Response:
        """One request on a new connection. A body other than bytes or text is sent as JSON."""
        if body is not None and not isinstance(body, bytes):
            body = (body if isinstance(body, str) else json.dumps(body)).encode()
        connection = self.connect()
        try:
            connection.request(method, target, body, dict(headers or {}))
            response = connection.getresponse()
            return Response(response.status, response.headers, response.read())
        finally:
            connection.close()

    def served(self, method: str, target: str, body: object = None,
               headers: Mapping[str, str] | None = None) -> Response:
        """Like request(), but waits out the status 503, as clients must. Some routes give a peer only a second."""
        if method != "GET" and target.startswith("/v1/") and "timeout=" not in target:
            target += "&timeout=25s" if "?" in target else "?timeout=25s"  # by default a write is in doubt after 5 s
        deadline = time.monotonic() + 30
        while (response := self.request(method, target, body, headers)).status == 503 and time.monotonic() < deadline:
            time.sleep(0.1)  # the polling interval
        return response

    def stream(self, connection: http.client.HTTPConnection, target: str,
               headers: Mapping[str, str] | None = None) -> http.client.HTTPResponse:
        """Like served(), for an event stream."""
        def attempt() -> http.client.HTTPResponse | None:
            connection.close()
            connection.request("GET", target, headers={"Accept": "text/event-stream", **(headers or {})})
            return None if (response := connection.getresponse()).status == 503 else response
        return eventually(f"{self.name} serves {target}", attempt)


class Group:
    """Members as coordctl sees them."""

    start_seconds_max = 30

    def __init__(self, members: Sequence[Member], binaries: Path = BIN) -> None:
        self.members = members
        self.binaries = binaries  # for coordctl
        self.ctl_flags: list[str] = []  # for every call of coordctl()
        self.health = ["health", "--strict"]

    @property
    def endpoints(self) -> str:
        return ",".join(member.address for member in self.members)

    @property
    def member_list(self) -> str:
        """The value of --initial-cluster."""
        return ",".join(f"{member.name}={member.peer_address}" for member in self.members)

    def start(self) -> None:
        """Starts the members that were stopped or never started, and waits until all serve."""
        for member in self.members:
            if member.process is None:
                member.start()
        eventually("the cluster is healthy", self.healthy, self.start_seconds_max)

    def healthy(self) -> bool:
        return self.coordctl("--timeout", "2s", *self.health, check=False).returncode == 0

    def coordctl(self, *arguments: str, stdin: str = "", check: bool = True,
                 environment: Mapping[str, str] | None = None) -> subprocess.CompletedProcess[str]:
        command = [str(self.binaries / "coordctl"), "--endpoints", self.endpoints, *self.ctl_flags, *arguments]
        patience = {"COORDCTL_TIMEOUT": "25s"} if SANITIZED and check else {}
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=120,
                              env={**ENVIRONMENT, **patience, **(environment or {})})
        if check and done.returncode != 0:
            raise AssertionError(f"coordctl {' '.join(arguments)}: exit code {done.returncode}: {done.stderr}")
        return done


class Cluster(Group):
    """Members on loopback, in a temporary directory below `parent`. As a context manager it starts them, and kills
    them at the end."""

    members: list[Member]
    member_type = Member

    def __init__(self, size: int = 3, flags: Sequence[str] = (), parent: Path | None = None,
                 from_file: bool = FROM_FILE) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="coord-test-", dir=parent))
        super().__init__([self.member_type(f"n{number}", self.directory) for number in range(1, size + 1)])
        founding = ["--initial-cluster", self.member_list]
        if from_file:
            founding = ["--cluster-file", str(self.directory / "cluster.conf")]
            Path(founding[1]).write_text(f"{FOUNDING}members = {self.member_list}\n")
        for member in self.members:
            member.flags = [*founding, *flags]

    def __enter__(self: C) -> C:
        try:
            self.start()
        except BaseException:
            self.close(show_logs=True)
            raise
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        self.close(show_logs=failure is not None)

    def close(self, show_logs: bool = False) -> None:
        for member in self.members:
            member.kill()
            if show_logs and member.log_file.exists():
                print(f"--- {member.name}\n{member.log()[-3000:]}", file=sys.stderr)
        shutil.rmtree(self.directory, ignore_errors=True)

    def leader(self) -> Member:
        def find() -> Member | None:
            shown = self.coordctl("-o", "json", "leader", "show", check=False)
            name = json.loads(shown.stdout)["name"] if shown.returncode == 0 else None
            return next((m for m in self.members if m.name == name and m.process is not None), None)
        return eventually("there is a leader", find)

    def await_discoverable(self) -> None:
        """Waits until every member lists all client addresses. A new cluster is healthy before that."""
        for member in self.members:
            eventually("the endpoints are published",
                       lambda: all(each["endpoint"] for each in member.request("GET", "/v1/members").json()["members"]))

    def follower(self) -> Member:
        leader = self.leader()
        return next(member for member in self.members if member is not leader and member.process is not None)
