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

HERE = Path(__file__).parent
GOPATH = Path("/usr/share/gocode")  # where Debian installs Go libraries
# What the clients in client/go and client/python must pass.
CONTRACT = ["lock", "election", "group", "watch", "exactly-once"]
PROTOCOLS = {
    "coord": list(WORKLOADS),
    "etcd": [name for name in WORKLOADS if name not in ("exactly-once", "group")],  # it has no sessions or groups
    "zookeeper": ["registers", "set", "bank", "lock", "exactly-once"],
    "go": CONTRACT,
    "python": CONTRACT,
    "python-asyncio": CONTRACT,
}


@dataclass
class Client:
    protocol: str
    program: list[str]  # the start of its command line

    def command(self, workload: str, node: str, cluster: Cluster, seed: int) -> list[str]:
        endpoints = cluster.endpoints
        if self.protocol == "etcd":
            # etcd's client rotates over its endpoints, and would spend a partition waiting for unreachable ones.
            endpoints = next((member.address for member in cluster.members if member.name == node), endpoints)
        return [*self.program, "--endpoints", endpoints, "--client", node, "--seed", str(seed), workload]


def prepare_client(protocol: str, binaries: Path, build: Path) -> Client:
    """Finds the program in `binaries` or in the checkout, or compiles it into `build`."""
    if protocol == "etcd":
        if shutil.which("go") is None or not (GOPATH / "src/go.etcd.io/etcd/clientv3").is_dir():
            raise CannotTest("--protocol etcd needs Go and etcd's client library: "
                             "install them with .ci/setup --with etcd --packages")
        program = compile_go(build / "etcd-client", ["-tags=etcd"], GO111MODULE="off", GOPATH=str(GOPATH))
        return Client(protocol, program)
    if protocol == "zookeeper":
        if subprocess.run(["/usr/bin/python3", "-c", "import kazoo"], capture_output=True).returncode != 0:
            raise CannotTest("--protocol zookeeper needs kazoo: "
                             "install it with .ci/setup --with zookeeper --packages")
        return Client(protocol, ["/usr/bin/python3", "-B", str(HERE / "python_client/zookeeper.py")])
    if protocol == "go":
        if shutil.which("go") is None:
            raise CannotTest("--protocol go needs Go: install it with .ci/setup --with go --packages")
        return Client(protocol, compile_go(build / "go-client", [], GO111MODULE="on", GOPROXY="off", GOWORK="off"))
    if protocol.startswith("python"):
        flags = ["--asyncio"] if protocol == "python-asyncio" else []
        return Client(protocol, ["/usr/bin/python3", "-B", str(HERE / "python_client/main.py"), *flags])
    if not os.access(binaries / "jepsen-client", os.X_OK):
        raise CannotTest(f"there is no jepsen-client in {binaries}: build it with .ci/setup release")
    return Client(protocol, [str(binaries / "jepsen-client")])


def compile_go(program: Path, flags: list[str], **environment: str) -> list[str]:
    # Without the version stamp, for which Go fails in a checkout that belongs to another user.
    done = subprocess.run(["go", "build", "-buildvcs=false", *flags, "-o", str(program.resolve()), "."],
                          cwd=HERE / "go_client", env={**os.environ, **environment}, capture_output=True, text=True)
    if done.returncode != 0:
        raise CannotTest(f"jepsen/go_client does not compile:\n{done.stderr.strip()}")
    return [str(program)]
