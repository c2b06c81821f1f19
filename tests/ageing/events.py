"""What happens to a cluster. Each event finds all members serving, and leaves all of them running."""

from __future__ import annotations

import shutil
import signal
import time
from random import Random

from api import Client, send, target
from life import Backup, Life
from machines import SCRATCH
from patience import NotYet, require
from settings import MIB, SMALL_DISK_BYTES
from world.members import Member

MANNERS = ["SIGTERM", "SIGKILL", "power cut"]
BACKUPS_KEPT = 3
BULK = "bulk/"  # keys outside the model, which only take space
BLANK_SECONDS = 3.5  # longer than a blank member listens before it founds a cluster
NEEDS_REBUILD = (4, 5)  # exit codes: removed from the cluster, unusable data


def names(members: list[Member]) -> str:
    return ", ".join(member.name for member in members)


def minority(life: Life, dice: Random) -> list[Member]:
    """As many members as the cluster can spare, or fewer. Half of the time the leader is among them."""
    members = dice.sample(life.machines.members, len(life.machines.members))
    if dice.random() < 0.5:
        leader = life.machines.leader()
        members.sort(key=lambda member: member is not leader)
    return members[:dice.randint(1, len(members) - life.machines.quorum)]


def majority(life: Life, dice: Random) -> list[Member]:
    members = life.machines.members
    return dice.sample(members, dice.randint(life.machines.quorum, len(members)))


def stop(life: Life, members: list[Member], dice: Random) -> None:
    manner = dice.choice(MANNERS)
    life.note(f"{manner}: {names(members)}")
    life.machines.stop(members, manner)


def cut_off(life: Life, members: list[Member]) -> None:
    life.note(f"cut off from all others: {names(members)}")
    everyone = {member.name for member in life.machines.members}
    victims = {member.name for member in members}
    life.machines.network.drop({name: (everyone if name in victims else victims) - {name} for name in everyone})


def restart(life: Life, members: list[Member], dice: Random) -> None:
    with life.working(dice):
        stop(life, members, dice)
        if dice.random() < 0.25:
            life.note("SIGKILL during the start")
            life.machines.start(members, dice)
            time.sleep(dice.uniform(0, 0.2))
            life.machines.stop(members, "SIGKILL")
        life.machines.start(members, dice, listed=dice.random() < 0.7)


def restart_one(life: Life, dice: Random) -> None:
    restart(life, [dice.choice(life.machines.members)], dice)


def restart_all(life: Life, dice: Random) -> None:
    restart(life, life.machines.members, dice)


def rolling_restart(life: Life, dice: Random) -> None:
    with life.working(dice):
        for member in dice.sample(life.machines.members, len(life.machines.members)):
            life.machines.stop([member], "SIGTERM")
            life.machines.start([member], dice)
            life.machines.wait_until_ready([member])


def restart_after_each_piece(life: Life, dice: Random) -> None:
    """A clean stop writes a checkpoint, so many different states are written to disk and opened again."""
    member = dice.choice(life.machines.members)
    life.note(f"SIGTERM after each piece of work: {member.name}")
    for _ in range(dice.randint(8, 24)):
        life.work(dice)
        life.machines.wait_until_ready([member])  # so it has applied the work
        life.machines.stop([member], "SIGTERM")
        life.machines.start([member], dice)
        if life.history_is_too_long():
            return


def compaction(life: Life, dice: Random) -> None:
    if life.model.history:
        life.note(life.keys.compact(dice.choice(life.model.history).last))


def leader_transfer(life: Life, dice: Random) -> None:
    with life.working(dice):
        life.machines.coordctl("leader", "transfer", dice.choice(life.machines.members).name, transient=True)


