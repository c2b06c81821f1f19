"""Overload slows the healthy clients of every protocol down, and drops none.

COORD_LARGE_SCALE multiplies the number of clients, and with it their load goes to a follower among three members.
"""

import contextlib
import os
import resource
import socket
import ssl
import struct
import subprocess
import sys
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor, wait
from http.client import HTTPResponse
from pathlib import Path

import grpc_test as grpc
from grpc_test import MIB, frame, metric
from harness import BIN
from memory_test import BUDGET, KV, http, native, words

sys.path.append(str(Path(__file__).parents[2] / "zookeeper"))
import raw_client as zk  # noqa: E402

SCALE = int(os.environ.get("COORD_LARGE_SCALE", 1))
CLIENTS = 100 * SCALE
TTL = 4 if SCALE > 1 else 30  # seconds; the short one needs a machine that is not busy otherwise
HANDSHAKES = threading.Lock()  # a member allows 5 s for each, too little for a crowd on a busy machine
VALUE = bytes(MIB - 100)
WINDOW_UPDATE = 8


# Each client has a `socket`, the bytes of a write in `request`, and finish(), which sends the rest of those.
class Native:
    request = native(KV, 0, 0, (words(60_000), [(words(0), None, (b"", b"k", VALUE))]), 1)

    def __init__(self, member, tls):
        self.socket = zk.connect(member.address, tls)

    def finish(self, rest):
        self.socket.sendall(rest)
        with self.socket.makefile("rb") as stream:
            returns = 0
            while returns < 3:  # of the bootstrap, the login and the write
                segments = struct.unpack("<I", stream.read(4))[0] + 1
                sizes = struct.unpack(f"<{segments | 1}I", stream.read(4 * (segments | 1)))
                returns += stream.read(8 * sum(sizes))[8] == 3


class Http:
    request = http("PUT /v1/kv/k?timeout=60s", body=VALUE)

    def __init__(self, member, tls):
        self.socket = zk.connect(member.address, tls)

    def finish(self, rest):
        self.socket.sendall(rest)
        with HTTPResponse(self.socket) as response:
            response.begin()
            assert response.status == 200, response.read()


class Grpc(grpc.Client):
    put = grpc.KEY + b"\x12\x9c\xff\x3f" + VALUE
    message = struct.pack(">BI", 0, len(put)) + put

    def __init__(self, member, tls):
        super().__init__(member.port, tls)
        self.request = grpc.PREFACE + frame(grpc.SETTINGS, 0, 0) + self.head(grpc.PUT) + self.data(self.message[:65535])

    @staticmethod
    def data(part):
        return b"".join(frame(grpc.DATA, 0, 1, part[at:at + 16384]) for at in range(0, len(part), 16384))

    def finish(self, rest):
        self.send(rest)
        next(stream for _, stream, _ in self.frames(WINDOW_UPDATE) if stream == 1)
        self.send(self.data(self.message[65535:]) + frame(grpc.DATA, grpc.END_STREAM, 1))
        assert self.status() == grpc.OK


class ZooKeeper(zk.Client):
    write = zk.set_data("/", VALUE)
    request = zk.buffer(zk.int32(1, write.opcode) + write.body)

    def __init__(self, member, tls):
        super().__init__(member.address, TTL * 1000, tls=tls)
        self.pending.append((1, self.write.opcode))

    def finish(self, rest):
        self.socket.sendall(rest + zk.buffer(zk.int32(zk.PING.xid, zk.PING.opcode)))
        self.socket.settimeout(TTL * 2 / 3)  # both as ZooKeeper's clients
        assert self.reply().error == 0


PROTOCOLS = [Native, Http, Grpc, ZooKeeper]
START = 100_000  # bytes of a request: more than a member takes without a turn


class Overload(unittest.TestCase):
    def setUp(self):
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        self.cluster = zk.Coord(3 if SCALE > 1 else 1, ["--client-memory", str(BUDGET)])
        certs = self.cluster.directory / "certs"
        subprocess.run([BIN / "coordctl", "cert", "init", certs], check=True, capture_output=True)
        for member in self.cluster.members:
            subprocess.run([BIN / "coordctl", "cert", "issue", certs, "--member", f"{member.name}=127.0.0.1"],
                           check=True, capture_output=True)
            member.flags += ["--tls-mode=optional", f"--tls-ca={certs}/ca.crt", f"--tls-cert={certs}/{member.name}.crt",
                             f"--tls-key={certs}/{member.name}.key"]
        self.tls = ssl.create_default_context(cafile=certs / "ca.crt")
        self.enterContext(self.cluster)
        self.member = self.cluster.follower() if SCALE > 1 else self.cluster.members[0]

    def begin(self, protocol, encrypted=False):
        with HANDSHAKES if encrypted else contextlib.nullcontext():
            client = protocol(self.member, self.tls if encrypted else None)
        self.addCleanup(client.socket.close)
        client.socket.settimeout(120)
        client.socket.sendall(client.request[:START])
        return client

    def write(self, protocol, encrypted=False, pause=0):
        client = self.begin(protocol, encrypted)
        time.sleep(pause)
        client.finish(client.request[START:])

    def revision(self):
        return self.member.request("PUT", "/v1/kv/small", b"").json()["revision"]

    def test_Writers_BeyondTheBudget_AllSucceed_AndRenewalsGoOn(self):
        for protocol in PROTOCOLS:
            with self.subTest(protocol.__name__), ThreadPoolExecutor(CLIENTS) as pool:
                holder = self.enterContext(zk.Client(self.member.address, TTL * 1000))
                before, began, slowest, most = self.revision(), time.monotonic(), 0, 0
                writers = [pool.submit(self.write, protocol, number % 4 == 0, 0.3) for number in range(CLIENTS)]
                while wait(writers, 0.05).not_done:
                    sent = time.monotonic()
                    holder.ok(zk.PING)  # answered after a renewal
                    slowest = max(slowest, time.monotonic() - sent)
                    most = max(most, metric(self.member, "coord_client_memory_bytes"))
                peak = self.member.process_figure("VmHWM")
                print(f"{protocol.__name__}: {CLIENTS} writers in {time.monotonic() - began:.1f} s, slowest renewal "
                      f"{slowest:.2f} s, {most / MIB:.0f} MiB of the budget, peak {peak >> 10} MiB")
                self.assertEqual({repr(writer.exception()) for writer in writers}, {"None"})
                self.assertEqual(self.revision() - before - 1, CLIENTS)
                self.assertLess(most, BUDGET * 3 / 4)
                self.assertLess(peak << 10, 300 * MIB + 2 * BUDGET + CLIENTS * 128 * 1024)

    def test_StalledSenders_HoldUpNobodyUntilAllAreEvicted(self):
        for stalling in PROTOCOLS:
            with self.subTest(stalling.__name__):
                stalled = [self.begin(stalling) for _ in range(2 * CLIENTS)]
                before, evictions = self.revision(), metric(self.member, "coord_client_evictions_total")
                for protocol in sorted(PROTOCOLS, key=lambda each: each is stalling):
                    began = time.monotonic()
                    self.write(protocol)
                    print(f"{protocol.__name__} beside stalled {stalling.__name__}: {time.monotonic() - began:.2f} s")
                self.assertEqual(self.revision() - before - 1, len(PROTOCOLS))
                self.assertLess(metric(self.member, "coord_client_evictions_total") - evictions, len(stalled) * 0.8)
                for client in stalled:
                    with contextlib.suppress(OSError):
                        client.socket.shutdown(socket.SHUT_RDWR)


if __name__ == "__main__":
    unittest.main()
