"""The base class of nemeses: each injects one kind of fault, and undoes it."""

from __future__ import annotations

from abc import ABC, abstractmethod
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

from judges.history import Break
from world.clients import Clients
from world.members import Cluster, Member
from world.network import Network


@dataclass
class World:
    cluster: Cluster
    network: Network
    random: Random
    new_binaries: Path
    clients: Clients
    breaks: list[Break] = field(default_factory=list)  # for the judges

    def some(self, most: int | None = None) -> list[Member]:
        """Between one and `most` members: one, a majority, all."""
        count = self.random.randint(1, most or len(self.cluster.members))
        return self.random.sample(self.cluster.members, count)

    def one(self) -> Member:
        """Often the leader: most of what can go wrong goes wrong there."""
        leader = self.cluster.leader() if self.random.random() < 0.5 else None
        return self.cluster[leader] if leader is not None else self.random.choice(self.cluster.members)


class Nemesis(ABC):
    # A network fault can be combined with any other; the rest run one at a time.
    on_links = False
    # How many members the last fault affected, if the report counts them.
    victims = 0
    # The least duration of a fault, unless the run ends first.
    seconds_min = 0.0

    @abstractmethod
    def inject(self, world: World) -> str:
        """Injects the fault and describes it. Returns an empty string if nothing could be done."""

    @abstractmethod
    def undo(self, world: World) -> None:
        """Undoes the fault. May be called without a preceding inject()."""


def names(members: list[Member]) -> str:
    return ", ".join(sorted(member.name for member in members))
