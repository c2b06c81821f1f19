"""The schedule by which nemeses inject their faults."""

from __future__ import annotations

import time
from dataclasses import dataclass, field

from nemeses import NEMESES
from nemeses.nemesis import Nemesis, World


@dataclass
class Fault:
    """One fault that was injected, for the report. Times are of CLOCK_MONOTONIC, in seconds."""

    nemesis: str
    what: str
    begin: float
    end: float = 0.0
    victims: int = 0  # affected members, if they are counted
    injected: float = 0.0  # from when it was certainly in effect


@dataclass
class Schedule:
    """Rounds of a few seconds: one nemesis, sometimes with a network nemesis as well; then both are undone."""

    world: World
    names: list[str]
    faults: list[Fault] = field(default_factory=list)

    def run(self, until: float) -> None:
        rng = self.world.random
        nemeses = {name: NEMESES[name]() for name in self.names}
        waiting: list[str] = []
        cycles = 0
        while time.monotonic() < until:
            time.sleep(rng.uniform(0.2, 2.0))
            if not waiting:  # each has its turn, in an order that changes
                waiting = rng.sample(self.names, len(self.names))
                cycles += 1
            chosen = [waiting.pop()]
            on_links = [name for name in waiting if nemeses[name].on_links]
            if on_links and not nemeses[chosen[0]].on_links and rng.random() < 0.5:
                chosen.append(on_links[0])
                waiting.remove(on_links[0])
            # After the first cycle, some rounds are long enough to expose code that just waits out the fault.
            seconds = rng.uniform(10, 15) if cycles > 1 and rng.random() < 0.3 else rng.uniform(1, 6)
            seconds = max(seconds, *(nemeses[name].seconds_min for name in chosen))
            self.round({name: nemeses[name] for name in chosen}, min(until, time.monotonic() + seconds))

    def round(self, nemeses: dict[str, Nemesis], until: float) -> None:
        begun: list[Fault] = []
        try:
            for name, nemesis in nemeses.items():
                begin = time.monotonic()
                what = nemesis.inject(self.world)
                if what:
                    begun.append(Fault(name, what, begin, victims=nemesis.victims, injected=time.monotonic()))
            time.sleep(max(0.0, until - time.monotonic()))
        finally:
            # Links first: the others may need a majority to be undone.
            for nemesis in sorted(nemeses.values(), key=lambda nemesis: not nemesis.on_links):
                nemesis.undo(self.world)
            for fault in begun:
                fault.end = time.monotonic()
            self.faults += begun
