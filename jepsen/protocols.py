"""The protocols that a run's clients can speak: the program for each, and how it is started."""

from __future__ import annotations

import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from workloads import WORKLOADS
from world.members import Cluster
from world.sandbox import CannotTest

PROTOCOLS = ["coord", "etcd"]
GOPATH = Path("/usr/share/gocode")  # where Debian installs Go libraries


def workloads_of(protocol: str) -> list[str]:
    """A write of an etcd client has no session, so it is not applied exactly once."""
    return [name for name in WORKLOADS if protocol == "coord" or name != "exactly-once"]


@dataclass
class Client:
    protocol: str
    program: Path

    def command(self, workload: str, node: str, cluster: Cluster, seed: int) -> list[str]:
        endpoints = cluster.endpoints
        if self.protocol == "etcd":
            # etcd's client rotates over its endpoints, and would spend a partition waiting for unreachable ones.
            endpoints = next((member.address for member in cluster.members if member.name == node), endpoints)
        return [str(self.program), "--endpoints", endpoints, "--client", node, "--seed", str(seed), workload]


def prepare_client(protocol: str, binaries: Path, build: Path) -> Client:
    """Finds the program in `binaries`, or compiles it into `build`."""
    if protocol == "etcd":
        return Client(protocol, compile_etcd_client(build / "etcd-client"))
    if not os.access(binaries / "jepsen-client", os.X_OK):
        raise CannotTest(f"there is no jepsen-client in {binaries}: build it with .ci/setup release")
    return Client(protocol, binaries / "jepsen-client")


def compile_etcd_client(program: Path) -> Path:
    if shutil.which("go") is None or not (GOPATH / "src/go.etcd.io/etcd/clientv3").is_dir():
        raise CannotTest("--protocol etcd needs Go and etcd's client library: "
                         "install them with .ci/setup --with etcd-users --packages")
    done = subprocess.run(["go", "build", "-o", str(program), "."], cwd=Path(__file__).parent / "etcd_client",
                          env={**os.environ, "GO111MODULE": "off", "GOPATH": str(GOPATH)},
                          capture_output=True, text=True)
    if done.returncode != 0:
        raise CannotTest(f"jepsen/etcd_client does not compile:\n{done.stderr.strip()}")
    return program
