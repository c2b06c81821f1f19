"""One system in a case of `steady`: its members on slow disks, and its generator."""

import json
import math
import mmap
import select
import subprocess
import time
from argparse import Namespace
from array import array
from contextlib import ExitStack
from pathlib import Path

from driver import as_flags, configure
from harness import ENVIRONMENT, Member, eventually
from results import Figures
from security import Security
from steady.cases import Case
from world.network import Network

SCRATCH = Path("/run")  # the sandbox's own tmpfs, so that a sync takes only its delay


class Disk:
    """The file that a member's slow-disk maps. slow_disk.cc has its layout."""

    def __init__(self, member: Member, case: Case, seed: int) -> None:
        path = member.data.with_suffix(".disk")
        path.write_bytes(array("d", [seed, *(ms / 1000 for ms in case.sync_ms), case.first_share, math.inf, 1, 0, 0]))
        with path.open("r+b") as file:
            self.shared = mmap.mmap(file.fileno(), 0)
        member.wrapper += [str(SCRATCH / "slow-disk"), str(path)]

    def begin(self, *, ramp_start: float, ramp_s: float) -> None:
        self.shared[32:] = array("d", [ramp_start, ramp_s, 0, 0]).tobytes()

    def mean_sync_ms(self) -> float:
        """As measured since begin(). 0 if there was no sync."""
        syncs, delayed_s = array("d", self.shared[48:])
        return 1000 * delayed_s / max(syncs, 1)


class Side(ExitStack):
    """The sides share the network's nodes, on different ports."""

    def __init__(self, options: Namespace, name: str, case: Case) -> None:
        super().__init__()
        self.name, self.case = name, case
        if name == "release":  # it may lack this build's flags
            options = Namespace(**vars(options) | {"coord": options.release, "coord_flag": []})
        self.cluster = configure(options, name, (), None)
        self.cluster.health = ["health"]
        self.callback(self.cluster.close)

    def start(self, network: Network, security: Security | None) -> None:
        cluster, case, is_etcd = self.cluster, self.case, self.name == "etcd"
        voters = cluster.members
        # etcd's learners serve no writes, so its clients use a follower, which is equally far from the leader.
        learners = [Member("n4", cluster.directory)] if case.at == "learner" and not is_etcd else []
        for member in voters + learners:
            member.address, member.peer_address, member.url = (
                each.replace("127.0.0.1", network.address[member.name])
                for each in (member.address, member.peer_address, member.url))
            member.wrapper = network.on(member.name)
            member.environment = {"COORD_BUSY_POLL_US": "0"}  # up to eleven members share the processors
        for member in voters:
            member.flags[1] = cluster.member_list
        for member in learners:
            member.binaries = cluster.binaries
            member.flags = ["--join", cluster.endpoints, *voters[0].flags[2:]]
        cluster.members = voters + learners
        self.disks = [Disk(member, case, seed) for seed, member in enumerate(cluster.members)]
        if security:
            security.require_tls(cluster)
        for member in voters:
            member.start()
        eventually(f"{self.name} is healthy", cluster.healthy)
        for member in learners:
            member.start()
            member.expect_log("waits to be added")
            cluster.coordctl("member", "add", member.name, "--peer", member.peer_address, "--learner")
            eventually("the learner serves", lambda: member.request("GET", "/v1/kv/none").status == 404)
        if security:
            security.enable_access_control(cluster)
        self.leader = cluster.leader()
        self.connect(next(each for each in learners + voters if each is not self.leader), security)

    def connect(self, member: Member, security: Security | None) -> None:
        flags = as_flags(endpoint=member.address, value_bytes=self.case.value_bytes, clients=self.case.clients)
        if security:
            flags += as_flags(tls_ca=security.ca, tls_cert=security.certificate("user1"), tls_key=security.key("user1"))
        load = {"locks": "etcd-locks" if self.name == "etcd" else "locks", "zookeeper": "zookeeper"}
        self.generator = self.enter_context(subprocess.Popen(
            [str(SCRATCH / "generator"), *flags, load.get(self.case.load, "updates")], stdin=subprocess.PIPE,
            stdout=subprocess.PIPE, bufsize=0, env=ENVIRONMENT | {"GOGC": "400", "SIDE": self.name}))
        self.callback(self.generator.kill)
        self.ask("", 0)
        # A burst finds objects that exist, and connections that have been used.
        self.earlier = self.ask("20 0 1\n", 1) if self.case.load == "burst" else {}

    def ask(self, line: str, seconds: float) -> Figures:
        assert self.generator.stdin and (output := self.generator.stdout)
        self.generator.stdin.write(line.encode())
        answer = select.select([output], [], [], seconds + 30)[0] and output.readline()
        assert isinstance(answer, bytes) and answer, f"the generator of {self.name} has failed"
        return dict(json.loads(answer))

    def measure(self, *, warmup_s: float, seconds: float) -> Figures:
        for disk in self.disks:
            disk.begin(ramp_start=time.monotonic() + warmup_s, ramp_s=seconds / 2)
        figures = self.ask(f"{self.case.rate} {warmup_s} {seconds}\n", warmup_s + seconds)
        for count in "requests", "fails", "wrong":
            figures[count] += self.earlier.get(count, 0)
        sync_ms = [disk.mean_sync_ms() for disk in self.disks]
        least_ms = self.case.sync_ms[0] * self.case.first_share + self.case.rtt_ms
        assert figures["fails"] or all(sync_ms) and figures["min_ms"] >= least_ms, f"{self.name} was not delayed"
        return figures | {"sync_ms": sum(sync_ms) / len(sync_ms),
                          "leader_changed": int(self.cluster.leader() is not self.leader)}
