"""Disk faults: power cuts, no space, writes that hang, damaged files."""

from __future__ import annotations

import threading

from nemeses.nemesis import Nemesis, World, names
from world.members import Member


class Power(Nemesis):
    """Cuts the power, which loses all unsynced data. Two times out of five, of all members."""

    def __init__(self) -> None:
        self.off: list[Member] = []

    def inject(self, world: World) -> str:
        everywhere = world.random.random() < 0.4
        self.off = list(world.cluster.members) if everywhere else world.some(len(world.cluster.members) - 1)
        self.victims = len(self.off)
        for member in self.off:
            member.check_exit()
            member.may_exit = True
            member.disk.cut_power()
        for member in self.off:
            member.kill()
        return f"cut the power of {'all members' if everywhere else names(self.off)}"

    def undo(self, world: World) -> None:
        for member in self.off:
            member.wait()
            member.disk.restore_power()
        for member in self.off:
            member.start()
        self.off = []


class Full(Nemesis):
    def inject(self, world: World) -> str:
        victims = world.some()
        for member in victims:
            member.disk.fill()
        return f"filled the disks of {names(victims)}"

    def undo(self, world: World) -> None:
        for member in world.cluster.members:
            member.disk.make_room()


class Slow(Nemesis):
    """Writes and syncs hang, again and again, for up to half a second, or once for long."""

    def __init__(self) -> None:
        self.over = threading.Event()
        self.threads: list[threading.Thread] = []

    def inject(self, world: World) -> str:
        victims = world.some()
        longest = world.random.choice([0.05, 0.5, 5.0])
        self.over.clear()
        for member in victims:
            thread = threading.Thread(target=self.stutter, args=(member, longest))
            thread.start()
            self.threads.append(thread)
        return f"the disks of {names(victims)} hang for {longest} s at a time"

    def stutter(self, member: Member, longest: float) -> None:
        while not self.over.is_set():
            member.disk.freeze()
            self.over.wait(longest)
            member.disk.thaw()
            self.over.wait(0.05)

    def undo(self, world: World) -> None:
        self.over.set()
        for thread in self.threads:
            thread.join()
        self.threads = []


class Damage(Nemesis):
    """Flips bits in one of a member's files while it is stopped, restarts it, and later rebuilds it."""

    def __init__(self) -> None:
        self.damaged: Member | None = None

    def inject(self, world: World) -> str:
        member = self.damaged = world.random.choice(world.cluster.members)
        member.kill()
        member.wait()
        files = sorted(path for path in member.data.rglob("*") if path.is_file() and path.stat().st_size > 0)
        path = world.random.choice(files)
        with open(path, "r+b") as file:
            for _ in range(world.random.choice([1, 8, 64])):
                place = world.random.randrange(path.stat().st_size)
                file.seek(place)
                byte = file.read(1)[0]
                file.seek(place)
                file.write(bytes([byte ^ 1 << world.random.randrange(8)]))
        member.start()
        member.may_exit = True
        return f"damaged {path.relative_to(member.data)} of {member.name}"

    def undo(self, world: World) -> None:
        member, self.damaged = self.damaged, None
        if member is None:
            return
        # It may detect the damage only when it reads that part, so it is always rebuilt.
        member.stop()
        member.start("--rebuild", *member.flags)
        if not world.cluster.wait_until_healthy(60):
            raise RuntimeError(f"{member.name} could not be rebuilt within 60 s")
