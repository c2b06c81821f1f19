"""Holds ZooKeeper and Coord to the same expectations about time. All scenarios run at once, on both.

A busy machine only delays, so what must not happen early is timed closely, and what must happen is awaited.
"""

import time
import unittest
from concurrent.futures import ThreadPoolExecutor

import raw_client as zk
from harness import eventually
from reference import ZooKeeper

CONTAINER_MS = 3000  # a minute by default, in both


def deleted_at(observer, path):
    if observer.call(zk.exists(path, watch=True)).error == 0:
        assert observer.receive() == zk.Event(zk.DELETED, path)
    return time.monotonic()


def timeouts_are_negotiated(observer):
    for asked, granted in {0: 4000, 3999: 4000, 12_345: 12_345, 40_001: 40_000}.items():
        with zk.Client(observer.address, asked) as client:
            assert client.timeout_ms == granted, (asked, client.timeout_ms)


def silent_session_expires_and_is_disconnected(observer):
    with zk.Client(observer.address, 6000) as client:
        sent = time.monotonic()
        client.ok(zk.create("/silent", flags=zk.EPHEMERAL))
        assert deleted_at(observer, "/silent") - sent > 5.9
        assert client.stream.read() == b""
        with client.resume() as resumed:
            assert resumed.timeout_ms == 0


def session_outlasts_its_connection(observer):
    with zk.Client(observer.address, 6000) as client:
        client.ok(zk.create("/left", flags=zk.EPHEMERAL))
        sent = time.monotonic()
        client.ok(zk.PING)
    assert deleted_at(observer, "/left") - sent > 5.9


def pings_keep_a_session(observer, request=zk.PING):
    with zk.Client(observer.address, 10_000) as client:
        for _ in range(13):
            time.sleep(1)
            client.ok(request)


def reads_keep_a_session(observer):
    pings_keep_a_session(observer, zk.exists("/"))


def events_keep_no_session(observer):
    observer.ok(zk.create("/busy"))
    with zk.Client(observer.address, 6000) as client:
        client.pipeline([zk.create("/frozen", flags=zk.EPHEMERAL), zk.add_watch("/busy")])
        eventually("it expires", lambda: observer.pipeline([zk.set_data("/busy", ""), zk.exists("/frozen")])[1].error)


def events_wait_for_no_ping(observer):
    observer.ok(zk.create("/watched"))
    with zk.Client(observer.address, 30_000) as client:
        client.pipeline([zk.add_watch("/watched"), zk.PING])
        time.sleep(11)
        observer.ok(zk.set_data("/watched", ""))
        assert client.receive() == zk.Event(zk.CHANGED, "/watched")


def replies_overtake_no_ping(observer):
    for before in [[], [zk.exists("/")], [zk.sync()]] * 5:
        assert observer.pipeline([*before, zk.PING, zk.exists("/")])[-1].xid != zk.PING.xid


def connection_without_a_handshake_is_closed(observer):
    began = time.monotonic()
    with zk.connect(observer.address, timeout=60) as idle:
        idle.sendall(zk.int32(45))
        assert idle.recv(1) == b"" and time.monotonic() - began > 9


def containers_go_one_level_at_a_time(observer):
    for path in "/unused", "/a", "/a/b", "/a/b/c", "/a/b/c/d":
        observer.ok(zk.create(path, flags=zk.CONTAINER))
    emptied = time.monotonic()
    observer.ok(zk.delete("/a/b/c/d"))
    times = [deleted_at(observer, path) for path in ("/a/b/c", "/a/b", "/a")]
    assert times[-1] - emptied > CONTAINER_MS / 1000
    observer.ok(zk.exists("/unused"))


def ttl_counts_from_the_last_change_and_spares_parents(observer):
    observer.ok(zk.multi(zk.create("/parent", flags=zk.TTL, ttl_ms=1000), zk.create("/parent/child")))
    observer.ok(zk.create("/timed", flags=zk.TTL, ttl_ms=8000))
    time.sleep(3)
    changed = time.monotonic()
    observer.ok(zk.set_data("/timed", ""))
    assert deleted_at(observer, "/timed") - changed > 7.9
    observer.ok(zk.delete("/parent/child"))
    deleted_at(observer, "/parent")


SCENARIOS = [timeouts_are_negotiated, silent_session_expires_and_is_disconnected, session_outlasts_its_connection,
             pings_keep_a_session, reads_keep_a_session, events_keep_no_session, events_wait_for_no_ping,
             replies_overtake_no_ping, connection_without_a_handshake_is_closed, containers_go_one_level_at_a_time,
             ttl_counts_from_the_last_change_and_spares_parents]


def run(scenario, server):
    with zk.Client(server.endpoints, 40_000) as observer:
        scenario(observer)


class Timers(unittest.TestCase):
    def test_Scenarios_PassOnBoth(self):
        with ZooKeeper(jvm_flags=[f"-Dznode.container.checkIntervalMs={CONTAINER_MS}"]) as zookeeper, \
                zk.Coord(1, [f"--zookeeper-container-keep-ms={CONTAINER_MS}"]) as coord, \
                ThreadPoolExecutor(2 * len(SCENARIOS)) as pool:
            runs = {f"{type(server).__name__}: {scenario.__name__}": pool.submit(run, scenario, server)
                    for server in (zookeeper, coord) for scenario in SCENARIOS}
            for name, running in runs.items():
                with self.subTest(name):
                    running.result()


if __name__ == "__main__":
    unittest.main()
