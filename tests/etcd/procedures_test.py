"""The procedures of etcd's operators, on coordd under the name etcd."""

import base64
import json
import shutil
import struct
import unittest
from contextlib import closing

from as_etcd import ClusterAsEtcd, issue_certificates
from harness import Cluster, eventually, free_port

KEY = "YQ=="
EXISTING = "--initial-cluster-state=existing"


def b64(text):
    return base64.b64encode(text.encode()).decode()


def id_of(member):
    return member.call("maintenance/status")["header"]["member_id"]


def filed_revisions(database):
    """The revisions in the keys of all leaves: see service/backup/etcd_snapshot/format.h."""
    page_size, = struct.unpack_from("<I", database, 24)
    page = 0
    while page + page_size <= len(database):
        kind, count, further = struct.unpack_from("<HHI", database, page + 8)
        for element in range(page + 16, page + 16 + 16 * count, 16) if kind == 2 else ():
            offset, size = struct.unpack_from("<II", database, element + 4)
            if size == 17:
                yield struct.unpack_from(">Q", database, element + offset)[0]
        page += page_size * (1 + further)


class Procedures(unittest.TestCase):
    def test_LostDisk_ReturnsByRemoveAndAdd_AfterARefusedStart(self):
        with ClusterAsEtcd() as cluster:
            first, _, lost = cluster.members
            first.call("kv/put", key=KEY)
            old = id_of(lost)
            lost.stop()
            shutil.rmtree(lost.data)
            for flags in [], [EXISTING]:
                lost.start(*lost.flags, *flags)
                self.assertEqual(lost.process.wait(60), 5)
            first.call("cluster/member/remove", ID=old)
            new = first.call("cluster/member/add", peerURLs=[lost.peer_url])["member"]["ID"]
            lost.start(*lost.flags, EXISTING)
            self.assertEqual((lost.call("kv/range", key=KEY)["count"], id_of(lost)), ("1", new))

            first.call("cluster/member/remove", ID=new)
            self.assertEqual(lost.process.wait(60), 0)

    def test_RestoredDirectories_AreKept_WhateverTheStateAndToken(self):
        with Cluster(1) as source:
            source.coordctl("put", "a", "b")
            backup = str(source.directory / "backup")
            source.coordctl("snapshot", "save", backup)
            cluster = ClusterAsEtcd(2, ["--initial-cluster-token=a"])
            for member in cluster.members:
                source.coordctl("snapshot", "restore", backup, "--data-dir", str(member.data), "--name", member.name,
                                "--initial-cluster", cluster.member_list.replace("http://", ""))
        cluster.members[0].flags.append(EXISTING)
        with cluster:
            for member in cluster.members:
                self.assertEqual(member.call("kv/range", key=KEY)["count"], "1")

    def test_Members_MoveOneByOne_WithTheListOfAllNewAddresses(self):
        with ClusterAsEtcd() as cluster:
            for member in cluster.members:
                member.peer_address = f"127.0.0.1:{free_port()}"
            for member in cluster.members:
                member.call("cluster/member/update", ID=id_of(member), peerURLs=[member.peer_url])
                member.stop()
                member.start("--initial-cluster", cluster.member_list)
                member.call("kv/put", key=KEY)

    def give_certificate(self, member, folder):
        member.flags += [f"--peer-cert-file={folder}/{member.name}.crt", f"--peer-key-file={folder}/{member.name}.key",
                         f"--peer-trusted-ca-file={folder}/ca.crt"]

    def test_Members_ChangeToTlsOneByOne_AndAllServeMeanwhile(self):
        cluster = ClusterAsEtcd()
        issue_certificates(cluster.directory / "pki")
        for member in cluster.members:
            self.give_certificate(member, cluster.directory / "pki")
        with cluster:
            for member in cluster.members:
                member.peer_scheme = "https"
                member.call("cluster/member/update", ID=id_of(member), peerURLs=[member.peer_url])
                member.stop()
                member.start()
                for each in cluster.members:
                    each.call("kv/put", key=KEY)
                self.assertIn("TLS is required for members", member.log())

    def test_MembersWithHttpUrls_NeedNoMatchingOrReadableCertificates(self):
        cluster = ClusterAsEtcd()
        for member in cluster.members:
            self.give_certificate(member, member.data.with_suffix(".pki"))
        for member in cluster.members[1:]:
            issue_certificates(member.data.with_suffix(".pki"))
        with cluster:
            self.assertEqual([each["peerURLs"] for each in member.call("cluster/member/list")["members"]],
                             [[each.peer_url] for each in cluster.members])

    def test_MembersWithDifferentTokens_FoundNothing_UntilThatIsCorrected(self):
        with closing(ClusterAsEtcd(2, ["--initial-cluster-token=our cluster"])) as cluster:
            first, second = cluster.members
            first.start()
            second.start(*second.flags, "--initial-cluster-token=another")
            eventually("it says why it waits", lambda: "--initial-cluster-token differs" in first.log())
            self.assertEqual(first.request("GET", "/health").status, 503)
            second.stop()
            cluster.start()

    def test_WaitersOfAMemberThatStops_LeaveTheQueue_UnlessTheyCallAgain(self):
        with ClusterAsEtcd() as cluster:
            staying, stopping = cluster.leader(), cluster.follower()

            def queue():
                found = staying.call("kv/range", key=b64("a/"), range_end=b64("a0")).get("kvs", [])
                return {int(each["lease"]): each["create_revision"] for each in found}

            def lock(member, lease):
                connection = self.enterContext(closing(member.connect()))
                connection.request("POST", "/v3/lock/lock", json.dumps({"name": KEY, "lease": lease}))
                eventually("it is queued", lambda: lease in queue())
                return connection
            for lease in 1, 2, 3:
                staying.call("lease/grant", ID=lease, TTL=600)
                last = lock(stopping, lease)
            before = queue()
            stopping.process.terminate()
            self.assertEqual(last.getresponse().status, 503)
            lock(staying, 3)
            stopping.stop()
            self.assertEqual(queue(), {1: before[1], 3: before[3]})

    def test_Snapshot_FilesKeysFromBeforeTheCompaction_UnderTheirOwnRevisions(self):
        with ClusterAsEtcd(1) as cluster:
            member, = cluster.members
            expected = []
            # More than the writer sorts in one round, in another order than that of the keys. Some are replaced.
            for batch in [*range(36), 50, 0, 35]:
                puts = [{"request_put": {"key": b64(f"{n} {-batch}".ljust(8000))}} for n in range(120)]
                expected += [int(member.call("kv/txn", success=puts)["header"]["revision"])] * len(puts)
                if batch == 50:
                    member.call("kv/compaction", revision=expected[-1])
            lines = member.request("POST", "/v3/maintenance/snapshot", {}).body.splitlines()
            database = b"".join(base64.b64decode(json.loads(line)["result"]["blob"]) for line in lines)
            self.assertTrue(list(filed_revisions(database)) == expected)


if __name__ == "__main__":
    unittest.main()
