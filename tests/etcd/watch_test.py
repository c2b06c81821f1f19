"""The same requests on a watch stream get the same responses from Coord as from etcd."""

from __future__ import annotations

import queue
import unittest
from collections.abc import Callable, Iterator
from typing import Any

from harness import Cluster, skip
from reference import Etcd

try:
    import grpc
    from etcd3 import etcdrpc
except ImportError:
    skip("needs the package python3-etcd3")

PATIENCE_S = 30
# Fields that are newer than python3-etcd3's messages, in protobuf's encoding.
PROGRESS_REQUEST = b"\x1a\x00"
WATCH_ID_7 = b"\x38\x07"
WANTS_FRAGMENTS = b"\x40\x01"
IS_FRAGMENT = b"\x38\x01"


class Stream:
    """A watch stream on one server, and a transcript of the responses that were read."""

    def __init__(self, address: str) -> None:
        self.channel = grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)])
        self.kv = etcdrpc.KVStub(self.channel)
        self.transcript: list[str] = []
        self.requests: queue.Queue[bytes | None] = queue.Queue()
        watch = self.channel.stream_stream("/etcdserverpb.Watch/Watch",
                                           response_deserializer=etcdrpc.WatchResponse.FromString)
        self.responses: Iterator[Any] = watch(iter(self.requests.get, None), timeout=PATIENCE_S)

    def close(self) -> None:
        self.requests.put(None)
        self.channel.close()

    def create(self, key: bytes, more: bytes = b"", **fields: Any) -> None:
        create = etcdrpc.WatchCreateRequest(key=key, **fields)
        create.MergeFromString(more)
        self.requests.put(etcdrpc.WatchRequest(create_request=create).SerializeToString())

    def cancel(self, watch_id: int) -> None:
        self.requests.put(etcdrpc.WatchRequest(cancel_request={"watch_id": watch_id}).SerializeToString())

    def read(self, count: int = 1, *, events: int = 0) -> None:
        """Joins responses until they have so many `events`, because a slow member sends a history in pieces."""
        for _ in range(count):
            response = next(self.responses)
            while len(response.events) < events:
                response.MergeFrom(next(self.responses))
            for field in ("cluster_id", "member_id", "raft_term"):
                response.header.ClearField(field)
            self.transcript.append(str(response))

    def put(self, *keys: bytes, value: bytes = b"v") -> int:
        """In one revision, which it returns."""
        puts = [{"request_put": {"key": key, "value": value}} for key in keys]
        return int(self.kv.Txn(etcdrpc.TxnRequest(success=puts), timeout=PATIENCE_S).header.revision)

    def delete(self, key: bytes, end: bytes = b"") -> None:
        self.kv.DeleteRange(etcdrpc.DeleteRangeRequest(key=key, range_end=end), timeout=PATIENCE_S)


def live_events(s: Stream) -> None:
    s.create(b"live/", range_end=b"live0", prev_kv=True)
    s.read()
    for keys in ([b"live/b", b"live0", b"live/a"], [b"live/b"]):
        s.put(*keys)
        s.read()
    s.delete(b"live/", b"live0")
    s.read()


def history_and_filters(s: Stream) -> None:
    first = s.put(b"old")
    s.delete(b"old")
    s.put(b"old")
    s.put(b"other")
    for filters, events in ([], 3), (["NOPUT"], 1), (["NODELETE"], 2):
        s.create(b"old", start_revision=first, filters=filters)
        s.read()
        s.read(events=events)
    s.create(b"", range_end=b"\0", start_revision=first, prev_kv=True)
    s.read()
    s.read(events=4)


def ids_and_refusals(s: Stream) -> None:
    s.create(b"a")
    s.create(b"a", WATCH_ID_7)
    s.create(b"a", WATCH_ID_7)
    s.create(b"b", range_end=b"a")
    s.cancel(99)
    s.cancel(7)
    s.create(b"a", WATCH_ID_7)
    s.create(b"a")
    s.read(7)


def future_start(s: Stream) -> None:
    s.create(b"future", start_revision=s.put(b"future") + 3)
    s.read()
    for _ in range(3):
        s.put(b"future")
    s.read()


def compacted_start(s: Stream) -> None:
    first, second = s.put(b"gone"), s.put(b"gone")
    s.kv.Compact(etcdrpc.CompactionRequest(revision=second), timeout=PATIENCE_S)
    for start in (first, second):
        s.create(b"gone", start_revision=start, prev_kv=True)
        s.read(2)


def progress(s: Stream) -> None:
    s.create(b"idle")
    s.read()
    s.put(b"other")
    s.requests.put(PROGRESS_REQUEST)
    s.read()


def half_close(s: Stream) -> None:
    s.create(b"half")
    s.requests.put(None)
    s.read()
    s.put(b"half")
    s.read()


def large_revision(s: Stream) -> None:
    """Where fragments are cut is the server's choice, so only their sum is recorded."""
    for number in range(6):
        s.put(b"large/%d" % number, value=bytes(500_000))
    s.create(b"large/", range_end=b"large0", prev_kv=True)
    s.create(b"large/", WANTS_FRAGMENTS, range_end=b"large0", prev_kv=True)
    s.read(2)
    s.delete(b"large/", b"large0")
    for _ in range(2):
        parts = [next(s.responses)]
        while parts[-1].SerializeToString().endswith(IS_FRAGMENT):
            parts.append(next(s.responses))
        events = [(event.kv.key, len(event.prev_kv.value)) for part in parts for event in part.events]
        s.transcript.append(f"{[part.watch_id for part in parts[:2]]} {events}")
    s.transcript.sort()


SCENARIOS = [live_events, history_and_filters, ids_and_refusals, future_start, compacted_start, progress, half_close,
             large_revision]


def transcript_of(scenario: Callable[[Stream], None], address: str) -> list[str]:
    stream = Stream(address)
    try:
        scenario(stream)
        return stream.transcript
    finally:
        stream.close()


class Watch(unittest.TestCase):
    maxDiff = None

    def test_responses_equal_those_of_etcd(self) -> None:
        with Etcd() as etcd, Cluster(1) as coord:
            for scenario in SCENARIOS:
                with self.subTest(scenario.__name__):
                    expected = transcript_of(scenario, etcd.members[0].address)
                    self.assertEqual(transcript_of(scenario, coord.members[0].address), expected)


if __name__ == "__main__":
    unittest.main()
