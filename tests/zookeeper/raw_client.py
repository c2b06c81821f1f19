"""A client of ZooKeeper's protocol on a plain socket. It never retries, pings or validates: a test sees every packet.

    with Client(member.address) as client:
        assert client.call(create("/a", b"data")).value == "/a"
        replies = client.pipeline([get_data("/a", watch=True), delete("/a")])
        assert client.take_events() == [Event(DELETED, "/a")]
"""

from __future__ import annotations

import base64
import hashlib
import socket
import ssl
import struct
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from harness import Cluster, eventually

SYSTEM_ERROR, ROLLED_BACK, UNIMPLEMENTED, BAD_ARGUMENTS = -1, -2, -6, -8
NO_NODE, NO_AUTH, BAD_VERSION, NO_CHILDREN_FOR_EPHEMERALS, NODE_EXISTS = -101, -102, -103, -108, -110
NOT_EMPTY, SESSION_EXPIRED, INVALID_ACL, AUTH_FAILED, NO_WATCHER, QUOTA_EXCEEDED = -111, -112, -114, -115, -121, -125
PERSISTENT, EPHEMERAL, SEQUENTIAL, EPHEMERAL_SEQUENTIAL, CONTAINER, TTL, TTL_SEQUENTIAL = range(7)
CREATED, DELETED, CHANGED, CHILDREN_CHANGED = range(1, 5)
READ, WRITE, CREATE, DELETE, ADMIN, ALL = 1, 2, 4, 8, 16, 31
EVENT_XID = -1


class Acl(NamedTuple):
    permissions: int
    scheme: str | None
    id: str | None


class Stat(NamedTuple):
    czxid: int
    mzxid: int
    ctime: int
    mtime: int
    version: int
    cversion: int
    aversion: int
    owner: int
    data_length: int
    children: int
    pzxid: int


class Reply(NamedTuple):
    xid: int
    zxid: int
    error: int
    value: Any  # None after an error


class Result(NamedTuple):
    """Of one operation in a multi. If `opcode` is -1, `value` is an error code."""
    opcode: int
    error: int
    value: Any


@dataclass(frozen=True)
class Event:
    type: int
    path: str | None
    state: int = 3  # connected
    zxid: int = field(default=-1, compare=False)  # ZooKeeper 3.8 sends -1, later releases the change's


OPEN = (Acl(ALL, "world", "anyone"),)
Text = str | bytes | None


def digest_id(credentials: str) -> str:
    """The id in an ACL for "user:password"."""
    return f"{credentials.partition(':')[0]}:{base64.b64encode(hashlib.sha1(credentials.encode()).digest()).decode()}"


def int32(*values: int) -> bytes:
    return struct.pack(f">{len(values)}i", *values)


def int64(value: int) -> bytes:
    return struct.pack(">q", value)


def buffer(value: Text) -> bytes:
    """A string, a buffer or a whole packet: the length, or -1 for null, then the bytes."""
    data = value.encode() if isinstance(value, str) else value
    return int32(-1) if data is None else int32(len(data)) + data


def acl_list(acl: Sequence[Acl] | None) -> bytes:
    if acl is None:
        return int32(-1)
    return int32(len(acl)) + b"".join(int32(each.permissions) + buffer(each.scheme) + buffer(each.id) for each in acl)


class Reader:
    """Decodes one packet."""

    def __init__(self, data: bytes) -> None:
        self.data, self.offset = data, 0

    def unpack(self, layout: str) -> tuple[Any, ...]:
        values = struct.unpack_from(f">{layout}", self.data, self.offset)
        self.offset += struct.calcsize(f">{layout}")
        return values

    def nothing(self) -> None:
        return None

    def int32(self) -> int:
        return int(self.unpack("i")[0])

    def buffer(self) -> bytes | None:
        return None if (size := self.int32()) == -1 else bytes(self.unpack(f"{size}s")[0])

    def string(self) -> str | None:
        return None if (data := self.buffer()) is None else data.decode(errors="surrogateescape")

    def strings(self) -> list[str | None]:
        return [self.string() for _ in range(self.int32())]

    def stat(self) -> Stat:
        return Stat(*self.unpack("4q3iq2iq"))

    def acl(self) -> list[Acl]:
        return [Acl(self.int32(), self.string(), self.string()) for _ in range(self.int32())]

    def results(self) -> list[Result]:
        results = []
        while not (header := self.unpack("i?i"))[1]:
            results.append(Result(header[0], header[2], DECODERS[header[0]](self)))
        assert header == (-1, True, -1), header
        return results


def with_stat(first: Callable[[Reader], Any]) -> Callable[[Reader], Any]:
    return lambda reader: (first(reader), reader.stat())


