"""All kinds of events, and the order in which a life meets them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from random import Random

import events
import mistakes
from life import Life

Event = Callable[[Life, Random], None]

RESTARTS: list[Event] = [events.restart_one, events.restart_all, events.rolling_restart,
                         events.restart_after_each_piece]
ANY_CLUSTER: list[Event] = [events.compaction, events.full_disk, events.outage, events.backup, events.restore]
SEVERAL_MEMBERS: list[Event] = [events.leader_transfer, events.absence, events.slow_link, events.partition,
                                events.lost_disk, events.lost_majority]
UNEQUAL_DISKS: list[Event] = [events.full_follower]
MISTAKES: list[Event] = [mistakes.wrong_file_at_start, mistakes.wrong_file_in_use, mistakes.wrong_directory_at_start,
                         mistakes.wrong_directory_in_use, mistakes.wrong_cluster_file]
NAMES = [event.__name__ for event in RESTARTS + ANY_CLUSTER + SEVERAL_MEMBERS + UNEQUAL_DISKS + MISTAKES]


def series(life: Life, names: Collection[str], dice: Random) -> Iterator[Event]:
    """Rounds of the named events that suit the cluster, each in another order. Restarts are quick, so they repeat."""
    suitable = (RESTARTS * dice.choice([1, 2, 4]) + ANY_CLUSTER + (SEVERAL_MEMBERS if life.settings.members > 1 else [])
                + (UNEQUAL_DISKS if life.settings.unequal_disks else []) + ([] if "mistakes" in life.off else MISTAKES))
    chosen = [event for event in suitable if event.__name__ in names]
    while chosen:
        yield from dice.sample(chosen, len(chosen))
