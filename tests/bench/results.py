"""The figures of a benchmark's runs, with their medians and ratios."""

import json
import statistics
from collections.abc import Callable

Figures = dict[str, float]
# For these, one bad run counts. All others are medians.
SUMMARIES: dict[str, Callable[[list[float]], float]] = {
    "fails": sum, "lost": max, "leader_changed": max, "max_us": max, "peak_mib": max}
COSTS = {"p50": "p50_us", "cpu": "members_cpu_us", "leader": "leader_cpu_us", "loop": "main_thread_cpu_us",
         "client": "client_cpu_us", "elapsed": "elapsed_us"}


class Results:
    """The first of the `sides` is compared with each of the others."""

    def __init__(self, sides: list[str]) -> None:
        self.sides = sides
        self.runs: dict[str, dict[str, list[Figures]]] = {}  # by load and side

    def add(self, load: str, side: str, figures: Figures) -> None:
        self.runs.setdefault(load, {each: [] for each in self.sides})[side].append(figures)

    def values(self, load: str, side: str, name: str) -> list[float]:
        return [figures[name] for figures in self.runs.get(load, {}).get(side, []) if name in figures]

    def ratio(self, load: str, name: str, side: str, base: str) -> float | None:
        """The median of the ratios within each run, which drift in the machine's speed affects least."""
        ratios = [a / b for a, b in zip(self.values(load, side, name), self.values(load, base, name)) if b]
        return statistics.median(ratios) if ratios else None

    def summary(self, load: str) -> dict[str, Figures]:
        """A column for each side that was measured, and one for each ratio."""
        columns = {side: {name: SUMMARIES.get(name, statistics.median)(self.values(load, side, name))
                          for name in runs[0]} for side, runs in self.runs[load].items() if runs}
        first = self.sides[0]
        return columns | {f"{first}/{side}": {name: ratio for name in columns[side]
                                              if (ratio := self.ratio(load, name, first, side)) is not None}
                          for side in columns if side != first and first in columns}

    def show(self, as_json: bool) -> None:
        for load in self.runs:
            columns = self.summary(load)
            if as_json:
                print(json.dumps({"load": load, **columns}))
                continue
            print(f"{load:28}", *(f"{heading:>15}" for heading in columns))
            for name in dict.fromkeys(name for column in columns.values() for name in column):
                cells = (f"{column[name]:15.2f}" if name in column else " " * 15 for column in columns.values())
                print(f"  {name:26}", *cells)

    def missed(self, requirements: list[str]) -> list[str]:
        """A message for each LOAD:SIDE:RATIO[:COST] that is not met."""
        messages = []
        for requirement in requirements:
            load, side, least, *cost = requirement.split(":")
            first = self.sides[0]
            ratio = self.ratio(load, COSTS[cost[0]], side, first) if cost else self.ratio(load, "ops_s", first, side)
            if ratio is None or ratio < float(least):
                messages.append(f"not reached: {requirement} (it is {ratio or 0:.2f})")
        return messages
