"""A real etcd cluster on loopback, to compare Coord with."""

from __future__ import annotations

import functools
import http.client
import os
import subprocess
from collections.abc import Sequence
from pathlib import Path

from harness import ENVIRONMENT, Cluster, Member, eventually, skip


@functools.cache
def require(*programs: str) -> Path:
    """Puts the folder of etcd 3.5 first on the PATH and returns it, or skips the test, which needs these programs."""
    found = subprocess.run([Path(__file__).with_name("find-etcd"), "--offline"], capture_output=True, text=True)
    if found.returncode != 0:
        skip(f"needs {', '.join(programs)} 3.5 or newer: run tests/etcd/find-etcd")
    ENVIRONMENT["PATH"] = os.environ["PATH"] = f"{found.stdout.rstrip()}:{os.environ['PATH']}"
    return Path(found.stdout.rstrip())


@functools.cache
def version() -> tuple[int, ...]:
    """Of the etcd that the tests run, such as (3, 5)."""
    require("etcd")
    return tuple(map(int, subprocess.check_output(["etcd", "--version"], text=True).split()[2].split(".")[:2]))


class EtcdMember(Member):
    program: Path | None = None  # instead of the one that find-etcd finds
    http_address: str | None = None  # a port for all but gRPC, with TLS

    def connect(self, timeout: float = 30) -> http.client.HTTPConnection:
        if self.http_address:
            return http.client.HTTPSConnection(self.http_address, timeout=timeout, context=self.tls)
        return super().connect(timeout)

    def command(self) -> list[str | Path]:
        program = self.program or require("etcd") / "etcd"
        peer_url = f"http://{self.peer_address}"
        return [program, "--name", self.name, "--data-dir", self.data, "--listen-client-urls", self.url,
                "--advertise-client-urls", self.url, "--listen-peer-urls", peer_url,
                "--initial-advertise-peer-urls", peer_url, "--bcrypt-cost", "4"]


class Etcd(Cluster):
    member_type = EtcdMember

    def __init__(self, size: int = 3, flags: Sequence[str] = (), parent: Path | None = None) -> None:
        super().__init__(size, flags, parent, from_file=False)

    @property
    def member_list(self) -> str:
        return super().member_list.replace("=", "=http://")

    def healthy(self) -> bool:
        return all(member.request("GET", "/health").status == 200 for member in self.members)

    def leader(self) -> Member:
        def leads(member: Member) -> bool:
            return member.running() and b"\netcd_server_is_leader 1" in member.request("GET", "/metrics").body
        return eventually("there is a leader", lambda: [member for member in self.members if leads(member)])[0]
