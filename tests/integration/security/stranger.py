"""A client without a credential, which asks for keys, backups and users in every protocol.

Also the private network for such tests, in which all of 10.9.0.0/24 is this machine.
"""

import base64
import contextlib
import http.client
import itertools
import json
import os
import ssl
import struct
import subprocess
import sys
import threading
import unittest

from harness import BIN, ENVIRONMENT, ROOT, eventually, skip

sys.path += [str(ROOT / "tests/zookeeper"), str(ROOT / "tests/integration/load")]
import grpc_test as h2  # noqa: E402
import raw_client as zk  # noqa: E402

KEY = "secret"
OF_ANOTHER_PROTOCOL = http.client.HTTPException, struct.error, UnicodeDecodeError
NAMES = (f"intruder{number}" for number in itertools.count())
NAMES_LOCK = threading.Lock()


def main_in_private_network():
    if sys.argv[1:2] != ["inside"]:
        unshare = ["unshare", "--map-root-user", "--net"]
        if subprocess.run([*unshare, "true"]).returncode != 0:
            skip("there are no user namespaces")
        setup = 'PATH=$PATH:/usr/sbin:/sbin; ip link set lo up && ip address add 10.9.0.250/24 dev lo && exec "$@"'
        os.execvp("unshare", [*unshare, "sh", "-c", setup, "sh", sys.executable, "-B", sys.argv[0], "inside",
                              *sys.argv[1:]])
    unittest.main(argv=sys.argv[1:], warnings="ignore")  # of the sockets that failed handshakes leave open


def new_name():
    with NAMES_LOCK:
        return next(NAMES)


def b64(text):
    return base64.b64encode(text.encode()).decode()


class Stranger:
    """At one port, over TLS if it has the CA. Each question returns whether it was served: "no such key" counts."""

    def __init__(self, address, ca=None, seconds=20):
        self.address, self.ca, self.seconds = address, ca, seconds
        self.tls = ssl.create_default_context(cafile=ca) if ca else None
        watch = {"create_request": {"key": b64(KEY)}}
        self.raw = {
            "http key": lambda: self.http("GET", f"/v1/kv/{KEY}"),
            "http stale key": lambda: self.http("GET", f"/v1/kv/{KEY}?consistency=local"),
            "http names": lambda: self.http("GET", "/v1/keys/"),
            "http watch": lambda: self.http("GET", f"/v1/kv/{KEY}?list", Accept="text/event-stream"),
            "http backup": lambda: self.http("GET", "/v1/snapshot?local"),
            "http users": lambda: self.http("GET", "/v1/users"),
            "http new user": lambda: self.http("POST", "/v1/users", {"name": new_name()}),
            "json key": lambda: self.http("POST", "/v3/kv/range", {"key": b64(KEY), "serializable": True}),
            "json watch": lambda: self.http("POST", "/v3/watch", watch),
            "json backup": lambda: self.http("POST", "/v3/maintenance/snapshot", {}),
            "json users": lambda: self.http("POST", "/v3/auth/user/list", {}),
            "json new user": lambda: self.http("POST", "/v3/auth/user/add",
                                               {"name": new_name(), "options": {"no_password": True}}),
            "grpc key": lambda: self.grpc("KV/Range", self.field(KEY) + b"\x38\x01"),  # serializable
            "grpc backup": lambda: self.grpc("Maintenance/Snapshot", b""),
            "grpc users": lambda: self.grpc("Auth/UserList", b""),
            "grpc new user": lambda: self.grpc("Auth/UserAdd", self.field(new_name()) + b"\x1a\x02\x08\x01"),
            "zookeeper node": self.node,
            "zookeeper word": lambda: "Sessions" in zk.word(address, "dump", self.tls, seconds),
        }
        self.native = {
            "native key": lambda: self.coordctl("get", "--stale", KEY).returncode in (0, 3),
            "native backup": lambda: self.coordctl("snapshot", "save", "-").stdout != b"",
            "native users": lambda: self.coordctl("user", "list").returncode == 0,
            "native new user": lambda: self.coordctl("user", "add", new_name(), "--no-password").returncode == 0,
        }
        self.questions = self.raw | self.native

    def served(self, questions=None):
        """Asks once, and returns the names of the questions that were served."""
        names = set()
        for name, ask in (questions or self.questions).items():
            with contextlib.suppress(OSError, *OF_ANOTHER_PROTOCOL):
                if ask():
                    names.add(name)
        return names

    def http(self, method, target, body=None, **headers):
        link = (http.client.HTTPSConnection(self.address, timeout=self.seconds, context=self.tls) if self.tls
                else http.client.HTTPConnection(self.address, timeout=self.seconds))
        with contextlib.closing(link):
            link.request(method, target, None if body is None else json.dumps(body), headers)
            response = link.getresponse()
            if response.status == 200 and target in ("/v3/watch", "/v3/maintenance/snapshot"):
                first = json.loads(response.readline())
                return "result" in first and not first["result"].get("canceled")
            return response.status < 300 or b"keyNotFound" in response.read()

    @staticmethod
    def field(text):
        return b"\x0a" + struct.pack("B", len(text)) + text.encode()

    def grpc(self, method, message):
        with contextlib.closing(h2.Client(self.address, self.tls, self.seconds)) as client:
            client.send(h2.PREFACE + h2.frame(h2.SETTINGS, 0, 0) + client.request(f"/etcdserverpb.{method}", message))
            flags, stream, _ = next(client.frames(h2.HEADERS), (0, 0, None))
            return stream == client.stream and not flags & h2.END_STREAM  # a failure has no message to follow

    def node(self):
        with zk.Client(self.address, tls=self.tls) as client:
            client.socket.settimeout(min(self.seconds, 3))  # the member awaits a password for longer
            return client.call(zk.get_data(f"/{KEY}")).error in (0, zk.NO_NODE)

    def coordctl(self, *words):
        flags = ["--endpoints", self.address, "--stay", "--timeout", f"{self.seconds}s"]
        return subprocess.run([BIN / "coordctl", *flags, *(["--tls-ca", self.ca] if self.ca else []), *words],
                              env=ENVIRONMENT, stdin=subprocess.DEVNULL, capture_output=True)


class Probe:
    """As a context manager, asks all the time at all these addresses, with and without TLS."""

    def __init__(self, addresses, ca):
        self.served, self.failures = set(), []
        self.ending = threading.Event()
        strangers = [Stranger(address, each, seconds=1) for address in addresses for each in (None, ca)]
        self.work = [(stranger, part) for stranger in strangers for part in (stranger.raw, stranger.native)]
        self.asked = [0] * len(self.work)
        self.threads = [threading.Thread(target=self.run, args=[number]) for number in range(len(self.work))]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.ending.set()
        for thread in self.threads:
            thread.join()

    def run(self, number):
        stranger, questions = self.work[number]
        try:
            for name in itertools.cycle(questions):
                if stranger.served({name: questions[name]}):
                    self.served.add((stranger.address, stranger.ca is not None, name))
                self.asked[number] += 1
                if self.ending.wait(0.05 if questions is stranger.raw else 0.5):  # leaves the members a processor
                    return
        except Exception as error:
            self.failures.append(error)

    def await_round(self):
        """Until every question has been asked again everywhere."""
        due = [asked + 1 + len(questions) for asked, (_, questions) in zip(self.asked, self.work)]
        eventually("the probe has asked everything", lambda: self.failures or all(map(int.__ge__, self.asked, due)), 90)
        assert not self.failures, self.failures
