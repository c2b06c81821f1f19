"""One life of one cluster: its parts, the work between events, and the audit after each."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from random import Random

import audit
from api import Client
from leases import LONG_TTL, Leases, Saved
from machines import Machines
from model import PREFIX, Model, Record, folder_of
from patience import in_background, join, require
from settings import Settings
from uses import USES
from watch import Watch
from work import Work


@dataclass(frozen=True)
class Backup:
    file: Path
    keys: dict[bytes, Record]
    leases: Saved


class Life:
    def __init__(self, settings: Settings, off: Collection[str], binaries: Path, output: Path,
                 loop_devices: bool) -> None:
        self.settings = settings
        self.off = off
        self.output = output
        self.born = time.monotonic()
        self.counts: Counter[str] = Counter()
        self.backups: list[Backup] = []
        self.restores: list[Path] = []
        self.use = USES[0]
        self.machines = Machines(settings, binaries, output, loop_devices)
        self.client = Client(self.machines.addresses)
        self.leases = Leases(self.client, settings)
        # A leader need not limit the history to what fits on a follower's disk.
        self.stays_small = settings.unequal_disks
        self.data_bytes_max = min(settings.disks) // (32 if self.stays_small else 3)
        self.note(f"{settings}")

    def note(self, text: str) -> None:
        with open(self.output / "life.log", "a") as log:
            print(f"{time.strftime('%T')} {time.monotonic() - self.born:7.2f}  {text}", file=log)

    def begin(self, dice: Random, keys: dict[bytes, Record]) -> None:
        """Starts a new or a restored cluster, which must have these keys."""
        self.machines.start(self.machines.members, dice)
        self.machines.wait_until_ready(self.machines.members)
        self.cluster_id = self.client.get("status")["cluster"]
        self.client.open_session()
        self.model = Model(keys, self.client.revision())
        self.keys = Work(self.client, self.model, self.settings, self.use, self.data_bytes_max)
        self.watch = Watch(self.machines.addresses, self.model.revision)
        self.leases.grant(LONG_TTL, renew=False)

    def change_use(self, dice: Random) -> None:
        self.keys.use = self.use = dice.choices(USES, [use.weight for use in USES])[0]
        self.note(f"used for {self.use.name}")

    def work(self, dice: Random, pieces: int = 1) -> None:
        for _ in range(pieces):
            own = Random(dice.random())  # what a piece draws depends on timing, which must not affect the next
            self.note("  " + (self.leases.any(own) if own.random() < 0.2 else self.keys.any(own)))
            self.counts["pieces of work"] += 1

    @contextmanager
    def working(self, dice: Random) -> Iterator[None]:
        """Work goes on during the block, and is finished after it. One time in three the cluster is idle."""
        own, pieces = Random(dice.random()), dice.choice([0, 1, 2])
        thread = in_background(lambda: self.work(own, pieces))
        time.sleep(dice.uniform(0, 0.05) * pieces)
        yield
        join(thread)

    def audit(self, dice: Random, whole: bool = False) -> None:
        """Waits until all members serve, and compares each with the model: in whole, or a sample."""
        model = self.model
        self.machines.wait_until_ready(self.machines.members)
        self.counts["events watched"] += self.watch.check(model)
        recent = [folder_of(next(iter(write.changes))) for write in model.history[-1:]]
        members = [Client([address]) for address in self.machines.addresses]
        compacted = 0
        for member in members:
            status = member.get("status")
            require(status["cluster"] == self.cluster_id, f"{status['name']} serves another cluster")
            compacted = max(compacted, status["compact_revision"])
            audit.count(member, model)
            for prefix in [PREFIX] if whole else [dice.choice(model.folders() + recent * 3 or [PREFIX])]:
                self.counts["keys compared"] += audit.contents(member, model, prefix)
        self.counts["past records compared"] += audit.past(dice.choice(members), model, dice)
        if whole:
            self.counts["events replayed"] += audit.replay(dice.choice(members), model, dice)
        self.leases.audit()
        model.forget_through(compacted)

    def history_is_too_long(self) -> bool:
        return self.stays_small and self.model.history_bytes() > 2 * self.data_bytes_max

    def limit_history(self) -> None:
        """Call it after an audit."""
        if self.history_is_too_long():
            self.note("  " + self.keys.compact(self.model.revision))
            self.model.forget_through(self.model.revision)
