#!/usr/bin/env python3
"""Leads an election, holds a lock and prints every change under a prefix, with only the standard library.

usage: service.py NAME PREFIX URL...

It keeps going while a member with a quorum is reachable. It exits before its session can expire, and as soon as it sees
that its leadership or lock was broken: see "Elect a leader and hold a lock" in client/HTTP.md. With access control, set
COORDCTL_USER and COORDCTL_PASSWORD, or COORDCTL_TOKEN.
"""

import http.client
import json
import os
import signal
import sys
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from typing import Any
from urllib.parse import quote

TTL = 10
VALID_FOR = TTL * 0.8  # the rest is for clocks that run at different rates
# Both count suspend: the first on Linux, the second on macOS.
CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
closing = threading.Event()  # set once the work has ended


def stop(failure: threading.ExceptHookArgs) -> None:
    """Ends the process, and so the work, when any background task fails."""
    if not closing.is_set():
        try:
            print("stopped:", failure.exc_value, file=sys.stderr, flush=True)
        finally:
            os._exit(1)


def start(task: Callable[..., None], *arguments: object) -> None:
    threading.Thread(target=task, args=arguments, daemon=True).start()


class Refused(Exception):
    """A member's answer that repeating the request would not change."""


class Cluster:
    """Sends requests to one member, until that member fails."""

    def __init__(self, urls: list[str]) -> None:
        self.urls = urls
        self.current = 0
        self.headers: dict[str, str] = {}

    def open(self, method: str, path: str, timeout: float, body: object = None,
             headers: dict[str, str] | None = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"{self.urls[self.current]}/v1/{path}", data,
                                         {**self.headers, **(headers or {})}, method=method)
        try:
            return urllib.request.urlopen(request, timeout=timeout)
        except urllib.error.HTTPError as error:
            if error.code < 500 and error.code != 429:
                raise Refused(error.read().decode(errors="replace").strip()) from None
            raise

    def fail_over(self, failed: int) -> None:
        if self.current == failed:
            self.current = (failed + 1) % len(self.urls)
        time.sleep(0.1)

    def call(self, method: str, path: str, timeout: float = 2, body: object = None) -> tuple[Any, float]:
        """Repeats a request until a member answers. Returns the answer, and when the last attempt was sent."""
        while True:
            member, sent = self.current, time.clock_gettime(CLOCK)
            try:
                with self.open(method, path, timeout, body) as response:
                    return json.load(response), sent
            except (OSError, http.client.HTTPException):
                self.fail_over(member)

    def log_in(self) -> None:
        token = os.environ.get("COORDCTL_TOKEN")
        if (user := os.environ.get("COORDCTL_USER")) and (password := os.environ.get("COORDCTL_PASSWORD")):
            token = self.call("POST", "login", 10, {"user": user, "password": password})[0].get("token")
        if token:
            self.headers["Authorization"] = f"Bearer {token}"
            start(self.renew_login)

    def renew_login(self) -> None:
        """Using a token does not extend it."""
        while ttl_ms := self.call("POST", "login/renew")[0]["ttl_ms"]:
            time.sleep(ttl_ms / 1000 / 4)


class Session:
    """Ends the process when the session, or anything that it holds, may be lost."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster = cluster
        answer, self.renewed = cluster.call("POST", f"sessions?ttl={TTL}s&name={quote(name)}")
        self.id = answer["id"]
        start(self.renew)
        start(self.expire)

    def renew(self) -> None:
        while True:
            time.sleep(TTL / 5)
            _, self.renewed = self.cluster.call("POST", f"sessions/{self.id}/renew")

    def expire(self) -> None:
        """No member can tell a client that is cut off. Polls, because a sleep does not count suspend."""
        while time.clock_gettime(CLOCK) < self.renewed + VALID_FOR:
            time.sleep(0.1)
        raise TimeoutError("the session was not renewed in time")

    def hold(self, kind: str, name: str, arguments: str = "") -> int:
        """Waits in the queue of a "lock" or an "election", and returns the fencing token."""
        path = f"{kind}s/{quote(name)}?session={self.id}&wait=5s&keep_place{arguments}"
        while not (token := self.cluster.call("POST", path, 7)[0]["token"]):
            pass
        start(self.notice_break, f"_coord/{kind}/{name}", int(token))
        return int(token)

    def notice_break(self, key: str, token: int) -> None:
        """Renewals still succeed after a break. The key is created again for each holder."""
        after = token
        while True:
            answer, _ = self.cluster.call("GET", f"kv/{quote(key)}?after={after}&wait=1s")
            if any(event["type"] == "delete" or int(event["create_revision"]) != token for event in answer["events"]):
                raise RuntimeError(f"{key} was lost")
            after = answer["revision"]

    def close(self) -> None:
        """Lets the next holder start at once, so the work must have ended."""
        closing.set()
        try:
            self.cluster.open("DELETE", f"sessions/{self.id}", 2).close()
        except (OSError, http.client.HTTPException, Refused):
            pass  # the session expires by itself


def print_changes(cluster: Cluster, prefix: str) -> None:
    position: dict[str, str] = {}
    while True:
        member = cluster.current
        try:
            with cluster.open("GET", f"kv/{quote(prefix)}?prefix&progress=2s", 7,
                              headers={"Accept": "text/event-stream", **position}) as stream:
                for line in stream:
                    # A line without its end was cut off, and comes again from the next member.
                    if not line.startswith(b"data:") or not line.endswith(b"\n"):
                        continue
                    message = json.loads(line[5:])
                    if message["type"] == "error":
                        break
                    for event in message["events"]:
                        print(json.dumps(event), flush=True)
                    if not position:
                        print("watching", flush=True)
                    position = {"Last-Event-ID": str(message["revision"])}
        except (OSError, http.client.HTTPException):
            pass
        cluster.fail_over(member)


def main(name: str, prefix: str, *urls: str) -> None:
    threading.excepthook = stop
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    cluster = Cluster(list(urls))
    cluster.log_in()
    session = Session(cluster, name)
    try:
        print("leading with token", session.hold("election", "service", f"&value={quote(name)}"), flush=True)
        print("holding the lock with token", session.hold("lock", "service"), flush=True)
        print_changes(cluster, prefix)  # the work; its writes would carry ?guard=lock:service:TOKEN
    finally:
        session.close()


if __name__ == "__main__":
    if len(sys.argv) < 4:
        sys.exit(__doc__)
    try:
        main(*sys.argv[1:])
    except Refused as refusal:
        sys.exit(f"stopped: {refusal}")