# What Reply.value holds, by opcode. The other replies have no body.
DECODERS: dict[int, Callable[[Reader], Any]] = {
    -1: Reader.int32, 1: Reader.string, 2: Reader.nothing, 3: Reader.stat, 4: with_stat(Reader.buffer), 5: Reader.stat,
    6: with_stat(Reader.acl), 7: Reader.stat, 8: Reader.strings, 9: Reader.string, 12: with_stat(Reader.strings),
    13: Reader.nothing, 14: Reader.results, 15: with_stat(Reader.string), 19: with_stat(Reader.string),
    21: with_stat(Reader.string), 22: Reader.results, 103: Reader.strings, 104: Reader.int32, 106: Reader.int32,
    102: Reader.buffer, 107: lambda reader: [(reader.string(), reader.string()) for _ in range(reader.int32())],
}


class Request(NamedTuple):
    opcode: int
    body: bytes = b""
    xid: int | None = None  # by default the connection's next


def create(path: Text, data: Text = b"", flags: int = PERSISTENT, acl: Sequence[Acl] | None = OPEN, *,
           stat: bool = False, ttl_ms: int | None = None) -> Request:
    """Picks the opcode as Java's client does: createTTL, createContainer, create2 (with `stat`) or create."""
    body = buffer(path) + buffer(data) + acl_list(acl) + int32(flags)
    if ttl_ms is not None:
        return Request(21, body + int64(ttl_ms))
    return Request(19 if flags == CONTAINER else 15 if stat else 1, body)


def delete(path: Text, version: int = -1) -> Request:
    return Request(2, buffer(path) + int32(version))


def exists(path: Text, watch: bool = False) -> Request:
    return Request(3, buffer(path) + bytes([watch]))


def get_data(path: Text, watch: bool = False) -> Request:
    return Request(4, buffer(path) + bytes([watch]))


def set_data(path: Text, data: Text, version: int = -1) -> Request:
    return Request(5, buffer(path) + buffer(data) + int32(version))


def get_acl(path: Text) -> Request:
    return Request(6, buffer(path))


def set_acl(path: Text, acl: Sequence[Acl] | None, version: int = -1) -> Request:
    return Request(7, buffer(path) + acl_list(acl) + int32(version))


def get_children(path: Text, watch: bool = False, *, stat: bool = False) -> Request:
    return Request(12 if stat else 8, buffer(path) + bytes([watch]))


def sync(path: Text = "/") -> Request:
    return Request(9, buffer(path))


def check(path: Text, version: int = -1) -> Request:
    return Request(13, buffer(path) + int32(version))


def multi(*operations: Request) -> Request:
    parts = [struct.pack(">i?i", each.opcode, False, -1) + each.body for each in operations]
    return Request(14, b"".join(parts) + struct.pack(">i?i", -1, True, -1))


def multi_read(*operations: Request) -> Request:
    return Request(22, multi(*operations).body)


def add_watch(path: Text, recursive: bool = False) -> Request:
    return Request(106, buffer(path) + int32(recursive))


def check_watches(path: Text, kind: int) -> Request:
    """Kinds: 1 child, 2 data, 3 any, 4 persistent, 5 recursive."""
    return Request(17, buffer(path) + int32(kind))


def remove_watches(path: Text, kind: int) -> Request:
    return Request(18, buffer(path) + int32(kind))


def set_watches(zxid: int, data: Sequence[Text] = (), exist: Sequence[Text] = (), child: Sequence[Text] = (),
                persistent: Sequence[Text] = (), recursive: Sequence[Text] = ()) -> Request:
    lists = [data, exist, child] + ([persistent, recursive] if persistent or recursive else [])
    body = int64(zxid) + b"".join(int32(len(paths)) + b"".join(map(buffer, paths)) for paths in lists)
    return Request(105 if persistent or recursive else 101, body, xid=-8)


def auth(credentials: Text, scheme: Text = "digest") -> Request:
    return Request(100, int32(0) + buffer(scheme) + buffer(credentials), xid=-4)


def get_ephemerals(prefix: Text = "/") -> Request:
    return Request(103, buffer(prefix))


def count_descendants(path: Text) -> Request:
    return Request(104, buffer(path))


PING, CLOSE_SESSION, WHO_AM_I = Request(11, xid=-2), Request(-11), Request(107)


def handshake(timeout_ms: int, session: int, password: bytes, zxid: int = 0, read_only: bool | None = False) -> bytes:
    return buffer(struct.pack(">iqiq", 0, zxid, timeout_ms, session) + buffer(password) +
                  (b"" if read_only is None else bytes([read_only])))


def connect(address: str, tls: ssl.SSLContext | None = None, timeout: float = 30) -> socket.socket:
    host, _, port = address.rpartition(":")
    connection = socket.create_connection((host, int(port)), timeout)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return tls.wrap_socket(connection, server_hostname=host) if tls else connection


