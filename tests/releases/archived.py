"""An archive of `snapshot follow` with a little of everything, and the check that a version replays it alike."""

import json
import shutil
import subprocess
import tempfile
import time
from contextlib import closing, contextmanager
from datetime import datetime, timezone
from pathlib import Path

from harness import ENVIRONMENT, eventually
from printed import differences
from stored import Single, digest, fill, founded, pack, restore


def make(binaries, level, target, founder=None):
    """Writes archive.tar.xz: finished files, an unfinished one, and what that version, or else the founder, replays."""
    with founded(binaries, level, founder) as single:
        made, moments = single.directory / "made", ["", "--rev 1", "--rev 100000", "--at 2001-01-01T00:00:00Z"]
        made.mkdir()
        single.call("PUT", "kv/early", "only in the backup")
        for name, finish_after in ("finished", "1s"), ("unfinished", "1h"):
            with following(single, made, finish_after):
                fill(single, name)
                revision = single.call("PUT", "kv/last", name)["revision"]
                time.sleep(1.5)  # keeps the moment apart from the writes before and after it
                moments += [f"--rev {revision}", at_now(), f"--index {single.call('GET', 'status')['applied_index']}"]
                time.sleep(0.5)
                revision = single.call("DELETE", f"kv/{name}/?prefix")["revision"]
                eventually("the archive has the delete", lambda: replay(binaries, made, f"--rev {revision}")["keys"])
        assert list(made.glob("archive/*-*.entries")), "no file is finished"
        pinned = {"moments": moments} | answers(founder or binaries, made, moments)
        (made / "answers.json").write_text(json.dumps(pinned, indent=1))
        pack(made, target / "archive.tar.xz")


def compare(binaries, source):
    with tempfile.TemporaryDirectory(prefix="coord-test-") as directory:
        made = Path(directory)
        shutil.unpack_archive(source / "archive.tar.xz", made)
        pinned = json.loads((made / "answers.json").read_text())
        for moment in pinned.pop("moments"):
            if moment.startswith("--at") and moment >= at_now():  # coordctl refuses this machine's future
                print(f"left out, because this machine's clock is earlier: {moment}")
                del pinned["report"][moment], pinned["keys"][moment]
        actual = answers(binaries, made, pinned["keys"])
        return differences(pinned, actual, "archive")


def compare_restored(binaries, level, source):
    """Starts a member on the replay of each revision, and compares its keys with those that the release replayed."""
    with tempfile.TemporaryDirectory(prefix="coord-test-") as directory:
        made = Path(directory)
        shutil.unpack_archive(source / "archive.tar.xz", made)
        pinned = {moment: keys for moment, keys in json.loads((made / "answers.json").read_text())["keys"].items()
                  if keys and moment.startswith("--rev")}
        assert pinned
        actual = {}
        for moment in pinned:
            with closing(Single(binaries, level)) as single:
                coordctl(binaries, made, "snapshot", "replay", "archive", single.directory / "backup", *moment.split())
                restore(single, single.directory)
                single.start()
                actual[moment] = exported(binaries, made, "--endpoints", single.endpoints, "--timeout", "25s")
        return differences(pinned, actual, "restored")


def at_now():
    return f"--at {datetime.now(timezone.utc):%FT%TZ}"


@contextmanager
def following(single, made, finish_after):
    command = [single.binaries / "coordctl", "--endpoints", single.endpoints, "snapshot", "follow", "archive"]
    with subprocess.Popen([*command, "--finish-after", finish_after], cwd=made, env=ENVIRONMENT) as follower:
        try:
            eventually("the archive has a backup", lambda: list(made.glob("archive/*-*.backup")))
            yield
        finally:
            follower.kill()


def coordctl(binaries, made, *words):
    done = subprocess.run([binaries / "coordctl", "-o", "json", *words], cwd=made, env=ENVIRONMENT, capture_output=True)
    return {"code": done.returncode, "json": list(map(json.loads, done.stdout.splitlines()))}


def replay(binaries, made, moment):
    report, keys = coordctl(binaries, made, "snapshot", "replay", "archive", "then", *moment.split()), None
    if (made / "then").exists():
        keys = exported(binaries, made, "--from", "then")
        (made / "then").unlink()
    return {"report": report, "keys": keys}


def exported(binaries, made, *flags):
    items = coordctl(binaries, made, "export", "", *flags)["json"]
    return [f"{str(item['key'])[:40]} {digest(json.dumps(item['value']).encode())}" for item in items]


def answers(binaries, made, moments):
    replayed = {moment: replay(binaries, made, moment) for moment in moments}
    return {"status": coordctl(binaries, made, "snapshot", "status", "archive"),
            **{part: {moment: replayed[moment][part] for moment in moments} for part in ("report", "keys")}}
