"""Slow clients of all protocols at once stay within the manual's figure for memory, and disturb no small request.

COORD_LARGE_SCALE multiplies the number of connections.
"""

import contextlib
import os
import resource
import socket
import ssl
import struct
import subprocess
import unittest

from capnp_wire import COORD, KV, WATCH, capnp, words
from grpc_test import DATA, KEY, MIB, OK, PREFACE, PUT, RANGE, SETTINGS, Client, frame, metric
from harness import BIN, Cluster, eventually

BUDGET = 64 * MIB
EACH = 24 * int(os.environ.get("COORD_LARGE_SCALE", 1))


def native(interface, method, service, parameters, count):
    """A login, and calls of that field of its Services. Capability 0 is the client's own."""
    def call(question, interface, method, answer, path, *payload):
        transform = [[(words(field << 16 | 1),) for field in path]] if path else []
        target = (words(1 << 32), (words(answer), *transform))
        return capnp((words(2), (words(method << 32 | question, interface), target, (b"", *payload))))
    calls = [call(2 + i, interface, method, 1, [1, service], parameters, [(words(1),)]) for i in range(count)]
    return b"".join([capnp((words(8), (words(0),))), call(1, COORD, 0, 0, [], (words(0),)), *calls])


def http(line, headers="", body=b"", length=None):
    head = f"{line} HTTP/1.1\r\nHost: localhost\r\n{headers}Content-Length: {length or len(body)}\r\n\r\n"
    return head.encode() + body


# All large keys are in [a, b).
NATIVE_RANGE = (words(1), b"a")
ETCD_RANGE, JSON_RANGE = b"\x0a\x01a\x12\x01b", b'"key":"YQ==","range_end":"Yg=="'
STREAMS = [
    native(KV, 1, 0, (b"", [(words(0, 0), NATIVE_RANGE)]), 50),
    native(WATCH, 0, 1, (b"", (words(2), [NATIVE_RANGE]), 0), 4),
    native(KV, 1, 0, (b"", [(words(0, 0), (words(0), bytes(MIB)))]), 1)[:-8],
    http("GET /v1/kv/a?prefix") * 5,
    http("GET /v1/kv/a?prefix&after=1", "Accept: text/event-stream\r\n"),
    http("PUT /v1/kv/k", body=bytes(MIB - 1), length=MIB),
    http("POST /v3/kv/range", body=b"{%b}" % JSON_RANGE),
    http("POST /v3/watch", body=b'{"create_request":{%b,"start_revision":2}}' % JSON_RANGE)]
CALLS = [
    lambda client: client.request(RANGE, ETCD_RANGE),
    lambda client: client.request("/etcdserverpb.KV/Txn", b"\x12\x08\x0a\x06" + ETCD_RANGE),
    lambda client: client.request("/etcdserverpb.Watch/Watch", b"\x0a\x08" + ETCD_RANGE + b"\x18\x02"),
    lambda client: client.head(PUT) + frame(DATA, 0, client.stream, struct.pack(">BI", 0, MIB) + bytes(16_000))]


class Memory(unittest.TestCase):
    def setUp(self):
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        self.cluster = Cluster(1, ["--client-memory", str(BUDGET)])
        self.member, certs = self.cluster.members[0], self.cluster.directory / "certs"
        for command in ["init", certs], ["issue", certs, "--member", "n1=127.0.0.1"]:
            subprocess.run([BIN / "coordctl", "cert", *command], check=True, capture_output=True)
        self.member.flags += ["--tls-mode=optional", f"--tls-ca={certs}/ca.crt", f"--tls-cert={certs}/n1.crt",
                              f"--tls-key={certs}/n1.key"]
        self.tls = ssl.create_default_context(cafile=certs / "ca.crt")
        self.enterContext(self.cluster)
        for number in range(8):
            self.assertEqual(self.member.request("PUT", f"/v1/kv/a{number}", bytes(MIB)).status, 200)

    def peak(self):
        return self.member.process_figure("VmHWM") << 10

    def stall(self, data, encrypted):
        connection = socket.socket()
        # These keep the kernel's buffers small, on both sides.
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
        connection.settimeout(60)
        connection.connect(("127.0.0.1", self.member.port))
        if encrypted:
            connection = self.tls.wrap_socket(connection, server_hostname="127.0.0.1")
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            connection.sendall(data)
        return connection

    def grpc(self):
        client = Client(self.member.port)
        client.send(PREFACE + frame(SETTINGS, 0, 0))
        return contextlib.closing(client)

    def put_on_each_protocol(self):
        self.cluster.coordctl("--timeout", "60s", "put", "k", "v")
        self.assertEqual(self.member.request("PUT", "/v1/kv/k", bytes(4000)).status, 200)
        self.assertEqual(self.member.request("POST", "/v3/kv/put", {"key": "aw=="}).status, 200)
        with self.grpc() as client:
            self.assertEqual(client.call(PUT, KEY + b"\x12\xa0\x1f" + bytes(4000)), OK)

    def test_SlowClients_OfAllProtocols_StayWithinTheBudget(self):
        for data in STREAMS[:2] + STREAMS[3:5] + STREAMS[6:]:
            with self.stall(data, encrypted=False) as connection:
                answer = connection.makefile("rb").read(MIB)
                self.assertEqual(len(answer), MIB, answer[:1000])
        figure = 300 * MIB + 2 * BUDGET + EACH * (len(STREAMS) + len(CALLS)) * 128 * 1024

        def is_bounded():
            self.put_on_each_protocol()
            self.assertLess(self.peak() // MIB, figure // MIB)
            return True
        with contextlib.ExitStack() as slow:
            for number in range(EACH):
                for data in STREAMS:
                    slow.enter_context(self.stall(data, encrypted=number % 2))
                for call in CALLS:
                    client = slow.enter_context(self.grpc())
                    client.send(b"".join(call(client) for _ in range(4)))
                is_bounded()
            eventually("most are evicted",
                       lambda: is_bounded() and metric(self.member, "coord_client_evictions_total") > 6 * EACH, 120)
            print(f"peak {self.peak() // MIB} MiB, allowed {figure // MIB} MiB")
        eventually("all is freed", lambda: metric(self.member, "coord_client_memory_bytes") == 0)
        self.assertGreater(len(self.member.request("POST", "/v3/kv/range", b"{%b}" % JSON_RANGE).body), 8 * MIB)


if __name__ == "__main__":
    unittest.main()
