"""A TCP proxy in front of one member, for faults between it and its clients or peers."""

from __future__ import annotations

import contextlib
import re
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from harness import Member


class Proxy:
    """Forwards connections to a member, or to a port of loopback. While it is `silent`, it discards their bytes."""

    def __init__(self, member: Member | int, *, peers: bool = False) -> None:
        self.silent = False
        self.accepts = True  # otherwise it closes new connections
        self.dials = 0  # connections that clients have opened, also those that it closed at once
        self.carried = 0  # bytes of requests
        self.rate: float | None = None  # the most of them in a second
        self.returned = 0  # bytes of responses
        self.response_rate: float | None = None  # the most of them in a second, on each connection
        self.packet_bytes_max: int | None = None  # a connection loses a larger request, and all that follow it
        self.delay = 0.0  # of the responses, in seconds; resetting it could reorder them
        self.last_renewal = 0.0
        # The next request that contains these bytes reaches the member, but its response is lost with the connection.
        self.lose_response_to: bytes | None = None
        self.cut_responses_at: bytes | None = None  # a connection ends just before these bytes of a response
        self.cuts = 0
        self.connections: list[socket.socket] = []
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        port = member if isinstance(member, int) else int(member.peer_address.split(":")[1]) if peers else member.port
        threading.Thread(target=self.accept, args=[port], daemon=True).start()

    def accept(self, port: int) -> None:
        with contextlib.suppress(OSError):
            while True:
                ends = self.listener.accept()[0], socket.socket()
                self.dials += 1
                if not self.accepts or ends[1].connect_ex(("127.0.0.1", port)) != 0:
                    for end in ends:
                        end.close()
                    continue
                for end in ends:
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self.connections += ends  # from here on, drop_connections() may close them
                doomed = threading.Event()
                for source, target in ends, ends[::-1]:
                    threading.Thread(target=self.forward, args=[source, target, doomed, source is ends[0]],
                                     daemon=True).start()

    def forward(self, source: socket.socket, target: socket.socket, doomed: threading.Event, requests: bool) -> None:
        def send_at(due: float, data: bytes) -> None:
            time.sleep(max(0, due - time.monotonic()))
            target.sendall(data)

        stuck = False
        with contextlib.suppress(OSError), ThreadPoolExecutor(1) as later:
            while (data := source.recv(16384 if self.rate or self.response_rate else 65536)) and (
                    requests or not doomed.is_set()):
                if re.match(rb"POST /v1/sessions/\d+/renew", data):
                    self.last_renewal = time.monotonic()
                if requests and (wanted := self.lose_response_to) and wanted in data:
                    self.lose_response_to = None
                    doomed.set()
                if not requests and (mark := self.cut_responses_at) and mark in data:
                    target.sendall(data[:data.index(mark)])
                    self.cuts += 1
                    break
                stuck |= requests and len(data) > (self.packet_bytes_max or len(data))
                if self.silent or stuck:
                    continue
                if self.delay and not requests:
                    later.submit(send_at, time.monotonic() + self.delay, data)
                else:
                    target.sendall(data)
                if requests:
                    self.carried += len(data)
                    time.sleep(len(data) / self.rate if self.rate else 0)
                else:
                    self.returned += len(data)
                    if self.response_rate:
                        time.sleep(len(data) / self.response_rate)
        with contextlib.suppress(OSError):
            if not self.silent:
                target.shutdown(socket.SHUT_WR)

    def drop_connections(self) -> None:
        for _ in range(len(self.connections)):  # not those that clients open in response
            with self.connections.pop(0) as connection, contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
        self.drop_connections()
