"""A client of the HTTP API that outlasts every fault, and applies each write exactly once."""

from __future__ import annotations

import base64
import http.client
import itertools
import json
import random
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any
from urllib.parse import quote, urlencode

from patience import NotYet, Violation, patiently

Json = dict[str, Any]
Query = Mapping[str, object]

# `storageFull` is among them because every disk that a life fills gets room again.
TRANSIENT = {"notLeader", "noQuorum", "deadlineExceeded", "overloaded", "shuttingDown", "unreachable",
             "connectionLost", "requestTimeout", "storageFull"}


def encode(data: bytes) -> Json:
    return {"base64": base64.b64encode(data).decode()}


def decode(field: str | Json) -> bytes:
    return field.encode() if isinstance(field, str) else base64.b64decode(field["base64"])


def target(path: str, query: Query) -> str:
    return f"/v1/{path}?{urlencode(query, quote_via=quote)}"


def send(address: str, method: str, url: str, body: bytes | None = None, headers: Mapping[str, str] = {},
         seconds: float = 2) -> tuple[int, bytes]:
    """One attempt. Returns the status and the body."""
    connection = http.client.HTTPConnection(address, timeout=seconds)
    try:
        connection.request(method, url, body, headers)
        response = connection.getresponse()
        return response.status, response.read()
    except (OSError, http.client.HTTPException) as error:
        raise NotYet(f"{address}: {error!r}") from error
    finally:
        connection.close()


class Client:
    """For one thread at a time. A call returns the response, or the error if its `code` is among `expected`."""

    def __init__(self, addresses: Sequence[str]) -> None:
        self.addresses = addresses
        self.session = ""
        self.numbers = itertools.count(1)

    def open_session(self) -> None:
        self.session = self.call("POST", "sessions", {"ttl": "30d"})["id"]

    def write(self, method: str, path: str, query: Query = {}, body: bytes | Json | None = None,
              expected: Collection[str] = ()) -> Json:
        number = {"Idempotency-Key": f"{self.session}/{next(self.numbers)}"}
        return self.call(method, path, query, body, expected, number)

    def grant(self, lease: str, days: int) -> None:
        """By etcd's route, which takes an id. With random ids a seed would not give the same files twice."""
        request = json.dumps({"ID": lease, "TTL": days * 86_400}).encode()

        def attempt() -> None:
            status, text = send(random.choice(self.addresses), "POST", "/v3/lease/grant", request, seconds=5)
            if status != 200 and b"already exists" not in text:
                raise NotYet(text.decode())
        patiently("a new lease", attempt)

    def get(self, path: str, query: Query = {}, expected: Collection[str] = ()) -> Json:
        return self.call("GET", path, query, expected=expected)

    def pages(self, path: str, query: Query, expected: Collection[str] = ()) -> Iterator[Json]:
        yield (page := self.get(path, query, expected))
        while page.get("more"):
            yield (page := self.get(path, {**query, "cursor": page["cursor"]}, expected))

    def revision(self) -> int:
        """At least that of every acknowledged write."""
        return int(self.get("kv/none", {"prefix": 1, "count_only": 1})["revision"])

    def call(self, method: str, path: str, query: Query = {}, body: bytes | Json | None = None,
             expected: Collection[str] = (), headers: Mapping[str, str] = {}) -> Json:
        content = json.dumps(body).encode() if isinstance(body, dict) else body
        seconds = 1.0  # short at first, to get away from a member that is cut off

        def attempt() -> Json:
            nonlocal seconds
            address = random.choice(self.addresses)
            url = target(path, {**query, "timeout": f"{seconds * 1000:.0f}ms"})
            allowed, seconds = seconds + 0.5, min(seconds * 1.2, 30)
            status, text = send(address, method, url, content, {"Accept": "application/json", **headers}, allowed)
            answer: Json = json.loads(text)
            if status < 300 or answer["code"] in expected:
                return answer
            if answer["code"] in TRANSIENT:
                raise NotYet(f"{address}: {answer['code']}: {answer['message']}")
            raise Violation(f"{address} answered {method} {url[:200]} with {answer}")

        return patiently(f"an answer to {method} /v1/{path}", attempt)
