"""The benchmarks of throughput and latency. Each is a command of `run`, whose help shows its docstring."""

import functools
import json
import os
import resource
import subprocess
import sys
import time
from argparse import Namespace
from collections.abc import Callable
from typing import Any

import coord
from driver import Measurements, alternate, as_flags, build, new_cluster, run_load, say, security_of, used_s
from harness import BIN, ROOT
from results import Figures

# The system that Coord is compared with, for each protocol.
PEERS = {"native": "etcd", "etcd": "etcd", "http": "etcd", "zookeeper": "zookeeper"}


def on_new_cluster(options: Namespace, system: str, protocol: str, load: str, connections: int) -> Figures:
    flags: dict[str, Any] = {"warmup": f"{options.jvm_warmup * 1000:.0f}ms"} if system == "zookeeper" else {}
    for _ in range(3):
        with new_cluster(options, system) as cluster:
            if options.login == "none":  # otherwise adding the users has taken as long
                time.sleep(1)  # keeps the remaining startup work out of the measurement
            figures = run_load(options, cluster, protocol, load, connections, **flags)
        if figures["ops_s"]:
            return figures
        # A cluster that lost its leader may complete nothing; that is not a valid result.
        say(f"Note: {system} completed no operation in {load}")
    sys.exit("three attempts failed")


def clients(options: Namespace) -> None:
    """A connection for each client: Coord in each protocol, against etcd or ZooKeeper in its own."""
    def measure(load: str, system: str) -> Measurements:
        count = int(load.split("@")[1])
        if system in peers:
            figures = on_new_cluster(options, system, system, load, count)
            yield from ((f"{each}/{load}", figures) for each in options.protocols if PEERS[each] == system)
        else:
            for each in options.protocols:
                yield f"{each}/{load}", on_new_cluster(options, system, each, load, count)
    peers = sorted({PEERS[each] for each in options.protocols})
    if "zookeeper" in peers and options.login != "none" and not options.against:
        peers.remove("zookeeper")
        say("Note: with --login, ZooKeeper itself is not measured, only Coord in its protocol")
    build("load-bench", packages="zookeeper" in peers)
    alternate(options, ["coord", *peers], *(functools.partial(measure, load) for load in options.loads))


def followers(options: Namespace) -> None:
    """The leader's processor time when the clients call both followers, against when they call the leader."""
    def measure(protocol: str, load: str, side: str) -> Measurements:
        at_side = Namespace(**vars(options) | {"at": side})
        yield f"{protocol}/{load}", on_new_cluster(at_side, "coord", protocol, load, int(load.split("@")[1]))
    build("load-bench")
    alternate(options, ["followers", "leader"],
              *(functools.partial(measure, each, load) for load in options.loads for each in options.protocols))


def handshakes(options: Namespace) -> None:
    """New TLS connections a second, each with one small request: Coord against etcd."""
    def measure(system: str) -> Measurements:
        with new_cluster(options, system) as cluster:
            leader, security = cluster.leader(), security_of(options)
            assert leader.process and security
            user = security.users[0]
            command = [str(generator), *as_flags(endpoint=getattr(leader, "http_address", leader.address),
                                                 tls_cert=security.certificate(user), tls_key=security.key(user),
                                                 clients=options.clients)]
            for seconds in options.warmup, options.duration:
                server_s, client_s = used_s(leader.process.pid), sum(os.times()[2:4])
                counts = json.loads(subprocess.check_output([*command, f"--duration={seconds}s"],
                                                            env=os.environ | {"GOGC": "400"}))
            server_s, client_s = used_s(leader.process.pid) - server_s, sum(os.times()[2:4]) - client_s
        assert counts["done"], "no connection succeeded"
        yield "connect", {"ops_s": counts["done"] / counts["seconds"], "leader_cpu_us": server_s / counts["done"] * 1e6,
                          "client_cpu_us": client_s / counts["done"] * 1e6, "fails": counts["fails"]}
    build(packages=True)
    generator = ROOT / "build/handshakes"
    subprocess.run(["go", "build", "-o", generator, ROOT / "tests/bench/handshakes/main.go"], check=True)
    alternate(options, ["coord", "etcd"], measure)


def compare(options: Namespace) -> None:
    """One busy client: libcoord, which batches its requests, against etcd and ZooKeeper."""
    def measure(load: str, system: str) -> Measurements:
        # The best number of connections, as measured on two cores.
        connections = 8 if system == "zookeeper" and int(load.split("@")[1]) >= 64 else 1
        yield load, on_new_cluster(options, system, system if system in PEERS else "libcoord", load, connections)
    build("coord-bench", "load-bench", packages=True)
    alternate(options, ["coord", "etcd", "zookeeper"], *(functools.partial(measure, load) for load in options.loads))


def old_new(options: Namespace) -> None:
    """Two builds of Coord, each with its own coordd, coordctl and coord-bench, to detect a slowdown."""
    def measure(side: str) -> Measurements:
        with new_cluster(options, "coord", binaries=getattr(options, side)) as cluster:
            for load in options.loads:
                yield load, run_load(options, cluster, "libcoord", load)
    alternate(options, ["new", "old"], measure)


def failover(options: Namespace) -> None:
    """How long writes stop when the leader is killed under load."""
    build("coord-failover")
    os.execl(program := BIN / "coord-failover", program, *as_flags(kills=options.kills), *["--json"] * options.json)


def groups(options: Namespace) -> None:
    """How long 4,096 shards on 200 workers take to settle after a join, a leave and a kill. Fails above 250 ms."""
    def measure(system: str) -> Measurements:
        with new_cluster(options, system) as cluster:
            flags = as_flags(endpoints=cluster.endpoints, shards=options.shards, workers=options.workers,
                             changes=options.changes, ttl_ms=options.ttl_ms)
            yield "groups", json.loads(subprocess.check_output([str(BIN / "coord-groups"), *flags]))
    build("coord-groups")
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))  # each worker has several
    results = alternate(options, ["coord"], measure)
    bounds = dict(join_max_ms=250, leave_max_ms=250, kill_beyond_ttl_ms=250, interrupted=0, put_max_ms=50, fails=0)
    if missed := [f"{name} is {worst} in one run, above {bound}" for name, bound in bounds.items()
                  if (worst := max(results.values("groups", "coord", name))) > bound]:
        sys.exit("\n".join(missed))


def repeat(options: Namespace, operation: Callable[[], object]) -> Figures:
    """Calls the operation in this process, one call at a time."""
    for seconds in options.warmup, options.duration:
        count, start, used = 0, time.monotonic(), time.process_time()
        while (elapsed := time.monotonic() - start) <= seconds or not count:
            operation()
            count += 1
    return {"ops_s": count / elapsed, "client_cpu_us": (time.process_time() - used) / count * 1e6}


def python_locks(options: Namespace) -> None:
    """Uncontended lock and unlock: the package coord against python3-etcd3 on etcd. Fails if Coord is slower."""
    def lock(client: Any) -> None:
        with client.lock("bench", ttl=10):
            pass

    def measure(system: str) -> Measurements:
        import etcd3  # type: ignore  # build() installs it
        with new_cluster(options, system) as cluster:
            port = cluster.leader().port
            with etcd3.client("127.0.0.1", port) if system == "etcd" else coord.Client(cluster.endpoints) as client:
                yield "lock", repeat(options, lambda: lock(client))
    build(packages=True)
    alternate(options, ["coord", "etcd"], measure)