def absence(life: Life, dice: Random) -> None:
    """A minority misses much work, and catches up: from the log, or by a snapshot if the others have cut theirs."""
    absent = minority(life, dice)
    stop(life, absent, dice)
    life.work(dice, dice.randint(1, 4))
    if dice.random() < 0.5:  # a clean stop writes a checkpoint, after which the log can be cut
        others = [member for member in life.machines.members if member not in absent]
        life.machines.stop(others, "SIGTERM")
        life.machines.start(others, dice)
    with life.working(dice):
        life.machines.start(absent, dice)


def slow_link(life: Life, dice: Random) -> None:
    """A member falls behind, and must catch up while its link is still slow."""
    member = minority(life, dice)[0]
    rate = dice.choice([1, 2, 4]) * max(MIB, life.data_bytes_max // 3)
    life.note(f"{member.name} receives {rate / MIB:.1f} MiB a second")
    life.machines.network.throttle(member.name, rate)
    if dice.random() < 0.5:
        stop(life, [member], dice)
    life.work(dice, 2)
    life.machines.start([member], dice)
    life.machines.wait_until_ready([member])
    life.machines.network.throttle(member.name, None)


def partition(life: Life, dice: Random) -> None:
    victims = minority(life, dice)
    with life.working(dice):
        cut_off(life, victims)
        time.sleep(dice.uniform(0.1, 1))
        life.machines.network.heal()


def full_disk(life: Life, dice: Random) -> None:
    """Another program uses up the disks of any members for a while."""
    victims = dice.sample(life.machines.members, dice.randint(1, len(life.machines.members)))
    life.note(f"no space left: {names(victims)}")
    with life.working(dice):
        for member in victims:
            member.disk.fill()
        time.sleep(dice.uniform(0.1, 1.2))
        for member in victims:
            member.disk.make_room()


def drop_bulk(life: Life) -> None:
    life.client.write("DELETE", f"kv/{BULK}", {"prefix": 1})
    if life.settings.unequal_disks:  # the oldest revision that is kept has the values that it replaced
        life.note("  " + life.keys.compact(life.client.write("PUT", f"kv/{BULK}", body=b"")["revision"]))


def full_follower(life: Life, dice: Random) -> None:
    """Keys or their history outgrow the small disk. Once they are gone, its member must catch up unaided."""
    machines = life.machines
    *large, small = machines.members
    machines.coordctl("leader", "transfer", dice.choice(large).name, transient=True)
    value = dice.randbytes(life.settings.value_bytes_max // dice.choice([1, 2]))
    puts = int(SMALL_DISK_BYTES * dice.uniform(1, 1.25)) // len(value)
    keys = dice.choice([1, puts, puts])
    life.note(f"{puts} puts of {len(value)} bytes to {keys} keys")
    client = Client([member.address for member in large])
    for number in range(puts):
        if "code" in client.call("PUT", f"kv/{BULK}{number % keys}", body=value, expected=["storageFull"]):
            break  # the small member has become the leader
    life.note(f"{small.name} has {shutil.disk_usage(small.data).free // MIB} MiB free")
    if dice.random() < 0.3:
        stop(life, [small], dice)
        machines.start([small], dice)
    drop_bulk(life)
    machines.wait_until_ready([small])


def outage(life: Life, dice: Random) -> None:
    """There is no quorum for longer than the TTL of a lease that is being renewed."""
    machines, victims = life.machines, majority(life, dice)
    lease = life.leases.grant(2, renew=True)
    life.leases.attach(lease, dice)
    manner = dice.choice(["stopped", "paused", "cut off"] if len(machines.members) > 1 else ["stopped"])
    with life.working(dice):
        if manner == "stopped":
            stop(life, victims, dice)
        elif manner == "paused":
            life.note(f"SIGSTOP: {names(victims)}")
            for member in victims:
                member.signal(signal.SIGSTOP)
        else:
            cut_off(life, victims)
        begun = time.monotonic()
        time.sleep(dice.uniform(3.3, 4))
        life.leases.outage_ends(begun)
        machines.network.heal()
        for member in victims:
            member.signal(signal.SIGCONT)
        machines.start(victims, dice)


def start_blank(life: Life, blank: list[Member], dice: Random, listed: bool, seconds: float = BLANK_SECONDS) -> None:
    """Starts members on emptied disks, for that long. They may exit or wait, but must not serve."""
    life.machines.empty(blank)
    life.note(f"emptied, and started {'with' if listed else 'without'} the member list: {names(blank)}")
    life.machines.start(blank, dice, listed=listed, may_exit=True)
    until = time.monotonic() + seconds
    while time.monotonic() < until and any(member.running() for member in blank):
        for member in blank:
            try:
                status, _ = send(member.address, "GET", target("kv/none", {"timeout": "200ms"}))
            except NotYet:
                continue
            require(status >= 500, f"{member.name} lost its disk, and answers a linearizable read with {status}")
        time.sleep(0.02)
    for member in blank:
        code = None if member.running() else member.wait()
        require(code in (None, *NEEDS_REBUILD), f"{member.name} lost its disk, and exited with code {code}")
    life.machines.stop(blank, "SIGKILL")


def lost_disk(life: Life, dice: Random) -> None:
    member = minority(life, dice)[0]
    with life.working(dice):
        stop(life, [member], dice)
        start_blank(life, [member], dice, listed=dice.random() < 0.5)
        life.machines.rebuild(member, dice)


def take_backup(life: Life, *command: str) -> Backup:
    """`command` is what follows `coordctl snapshot`, without the file."""
    backup = Backup(SCRATCH / f"{time.monotonic_ns()}.backup", dict(life.model.keys), life.leases.save())
    life.machines.coordctl("snapshot", command[0], str(backup.file), *command[1:], transient=command[0] == "save")
    life.backups.append(backup)
    if len(life.backups) > BACKUPS_KEPT:
        life.backups.pop(0).file.unlink()
    return backup


def backup(life: Life, dice: Random) -> None:
    take_backup(life, "save")


def restore_from(life: Life, backup: Backup, dice: Random) -> None:
    """All members must be stopped."""
    machines, old_cluster, old_revision = life.machines, life.cluster_id, max(life.model.revision, life.leases.token)
    life.note(f"restore of {len(backup.keys)} keys")
    life.watch.close()
    life.leases.restore(backup.leases)
    life.restores.append(backup.file)
    attempt = life.restores.count(backup.file)
    machines.empty(machines.members)
    for member in machines.members:
        machines.coordctl("snapshot", "restore", str(backup.file), "--data-dir", str(member.data), "--name",
                          member.name, "--initial-cluster", machines.cluster.member_list, "--attempt",
                          str(attempt))
    life.begin(dice, backup.keys)
    require(life.cluster_id != old_cluster, "a restored cluster has the id of the earlier one")
    require(life.model.revision > old_revision, f"revision {life.model.revision} follows {old_revision}")
    resumed = life.client.get("kv/none", {"after": old_revision, "wait": "10ms"}, expected=["compacted"])
    require("code" in resumed, "a watch resumed across a restore")
    life.audit(dice, whole=True)
    life.note("  " + life.leases.lock(life.leases.grant(5, renew=False), "a"))


def restore(life: Life, dice: Random) -> None:
    """All disks are lost, and any of the last backups is restored."""
    chosen = dice.choice(life.backups or [take_backup(life, "save")])
    stop(life, life.machines.members, dice)
    restore_from(life, chosen, dice)


def lost_majority(life: Life, dice: Random) -> None:
    """A majority of the disks is lost, and the cluster is recovered from a surviving one."""
    machines = life.machines
    blank = dice.sample(machines.members, dice.randint(machines.quorum, len(machines.members) - 1))
    survivors = [member for member in machines.members if member not in blank]
    life.audit(dice)  # after which each member has every write
    stop(life, blank, dice)
    start_blank(life, blank, dice, listed=True)
    stop(life, survivors, dice)
    restore_from(life, take_backup(life, "recover", "--data-dir", str(survivors[0].data), "--yes"), dice)
