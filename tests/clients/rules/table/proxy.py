"""The scripted proxy. It understands HTTP, and passes other protocols on in pieces. All proxies share one thread."""

import asyncio
import contextlib
import json
import logging
import re
import ssl
import threading
from dataclasses import dataclass

from harness import free_port

CUT, SILENCE = "closes the connection", "never responds"
_loop, _tasks = asyncio.new_event_loop(), set()
logging.getLogger("asyncio").setLevel(logging.ERROR)  # it warns of writes to a connection that was cut
threading.Thread(target=_loop.run_forever, daemon=True).start()


def page(status, body="", cluster=None):
    """A whole response. With a cluster's id, it passes for a member's."""
    body = body if isinstance(body, str) else json.dumps(body)
    header = "" if cluster is None else f"Coord-Cluster: {cluster}\r\n"
    return f"HTTP/1.1 {status} Page\r\n{header}Coord-Revision: 9\r\nContent-Length: {len(body)}\r\n\r\n{body}"


def refusal(status, code, cluster=None):
    text = page(status, {"status": status, "code": code, "message": "scripted", "outcome": "notApplied"}, cluster)
    return text.replace("\r\n", "\r\nContent-Type: application/problem+json\r\n", 1)


def replacing(old, new):
    """A script that edits each request."""
    return lambda request: setattr(request, "text", re.sub(old, new, request.text))


def in_turn(pattern, *answers):
    """A script that gives these answers to the requests that match, and then lets all pass. `left` has the rest."""
    def script(request):
        return script.left.pop(0) if script.left and re.search(pattern, request.text) else None
    script.left = list(answers)
    return script


def always(pattern, answer):
    return lambda request: answer if re.search(pattern, request.text) else None


@dataclass
class Request:
    text: str  # head and body, in Latin-1; a script may change it
    connection: int  # from 1
    certificate: str | None  # the client's, in PEM, if the proxy ends TLS
    is_early: bool  # no member had responded here yet


class Proxy:
    def __init__(self, target, script=None, host="127.0.0.1", port=None, tls=None):
        self.target, self.script, self.tls = target, script, tls
        self.host, self.port = host, port or free_port()
        self.address = str(self)  # so that it can be another proxy's target
        self.delay = 0  # of each response, in seconds
        self.members = None  # the proxies that /v1/members lists; the first one leads
        self.version = None  # for the header Coord-Members; "" removes it
        self.requests, self.dials, self._has_answered, self._writers, self._server = [], 0, False, [], None
        self.up()

    def __str__(self):
        return f"{self.host}:{self.port}"

    def sent(self, pattern=""):
        return [request for request in self.requests if re.search(pattern, request.text)]

    def up(self):
        self._server = self._server or self._run(asyncio.start_server(self._serve, self.host, self.port, ssl=self.tls))

    def down(self):
        """Refuses connections."""
        self.cut(self._server)
        self._server = None

    def cut(self, server=None):
        """Closes the open connections."""
        async def cut():
            server and server.close()
            while self._writers:
                with contextlib.suppress(AttributeError):  # Python 3.11, if TLS was closed twice
                    self._writers.pop().transport.abort()
        self._run(cut())

    def switch(self, script=None, target=None):
        """Also closes the open connections."""
        self.script, self.target = script, target or self.target
        self.cut()

    def _run(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, _loop).result()

    async def _serve(self, reader, near):
        self.dials += 1
        self._writers.append(near)
        number, member, edits = self.dials, self.target, []
        der = self.tls and near.get_extra_info("ssl_object").getpeercert(True)
        with contextlib.suppress(OSError, EOFError), contextlib.closing(near), contextlib.ExitStack() as stack:
            data, far = await reader.read(1 << 16), None
            is_http = re.match(rb"[A-Z]{3}", data)
            while data:
                while is_http and len(data) < _length(data):
                    data += await reader.read(1 << 16) or await reader.readexactly(1)
                size = _length(data) if is_http else len(data)
                request = Request(data[:size].decode("latin-1"), number, der and ssl.DER_cert_to_PEM_cert(der),
                                  not self._has_answered)
                self.requests.append(request)
                if (answer := self.script and self.script(request)) is CUT:
                    return
                if answer is SILENCE:
                    while await reader.read(1 << 16):
                        pass
                elif isinstance(answer, str):
                    await self._send(near, answer)
                else:
                    if not far:
                        responses, far = await asyncio.open_connection("127.0.0.1", member.port)
                        stack.callback(far.close)
                        _tasks.add(task := asyncio.create_task(self._return(responses, near, member, edits, is_http)))
                        task.add_done_callback(_tasks.discard)
                    edits.append(answer)
                    far.write(request.text.encode("latin-1"))
                data = data[size:] or await reader.read(1 << 16)

    async def _return(self, responses, near, member, edits, is_http):
        with contextlib.suppress(OSError, EOFError), contextlib.closing(near):
            while data := await (responses.readuntil(b"\r\n\r\n") if is_http else responses.read(1 << 16)):
                is_final = is_http and not data.startswith(b"HTTP/1.1 1")
                data += await responses.readexactly(_length(data) - len(data)) if is_final else b""
                text = data.decode("latin-1")
                if len(str(self)) == len(member.address):  # so that discovery leads no client past the proxy
                    text = text.replace(member.address, str(self))
                if is_final:
                    text = (edits.pop(0) or str)(self._describe_members(text))
                await self._send(near, text)
                if is_final and re.search(rb"(?i)\r\ntransfer-encoding: chunked", data):
                    while (size := await responses.readline()) and int(size, 16):
                        near.write(size + await responses.readexactly(int(size, 16) + 2))
                    near.write(size + await responses.readline())
                elif is_final and not re.search(rb"(?i)\r\ncontent-length|^HTTP/1.1 204", data):
                    is_http = False  # the body lasts until the connection ends

    async def _send(self, near, text):
        await asyncio.sleep(self.delay)
        self._has_answered |= "\r\nCoord-Cluster: " in text
        near.write(text.encode("latin-1"))
        if "\r\nConnection: close\r\n" in text and "\r\nContent-Type: text/event-stream" not in text:
            near.close()

    def _describe_members(self, text):
        head, body = text.split("\r\n\r\n", 1)
        if self.version is not None:
            head = re.sub(r"\r\nCoord-Members: \d+", "", head)
            head += f"\r\nCoord-Members: {self.version}" if self.version != "" else ""
        if self.members and '"members":' in body:
            view = json.loads(body)
            listed = [view["members"][0] | {"name": f"n{each.port}", "id": str(each.port), "endpoint": str(each),
                                            "role": "voter" if index else "leader"}
                      for index, each in enumerate(self.members)]
            body = json.dumps(view | {"member": str(self.port), "leader": listed[0]["id"], "members": listed})
            head = re.sub(r"(?<=Content-Length: )\d+", str(len(body)), head)
        return f"{head}\r\n\r\n{body}"


def _length(data):
    """Of the first message, or more than has arrived."""
    head, end, _ = data.partition(b"\r\n\r\n")
    found = re.search(rb"(?i)\r\ncontent-length: (\d+)", head)
    return len(head) + 4 + int(found[1] if found and end else 0)
