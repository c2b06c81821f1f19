"""One mistake in one member's data directory: making it, undoing it, and the verdict on what is left."""

from __future__ import annotations

import shutil
from pathlib import Path
from random import Random
from typing import NamedTuple

import evidence
from life import Life
from machines import SCRATCH, paused
from patience import require
from world.members import Member
from world.sandbox import libc, sh

WHOLE = "."
AT_FDCWD, RENAME_NOREPLACE, RENAME_EXCHANGE = -100, 1, 2


class Kind(NamedTuple):
    pattern: str  # in the data directory
    manner: str  # missing, older, cut off, or empty

    @property
    def rewinds(self) -> bool:
        """Whether the result may look like a healthy directory of an earlier time, which a member cannot tell."""
        return self in [(WHOLE, "older"), ("log", "older"), ("log/*.log", "older"), ("log/*.log", "missing")]


def exchange(one: Path, other: Path) -> None:
    """In one step, as a mount is. Either may be missing, and a running member may create it meanwhile."""
    for old, new, flag in [(one, other, RENAME_NOREPLACE), (other, one, RENAME_NOREPLACE),
                           (one, other, RENAME_EXCHANGE)]:
        if libc.renameat2(AT_FDCWD, bytes(old), AT_FDCWD, bytes(new), flag) == 0:
            return
    raise RuntimeError(f"cannot exchange {one} and {other}")


def size_of(path: Path) -> int:
    return sum(file.stat().st_size for file in [path, *path.rglob("*")])


class Mistake:
    """The right file or directory is moved aside, never overwritten, so all that is lost was destroyed by Coord."""

    def __init__(self, life: Life, member: Member, kind: Kind) -> None:
        """Takes the copy that will be the older one."""
        self.life, self.member, self.kind = life, member, kind
        self.aside = member.disk.path / "aside"
        self.older, self.spare = (SCRATCH / f"{member.name}.{name}" for name in ("older", "spare"))
        self.is_undone = self.is_mounted = False
        self.needs_rebuild = False
        if kind.manner == "older":
            with paused(member):
                evidence.copy_directory(member.data, self.older)

    def make(self, dice: Random) -> None:
        member = self.member
        with paused(member):
            self.at_start, self.log_begin = not member.running(), len(member.log())
            self.right = evidence.fingerprint(member.data)
            if self.kind.pattern.startswith("log"):
                evidence.copy_directory(member.data, self.spare)
            self.path = self._choose(dice)
            self.manner = self._prepare(dice)
            exchange(self.path, self.aside)
            self.wrong = evidence.fingerprint(member.data)
        self.life.note(str(self))
        self.life.counts["mistakes"] += 1

    def __str__(self) -> str:
        return f"{self.path} was {self.manner} " + ("at the start" if self.at_start else "while its member ran")

    def _choose(self, dice: Random) -> Path:
        if self.kind.pattern == WHOLE:
            return self.member.data
        paths = sorted(self.member.data.glob(self.kind.pattern)) or [self.member.data / "state/data.mdb"]
        paths = [path for path in paths if self._older(path).exists()] or paths
        return dice.choice([paths[-1], dice.choice(paths)])

    def _older(self, path: Path) -> Path:
        return self.older / path.relative_to(self.member.data)

    def _prepare(self, dice: Random) -> str:
        """Creates the wrong thing at `aside`, and returns the manner. Without a copy or room, older is missing."""
        manner, older, room = self.kind.manner, self._older(self.path), shutil.disk_usage(self.path).free // 2
        if manner == "cut off":
            size = int(min(size_of(self.path), room) * dice.random())
            size = dice.choice([0, size, size - size % 4096])
            self.aside.write_bytes(self.path.read_bytes()[:size])
            return f"cut off after {size} bytes"
        if manner == "empty":
            self.aside.mkdir()
        elif manner == "older" and older.exists() and size_of(older) <= room:
            sh("cp", "--archive", "--sparse=never", str(older), str(self.aside))
        else:
            return "missing"
        return manner

    def volume_arrives(self, dice: Random) -> None:
        """Undoes the replacement of a whole directory, while its member may be running."""
        self.log_begin = len(self.member.log())
        self.is_mounted = dice.random() < 0.5 and self.path.exists()
        self.life.note(f"the volume of {self.member.name} arrives by a {'mount' if self.is_mounted else 'rename'}")
        if self.is_mounted:
            sh("mount", "--bind", str(self.aside), str(self.path))
        else:
            exchange(self.path, self.aside)
        self.is_undone = True

    def undo(self, was_alone: bool) -> None:
        """The member must be stopped. If it `was_alone`, no other member relies on what it has done meanwhile."""
        if self.is_mounted:
            sh("umount", str(self.path))
            exchange(self.path, self.aside)
        log = self.member.log()[self.log_begin:]
        accepted = evidence.ACCEPTED in log
        # A leader admits it only once its old id is removed, which shows that a majority has the data.
        rebuilt = f"joining the cluster {self.life.cluster_id}" in log and not was_alone
        if rebuilt and (self.is_undone or self.kind.pattern != WHOLE):
            outcome = "was rebuilt by the others"
        elif self.kind.pattern == WHOLE:
            outcome = self._undo_directory()
        elif self.at_start and not accepted:
            outcome = self._undo_refused()
        else:
            outcome = self._undo_used(accepted, was_alone)
        self.needs_rebuild |= self.kind.rewinds and accepted and not was_alone
        self.life.note(f"  {self.member.name} {outcome}")
        sh("rm", "-rf", str(self.aside), str(self.older), str(self.spare))
        sh("sync", "--file-system", str(self.member.disk.path))  # or a power cut brings the mistake back

    def _loss(self) -> str:
        data = self.member.data
        is_same = evidence.fingerprint(data) == self.right and not (data / "damaged").exists()
        return "" if is_same else evidence.loss(self.life, self.member)

    def _undo_directory(self) -> str:
        if not self.is_undone:
            exchange(self.path, self.aside)
        lost = self._loss()
        require(not lost, f"{self}. The member {evidence.harm(self.right, self.path) or 'added files'} in the right "
                          f"directory, which has lost data: {lost}")
        return "has its directory back"

    def _undo_refused(self) -> str:
        done = evidence.harm(self.wrong, self.member.data)
        exchange(self.path, self.aside)
        lost = self._loss()
        require(not done and not lost, f"{self}. The refused start {done or 'added files'}"
                                       + (f". With the mistake undone, data is lost: {lost}" if lost else ""))
        return "refused to start"

    def _undo_used(self, accepted: bool, was_alone: bool) -> str:
        """The member ran on, so what was moved aside may be outdated by now. One of the two choices must do."""
        recycled = self.spare.exists() and self.manner != "missing" and not self.path.exists()
        if (self.kind.rewinds and accepted) or recycled:
            self.needs_rebuild = not was_alone
            shutil.rmtree(self.member.data)
            evidence.copy_directory(self.spare, self.member.data)
            return "took the wrong log for its own, and gets a copy of its whole directory back"
        if not accepted:
            exchange(self.path, self.aside)
        if first := self._loss():
            exchange(self.path, self.aside)
            second = self._loss()
            require(not second, f"{self}. Data is lost whether that is undone or not: {first} / {second}")
        return "ran on, and " + ("gets the original back" if accepted == bool(first) else "does without the original")
