"""What a cluster is used for. One mix of work for a whole life would hide the rare states of each kind of use."""

from __future__ import annotations

from dataclasses import dataclass

from settings import KIB, MIB


@dataclass(frozen=True)
class Use:
    name: str
    weight: int = 1  # how common it is
    # The least and the most, as far as the settings and the disks allow.
    key_bytes: tuple[int, int] = (14, 8 * KIB)
    value_bytes: tuple[int, int] = (0, 8 * MIB)
    keys: tuple[int, int] = (1, 15_000)  # in a new folder

    piece_share: float = 0.3  # of the room for live data, which one piece of work may take
    leased_share: float = 0.5  # of the folders

    # How often each kind of work comes, compared with a delete of scattered keys.
    fills: int = 4
    changes: int = 1
    range_deletes: int = 1
    revokes: int = 1


USES = [
    Use("anything", piece_share=1),
    Use("configuration", value_bytes=(0, 16 * KIB), keys=(1, 300), piece_share=0.05, leased_share=0.1, changes=4),
    Use("large objects", value_bytes=(KIB, 8 * MIB), leased_share=0.2, range_deletes=2),
    Use("registrations that end with their leases", weight=3, key_bytes=(40, 512), value_bytes=(0, 100),
        keys=(200, 4000), leased_share=1, fills=12, revokes=8),
    Use("queues", key_bytes=(14, 100), value_bytes=(0, 100), keys=(1000, 15_000), piece_share=1, range_deletes=3),
]
