#!/usr/bin/env python3
"""Leads an election, holds a lock and prints every change under a prefix, with only the standard library.

usage: service.py NAME PREFIX URL...

It keeps going while any member is reachable, and exits when its session has expired.
"""

import http.client
import itertools
import json
import os
import sys
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import Any
from urllib.parse import quote

name, prefix, *urls = sys.argv[1:]
TTL = 10


def members() -> Iterator[str]:
    """Yields the members in turn, with a pause before each retry."""
    for url in itertools.cycle(urls):
        yield url
        time.sleep(0.1)


def call(path: str, timeout: float = 2) -> Any:
    """Sends a POST that is safe to repeat, until a member answers it."""
    for url in members():
        try:
            with urllib.request.urlopen(f"{url}/v1/{path}", b"", timeout) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            if error.code < 500 and error.code != 429:
                print(json.load(error)["message"], file=sys.stderr, flush=True)
                os._exit(1)
        except (OSError, http.client.HTTPException):
            pass


def renew(session: str) -> None:
    while call(f"sessions/{session}/renew"):
        time.sleep(TTL / 4)


def acquire(path: str) -> int:
    """Waits in the queue, and returns the fencing token."""
    while True:
        if token := call(f"{path}&wait=5s&keep_place", timeout=7)["token"]:
            return int(token)


def watch() -> None:
    position: dict[str, str] = {}
    for url in members():
        request = urllib.request.Request(f"{url}/v1/kv/{quote(prefix)}?prefix&progress=2s",
                                         headers={"Accept": "text/event-stream", **position})
        try:
            with urllib.request.urlopen(request, timeout=7) as stream:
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
        except urllib.error.HTTPError as error:
            if error.code < 500 and error.code != 429:
                sys.exit(json.load(error)["message"])
        except (OSError, http.client.HTTPException):
            pass


session = call(f"sessions?ttl={TTL}s&name={quote(name)}")["id"]
threading.Thread(target=renew, args=[session], daemon=True).start()
print("leading with token", acquire(f"elections/service?session={session}&value={quote(name)}"), flush=True)
print("holding the lock with token", acquire(f"locks/service?session={session}"), flush=True)
watch()
