"""Long polls for the changes of keys.

A poll takes a connection, and has one range. So when a client has many watches, the further ones share a poll of their
common prefix, whose events are distributed here. If that poll is refused, they take turns with polls of their own.
"""

import asyncio
import os
from collections import defaultdict
from dataclasses import dataclass, replace
from typing import Generic, TypeVar

from ._cluster import Call, Cluster, Lane
from ._errors import TRANSIENT, Error
from ._http import Request
from ._pool import Use
from ._tasks import now, spawn
from ._values import Event, Json, read_event, to_bytes

T = TypeVar("T")

# A silent member delays an event by at most their sum.
_POLL, _PATIENCE = 2.0, 1.0
_UNSHARED = 32
_GROUPS_MAX = 8  # by the first part of the key, so that a shared poll gets few events that nobody wants
_PROGRESS_INTERVAL = 10.0  # at which the watches of a group learn its revision
_REFUSAL_LASTS = 60.0


@dataclass
class Batch(Generic[T]):
    items: list[tuple[int, T]]  # each with its revision; no revision is split between batches
    revision: int  # nothing up to this one is missing


@dataclass(frozen=True)
class Subject:
    key: bytes
    prefix: bool = False
    previous: bool = False


class Polls:
    def __init__(self, cluster: Cluster, polls_max: int) -> None:
        self._cluster = cluster
        self._unshared = asyncio.Semaphore(min(_UNSHARED, polls_max))
        self._turns = asyncio.Semaphore(polls_max)
        self._reads = Lane(32, patient=True)
        self._groups: dict[tuple[bytes, bool], _Group] = {}

    async def read(self, subject: Subject, after: int | None) -> Batch[Event]:
        """The changes after the revision (None: now) that have already happened."""
        call = Call(_request(subject, {"after": after, "wait": "0ms"}), self._cluster.deadline())
        return _read_batch((await self._cluster.call(call, self._reads)).json)

    async def wait(self, subject: Subject, after: int) -> Batch[Event]:
        """The next changes, or after a while none."""
        if not self._unshared.locked() and now() > self._cluster.poll_refused_at + _REFUSAL_LASTS:
            async with self._unshared:
                return await _poll(self._cluster, subject, after)
        group = self._group_for(subject, after)
        if not group.refused_until and (batch := await self._share(group, subject, after)):
            return batch
        return await self.wait_alone(subject, after)

    async def wait_alone(self, subject: Subject, after: int) -> Batch[Event]:
        """Like wait(), with a poll of its own. A shared one does not report an outage."""
        async with self._turns:
            return await _poll(self._cluster, subject, after)

    def _group_for(self, subject: Subject, after: int) -> "_Group":
        self._groups = {name: group for name, group in self._groups.items() if group.is_in_use()}
        name = subject.key[:subject.key.find(b"/", 1) + 1], subject.previous
        if name not in self._groups and len(self._groups) >= _GROUPS_MAX:
            name = b"", subject.previous
        if name not in self._groups:
            self._groups[name] = _Group(self._cluster, subject, after)
        return self._groups[name]

    async def _share(self, group: "_Group", subject: Subject, after: int) -> Batch[Event] | None:
        """None if the watch is behind the group, and cannot catch up."""
        joined_at, delivery = group.revision, group.join(subject)
        try:
            if after < joined_at:
                if (missed := await self.read(subject, after)).items:
                    return missed
                if (after := missed.revision) < joined_at:
                    return None
            await asyncio.wait([delivery], timeout=_PROGRESS_INTERVAL)
            batch = delivery.result() if delivery.done() else Batch[Event]([], group.revision)
            return Batch([item for item in batch.items if item[0] > after], max(after, batch.revision))
        finally:
            group.leave(subject, delivery)


class _Group:
    """A chain of polls for several watches. Each gets the first batch after its join() that has events for it."""

    def __init__(self, cluster: Cluster, subject: Subject, after: int) -> None:
        self.revision = after
        self.refused_until = 0.0
        self._cluster, self._subject = cluster, replace(subject, prefix=True)
        self._deliveries: defaultdict[Subject, set[asyncio.Future[Batch[Event]]]] = defaultdict(set)
        self._prefix_sizes: set[int] = set()
        self._task = spawn(self._run())

    def is_in_use(self) -> bool:
        return not self._task.done() or now() < self.refused_until

    def join(self, subject: Subject) -> asyncio.Future[Batch[Event]]:
        if not subject.key.startswith(self._subject.key):
            self._subject = replace(self._subject, key=os.path.commonprefix([subject.key, self._subject.key]))
            self._task.cancel()
            self._task = spawn(self._run())
        if subject.prefix:
            self._prefix_sizes.add(len(subject.key))
        self._deliveries[subject].add(delivery := asyncio.get_running_loop().create_future())
        return delivery

    def leave(self, subject: Subject, delivery: asyncio.Future[Batch[Event]]) -> None:
        self._deliveries[subject].discard(delivery)
        if not self._deliveries[subject]:
            del self._deliveries[subject]

    async def _run(self) -> None:
        while self._deliveries:
            try:
                self._distribute(await _poll(self._cluster, self._subject, self.revision))
            except Error as error:
                if error.code in TRANSIENT:
                    await asyncio.sleep(error.retry_after)
                    continue
                self.refused_until = now() + _REFUSAL_LASTS
                for subject in list(self._deliveries):
                    self._deliver(subject, [])

    def _distribute(self, batch: Batch[Event]) -> None:
        matches, previous = defaultdict(list), self._subject.previous
        for item in batch.items:
            key = to_bytes(item[1].key)
            prefixes = {Subject(key[:size], True, previous) for size in self._prefix_sizes}
            for subject in Subject(key, False, previous), *prefixes:
                matches[subject].append(item)
        self.revision = batch.revision
        for subject, items in matches.items():
            self._deliver(subject, items)

    def _deliver(self, subject: Subject, items: list[tuple[int, Event]]) -> None:
        for delivery in self._deliveries.pop(subject, set()):
            delivery.set_result(Batch(items, self.revision))


async def _poll(cluster: Cluster, subject: Subject, after: int) -> Batch[Event]:
    call = Call(_request(subject, {"after": after}), cluster.deadline() + _POLL, Use.POLL, now() + _POLL, _PATIENCE)
    return _read_batch((await cluster.call(call)).json)


def _request(subject: Subject, query: Json) -> Request:
    return Request("GET", "kv", vars(subject) | query)


def _read_batch(json: Json) -> Batch[Event]:
    return Batch([(event.mod_revision, event) for event in map(read_event, json["events"])], int(json["revision"]))
