"""What etcd's clients and monitoring see of Coord's quotas."""

import base64
import re
import unittest

from harness import STEADY, Cluster, eventually

QUOTA = 1_000_000


def put(member, key, size):
    body = {"key": base64.b64encode(key).decode(), "value": base64.b64encode(bytes(size - len(key))).decode()}
    return member.served("POST", "/v3/kv/put", body).json().get("message")


def sizes(member):
    """The size, the part in use and the quota: by the metrics, and by Status."""
    status = member.served("POST", "/v3/maintenance/status", {}).json()
    metrics = dict(re.findall(r"(?m)^etcd_(\w+) (\S+)$", member.request("GET", "/metrics").body.decode()))
    names = "mvcc_db_total_size_in_bytes", "mvcc_db_total_size_in_use_in_bytes", "server_quota_backend_bytes"
    return [[float(metrics[name]) for name in names],
            [int(status[name]) for name in ("dbSize", "dbSizeInUse", "dbSizeQuota")]]


class Quota(unittest.TestCase):
    def start(self, size, quotas):
        return self.enterContext(Cluster(size, [*STEADY, "--etcd-metrics", "true", "--max-prefix-bytes", quotas]))

    def test_QuotaOnAllKeys_IsTheDatabases_AtEveryMember(self):
        cluster = self.start(2, f"={QUOTA}")
        self.assertIsNone(put(cluster.follower(), b"a", 960_000))
        for member in cluster.members:
            self.assertEqual(put(member, b"b", 50_000), "etcdserver: mvcc: database space exceeded")
            eventually("it is nearly full", lambda: sizes(member) == [[960_000, 960_000, QUOTA]] * 2)
        cluster.coordctl("del", "a")
        self.assertIsNone(put(member, b"b", 50_000))
        eventually("it has room", lambda: sizes(member) == [[50_000, 50_000, QUOTA]] * 2)

    def test_QuotaOnAPrefix_OrBeyondTheDisk_IsNot(self):
        huge = 2**60
        member, = self.start(1, f"a/=1000,={huge}").members
        self.assertIn('database space exceeded: "a/" holds', put(member, b"a/1", 2000))
        for _, _, quota in sizes(member):
            self.assertTrue(QUOTA < quota < huge, quota)


if __name__ == "__main__":
    unittest.main()
