"""Random settings for the members, and the random sizes that everything else uses."""

from __future__ import annotations

import math
from dataclasses import dataclass
from random import Random

KIB, MIB = 1 << 10, 1 << 20
SMALL_DISK_BYTES = 128 * MIB


def any_size(dice: Random, least: int, most: int) -> int:
    """One of the bounds, or any number between them, or any order of magnitude."""
    if dice.random() < 0.1:
        return dice.choice([least, most])
    if dice.random() < 0.3:
        return dice.randint(least, most)
    return min(most, int(math.exp(dice.uniform(math.log(least + 1), math.log(most + 2)))) - 1)


@dataclass(frozen=True)
class Settings:
    """What holds for a whole life."""

    members: int
    disk_bytes: int
    key_bytes_max: int
    value_bytes_max: int
    operations_max: int
    history_keep: str
    history_revisions: int
    history_bytes: int
    unequal_disks: bool

    @staticmethod
    def draw(dice: Random) -> Settings:
        members = dice.choice([1, 3, 3, 3, 3, 5])
        return Settings(members=members,
                        disk_bytes=dice.choice([192, 256, 384]) * MIB,
                        key_bytes_max=dice.choice([512, 4 * KIB, 8 * KIB]),
                        value_bytes_max=dice.choice([64 * KIB, MIB, 2 * MIB]),
                        operations_max=dice.choice([128, 1000, 4096]),
                        history_keep=dice.choice(["2s", "20s", "1h", "7d"]),
                        history_revisions=dice.choice([0, 100, 10_000]),
                        history_bytes=dice.choice([0, 0, 2 * MIB, 8 << 30]),
                        unequal_disks=members > 1 and dice.random() < 0.35)

    @property
    def disks(self) -> list[int]:
        """The size of each member's disk."""
        if self.unequal_disks:
            return [2 * self.disk_bytes] * (self.members - 1) + [SMALL_DISK_BYTES]
        return [self.disk_bytes] * self.members

    def environment(self, dice: Random, disk_bytes: int) -> dict[str, str]:
        """For one start of one member. The settings in which members may differ are drawn each time."""
        election_ms = dice.choice([150, 250, 500])
        values = {
            "max-key-bytes": self.key_bytes_max,
            "max-value-bytes": self.value_bytes_max,
            "max-request-bytes": self.value_bytes_max + MIB,
            "max-txn-operations": self.operations_max,
            "history-keep": self.history_keep,
            "history-revisions": self.history_revisions,
            "history-bytes": self.history_bytes,
            "election-ms": election_ms,
            "heartbeat-ms": election_ms // dice.choice([5, 10]),
            "log-bytes-kept": dice.choice([0, MIB, 256 * MIB]),
            "storage-reserve": disk_bytes // dice.choice([5, 8]),
            "busy-poll-us": 0,
        }
        return {"COORD_" + name.upper().replace("-", "_"): str(value) for name, value in values.items()}
