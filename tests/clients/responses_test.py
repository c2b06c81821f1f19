"""Responses that are slow, and those of a wrong server, which have no end. Node.js and Java test their own limits."""

import contextlib
import socket
import tempfile
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import STEADY, Cluster, slow, timing
from proxy import Proxy
from rules.table.clients import CLIENTS, Driver

MIB = 1 << 20
STRANGER = b"HTTP/1.1 200 OK\r\n"
MEMBER = STRANGER + b"Coord-Cluster: 1\r\n"
CHUNKED, CHUNK = b"Transfer-Encoding: chunked\r\n\r\n", b"1000\r\n" + 4096 * b"x" + b"\r\n"
OBJECTS = b'{"items": [' + 5_000_000 * b"{}," + b"{}]}"
# More than the sockets' buffers take.
SOON = 4 * MIB + sum(int(Path(f"/proc/sys/net/ipv4/tcp_{each}mem").read_text().split()[2]) for each in "rw")


def sized(body):
    return MEMBER + b"Content-Length: %d\r\n\r\n" % len(body) + body


class Flood:
    """Greets like a member. Answers any other request with the start, and repeats the filler beyond all limits."""

    def __init__(self, start, filler):
        self.start, self.filler, self.most = start, filler * (MIB // max(1, len(filler))), 0
        self.listener = socket.create_server(("127.0.0.1", 0))
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.answer, args=[self.listener.accept()[0]], daemon=True).start()

    def answer(self, connection):
        with contextlib.suppress(OSError), connection:
            while connection.recv(65536).startswith(b"GET /v1/members"):
                connection.sendall(sized(b'{"cluster": "1", "member": "1", "leader": "1", "members": []}'))
            connection.sendall(self.start)
            for count in range(256 + 2 * SOON // MIB):
                connection.sendall(self.filler)
                self.most = max(self.most, count * len(self.filler))


class Responses(unittest.TestCase):
    def install(self, client):
        """Returns a function that reads the key k with a new client, and returns the result."""
        folder = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="coord-test-")))
        driver = self.enterContext(contextlib.closing(Driver(client, folder)))

        def read(variables):
            with contextlib.closing(driver.client(variables)) as made:
                return made.start("get", "k").wait_for("ended", seconds=100)
        return read

    def check_floods(self, client, rows):
        read = self.install(client)
        for start, filler, most, message in rows:
            flood = Flood(start, filler)
            variables = {"ENDPOINTS": "127.0.0.1:%d" % flood.listener.getsockname()[1],
                         "TIMEOUT": "50s" if message else "1s"}
            with self.subTest(client=client, start=start[:70]), flood.listener:
                self.assertRegex(read(variables), message or "^(?!ok)")
                self.assertLess(flood.most, most)

    @slow
    def test_wrong_server_is_left_before_it_fills_the_memory(self):
        # A frame of Cap'n Proto begins with its count of segments, and their sizes in words.
        self.check_floods("coordctl", [(start, b"\0", SOON, "") for start in (
            STRANGER, b"\0\0\0\0\0\0\0\x10", b"\xff\xff\xff\x0f")])
        for client in "python", "go":
            self.check_floods(client, [
                (STRANGER + b"\r\n", b"x", SOON, ""), (STRANGER + CHUNKED, CHUNK, SOON, ""),
                (STRANGER + b"Content-Length: 9000000000\r\n\r\n", b"x", SOON, ""),
                (MEMBER, b"A: b\r\n", SOON, ""), (MEMBER + b"A: ", b"x", SOON, ""),
                (b"", b"HTTP/1.1 103 Early Hints\r\n\r\n", SOON, ""),
                (MEMBER + b"\r\n", b"x", 256 * MIB + SOON, "requestTooLarge"),
                (MEMBER + CHUNKED, CHUNK, 256 * MIB + SOON, "requestTooLarge"),
                (sized(OBJECTS), b"", SOON, "requestTooLarge")])

    @slow
    def test_large_value_is_not_taken_for_many_values(self):
        cluster = self.enterContext(Cluster(1, [*STEADY, "--max-value-bytes=7000000", "--max-request-bytes=8000000"]))
        cluster.coordctl("put", "k", "-", stdin='\\"\\\\"' + 2_500_000 * "{,")
        for client in "python", "go":
            variables = {"ENDPOINTS": cluster.endpoints, "TIMEOUT": "20s"}
            self.assertEqual(self.install(client)(variables)[:2], "ok")

    @timing
    def test_slow_download_gets_no_second_request(self):
        cluster = self.enterContext(Cluster(1, STEADY))
        cluster.coordctl("put", "k", "-", stdin=MIB * "x")
        reads = {client: self.install(client) for client in CLIENTS}

        def download(client):
            with contextlib.closing(Proxy(cluster.members[0])) as proxy:
                proxy.response_rate = MIB / 7
                variables = {"ENDPOINTS": proxy.address, "STAY": "true", "TIMEOUT": "10s"}
                return client, reads[client](variables)[:2], round(proxy.returned / MIB, 1)
        with ThreadPoolExecutor(len(reads)) as pool:
            self.assertEqual(list(pool.map(download, reads)), [(client, "ok", 1.0) for client in reads])


if __name__ == "__main__":
    unittest.main()
