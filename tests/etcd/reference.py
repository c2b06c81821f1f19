"""A real etcd cluster on loopback, to compare Coord with."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Sequence
from pathlib import Path

from harness import Member, eventually, skip


def require(*programs: str) -> None:
    """Skips the test unless these programs are installed."""
    for program in programs:
        if shutil.which(program) is None:
            skip(f"{program} is not installed: run .ci/setup --with etcd --packages")


class EtcdMember(Member):
    def command(self) -> list[str | Path]:
        peer_url = f"http://{self.peer_address}"
        return ["etcd", "--name", self.name, "--data-dir", self.data, "--listen-client-urls", self.url,
                "--advertise-client-urls", self.url, "--listen-peer-urls", peer_url,
                "--initial-advertise-peer-urls", peer_url, "--bcrypt-cost", "4", *self.flags]

    def is_healthy(self) -> bool:
        connection = self.connect(timeout=5)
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
