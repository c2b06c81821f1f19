#!/usr/bin/python3
"""Debian's python3-etcd3 works against three members: every public call is used and checked."""

import hashlib
import io
import queue
import sys
import threading
import time
import unittest

import harness
from harness import STEADY, Cluster, eventually, free_port

try:
    import etcd3
    import grpc
    from etcd3.events import DeleteEvent, PutEvent
    from etcd3.exceptions import PreconditionFailedError, RevisionCompactedError, WatchTimedOut
except ImportError:
    harness.skip("needs the package python3-etcd3")

PATIENCE = 30  # seconds
CLASSES = [etcd3.Etcd3Client, etcd3.Lease, etcd3.Lock, etcd3.Member, etcd3.Transactions]
used = set()


def record_uses(cls):
    """Notes the attributes that this file asks for. The library's calls of its own methods do not count."""
    def get_attribute(self, name):
        if sys._getframe(1).f_globals is globals():
            used.add(f"{cls.__name__}.{name}")
        return object.__getattribute__(self, name)
    cls.__getattribute__ = get_attribute


def public_calls():
    calls = {f"{cls.__name__}.{name}" for cls in CLASSES for name, value in vars(cls).items()
             if not name.startswith("_") and (callable(value) or isinstance(value, property))}
    return calls | {f"Transactions.{name}" for name in vars(etcd3.Transactions())}


def report_thread_failure(failure):
    """The library's watch thread ends with an exception when its client is closed."""
    if "Channel closed" not in str(failure.exc_value):
        threading.__excepthook__(failure)


def connect(member):
    return etcd3.client("127.0.0.1", member.port, timeout=PATIENCE, grpc_options=[("grpc.enable_http_proxy", 0)])


def values(results):
    return [value for value, _ in results]


def changes(events):
    return [(type(event), event.key, event.value) for event in events]


