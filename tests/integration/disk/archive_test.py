"""Continuous backup on real processes: `snapshot follow`, `status` and `replay`, and `export --from`.

COORD_ARCHIVE_MOMENTS sets how many moments the test with faults compares (default: 12).
"""

import base64
import contextlib
import functools
import http.client
import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
import unittest
from pathlib import Path

from harness import BIN, ENVIRONMENT, ROOT, SEED, STEADY, Cluster, eventually, faketime_preload, skip, slow, timing

sys.path += [str(ROOT / "tests/zookeeper"), str(ROOT / "jepsen")]
import raw_client as zk  # noqa: E402
from world.sandbox import CLONE_NEWNS, CannotTest, unshare  # noqa: E402

PATH = f"{BIN}:{ROOT / 'build/tools/bin'}:{os.environ['PATH']}"
MIB = 1 << 20


def reported(member, what):
    metrics = member.request("GET", "/metrics").body.decode()
    return float(re.search(rf"^coord_archive_{what}_timestamp_seconds (\S+)", metrics, re.MULTILINE)[1])


def blocks_of(page, heading):
    section = (ROOT / "service/docs" / page).read_text().partition(f"## {heading}\n")[2].partition("\n#")[0]
    return re.findall(r"```sh\n(.*?)```", section, re.DOTALL)


def records_in(file):
    """The records of a backup, without its division into blocks."""
    data, at, records = file.read_bytes(), 56, b""
    while size := int.from_bytes(data[at:at + 4], "little"):
        records += data[at + 16:at + 16 + size]
        at += 16 + size
    return records


def faketime():
    if BIN.parent.name == "asan":
        skip("libfaketime hangs a program with AddressSanitizer")
    return next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None) or skip("needs libfaketime")


