"""The benchmark `cost`: its requests, their checks, and its two sides."""

import asyncio
import itertools
import resource
import shutil
import ssl
import tempfile
from argparse import Namespace
from collections.abc import Awaitable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, cast

import raw_client as zk
from driver import build, configure, programs_of, say, security_of
from harness import BIN, STEADY, skip
from load.http import Http
from load.native import Native
from load.plan import Plan
from load.wire import STORED, Tenant, Wire
from load.zookeeper import ZooKeeper
from results import Figures, Results
from security import PREFIX

from .lockstep import Lockstep, T, build_libraries

# In this order, no write's checkpoint falls due while renewals wait, and no other request pays for watchers.
REQUESTS = "renewal", "get", "put", "lock", "watch", "list"
SIDES = "coord", "release"
TTL_S = 600
HANDSHAKES_MAX = 50
LISTED_KEYS, LISTED_BYTES = 500, 2048
FLAGS = (*STEADY, "--busy-poll-us=0", *(f"--zookeeper-{end}-session-timeout-ms={TTL_S}000" for end in ("min", "max")))


@dataclass
class Key:
    """With its value. It is as much of a Plan as a wire needs to encode a get or a put."""
    name: bytes
    sent: bytes = b"0" * 256

    def keys_to_read(self, variant: int) -> list[bytes]:
        return [self.name]

    keys_to_write = keys_to_read


class Client:
    """Has a method for each of the REQUESTS. The wire raises an exception for any error in a response."""

    def __init__(self, wire: Wire, key: bytes) -> None:
        self.wire, self.key = wire, Key(key)

    async def prepare(self) -> None:
        await self.wire.store([self.key.name], self.key.sent)
        self.lease = await self.wire.grant(TTL_S)

    async def call(self, operation: str) -> Any:
        return await self.wire.call(self.wire.encode(operation, cast(Plan, self.key), 0))

    async def renewal(self) -> None:
        await self.wire.renew(self.lease)

    async def get(self) -> None:
        if isinstance(self.wire, ZooKeeper):
            _, response = await asyncio.gather(self.wire.call(zk.sync(b"/" + self.key.name)), self.call("get"))
        else:
            response = await self.call("get")
        data = b"".join(response.segments) if isinstance(self.wire, Native) else response
        assert self.key.sent in data, f"{self.key.name!r} has a wrong value"

    async def put(self) -> None:
        self.key.sent = b"%0256d" % (int(self.key.sent) + 1)
        await self.call("put")

    async def lock(self) -> None:
        await self.wire.call(await self.wire.lock(self.key.name + b"-lock", self.lease))

    async def watch(self) -> None:
        await self.wire.changed.wait()
        self.wire.changed.clear()
        self.wire.check_open()

    async def list(self) -> None:
        before = self.wire.tenant.received_bytes
        await self.call("list")
        assert self.wire.tenant.received_bytes - before > LISTED_KEYS * LISTED_BYTES, "a list lacks values"


def cost(options: Namespace) -> None:
    """The leader's instructions, system calls, cache misses and allocations for a request, beside a release's."""
    if options.coord == BIN:
        build(packages=True)
    if not shutil.which("valgrind"):
        skip("needs valgrind")
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))  # under valgrind, the leader cannot raise it
    results = Results(list(SIDES))
    # On a tmpfs, no write is still under way when a member sleeps.
    with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryDirectory(dir="/dev/shm") as options.dir:
        build_libraries(Path(folder))
        try:
            for side in options.sides:
                asyncio.run(measure(options, side, Path(folder), results))
        finally:
            results.show(options.json)


