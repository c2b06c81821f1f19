"""Shows that the checks can fail: does things to a real cluster behind the model's back, or falsifies the model."""

from __future__ import annotations

import multiprocessing
import os
import shutil
import sys
import tempfile
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from random import Random

ROOT = Path(__file__).resolve().parents[2]
sys.path += [str(ROOT / "jepsen"), str(ROOT / "tests/support")]

import audit  # noqa: E402
import events  # noqa: E402
import patience  # noqa: E402
from life import Life  # noqa: E402
from mistake import WHOLE, Kind, Mistake  # noqa: E402
from model import Change, Put  # noqa: E402
from sandboxed import SKIPPED, sandboxed  # noqa: E402
from settings import Settings  # noqa: E402

KEY = b"k/folder/key"
DICE = Random(1)


def put(life: Life, value: bytes) -> int:
    return int(life.client.write("PUT", "kv/", {"key": KEY}, value)["revision"])


def same_value_written_again(life: Life) -> None:
    put(life, b"second")
    audit.contents(life.client, life.model, b"k/")


def key_lost(life: Life) -> None:
    life.client.write("DELETE", "kv/", {"key": KEY})
    audit.count(life.client, life.model)


def past_differs(life: Life) -> None:
    first, second = life.model.history
    before, after = second.changes[KEY]
    assert before is not None
    second.changes[KEY] = Change(before._replace(value=b"other"), after)
    audit.contents(life.client, life.model, b"k/", first)


def version_missing(life: Life) -> None:
    life.model.history.pop(0)
    audit.versions(life.client, life.model, KEY)


def event_lost(life: Life) -> None:
    patience.wait_for("both events", lambda: len(life.watch.received) == 2)
    life.watch.received.popleft()
    life.audit(DICE)


def event_repeated(life: Life) -> None:
    patience.wait_for("both events", lambda: len(life.watch.received) == 2)
    life.watch.received.append(life.watch.received[-1])
    life.audit(DICE)


def lease_ends_early(life: Life) -> None:
    life.client.write("DELETE", f"leases/{life.leases.grant(600, renew=False).id}")
    life.audit(DICE)


def lease_never_ends(life: Life) -> None:
    life.leases.grant(600, renew=False)
    patience.PATIENCE_SECONDS = 1
    life.leases.audit(final=True)


def lease_gains_time(life: Life) -> None:
    life.leases.all[0].remaining_least = 600
    life.audit(DICE)


def second_holder(life: Life) -> None:
    life.leases.lock(life.leases.grant(600, renew=False), "a")
    life.client.write("DELETE", "locks/a", {"break": 1, "skip_delay": 1, "token": life.leases.token})
    life.leases.lock(life.leases.grant(600, renew=False), "a")


def token_granted_twice(life: Life) -> None:
    life.leases.token = life.client.revision() + 100
    life.leases.lock(life.leases.grant(600, renew=False), "a")


def healthy_member_refuses_to_start(life: Life) -> None:
    member = life.machines.members[0]
    life.machines.stop([member], "SIGTERM")
    os.truncate(member.data / "state/data.mdb", 8192)
    life.machines.start([member], DICE)
    life.audit(DICE)


def blank_member_serves(life: Life) -> None:
    """The only member of a cluster founds it again, as it may."""
    life.watch.close()
    life.machines.stop(life.machines.members, "SIGKILL")
    events.start_blank(life, life.machines.members, DICE, listed=True, seconds=patience.PATIENCE_SECONDS)


def refused_start_deletes(life: Life) -> None:
    member = life.machines.members[0]
    mistake = Mistake(life, member, Kind("state/data.mdb", "missing"))
    life.machines.stop([member], "SIGTERM")
    mistake.make(DICE)
    shutil.rmtree(member.data / "log")
    mistake.undo(was_alone=True)


def running_member_deletes(life: Life) -> None:
    member = life.machines.members[0]
    mistake = Mistake(life, member, Kind("identity", "missing"))
    member.may_exit = True
    mistake.make(DICE)
    life.machines.stop([member], "SIGKILL")
    shutil.rmtree(member.data / "state")
    shutil.rmtree(member.data / "log")
    mistake.undo(was_alone=True)


def late_volume_loses_a_write(life: Life) -> None:
    """The directory is healthy, so only its keys show the loss."""
    member = life.machines.members[0]
    mistake = Mistake(life, member, Kind(WHOLE, "older"))
    life.model.put(put(life, b"third"), [Put(KEY, b"third")])
    life.machines.stop([member], "SIGTERM")
    mistake.make(DICE)
    shutil.rmtree(mistake.aside)
    shutil.copytree(mistake.older, mistake.aside)
    mistake.undo(was_alone=True)


# With a part of the message that each must cause.
CASES: dict[Callable[[Life], None], str] = {
    same_value_written_again: "version 3, lease 0), and should be",
    key_lost: "counts 0 keys, and the model 1",
    past_differs: "and should be b'other'",
    version_missing: "the history of",
    event_lost: "the events of revision",
    event_repeated: "repeat a key",
    lease_ends_early: "s early",
    lease_never_ends: "in vain for the end of the abandoned lease",
    lease_gains_time: "was not renewed",
    second_holder: "has a second holder",
    token_granted_twice: "was granted after",
    healthy_member_refuses_to_start: "exited unexpectedly with code 5",
    blank_member_serves: "answers a linearizable read",
    refused_start_deletes: "The refused start deleted log/",
    running_member_deletes: "lost whether that is undone or not",
    late_volume_loses_a_write: "and should be b'third'",
}


def try_case(case: Callable[[Life], None], output: Path) -> int:
    settings = replace(Settings.draw(DICE), members=1, unequal_disks=False, history_keep="1h")
    binaries = Path(os.environ.get("COORD_BIN", ROOT / "build/release/bin")).resolve()
    life = Life(settings, [], binaries, output, loop_devices=False)
    life.begin(DICE, {})
    for value in (b"first", b"second"):
        life.model.put(put(life, value), [Put(KEY, value)])
    verdict = "nothing was found"
    try:
        case(life)
    except patience.Violation as violation:
        verdict = str(violation)
    print(f"{'ok' if CASES[case] in verdict else 'FAILED'}: {case.__name__}: {verdict}")
    return 0 if CASES[case] in verdict else 1


def try_in_sandbox(case: Callable[[Life], None]) -> int:
    with tempfile.TemporaryDirectory(prefix="coord-ageing-") as output:
        return sandboxed(lambda _: try_case(case, Path(output)))


def main() -> int:
    with multiprocessing.Pool(len(CASES)) as pool:  # each waits for the first start of its cluster
        codes = set(pool.map(try_in_sandbox, CASES))
    return 1 if codes - {0, SKIPPED} else max(codes)


if __name__ == "__main__":
    sys.exit(main())
