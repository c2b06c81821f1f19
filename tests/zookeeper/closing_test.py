#!/usr/bin/python3
"""A connection closes only for a reason. The protocol cannot give that reason, so the log must."""

import unittest

import raw_client as zk
from harness import STEADY, eventually, slow


class Closing(unittest.TestCase):
    def check_logged(self, request, reason, *flags):
        with zk.Coord(1, flags) as cluster:
            member = cluster.members[0]

            # A member logs one reason in 10 s, and may have refused a session while it started.
            def is_logged():
                with zk.Client(member.address) as client, self.assertRaises(ConnectionError):
                    client.send(request, zk.sync())
                    client.read_packet()
                    client.read_packet()
                return reason in member.log()
            eventually(f"the log has '{reason}'", is_logged)

    @slow
    def test_Sasl_IsLogged(self):
        self.check_logged(zk.Request(102, zk.buffer(b"")), "it uses SASL")

    def test_Sasl_FailsForGood(self):
        with zk.Coord(1, STEADY) as cluster, zk.Client(cluster.endpoints) as client:
            client.send(zk.Request(102, zk.buffer(b"")))
            self.assertEqual(client.read_packet()[12:], zk.int32(zk.AUTH_FAILED) + zk.buffer(None))

    @slow
    def test_WatchesThatCannotBeRestored_AreLogged(self):
        self.check_logged(zk.set_watches(0, exist=["/a", "/b", "/c", "/d"]), "a quota refuses",
                          "--zookeeper-max-watches=1")

    def test_LeakedWatches_LeaveRoomForOthers_UpToTwiceTheLimit(self):
        def watch(count):
            client = self.enterContext(zk.Client(cluster.endpoints))
            replies = client.pipeline([zk.add_watch(f"/{number}") for number in range(count)])
            return client, sum(reply.error == 0 for reply in replies)

        cluster = self.enterContext(zk.Coord(1, [*STEADY, "--zookeeper-max-watches=10"]))
        leaky, granted = watch(11)
        self.assertEqual(granted, 10)
        leaky.ok(zk.set_watches(0, exist=[f"/restored{number}" for number in range(6)]))
        self.assertEqual([watch(2)[1] for _ in range(3)], [2, 2, 0])
        leaky.ok(zk.sync())

    def test_Reconfig_IsRefused_AndKeepsTheConnection(self):
        with zk.Coord(1, STEADY) as cluster, zk.Client(cluster.endpoints) as client:
            replies = client.pipeline([zk.Request(16, zk.buffer(None) * 3 + zk.int64(-1)), zk.sync()])
            self.assertEqual([reply.error for reply in replies], [zk.UNIMPLEMENTED, 0])

    @slow
    def test_SessionThatResumesAsTheQuorumReturns_KeepsItsConnection(self):
        with zk.Coord(2) as cluster, zk.Client(cluster.members[0].address) as client:
            cluster.members[1].kill()
            self.assertRaises(ConnectionError, client.receive)
            self.assertRaises(ConnectionError, client.resume)
            cluster.members[1].start()
            with eventually("the session resumes", client.resume) as resumed:
                resumed.ok(zk.set_data("/", b""))


if __name__ == "__main__":
    unittest.main()
