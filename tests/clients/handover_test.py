"""handover_test.py CLIENT...: a lock and a leadership outlast a kill of the cluster's leader, then pass to the waiter.

All the named clients share one cluster and one kill. contract/clients.py describes ask() and end().
"""

import base64
import itertools
import shutil
import socket
import struct
import subprocess
import sys
import time
from contextlib import ExitStack, closing

import h2.connection
import h2.events

from harness import BIN, ENVIRONMENT, ROOT, STEADY, eventually, skip

sys.path += [str(ROOT / "jepsen"), str(ROOT / "tests/zookeeper")]

import raw_client as zk  # noqa: E402
from contract import clients  # noqa: E402
from contract.history import Claim  # noqa: E402
from contract.network import background  # noqa: E402

TTL = 30  # of our clients, which renew after a quarter of it
UNRENEWED_TTL = 600


class Site:
    def __init__(self, stack):
        self.stack = stack
        flags = [*STEADY, f"--zookeeper-max-session-timeout-ms={clients.ms(UNRENEWED_TTL)}"]
        self.cluster = stack.enter_context(zk.Coord(3, flags))
        self.cluster.await_discoverable()
        self.leader = self.cluster.leader()
        self.survivor = next(member for member in self.cluster.members if member is not self.leader)

    def call(self, method, target, body=None):
        response = self.survivor.served(method, target, body)
        assert response.status < 300, (target, response.body)
        return response.json()

    def connect(self, name, command):
        if name in PROTOCOLS:
            return PROTOCOLS[name](self)
        environment = ENVIRONMENT | {"COORDCTL_ENDPOINTS": self.leader.address}  # it must discover the others
        if name == "node":  # which discovers none
            environment["COORDCTL_ENDPOINTS"] = self.cluster.endpoints
        if name != "coordctl":
            return self.stack.enter_context(closing(clients.Library(name, command, environment, TTL)))
        client = clients.Coordctl(name, command, environment, TTL)
        self.stack.callback(lambda: [process.kill() for process in client.processes])
        return client

    def queue(self, claim):
        """What identifies the holder and each waiter, in their order."""
        if claim.client == "zookeeper":
            with zk.Client(self.survivor.address) as client:
                return sorted(client.pipeline([zk.sync(), zk.get_children(f"/{claim.name}")])[1].value)
        if claim.client.startswith("etcd"):
            return sorted(self.create_revisions(claim).values())
        shown = self.call("GET", clients.path_of(claim))
        return [each["session"] for each in shown["holders"] + shown["waiters"]]

    def create_revisions(self, claim):
        key, end = (base64.b64encode(f"{claim.name}{last}".encode()).decode() for last in "/0")
        found = self.call("POST", "/v3/kv/range", {"key": key, "range_end": end})["kvs"]
        return {base64.b64decode(each["key"]).decode(): int(each["create_revision"]) for each in found}

    def await_renewals(self, sessions):
        since = time.monotonic()

        def is_renewed(session):
            elapsed = time.monotonic() - since
            return self.call("GET", f"/v1/sessions/{session}")["remaining_ms"] > clients.ms(TTL - elapsed)
        for session in sessions:
            eventually("a holder renews at the new leader", lambda: time.sleep(0.2) or is_renewed(session))


class Protocol:
    """A subclass has acquire(claim), which returns the token and a function that releases."""

    def __init__(self, site):
        self.site, self.releases = site, {}

    def ask(self, claim):
        def run():
            token, self.releases[claim.name] = self.acquire(claim)
            claim.record("granted", str(token))
        background(run)

    def end(self, claim):
        self.releases[claim.name]()
        claim.record("ended")


class Grpc(Protocol):
    METHODS = {"lock": ("/v3lockpb.Lock/Lock", "/v3lockpb.Lock/Unlock"),
               "elect": ("/v3electionpb.Election/Campaign", "/v3electionpb.Election/Resign")}
    leases = itertools.count(1)

    def acquire(self, claim):
        lease, (take, release) = next(self.leases), self.METHODS[claim.kind]
        self.site.call("POST", "/v3/lease/grant", {"ID": lease, "TTL": UNRENEWED_TTL})
        # In protobuf: the name and the lease. The response's field after the header is field 1 of the release.
        response = self.call(take, b"\x0a%c%s\x10%c" % (len(claim.name), claim.name.encode(), lease))
        return (self.site.create_revisions(claim)[f"{claim.name}/{lease:x}"],
                lambda: self.call(release, b"\x0a" + response[response[1] + 3:]))

    def call(self, path, message):
        connection, events = h2.connection.H2Connection(), []
        connection.initiate_connection()
        connection.send_headers(1, [(":method", "POST"), (":scheme", "http"), (":path", path),
                                    (":authority", "localhost"), ("content-type", "application/grpc")])
        connection.send_data(1, struct.pack(">BI", 0, len(message)) + message, end_stream=True)
        with socket.create_connection(("127.0.0.1", self.site.survivor.port), 120) as stream:
            while not any(isinstance(event, h2.events.StreamEnded) for event in events):
                stream.sendall(connection.data_to_send())
                received = stream.recv(4096)
                assert received, events
                events += connection.receive_data(received)
        assert any((b"grpc-status", b"0") in getattr(event, "headers", ()) for event in events), events
        return b"".join(getattr(event, "data", b"") for event in events)[5:]


