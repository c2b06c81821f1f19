"""A real etcd cluster on loopback, to compare Coord with."""

from __future__ import annotations

import http.client
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

from harness import eventually, free_port, skip


def require(*programs: str) -> None:
    """Skips the test unless these programs are installed."""
    for program in programs:
        if shutil.which(program) is None:
            skip(f"{program} is not installed: run .ci/setup --with etcd --packages")


class EtcdMember:
    def __init__(self, name: str, directory: Path) -> None:
        self.name = name
        self.port = free_port()
        self.address = f"127.0.0.1:{self.port}"
        self.peer_address = f"127.0.0.1:{free_port()}"
        self.url = f"http://{self.address}"
        self.data = directory / name
        self.log_file = directory / f"{name}.log"
        self.flags: list[str] = []
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        peer_url = f"http://{self.peer_address}"
        with self.log_file.open("ab") as log:
            self.process = subprocess.Popen(
                ["etcd", "--name", self.name, "--data-dir", self.data, "--listen-client-urls", self.url,
                 "--advertise-client-urls", self.url, "--listen-peer-urls", peer_url,
                 "--initial-advertise-peer-urls", peer_url, "--bcrypt-cost", "4", *self.flags],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    def is_healthy(self) -> bool:
        connection = http.client.HTTPConnection(self.address, timeout=5)
        try:
            connection.request("GET", "/health")
            return connection.getresponse().status == 200
        finally:
            connection.close()


class Etcd:
    """As a context manager it starts the members, and kills them at the end."""

    def __init__(self, size: int = 1, flags: Sequence[str] = ()) -> None:
        require("etcd")
        self.directory = Path(tempfile.mkdtemp(prefix="coord-test-etcd-"))
        self.members = [EtcdMember(f"n{number}", self.directory) for number in range(1, size + 1)]
        peers = ",".join(f"{member.name}=http://{member.peer_address}" for member in self.members)
        for member in self.members:
            member.flags = ["--initial-cluster", peers, *flags]

    def __enter__(self) -> Etcd:
        try:
            for member in self.members:
                member.start()
            for member in self.members:
                eventually(f"etcd's {member.name} is healthy", member.is_healthy)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for member in self.members:
            member.kill()
        shutil.rmtree(self.directory)
