"""Sessions of ZooKeeper's clients on real members: where time, failures and limits decide."""

import contextlib
import re
import select
import signal
import socket
import time
import unittest

import raw_client as zk
from harness import SANITIZED, STEADY, eventually, slow, timing


def metric(member, name):
    return float(re.search(rf"(?m)^{name}\S* (\S+)", member.request("GET", "/metrics").body.decode())[1])


class Sessions(unittest.TestCase):
    def start(self, size, *flags):
        self.cluster = self.enterContext(zk.Coord(size, flags + STEADY if size == 1 else flags))
        self.member = self.cluster.follower() if size > 1 else self.cluster.members[0]
        return self.connect()

    def connect(self, **options):
        return self.enterContext(zk.Client(self.member.address, **options))

    def resume(self, client, member):
        return self.enterContext(eventually("the handshake is answered", lambda: client.resume(member.address)))

    def test_Handshake_IsAnsweredInItsOwnForm_AndNeverReplacesASession(self):
        client = self.start(1)
        self.assertEqual([len(self.connect(read_only=each).handshake) for each in (None, False)], [36, 37])
        self.assertEqual([self.connect(timeout_ms=each).timeout_ms for each in (-1, 10**9)], [4000, 40_000])
        for session in client.session, 12345, -1:
            refused = self.connect(session=session)
            self.assertEqual((refused.session, refused.timeout_ms), (0, 0))
        self.assertRaises(ConnectionError, self.connect, zxid=1 << 40)
        client.ok(zk.PING)

    def test_ResumedSession_ClosesItsOldConnection(self):
        first = self.start(1)
        first.ok(zk.create("/e", flags=zk.EPHEMERAL))
        second = self.resume(first, self.member)
        self.assertRaises(ConnectionError, first.call, zk.delete("/e"))
        self.assertEqual(second.ok(zk.get_ephemerals()), ["/e"])

    def test_SilentSession_ExpiresAfterItsTimeout_AndIsDisconnected(self):
        watcher = self.start(1)
        pinging = self.connect(timeout_ms=6000)
        client = self.connect(timeout_ms=6000)
        client.ok(zk.create("/e", flags=zk.EPHEMERAL))
        watcher.ok(zk.exists("/e", watch=True))
        pinged = time.monotonic()
        client.ok(zk.PING)
        while not select.select([watcher.socket], [], [], 0.5)[0] and time.monotonic() < pinged + 30:
            pinging.ok(zk.PING)
        self.assertEqual(watcher.receive(), zk.Event(zk.DELETED, "/e"))
        self.assertGreater(time.monotonic() - pinged, 5.9)
        pinging.ok(zk.set_data("/", ""))
        self.assertRaises(ConnectionError, client.receive)
        self.assertEqual(self.resume(client, self.member).timeout_ms, 0)

    @slow
    def test_PingOfAnIdleSession_WaitsForASharedEntry(self):
        self.start(1)
        client = self.connect(timeout_ms=12_000)

        def waits():
            time.sleep(2.1)
            pinged = time.monotonic()
            client.ok(zk.PING)
            return time.monotonic() - pinged > 0.09
        eventually("a ping waits", waits)

    @timing
    def test_SilentWatcher_IsNotRenewed_ForALateEvent(self):
        writer = self.start(1)
        watcher = self.connect(timeout_ms=6000)
        watcher.pipeline([zk.add_watch("/", recursive=True), zk.PING])
        for pause, path in (1.5, "/early"), (3, "/late"):
            time.sleep(pause)
            writer.ok(zk.create(path))
        self.assertRaises(ConnectionError, watcher.reply)
        self.assertNotIn(zk.Event(zk.CREATED, "/late"), watcher.events)

    def test_PipelinedWrites_ApplyOnceAndInOrder_WhenTheLeaderDies(self):
        client = self.start(3, *STEADY)
        leader = self.cluster.leader()
        client.ok(zk.create("/n"))
        client.send(*[each for version in range(2000) for each in (zk.set_data("/n", "", version), zk.exists("/n"))])
        leader.kill()
        self.assertEqual([client.reply().value.version for _ in range(4000)], [1 + i // 2 for i in range(4000)])

    @slow
    def test_MixedPipeline_KeepsItsOrder_AndSharesEntries(self):
        self.start(3, *STEADY)
        for member in self.cluster.members:
            client = self.enterContext(zk.Client(member.address))
            top = client.ok(zk.create(f"/{member.name}"))
            node, before = f"{top}/n", metric(member, "coord_applied_index")
            values = [bytes([number]) * (5000 if number % 20 == 0 else 1) for number in range(100)]
            client.send(*[each for value in values for each in (
                zk.create(node, value), zk.get_data(node, watch=True), zk.sync(), zk.get_children(top),
                zk.delete(node), zk.exists(node), zk.delete(node))])
            for value in values:
                _, data, _, children, event, *rest = [client.receive() for _ in range(8)]
                self.assertEqual((data.value[0], children.value, event), (value, ["n"], zk.Event(zk.DELETED, node)))
                self.assertEqual([reply.error for reply in rest], [0, zk.NO_NODE, zk.NO_NODE])
            self.assertLess(metric(member, "coord_applied_index") - before, 100)

    def test_MixedPipeline_KeepsItsOrder_AroundRefusalsAndLargeReads(self):
        client = self.start(1, "--max-prefix-keys", "_coord/zk/q/=1")
        client.pipeline([zk.create("/q", bytes(900_000)), zk.create("/q/a")])
        writes = [zk.create("/q/b"), zk.delete("/q/a"), zk.create("/q/b"), zk.create("/q/c"), zk.delete("/q/b")]
        client.send(*[each for write in writes for each in (write, zk.get_children("/q", watch=True))])
        for names, error in (["a"], zk.QUOTA_EXCEEDED), ([], 0), (["b"], 0), (["b"], zk.QUOTA_EXCEEDED), ([], 0):
            if not error:
                self.assertEqual(client.receive(), zk.Event(zk.CHILDREN_CHANGED, "/q"))
            self.assertEqual((client.receive().error, client.receive().value), (error, names))
        replies = client.pipeline([zk.set_acl("/q", zk.OPEN), zk.get_data("/q")] * 12)
        self.assertEqual([reply.value[1].aversion for reply in replies[1::2]], list(range(1, 13)))

    @slow
    def test_MixedPipeline_IsAnsweredOrClosed_WhenItsReadsGrowBeforeARefusedWrite(self):
        self.start(3, *STEADY, "--max-prefix-keys", "_coord/zk/q/=1").pipeline([zk.create("/q"), zk.create("/q/a")])
        self.member = self.cluster.leader()
        other, client = self.connect(), self.connect()
        with contextlib.suppress(ConnectionError):  # but not TimeoutError
            with contextlib.ExitStack() as frozen:
                for member in self.cluster.members:
                    if member is not self.member:
                        member.signal(signal.SIGSTOP)
                        frozen.callback(member.signal, signal.SIGCONT)
                other.send(zk.set_data("/q", bytes(900_000)))
                time.sleep(0.1)
                client.send(zk.create("/x"), *[zk.get_data("/q")] * 80, zk.create("/q/b"))
                time.sleep(0.1)
            while client.pending:
                client.reply()

    @slow
    def test_Session_Moves_AndSurvivesALossOfTheQuorum(self):
        first = self.start(3)
        first.ok(zk.create("/e", flags=zk.EPHEMERAL))
        other = next(member for member in self.cluster.members if member is not self.member)
        second = self.resume(first, other)
        self.assertRaises(ConnectionError, first.call, zk.delete("/e"))
        for member in self.cluster.members:
            if member is not other:
                member.kill()
        self.assertRaises(ConnectionError, second.receive)
        other.stop()
        self.cluster.start()
        self.assertEqual(self.resume(second, other).ok(zk.get_ephemerals()), ["/e"])

    @slow
    def test_HandshakeAbandonedAtAFrozenMember_DoesNotTakeTheSessionBack(self):
        first = self.start(3)
        leader, ping = self.cluster.leader(), zk.buffer(zk.int32(zk.PING.xid, zk.PING.opcode))
        self.member.signal(signal.SIGSTOP)
        with zk.connect(self.member.address) as abandoned:
            abandoned.sendall(zk.handshake(first.timeout_ms, first.session, first.password) + ping * 2000)
            abandoned.shutdown(socket.SHUT_WR)
            second = self.resume(first, leader)
            self.member.signal(signal.SIGCONT)
            abandoned.recv(1)
        second.ok(zk.set_data("/", ""))

    def test_Restore_KeepsTheTree_AndEndsItsSessions(self):
        client = self.start(1)
        client.pipeline([zk.create("/p", bytes(5000)), zk.create("/p/", flags=zk.EPHEMERAL_SEQUENTIAL)])
        stored = client.ok(zk.get_data("/p"))
        client = self.resume(client, self.member)
        backup = str(self.cluster.directory / "backup")
        self.cluster.coordctl("snapshot", "save", backup)
        self.member.kill()
        self.member.data = self.cluster.directory / "restored"
        self.cluster.coordctl("snapshot", "restore", backup, "--data-dir", str(self.member.data), "--name", "n1",
                              "--initial-cluster", self.cluster.member_list)
        self.cluster.start()
        self.assertEqual(self.resume(client, self.member).timeout_ms, 0)
        client = self.connect()
        self.assertEqual(client.ok(zk.get_data("/p")), stored)
        self.assertEqual(client.ok(zk.create("/p/", flags=zk.SEQUENTIAL)), "/p/0000000001")

    def test_Limits_Refuse_AndChangeLive(self):
        client = self.start(1, "--max-prefix-keys", "_coord/zk/q/=1")
        replies = client.pipeline([zk.create("/q"), zk.create("/q/a"), zk.create("/q/b"), zk.create("/r")])
        self.assertEqual([reply.error for reply in replies], [0, 0, zk.QUOTA_EXCEEDED, 0])
        replies = client.pipeline([zk.delete("/q/a"), zk.create("/q/b"), zk.delete("/q/a"), zk.create("/q/c")])
        self.assertEqual([reply.error for reply in replies], [0, 0, zk.NO_NODE, zk.QUOTA_EXCEEDED])
        self.assertEqual(client.call(zk.multi(*[zk.check("/")] * 10_001)).value[0].value, zk.BAD_ARGUMENTS)
        large = bytes((7 << 20) - 100)
        self.assertRaises(ConnectionError, client.call, zk.set_data("/r", large))
        self.cluster.coordctl("config", "set", "zookeeper-max-packet-bytes", "7MiB")
        self.assertTrue(self.connect().pipeline([zk.set_data("/r", large), zk.get_data("/r")])[1].value[0] == large)

    @slow
    def test_ClientBeyondItsRate_Waits_AndLosesNothing(self):
        client = self.start(1, "--max-client-rate", "100")
        began = time.monotonic()
        replies = client.pipeline([zk.set_data("/", "", version) for version in range(400)])
        self.assertEqual({reply.error for reply in replies}, {0})
        self.assertGreater(time.monotonic() - began, 1.5)

    @slow
    def test_ClientsBeyondTheirRate_KeepTheirSessions_OnlyIfTheyPing(self):
        self.start(1, "--max-client-rate", "10")
        frozen, alive = self.connect(timeout_ms=5000), self.connect(timeout_ms=6000)
        for client in frozen, alive:
            client.ok(zk.create(f"/{client.session}", flags=zk.EPHEMERAL))
        for client in frozen, alive:
            client.send(*[zk.exists("/")] * 900)

        def one_expires():
            alive.send(zk.PING)
            while alive.reply().xid != zk.PING.xid:
                pass
            return metric(self.member, "coord_zookeeper_ephemeral_nodes") == 1
        eventually("the frozen one expires", one_expires)
        self.assertEqual([self.resume(each, self.member).timeout_ms for each in (frozen, alive)], [0, 6000])

    def test_RestoredWatches_ExceedTheirQuota_OrEndTheSession(self):
        client = self.start(1, "--max-client-watches", "2")
        client.ok(zk.create("/lock", flags=zk.EPHEMERAL))
        client.ok(zk.set_watches(0, exist=[f"/{number}" for number in range(6)]))
        self.assertRaises(ConnectionError, client.call, zk.set_watches(0, exist=["/more"]))
        other = self.connect()
        eventually("the lock is free", lambda: other.call(zk.exists("/lock")).error == zk.NO_NODE, 20)

    def test_Event_HasTheZxidOfItsChange_UnlessItWasMissed(self):
        client = self.start(1)
        replies = client.pipeline([zk.exists("/a", watch=True), zk.create("/a"), zk.set_watches(0, data=["/a"])])
        self.assertEqual([event.zxid for event in client.take_events()], [replies[1].zxid, -1])

    @slow
    def test_Session_Resumes_WhileItsHostIsBeyondItsRate(self):
        client = self.start(1)
        others = [self.connect() for _ in range(100)]
        self.cluster.coordctl("config", "set", "max-client-rate", "1")
        for other in others:
            other.send(*[zk.exists("/")] * 100)
        for _ in range(5):
            client = self.enterContext(client.resume())
            client.ok(zk.PING)

    @timing
    def test_Session_OutlastsItsTimeout_WhileItsRequestWaitsForItsTurn(self):
        pacer = self.start(1, "--client-memory", "64MiB", "--zookeeper-max-packet-bytes", "7MiB")
        large = zk.exists("/" + "x" * 7_000_000)
        packet = zk.buffer(zk.int32(1, large.opcode) + large.body)
        senders, client = [self.connect() for _ in range(4)], self.connect(timeout_ms=6000)
        for each in *senders, client:
            each.socket.sendall(packet[:70_000])
            pacer.ok(zk.exists("/"))  # they queue in this order
        for pair in senders[:2], senders[2:]:  # two have a turn at a time, for 3.5 s
            for at in range(70_000, len(packet), 200_000):
                time.sleep(0.1)
                for sender in pair:
                    sender.socket.sendall(packet[at:at + 200_000])
        self.assertEqual(client.read_packet()[:4], zk.int32(zk.PING.xid))
        client.socket.sendall(packet[70_000:])
        client.pending.append((1, large.opcode))
        self.assertEqual(client.reply().error, zk.NO_NODE)

    @slow
    def test_StalledRequests_AreClosed_BeforeEachHasHadItsTurn(self):
        self.start(1, "--client-memory", "64MiB", "--zookeeper-max-packet-bytes", "7MiB")
        for _ in range(200):
            self.connect(timeout_ms=4000).socket.sendall(zk.int32(7_000_000) + bytes(70_000))
        eventually("most are closed", lambda: zk.word(self.member.address, "cons").count("sid=") < 10)

    @slow
    def test_LargeRequest_IsFreed_WhileTheNextIsIncomplete(self):
        self.start(1, "--client-memory", "64MiB", "--zookeeper-max-packet-bytes", "7MiB")
        packet = zk.buffer(zk.int32(1, zk.WHO_AM_I.opcode) + bytes(7_000_000))
        for _ in range(80):
            client = self.connect()
            client.socket.sendall(packet + packet[:1])
            client.read_packet()
        if not SANITIZED:
            self.assertLess(metric(self.member, "process_resident_memory_bytes"), (300 + 2 * 64) << 20)

    @slow
    def test_ClientsThatDoNotRead_AreEvicted_AndOthersAreServed(self):
        client = self.start(1, "--client-memory", "64MiB")
        client.ok(zk.create("/large", bytes(1_000_000)))
        with contextlib.ExitStack() as slow:
            for _ in range(60):
                slow.enter_context(zk.Client(self.member.address)).send(*[zk.get_data("/large")] * 100)

            def some_are_evicted():
                client.ok(zk.set_data("/", "small"))
                if not SANITIZED:
                    self.assertLess(metric(self.member, "process_resident_memory_bytes"), (300 + 2 * 64) << 20)
                return metric(self.member, "coord_client_evictions_total") > 0
            eventually("some are evicted", some_are_evicted, 60)
        eventually("all is freed", lambda: metric(self.member, "coord_client_memory_bytes") == 0)


if __name__ == "__main__":
    unittest.main()
