"""One run: a cluster, clients under load, faults, and the verdict."""

from __future__ import annotations

import random
import subprocess
import time
from dataclasses import dataclass, field
from pathlib import Path

from harness import wait_until
from judges import watches
from judges.history import Finding, History, parse
from nemeses.clocks import Jump
from nemeses.nemesis import World
from protocols import Client
from schedule import Fault, Schedule
from workloads import WORKLOADS
from world.clients import Clients
from world.disk import Disk
from world.members import Cluster, Member
from world.network import Network
from world.sandbox import CannotTest

QUIET = 10.0  # seconds at the end of the load without any fault, in which every client must make progress
CLIENTS_END = 90.0  # seconds after the load within which the clients must have read everything once more
DISKS = Path("/run/disks")  # /run is the run's own


@dataclass
class Plan:
    workload: str
    client: Client
    nemeses: list[str]
    seconds: float
    nodes: int
    seed: int
    binaries: Path
    first_binaries: Path  # what the members begin with: another version, if they are to be upgraded
    loop_devices: bool


@dataclass
class Result:
    plan: Plan
    history: History
    faults: list[Fault]
    findings: list[Finding]
    begin: float
    end: float
    outcomes: dict[str, int] = field(default_factory=dict)


class Trial:
    def __init__(self, plan: Plan, output: Path) -> None:
        self.plan = plan
        self.output = output
        self.problems: list[Finding] = []
        self.rng = random.Random(plan.seed)

    def run(self) -> Result:
        cluster, network = self.build()
        clients = Clients(lambda node, name, number: [
            *network.on(node), *self.plan.client.command(self.plan.workload, name, cluster, self.plan.seed + number)
        ], self.output)
        world = World(cluster, network, self.rng, self.plan.binaries, clients)
        schedule = Schedule(world, self.plan.nemeses)
        begin = time.monotonic()
        try:
            if not cluster.wait_until_healthy(30):
                raise RuntimeError("the cluster did not come up within 30 s; see the logs in " + str(self.output))
            begin = time.monotonic()
            for node in network.address:
                clients.start(node)
            healed = self.inject_faults(schedule, begin + self.plan.seconds - QUIET)
            self.settle(cluster, clients.processes)
            self.compare_states(cluster, network)
            for member in cluster.members:
                member.check_exit()
                self.problems += map(Finding, member.unexpected_exits)
        finally:
            for process in clients.processes.values():
                process.kill()
            for member in cluster.members:
                member.kill()
                member.wait()
        history = parse(line for file in sorted(self.output.glob("*.history"))
                        for line in open(file, encoding="utf-8"))
        history.client_stops, history.breaks = clients.stops, world.breaks
        return self.judge(history, schedule.faults, begin, healed)

    def build(self) -> tuple[Cluster, Network]:
        names = [f"n{number}" for number in range(1, self.plan.nodes + 1)]
        try:
            network = Network([*names, watches.OUTSIDE])
        except RuntimeError as error:
            raise CannotTest(f"no network could be made: {error}") from error
        self.clients = list(network.address)
        cluster = Cluster([Member(name, network, Disk(DISKS / name, self.plan.loop_devices), self.plan.first_binaries,
                                  self.output) for name in names], self.plan.binaries)
        for member in cluster.members:
            member.flags = ["--initial-cluster", cluster.member_list]
            if "clock-jump" in self.plan.nemeses:
                Jump.prepare(member)
            member.start()
        return cluster, network

    def inject_faults(self, schedule: Schedule, until: float) -> float:
        try:
            schedule.run(until)
        except RuntimeError as error:
            self.problem(str(error))
        return time.monotonic()

    def problem(self, text: str) -> None:
        self.problems.append(Finding(text))

    def settle(self, cluster: Cluster, clients: dict[str, subprocess.Popen[bytes]]) -> None:
        """After the last fault: the cluster must become healthy, and the clients must finish."""
        for member in cluster.members:
            member.start()
        if not cluster.wait_until_healthy(30):
            self.problem("30 s after the last fault the cluster is not healthy: "
                         + cluster.attempt("health", "--strict").stdout.strip())
        time.sleep(QUIET)
        for client in clients.values():
            assert client.stdin is not None
            client.stdin.close()  # that ends the load
        deadline = time.monotonic() + CLIENTS_END
        for name, client in clients.items():
            try:
                code = client.wait(max(0.1, deadline - time.monotonic()))
            except subprocess.TimeoutExpired:
                self.problem(f"the client on {name} did not exit")
            else:
                if code != 0:
                    self.problem(f"the client on {name} exited with code {code}")

    def compare_states(self, cluster: Cluster, network: Network) -> None:
        """Each member, cut off from all others, must have the same keys at the same revision."""
        def revisions() -> set[int]:
            found = [int(entry["revision"]) for entry in cluster.status()]
            return set(found) if len(found) == len(cluster.members) else set()

        if not wait_until(lambda: len(revisions()) == 1, 30):
            self.problem(f"the members do not reach the same revision: {sorted(revisions())}")
            return
        revision = revisions().pop()
        everyone = set(network.address)
        network.drop({node: everyone - {node} for node in everyone})
        states: dict[str, tuple[int, str]] = {}
        for member in cluster.members:
            command = [*network.on(member.name), str(cluster.binaries / "coordctl"), "--endpoints", member.address,
                       "-o", "json", "get", "", "--prefix", "--stale", "--rev", str(revision)]
            done = subprocess.run(command, capture_output=True, text=True)
            states[member.name] = done.returncode, done.stdout or done.stderr
        network.heal()
        if len(set(states.values())) != 1 or states[cluster.members[0].name][0] != 0:
            for name, (_, state) in states.items():
                (self.output / f"{name}.state").write_text(state)
            self.problem(f"the members have different states at revision {revision}: see *.state")

    def judge(self, history: History, faults: list[Fault], begin: float, healed: float) -> Result:
        findings = self.problems[:]
        history.outages = [(fault.injected, fault.end) for fault in faults if fault.nemesis == "outage"]
        for judge in WORKLOADS[self.plan.workload]:
            findings += judge(history)
        result = Result(self.plan, history, faults, findings, begin, time.monotonic())
        for operation in history.operations:
            result.outcomes[operation.outcome] = result.outcomes.get(operation.outcome, 0) + 1
        missing = [name for name in self.plan.nemeses if all(fault.nemesis != name for fault in faults)]
        if missing:
            findings.append(Finding(f"nothing was injected by {', '.join(missing)}", undecided=True))
        for client in self.clients:
            if not any(operation.client == client and operation.ok and operation.start > healed
                       for operation in history.operations):
                findings.append(Finding(f"the client on {client} made no progress after the last fault was undone"))
        if result.outcomes.get("ok", 0) < 10 * self.plan.seconds:
            findings.append(Finding(f"only {result.outcomes.get('ok', 0)} operations succeeded", undecided=True))
        return result