class Archive(unittest.TestCase):
    def start(self, size=1, flags=STEADY):
        self.cluster = self.enterContext(Cluster(size, flags))
        self.folder, self.notes = self.cluster.directory / "archive", self.cluster.directory / "follow.log"
        self.scratch = self.cluster.directory / "tmp"
        self.scratch.mkdir()
        return self.cluster.members

    def follow(self, *flags):
        with self.notes.open("ab") as notes:
            process = subprocess.Popen([BIN / "coordctl", "--endpoints", self.cluster.endpoints, "snapshot", "follow",
                                        self.folder, *flags], stderr=notes, env=ENVIRONMENT)
        self.addCleanup(lambda: (process.kill(), process.wait()))
        return process

    def ctl(self, *arguments, check=True):
        return self.cluster.coordctl(*map(str, arguments), check=check, environment={"TMPDIR": str(self.scratch)})

    def json(self, *arguments, check=True):
        return json.loads(self.ctl("-o", "json", *arguments, check=check).stdout or "{}")

    def put(self, key, value="v"):
        return self.json("put", key, value)["revision"]

    def spans(self):
        return self.json("snapshot", "status", self.folder, check=False).get("spans", [])

    def await_archived(self, revision):
        eventually(f"the archive has revision {revision}",
                   lambda: any(span["to"]["revision"] >= revision for span in self.spans()))

    def replay(self, *flags, check=True):
        return self.ctl("-o", "json", "snapshot", "replay", self.folder, self.cluster.directory / "then.backup", *flags,
                        check=check)

    def exported(self, *flags):
        self.replay(*flags)
        lines = self.ctl("export", "", "--from", self.cluster.directory / "then.backup").stdout.splitlines()
        return {record["key"]: record["value"] for record in map(json.loads, lines)}

    def shell(self, script, **variables):
        variables |= {"PATH": PATH, "COORDCTL_ENDPOINTS": self.cluster.endpoints}
        done = subprocess.run(["bash", "-eo", "pipefail", "-c", script], cwd=self.cluster.directory, text=True,
                              capture_output=True, timeout=120, env=ENVIRONMENT | variables)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout

    def restore(self):
        for member in self.cluster.members:
            self.ctl("snapshot", "restore", self.cluster.directory / "then.backup", "--data-dir", member.data,
                     "--name", member.name, "--initial-cluster", self.cluster.member_list)
        self.cluster.start()

    def destroy(self):
        for member in self.cluster.members:
            member.signal(signal.SIGKILL)
        for member in self.cluster.members:
            member.kill()
            shutil.rmtree(member.data)

    def repeat(self, work, pause):
        """Calls work(number) on a thread until the returned function is called. Failed connections are ignored."""
        over = threading.Event()

        def loop():
            number = 0
            while not over.wait(pause):
                with contextlib.suppress(OSError, EOFError, http.client.HTTPException):
                    work(number := number + 1)
        thread = threading.Thread(target=loop)
        thread.start()

        def stop():
            over.set()
            thread.join()
        self.addCleanup(stop)
        return stop

    def test_a_deleted_key_is_found_by_revision_and_by_time_without_a_cluster(self):
        (member,) = self.start()
        self.put("before")
        follow = self.follow()
        self.await_archived(1)
        self.put("large", "x" * 100_000)
        written = self.put("k", "old")
        then = self.json("history", "k")["time"]
        deleted = self.json("del", "k")["revision"]
        self.await_archived(deleted)
        self.assertEqual(self.ctl("history", "k", "--from", self.folder).stdout, self.ctl("history", "k").stdout)
        self.assertEqual(self.ctl("history", "none", "--from", self.folder, check=False).returncode, 3)
        self.assertIn("another snapshot follow", self.ctl("snapshot", "follow", self.folder, check=False).stderr)
        eventually("the metric is current", lambda: time.time() - reported(member, "complete") < 10)
        follow.terminate()
        self.assertEqual(follow.wait(), 0)
        member.kill()
        self.assertNotIn("k", self.exported())
        expected = {"before": "v", "large": "x" * 100_000, "k": "old"}
        self.assertEqual(self.exported("--at", then), expected)
        self.assertEqual(self.exported("--rev", written), expected)
        refused = self.replay("--rev", deleted + 1, check=False)
        self.assertIn(f"(revision {deleted},", refused.stderr)
        self.assertEqual(self.json("snapshot", "status", self.cluster.directory / "then.backup")["revision"], written)
        self.assertEqual(list(self.scratch.iterdir()), [])

    def test_another_cluster_never_gets_into_the_folder(self):
        self.start()
        follow = self.follow()
        self.await_archived(self.put("k", "first"))
        self.destroy()
        self.cluster.start()
        self.put("k", "second")
        self.assertNotEqual(follow.wait(60), 0)
        self.assertIn("another folder", self.notes.read_text())
        self.assertIn("another folder", self.ctl("snapshot", "follow", self.folder, check=False).stderr)
        self.assertEqual(self.exported(), {"k": "first"})
        self.assertFalse((self.folder / "closed").exists(), "a wrong endpoint must not end the archive")

    def test_a_large_delete_is_not_replayed_in_part(self):
        self.start()
        self.follow()
        self.await_archived(1)
        self.cluster.coordctl("import", stdin="".join(f'{{"key": "a/{n}", "value": "v"}}\n' for n in range(20_000)))
        before = self.put("other")
        done = self.ctl("del", "a/", "--prefix")
        self.assertIn(f"--rev {before}\n", done.stderr)
        self.await_archived(last := int(done.stdout.split()[-1]))
        self.assertIn(f"replay revision {before},", self.replay("--rev", last - 1, check=False).stderr)
        self.assertEqual([len(self.exported("--rev", each)) for each in (before, last)], [20_001, 1])

    @slow
    def test_the_last_file_is_finished_although_the_cluster_is_gone(self):
        self.start()
        self.follow("--finish-after", "4s", "--timeout", "1s", "-o", "json")
        self.await_archived(self.put("k"))
        self.destroy()
        eventually("the file is finished", lambda: not (self.folder / "current.entries").exists())
        eventually("the outage is logged", lambda: "is retried" in self.notes.read_text())

    @slow
    def test_a_members_clock_that_is_ahead_promises_no_later_moment(self):
        library = faketime()
        (member,) = self.start()
        member.stop()
        member.environment |= {"LD_PRELOAD": faketime_preload(library, BIN), "FAKETIME": "+600",
                               "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        self.cluster.start()
        self.follow()
        self.assertLessEqual(eventually("the archive is complete", lambda: reported(member, "complete")), time.time())

    @slow
    def test_a_cluster_that_was_put_back_to_an_older_copy_is_refused(self):
        (member,) = self.start()
        member.stop()
        shutil.copytree(member.data, self.cluster.directory / "copy")
        self.cluster.start()
        follow = self.follow()
        self.await_archived(self.put("k", "first"))
        follow.kill()
        self.destroy()
        (self.cluster.directory / "copy").rename(member.data)
        self.cluster.start()
        self.assertIn("older copy", self.ctl("snapshot", "follow", self.folder, check=False).stderr)
        for number in range(10):
            self.put("k", number)
        self.assertIn("is closed", self.ctl("snapshot", "follow", self.folder, check=False).stderr)
        (self.folder / "closed").unlink()  # the log is now longer than the archive, and has other terms
        self.assertIn("never had", self.ctl("snapshot", "follow", self.folder, check=False).stderr)

    @slow
    def test_replays_equal_backups_while_members_and_follow_are_killed(self):
        members, chance = self.start(3, ()), random.Random(SEED)
        follow = self.follow("--finish-after", "2s")
        self.await_archived(1)

        def native(number):
            command = chance.choice([("lock", f"lock{number % 3}", "--", "true"), ("lease", "grant", "1s"),
                                     ("user", "add", f"user{number}", "--no-password"), ("del", "h/", "--prefix"),
                                     ("put", f"n/{number % 9}", "x" * chance.choice([5, 50_000]))])
            self.ctl("--timeout", "1s", *command, check=False)

        def etcd(number):
            keys = [base64.b64encode(b"e/%d" % (number % 9 + each)).decode() for each in (0, 9)]
            puts = [{"request_put": {"key": key}} for key in keys]
            chance.choice(members).request("POST", "/v3/kv/txn", {"success": puts})

        def zookeeper(number):
            with zk.Client(chance.choice(members).address, 4000) as client:
                client.call(zk.multi(zk.create("/node", b"x", zk.SEQUENTIAL),
                                     zk.create(f"/own{number}", b"", zk.EPHEMERAL)))

        def over_http(number):
            chance.choice(members).request("PUT", f"/v1/kv/h/{number % 99}?timeout=1s", "x")
        worker = self.enterContext(subprocess.Popen(
            [BIN / "coordctl", "--endpoints", self.cluster.endpoints, "group", "join", "g", "--shards=3", "--", "cat"],
            stdin=subprocess.PIPE, stderr=subprocess.DEVNULL, env=ENVIRONMENT))
        self.addCleanup(worker.terminate)
        stops = [self.repeat(work, 0.01) for work in (native, etcd, zookeeper, over_http)]
        backups = []
        for number in range(int(os.environ.get("COORD_ARCHIVE_MOMENTS", 12))):
            time.sleep(chance.random() / 2)  # the faults come at random times
            if chance.random() < 0.5:
                follow.kill()
                follow.wait()
                follow = self.follow("--finish-after", "2s")
            if chance.random() < 0.5:
                chance.choice(members).kill()
            backups.append(eventually("a backup is saved", lambda: self.json(
                "snapshot", "save", self.cluster.directory / f"{number}.backup", check=False)))
            self.cluster.start()
        for stop in stops:
            stop()
        self.await_archived(self.put("last"))
        self.assertEqual(len(self.json("snapshot", "status", self.folder)["spans"]), 1)
        for backup in backups:
            replayed = json.loads(self.replay("--index", backup["index"]).stdout)
            self.assertEqual(replayed["digest"], backup["digest"], backup)
            self.assertTrue(records_in(Path(replayed["file"])) == records_in(Path(backup["file"])), backup)
        keys = self.ctl("get", "", "--prefix", "--keys-only").stdout
        for prefix in "e/", "_coord/zk/":
            self.assertIn(prefix, keys)

    @timing
    def test_a_destroyed_cluster_lacks_under_two_seconds_and_its_tokens_are_higher(self):
        members = self.start(3)
        self.follow()
        self.await_archived(1)
        leader, acknowledged = self.cluster.leader(), []

        def write(connection, _):
            connection.request("PUT", "/v1/kv/k", "x")
            acknowledged.append((json.loads(connection.getresponse().read())["revision"], time.monotonic()))
        connections = [self.enterContext(contextlib.closing(leader.connect())) for _ in range(12)]
        stops = [self.repeat(functools.partial(write, each), 0.002) for each in connections]
        eventually("5,000 writes are done", lambda: len(acknowledged) > 5000)
        token = int(self.ctl("lock", "l", "--", "sh", "-c", "echo $COORD_LOCK_TOKEN").stdout)
        self.destroy()
        for stop in stops:
            stop()
        last = max(at for _, at in acknowledged)
        self.assertGreater(sum(at > last - 2 for _, at in acknowledged), 2000, "the load was too light")
        restored = json.loads(self.replay().stdout)["revision"]
        lost_s = last - min((at for revision, at in acknowledged if revision > restored), default=last)
        print(f"the writes of the last {lost_s:.3f} s are lost", file=sys.stderr)
        self.assertLess(lost_s, 2)
        self.restore()
        self.assertEqual(members[0].request("GET", "/v1/kv/k").status, 200)
        later = int(self.ctl("lock", "new", "--", "sh", "-c", "echo $COORD_LOCK_TOKEN").stdout)
        self.assertGreater(later, max(token, *(revision for revision, _ in acknowledged)))

    @slow
    def test_a_full_disk_leaves_a_listed_gap_and_old_files_are_deleted(self):
        (member,) = self.start(flags=[*STEADY, "--log-bytes-kept", str(16 * MIB)])
        self.folder.mkdir()
        if os.geteuid() != 0:
            try:
                unshare(CLONE_NEWNS)
            except CannotTest as error:
                skip(str(error))
        if subprocess.run(["mount", "-t", "tmpfs", "-o", "size=16m", "tmpfs", self.folder]).returncode != 0:
            skip("cannot mount a file system")
        self.addCleanup(subprocess.run, ["umount", "--lazy", self.folder])
        follow = self.follow()
        self.await_archived(early := self.put("k", "early"))
        with contextlib.suppress(OSError), (self.folder / "filler").open("wb", buffering=0) as filler:
            while True:
                filler.write(bytes(4096))
        for _ in range(100):  # more than the log keeps
            lost = member.request("PUT", "/v1/kv/large", bytes(MIB // 2)).json()["revision"]
        eventually("it reports the full disk", lambda: "No space left" in self.notes.read_text())
        self.ctl("del", "large")
        self.ctl("compact", self.put("k", "late"))
        self.ctl("snapshot", "save", self.cluster.directory / "checkpoint.backup")  # the log is cut after it
        (self.folder / "filler").unlink()
        self.await_archived(self.put("k", "last"))
        self.assertIn("\ngap ", self.ctl("snapshot", "status", self.folder).stdout)
        self.assertGreater(reported(member, "gap"), 0)
        self.assertEqual(self.exported("--rev", early), {"k": "early"})
        self.assertIn("The nearest moments are", self.replay("--rev", lost, check=False).stderr)
        follow.terminate()
        follow.wait()
        self.follow("--keep-for", "2s")
        eventually("the first span is deleted",
                   lambda: [each["from"]["revision"] > lost for each in self.spans()] == [True])
        self.assertEqual(self.exported(), {"k": "last"})

    @slow
    def test_the_log_is_kept_while_follow_is_stopped(self):
        members = self.start(3)
        follow = self.follow()
        self.await_archived(self.put("k"))
        follow.kill()
        for _ in range(100):
            members[0].served("PUT", "/v1/kv/large", bytes(MIB // 2))
        for member in members:  # the log is cut after the checkpoint of a backup
            self.shell(f"coordctl --endpoints {member.address} snapshot save /dev/null --stale")
        self.follow()
        self.await_archived(self.put("k"))
        self.assertEqual((len(self.spans()), [reported(each, "gap") for each in members]), (1, [0, 0, 0]))
        self.assertEqual(self.shell("coordctl history large --from archive | cut -f 1-4"),
                         self.shell("coordctl history large | cut -f 1-4"), "more than one replay holds in memory")

    @slow
    def test_a_damaged_backup_is_reported_and_replaced(self):
        (member,) = self.start()
        self.follow()
        eventually("the archive is complete", lambda: reported(member, "complete"))
        self.assertEqual(reported(member, "gap"), 0)
        os.truncate(next(self.folder.glob("*.backup")), 100)
        self.await_archived(self.put("k"))
        eventually("the member knows", lambda: reported(member, "gap"))
        self.assertIn("the archive is damaged", self.notes.read_text())
        self.assertEqual(self.exported(), {"k": "v"})

    @slow
    def test_backups_that_were_lost_during_a_stop_are_reported(self):
        (member,) = self.start()
        follower = self.follow()
        self.await_archived(1)
        self.await_archived(self.put("k"))
        follower.terminate()
        follower.wait()
        self.assertEqual(reported(member, "gap"), 0)
        next(self.folder.glob("*.backup")).unlink()
        self.follow()
        eventually("the member knows", lambda: reported(member, "gap"))

    @slow
    def test_utc_needs_no_zone_files(self):
        self.start()
        self.put("k")
        now = self.shell("date -u '+%F %T.%N'").strip()
        for zone, value in ("Etc/UTC", "v\n"), (":/none/localtime", "v\n"), ("Etc/GMT-2", ""), ("Europe/London", ""):
            got = self.cluster.coordctl("get", "k", "--at", now, check=False,
                                        environment={"TZ": zone, "TZDIR": str(self.scratch)})
            self.assertEqual((got.returncode, got.stdout), (0 if value else 2, value), zone)

    @slow
    def test_a_time_after_a_clock_jump_is_refused_also_hours_later(self):
        library = faketime()
        (member,) = self.start()
        clock, times = self.cluster.directory / "clock", {}
        clock.write_text("-4h")
        self.destroy()
        member.environment |= {"LD_PRELOAD": faketime_preload(library, BIN), "FAKETIME_TIMESTAMP_FILE": str(clock),
                               "FAKETIME_NO_CACHE": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}
        self.cluster.start()
        self.follow()
        self.await_archived(1)
        for value, hours in ("first", -4), ("second", -4), ("ahead", -2), ("corrected", -4), ("last", 0):
            self.shell(f"echo {hours:+}h > next; mv next clock")
            self.await_archived(self.put("k", value))
            times[value] = self.shell(f"date -ud {hours}hours '+%F %T.%N UTC'").strip()
        self.assertEqual(self.exported("--at", times["first"]), {"k": "first"})
        self.assertEqual(self.ctl("get", "k", "--at", times["first"]).stdout, "first\n")
        self.assertIn("clock was", self.replay("--at", times["corrected"], check=False).stderr)
        self.assertIn("clock was", self.ctl("get", "k", "--at", times["corrected"], check=False).stderr)

    @slow
    def test_a_folder_that_loses_files_while_in_use_gets_a_new_backup(self):
        self.start()
        self.follow()
        self.await_archived(self.put("k", "first"))
        self.folder.rename(self.cluster.directory / "moved")
        self.await_archived(self.put("k", "second"))
        for backup in self.folder.glob("*.backup"):
            backup.unlink()
        self.await_archived(self.put("k", "third"))
        self.assertEqual(self.exported(), {"k": "third"})

    @slow
    def test_the_unit_needs_only_the_right_backup_and_is_audited_once(self):
        (member,) = self.start()
        member.stop()
        member.flags += ["--audit-log", str(audit := self.cluster.directory / "audit.log")]
        self.cluster.start()
        (self.cluster.directory / "backup.password").write_text("a long secret\n")
        self.shell("""coordctl role add backup; coordctl role allow backup backup
            for user in 'backup --role backup' 'root --role admin' guest; do
              coordctl user add $user --new-password-file backup.password
            done; coordctl auth enable""")
        password = self.cluster.directory / "backup.password"
        self.assertEqual(self.ctl("--user", "guest", "--password-file", password, "snapshot", "follow", self.folder,
                                  check=False).returncode, 8)
        unit = (ROOT / "service/packaging/coord-archive.service.in").read_text().replace("/var/lib/coord-", "")
        variables = dict(re.findall(r"^Environment=(\w+)=(.*)", unit, re.MULTILINE))
        variables |= {"PATH": PATH, "COORDCTL_ENDPOINTS": member.address, "COORDCTL_USER": "backup",
                      "COORDCTL_PASSWORD_FILE": str(password)}
        command = "exec " + re.search("ExecStart=@bindir@/(.*)", unit)[1]
        follow = self.enterContext(subprocess.Popen(command, shell=True, cwd=self.cluster.directory, env=variables))
        self.addCleanup(follow.kill)
        self.cluster.ctl_flags = ["--user", "root", "--password-file", str(password)]
        self.await_archived(1)
        self.await_archived(self.put("k"))
        reads = [line for line in audit.read_text().splitlines() if "readLog" in line and '"backup"' in line]
        self.assertEqual(len(reads), 1, reads)

    @slow
    def test_the_procedures_of_the_manual_work_as_printed(self):
        self.start()
        if not shutil.which("rclone", path=PATH):
            skip("needs rclone 1.65 or later, from conda-forge through micromamba")
        self.follow("--finish-after", "0")
        self.await_archived(1)
        self.put("config/a", "right")
        self.put("config/b", "right")
        self.shell("coordctl del config/ --prefix --yes; coordctl put config/b newer; coordctl put other newer")
        self.await_archived(later := self.put("unrelated"))
        self.ctl("compact", later)
        find, export, bring_back = blocks_of("disasters.md", "I deleted the wrong keys")
        self.shell(find + export + bring_back)
        self.assertEqual(self.shell("coordctl get config/a; coordctl get config/b; coordctl get other").split(),
                         ["right", "right", "newer"])

        self.await_archived(self.put("secret-name", "secret-value"))
        store, config = self.cluster.directory / "store", self.cluster.directory / "rclone.conf"
        config.write_text(f"[s3]\ntype = alias\nremote = {store}\n")
        (self.cluster.directory / "archive.password").write_text("a long secret\n")
        self.shell("".join(blocks_of("backup.md", "An encrypted copy")), RCLONE_CONFIG=str(config))
        for file in store.rglob("*"):
            self.assertFalse(file.is_file() and b"secret-value" in file.read_bytes())
        self.destroy()
        shutil.rmtree(self.folder)
        (fetch,) = blocks_of("disasters.md", "The whole cluster is gone")
        self.shell(fetch + "mv replayed.backup then.backup", RCLONE_CONFIG=str(config))
        self.assertEqual(self.folder.stat().st_mode & 0o77, 0)
        self.restore()
        self.assertEqual(self.ctl("get", "secret-name").stdout, "secret-value\n")


if __name__ == "__main__":
    unittest.main()
