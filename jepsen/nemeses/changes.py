"""Operator actions: leadership transfer, and removing and re-adding a member."""

from __future__ import annotations

import shutil

from harness import wait_until
from nemeses.nemesis import Nemesis, World
from world.members import Member


class Transfer(Nemesis):
    def inject(self, world: World) -> str:
        target = world.random.choice(world.cluster.members).name
        done = world.cluster.attempt("leader", "transfer", target)
        return f"transferred leadership to {target}" if done.returncode == 0 else ""

    def undo(self, world: World) -> None:
        pass


class Membership(Nemesis):
    """Removes a member, and adds a new one under its name with an empty disk."""

    def __init__(self) -> None:
        self.removed: Member | None = None

    def inject(self, world: World) -> str:
        member = world.one()
        if world.cluster.attempt("member", "remove", member.name, timeout=10).returncode != 0:
            return ""
        member.may_exit = True
        self.removed = member
        return f"removed {member.name}, to add it again"

    def undo(self, world: World) -> None:
        if self.removed is not None and not wait_until(lambda: self.add(world), 60):
            raise RuntimeError(f"{self.removed.name} could not be added again within 60 s")
        self.removed = None

    def add(self, world: World) -> bool:
        assert self.removed is not None
        member = self.removed
        member.stop()
        shutil.rmtree(member.data, ignore_errors=True)
        others = [other.address for other in world.cluster.members if other is not member]
        member.start("--join", ",".join(others))
        added = world.cluster.attempt("member", "add", member.name, "--peer", member.peer_address, timeout=10)
        return added.returncode == 0
