"""gRPC at a real member: its ports, its shutdown, and clients that break HTTP/2 or flood it."""

from __future__ import annotations

import contextlib
import re
import signal
import socket
import ssl
import struct
import subprocess
import time
import unittest
from collections.abc import Iterator
from typing import Any

import hpack

from harness import BIN, Cluster, Member, eventually, free_port

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, CONTINUATION = 0, 1, 3, 4, 6, 7, 9
END_STREAM = ACK = 1
END_HEADERS = 4
REFUSED_STREAM, CANCEL, ENHANCE_YOUR_CALM = 7, 8, 11
OK, INVALID_ARGUMENT, FAILED_PRECONDITION, INTERNAL = "0", "3", "9", "13"
PUT, RANGE = "/etcdserverpb.KV/Put", "/etcdserverpb.KV/Range"
KEY = b"\x0a\x01k"  # field 1 of both requests
MIB = 1 << 20


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload


class Client:
    """Writes frames as it is asked to, and so ignores the rules that a library would keep."""

    def __init__(self, address: int | str, tls: ssl.SSLContext | None = None, timeout: float = 60) -> None:
        """At HOST:PORT, or at a port of loopback."""
        host, _, port = str(address).rpartition(":")
        self.socket = socket.create_connection((host or "127.0.0.1", int(port)), timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_hostname=host or "127.0.0.1")
        self.input = self.socket.makefile("rb")
        self.encoder, self.decoder = hpack.Encoder(), hpack.Decoder()
        self.stream = -1

    def close(self) -> None:
        self.input.close()
        self.socket.close()

    def send(self, data: bytes) -> None:
        """The member may have closed the connection."""
        with contextlib.suppress(ConnectionError):
            self.socket.sendall(data)

    def head(self, path: str) -> bytes:
        """Opens the next stream."""
        self.stream += 2
        return frame(HEADERS, END_HEADERS, self.stream, self.encoder.encode(
            [(":method", "POST"), (":scheme", "http"), (":path", path), (":authority", "localhost"),
             ("content-type", "application/grpc")]))

    def request(self, path: str, message: bytes) -> bytes:
        return self.head(path) + frame(DATA, END_STREAM, self.stream, struct.pack(">BI", 0, len(message)) + message)

    def frames(self, wanted: int) -> Iterator[tuple[int, int, Any]]:
        """The flags, stream and payload of each frame of that kind, until the connection closes."""
        with contextlib.suppress(ConnectionError):
            while len(head := self.input.read(9)) == 9:
                kind, flags, stream = struct.unpack(">BBI", head[3:])
                payload = self.input.read(int.from_bytes(head[:3], "big"))
                headers = dict(self.decoder.decode(payload)) if kind == HEADERS else None
                if kind == wanted:
                    yield flags, stream, headers or payload

    def status(self) -> str:
        """Of the call that ends next."""
        return str(next(headers for flags, _, headers in self.frames(HEADERS) if flags & END_STREAM)["grpc-status"])

    def call(self, path: str, message: bytes) -> str:
        self.send(self.request(path, message))
        return self.status()


def metric(member: Member, series: str) -> float:
    found = re.search(f"^{re.escape(series)} (.*)$", member.request("GET", "/metrics").body.decode(), re.MULTILINE)
    return float(found[1]) if found else 0


