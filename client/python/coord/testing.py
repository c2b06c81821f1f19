"""A real member for an application's own tests, and the pytest fixtures `coord_server` and `coord_client`."""

import contextlib
import http.client
import importlib.metadata
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import unittest
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ._client import Client
from ._core import Core
from ._engine import Engines
from ._errors import Error
from ._http import Request
from ._settings import Credentials, Settings
from ._values import Data, Json, to_bytes

_TIMEOUT = 30.0  # of the start and of a break, on a busy machine
# Cleans up if this process is killed. A parent-death signal would also fire when the thread that called start() ends.
_WATCHDOG = 'read line; rm -rf "$0"; kill -KILL 0'


def find_coordd() -> str:
    """The program that $COORDD names, or else `coordd` on the PATH, or else that of the wheel coord-server."""
    if name := os.environ.get("COORDD"):
        if (path := shutil.which(name)) is None:
            raise FileNotFoundError(f"cannot find {name}: set COORDD to the path of coordd, or unset it")
    elif (path := shutil.which("coordd") or _coordd_of_wheel()) is None:
        raise FileNotFoundError("cannot find coordd: install the wheel coord-server of a Coord release, "
                                "put coordd on the PATH, or set COORDD to its path")
    return os.path.abspath(path)


def _coordd_of_wheel() -> str | None:
    try:
        return str(importlib.metadata.distribution("coord-server").locate_file("coord_server/coordd"))
    except importlib.metadata.PackageNotFoundError:
        return None


class Server:
    """A cluster of one member, on free loopback ports and in a temporary directory. It runs until close()."""

    def __init__(self, *flags: str) -> None:
        """`flags` are passed to coordd. Variables that start with COORD_ are not. Outside Linux, skips the test."""
        if sys.platform != "linux":
            raise unittest.SkipTest("coordd runs only on Linux")
        self._process: subprocess.Popen[bytes] | None = None
        with contextlib.ExitStack() as stack:
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="coord-")))
            self.endpoint = _reserve(stack.enter_context(socket.socket()))
            self._log = directory / "log"
            # On a given peer port, a new member first listens for a second for a cluster that knows the address.
            self._command = [find_coordd(), f"--data-dir={directory / 'data'}", f"--listen-client={self.endpoint}",
                             "--listen-peer=127.0.0.1:0", *flags]
            self._watchdog = stack.enter_context(subprocess.Popen(["/bin/sh", "-c", _WATCHDOG, directory],
                                                                  stdin=subprocess.PIPE, process_group=0))
            stack.callback(self._watchdog.kill)  # a forked child may keep its pipe open
            stack.callback(self.stop)
            self.start()
            self._cleanup = stack.pop_all()

    def client(self, *, timeout: float = 5) -> Client:
        """A new client that ignores the COORDCTL_ variables, and is closed with the server."""
        return self._cleanup.enter_context(_PlainClient(self.endpoint, timeout))

    def break_lock(self, name: Data) -> None:
        """Takes the lock from its holders. They notice within a quarter of their TTL, or at a guarded write.

        Unless the hold has a delay, the next holder does not wait for them, as with `--skip-delay`.
        """
        self._break("locks/", name)

    def break_election(self, name: Data) -> None:
        """Like break_lock(), for the leader."""
        self._break("elections/", name)

    def break_shard(self, group: Data, number: int) -> None:
        """Takes the shard from its owner, which may get it again with a new token."""
        self._break("groups/", group, number)

    def stop(self) -> None:
        """Kills the member. Its data and its endpoint stay."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def start(self) -> None:
        """Starts the member after stop(), and waits until it serves."""
        if self._process is not None:
            return
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("COORD_", "COORDD_"))}
        environment |= {"COORD_BUSY_POLL_US": "0", "COORD_STORAGE_RESERVE": "0"}  # flags override these
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(self._command, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                             env=environment, process_group=self._watchdog.pid)
        deadline = time.monotonic() + _TIMEOUT
        while not self._is_ready():
            if self._process.poll() is not None or time.monotonic() > deadline:
                self.stop()
                raise RuntimeError(f"coordd did not start:\n{self.log}")
            time.sleep(0.01)

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        """The cluster is down during the block."""
        self.stop()
        try:
            yield
        finally:
            self.start()

    @property
    def log(self) -> str:
        return self._log.read_text(errors="replace")

    def close(self) -> None:
        self._cleanup.close()

    def __enter__(self) -> "Server":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _is_ready(self) -> bool:
        with contextlib.closing(http.client.HTTPConnection(self.endpoint, timeout=_TIMEOUT)) as connection:
            try:
                connection.request("GET", "/readyz")
                return connection.getresponse().status == 200
            except (OSError, http.client.HTTPException):
                return False

    def _break(self, path: str, name: Data, shard: int | None = None) -> None:
        async def run(core: Core) -> None:
            query: Json = {"name": to_bytes(name)}
            shown = (await core.read(Request("GET", path, query))).json
            grants = shown.get("holders") or [each for each in shown.get("shards", []) if each["number"] == shard]
            delayed = {each["session"] for each in shown.get("holders", shown.get("workers", [])) if each["delay_ms"]}
            if not (tokens := {each["token"]: each["session"] not in delayed for each in grants if each["session"]}):
                raise Error("lockNotFound", f"nobody holds {'' if shard is None else f'shard {shard} of '}{name!r}")
            for token, skips in tokens.items():
                terms = {"break": True, "shard": shard, "token": token, "skip_delay": skips}
                await core.write(Request("DELETE", path, query | terms))
        with _PlainClient(self.endpoint, _TIMEOUT) as client:
            client._engines.submit(run).wait()


class _PlainClient(Client):
    def __init__(self, endpoint: str, timeout: float) -> None:
        self._engines = Engines(Settings([endpoint], timeout, "test", None, Credentials()))


def _reserve(holder: socket.socket) -> str:
    """The member can listen beside a socket that is only bound, and the kernel assigns the port to nothing else."""
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return f"127.0.0.1:{holder.getsockname()[1]}"


def coord_server(monkeypatch: Any) -> Iterator[Server]:
    """A new coord.testing.Server. During the test, a client without arguments connects to it."""
    with Server() as server:
        for name in [name for name in os.environ if name.startswith("COORDCTL_")]:
            monkeypatch.delenv(name)
        monkeypatch.setenv("COORDCTL_ENDPOINTS", server.endpoint)
        yield server


def coord_client(coord_server: Server) -> Client:
    """A coord.Client of `coord_server`."""
    return coord_server.client()


if _pytest := sys.modules.get("pytest"):  # the package does not depend on it
    coord_server, coord_client = _pytest.fixture(coord_server), _pytest.fixture(coord_client)