async def measure(options: Namespace, side: str, libraries: Path, results: Results) -> None:
    cluster = configure(options, "coord", FLAGS, options.coord if side == "coord" else programs_of(options.release))
    cluster.start_seconds_max = 300
    lockstep, security = Lockstep(cluster, libraries), security_of(options)
    if security:
        security.require_tls(cluster)
    with cluster:
        if security:
            security.enable_access_control(cluster)
            cluster.coordctl("role", "allow", "bench", "read,write", STORED.decode(), "--prefix")
        lockstep.begin()
        clients = {protocol: await connect(options, lockstep, protocol) for protocol in options.protocols}
        lockstep.pass_time(3000)
        lockstep.take_profile()
        for request, protocol in itertools.product(sorted(set(options.requests), key=REQUESTS.index), clients):
            if (protocol, request) == ("zookeeper", "list"):  # it lists only names
                continue
            profile, figures = await count(lockstep, clients[protocol], request, options.rounds)
            say(f"{side} {protocol}/{request}:", *(f"{name}={value:.6g}" for name, value in figures.items()))
            results.add(f"{protocol}/{request}", side, figures)
            if options.profiles:
                options.profiles.mkdir(parents=True, exist_ok=True)
                shutil.copy(profile, options.profiles / f"{side}-{protocol}-{request}")
        for client in itertools.chain(*clients.values()):
            client.wire.close()


async def connect(options: Namespace, lockstep: Lockstep, protocol: str) -> list[Client]:
    from load.etcd import Etcd  # it needs hpack, which build() installs
    kinds: dict[str, type[Wire]] = {"native": Native, "etcd": Etcd, "http": Http, "zookeeper": ZooKeeper}
    user, tls = "user1", None
    if security := security_of(options):
        tls = ssl.create_default_context(cafile=security.ca)
        tls.load_cert_chain(security.certificate(user), security.key(user))
        tls.set_alpn_protocols(["h2"] if protocol == "etcd" else [])
    wires = await in_groups(lockstep, (
        kinds[protocol](lockstep.leader.address, Tenant(user, "127.0.0.1", tls=tls)).open()
        for _ in range(options.batch)))
    parent = f"{PREFIX}-{protocol}-busy".encode()  # the wires recognize an event by "busy/"
    await lockstep.complete([wires[0].store([parent], b"")])
    clients = [Client(wire, b"%b/%04d" % (parent, number)) for number, wire in enumerate(wires)]
    await lockstep.complete(client.prepare() for client in clients)
    return clients


async def in_groups(lockstep: Lockstep, calls: Iterator[Awaitable[T]]) -> list[T]:
    """For calls that may connect. Under valgrind, hundreds of TLS handshakes at once exceed asyncio's timeout."""
    results: list[T] = []
    while group := list(itertools.islice(calls, HANDSHAKES_MAX)):
        results += await lockstep.complete(group)
    return results


async def count(lockstep: Lockstep, clients: list[Client], request: str, rounds: int) -> tuple[Path, Figures]:
    async def repeat(client: Client, times: int) -> None:
        for _ in range(times):
            await getattr(client, request)()

    if request == "watch":
        await in_groups(lockstep, ((each.wire.stream if isinstance(each.wire, ZooKeeper) else each.wire.watch)(
            clients[0].key.name) for each in clients))
        for each in clients:
            each.wire.changed.clear()  # an event stream begins with the current value
    shares = rounds * (LISTED_KEYS if request == "list" else len(clients))
    if request == "list":
        clients = clients[:1]
        keys = [b"%b%04d" % (STORED, number) for number in range(LISTED_KEYS)]
        for first in range(0, LISTED_KEYS, 100):
            await lockstep.complete([clients[0].wire.store(keys[first:first + 100], b"x" * LISTED_BYTES)])
        lockstep.pass_time(11_000)  # until a checkpoint has moved the values to their files
    for times in 2, rounds:  # the first pass is the warm-up
        began_ms = lockstep.elapsed_ms
        if request == "watch":
            for _ in range(times):
                await lockstep.complete([clients[0].put(), *(each.watch() for each in clients)])
        else:
            await lockstep.complete(repeat(each, times) for each in clients)
        profile, counts = lockstep.take_profile()
    waited_ms = (lockstep.elapsed_ms - began_ms) / rounds
    if request == "put":
        await lockstep.complete(each.get() for each in clients)
    return profile, {name: total / shares for name, total in counts.items()} | {"waited_ms": waited_ms}
