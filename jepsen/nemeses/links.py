"""Network faults: partitions of several shapes, one-way links, packet loss."""

from __future__ import annotations

from nemeses.nemesis import Nemesis, World, names

Blocked = dict[str, set[str]]  # by node: the nodes whose packets it drops


def cut(left: set[str], right: set[str]) -> Blocked:
    return {**{node: right for node in left}, **{node: left for node in right}}


class Partition(Nemesis):
    on_links = True

    def inject(self, world: World) -> str:
        shapes = [self.isolated, self.isolated, self.halves, self.bridge, self.all_apart]
        if len(world.cluster.members) > 3:  # a ring of three is fully connected
            shapes.append(self.ring)
        shape = world.random.choice(shapes)
        blocked, what = shape(world)
        world.network.drop(blocked)
        return what

    def undo(self, world: World) -> None:
        world.network.heal()

    @staticmethod
    def shuffled(world: World) -> list[str]:
        nodes = [member.name for member in world.cluster.members]
        world.random.shuffle(nodes)
        return nodes

    def isolated(self, world: World) -> tuple[Blocked, str]:
        node = world.one().name
        others = {member.name for member in world.cluster.members} - {node}
        return cut({node}, others), f"cut {node} off"

    def halves(self, world: World) -> tuple[Blocked, str]:
        nodes = self.shuffled(world)
        half = len(nodes) // 2
        left, right = nodes[:half], nodes[half:]
        return cut(set(left), set(right)), f"cut {', '.join(sorted(left))} from {', '.join(sorted(right))}"

    def bridge(self, world: World) -> tuple[Blocked, str]:
        between, *nodes = self.shuffled(world)
        half = len(nodes) // 2
        left, right = set(nodes[:half]), set(nodes[half:])
        return (cut(left, right),
                f"left {between} as the only link between {', '.join(sorted(left))} and {', '.join(sorted(right))}")

    def ring(self, world: World) -> tuple[Blocked, str]:
        """Each member reaches a majority, and no two reach the same one."""
        nodes = self.shuffled(world)
        count = len(nodes)
        reach = (count // 2 + 1) // 2
        blocked = {node: {nodes[(place + step) % count] for step in range(reach + 1, count - reach)}
                   for place, node in enumerate(nodes)}
        return blocked, f"each reaches only its neighbours in the ring {', '.join(nodes)}"

    def all_apart(self, world: World) -> tuple[Blocked, str]:
        nodes = set(self.shuffled(world))
        return {node: nodes - {node} for node in nodes}, "cut every member off"


class OneWay(Nemesis):
    on_links = True

    def inject(self, world: World) -> str:
        node = world.one().name
        others = {member.name for member in world.cluster.members} - {node}
        if world.random.random() < 0.5:
            world.network.drop({node: others})
            return f"dropped packets to {node} from all other members"
        world.network.drop({other: {node} for other in others})
        return f"dropped packets from {node} to all other members"

    def undo(self, world: World) -> None:
        world.network.heal()


class Loss(Nemesis):
    on_links = True

    def inject(self, world: World) -> str:
        victims = world.some()
        percent = world.random.choice([5, 15, 30])
        nodes = {member.name for member in world.cluster.members}
        world.network.drop({member.name: nodes - {member.name} for member in victims}, percent)
        return f"{names(victims)} lose {percent} % of what the others send"

    def undo(self, world: World) -> None:
        world.network.heal()
