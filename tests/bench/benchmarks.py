"""The benchmarks of throughput and latency. Each is a command of `run`, whose help shows its docstring."""

import functools
import json
import math
import os
import re
import statistics
import subprocess
import sys
import time
from argparse import Namespace
from typing import Any

import coord
from driver import Measurements, alternate, as_flags, build, new_cluster, run_load, say
from harness import BIN, Cluster, Member
from results import Figures


def compare(options: Namespace) -> None:
    """Coord, etcd and ZooKeeper, each with its own client, and a new cluster for every measurement."""
    def measure(load: str, system: str) -> Measurements:
        # The best number of connections, as measured on two cores.
        clients = 8 if system == "zookeeper" and int(load.split("@")[1]) >= 64 else 1
        for _ in range(3):
            with new_cluster(options, system) as cluster:
                time.sleep(1)  # keeps the remaining startup work out of the measurement
                figures = run_load(options, cluster, system, load, clients, keys=options.keys)
            if figures["ops_s"]:
                yield load, figures
                return
            # A cluster that lost its leader may complete nothing; that is not a valid result.
            say(f"Note: {system} completed no operation in {load}")
        sys.exit("three attempts failed")
    build("coord-bench", "etcd-bench", "zookeeper-bench", packages=True)
    alternate(options, ["coord", "etcd", "zookeeper"], *(functools.partial(measure, load) for load in options.loads))


def old_new(options: Namespace) -> None:
    """Two builds of Coord, each with its own coordd, coordctl and coord-bench, to detect a slowdown."""
    def measure(side: str) -> Measurements:
        with new_cluster(options, "coord", binaries=getattr(options, side)) as cluster:
            for load in options.loads:
                yield load, run_load(options, cluster, "coord", load, keys=options.keys)
    alternate(options, ["new", "old"], measure)


def fan_out(options: Namespace) -> None:
    """The members' CPU time for a thousand watchers of one key, in two builds. Fails if an event is lost."""
    def measure(side: str) -> Measurements:
        with new_cluster(options, "coord", binaries=getattr(options, side)) as cluster:
            processes = ",".join(str(member.process.pid) for member in cluster.members if member.process)
            flags = as_flags(endpoints=cluster.endpoints, processes=processes, watchers=options.watchers,
                             clients=options.clients, rate=options.rate, seconds=options.seconds)
            yield "fan-out", json.loads(subprocess.check_output([str(BIN / "coord-fan-out"), *flags]))
    build("coord-fan-out")
    alternate(options, ["new", "old"], measure)


def failover(options: Namespace) -> None:
    """How long writes stop when the leader is killed under load."""
    build("coord-failover")
    os.execl(program := BIN / "coord-failover", program, *as_flags(kills=options.kills), *["--json"] * options.json)


def use_tls(cluster: Cluster) -> dict[str, Any]:
    """Before the start. Returns the flags for coord-bench."""
    folder = f"{cluster.directory}/certificates"
    cluster.coordctl("cert", "init", folder)
    cluster.coordctl("cert", "issue", folder, "--member", "n1=127.0.0.1,n2=127.0.0.1,n3=127.0.0.1")
    trust = {"tls_ca": f"{folder}/ca.crt"}
    cluster.ctl_flags = as_flags(**trust)
    for member in cluster.members:
        member.flags += as_flags(**trust, tls_cert=f"{folder}/{member.name}.crt", tls_key=f"{folder}/{member.name}.key")
    return trust


def use_access_control(cluster: Cluster) -> dict[str, Any]:
    """After the start. Returns the flags for coord-bench."""
    password = "a password for the benchmark"
    for command in ("role add bench", "role allow bench read,write bench/", "user add root --role admin --no-password",
                    "user add bench --role bench --password-stdin", "auth enable"):
        cluster.coordctl(*command.split(), stdin=password)
    return {"user": "bench", "password": password}


def security(options: Namespace) -> None:
    """The cost of TLS on both ports, or of access control with a user who has rights on a prefix."""
    def measure(side: str) -> Measurements:
        cluster = new_cluster(options, "coord")
        flags = use_tls(cluster) if side == "tls" else {}
        with cluster:
            flags |= use_access_control(cluster) if side == "access" else {}
            for load in options.loads:
                yield load, run_load(options, cluster, "coord", load, keys=options.keys, **flags)
    build("coord-bench")
    alternate(options, [options.what, "plain"], measure)


def wrk(leader: Member, method: str, seconds: float) -> Figures:
    script = leader.data.with_name("requests.lua")
    # The same keys and values as the other load generators.
    script.write_text("""local requests = {}
function init(arguments)
  local body = arguments[1] == "PUT" and string.rep("v", 256) or nil
  for i = 1, 10000 do requests[i] = wrk.format(arguments[1], string.format("/v1/kv/bench/%010d", i - 1), nil, body) end
end
function request() return requests[math.random(#requests)] end""")
    flags = as_flags(threads=1, connections=64, duration=math.ceil(seconds) or 1, script=script)
    report = subprocess.check_output(["wrk", *flags, leader.url, "--", method], text=True)
    assert not re.search("Non-2xx|Socket errors", report), report
    return {"ops_s": float(report.split("Requests/sec:")[1].split()[0])}


