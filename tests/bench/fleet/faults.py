"""The benchmark `idle`: a fleet of real clients lives through one fault after another."""

import contextlib
import http.client
import itertools
import json
import os
import re
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from argparse import Namespace
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from driver import Measurements, alternate, build, leader_first, new_cluster, note_other_load, say, security_of, used_s
from harness import BIN, ENVIRONMENT, ROOT, eventually, skip, wait_until
from reference import Etcd
from results import Figures
from world import sandbox

from .clients import Fleet, missing_for, prepare
from .slowness import add_relays, slow_down

SIGNALS = {"kill": signal.SIGKILL, "freeze": signal.SIGSTOP, "stop": signal.SIGTERM}
REVOCATIONS = ("rotate", "revoke")
FAULTS = ("none", *SIGNALS, *(f"{each}-learner" for each in SIGNALS), "rolling", "restart", "slow", *REVOCATIONS)
# A session that nobody renews ends within a TTL of the cluster's return, whatever its grace period.
LOSS_SHOWS_S = 10 + 1
COUNTED_S = 8  # the time after a fault in which new connections count
PATIENCE_S = 120  # for the cluster to serve again under a storm of clients
LOSSES = ("locks_lost", "places_lost", "reported_lost")
LIMITS = {"kill": {"new_connections": 1.0}, "restart": {"all_lead_s": 60.0}, "slow": {"renewals_ratio": 2.0},
          **dict.fromkeys(REVOCATIONS, {"elections": 0.0, "old_file_works": 0.0})}


def idle(options: Namespace) -> None:
    """Thousands of real clients hold or await a lock while members fail. Fails if one loses its lock or place."""
    fleets = [(kind, int(size)) for kind, size in (each.split("@") for each in options.fleets)]
    if options.require:
        sys.exit("--require: idle has fixed limits")
    systems = options.systems or ["coord"]
    if set(systems) - {"coord", "etcd"}:
        sys.exit("--systems: choose from coord,etcd")
    for kind, _ in fleets:
        if missing := missing_for(kind):
            skip(f"needs {missing}")
        if kind != "go" and options.role == "leaders":
            sys.exit("--role leaders is only for go")
        if kind != "etcd" and systems != ["coord"]:
            sys.exit("--systems is only for etcd's client")
    if "restart" in options.faults and options.role != "leaders":
        sys.exit("--faults restart needs --role leaders")
    if "slow" in options.faults and (options.faults != ["slow"] or systems != ["coord"]):
        sys.exit("--faults slow is only for Coord, and its relays would change the other faults")
    if set(REVOCATIONS) & set(options.faults) and (systems != ["coord"] or options.login != "certificate"):
        sys.exit("--faults rotate and revoke are only for Coord, with certificates")
    if not options.learners and any(each.endswith("-learner") for each in options.faults):
        sys.exit("a learner's fault needs --learners")
    if options.learners and systems != ["coord"]:
        sys.exit("--learners is only for Coord")
    build(*{"fleet-driver" for kind, _ in fleets if kind == "libcoord"})
    options.dir.mkdir(parents=True, exist_ok=True)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    note_other_load()
    try:
        sandbox.enter()  # so the kernel's counters have only this benchmark's connections
    except sandbox.CannotTest as error:
        skip(str(error))
    sandbox.sh("ip", "link", "set", "lo", "up")
    pin = ["taskset", "--cpu-list", str(max(os.sched_getaffinity(0)))] if options.pin else []
    missed = []
    for (kind, size), system in itertools.product(fleets, systems):
        with tempfile.TemporaryDirectory() as folder:
            command = pin + prepare(kind, options.source, Path(folder))
            for step, figures in live_through_faults(options, system, command, kind, size):
                load = f"{kind}@{size} {step}" + (" on etcd" if system == "etcd" else "")
                shown = {name: round(value, 2) for name, value in figures.items()}
                print(json.dumps({"load": load, **shown}) if options.json else
                      f"{load}: " + " ".join(f"{name}={value}" for name, value in shown.items()), flush=True)
                missed += [f"{load}: {each}" for each in exceeded(step, figures) if system == "coord"]
    if missed:
        sys.exit("\n".join(missed))


