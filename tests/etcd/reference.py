"""A real etcd cluster on loopback, to compare Coord with."""

from __future__ import annotations

import shutil
from pathlib import Path

from harness import Cluster, Member, skip


def require(*programs: str) -> None:
    """Skips the test unless these programs are installed."""
    for program in programs:
        if shutil.which(program) is None:
            skip(f"{program} is not installed: run .ci/setup --with etcd --packages")


class EtcdMember(Member):
    def command(self) -> list[str | Path]:
        require("etcd")
        peer_url = f"http://{self.peer_address}"
        return ["etcd", "--name", self.name, "--data-dir", self.data, "--listen-client-urls", self.url,
                "--advertise-client-urls", self.url, "--listen-peer-urls", peer_url,
                "--initial-advertise-peer-urls", peer_url, "--bcrypt-cost", "4"]


class Etcd(Cluster):
    member_type = EtcdMember

    @property
    def member_list(self) -> str:
        return super().member_list.replace("=", "=http://")

    def healthy(self) -> bool:
        return all(member.request("GET", "/health").status == 200 for member in self.members)
