"""The Python package reads each form of response that a proxy may send, and never reuses a doubtful connection."""

import asyncio
import json
import math
import unittest
from unittest import mock

from python_connect_test import coord

MEMBER = b"Coord-Cluster: 1\r\n"
OK = b"HTTP/1.1 200 OK\r\n" + MEMBER
BODY = b'{"A": "b"}'
SIZED = b"Content-Length: 10\r\n\r\n" + BODY
CHUNKED = OK + b"Transfer-Encoding: Chunked\r\n\r\n"
COMPLETE = [
    OK + SIZED,
    b"HTTP/1.1 200\ncoord-cluster:1\ncontent-LENGTH:\t10 \n\n" + BODY,
    OK + b"X-Content-Length: 1\r\nX: Connection: close\r\nContent-Length: 10\r\n" + SIZED,
    b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: </>\r\n\r\n" + OK + SIZED,
    CHUNKED + b"A\r\n" + BODY + b"\r\n0\r\n\r\n",
    CHUNKED + b'3;a=b\r\n{"A\r\n07\r\n": "b"}\r\n0\r\nTrailer: 1\r\n\r\n',
]
MALFORMED = [
    b"SSH-2.0-other\r\n",
    b"HTTP/1.1 2000 OK\r\n" + SIZED,
    OK + b"X: " + b"x" * 70_000,
    OK + b"Content-Length: 9\r\n" + SIZED,
    OK + b"Transfer-Encoding: gzip\r\n" + SIZED,
    *(OK + b"Content-Length: %s\r\n\r\n" % length + BODY for length in (b"", b"-1", b"1_0", b"9" * 5000)),
    *(CHUNKED + size + b"\r\n" + BODY + b"\r\n0\r\n\r\n" for size in (b"", b"-a", b"0xa", b"8")),
]


