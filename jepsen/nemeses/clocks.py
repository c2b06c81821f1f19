"""Clock faults: the time of day jumps, or all clocks run faster or slower (libfaketime)."""

from __future__ import annotations

from pathlib import Path

from harness import faketime_preload
from nemeses.nemesis import Nemesis, World
from world.members import Member

LIBRARY = next(iter(sorted(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))), None)
FASTEST = 1.04  # a clock that is off by more is broken, and leases end early there


class Jump(Nemesis):
    """Needs members that were started with `prepare`."""

    @staticmethod
    def prepare(member: Member) -> None:
        file = member.log_file.with_suffix(".clock")
        file.write_text("+0\n")
        member.environment = {"LD_PRELOAD": faketime_preload(LIBRARY, member.binaries),
                              "FAKETIME_TIMESTAMP_FILE": str(file),
                              "FAKETIME_CACHE_DURATION": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}

    def inject(self, world: World) -> str:
        member = world.one()
        seconds = world.random.choice([-36000, -60, -1, 1, 60, 36000])
        member.log_file.with_suffix(".clock").write_text(f"{seconds:+}\n")
        return f"the clock of {member.name} jumps to {seconds:+} s"

    def undo(self, world: World) -> None:
        for member in world.cluster.members:
            member.log_file.with_suffix(".clock").write_text("+0\n")


class Drift(Nemesis):
    """Restarts a member with clocks of a different speed, including the monotonic clock."""

    def __init__(self) -> None:
        self.drifting: tuple[Member, dict[str, str]] | None = None  # and its environment before

    def inject(self, world: World) -> str:
        member = world.one()
        speed = world.random.choice([2 - FASTEST, FASTEST])
        self.drifting = member, member.environment
        self.restart(member, {"LD_PRELOAD": faketime_preload(LIBRARY, member.binaries), "FAKETIME": f"+0 x{speed}"})
        return f"the clock of {member.name} runs at {speed:.2f} of its speed"

    def undo(self, world: World) -> None:
        if self.drifting is not None:
            self.restart(*self.drifting)
            self.drifting = None

    @staticmethod
    def restart(member: Member, environment: dict[str, str]) -> None:
        member.kill()
        member.wait()
        member.environment = environment
        member.start()
