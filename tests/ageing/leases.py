"""Leases that may expire, with their keys and locks.

They are outside the model, because the clock decides when they end. A lease may end at any time after its
`safe_until`, so a machine that is too slow to renew it causes no alarm.
"""

from __future__ import annotations

import random
import threading
import time
from dataclasses import dataclass, field
from random import Random
from typing import NamedTuple

from api import Client, Json, send, target
from model import Put
from patience import NotYet, in_background, join, require, wait_for
from settings import Settings, any_size
from work import any_bytes, transactions

LOCKS = ["a", "b", "c"]
RENEWED_MAX = 3
LONG_TTL = 86_400  # of a lease that is never renewed, and whose remaining time is watched
GRACE_SECONDS = 10.0  # after an outage a lease has this much left, or its TTL if that is shorter
OVERDUE_SECONDS = 20.0  # audits wait for an abandoned lease only this long after its TTL, when it is gone anyway
CLOCK_SLACK_SECONDS = 20.0  # by which a new leader's lease clock may be behind the old leader's


@dataclass
class Lease:
    id: str
    ttl: int
    safe_until: float  # it must not end before this time
    keys: int = 0
    renewing: bool = False
    graced: bool = False  # since its last renewal; the grace for repeated outages is limited
    due: float = 0  # when it should end, if that is later than `safe_until`
    remaining_least: float = float("inf")  # the least that a member has reported
    mutex: threading.Lock = field(default_factory=threading.Lock)

    @property
    def folder(self) -> str:
        return f"leased/{self.id}/"

    def extend(self, until: float, graced: bool = False) -> None:
        with self.mutex:
            self.safe_until, self.graced = max(self.safe_until, until), graced

    def found_ended(self, how: str) -> None:
        early = self.safe_until - time.monotonic()
        require(early <= 0, f"lease {self.id} with a TTL of {self.ttl} s ended at least {early:.1f} s early: {how}")
        self.renewing = False


class Saved(NamedTuple):
    leases: list[tuple[str, int, int]]  # id, TTL and number of keys
    tokens: dict[str, int]  # by lock