def word(address: str, letters: str, tls: ssl.SSLContext | None = None, timeout: float = 30) -> str:
    """The answer to a four-letter word."""
    with connect(address, tls, timeout) as connection, connection.makefile("rb") as stream:
        connection.sendall(letters.encode())
        return stream.read().decode()


class Client:
    """One connection. The constructor does the handshake; `timeout_ms` is 0 afterwards if the session has expired.
    Every method raises ConnectionError if the server has closed the connection."""

    def __init__(self, address: str, timeout_ms: int = 30_000, session: int = 0, password: bytes = bytes(16),
                 zxid: int = 0, read_only: bool | None = False, tls: ssl.SSLContext | None = None) -> None:
        """With `read_only` None, the handshake is the old one of 44 bytes."""
        self.address, self.tls = address, tls
        self.zxid = zxid  # the highest in a reply
        self.events: list[Event] = []  # received, and not yet taken
        self.pending: list[tuple[int, int]] = []  # xid and opcode of the unanswered requests
        self.xid = 0
        self.socket = connect(address, tls)
        self.stream = self.socket.makefile("rb")
        try:
            self.socket.sendall(handshake(timeout_ms, session, password, zxid, read_only))
            self.handshake = self.read_packet()
        except OSError:
            self.disconnect()
            raise
        reader = Reader(self.handshake)
        _, self.timeout_ms, self.session = reader.unpack("iiq")
        self.password = reader.buffer() or b""

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.disconnect()

    def disconnect(self) -> None:
        """Leaves the session open. call(CLOSE_SESSION) ends it."""
        self.stream.close()
        self.socket.close()

    def resume(self, address: str | None = None) -> Client:
        """A new connection for the same session. This one is not closed."""
        return Client(address or self.address, self.timeout_ms, self.session, self.password, self.zxid, tls=self.tls)

    def read_packet(self) -> bytes:
        header = self.stream.read(4)
        packet = self.stream.read(size := int.from_bytes(header, "big"))
        if len(header) < 4 or len(packet) < size:
            raise ConnectionError("the server closed the connection")
        return packet

    def send(self, *requests: Request) -> None:
        """In one write, without waiting for replies."""
        packets = []
        for request in requests:
            self.xid += 1
            self.pending.append((self.xid if request.xid is None else request.xid, request.opcode))
            packets.append(buffer(int32(*self.pending[-1]) + request.body))
        self.socket.sendall(b"".join(packets))

    def receive(self) -> Reply | Event:
        """The next packet. Fails if it has bytes left over, or overtakes a reply; only the special xids may."""
        reader = Reader(self.read_packet())
        xid, zxid, error = reader.unpack("iqi")
        if xid == PING.xid and (xid, PING.opcode) not in self.pending:
            return self.receive()  # sent while a request waits
        packet: Reply | Event
        if xid == EVENT_XID:
            kind, state = reader.unpack("ii")
            packet = Event(kind, reader.string(), state, zxid)
        else:
            index = next((i for i, each in enumerate(self.pending) if each[0] == xid or each[0] >= 0 <= xid), None)
            assert index is not None and self.pending[index][0] == xid, f"xid {xid}, expected {self.pending[:3]}"
            decode = DECODERS.get(self.pending.pop(index)[1], Reader.nothing)
            packet = Reply(xid, zxid, error, None if error and decode is not Reader.buffer else decode(reader))
            self.zxid = max(self.zxid, zxid)
        assert reader.offset == len(reader.data), f"{reader.data[reader.offset:]!r} follows {packet}"
        return packet

    def reply(self) -> Reply:
        """The next reply. Events before it are added to `events`."""
        while isinstance(packet := self.receive(), Event):
            self.events.append(packet)
        return packet

    def call(self, request: Request) -> Reply:
        return self.pipeline([request])[0]

    def ok(self, request: Request) -> Any:
        """The value of a call that must succeed."""
        reply = self.call(request)
        assert reply.error == 0, f"error {reply.error} for {request}"
        return reply.value

    def pipeline(self, requests: Sequence[Request]) -> list[Reply]:
        """Sends all before it reads, so keep them within the sockets' buffers: a few thousand small ones."""
        self.send(*requests)
        return [self.reply() for _ in requests]

    def take_events(self) -> list[Event]:
        """The events of all writes that have been answered so far, on any connection."""
        self.call(sync())
        events, self.events = self.events, []
        return events


class Coord(Cluster):
    """A cluster that has started once every member accepts sessions."""

    def start(self) -> None:
        super().start()
        for member in self.members:
            eventually(f"{member.name} accepts sessions", lambda: self.accepts_sessions(member.address, member.tls))

    @staticmethod
    def accepts_sessions(address: str, tls: ssl.SSLContext | None) -> bool:
        with Client(address, tls=tls) as client:
            client.call(CLOSE_SESSION)
            return True