class PythonClient(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(3, STEADY))
        cls.cluster.await_discoverable()

    def setUp(self):
        self.etcd = connect(self.cluster.follower())
        self.addCleanup(self.etcd.close)

    def put(self, key, value):
        return self.etcd.put(key, value).header.revision

    def test_single_keys(self):
        etcd = self.etcd
        self.assertEqual(etcd.get("key"), (None, None))
        created = self.put("key", b"\0\xff")
        self.assertEqual(etcd.put("key", "two", prev_kv=True).prev_kv.value, b"\0\xff")
        value, about = etcd.get("key")
        self.assertEqual((value, about.create_revision, about.mod_revision, about.version),
                         (b"two", created, created + 1, 2))
        self.assertEqual(etcd.get_response("key", serializable=True).count, 1)
        self.assertEqual([etcd.replace("key", "one", "x"), etcd.replace("key", "two", "three")], [False, True])
        self.assertFalse(etcd.put_if_not_exists("key", "x"))
        self.assertEqual(etcd.delete("key", prev_kv=True, return_response=True).prev_kvs[0].value, b"three")
        self.assertFalse(etcd.delete("key"))
        self.assertTrue(etcd.put_if_not_exists("key", "again"))
        self.assertEqual(etcd.get("key")[1].version, 1)

    def test_ranges(self):
        etcd = self.etcd
        for key, value in [("range/b", "1"), ("range/c", "3"), ("range/a", "2"), ("range0", "outside")]:
            self.put(key, value)
        self.assertEqual(values(etcd.get_prefix("range/")), [b"2", b"1", b"3"])
        self.assertEqual(values(etcd.get_prefix("range/", sort_order="descend", sort_target="value")),
                         [b"3", b"2", b"1"])
        self.assertEqual([(kv.key, kv.value) for kv in etcd.get_prefix_response("range/a", keys_only=True).kvs],
                         [(b"range/a", b"")])
        self.assertEqual(values(etcd.get_range("range/a", "range/c", sort_order="ascend", sort_target="create")),
                         [b"1", b"2"])
        self.assertEqual(etcd.get_range_response("range/b", "range1").count, 3)
        keys = [about.key for _, about in etcd.get_all()]
        self.assertEqual(keys, sorted(keys))
        self.assertEqual(etcd.get_all_response(sort_order="descend", sort_target="mod").kvs[0].key, b"range0")
        self.assertEqual(etcd.delete_prefix("range/").deleted, 3)
        self.assertEqual(etcd.get_all_response().count, len(keys) - 3)

    def test_transactions(self):
        etcd, on = self.etcd, self.etcd.transactions
        revision = self.put("txn/a", "1")
        succeeded, (put, got, nested) = etcd.transaction(
            compare=[on.value("txn/a") == "1", on.version("txn/a") > 0, on.create("txn/b") == 0,
                     on.mod("txn/", "txn0") < revision + 1],
            success=[on.put("txn/b", "2"), on.get("txn/", "txn0"),
                     on.txn([on.version("txn/b") == 0], [on.delete("txn/a", prev_kv=True)], [])],
            failure=[])
        self.assertTrue(succeeded)
        self.assertEqual(put.response_put.header.revision, revision + 1)
        self.assertEqual(values(got), [b"1", b"2"])
        self.assertEqual(nested.response_txn.responses[0].response_delete_range.prev_kvs[0].value, b"1")
        succeeded, (got,) = etcd.transaction([on.value("txn/a") != "1"], [], [on.get("txn/b")])
        self.assertEqual((succeeded, values(got)), (False, [b"2"]))

    def test_watch_iterators(self):
        etcd = self.etcd
        watches = [etcd.watch("watch/a", prev_kv=True), etcd.watch_prefix("watch/"),
                   etcd.watch_response("watch/b"), etcd.watch_prefix_response("watch/")]
        key, prefix, key_responses, prefix_responses = [iterator for iterator, _ in watches]
        self.put("watch/a", "1")
        self.assertEqual(changes(next(prefix_responses).events), [(PutEvent, b"watch/a", b"1")])
        revision = self.put("watch/b", "2")
        self.assertEqual(next(key_responses).header.revision, revision)
        etcd.delete("watch/a")
        self.assertEqual([next(key).value, next(key).prev_value], [b"1", b"1"])
        self.assertEqual(changes(next(prefix) for _ in range(3)),
                         [(PutEvent, b"watch/a", b"1"), (PutEvent, b"watch/b", b"2"), (DeleteEvent, b"watch/a", b"")])
        for iterator, cancel in watches:
            cancel()
            self.assertEqual(list(iterator), [])

    def test_watch_callbacks(self):
        etcd, of_key, of_prefix = self.etcd, queue.Queue(), queue.Queue()
        watch = etcd.add_watch_callback("callback/a", of_key.put)
        etcd.add_watch_prefix_callback("callback/", of_prefix.put)
        self.put("callback/a", "1")
        for responses in (of_key, of_prefix):
            self.assertEqual(changes(responses.get(timeout=PATIENCE).events), [(PutEvent, b"callback/a", b"1")])
        etcd.cancel_watch(watch)
        self.put("callback/a", "2")
        self.assertEqual(of_prefix.get(timeout=PATIENCE).events[0].value, b"2")
        self.assertTrue(of_key.empty())

    def test_watches_of_the_past_until_compaction(self):
        etcd = self.etcd
        first, second = self.put("once/a", "1"), self.put("once/b", "2")
        self.assertEqual(etcd.watch_once("once/a", PATIENCE, start_revision=first).value, b"1")
        self.assertEqual(etcd.watch_prefix_once("once/", PATIENCE, start_revision=second).key, b"once/b")
        self.assertEqual(etcd.watch_once_response("once/b", PATIENCE, start_revision=first).events[0].value, b"2")
        self.assertEqual(changes(etcd.watch_prefix_once_response("once/", PATIENCE, start_revision=first).events),
                         [(PutEvent, b"once/a", b"1"), (PutEvent, b"once/b", b"2")])
        self.assertRaises(WatchTimedOut, etcd.watch_once, "once/a", 0.05)
        etcd.compact(second, physical=True)
        with self.assertRaises(RevisionCompactedError) as raised:
            next(etcd.watch("once/a", start_revision=first)[0])
        self.assertEqual(raised.exception.compacted_revision, second)

    def refresh(self, holder, ttl):
        """Returns the lease's id. The answer lacks the time that it took, which is 0 unless the machine stalls."""
        began = time.monotonic()
        (answer,) = holder.refresh()
        took = time.monotonic() - began
        self.assertIn(answer.TTL, range(int(ttl - took) if took > 0.5 else ttl, ttl + 1))
        return answer.ID

    def test_leases(self):
        etcd = self.etcd
        lease = etcd.lease(600, lease_id=-5)
        self.assertEqual((lease.id, lease.ttl, lease.granted_ttl), (-5, 600, 600))
        self.assertIn(lease.remaining_ttl, range(500, 600))
        self.assertRaises(PreconditionFailedError, etcd.lease, 600, lease_id=-5)
        etcd.put("leased", "v", lease=lease)
        self.assertEqual((list(lease.keys), etcd.get("leased")[1].lease_id), ([b"leased"], -5))
        self.assertEqual(self.refresh(lease, 600), -5)
        lease.revoke()
        self.assertEqual(etcd.get("leased"), (None, None))
        self.assertEqual(etcd.get_lease_info(-5).TTL, -1)
        self.assertEqual([answer.TTL for answer in etcd.refresh_lease(-5)], [0])
        other = etcd.lease(600)
        etcd.revoke_lease(other.id)
        with self.assertRaises(grpc.RpcError) as raised:
            etcd.revoke_lease(other.id)
        self.assertEqual(raised.exception.details(), "etcdserver: requested lease not found")

    def test_locks(self):
        first, second = self.etcd.lock("lock", ttl=600), self.etcd.lock("lock")
        self.assertTrue(first.acquire())
        # Without waiting: the library's wait does not work with Debian's version of tenacity.
        self.assertFalse(second.acquire(timeout=0))
        self.assertEqual([first.is_acquired(), second.is_acquired(), second.release()], [True, False, False])
        self.refresh(first, 600)
        self.assertTrue(first.release())
        with second:
            self.assertEqual([first.is_acquired(), second.is_acquired()], [False, True])
        self.assertFalse(second.is_acquired())

    def test_status_and_hash(self):
        status = self.etcd.status()
        self.assertRegex(status.version, r"^3\.\d+\.\d+$")
        self.assertIn(status.leader.name, ["n1", "n2", "n3"])
        self.assertGreater(min(status.db_size, status.raft_index, status.raft_term), 0)
        before = self.etcd.hash()
        self.put("hashed", "v")
        after = self.etcd.hash()
        self.assertNotEqual(after, before)
        self.etcd.defragment()
        for member in self.cluster.members:
            with connect(member) as other:
                self.assertEqual(other.hash(), after)

    def test_alarms(self):
        def shown(alarms):
            return [(alarm.member_id, alarm.alarm_type) for alarm in alarms]
        etcd, member = self.etcd, next(self.etcd.members)
        raised = [(member.id, etcd3.etcdrpc.NOSPACE)]
        self.assertEqual(shown(etcd.create_alarm(member.id)), raised)
        try:
            self.assertEqual(shown(etcd.list_alarms()), raised)
            self.assertEqual(shown(member.active_alarms), raised)
            with self.assertRaises(grpc.RpcError) as refused:
                self.put("alarm", "v")
            self.assertEqual(refused.exception.details(), "etcdserver: mvcc: database space exceeded")
        finally:
            self.assertEqual(shown(etcd.disarm_alarm(member.id)), raised)
        self.assertEqual(shown(etcd.list_alarms()), [])
        self.put("alarm", "v")

    def test_snapshot(self):
        self.put("snapshot", "is in the file")
        file = io.BytesIO()
        self.etcd.snapshot(file)
        database, digest = file.getvalue()[:-32], file.getvalue()[-32:]
        self.assertIn(b"is in the file", database)
        self.assertEqual(hashlib.sha256(database).digest(), digest)

    def test_members(self):
        def listed():
            return {member.name: (list(member.peer_urls), list(member.client_urls)) for member in self.etcd.members}

        def add(name):
            joining = harness.Member(name, self.cluster.directory)
            joining.flags = [*STEADY, "--join", self.cluster.members[0].address]
            urls = [f"http://{joining.peer_address}"]
            joining.start()
            self.addCleanup(joining.kill)
            eventually(f"{name} listens", lambda: "waits to be added" in joining.log())
            added = self.etcd.add_member(urls)
            eventually(f"{name} is listed", lambda: listed().get(name) == (urls, [joining.url]))
            with connect(joining) as etcd:
                self.assertEqual(etcd.get("members")[0], b"v")
            return added

        original = {m.name: ([f"http://{m.peer_address}"], [m.url]) for m in self.cluster.members}
        self.assertEqual(listed(), original)
        self.put("members", "v")
        added = add("n4")
        moved = [f"http://127.0.0.1:{free_port()}"]
        self.etcd.update_member(added.id, moved)
        self.assertEqual(listed()["n4"][0], moved)
        moved = [f"http://127.0.0.1:{free_port()}"]
        added.update(moved)
        self.assertEqual(listed()["n4"][0], moved)
        added.remove()
        self.assertEqual(listed(), original)
        self.etcd.remove_member(add("n5").id)
        self.assertEqual(listed(), original)


if __name__ == "__main__":
    threading.excepthook = report_thread_failure
    for recorded in CLASSES:
        record_uses(recorded)
    if not unittest.main(exit=False).result.wasSuccessful():
        sys.exit(1)
    unused = public_calls() - used
    if unused and len(sys.argv) == 1:
        sys.exit(f"these calls of the library were not used: {', '.join(sorted(unused))}")