class GrpcTest(unittest.TestCase):
    def setUp(self) -> None:
        self.port = free_port()
        cluster = Cluster(1, ["--listen-etcd", f"127.0.0.1:{self.port}", "--election-ms", "50", "--heartbeat-ms", "10"])
        self.addCleanup(cluster.close)
        cluster.start()
        self.member = cluster.members[0]

    def connect(self, preface: bytes = PREFACE + frame(SETTINGS, 0, 0)) -> Client:
        client = Client(self.port)
        self.addCleanup(client.close)
        client.send(preface)
        return client

    def peak_memory(self) -> int:
        assert self.member.process is not None
        return self.member.process_figure("VmHWM") * 1024

    def test_Port_TellsGrpcFromHttp_WhenTheFirstBytesComeOneByOne(self) -> None:
        def trickle(start: bytes) -> Client:
            client = self.connect(b"")
            for byte in start:
                client.send(bytes([byte]))
                self.member.request("GET", "/livez")  # takes a turn of the member's loop
            return client
        grpc = trickle(PREFACE[:6])
        grpc.send(PREFACE[6:] + frame(SETTINGS, 0, 0))
        self.assertEqual(grpc.call(PUT, KEY), OK)
        for method, status in (b"PUT", b"200"), (b"PRIX", b"501"):
            http = trickle(method)
            http.send(b" /v1/kv/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n")
            self.assertEqual(http.input.readline().split()[:2], [b"HTTP/1.1", status])
        self.assertEqual(metric(self.member, 'coord_client_connections{protocol="grpc"}'), 1)
        self.assertEqual(metric(self.member, 'coord_grpc_calls_total{method="etcdserverpb.KV/Put",code="OK"}'), 1)

    def test_Port_AnswersOrCloses_WhenAClientSendsFewerThanFourBytes(self) -> None:
        waiting = self.connect(b"PRI")
        short = self.connect(b"x\n\n")
        self.assertEqual(short.input.readline().split()[:2], [b"HTTP/1.1", b"400"])
        for start in b"P", b"PRI", b"\0":
            ended = self.connect(start)
            ended.socket.shutdown(socket.SHUT_WR)
            ended.input.read()  # until the member closes
        self.assertEqual(waiting.input.read(), b"")  # after the port's timeout

    def test_Connection_IsClosed_OnlyIfItsPrefaceStaysUnfinished(self) -> None:
        whole = self.connect()
        for unfinished in [self.connect(start) for start in (PREFACE[:18], PREFACE)]:
            unfinished.input.read()  # until the member closes
        self.assertEqual(whole.call(PUT, KEY), OK)

    def test_UnaryResponse_IsOneDataFrame_AndALonePingIsAnswered(self) -> None:
        client = self.connect()
        for _ in range(3):
            client.send(client.request(PUT, KEY))
            self.assertEqual(next(client.frames(DATA))[1], client.stream)
        client.send(frame(PING, 0, 0, b"12345678"))
        self.assertEqual(next(client.frames(PING)), (ACK, 0, b"12345678"))

    def test_Floods_EndTheirConnection_ButPingsDoNot(self) -> None:
        bystander = self.connect()
        bystander.send(frame(PING, 0, 0, b"12345678") * 5000)
        answers = bystander.frames(PING)
        self.assertEqual([next(answers) for _ in range(5000)], [(ACK, 0, b"12345678")] * 5000)

        resetting = self.connect()
        resetting.send(resetting.head("/none/None"))
        block = resetting.head("/none/None")[9:]  # from now on the same, and all of it is indexed
        resetting.send(b"".join(frame(HEADERS, END_HEADERS, stream, block)
                                + frame(RST_STREAM, 0, stream, struct.pack(">I", CANCEL))
                                for stream in range(5, 200_000, 2)))
        self.assertEqual([payload[7] for _, _, payload in resetting.frames(GOAWAY)], [ENHANCE_YOUR_CALM])

        for flood in frame(HEADERS, 0, 1) + frame(CONTINUATION, 0, 1) * 100, b"\xff" * 100:
            client = self.connect()
            client.send(flood)
            began = time.monotonic()
            list(client.frames(GOAWAY))
            self.assertLess(time.monotonic() - began, 9, "it lasted until the login timeout")
        self.assertEqual(bystander.call(PUT, KEY), OK)

    def test_Memory_StaysBounded_WhenAClientAsksForMuchAndReadsNothing(self) -> None:
        self.assertEqual(self.member.request("PUT", "/v1/kv/k", b"v" * MIB).status, 200)
        before = self.peak_memory()
        greedy = self.connect()
        greedy.send(b"".join(greedy.request(RANGE, KEY) for _ in range(2000)))
        held = 'coord_grpc_buffered_bytes{direction="send"}'
        eventually("responses pile up", lambda: metric(self.member, held) > 4 * MIB)
        for _ in range(200):  # each takes a turn, in which the member could have built another response
            self.assertEqual(self.member.request("GET", "/v1/kv/none").status, 404)
        self.assertLess(metric(self.member, held), 32 * MIB)
        self.assertLess(self.peak_memory() - before, 200 * MIB)
        greedy.close()
        eventually("the calls are freed", lambda: metric(self.member, "coord_grpc_calls_open") == 0)
        self.assertEqual(metric(self.member, held), 0)

    def test_BadText_LeavesNothingInTheLog(self) -> None:
        log = self.member.log()
        self.assertEqual(self.connect().call("/grpc.health.v1.Health/Check", b"\x0a\x01\xff"), INTERNAL)
        self.assertNotIn("UTF-8", self.member.log()[len(log):])

    def test_Shutdown_SendsTwoGoaways_AndRefusesWhatHasNotBegun(self) -> None:
        watching, unfinished = self.connect(), self.connect()
        for client in watching, unfinished:
            client.send(client.head(PUT))
            self.assertEqual(client.call(PUT, KEY), OK)
        self.member.stop()
        self.assertEqual([struct.unpack(">II", payload) for _, _, payload in watching.frames(GOAWAY)],
                         [(2**31 - 1, 0), (3, 0)])
        self.assertEqual([(stream, payload[3]) for _, stream, payload in unfinished.frames(RST_STREAM)],
                         [(1, REFUSED_STREAM)])

    def test_Shutdown_SendsTheSecondGoaway_WhenTheMemberIsStalled(self) -> None:
        client, process = self.connect(), self.member.process
        assert process is not None
        client.send(client.head(PUT))
        self.assertEqual(client.call(PUT, KEY), OK)
        process.terminate()
        goaways = client.frames(GOAWAY)
        next(goaways)
        process.send_signal(signal.SIGSTOP)
        time.sleep(0.2)  # longer than the whole shutdown
        process.send_signal(signal.SIGCONT)
        self.assertEqual([struct.unpack(">II", payload) for _, _, payload in goaways], [(3, 0)])


