"""Real members on loopback, and a minimal HTTP client, for tests written in Python.

The programs are taken from the folder that COORD_BIN names (default: build/release/bin).
"""

from __future__ import annotations

import http.client
import json
import os
import random
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

ROOT = Path(__file__).resolve().parents[2]
BIN = Path(os.environ.get("COORD_BIN", ROOT / "build/release/bin")).resolve()
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("COORD_", "COORDCTL_"))}
T = TypeVar("T")

_port_claims: list[socket.socket] = []


def skip(reason: str) -> None:
    """Exits with the code that ctest counts as a skipped test."""
    print(f"skipped: {reason}", file=sys.stderr)
    sys.exit(77)


def free_port() -> int:
    """A port that stays free while a member restarts: it is below the kernel's range for outgoing connections,
    and claimed against other tests by the name of an abstract socket, as in tests/integration/process.cc."""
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


def eventually(what: str, attempt: Callable[[], T | None], seconds: float = 30) -> T:
    """Repeats `attempt` until it returns something true. A failed connection counts as not yet."""
    deadline, failure = time.monotonic() + seconds, ""
    while True:
        try:
            if result := attempt():
                return result
        except (OSError, http.client.HTTPException) as error:
            failure = f" ({error!r})"
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out waiting until {what}{failure}")
        time.sleep(0.02)  # the polling interval


@dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body)


class Member:
    """One coordd. `flags` may be changed between two starts."""

    def __init__(self, name: str, directory: Path) -> None:
        self.name = name
        self.port = free_port()
        self.address = f"127.0.0.1:{self.port}"
        self.peer_address = f"127.0.0.1:{free_port()}"
        self.url = f"http://{self.address}"
        self.data = directory / name
        self.log_file = directory / f"{name}.log"
        self.flags: list[str] = []
        self.tls: ssl.SSLContext | None = None  # for request()
        self.process: subprocess.Popen[bytes] | None = None

    def command(self) -> list[str | Path]:
        return [BIN / "coordd", "--name", self.name, "--data-dir", self.data, "--listen-client", self.address,
                "--listen-peer", self.peer_address, "--busy-poll-us", "0", *self.flags]

    def start(self) -> None:
        with self.log_file.open("ab") as log:
            self.process = subprocess.Popen(self.command(), stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                            env=ENVIRONMENT)

    def stop(self) -> None:
        """Shuts it down cleanly."""
        if self.process is not None:
            self.process.terminate()
            self.process.wait(30)
            self.process = None

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    def log(self) -> str:
        return self.log_file.read_text(errors="replace")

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


class Cluster:
    """Members in a temporary directory. As a context manager it starts them, and kills them at the end."""

    def __init__(self, size: int = 3, flags: Sequence[str] = ()) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="coord-test-"))
        self.members = [Member(f"n{number}", self.directory) for number in range(1, size + 1)]
        self.ctl_flags: list[str] = []  # for every call of coordctl()
        peers = ",".join(f"{member.name}={member.peer_address}" for member in self.members)
        for member in self.members:
            member.flags = ["--initial-cluster", peers, *flags]

    def __enter__(self) -> Cluster:
        try:
            self.start()
        except BaseException:
            self.close(show_logs=True)
            raise
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        self.close(show_logs=failure is not None)

    def start(self) -> None:
        """Starts the members that are not running, and waits until all serve."""
        for member in self.members:
            if member.process is None:
                member.start()
        eventually("the cluster is healthy",
                   lambda: self.coordctl("--timeout", "2s", "health", "--strict", check=False).returncode == 0)

    def close(self, show_logs: bool = False) -> None:
        for member in self.members:
            member.kill()
            if show_logs and member.log_file.exists():
                print(f"--- {member.name}\n{member.log()[-3000:]}", file=sys.stderr)
        shutil.rmtree(self.directory, ignore_errors=True)

    def coordctl(self, *arguments: str, stdin: str = "", check: bool = True,
                 environment: Mapping[str, str] | None = None) -> subprocess.CompletedProcess[str]:
        endpoints = ",".join(member.address for member in self.members)
        done = subprocess.run([str(BIN / "coordctl"), "--endpoints", endpoints, *self.ctl_flags, *arguments],
                              input=stdin, capture_output=True, text=True, timeout=120,
                              env={**ENVIRONMENT, **(environment or {})})
        if check and done.returncode != 0:
            raise AssertionError(f"coordctl {' '.join(arguments)}: exit code {done.returncode}: {done.stderr}")
        return done

    def leader(self) -> Member:
        def find() -> Member | None:
            shown = self.coordctl("-o", "json", "leader", "show", check=False)
            name = json.loads(shown.stdout)["name"] if shown.returncode == 0 else None
            return next((m for m in self.members if m.name == name and m.process is not None), None)
        return eventually("there is a leader", find)

    def follower(self) -> Member:
        leader = self.leader()
        return next(member for member in self.members if member is not leader and member.process is not None)
