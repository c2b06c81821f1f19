"""The results of operations, and how bytes and durations are encoded in the HTTP API."""

import base64
import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any

from ._errors import invalid

Data = str | bytes
Json = dict[str, Any]


@dataclass(frozen=True)
class Item:
    """A key and its value. Bytes of a key that are not UTF-8 are lone surrogates, as in Python's file names."""

    key: str
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int  # 0: none
    # Seconds left of the key's own TTL. None without one, and in a watch or view. It differs from read to read, so
    # comparisons leave it out.
    remaining: float | None = field(default=None, kw_only=True, compare=False)

    @property
    def text(self) -> str:
        """The value, decoded as UTF-8."""
        return self.value.decode()


@dataclass(frozen=True)
class Event(Item):
    """A change of a key, made at `mod_revision`."""

    deleted: bool
    previous: Item | None  # only if the watch asks for it


@dataclass(frozen=True)
class Page:
    """Keys as of one revision. Iterating over it yields the items."""

    items: Sequence[Item]
    revision: int
    cursor: str | None  # continues a list that its limit has cut short

    def __iter__(self) -> Iterator[Item]:
        return iter(self.items)

    def __len__(self) -> int:
        return len(self.items)


@dataclass(frozen=True)
class Result:
    """The result of a write, a transaction, or an operation in one. The fields of other operations are empty."""

    revision: int
    succeeded: bool  # txn: all conditions were true. It is also the truth value of the result.
    results: Sequence["Result"]  # txn: one for each operation of the branch that ran
    items: Sequence[Item]  # get
    more: bool  # get: the range has further keys
    previous: Sequence[Item]  # put and delete, if asked for: what they replaced
    deleted: int  # delete: the number of keys
    number: int  # increment: the new value
    key: str  # sequential: the new key

    def __bool__(self) -> bool:
        return self.succeeded


@dataclass(frozen=True)
class Leader:
    """The leader of an election: what it has published, and its fencing token."""

    value: bytes
    token: int

    @property
    def text(self) -> str:
        """The value, decoded as UTF-8."""
        return self.value.decode()


@dataclass(frozen=True)
class Claimant:
    """A session that holds or awaits a lock."""

    session: int
    token: int  # 0 for a waiter
    name: str  # of its client
    host: str
    pid: int
    user: str  # empty without a login
    since: datetime | None
    shared: bool
    take: int


@dataclass(frozen=True)
class Claims:
    """The claims on a lock or an election."""

    holders: Sequence[Claimant]
    waiters: Sequence[Claimant]  # in the order of the queue
    delayed: Sequence[Claimant]  # former holders whose delay has not ended


def to_bytes(data: Data) -> bytes:
    if isinstance(data, str):
        return data.encode(errors="surrogateescape")
    if isinstance(data, (bytes, bytearray, memoryview)):
        return bytes(data)
    raise TypeError(f"keys, names and values must be str or bytes, not {type(data).__name__}")


def to_text(data: Data) -> str:
    return to_bytes(data).decode(errors="surrogateescape")


def to_json(data: Data) -> str | Json:
    raw = to_bytes(data)
    text = raw.decode(errors="surrogateescape")
    # JSON's escapes would make a control character six times as long.
    return text if text.isprintable() else {"base64": base64.b64encode(raw).decode()}


def check_seconds(**durations: object) -> None:
    for name, value in durations.items():
        if isinstance(value, str | timedelta):
            raise TypeError(f"{name} must be a number of seconds, not {value!r}")


def to_duration(seconds: float) -> str:
    check_seconds(duration=seconds)
    if not 0 <= seconds < math.inf:
        raise invalid(f"a duration must be a number of seconds that is not negative, not {seconds}")
    return f"{math.ceil(seconds * 1000)}ms"


def read_bytes(field: Data | Json) -> bytes:
    if isinstance(field, str):
        return field.encode()
    return field if isinstance(field, bytes) else base64.b64decode(field["base64"])


def read_key(field: Data | Json) -> str:
    return field if isinstance(field, str) else read_bytes(field).decode(errors="surrogateescape")


def _read_fields(json: Json) -> tuple[str, bytes, int, int, int, int]:
    return (read_key(json["key"]), read_bytes(json.get("value", "")), int(json["create_revision"]),
            int(json["mod_revision"]), int(json["version"]), int(json["lease"]))


def read_item(json: Json) -> Item:
    return Item(*_read_fields(json), remaining=int(json.get("remaining_ms", 0)) / 1000 or None)


def read_event(json: Json) -> Event:
    previous = read_item(json["previous"]) if json.get("previous") else None
    return Event(*_read_fields(json), json["type"] == "delete", previous)


def read_claimant(json: Json) -> Claimant:
    return Claimant(int(json["session"]), int(json["token"]), read_key(json["name"]), read_key(json["host"]),
                    json["pid"], json.get("user") or "", json["since"] and datetime.fromisoformat(json["since"]),
                    json.get("mode") == "shared", json.get("take", 1))


def read_result(json: Json, revision: int) -> Result:
    previous = json.get("previous") or []
    return Result(revision=revision, succeeded=json.get("succeeded", True),
                  results=[read_result(each, revision) for each in json.get("results", [])],
                  items=[read_item(each) for each in json.get("items", [])], more=json.get("more", False),
                  previous=[read_item(each) for each in ([previous] if isinstance(previous, dict) else previous)],
                  deleted=int(json.get("deleted", 0)), number=int(json.get("number", 0)),
                  key=read_key(json.get("key", "")))
