"""The cluster of one seed: its members, links, disks, keys and users, and its fault."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import itertools
import math
import os
import signal
import subprocess
from dataclasses import replace
from pathlib import Path

from harness import FOUNDING, ROOT, Group, Member, eventually
from load.busy import WIRES, fill, fill_cold
from load.plan import Plan
from load.quiet import Outage
from load.wire import HOT, PASSWORD, SETTING, Tenant
from world.distance import separate
from world.network import Network
from world.sandbox import CannotTest, sh

FAR_RTT_MS_MIN = 40
SLOW_SYNCS = "log 10\nstate 10\n"  # milliseconds: a slow disk, but no reason for a leader to give way
DISK_PROGRAMS = {"sick_disk": ["-shared", "-fPIC"], "cold_disk": ["-D_FILE_OFFSET_BITS=64", "-lfuse3"]}


def build_disks(output: Path) -> None:
    """Compiled here, so that --bin can be a release."""
    output.mkdir(parents=True, exist_ok=True)
    for name, flags in DISK_PROGRAMS.items():
        program, source = output / name, ROOT / f"jepsen/world/{name}.cc"
        if not program.exists() or source.stat().st_mtime > program.stat().st_mtime:
            sh("c++", "-std=c++23", "-O1", "-o", str(program), str(source), *flags)


class Stage:
    def __init__(self, options: argparse.Namespace, seed: int, plan: Plan, folder: Path) -> None:
        self.options, self.plan = options, plan
        self.data, self.syncs = folder / "data", folder / "syncs"
        self.network = Network([f"n{number + 1}" for number in range(plan.voters)]
                               + ["learner"] * bool(plan.learner_mbit))
        self.quiet, self.busy = Tenant("quiet", "10.0.0.250"), Tenant("busy", "10.0.0.251")
        self.root = Tenant("root", self.quiet.host)  # the tenants may not read their nodes over HTTP
        sh("ip", "address", "add", f"{self.busy.host}/24", "dev", "hub")
        self.members = [Member(name, folder, host) for name, host in self.network.address.items()]
        self.voters, self.learners = self.members[:plan.voters], self.members[plan.voters:]
        self.near = self.voters[:plan.voters // 2 + 1] if plan.far_mbit else self.voters
        self.far = self.members[len(self.near):]
        self.cluster = Group(self.members, options.bin)
        self.cluster.health = ["health"]  # --strict refuses a mixed cluster
        flags = ["--initial-cluster", self.cluster.member_list]
        if self.learners:
            flags = ["--cluster-file", str(file := folder / "cluster.conf")]
            file.write_text(f"{FOUNDING}members = {Group(self.voters).member_list}\n"
                            f"learners = {Group(self.learners).member_list}\n")
        for number, member in enumerate(self.members):
            member.data = self.data / member.name
            member.binaries = options.old if options.old and number <= seed % 2 else options.bin
            member.wrapper, member.environment = self.network.on(member.name), {}
            member.flags, member.insecure = flags, True
        self.cold_lease = 0
        self.outage = Outage()
        self.killed: Member | None = None

    @property
    def login(self) -> dict[str, str]:
        return {"Authorization": f"Bearer {self.quiet.token}"}

    def set_up(self) -> None:
        plan = self.plan
        self.cluster.start()
        address = eventually("there is a leader", self.find_leader).address
        asyncio.run(self.store_keys(address))
        if plan.users:
            self.add_users()
        if plan.scattered:
            self.cold_lease = asyncio.run(fill_cold(address, replace(self.busy), plan))
        if plan.mbit or plan.rtt_ms or self.far or plan.burst_mb or plan.disk == "cold" or plan.fault == "stall":
            self.restart_in_surroundings()
        self.settle()

    async def store_keys(self, address: str) -> None:
        tree, keys = [await WIRES[each](address, Tenant("", self.quiet.host)).open() for each in ("zookeeper", "etcd")]
        await tree.store([b"quiet", SETTING, b"busy", b"busy/stored", b"busy/sent", b"busy/held", HOT], b"")
        await keys.store([SETTING], b"")
        await fill(tree if self.plan.protocol == "zookeeper" else keys, self.plan)
        tree.close()
        keys.close()

    def add_users(self) -> None:
        ctl = self.cluster.coordctl
        ctl("user", "add", "root", "--role", "admin", "--new-password-file", "/dev/stdin", stdin=PASSWORD)
        for name in self.quiet.name, self.busy.name:
            ctl("role", "add", name)
            ctl("role", "allow", name, "read,write,lock", f"{name}/")
            ctl("role", "allow", name, "read,write", f"_coord/zk/{name}/")
            ctl("user", "add", name, "--role", name, "--new-password-file", "/dev/stdin", stdin=PASSWORD)
        ctl("auth", "enable")
        for tenant in self.quiet, self.busy, self.root:
            login = self.members[0].served("POST", "/v1/login", {"user": tenant.name, "password": PASSWORD})
            tenant.token = login.json()["token"]

    def restart_in_surroundings(self) -> None:
        """The restart empties the members' caches, and discards what they and TCP have measured on the fast links."""
        for member in self.members:  # a read makes it catch up while its links are fast
            member.served("GET", "/v1/kv/quiet/none", headers=self.login)
        for member in self.members:
            member.signal(signal.SIGTERM)
        self.slow_links()
        for member in self.members:
            assert member.process
            member.process.wait(30)
        if self.plan.disk == "cold":
            self.mount_cold_disk()
        for member in self.members:
            if self.plan.disk == "cold" or self.plan.fault == "stall":
                member.environment = {"LD_PRELOAD": str(self.options.output / "sick_disk"),
                                      "SICK_DISK": str(self.syncs)}
            member.start()

    def slow_links(self) -> None:
        plan, far_rtt_ms = self.plan, max(self.plan.rtt_ms, FAR_RTT_MS_MIN)
        voters, near = ([member.name for member in members] for members in (self.voters, self.near))
        separate(self.network, mbit=plan.mbit, rtt_ms=plan.rtt_ms, pairs=itertools.combinations(near, 2))
        if plan.far_mbit:
            separate(self.network, mbit=min(plan.far_mbit, plan.mbit or plan.far_mbit), rtt_ms=far_rtt_ms,
                     pairs=[pair for pair in itertools.combinations(voters, 2) if pair[1] not in near])
        if plan.learner_mbit:
            separate(self.network, mbit=plan.learner_mbit, rtt_ms=far_rtt_ms,
                     pairs=[(voter, "learner") for voter in voters])

    def mount_cold_disk(self) -> None:
        if not os.access("/dev/fuse", os.R_OK | os.W_OK):
            raise CannotTest("a cold disk needs /dev/fuse; disk=warm leaves it out")
        self.syncs.write_text(SLOW_SYNCS)
        subprocess.Popen([self.options.output / "cold_disk", self.data])
        eventually("the cold disk is mounted", self.data.is_mount)

    def find_leader(self) -> Member | None:
        states = [member.request("GET", "/v1/status", headers=self.login).json() for member in self.members]
        if len({(state.get("term"), state.get("leader")) for state in states}) > 1:
            return None
        return next((each for each, state in zip(self.members, states) if state.get("role") == "leader"), None)

    def settle(self) -> None:
        """Waits until all members follow a near leader."""
        def attempt() -> Member | None:
            if (leader := self.find_leader()) not in self.far:
                return leader
            login = ["--user", "root", "--password-file", "/dev/stdin"] * self.plan.users
            self.cluster.coordctl(*login, "leader", "transfer", self.near[0].name, stdin=PASSWORD, check=False)
            return None
        self.leader = eventually("all members follow one near leader", attempt)

    def evict(self) -> None:
        """Empties the page cache of a cold disk, in the way that cold_disk.cc offers."""
        for file in filter(Path.is_file, self.data.rglob("*")) if self.plan.disk == "cold" else []:
            with contextlib.suppress(FileNotFoundError):
                os.close(os.open(file, os.O_RDONLY | os.O_NOATIME))
        if self.plan.scattered:  # their pages take longer than the run, and later entries are applied after them
            self.outage.begin(math.inf)

    async def inject_fault(self) -> None:
        if self.plan.fault == "stall":
            self.outage.begin(self.plan.stall_s)
            (marker := self.syncs.with_suffix(".stall")).touch()
            await asyncio.sleep(self.plan.stall_s)
            marker.unlink()
        elif self.plan.fault == "kill-learner":
            self.kill(self.learners[0])
        elif self.plan.fault == "kill-follower":
            self.kill(next(member for member in reversed(self.near) if member is not self.leader))
            if self.plan.far_mbit:  # the majority now needs a far voter, whose backlog may outlast the run
                self.outage.begin(math.inf)

    def kill(self, member: Member) -> None:
        self.killed = member
        member.signal(signal.SIGKILL)

    async def write(self) -> None:
        with contextlib.closing(await WIRES["native"](self.leader.address, self.quiet).open()) as wire:
            await wire.store([b"quiet/afterwards"], b"")

    def lacks_node(self, path: bytes) -> bool:
        """Whether the leader has deleted that node of ZooKeeper's."""
        target = f"/v1/kv/_coord/zk/{path.decode()}?consistency=local"
        return self.leader.request("GET", target, headers={"Authorization": f"Bearer {self.root.token}"}).status == 404
