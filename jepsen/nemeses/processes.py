"""Process faults: killed, paused, replaced by another version."""

from __future__ import annotations

import signal

from harness import wait_until
from nemeses.nemesis import Nemesis, World, names
from world.clients import Clients
from world.members import Member


class Kill(Nemesis):
    def inject(self, world: World) -> str:
        victims = world.some() if world.random.random() < 0.5 else [world.one()]
        return self.kill(victims)

    @staticmethod
    def kill(victims: list[Member]) -> str:
        for member in victims:
            member.kill()
        for member in victims:  # one that is still dying would not be started again
            member.wait()
        return f"killed {names(victims)}"

    def undo(self, world: World) -> None:
        for member in world.cluster.members:
            member.start()


class Outage(Kill):
    """Takes all members but one away for longer than a lease's TTL: pauses them, and the next time kills them."""

    seconds_min = 5.0
    pauses = False

    def inject(self, world: World) -> str:
        survivor = world.one()
        victims = [member for member in world.cluster.members if member is not survivor] or [survivor]
        self.pauses = not self.pauses
        if not self.pauses:
            return self.kill(victims)
        for member in victims:
            member.signal(signal.SIGSTOP)
        return f"paused {names(victims)}"

    def undo(self, world: World) -> None:
        for member in world.cluster.members:
            member.signal(signal.SIGCONT)
        super().undo(world)


class Pause(Nemesis):
    def inject(self, world: World) -> str:
        victims = world.some() if world.random.random() < 0.5 else [world.one()]
        for member in victims:
            member.signal(signal.SIGSTOP)
        return f"paused {names(victims)}"

    def undo(self, world: World) -> None:
        for member in world.cluster.members:
            member.signal(signal.SIGCONT)


class PauseClients(Nemesis):
    seconds_min = 4.0  # longer than their TTL
    verb, stop = "paused", staticmethod(Clients.pause)

    def inject(self, world: World) -> str:
        victims = world.some(most=3)
        for member in victims:
            self.stop(world.clients, member.name)
        return f"{self.verb} the clients on {names(victims)}"

    def undo(self, world: World) -> None:
        world.clients.resume()


class KillClients(PauseClients):
    seconds_min = 0.0
    verb, stop = "killed", staticmethod(Clients.kill)


class Upgrade(Nemesis):
    """Restarts one to three more members with the new version, one at a time, the leader last.
    After the last member it finishes the upgrade."""

    def __init__(self) -> None:
        self.finished = False

    def inject(self, world: World) -> str:
        leader = world.cluster.leader()
        old = sorted((member for member in world.cluster.members if member.binaries != world.new_binaries),
                     key=lambda member: member.name == leader)[:world.random.randint(1, 3)]
        for member in old:
            member.stop()
            member.binaries = world.new_binaries
            member.start()
        done = [f"upgraded {names(old)}"] if old else []
        if not self.finished and all(member.binaries == world.new_binaries for member in world.cluster.members):
            if not wait_until(lambda: world.cluster.attempt("upgrade", "finish").returncode == 0, 30):
                raise RuntimeError("the upgrade could not be finished within 30 s")
            self.finished = True
            done.append("finished the upgrade")
        return ", and ".join(done)

    def undo(self, world: World) -> None:
        pass