class Leases:
    def __init__(self, client: Client, settings: Settings) -> None:
        self.client = client
        self.settings = settings
        self.all: list[Lease] = []  # until they are seen to have ended
        self.renewers: list[threading.Thread] = []
        self.holders: dict[str, tuple[Lease | None, int]] = {}  # by lock: its last holder, if known, and the token
        self.token = 0  # the highest that was ever granted

    def any(self, dice: Random) -> str:
        """One piece of work."""
        renewed = [lease for lease in self.all if lease.renewing]
        if len(renewed) >= RENEWED_MAX:
            lease = dice.choice(renewed)
            lease.renewing = False
            return f"abandoned a lease with {lease.keys} keys"
        lease = self.grant(dice.choice([2, 3, 5]), renew=dice.random() < 0.6)
        self.attach(lease, dice)
        return (f"granted a lease of {lease.ttl} s with {lease.keys} keys{', renewed' if lease.renewing else ''}; "
                + self.lock(lease, dice.choice(LOCKS)))

    def grant(self, ttl: int, renew: bool) -> Lease:
        sent = time.monotonic()
        lease = Lease(self.client.write("POST", "leases", {"ttl": f"{ttl}s"})["id"], ttl, sent + ttl, renewing=renew)
        self.all.append(lease)
        self.renewers = [*filter(threading.Thread.is_alive, self.renewers), in_background(lambda: self._renew(lease))]
        return lease

    def _renew(self, lease: Lease) -> None:
        while lease.renewing:
            sent = time.monotonic()
            try:
                status, _ = send(random.choice(self.client.addresses), "POST", target(f"leases/{lease.id}/renew", {}),
                                 seconds=lease.ttl / 4)
            except NotYet:
                status = 0
            if status == 200:
                lease.extend(sent + lease.ttl)
            elif status == 404:
                lease.found_ended("a renewal was refused")
            time.sleep(lease.ttl / 5 if status == 200 else 0.05)

    def attach(self, lease: Lease, dice: Random) -> None:
        padding = "x" * any_size(dice, 0, 200)
        puts = [Put(f"{lease.folder}{number}{padding}".encode(), any_bytes(dice, 20), lease.id)
                for number in range(any_size(dice, 1, 2000))]
        for batch, transaction in transactions(puts, self.settings.operations_max):
            if "code" in self.client.write("POST", "txn", body=transaction, expected=["leaseNotFound"]):
                return lease.found_ended("a put was refused")
            lease.keys += len(batch)

    def lock(self, lease: Lease, name: str) -> str:
        """Tries to take the lock. If its holder keeps it, breaks it, so that tokens are granted often."""
        holder, old_token = self.holders.get(name, (None, 0))
        answer = self._acquire(lease, name)
        if answer.get("code") == "lockBusy":
            require(old_token, f"lock {name} is busy, and was never granted")
            self.client.write("DELETE", f"locks/{name}", {"break": 1, "skip_delay": 1, "token": old_token},
                              expected=["lockNotHeld", "lockNotFound", "staleToken"])
            self.holders[name] = (holder := None, old_token)
            answer = self._acquire(lease, name)
            require(answer.get("code") != "lockBusy", f"lock {name} is busy after token {old_token} was broken")
        if "code" in answer:
            lease.found_ended("a lock was refused")
            return "it ended before it got a lock"
        if holder:
            holder.found_ended(f"its lock {name} has a second holder")
        require(answer["token"] > self.token, f"fencing token {answer['token']} was granted after {self.token}")
        self.token = answer["token"]
        self.holders[name] = (lease, self.token)
        if old_token:
            fenced = self.client.write("PUT", "kv/fenced", {"guard": f"lock:{name}:{old_token}"}, b"",
                                       expected=["staleToken"])
            require("code" in fenced, f"a write with the stale token {old_token} was applied")
        return f"it got lock {name} with token {self.token}"

    def _acquire(self, lease: Lease, name: str) -> Json:
        return self.client.write("POST", f"locks/{name}", {"session": lease.id},
                                 expected=["lockBusy", "leaseNotFound", "sessionExpired"])

    def outage_ends(self, begun: float) -> None:
        """There has been no quorum since `begun`, for over 2 s, and there is none yet."""
        for lease in self.all:
            if lease.safe_until > begun and not lease.graced:
                lease.extend(time.monotonic() + min(lease.ttl, GRACE_SECONDS), graced=True)

    def audit(self, final: bool = False) -> None:
        """The cluster must be healthy. A `final` audit abandons all short leases, and waits for their end."""
        for lease in self.all if final else []:
            lease.renewing = False
        for lease in self.all[:]:
            overdue = time.monotonic() > max(lease.safe_until, lease.due) + OVERDUE_SECONDS
            if (overdue or final) and not lease.renewing and lease.ttl < LONG_TTL:
                wait_for(f"the end of the abandoned lease {lease.id} of {lease.ttl} s", lambda: self._has_ended(lease))
            else:
                self._has_ended(lease)

    def _has_ended(self, lease: Lease) -> bool:
        def count() -> int:
            return int(self.client.get(f"kv/{lease.folder}", {"prefix": 1, "count_only": 1})["count"])

        keys = count()  # first: if the lease exists afterwards, it had all its keys
        answer = self.client.get(f"leases/{lease.id}", expected=["leaseNotFound"])
        if "code" in answer:
            lease.found_ended("it is not found")
            wait_for(f"the keys of the ended lease {lease.id} to go", lambda: count() == 0)
            self.all.remove(lease)
            return True
        require(keys == lease.keys, f"lease {lease.id} has {keys} keys, and should have {lease.keys}")
        if lease.ttl == LONG_TTL:
            remaining = answer["remaining_ms"] / 1000
            require(remaining <= max(lease.remaining_least, GRACE_SECONDS) + CLOCK_SLACK_SECONDS,
                    f"lease {lease.id} had {lease.remaining_least} s left, was not renewed, and has {remaining} s left")
            lease.remaining_least = min(lease.remaining_least, remaining)
        return False

    def abandon_all(self) -> None:
        for lease in self.all:
            lease.renewing = False
        for thread in self.renewers:
            join(thread)

    def save(self) -> Saved:
        """For a backup that is taken now."""
        return Saved([(lease.id, lease.ttl, lease.keys) for lease in self.all],
                     {name: token for name, (_, token) in self.holders.items()})

    def restore(self, saved: Saved) -> None:
        """No member may be running. Any saved lease may have ended before the backup, and none is renewed again."""
        self.abandon_all()
        now = time.monotonic()
        self.all = [Lease(id, ttl, 0, keys, due=now + ttl) for id, ttl, keys in saved.leases]
        self.holders = {name: (None, token) for name, token in saved.tokens.items()}
