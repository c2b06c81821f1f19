#!/usr/bin/python3
"""Sends the same random requests to ZooKeeper and to Coord, and compares every reply and event, in their order.

The generator avoids only what README.md lists as different. With --replay, ZooKeeper is not needed: random_digests.txt
has a digest of its packets for each step of seed 1. After a change of the generator, write that file with --record.
"""

import argparse
import collections
import random
import re
import sys
import textwrap
import time
import zlib
from pathlib import Path

import raw_client as zk
from harness import SEED, STEADY
from raw_client import Acl
from reference import ZooKeeper

DIGESTS = Path(__file__).with_name("random_digests.txt")
# No container is deleted during a run.
FLAGS, JVM_FLAGS = [*STEADY, "--zookeeper-container-keep-ms=3600000"], ["-Dznode.container.checkIntervalMs=3600000"]
SESSIONS = 3
NAMES = [*"abcdeé", "secret", "box"]  # only a secret can be unreadable, and only a box a container
BAD_PATHS = ["", "a", "a/b", "/a/", "//", "/a//b", "/a/.", "/a/..", "/./a", "/a\0", "/a/\x01", "/\x7f", "/\ue000"]
BUILT_IN = ["/", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"]
DATA = [None, b"", b"1", b"\0\xff", b"x" * 3000]
LOGINS = ["ann:1", "ann:2", "bob:", "nobody"]
IDS = [("world", "anyone"), ("auth", ""), ("ip", "127.0.0.1"), ("ip", "127.0.0.0/8"), ("ip", "10.0.0.0/8"),
       ("x509", "CN=ann"), *(("digest", zk.digest_id(login)) for login in LOGINS)]
BAD_IDS = [("world", "ann"), ("digest", "ann"), ("digest", "a:b:c"), ("ip", "host"), ("ip", "1.2.3.4/33"), ("x", "y")]
UNORDERED = {8, 103}  # opcodes whose reply is a list in any order
X509 = "authProvider.x509=org.apache.zookeeper.server.auth.X509AuthenticationProvider"  # else only with a TLS port


def is_secret(path):
    return "secret" in path.rpartition("/")[2]


class Generator:
    """Random steps for a Server."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.pick = self.random.choice
        self.created = []  # oldest first; most of them still exist
        self.modes = [{} for _ in range(SESSIONS)]  # the one kind of watch that each connection uses on a path
        self.watchers = collections.defaultdict(set)  # by path: the sessions that may ever have watched it

    def learn(self, call, result):
        if result.opcode == 14:
            for each in zip(call.arguments, result.value):
                self.learn(*each)
        elif result.opcode in (1, 15, 19, 21) and not result.error:
            self.created.append(result.value if result.opcode == 1 else result.value[0])
        elif result.opcode == 2 and result.error in (0, zk.NO_NODE):
            self.created = [path for path in self.created if path != call.arguments[0]]

    def chance(self, probability):
        return self.random.random() < probability

    def new_path(self):
        parent = self.pick(self.created[-12:]) if self.created and self.chance(0.8) else ""
        return f"{parent if parent.count('/') < 4 and 'box' not in parent else ''}/{self.pick(NAMES)}"

    def path(self):
        if self.chance(0.04):
            return self.pick(BAD_PATHS)
        return self.pick(self.created[-12:]) if self.created and self.chance(0.85) else self.new_path()

    def read_path(self):
        return self.pick(BUILT_IN) if self.chance(0.08) else self.path()

    def version(self):
        return self.pick([-1] * 8 + [0, 0, 0, 1, 2, -2])

    def acl(self, path):
        if self.chance(0.7):
            return zk.OPEN
        if self.chance(0.1):
            return self.pick([None, [], [Acl(zk.ALL, *self.pick(BAD_IDS))]])
        acl = [Acl(self.pick([zk.ALL, self.random.randrange(32)]), *self.pick(IDS)) for _ in range(self.pick([1, 2]))]
        acl += acl[:self.chance(0.1)]
        return acl if is_secret(path) else [*acl, Acl(zk.READ, "world", "anyone")]

    def create(self, in_multi):
        path = self.pick(BAD_PATHS + BUILT_IN) if self.chance(0.06) else self.new_path()
        flags = self.pick([0] * 8 + [1, 1, 2, 3, 5, 6] + [zk.CONTAINER] * 8 * path.endswith("box"))
        options = {"ttl_ms": 3_600_000} if flags >= zk.TTL else {"stat": not in_multi and self.chance(0.5)}
        return Call(zk.create, path, self.pick(DATA), flags, self.acl(path), **options)

    def write(self, in_multi=False):
        kind = self.pick(["create"] * 3 + ["delete"] * 3 + ["set"] * 2 + ["check" if in_multi else "acl"])
        if kind == "create":
            return self.create(in_multi)
        path = self.pick(BUILT_IN) if kind in ("delete", "check") and self.chance(0.03) else self.path()
        if kind == "set":
            return Call(zk.set_data, path, self.pick(DATA), self.version())
        if kind == "acl":
            return Call(zk.set_acl, path, self.acl(path), self.version())
        return Call(zk.delete if kind == "delete" else zk.check, path, self.version())

    def may_watch(self, session, path, mode):
        self.watchers[path].add(session)
        return path not in BAD_PATHS and self.modes[session].setdefault(path, mode) == mode

    def read(self, session):
        path = self.read_path()
        function = self.pick([zk.exists, zk.get_data, zk.get_children])
        if function is zk.exists and is_secret(path):
            function = zk.get_data
        options = {"stat": self.chance(0.5)} if function is zk.get_children else {}
        return Call(function, path, self.chance(0.6) and self.may_watch(session, path, "once"), **options)

    def multi_read(self, session):
        paths = [self.read_path() for _ in range(self.random.randrange(4))]
        return Call(zk.multi_read, *(Call(self.pick([zk.get_data, zk.get_children]), path,
                                          self.chance(0.3) and self.may_watch(session, path, "once"))
                                     for path in paths))

    def manage_watch(self, session):
        path = self.pick(list(self.modes[session])) if self.modes[session] and self.chance(0.5) else self.read_path()
        mode = self.pick(["persistent", "recursive"])
        if self.chance(0.5) and self.may_watch(session, path, mode):
            return Call(zk.add_watch, path, mode == "recursive")
        kind = self.pick([1, 2, 3]) if self.modes[session].get(path, "once") == "once" else 3
        checks = path not in BAD_PATHS and self.watchers[path] <= {session} and self.chance(0.7)
        return Call(zk.check_watches if checks else zk.remove_watches, path, kind)

    def other(self):
        path = self.read_path()
        return self.pick([Call(zk.get_acl, path), Call(zk.get_acl, path), Call(zk.count_descendants, path or "/"),
                          Call(zk.get_ephemerals, path), Call(zk.sync, path), Call(zk.Request, *zk.WHO_AM_I)])

    def call(self, session):
        return self.random.choices([
            self.write, lambda: self.read(session), self.other, lambda: self.manage_watch(session),
            lambda: Call(zk.multi, *(self.write(True) for _ in range(self.pick([0, 1, 2, 2, 3, 5])))),
            lambda: self.multi_read(session)], [40, 25, 10, 7, 15, 3])[0]()

    def watches(self, session):
        """The lists of a setWatches."""
        modes = ["once"] * 3 + ["persistent", "recursive"] * self.chance(0.5)
        paths = [dict.fromkeys(self.read_path() for _ in range(self.random.randrange(4))) for _ in modes]
        return [[path for path in each if not is_secret(path) and self.may_watch(session, path, mode)]
                for mode, each in zip(modes, paths)]

    def step(self):
        """The name of a method of Server, a session, and the method's other arguments."""
        session = self.random.randrange(SESSIONS)
        if self.chance(0.04):
            self.modes[session] = {}
            if self.chance(0.3):
                return "replace", session
            return "reconnect", session, self.pick([1, 5, 30, 200]), self.watches(session)
        if self.chance(0.04):
            call = Call(zk.auth, self.pick(LOGINS)) if self.chance(0.8) else Call(zk.Request, *zk.PING)
            return "pipeline", session, [call]  # alone, because its reply may overtake others
        calls, count = [self.call(session)], self.pick([1, 1, 1, 2, 8])
        while len(calls) < count and calls[-1].request.opcode != 7:  # nothing follows a setACL
            calls.append(self.call(session))
        return "pipeline", session, calls


class Call:
    """A request that prints as the call of raw_client that made it."""

    def __init__(self, function, *arguments, **options):
        self.request = function(*(each.request if isinstance(each, Call) else each for each in arguments), **options)
        self.arguments = arguments
        self.text = f"{function.__name__}{(*arguments, options) if options else arguments}"

    def __repr__(self):
        return self.text


class Server:
    """The sessions with one cluster. Its methods return the packets that arrived, in a form that is comparable.

    ZooKeeper spends zxids on failed writes and on sessions, and Coord does not. So a zxid in a Stat is replaced by the
    number of the first reply that carried it, which is the reply to the write that made the change."""

    def __init__(self, cluster):
        self.addresses = collections.deque(member.address for member in cluster.members)
        self.zxids = [0]  # of each reply
        self.first_reply = {0: 0}  # by zxid
        self.times = {0: 0}  # by zxid
        self.owners = {0: 0}  # the ordinal of each session id
        self.clients = [self.open() for _ in range(SESSIONS)]

    def next_address(self):
        self.addresses.rotate()
        return self.addresses[0]

    def open(self):
        client = zk.Client(self.next_address(), 40_000)
        self.owners[client.session] = len(self.owners)
        return client

    def pipeline(self, session, calls):
        client, packets = self.clients[session], []
        client.send(*(call.request for call in calls))
        for call in calls:
            while isinstance(packet := client.receive(), zk.Event):
                packets.append(packet)
            if call.request.xid is None:
                assert packet.zxid >= self.zxids[-1], f"the zxid went back from {self.zxids[-1]}: {packet}"
                self.first_reply.setdefault(packet.zxid, len(self.zxids))
                self.zxids.append(packet.zxid)
            packets.append(zk.Result(call.request.opcode, packet.error, packet.value))
        return [self.normalize(packet) for packet in packets]

    def reconnect(self, session, replies_ago, watches):
        self.clients[session].disconnect()
        client = self.clients[session] = self.clients[session].resume(self.next_address())
        client.call(zk.sync())
        zxid = self.zxids[-min(replies_ago, len(self.zxids))]
        return [client.timeout_ms, *self.pipeline(session, [Call(zk.set_watches, zxid, *watches)])]

    def replace(self, session):
        """Closes the session and opens another."""
        with self.clients[session] as old:
            packets = self.pipeline(session, [Call(zk.Request, *zk.CLOSE_SESSION)])[-1:]
        with old.resume() as expired:
            packets.append(expired.handshake)
        self.clients[session] = self.open()
        return packets

    def normalize(self, value):
        if isinstance(value, zk.Stat):
            for zxid, stamp in ((value.czxid, value.ctime), (value.mzxid, value.mtime)):
                assert self.times.setdefault(zxid, stamp) == stamp, f"two times for one zxid: {value}"
                assert zxid == 0 or abs(stamp / 1000 - time.time()) < 3600, f"not the time of day: {value}"
            zxids = {name: self.first_reply.get(getattr(value, name)) for name in ("czxid", "mzxid", "pzxid")}
            return value._replace(ctime=0, mtime=0, owner=self.owners.get(value.owner), **zxids)
        if isinstance(value, zk.Result) and not value.error:
            if value.opcode == 107:
                return value._replace(value=sorted(set(value.value)))
            if value.opcode in (6, 12):  # ZooKeeper expands the scheme `auth` in the order of a hash table
                return value._replace(value=(sorted(value.value[0]), self.normalize(value.value[1])))
            return value._replace(value=(sorted if value.opcode in UNORDERED else self.normalize)(value.value))
        return [self.normalize(each) for each in value] if type(value) in (list, tuple) else value

    def step(self, method, *arguments):
        """Also returns the events that each session has received since."""
        packets = getattr(self, method)(*arguments)
        for client in self.clients:
            client.send(zk.sync())
        events = []
        for client in self.clients:
            client.reply()
            # The nodes of a closed session are deleted in any order.
            events.append(sorted(client.events, key=repr) if method == "replace" else client.events)
            client.events = []
        return packets, events


def play(seed, steps, server, outcomes):
    """Yields each step, and what the server returned for it."""
    generator = Generator(seed)
    for _ in range(steps):
        step = generator.step()
        returned = server.step(*step)
        yield step, returned
        packets = [*returned[0], *sum(returned[1], [])]
        results = [packet for packet in packets if isinstance(packet, zk.Result)]
        for call, result in zip(step[2] if step[0] == "pipeline" else [], results):
            generator.learn(call, result)
            errors = [each.error for each in result.value] if result.opcode == 14 else [result.error]
            outcomes[f"opcode {result.opcode:3}", min(errors, default=0)] += 1
        outcomes.update(("event", packet.type) for packet in packets if isinstance(packet, zk.Event))


def fail(seed, number, step, **returned):
    lines = [f"seed {seed}, step {number} differs from ZooKeeper's: {step}"]
    for name, (packets, events) in returned.items():
        lines += [f"--- {name}", *map(repr, packets), f"then, by session: {events}"]
    sys.exit("\n".join(lines).replace("x" * 3000, "x..."))


def compare(seed, steps, members, outcomes):
    with ZooKeeper(settings=[X509], jvm_flags=JVM_FLAGS) as zookeeper, zk.Coord(members, FLAGS) as cluster:
        coord = Server(cluster)
        for number, (step, expected) in enumerate(play(seed, steps, Server(zookeeper), outcomes)):
            if (actual := coord.step(*step)) != expected:
                fail(seed, number, step, ZooKeeper=expected, Coord=actual)


def digest(returned):
    text = re.sub(r", zxid=-?\d+", "", ascii(returned))  # of events, which is not compared
    return f"{zlib.crc32(text.encode()) & 0xffff:04x}"


def record(steps, outcomes):
    with ZooKeeper(settings=[X509], jvm_flags=JVM_FLAGS) as zookeeper:
        digests = [digest(returned) for _, returned in play(1, steps, Server(zookeeper), outcomes)]
    DIGESTS.write_text(textwrap.fill(" ".join(digests), 120) + "\n")


def replay(members, outcomes):
    digests = DIGESTS.read_text().split()
    with zk.Coord(members, FLAGS) as cluster:
        for number, (step, actual) in enumerate(play(1, len(digests), Server(cluster), outcomes)):
            if digest(actual) != digests[number]:
                fail(1, number, step, Coord=actual)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=SEED, help="the first seed")
    parser.add_argument("--seeds", type=int, default=1, help="how many to run, each on new servers")
    parser.add_argument("--steps", type=int, default=1500, help="for each seed; a step has about two requests")
    parser.add_argument("--members", type=int, default=1, help="of Coord; the sessions move between them")
    parser.add_argument("--record", action="store_true", help="write the digests of ZooKeeper's packets")
    parser.add_argument("--replay", action="store_true", help="compare Coord with those digests")
    arguments = parser.parse_args()
    outcomes = collections.Counter()
    if arguments.record:
        record(arguments.steps, outcomes)
    elif arguments.replay:
        replay(arguments.members, outcomes)
    else:
        for seed in range(arguments.seed, arguments.seed + arguments.seeds):
            compare(seed, arguments.steps, arguments.members, outcomes)
    for (kind, outcome), count in sorted(outcomes.items()):
        print(f"{count:7} {kind:10} {outcome}")


if __name__ == "__main__":
    main()