def http(options: Namespace) -> None:
    """Coord's HTTP API from wrk on 64 connections, for whole seconds, against etcd's gRPC on one, which is its best."""
    def measure(system: str) -> Measurements:
        with new_cluster(options, system) as cluster:
            if system == "etcd":
                yield from ((load, run_load(options, cluster, "etcd", load)) for load in ("get@64", "put@64"))
                return
            run_load(options, cluster, "coord", "get@1", warmup=0, duration="50ms")  # creates the keys
            leader = cluster.leader()
            for op in "get", "put":
                wrk(leader, op.upper(), options.warmup)
                yield f"{op}@64", wrk(leader, op.upper(), options.duration)
    build("coord-bench", "etcd-bench", packages=True)
    alternate(options, ["coord", "etcd"], measure)


def h2load(leader: Member, method: str, connections: int, streams: int, seconds: float) -> Figures:
    def revision() -> int:
        return int(leader.request("POST", "/v3/kv/range", {"key": "AA=="}).json()["header"]["revision"])
    body, log = leader.data.with_name("request"), leader.data.with_name("latencies")
    # A gRPC message: a flag, a length of four bytes, and the fields key and value.
    fields = b"\x0a\x05bench" + (b"\x12\x80\x02" + b"0" * 256 if method == "Put" else b"")
    body.write_bytes(b"\0" + len(fields).to_bytes(4, "big") + fields)
    log.unlink(missing_ok=True)
    before = revision()
    flags = as_flags(clients=connections, max_concurrent_streams=streams, duration=f"{seconds * 1000:.0f}ms",
                     log_file=log, data=body)
    report = subprocess.check_output(["h2load", *flags, "-H", "content-type: application/grpc", "-H", "te: trailers",
                                      f"{leader.url}/etcdserverpb.KV/{method}"], text=True)
    found = re.search(r"([\d.]+) req/s.* (\d+) succeeded, 0 failed.*\((\d+)\) data", report, re.DOTALL)
    # A gRPC error has HTTP status 200 too, but no message. A put's is at least 7 bytes, a get's 256.
    assert found and int(found[3]) >= int(found[2]) * (7 if method == "Put" else 256), report
    latencies = [int(line.split()[2]) for line in log.read_text().splitlines()]
    assert method != "Put" or revision() - before >= len(latencies), "puts were not applied"
    return {"ops_s": float(found[1]), "p50_us": statistics.median(latencies or [0])}


def grpc(options: Namespace) -> None:
    """Coord and etcd with the same gRPC requests from h2load: one at a time, and 32 on each of 8 connections."""
    def measure(system: str) -> Measurements:
        with new_cluster(options, system) as cluster:
            leader = cluster.leader()
            yield "put@1", h2load(leader, "Put", 1, 1, options.duration)
            for load, method in ("get@256", "Range"), ("put@256", "Put"):
                if options.warmup:
                    h2load(leader, method, 8, 32, options.warmup)
                yield load, h2load(leader, method, 8, 32, options.duration)
    build(packages=True)
    alternate(options, ["coord", "etcd"], measure)


def zookeeper_clients(options: Namespace) -> None:
    """Coord and ZooKeeper with the same requests from ZooKeeper's C client. Give the JVM --warmup 10s."""
    def measure(system: str) -> Measurements:
        sessions = 2 if system == "coord" else 8  # what suits each on two cores
        with new_cluster(options, system) as cluster:
            yield "put@256", run_load(options, cluster, "zookeeper", "put@256", sessions)
            for load in "get-stale@256", "put@1":  # the writes have warmed up most of the code
                yield load, run_load(options, cluster, "zookeeper", load, sessions, warmup="2s")
    build("zookeeper-bench", packages=True)
    alternate(options, ["coord", "zookeeper"], measure)


def python_locks(options: Namespace) -> None:
    """Uncontended lock and unlock: the package coord against python3-etcd3 on etcd. Fails if Coord is slower."""
    def rate(client: Any, seconds: float) -> float:
        count, start = 0, time.monotonic()
        while (elapsed := time.monotonic() - start) <= seconds:
            with client.lock("bench", ttl=10):
                count += 1
        return count / elapsed

    def measure(system: str) -> Measurements:
        import etcd3  # type: ignore  # build() installs it
        with new_cluster(options, system) as cluster:
            port = cluster.leader().port
            with etcd3.client("127.0.0.1", port) if system == "etcd" else coord.Client(cluster.endpoints) as client:
                rate(client, options.warmup)
                yield "lock", {"ops_s": rate(client, options.duration)}
    build(packages=True)
    alternate(options, ["coord", "etcd"], measure)
