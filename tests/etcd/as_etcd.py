"""coordd under the name etcd, on free ports of loopback."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Any

from harness import BIN, Cluster, Member, eventually


class MemberAsEtcd(Member):
    peer_scheme = "http"

    @property
    def peer_url(self) -> str:
        return f"{self.peer_scheme}://{self.peer_address}"

    def settings(self) -> dict[str, str]:
        return {"name": self.name, "data-dir": str(self.data), "listen-client-urls": self.url,
                "listen-peer-urls": self.peer_url, "initial-advertise-peer-urls": self.peer_url}

    def command(self) -> list[str | Path]:
        return [self.binaries / "coordd", "etcd", *(f"--{flag}={value}" for flag, value in self.settings().items())]

    def call(self, path: str, **body: object) -> Any:
        """Repeats a request to the gateway until it succeeds."""
        def attempt() -> Any:
            assert self.running(), self.log()
            response = self.request("POST", f"/v3/{path}", body)
            return response.status == 200 and response.json()
        return eventually(f"{path} succeeds at {self.name}", attempt)


class ClusterAsEtcd(Cluster):
    member_type = MemberAsEtcd

    @property
    def member_list(self) -> str:
        return super().member_list.replace("=", "=http://")


def issue_certificates(folder: Path) -> None:
    """ca.crt, and NAME.crt and NAME.key for n1 to n3 and the user root."""
    issue = ["issue", str(folder), "--member", "n1=127.0.0.1,n2=127.0.0.1,n3=127.0.0.1", "--user", "root"]
    for command in ["init", str(folder)], issue:
        subprocess.run([BIN / "coordctl", "cert", *command], check=True, capture_output=True)