def rest(options: Namespace) -> None:
    """The members' processor time in a second, alone or under idle holders with etcd's client: Coord against etcd."""
    def measure(system: str) -> Measurements:
        with new_cluster(options, system) as cluster, \
                Fleet(cluster, security_of(options), "etcd", options.holders, "holders") as fleet:
            if options.holders:
                fleet.start(command)
            pids = [each.process.pid for each in leader_first(cluster) if each.process]
            time.sleep(options.warmup)
            before = list(map(used_s, pids))
            time.sleep(options.duration)  # the measurement
            used_us = [(used_s(pid) - old) / options.duration * 1e6 for pid, old in zip(pids, before)]
            assert not (options.holders and any(fleet.losses(cluster.members[0]).values())), "a lock was lost"
        yield "rest", {"members_cpu_us": sum(used_us), "leader_cpu_us": used_us[0]}
    build(packages=True)
    if options.holders and (missing := missing_for("etcd")):
        skip(f"needs {missing}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with tempfile.TemporaryDirectory() as folder:
        command = prepare("etcd", ROOT, Path(folder)) if options.holders else []
        alternate(options, ["coord", "etcd"], measure)


def exceeded(step: str, figures: Figures) -> list[str]:
    limits = dict.fromkeys(LOSSES, 0.0) | LIMITS.get(step.split()[0], {})
    return [f"{name} is {figures[name]:g}, above {limit:g}" for name, limit in limits.items()
            if figures.get(name, 0) > limit]


def live_through_faults(options: Namespace, system: str, command: list[str], kind: str,
                        size: int) -> Iterator[tuple[str, Figures]]:
    """Only a loss makes it start another cluster and fleet. A loss before the first fault takes the place of a run."""
    due = [(fault, run) for fault in options.faults for run in range(1, options.runs + 1)]
    while due:
        with new_cluster(options, system) as cluster, \
                Fleet(cluster, security_of(options), kind, size, options.role) as fleet:
            cluster.start_seconds_max = PATIENCE_S
            links = add_relays(fleet) if "slow" in options.faults else []
            began = time.monotonic()
            fleet.start(command)
            figures = {"start_s": time.monotonic() - began} | measure_idle(fleet, options.duration)
            usual = open_connections()
            figures |= fleet.losses(cluster.members[0])
            yield "idle", figures
            if exceeded("idle", figures):
                due.pop(0)
            while due and not any(figures.get(name) for name in LOSSES):
                fault, run = due.pop(0)
                figures = settle(fleet, usual, options.settle)
                if kind == "etcd" and fault == "freeze":
                    time.sleep(LOSS_SHOWS_S)  # a new leader moves their streams away, each at a renewal
                if fault == "none":
                    figures |= measure_idle(fleet, options.duration) | fleet.losses(cluster.members[0])
                elif fault == "slow":
                    figures |= slow_down(fleet, links) | fleet.losses(cluster.members[0])
                elif fault in REVOCATIONS:
                    figures |= revoke_old_file(fleet, reconnects=fault == "rotate")
                else:
                    figures |= restart_all(fleet) if fault == "restart" else outlast(fleet, fault, options.pause, run)
                yield f"{fault} {run}", figures
            reasons = Counter(re.sub(r"\d+", "N", each) for each in fleet.lost.copy().values())
            for reason, count in reasons.most_common(3):
                say(f"Note: {count} clients reported: {reason}")


def measure_idle(fleet: Fleet, seconds: float) -> Figures:
    learners = (f"learner{number}" for number in range(1, len(fleet.cluster.members) - 2))
    members = dict(zip(("leader", "follower1", "follower2", *learners), leader_first(fleet.cluster)))
    groups = {name: [each.process.pid] for name, each in members.items() if each.process}
    groups["clients"] = [each.pid for each in fleet.processes]
    wait_for_quiet(fleet, 0, seconds)
    before = {name: sum(map(used_s, pids)) for name, pids in groups.items()}
    time.sleep(seconds)  # the measurement
    return ({f"{name}_cpu_percent": 100 * (sum(map(used_s, pids)) - before[name]) / seconds
             for name, pids in groups.items()} |
            {f"{name}_mib": each.process_figure("RssAnon") // 1024 for name, each in members.items()} |
            {"open_connections": open_connections() / fleet.size})


def settle(fleet: Fleet, usual: float, seconds: float) -> Figures:
    """Brings back the member that the last fault took away."""
    began = time.monotonic()
    for member in fleet.cluster.members:
        member.signal(signal.SIGCONT)
    fleet.cluster.start()
    wait_for_quiet(fleet, usual, seconds)
    return {"settle_s": time.monotonic() - began, "open_connections": open_connections() / fleet.size}


def wait_for_quiet(fleet: Fleet, usual: float, seconds: float) -> None:
    """Until the clients have nearly their usual number of connections, and have nearly stopped opening more."""
    def quiet() -> bool:
        before = tcp_figure("PassiveOpens")
        time.sleep(0.5)  # the sampling interval
        return tcp_figure("PassiveOpens") - before <= fleet.size / 100 and open_connections() >= 0.95 * usual
    wait_until(quiet, seconds)


def outlast(fleet: Fleet, fault: str, pause: float, run: int) -> Figures:
    """A member that has failed stays away until the verdict, so that its return rescues nobody."""
    leader, survivor, _, *learners = members = leader_first(fleet.cluster)
    # The learners take turns, so that each fault hits one that has clients.
    victim = learners[run % len(learners)] if fault.endswith("-learner") else leader
    fault = fault.removesuffix("-learner")
    with contextlib.closing(survivor.connect()) as probe:
        await_service(probe)  # connects before the fault
        began, opened = time.monotonic(), [tcp_figure("PassiveOpens")]
        count = threading.Timer(COUNTED_S, lambda: opened.append(tcp_figure("PassiveOpens")))
        count.start()
        if fault == "rolling":
            for member in members:
                time.sleep(0 if member is leader else pause)
                member.stop()
                fleet.cluster.start()
        else:
            victim.signal(SIGNALS[fault])
            if fault != "freeze":
                eventually("the member has exited", lambda: not victim.running(), PATIENCE_S)
                victim.kill()  # lets the cluster start it again
            await_service(probe)
    served_s = time.monotonic() - began
    time.sleep(LOSS_SHOWS_S + (3 if isinstance(fleet.cluster, Etcd) else 0))  # etcd's new leader extends all leases
    count.join()
    return {"served_s": served_s, "new_connections": (opened[1] - opened[0]) / fleet.size} | fleet.losses(survivor)


def revoke_old_file(fleet: Fleet, reconnects: bool) -> Figures:
    """The clients have the new certificate. Without `reconnects`, all their connections still have the old one."""
    cluster, file = fleet.cluster, Path(fleet.settings["TLS_CERT"])
    old = str(shutil.copy(file, file.with_suffix(".old")))

    def term() -> int:
        return int(cluster.members[0].served("GET", "/v1/status").json()["term"])
    cluster.coordctl("cert", "issue", str(file.parent), "--renew", "--user", file.stem)
    first_term, opened = term(), tcp_figure("PassiveOpens")
    if reconnects:
        cluster.coordctl("user", "logins", file.stem, "--reconnect")
    cluster.coordctl("--timeout=60s", "user", "revoke-logins", file.stem, "--keep", str(file))
    time.sleep(LOSS_SHOWS_S)
    figures: Figures = {"new_connections": (tcp_figure("PassiveOpens") - opened) / fleet.size}
    settings = {f"COORDCTL_{name}": value for name, value in (fleet.settings | {"TLS_CERT": old}).items()}
    tried = subprocess.run([BIN / "coordctl", "whoami"], env=ENVIRONMENT | settings, capture_output=True)
    figures |= {"elections": int(term() != first_term), "old_file_works": int(b"is revoked" not in tried.stderr)}
    return figures | fleet.losses(cluster.members[0])


def restart_all(fleet: Fleet) -> Figures:
    """Directly after the restart, the cluster and the clients still have the old leaderships, renewed or not.
    So a state counts only if it has outlasted a TTL. The figure is when that state began."""
    began, members = time.monotonic(), fleet.cluster.members
    for member in members:
        member.kill()
    for member in members:
        member.start()
    with contextlib.closing(members[0].connect()) as probe:
        await_service(probe)
    served = time.monotonic()

    def all_lead_since() -> float | None:
        since = max(served, fleet.reported_at)
        if time.monotonic() < since + LOSS_SHOWS_S or not fleet.all_hold():
            return None
        return since if len(fleet.claims(members[0]).holders) == fleet.size and fleet.reported_at <= since else None
    since = wait_until(all_lead_since, LIMITS["restart"]["all_lead_s"] + LOSS_SHOWS_S)
    figures = {"served_s": served - began, "all_lead_s": (since or time.monotonic()) - began,
               "interrupted": len(fleet.lost)}
    if not since:
        return figures | fleet.losses(members[0])
    fleet.lost.clear()
    fleet.expected = fleet.claims(members[0])
    return figures


def await_service(probe: http.client.HTTPConnection) -> None:
    """Until a linearizable read succeeds, which /health tries in both systems."""
    def serves() -> bool:
        try:
            probe.request("GET", "/health")
            with probe.getresponse() as response:
                return b'"true"' in response.read()
        except (OSError, http.client.HTTPException):
            probe.close()  # the next request connects again
            return False
    eventually("the cluster serves", serves, PATIENCE_S)


def tcp_figure(name: str) -> int:
    names, values = (line.split() for line in Path("/proc/net/snmp").read_text().splitlines() if line[:4] == "Tcp:")
    return int(values[names.index(name)])


def open_connections() -> float:
    return tcp_figure("CurrEstab") / 2  # it counts both ends
