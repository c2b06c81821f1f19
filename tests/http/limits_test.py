"""Clients that send too much, too little or too slowly are refused, and disturb nobody."""

import math
import resource
import select
import socket
import time
import unittest

from harness import STEADY, Cluster, eventually, timing

MIB = 1 << 20


class Limits(unittest.TestCase):
    def start(self, *flags):
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        self.cluster = self.enterContext(Cluster(1, [*STEADY, *flags]))
        self.member = self.cluster.members[0]
        self.member.request("PUT", "/v1/kv/large", b"v" * MIB)
        self.memory_before = self.memory()

    def memory(self):
        return self.member.process_figure("RssAnon") << 10

    def open(self, data=b"", receive_buffer=None):
        connection = self.enterContext(socket.socket())
        if receive_buffer:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
        connection.settimeout(30)
        connection.connect(("127.0.0.1", self.member.port))
        connection.sendall(data)
        return connection

    def others_are_undisturbed(self, memory_max):
        latencies = []
        for _ in range(50):
            started = time.monotonic()
            self.assertEqual(self.member.request("PUT", "/v1/kv/other", "x").status, 200)
            latencies.append(time.monotonic() - started)
        self.cluster.coordctl("put", "other", "y")
        grown = self.memory() - self.memory_before
        print(f"{self.id()}: median {sorted(latencies)[25] * 1000:.1f} ms, slowest {max(latencies) * 1000:.0f} ms, "
              f"{grown / MIB:.0f} MiB more")
        self.assertLess(sorted(latencies)[25], 0.2)
        self.assertLess(grown, memory_max)

    @timing
    def test_refusals_come_at_once(self):
        self.test_oversized_and_malformed_requests_are_refused(seconds_max=3)

    def test_oversized_and_malformed_requests_are_refused(self, seconds_max=math.inf):
        self.start()
        put = b"PUT /v1/kv/k HTTP/1.1\r\nHost: localhost\r\n"
        for request, status in [
                (put + b"Content-Length: 1048577\r\n\r\n", b"413"),
                (put + b"Content-Length: 99999999999999\r\nExpect: 100-continue\r\n\r\n", b"413"),
                (put + b"Transfer-Encoding: chunked\r\n\r\n100001\r\n" + b"v" * (MIB + 1) + b"\r\n", b"413"),
                (put + b"Content-Length: -1\r\n\r\n", b"400"),
                (put + b"Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", b"400"),
                (put + b"Transfer-Encoding: chunked\r\n\r\nzz\r\n", b"400"),
                (put + b"X: " + b"h" * 200_000, b"4"),
                (b"hello there\r\n\r\n", b""),
                (b"POST /v1/txn HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100000\r\n\r\n" + b"[" * 100_000,
                 b"400")]:
            with self.subTest(request[40:100]):
                started = time.monotonic()
                answer = self.open(request).recv(4096)
                self.assertLess(time.monotonic() - started, seconds_max)
                self.assertTrue(answer.startswith(b"HTTP/1.1 " + status), answer)
                self.assertIn(b"application/problem+json", answer)
        self.assertEqual(self.member.request("GET", "/v1/kv/k").status, 404)

    def test_half_a_body_is_not_stored(self):
        self.start()
        connection = self.open(b"PUT /v1/kv/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\nhalf")
        connection.shutdown(socket.SHUT_WR)
        while connection.recv(4096):
            pass
        self.assertEqual(self.member.request("GET", "/v1/kv/k").status, 404)

    @timing
    def test_thousands_of_idle_and_half_open_connections_time_out(self):
        self.start()
        count = min(1000, resource.getrlimit(resource.RLIMIT_NOFILE)[1] // 8)
        whole = b"GET /v1/kv/none HTTP/1.1\r\nHost: localhost\r\n\r\n"
        announced = b"PUT /v1/kv/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000\r\n\r\nv"
        idle = [self.open(whole) for _ in range(count)]
        stalled = [self.open(data) for data in (b"", whole[:20], announced) for _ in range(count)]
        self.assertTrue(all(connection.recv(4096).startswith(b"HTTP/1.1 404") for connection in idle))
        self.others_are_undisturbed(memory_max=160 * MIB)
        for connection in stalled:
            while connection.recv(4096):
                pass

    @timing
    def test_slow_senders_and_readers_use_bounded_memory(self):
        self.start("--client-memory", "128MiB")
        header = b"PUT /v1/kv/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1048576\r\n\r\n"
        for _ in range(500):
            sender = self.open(header)
            sender.settimeout(0.05)
            try:
                sender.sendall(b"v" * (MIB - 1))
            except OSError:
                pass
        get = b"GET /v1/kv/large HTTP/1.1\r\nHost: localhost\r\n\r\n"
        readers = [self.open(get * 50, receive_buffer=4096) for _ in range(200)]
        watch = b"GET /v1/kv/large HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n"
        readers += [self.open(watch, receive_buffer=4096) for _ in range(20)]
        for _ in range(10):  # a large write may take seconds while the member fills the readers' sockets
            self.cluster.coordctl("--timeout", "60s", "put", "large", "-", stdin="w" * MIB)
        self.others_are_undisturbed(memory_max=400 * MIB)

    def test_repeated_campaign_holds_no_memory_while_it_waits(self):
        self.start()
        for _ in range(2):
            session = self.member.request("POST", "/v1/sessions?ttl=10m").json()["id"]
            target = f"/v1/elections/e?session={session}&keep_place"
            self.member.request("POST", target)
        body = b'{"wait": "10m", "value": "%s"}' % (b"v" * 60_000)
        waiting = self.open(b"POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s"
                            % (target.encode(), len(body), body))
        self.assertEqual(select.select([waiting], [], [], 0.5)[0], [])
        eventually("its body is freed",
                   lambda: b"\ncoord_client_memory_bytes 0\n" in self.member.request("GET", "/metrics").body)

    @timing
    def test_quotas_say_what_was_exceeded_and_when_to_retry(self):
        self.start("--max-client-rate", "20", "--max-client-watches", "2", "--max-client-connections", "4")

        def refused(response, setting):
            self.assertEqual(response.status, 429, response.body)
            self.assertIn(setting, response.json()["message"])
            self.assertGreaterEqual(int(response.headers["Retry-After"]), 1)
        session = self.member.request("POST", "/v1/sessions?ttl=10m").json()["id"]
        watch = b"GET /v1/kv/k HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n"
        held = [self.open(watch) for _ in range(2)]
        self.assertTrue(all(b" 200 " in connection.recv(4096) for connection in held))
        refused(self.member.request("GET", "/v1/kv/k?wait=1s"), "max-client-watches")
        for _ in range(2):
            held.append(self.open(b"GET /v1/status HTTP/1.1\r\nHost: localhost\r\n\r\n"))
            select.select(held[-1:], [], [], 10)
        refused(self.member.request("GET", "/v1/kv/k"), "max-client-connections")
        renewed = self.member.request("POST", f"/v1/sessions/{session}/renew")
        self.assertEqual((renewed.status, renewed.headers["Connection"]), (200, "close"))
        self.assertEqual(self.member.request("GET", "/readyz").status, 200)
        for connection in held:
            connection.close()
        eventually("the slots are free", lambda: self.member.request("GET", "/v1/kv/k?wait=1ms").status == 200)

        connection = self.member.connect()
        self.addCleanup(connection.close)
        for _ in range(1000):
            connection.request("GET", "/v1/kv/k")
            response = connection.getresponse()
            if b"max-client-rate" in response.read():
                break
        self.assertEqual((response.status, response.headers["Retry-After"]), (429, "1"))
        self.cluster.coordctl("put", "k", "the library waits and retries")
        quotas = {quota["setting"]: quota for quota in self.member.request("GET", "/v1/status").json()["quotas"]}
        for name in ("max-client-rate", "max-client-watches", "max-client-connections"):
            self.assertGreater(quotas[name]["refused"], 0)


if __name__ == "__main__":
    unittest.main()