class Responses(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.network, self.transport = coord._network.Network(None, spread=False), mock.Mock()

    def connect(self):
        self.connection = coord._http.Connection("member:1", self.network)
        self.connection.connection_made(self.transport)

    async def exchange(self, *parts, body=None, headers={}, silence=5):
        """Each part arrives by itself. None ends the connection."""
        task = asyncio.create_task(self.connection.send(coord._http.Request("PUT", "kv", {}, body), headers, silence))
        for part in parts:
            await asyncio.sleep(0)
            if part is None:
                self.connection.connection_lost(None)
            else:
                self.connection.get_buffer(-1)[:len(part)] = part
                self.connection.buffer_updated(len(part))
        return (await task).json

    async def failure(self, *parts, **options):
        self.connect()
        with self.assertRaises(coord.Error, msg=parts) as raised:
            await self.exchange(*parts, **options)
        return raised.exception.code, raised.exception.outcome, self.connection.is_open()

    async def test_responses_that_are_split_anywhere_share_a_connection(self):
        self.connect()
        for response in COMPLETE:
            for at in range(len(response)):
                self.assertEqual(await self.exchange(response[:at], response[at:]), {"A": "b"})
                self.assertTrue(self.connection.is_open(), response)

    async def test_response_that_is_cut_anywhere_leaves_the_outcome_unknown(self):
        for response in COMPLETE:
            for at in range(len(response)):
                self.assertEqual(await self.failure(response[:at], None), ("connectionLost", "unknown", False))

    async def test_malformed_response_fails_without_a_wait(self):
        for response in MALFORMED:
            self.assertEqual(await self.failure(response), ("connectionLost", "unknown", False), response[:80])

    async def test_last_response_counts_and_ends_the_connection(self):
        for parts in ([OK + b"Connection: te\r\nConnection: Close\r\n" + SIZED], [OK + SIZED + OK], [OK + SIZED, OK],
                      [b"HTTP/1.0 200 OK\r\n" + MEMBER + SIZED], [OK + b"\r\n" + BODY[:4], BODY[4:], None]):
            self.connect()
            self.assertEqual(await self.exchange(*parts), {"A": "b"})
            self.assertFalse(self.connection.is_open(), parts)

    async def test_response_before_the_end_of_the_request_ends_the_connection(self):
        self.connect()
        self.assertEqual(await self.exchange(OK + SIZED, body=bytes(1_000_000)), {"A": "b"})
        self.assertFalse(self.connection.is_open())

    async def test_status_without_a_body_fails_without_a_wait(self):
        self.assertEqual(await self.failure(b"HTTP/1.1 204 No Content\r\n\r\n"), ("connectionLost", "unknown", True))

    async def test_page_without_the_clusters_id_is_no_result_and_no_verdict(self):
        verdict = json.dumps({"code": "leaseNotFound", "message": "", "outcome": "notApplied"}).encode()
        for status, body in (200, BODY), (404, verdict), (401, verdict), (400, b"bad TLS record"):
            self.connect()
            self.connection.cluster = "1"
            head = b"HTTP/1.1 %d \r\nCoord-Revision: 1\r\nContent-Length: %d\r\n\r\n" % (status, len(body))
            with self.assertRaises(coord.Error) as raised:
                await self.exchange(head + body)
            self.assertEqual((raised.exception.code, raised.exception.outcome), ("connectionLost", "unknown"), status)

    async def test_refusal_of_an_address_is_known_by_its_header(self):
        def denial(message):
            return json.dumps({"code": "permissionDenied", "message": message, "outcome": "notApplied"}).encode()
        for status, header, body, code, refusal in [
                (400, b"tls", b"other words", "tls", ""),
                (400, b"", b"other words", "connectionLost", ""),
                (403, b"host", denial("other words"), "permissionDenied", "host"),
                (403, b"", denial("ada may not lock the Host db is not mine"), "permissionDenied", "")]:
            head = b"HTTP/1.1 %d \r\nContent-Length: %d\r\n" % (status, len(body)) + MEMBER * (status == 403)
            self.connect()
            with self.assertRaises(coord.Error) as raised:
                await self.exchange(head + (header and b"Coord-Refusal: %s\r\n" % header) + b"\r\n" + body)
            self.assertEqual((raised.exception.code, raised.exception._refusal), (code, refusal), body)

    async def test_freed_connection_goes_to_a_renewal_at_any_endpoint_before_a_rival(self):
        pool, use = coord._pool.Pool(mock.Mock(endpoints=[], tls=None, stay=False), coord._gil.Lag()), coord._pool.Use
        other, pool.current = pool.endpoint("member:2"), pool.endpoint("member:1")
        self.enterContext(mock.patch("coord._pool.Endpoint._dial", return_value=None))
        self.connect()
        self.connection.cluster = "1"
        sent = pool.current.send(self.connection, coord._http.Request("GET", "kv", {}), {}, 60, use.CALL)
        _, rival, renewal = map(asyncio.create_task,
                                [sent, pool.current.take(60, use.RIVAL), other.take(60, use.RENEWAL)])
        await asyncio.sleep(0.01)
        self.connection.data_received(OK + SIZED)
        self.assertEqual((await renewal, rival.done()), (self.connection, False))

    async def test_silence_within_a_body_times_out(self):
        self.assertEqual(await self.failure(OK + SIZED[:-1], silence=0.01), ("deadlineExceeded", "unknown", False))

    async def test_header_that_would_break_the_request_is_not_sent(self):
        for token in "a\r\nOther: b", "a\0", "é":
            self.assertEqual(await self.failure(headers={"Authorization": token}),
                             ("invalidArgument", "notApplied", False))
        self.transport.write.assert_not_called()


class Lanes(unittest.IsolatedAsyncioTestCase):
    async def test_call_that_fails_in_the_queue_frees_no_place(self):
        cluster = coord._cluster.Cluster(mock.Mock(endpoints=[], tls=None, stay=False, timeout=5))
        lane = coord._cluster.Lane(1)
        await lane.enter(cluster.deadline())
        with self.assertRaisesRegex(coord.Error, "behind this client's earlier ones"):
            await cluster.call(coord._cluster.Call(mock.Mock(), deadline=0), lane)
        self.assertTrue(lane.locked())
        lane.release()
        with self.assertRaisesRegex(coord.Error, "no member responded"):
            await cluster.call(coord._cluster.Call(mock.Mock(), deadline=0), lane)
        self.assertFalse(lane.locked())

    async def test_call_that_cannot_be_in_time_fails_unsent_but_one_stall_fails_none(self):
        async def queue(seconds):
            await lane.enter(math.inf)
            asyncio.get_running_loop().call_soon(lane.release)
            await lane.enter(now() + seconds)
            lane.release()
        lane, now = coord._cluster.Lane(1), coord._tasks.now
        for seconds in 0.001, 100:
            lane.note_success(now() - seconds)
        await queue(50)
        lane.note_success(now() - 100)
        with self.assertRaisesRegex(coord.Error, "behind this client's earlier ones"):
            await queue(50)
        await queue(150)
        await lane.enter(now() + 50)  # a call that has not waited finds out whether they are still slow

    async def test_call_that_times_out_just_after_it_was_sent_stays_at_its_member(self):
        cluster = coord._cluster.Cluster(mock.Mock(endpoints=[], tls=None, stay=False, timeout=100))
        for seconds, leaves in (1, False), (100, True):
            call = coord._cluster.Call(mock.Mock(), deadline=coord._tasks.now() + seconds)
            attempt = coord._cluster.Attempt(call.patience, endpoint=mock.Mock(), sent_at=coord._tasks.now())
            with mock.patch.object(cluster, "leave") as leave:
                cluster._judge(call, attempt, coord.Error("deadlineExceeded", ""))
            self.assertEqual(leave.called, leaves)


if __name__ == "__main__":
    unittest.main()
