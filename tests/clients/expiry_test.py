"""Keys with a TTL, and writes that keep a lease, through coordctl (and so libcoord), Python and HTTP."""

import dataclasses
import json
import os
import shutil
import statistics
import subprocess
import time
import unittest

from harness import BIN, ENVIRONMENT, STEADY, Cluster, eventually, slow, timing
from python_test import coord

HOUR = 3600
COUNTERS = int(100_000 * float(os.environ.get("COORD_LARGE_SCALE", "1")))


class Expiry(unittest.TestCase):
    def start(self, size=1):
        self.cluster = self.enterContext(Cluster(size, [*STEADY, "--max-prefix-keys", "full/=1"]))
        self.connect()

    def connect(self):
        self.client = self.enterContext(coord.Client(self.cluster.endpoints, timeout=30))

    def ctl(self, line, code=0, stdin=""):
        done = self.cluster.coordctl(*line.split(), stdin=stdin, check=False)
        self.assertEqual(done.returncode, code, f"{line}: {done.stderr}")
        return done.stdout + done.stderr

    def expect(self, key, value, hours):
        item = self.client.get(key)
        self.assertEqual((item.text, item.remaining and round(item.remaining / HOUR)), (value, hours))

    def test_coordctl_sets_keeps_and_removes_a_ttl(self):
        self.start()
        for line, value, hours in [("increment n --ttl 1h", "1", 1), ("increment n --by -3 --ttl 9h", "-2", 1),
                                   ("increment n --keep-lease", "-1", 1), ("put n 4 --keep-lease", "4", 1),
                                   ("cas n --expect 4 --set 5 --keep-lease", "5", 1), ("increment n", "6", 1),
                                   ("put n 6", "6", None), ("increment n --ttl 1h", "7", None),
                                   ("cas n --expect 7 --set 8 --ttl 2h", "8", 2)]:
            self.ctl(line)
            self.expect("n", value, hours)
        self.assertIn("previous\t8", self.ctl("put n 9 --ttl 3h --prev"))
        self.assertIn("9", self.ctl("cas n --expect-absent --set 0 --ttl 1h", code=4))
        self.ctl("cas new --expect-rev 0 --set 0 --ttl 1h")
        self.ctl("mv n moved")
        self.expect("moved", "9", 3)
        self.ctl("txn", stdin="then\nput ttl 1 ttl 4h\nincrement ttl 2 ttl 1h\nincrement ttl keep-lease\n"
                              "put plain keep-lease")
        self.expect("ttl", "4", 4)
        self.expect("plain", "keep-lease", None)
        self.assertIn("left out 1 key with a lease or TTL", self.ctl("export ttl"))
        self.assertIn("will not expire", self.ctl("import - --leased", stdin=self.ctl("get ttl -o json")))
        for line in "put gone 1", "increment gone":
            self.ctl(line + " --keep-lease", code=3)
        for flags in "--ttl 0s", "--ttl 5", "--ttl 1h --keep-lease", "--ttl 1h --lease 7":
            self.ctl("put plain 1 " + flags, code=2)
        self.assertIn("--by", self.ctl("increment n 5", code=2))
        self.assertIn("at most", self.ctl("put plain 1 --ttl 367d", code=1))

    def test_python_and_http_set_and_keep_a_ttl_or_lease(self):
        self.start()
        client = self.client
        lease = client.lease_grant(HOUR)
        for options, hours in ({"lease": lease}, None), ({"ttl": HOUR}, 1):
            client.put("n", "0", **options)
            client.put("n", "1", keep_lease=True)
            self.assertTrue(client.cas("n", "1", "2", keep_lease=True))
            client.increment("n", keep_lease=True)
            client.txn(then=[coord.txn.nested(then=[coord.txn.increment("n", ttl=9 * HOUR, keep_lease=True)])])
            self.expect("n", "4", hours)
            self.assertEqual(client.get("n").lease, options.get("lease", 0))
        self.assertIn("Coord-Remaining-Ms", self.cluster.members[0].served("GET", "/v1/kv/n").headers)
        item = client.get("n")
        self.assertGreater(dataclasses.asdict(item)["remaining"], 0)
        self.assertEqual(dataclasses.replace(item, value=b"").remaining, item.remaining)
        self.assertEqual({dataclasses.replace(item, remaining=None)}, {item})
        with client.view("n") as view:
            self.assertIsNone(view.snapshot["n"].remaining)
        client.increment("full/a", ttl=HOUR)
        for key, options, code in [("n", {"ttl": 0}, "zeroTtl"), ("n", {"ttl": 1, "lease": lease}, "invalidArgument"),
                                   ("n", {"keep_lease": True, "lease": lease}, "invalidArgument"),
                                   ("gone", {"keep_lease": True}, "keyNotFound"),
                                   ("_coord/n", {"ttl": 1}, "reservedKey"), ("full/b", {"ttl": 1}, "quotaExceeded")]:
            with self.subTest(code), self.assertRaises(coord.Error) as caught:
                client.put(key, "1", **options)
            self.assertEqual(caught.exception.code, code)
        with client.watch("short", previous=True) as watch:
            client.put("short", "1", ttl=0.05)
            self.assertEqual([next(watch).deleted for _ in range(2)], [False, True])

    @slow
    def test_a_key_expires_after_a_failover_and_a_restart_but_not_early(self):
        self.start(3)
        began = time.monotonic()
        self.assertEqual(self.cluster.follower().served("PUT", "/v1/kv/short?ttl=8s", "1").status, 200)
        self.cluster.leader().kill()
        self.client.increment("long", ttl=HOUR)
        for member in self.cluster.members:
            member.stop()
        self.cluster.start()
        eventually("the key expires", lambda: self.client.get("short") is None)
        self.assertGreater(time.monotonic() - began, 8)
        self.expect("long", "1", 1)

    @slow
    def test_a_key_expires_after_a_backup_a_replay_or_a_recovery(self):
        self.start()
        member, folder = self.cluster.members[0], self.cluster.directory

        def replays(text):
            (folder / "replayed").unlink(missing_ok=True)
            self.cluster.coordctl("snapshot", "replay", f"{folder}/archive", f"{folder}/replayed", check=False)
            return text in self.cluster.coordctl("export", "", "--from", f"{folder}/replayed", check=False).stderr

        with subprocess.Popen([BIN / "coordctl", "--endpoints", member.address, "snapshot", "follow",
                               folder / "archive"], env=ENVIRONMENT) as follow:
            try:
                eventually("the archive begins", lambda: replays("exported 0"))
                self.client.increment("long", ttl=HOUR)
                self.client.increment("short", ttl=8)
                self.ctl(f"snapshot save {folder}/saved")
                eventually("the archive has the keys", lambda: replays("left out 2 keys"))
            finally:
                follow.terminate()
        self.client.close()
        member.kill()
        self.ctl(f"snapshot recover {folder}/recovered --data-dir {member.data} --yes")
        for backup in "saved", "replayed", "recovered":
            shutil.rmtree(member.data)
            self.ctl(f"snapshot restore {folder}/{backup} --data-dir {member.data} --name {member.name} "
                     f"--initial-cluster {self.cluster.member_list}")
            self.cluster.start()
            self.connect()
            self.expect("long", "1", 1)
            eventually("the key expires", lambda: self.client.get("short") is None)
            self.client.close()
            member.kill()

    @timing
    def test_counters_that_expire_at_once_delay_no_lease_and_leave_nothing(self):
        self.start(3)
        client = self.client
        due = time.monotonic() + 20 + COUNTERS / 10_000
        for first in range(0, COUNTERS, 125):
            ttl = due - time.monotonic()
            self.assertGreater(ttl, 1, "the machine is too slow to write the counters in time")
            client.txn(then=[coord.txn.increment(f"n/{first + i}", ttl=ttl) for i in range(125)])
        self.assertEqual(client.count("n/"), COUNTERS)
        self.assertLess(len(self.ctl("lease list").splitlines()), 5)
        leader = self.cluster.leader()
        memory = leader.process_figure("RssAnon")
        time.sleep(max(due - time.monotonic() - 0.5, 0))  # until just before the counters are due
        client.put("last", "", ttl=1)
        lives = []
        with client.lock("held", ttl=2) as lock:
            while client.get("last"):
                began = time.monotonic()
                lease = f"/v1/leases/{client.lease_grant(0.3)}"
                eventually("the lease expires", lambda: leader.served("GET", lease).status == 404)
                lives.append(time.monotonic() - began)
                self.assertLess(began - due, 10 + COUNTERS / 10_000)
            self.assertTrue(lock.held)
        print(f"{COUNTERS} counters: {memory // 1024} MiB in the leader, gone after {time.monotonic() - due:.1f} s; "
              f"a lease of 0.3 s lasted up to {max(lives):.2f} s")
        self.assertLess(max(lives), 0.8)
        eventually("no counter is left", lambda: client.count("n/") == 0)

    @timing
    def test_increments_with_a_ttl_are_nearly_as_fast_as_plain_ones(self):
        def rate(load, keys):
            with Cluster(3) as cluster:
                result = json.loads(subprocess.check_output(
                    [BIN / "coord-bench", load, "--endpoints", cluster.endpoints, "--keys", str(keys), "--clients", "1",
                     "--outstanding", "500", "--duration", "2s", "--warmup", "500ms", "--json"], env=ENVIRONMENT))
            self.assertEqual(result["fails"], 0)
            return result["ops_s"]

        for keys in 1000, 10**12:  # the counters exist, or each increment creates one
            ratio = statistics.median(rate("increment-ttl", keys) / rate("increment", keys) for _ in range(7))
            print(f"{keys} keys: {ratio:.2f} of the plain rate")
            self.assertGreaterEqual(ratio, 0.7)


if __name__ == "__main__":
    unittest.main()