class GrpcOverTlsTest(unittest.TestCase):
    def test_Certificate_LogsIn_AndPlainTextIsRefused(self) -> None:
        cluster = Cluster(1, ["--election-ms", "50", "--heartbeat-ms", "10"])
        self.addCleanup(cluster.close)
        member, certs = cluster.members[0], cluster.directory / "certs"
        for command in ["init", certs], ["issue", certs, "--user", "root", "--member", "n1=127.0.0.1"]:
            subprocess.run([BIN / "coordctl", "cert", *map(str, command)], check=True, capture_output=True)

        def files(name: str) -> list[str]:
            return [f"--tls-ca={certs}/ca.crt", f"--tls-cert={certs}/{name}.crt", f"--tls-key={certs}/{name}.key"]
        member.flags += files("n1")
        cluster.ctl_flags = files("root")
        cluster.start()

        def put(tls: ssl.SSLContext | None) -> str:
            with contextlib.closing(Client(member.port, tls)) as client:
                for piece in b"P", b"RI", PREFACE[3:] + frame(SETTINGS, 0, 0):  # a TLS record each
                    client.send(piece)
                    cluster.coordctl("status")  # takes a turn of the member's loop
                return client.call(PUT, KEY)
        tls = ssl.create_default_context(cafile=certs / "ca.crt")
        for offered, chosen in (["h2", "http/1.1"], "http/1.1"), (["grpc-exp", "h2"], "h2"):
            tls.set_alpn_protocols(offered)
            with contextlib.closing(Client(member.port, tls)) as client:
                assert isinstance(client.socket, ssl.SSLSocket)
                self.assertEqual(client.socket.selected_alpn_protocol(), chosen)
        self.assertEqual((put(tls), put(None)), (OK, FAILED_PRECONDITION))

        cluster.coordctl("user", "add", "root", "--role", "admin", "--no-password")
        cluster.coordctl("auth", "enable")
        self.assertEqual(put(tls), INVALID_ARGUMENT)  # "user name is empty"
        tls.load_cert_chain(certs / "root.crt", certs / "root.key")
        self.assertEqual(put(tls), OK)


if __name__ == "__main__":
    unittest.main()
