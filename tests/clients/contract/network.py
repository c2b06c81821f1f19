"""A row's private loopback network: its name server, dropped packets, and slow links. Use it only in the sandbox."""

import asyncio
import contextlib
import re
import socket
import struct
import threading
from dataclasses import dataclass
from pathlib import Path

from world.sandbox import sh

ONE_NAME = "all.test"


def background(function, *arguments):
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread


@contextlib.contextmanager
def dropping(addresses):
    """Drops all packets from and to these addresses."""
    listed, table = ", ".join(addresses), "to_" + addresses[0].replace(".", "_")
    sh("nft", "-f", "-", stdin=f"""table ip {table} {{
        chain input {{ type filter hook input priority 0; ip daddr {{ {listed} }} drop; ip saddr {{ {listed} }} drop; }}
    }}\n""")
    yield
    sh("nft", "delete", "table", "ip", table)


def name_of(address):
    return f"h{address.replace('.', '-')}.test"


class NameServer:
    """The resolver of all processes in the sandbox. It knows the results of name_of(), and ONE_NAME."""

    def __init__(self, directory):
        self.failing, self.latency = False, 0
        self.pool = ()  # the addresses of ONE_NAME; each response starts with the next
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.bind(("127.0.0.1", 53))
        # Without these files, the defaults have the same server.
        for name, text in ("resolv.conf", "nameserver 127.0.0.1\noptions timeout:10\n"), \
                          ("nsswitch.conf", "hosts: files dns\n"):
            if Path("/etc", name).exists():
                (directory / name).write_text(text)
                sh("mount", "--bind", str(directory / name), f"/etc/{name}")
        background(self.serve)

    def serve(self):
        while True:
            query, sender = self.socket.recvfrom(4096)
            if self.latency:
                threading.Timer(self.latency, self.socket.sendto, [self.response(query), sender]).start()
            else:
                self.socket.sendto(self.response(query), sender)

    def response(self, query):
        """RFC 1035, section 4.1."""
        server_failure, no_such_name, type_a = 2, 3, b"\0\1"
        question = query[12:query.index(0, 12) + 5]
        label = question[1:1 + question[0]].decode()
        is_pool = f"{label}.test" == ONE_NAME
        code = server_failure if self.failing else 0 if is_pool or label.startswith("h127-") else no_such_name
        answers = []
        if code == 0 and question[-4:-2] == type_a:
            self.pool = (*self.pool[1:], *self.pool[:1])
            answers = [struct.pack("!HHHIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(address)
                       for address in (self.pool if is_pool else [label[1:].replace("-", ".")])]
        return b"".join([query[:2], struct.pack("!5H", 0x8580 | code, 1, len(answers), 0, 0), question, *answers])


@dataclass
class Link:
    """The faults of a relay. They may change while it has connections."""

    refuses: bool = False  # new connections
    response_delay: float = 0
    bytes_per_second: float = 0  # of each connection and direction; 0: no limit
    page: bytes = b""  # a gateway's own response, in place of the member's


class Gateway:
    """Decides what passes on one connection. While its link has a page, only a greeting over HTTP does.

    Without the greeting, a client that has closed its connections would never show what it makes of a page in a call.
    """

    def __init__(self, link, client):
        self.link, self.client = link, client
        self.is_http = self.greets = False

    def passes_request(self, data):
        if request := re.match(rb"[A-Z]+ (/\S*) HTTP/1", data):
            self.is_http, self.greets = True, request[1].startswith(b"/v1/members")
        if self.link.page and not self.greets:
            if request or not self.is_http:  # otherwise it is a body
                self.client.write(self.link.page)
            return False
        return True

    def passes_response(self, _):
        """The member responds to a request from before the page, or continues a stream."""
        if self.link.page and not self.greets:
            if not self.client.is_closing():
                self.client.write(self.link.page)
                self.client.close()
            return False
        return True


def relay(address, target, round_trip=0):
    """Forwards connections with that latency, and returns their Link. Many kernels lack netem."""
    async def copy(source, sink, delay, passes):
        loop, due = asyncio.get_running_loop(), 0

        def in_order(action):
            nonlocal due
            due = max(due + 1e-6, loop.time() + round_trip / 2 + delay())
            loop.call_at(due, action)
        with contextlib.suppress(OSError):
            while data := await source.read(4096):
                if passes(data):
                    in_order(lambda data=data: sink.is_closing() or sink.write(data))
                if rate := link.bytes_per_second:
                    await asyncio.sleep(len(data) / rate)
        in_order(sink.close)

    async def connect(reader, writer):
        if link.refuses:
            return writer.close()
        await asyncio.sleep(round_trip)  # TCP's handshake
        try:
            far_reader, far_writer = await asyncio.open_connection(*target)
        except OSError:
            return writer.close()
        gateway = Gateway(link, writer)
        await asyncio.gather(copy(reader, far_writer, lambda: 0, gateway.passes_request),
                             copy(far_reader, writer, lambda: link.response_delay, gateway.passes_response))

    async def serve(listener):
        tasks = []  # the event loop holds only weak references
        server = await asyncio.start_server(lambda *ends: tasks.append(asyncio.create_task(connect(*ends))),
                                            sock=listener)
        await server.serve_forever()

    link, listener = Link(), socket.create_server(address)
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    background(asyncio.run, serve(listener))
    return link
