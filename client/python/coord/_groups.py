"""Observers of a group: views of its mirror keys `shards`, `worker/SESSION` and `owner/NUMBER`."""

import zlib
from dataclasses import dataclass

from ._errors import Error, invalid
from ._values import Data, to_bytes, to_text
from ._views import AsyncView, BaseView, Snapshot, View

_BEFORE_NAME, _AFTER_NAME = "_coord/group/", "/@"


@dataclass(frozen=True)
class Peer:
    """A worker of a group, and what it has published."""

    session: int
    value: bytes

    @property
    def text(self) -> str:
        """The value, decoded as UTF-8."""
        return self.value.decode()


@dataclass(frozen=True)
class Owner(Peer):
    """The worker that owns a shard, and the fencing token of that grant."""

    shard: int
    token: int


def shard_of(key: Data, shards: int) -> int:
    """The number of the key's shard, which is the same in every client."""
    if shards < 1:
        raise invalid(f"the number of shards must be positive, not {shards}")
    return zlib.crc32(to_bytes(key)) % shards


def mirror_of(group: Data) -> bytes:
    if not (name := to_text(group)) or _AFTER_NAME in name:
        raise invalid(f"a group's name must not be empty or contain {_AFTER_NAME!r}")
    return to_bytes(_BEFORE_NAME + name + _AFTER_NAME)


class _Routing(BaseView):
    @property
    def workers(self) -> list[Peer]:
        start = f"{self.prefix}worker/"
        return [Peer(int(key.removeprefix(start)), item.value) for key, item in self.snapshot.items()
                if key.startswith(start)]

    @property
    def owners(self) -> list[Owner | None]:
        """One for each shard."""
        snapshot = self.snapshot
        return [self._owner(snapshot, shard) for shard in range(self._count(snapshot))]

    def owner_of(self, key: Data) -> Owner:
        """The owner of the key's shard. It does not wait: without an owner it raises the error "lockNotFound"."""
        snapshot = self.snapshot
        if (count := self._count(snapshot)) and (owner := self._owner(snapshot, shard_of(key, count))):
            return owner
        name = self.prefix.removeprefix(_BEFORE_NAME).removesuffix(_AFTER_NAME)
        lacks = f"owner of shard {shard_of(key, count)}" if count else "worker with shards"
        raise Error("lockNotFound", f"the group {name!r} has no {lacks}")

    def _count(self, snapshot: Snapshot) -> int:
        item = snapshot.get(f"{self.prefix}shards")
        return int(item.value) if item else 0

    def _owner(self, snapshot: Snapshot, shard: int) -> Owner | None:
        grant = snapshot.get(f"{self.prefix}owner/{shard}")
        # In a large change, a worker's key is deleted some revisions before those of its shards.
        if grant and (worker := snapshot.get(f"{self.prefix}worker/{grant.text}")):
            return Owner(int(grant.value), worker.value, shard, grant.create_revision)
        return None


class Group(_Routing, View):
    """A local copy of a group's workers and owners. Iterate over it to wait for changes."""


class AsyncGroup(_Routing, AsyncView):
    """Like Group. It starts at `async with`."""
