"""What an operator sees of ZooKeeper's clients: the four-letter words, the metrics and coordctl."""

import unittest

from harness import STEADY, eventually, free_port, slow
from raw_client import EPHEMERAL, PING, Client, Coord, add_watch, connect, create, exists, word


class Words(unittest.TestCase):
    def test_OneSession_IsShownEverywhere(self):
        cluster, address = Coord(1, STEADY), f"127.0.0.1:{free_port()}"
        member = cluster.members[0]
        member.flags += ["--listen-zookeeper", address]
        with cluster, Client(address) as client:
            client.pipeline([create("/e", flags=EPHEMERAL), exists("/a\nb", watch=True)])
            session = hex(client.session)
            for letters, text in {
                    "ruok": "imok", "isro": "rw", "envi": "zookeeper.version=3.8.0",
                    "srvr": f"Zxid: {client.zxid:#x}\nMode: standalone\nNode count: 5\n",
                    "stat": f" /127.0.0.1:{client.socket.getsockname()[1]}[1]", "cons": f"sid={session},",
                    "mntr": "zk_watch_count\t1\nzk_ephemerals_count\t1\n", "dump": f"{session}:\n\t/e\n",
                    "conf": f"clientPort={address.partition(':')[2]}\n", "wchs": "1 connections watching 1 paths",
                    "wchc": f"{session}\n\t/a\\nb\n", "wchp": f"/a\\nb\n\t{session}\n",
                    "crst": "not supported"}.items():
                with self.subTest(letters):
                    self.assertIn(text, word(address, letters))
            for name in "open_file_descriptor_count", "max_file_descriptor_count", "cnt_fsynctime":
                self.assertRegex(word(address, "mntr"), rf"\nzk_{name}\t[1-9]\d*\n")
            self.assertIn(b"coord_zookeeper_ephemeral_nodes 1\n", member.request("GET", "/metrics").body)
            with connect(address) as other:
                other.sendall(b"GET ")
                self.assertEqual(other.recv(1), b"")

            listed = member.request("GET", "/v1/connections?protocol=zookeeper").json()["connections"]
            [connection] = [each for each in listed if each["watches"] == 1]
            cluster.coordctl("connections", "--close", connection["id"])
            self.assertRaises(ConnectionError, client.call, PING)

    def test_Watches_AreListed_AsThoseOfKeys(self):
        with Coord(1, STEADY) as cluster, Client(cluster.endpoints) as first, Client(cluster.endpoints) as second:
            first.pipeline([exists(f"/many/{number}", watch=True) for number in range(1500)])
            second.ok(add_watch("/tree", recursive=True))
            member = cluster.members[0]
            self.assertEqual(member.request("GET", "/v1/watches").json()["total"], 1501)
            [watch] = member.request("GET", "/v1/watches?prefix=_coord/zk/tree/below").json()["watches"]
            self.assertEqual((watch["key"], watch["protocol"]), ("_coord/zk/tree/", "zookeeper"))
            self.assertIn(f'its connection is "{watch["connection"]}"',
                          member.request("DELETE", f"/v1/watches/{watch['id']}").json()["message"])

    @slow
    def test_Roles_AreReported_WhileThereIsAQuorum(self):
        with Coord(3) as cluster:
            eventually("both are in sync", lambda: "zk_synced_followers\t2" in word(cluster.leader().address, "mntr"))
            eventually("one follows", lambda: "Mode: follower" in word(cluster.follower().address, "srvr"))
            last, *others = cluster.members
            for member in cluster.members:
                line = f"={member.peer_address}:{member.peer_address.partition(':')[2]}:participant;{member.address}\n"
                eventually("conf lists the member", lambda: line in word(last.address, "conf"))
            for letters, text in (("conf", f"dataDir={last.data}\n"), ("conf", "tickTime=2000\n"),
                                  ("mntr", "zk_quorum_size\t3\n")):
                eventually(f"{letters} has {text}", lambda: text in word(last.address, letters))
            for member in others:
                member.kill()
            eventually("it stops serving", lambda: word(last.address, "isro") == "null")
            self.assertIn("not currently serving", word(last.address, "srvr"))
            self.assertEqual(word(last.address, "ruok"), "imok")


if __name__ == "__main__":
    unittest.main()
