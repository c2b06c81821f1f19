"""What one data directory holds by itself. In a cluster, the other members would make up for what it has lost."""

from __future__ import annotations

import shutil
import tempfile
import zlib
from pathlib import Path
from random import Random

import audit
import harness
from api import Client
from life import Life
from machines import SCRATCH
from model import PREFIX
from patience import Violation, raise_background_failure, require, wait_for
from world.members import Member

ACCEPTED = "serving clients on"  # in the log of a member that has opened its directory

# Locks, markers, spares and events are no data.
DATA = ["identity", "founding", "met", "log/*.log", "state/data.mdb", "state/journal", "state/*.values"]

Fingerprint = dict[str, tuple[int, int]]  # the size and the checksum of each file


def copy_directory(source: Path, copy: Path) -> None:
    shutil.copytree(source, copy, ignore=shutil.ignore_patterns("ballast"))


def fingerprint(directory: Path) -> Fingerprint:
    return {str(file.relative_to(directory)): (file.stat().st_size, zlib.crc32(file.read_bytes()))
            for pattern in DATA for file in sorted(directory.glob(pattern))}


def harm(before: Fingerprint, directory: Path) -> str:
    """What was done to those files since. Empty if nothing was."""
    after = fingerprint(directory)
    files = {"deleted": [name for name in before if name not in after],
             "changed": [name for name in before if name in after and after[name] != before[name]]}
    return ", and ".join(f"{verb} {names[0]}" + (f" and {len(names) - 1} more" if names[1:] else "")
                         for verb, names in files.items() if names)


def recover(life: Life, directory: Path, backup: Path) -> str:
    """Why `snapshot recover` refuses the directory. Empty if it has written the backup."""
    done = life.machines.cluster.attempt("snapshot", "recover", str(backup), "--data-dir", str(directory), "--yes")
    require(done.returncode >= 0, f"snapshot recover died of signal {-done.returncode}: {done.stderr}")
    return f"exit code {done.returncode}: {done.stderr.strip()}" if done.returncode else ""


def loss_in_backup(life: Life, backup: Path) -> str:
    """How a cluster of one that is restored from the backup differs from the model. Empty if it does not."""
    witness = harness.Member("witness", backup.parent, "127.0.0.1")
    witness.binaries, witness.log_file = life.machines.cluster.binaries, life.output / "witness.log"
    witness.environment = life.settings.environment(Random(0), life.settings.disk_bytes)
    listed = ["--initial-cluster", f"{witness.name}={witness.peer_address}"]
    life.machines.coordctl("snapshot", "restore", str(backup), "--data-dir", str(witness.data), "--name",
                           witness.name, *listed)
    witness.start(*listed)
    try:
        audit.contents(Client([witness.address]), life.model, PREFIX)
    except Violation as difference:
        raise_background_failure()
        return str(difference)
    finally:
        witness.kill()
    life.counts["directories compared"] += 1
    return ""


def refusal_to_start(member: Member, directory: Path) -> str:
    """Why the member does not start on that directory, in a network of its own. Empty if it starts."""
    twin = harness.Member(member.name, directory.parent, "127.0.0.1")
    twin.binaries, twin.environment, twin.data = member.binaries, member.environment, directory
    twin.wrapper = ["unshare", "--net", "sh", "-ec", 'ip link set lo up; exec "$@"', "sh"]
    twin.start()
    wait_for(f"a start on a copy of {member.data}", lambda: not twin.running() or ACCEPTED in twin.log())
    twin.kill()
    return "" if ACCEPTED in twin.log() else f"it does not start: {twin.log().strip()}"


def loss(life: Life, member: Member) -> str:
    """What a stopped member's directory has lost, if anything. It works on a copy, so that looking changes nothing."""
    with tempfile.TemporaryDirectory(dir=SCRATCH) as folder:
        copy, backup = Path(folder, "copy"), Path(folder, "backup")
        copy_directory(member.data, copy)
        (copy / "removed").unlink(missing_ok=True)  # the leader may have given the member up
        return recover(life, copy, backup) or loss_in_backup(life, backup) or refusal_to_start(member, copy)


def try_recover(life: Life, directory: Path, may_be_older: bool) -> None:
    """`snapshot recover` on a broken directory must only read, and must refuse it or deliver everything."""
    with tempfile.TemporaryDirectory(dir=SCRATCH) as folder:
        before, backup = fingerprint(directory), Path(folder, "backup")
        refusal = recover(life, directory, backup)
        life.note(f"  snapshot recover of {directory}: {refusal or 'done'}")
        done = harm(before, directory)
        require(not done, f"snapshot recover of {directory} {done}")
        lost = "" if refusal or may_be_older else loss_in_backup(life, backup)
        require(not lost, f"snapshot recover of {directory} silently left data out: {lost}")