class Etcdctl(Protocol):
    def acquire(self, claim):
        command = ["etcdctl", "--endpoints", self.site.survivor.address, "--dial-timeout=30s", claim.kind, claim.name,
                   f"--ttl={UNRENEWED_TTL}" if claim.kind == "lock" else "value"]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env={"PATH": ENVIRONMENT["PATH"]})
        self.site.stack.callback(process.kill)
        key = process.stdout.readline().strip()

        def release():
            process.terminate()
            assert process.wait(30) == 0
        return self.site.create_revisions(claim)[key], release


class ZooKeeper(Protocol):
    """Locks and elections have the same recipe. The holder's session is at the member that is killed."""

    def acquire(self, claim):
        site, parent = self.site, f"/{claim.name}"
        client = site.stack.enter_context(zk.Client(site.survivor.address, clients.ms(UNRENEWED_TTL)))
        client.socket.settimeout(None)
        client.call(zk.create(parent))
        own, stat = client.ok(zk.create(f"{parent}/", flags=zk.EPHEMERAL_SEQUENTIAL, stat=True))
        if (first := f"{parent}/{min(client.ok(zk.get_children(parent)))}") == own:
            site.stack.enter_context(client.resume(site.leader.address))
        elif client.call(zk.exists(first, watch=True)).error != zk.NO_NODE:
            assert client.receive() == zk.Event(zk.DELETED, first)
        return stat.czxid, lambda: site.stack.enter_context(client.resume()).ok(zk.delete(own))


PROTOCOLS = {"http": clients.Rival, "etcd": Grpc, "etcdctl": Etcdctl, "zookeeper": ZooKeeper}


def expect(claim, event):
    """Returns the event's detail."""
    eventually(f"{claim.name} is {event}", lambda: event in claim or "ended" in claim)
    assert event in claim and "lost" not in claim and not claim.details.get("ended"), claim.describe(0)
    return claim.details[event]


class Contest:
    """One client holds, and another of the same kind waits."""

    def __init__(self, site, name, kind, pair):
        self.site, (self.first, self.second) = site, pair
        ttl = UNRENEWED_TTL if name in PROTOCOLS else TTL
        self.holder, self.waiter = (Claim(name, f"{name}-{kind}", ttl, kind) for _ in pair)
        self.first.ask(self.holder)
        self.token = int(expect(self.holder, "granted"))
        self.second.ask(self.waiter)
        eventually(f"{self.waiter.name} has a waiter", lambda: len(site.queue(self.waiter)) == 2)
        self.queue = site.queue(self.holder)

    def hand_over(self):
        assert self.site.queue(self.holder) == self.queue, self.holder.name
        assert "stopped" not in self.holder, self.holder.describe(0)
        assert "granted" not in self.waiter, self.waiter.describe(0)
        self.first.end(self.holder)
        expect(self.holder, "ended")
        assert self.site.queue(self.holder) == self.queue[1:], self.holder.name
        assert int(expect(self.waiter, "granted")) > self.token, self.waiter.describe(0)
        self.second.end(self.waiter)
        expect(self.waiter, "ended")


def main(names):
    for program, title in ("go", "Go"), ("node", "Node.js"), ("etcdctl", "etcdctl"):
        if program in names and not shutil.which(program):
            skip(f"needs {title}")
    with ExitStack() as stack:
        site, contests = Site(stack), []
        for name in names:
            command = None if name in PROTOCOLS else clients.prepare(name, ROOT, BIN, site.cluster.directory)
            pair = [site.connect(name, command) for _ in range(2)]
            contests += [Contest(site, name, kind, pair) for kind in ("lock", "elect")]
        site.leader.kill()
        site.cluster.leader()
        site.await_renewals(each.queue[0] for each in contests if each.holder.client not in PROTOCOLS)
        for contest in contests:
            contest.hand_over()


if __name__ == "__main__":
    main(sys.argv[1:] or sys.exit(__doc__))
