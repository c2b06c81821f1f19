"""One system in a case of `steady`: its members on slow disks, and its generators."""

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
from steady.cases import QUIET_BYTES, QUIET_RATE, Case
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


class Generator:
    """A process of generator/main.go."""

    def __init__(self, side: "Side", load: str, flags: list[str]) -> None:
        self.side = side.name
        self.process = side.enter_context(subprocess.Popen(
            [str(SCRATCH / "generator"), *flags, load], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0,
            env=ENVIRONMENT | {"GOGC": "400", "SIDE": side.name}))
        side.callback(self.process.kill)
        self.figures(0)

    def start(self, *, rate: int, warmup_s: float, seconds: float) -> None:
        assert self.process.stdin
        self.process.stdin.write(f"{rate} {warmup_s} {seconds}\n".encode())

    def figures(self, seconds: float) -> Figures:
        """Waits for those of a run that takes so long."""
        assert (output := self.process.stdout)
        answer = select.select([output], [], [], seconds + 30)[0] and output.readline()
        assert isinstance(answer, bytes) and answer, f"the generator of {self.side} has failed"
        return dict(json.loads(answer))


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
            member.wrapper, member.insecure = network.on(member.name), not security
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
        case, flags = self.case, as_flags(endpoint=member.address)
        if security:
            flags += as_flags(tls_ca=security.ca, tls_cert=security.certificate("user1"), tls_key=security.key("user1"))
        load = {"locks": "etcd-locks" if self.name == "etcd" else "locks", "zookeeper": "zookeeper",
                "watchers": "watched-puts"}.get(case.load, "updates")
        self.generator = Generator(self, load, flags + as_flags(value_bytes=case.value_bytes, clients=case.clients))
        self.quiet_writer = None
        if case.load == "watchers":  # in a process of its own, so that it does not wait behind the watchers there
            self.quiet_writer = Generator(self, "puts", flags + as_flags(value_bytes=QUIET_BYTES))
        self.unmeasured: Figures = {}
        if case.load == "burst":  # it finds objects that exist, and connections that have been used
            self.generator.start(rate=20, warmup_s=0, seconds=1)
            self.unmeasured = self.generator.figures(1)

    def measure(self, *, warmup_s: float, seconds: float) -> Figures:
        for disk in self.disks:
            disk.begin(ramp_start=time.monotonic() + warmup_s, ramp_s=seconds / 2)
        alone = {}
        if self.quiet_writer:
            self.quiet_writer.start(rate=QUIET_RATE, warmup_s=0, seconds=1)
            alone["alone_p50_ms"] = self.quiet_writer.figures(1)["p50_ms"]
        self.generator.start(rate=self.case.rate, warmup_s=warmup_s, seconds=seconds)
        if self.quiet_writer:
            self.quiet_writer.start(rate=QUIET_RATE, warmup_s=warmup_s, seconds=seconds)
            self.unmeasured = self.generator.figures(warmup_s + seconds)
        figures = (self.quiet_writer or self.generator).figures(warmup_s + seconds)
        for count in "requests", "fails", "wrong", "watched_mb":
            figures[count] += self.unmeasured.get(count, 0)
        sync_ms = [disk.mean_sync_ms() for disk in self.disks]
        least_ms = self.case.sync_ms[0] * self.case.first_share + self.case.rtt_ms
        assert figures["fails"] or all(sync_ms) and figures["min_ms"] >= least_ms, f"{self.name} was not delayed"
        return figures | alone | {"sync_ms": sum(sync_ms) / len(sync_ms),
                                  "leader_changed": int(self.cluster.leader() is not self.leader)}
