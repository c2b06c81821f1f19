"""What the keys under PREFIX must be, now and at every revision that is not compacted."""

from __future__ import annotations

import bisect
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from api import Json, decode
from patience import Violation, require

PREFIX = b"k/"
NO_LEASE = "0"


class Record(NamedTuple):
    value: bytes
    created: int
    modified: int
    version: int
    lease: str

    @staticmethod
    def parse(item: Json) -> Record:
        return Record(decode(item["value"]), item["create_revision"], item["mod_revision"], item["version"],
                      item["lease"])

    def __repr__(self) -> str:
        return (f"{brief(self.value)} (created {self.created}, modified {self.modified}, version {self.version}, "
                f"lease {self.lease})")


class Put(NamedTuple):
    key: bytes
    value: bytes
    lease: str = NO_LEASE


class Change(NamedTuple):
    before: Record | None
    after: Record | None


@dataclass(frozen=True)
class Write:
    """The changes of one request. Its revisions are somewhere in `first` to `last`, if the response does not say."""

    first: int
    last: int
    changes: dict[bytes, Change]


def brief(data: bytes) -> str:
    return repr(data) if len(data) <= 40 else f"{data[:20]!r}...{data[-12:]!r} of {len(data)} bytes"


def require_equal(what: str, found: Mapping[bytes, object], wanted: Mapping[bytes, object]) -> None:
    if found != wanted:
        wrong = sorted(key for key in found.keys() | wanted.keys() if found.get(key) != wanted.get(key))
        raise Violation(f"{what}: {len(wrong)} keys differ from the model. {brief(wrong[0])} is "
                        f"{found.get(wrong[0])}, and should be {wanted.get(wrong[0])}")


def is_atomic(keys: Collection[bytes]) -> bool:
    """Whether a delete of these keys must take one revision, even with inline values on a full disk."""
    return sum(3 * len(key) + 768 for key in keys) < 4 << 20


def footprint(key: bytes, value: bytes) -> int:
    """Roughly the space that a record takes: a lease lists the key again, and a large record fills whole pages."""
    size = 2 * len(key) + len(value) + 100
    return size if size < 2000 else size + 4096


class Model:
    def __init__(self, keys: Mapping[bytes, Record], revision: int) -> None:
        self.keys = dict(keys)
        self.revision = revision  # the highest that a response has shown
        self.history: list[Write] = []
        self.history_start = revision  # `history` has every write after this revision

    def put(self, revision: int, puts: Iterable[Put]) -> None:
        changes = {}
        for key, value, lease in puts:
            old = self.keys.get(key)
            created, version = (old.created, old.version) if old else (revision, 0)
            self.keys[key] = Record(value, created, revision, version + 1, lease)
            changes[key] = Change(old, self.keys[key])
        self._record(Write(revision, revision, changes))

    def delete(self, revision: int, keys: list[bytes], exact: bool = True) -> None:
        """Unless `exact`, the keys were deleted at some time up to that revision."""
        if keys:
            first = revision if exact and is_atomic(keys) else self.revision + 1
            self._record(Write(first, revision, {key: Change(self.keys.pop(key), None) for key in keys}))

    def _record(self, write: Write) -> None:
        require(write.last > self.revision, f"a write got revision {write.last} after revision {self.revision}")
        self.revision = write.last
        self.history.append(write)

    def forget_through(self, revision: int) -> None:
        while self.history and self.history[0].last <= revision:
            self.history_start = self.history.pop(0).last

    def write_at(self, revision: int) -> Write | None:
        place = bisect.bisect_left(self.history, revision, key=lambda write: write.last)
        return self.history[place] if place < len(self.history) and self.history[place].first <= revision else None

    def under(self, prefix: bytes, after: Write | None = None) -> dict[bytes, Record]:
        """The keys with that prefix: now, or as an earlier write left them."""
        keys = {key: record for key, record in self.keys.items() if key.startswith(prefix)}
        for write in reversed(self.history if after else []):
            if write is after:
                break
            for key, change in write.changes.items():
                if change.before is None:
                    keys.pop(key, None)
                elif key.startswith(prefix):
                    keys[key] = change.before
        return keys

    def folders(self) -> list[bytes]:
        return sorted({folder_of(key) for key in self.keys})

    def live_bytes(self) -> int:
        return sum(footprint(key, record.value) for key, record in self.keys.items())

    def history_bytes(self) -> int:
        return sum(footprint(key, record.value) for write in self.history for key, change in write.changes.items()
                   for record in change if record)


def folder_of(key: bytes) -> bytes:
    """Keys are named PREFIX, a folder, a slash, and anything."""
    return key[:key.index(b"/", len(PREFIX)) + 1]
