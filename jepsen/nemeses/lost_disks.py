"""Members that start on empty disks: one, a majority, or all."""

from __future__ import annotations

import shutil

from harness import wait_until
from nemeses.nemesis import Nemesis, World, names
from world.members import Cluster, Member

# The clients' histories assume one cluster, so they must not find one that is rightly founded again.
BLANK_CLIENT_PORT = 4711
FOUNDING_SECONDS = 5.0  # longer than a first start and an election


class Empty(Nemesis):
    """Stops members and starts blank ones at their peer addresses. No second cluster may commit while the first is
    in reach, and one that is founded again must have another id and survive the return of an old disk. Afterwards
    a single member is rebuilt; several get their disks back, because they may hold the only copies of a write."""

    def __init__(self) -> None:
        self.turn = 0
        self.lost: list[Member] = []
        self.blank: list[Member] = []

    def inject(self, world: World) -> str:
        members = world.cluster.members
        if not world.cluster.wait_until_healthy(10):
            return ""
        first_id = cluster_id(members[0])
        majority = world.random.randint(len(members) // 2 + 1, len(members) - 1)
        count = [len(members), majority, 1][self.turn % 3]
        self.turn += 1
        self.lost = world.random.sample(members, count)
        self.victims = count
        for member in self.lost:
            member.kill()
            member.wait()
        self.blank = [blank_twin(member, world) for member in self.lost]
        without_list = count < len(members) and world.random.random() < 0.5
        for member in self.blank:
            member.start(*(("--log-level", "info") if without_list else ()))
        if count == len(members):
            self.check_founding(world, first_id)
        elif wait_until(lambda: any(commits(member, world) for member in self.blank), FOUNDING_SECONDS):
            raise RuntimeError(f"a write was committed on the empty disks of {names(self.lost)}")
        return f"started {names(self.lost)} on empty disks{', without the member list' if without_list else ''}"

    def check_founding(self, world: World, first_id: str) -> None:
        if not Cluster(self.blank, world.new_binaries).wait_until_healthy(30):
            raise RuntimeError("no cluster was founded after the loss of all disks")
        if cluster_id(self.blank[0]) == first_id:
            raise RuntimeError(f"two clusters with the id {first_id} have committed")
        replaced, *others = self.blank
        replaced.kill()
        replaced.wait()
        self.lost[0].start()
        if (wait_until(lambda: not all(member.running() for member in others), 2)
                or not wait_until(lambda: commits(others[0], world), 30)):
            raise RuntimeError(f"the old disk of {replaced.name} has stopped the new cluster")

    def undo(self, world: World) -> None:
        for member in self.blank:
            member.kill()
            member.wait()
            shutil.rmtree(member.data, ignore_errors=True)
        lost, self.lost, self.blank = self.lost, [], []
        if len(lost) == 1:
            shutil.rmtree(lost[0].data)
            lost[0].start("--rebuild", *lost[0].flags)
            if not wait_until(lambda: not (lost[0].data / "rebuild").exists() and world.cluster.healthy(), 60):
                raise RuntimeError(f"{lost[0].name} could not be rebuilt within 60 s")
        for member in lost:
            member.start()


def blank_twin(member: Member, world: World) -> Member:
    twin = Member(member.name, world.network, member.disk, world.new_binaries, member.log_file.parent)
    twin.flags = member.flags
    twin.data = member.disk.path / "blank"
    twin.address = f"{world.network.address[member.name]}:{BLANK_CLIENT_PORT}"
    return twin


def commits(member: Member, world: World) -> bool:
    return member.running() and Cluster([member], world.new_binaries).attempt(
        "put", "probe", "1", timeout=1).returncode == 0


def cluster_id(member: Member) -> str:
    return str(member.request("GET", "/v1/members", headers={"Accept": "application/json"}).json()["cluster"])
