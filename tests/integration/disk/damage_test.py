"""Missing, older and damaged files on real members: refused starts, the scrub, and `snapshot recover`."""

import json
import os
import re
import shutil
import signal
import struct
import sys
import unittest
from pathlib import Path
from unittest import mock

from harness import ROOT, Cluster, Group, eventually

sys.path.append(str(ROOT / "tests/zookeeper"))
import raw_client as zk  # noqa: E402

PAGE = os.sysconf("SC_PAGESIZE")
MAY_LEAK = {"ASAN_OPTIONS": "detect_leaks=0"}  # a fault in a damaged file skips destructors, and the program then exits


def large(text):
    return f"<{text}>" + "." * 2000


def contents(directory):
    return {path: (hash(path.read_bytes()), path.stat().st_mtime_ns)
            for name in ("log", "state") for path in (directory / name).rglob("*") if path.is_file()}


def damage(file, needle, page=None):
    """Flips the last bit of every occurrence, or fills its page with that byte."""
    places = [found.end() - 1 for found in re.finditer(re.escape(needle), file.read_bytes())]
    assert places, needle
    with file.open("r+b") as out:
        for place in places:
            out.seek(place // PAGE * PAGE if page else place)
            out.write(page * PAGE if page else bytes([needle[-1] ^ 1]))


def metric(member, name):
    return float(re.search(rf"^coord_{name} (\S+)", member.request("GET", "/metrics").body.decode(), re.MULTILINE)[1])


class Case(unittest.TestCase):
    def start(self, size=1, *flags):
        self.cluster = self.enterContext(Cluster(size, flags))
        self.ctl = self.cluster.coordctl
        self.member = self.cluster.members[0]
        self.data = self.member.data
        self.database = self.data / "state/data.mdb"
        self.values = self.data / "state/0000000000000001.values"
        self.segment = self.data / "log/0000000000000001.log"
        self.backup = self.cluster.directory / "backup"

    def start_restored(self):
        """Its log does not begin with the first entry, so it cannot replace the state."""
        self.start()
        self.checkpoint()
        self.restore()
        self.cluster.start()

    def call(self, method, target, body=None):
        response = self.member.request(method, "/v1/" + target, body)
        self.assertLess(response.status, 300, response.body)
        return response

    def put(self, key, value):
        self.call("PUT", "kv/" + key, value)

    def get(self, key):
        response = self.member.request("GET", "/v1/kv/" + key)
        return response.body.decode() if response.status == 200 else response.status

    def checkpoint(self):
        Group([self.member]).coordctl("snapshot", "save", str(self.backup), "--stale")

    def restore(self):
        self.member.kill()
        shutil.rmtree(self.data)
        self.ctl("snapshot", "restore", str(self.backup), "--data-dir", str(self.data), "--name", "n1",
                 "--initial-cluster", self.cluster.member_list)

    def expect_exit(self, code, text):
        self.assertEqual(self.member.process.wait(30), code, self.member.log())
        self.member.process = None
        self.assertIn(text, "\n".join(self.member.log().splitlines()[-3:]))

    def expect_refusal(self, text):
        before = contents(self.data)
        self.member.log_file.unlink()
        with mock.patch.dict(self.member.environment, MAY_LEAK):
            self.member.start()
        self.expect_exit(5, text)
        self.assertEqual(contents(self.data), before)
        self.assertIn("snapshot recover", self.member.log())

    def recover(self, *flags, **variables):
        before = contents(self.data)
        self.backup.unlink(missing_ok=True)
        done = self.ctl("snapshot", "recover", str(self.backup), "--data-dir", str(self.data), "--yes", *flags,
                        check=False, environment=MAY_LEAK | variables)
        self.assertEqual(contents(self.data), before)
        self.assertEqual(done.returncode, 0 if self.backup.exists() else 1, done.stderr)
        return done


class Start(Case):
    def test_a_refusal_changes_nothing_and_the_right_file_helps(self):
        self.start()
        self.put("a", large("a"))
        self.checkpoint()
        older = {self.database: self.database.read_bytes()}
        self.put("b", large("b"))
        self.checkpoint()
        self.restore()
        self.cluster.start()
        older |= {file: file.read_bytes() for file in (self.values, self.segment)}
        self.put("c", large("c"))
        self.member.stop()
        leftovers = [self.data / name for name in ("log/segment.tmp", "log/7.spare", "state/journal.new",
                                                   "state/00000000000000ff.values", "state/shrinking/data.mdb",
                                                   "state/migrating/data.mdb")]
        for file in leftovers:
            file.parent.mkdir(exist_ok=True)
            file.write_text("of a crash")
        with self.segment.open("r+b") as segment:
            segment.seek(-100, os.SEEK_END)
            segment.write(b"a torn tail")
        for file, old in older.items():
            right = file.read_bytes()
            for wrong in (None, old, b"", right[:len(right) // 4]):
                with self.subTest(file=file.name, bytes=wrong and len(wrong)):
                    file.unlink() if wrong is None else file.write_bytes(wrong)
                    self.expect_refusal(str(self.data) if file == self.segment else file.name)
                    self.assertEqual(self.recover().returncode, 1)
            file.write_bytes(right)
        self.assertEqual(self.recover().returncode, 0)
        self.cluster.start()
        self.assertEqual([self.get(key) for key in "abc"], [large(key) for key in "abc"])
        self.assertEqual([file for file in leftovers if file.exists()], [])

    def test_a_restored_member_does_not_start_without_its_state(self):
        self.start()
        self.put("a", "small")
        self.checkpoint()
        # Older versions restore no log.
        for missing in (["state"], ["state/data.mdb"], ["state/data.mdb", "log"]):
            self.restore()
            for path in map(self.data.joinpath, missing):
                shutil.rmtree(path) if path.is_dir() else path.unlink()
            self.expect_refusal("data.mdb is missing")

    def test_a_log_that_covers_a_missing_or_older_database_loses_nothing(self):
        self.start()
        self.put("a", large("a"))
        self.checkpoint()
        older = self.database.read_bytes()
        self.put("b", large("b"))
        self.member.stop()
        self.database.unlink()
        self.expect_refusal("data.mdb is missing")
        self.assertEqual(self.recover().returncode, 0)
        self.database.write_bytes(older)
        self.cluster.start()
        self.assertEqual([self.get(key) for key in "ab"], [large(key) for key in "ab"])

    def test_a_journal_is_not_copied_into_an_older_database(self):
        self.start_restored()
        self.checkpoint()
        older = self.database.read_bytes()
        # The journal exists only briefly. A checkpoint that cannot rename it leaves it complete.
        journal = self.data / "state/journal"
        journal.mkdir()
        for number in range(6):
            self.put(f"k{number}", str(number) * 900_000)
        self.member.stop()
        journal.rmdir()
        journal.with_suffix(".new").rename(journal)
        right = self.database.read_bytes()
        self.database.write_bytes(older)
        self.expect_refusal("older than the journal")
        self.database.write_bytes(right)
        self.assertEqual(self.recover().returncode, 0)
        self.cluster.start()
        self.assertEqual(self.get("k5"), "5" * 900_000)

    def test_an_interrupted_rebuild_starts_again_if_its_data_is_damaged(self):
        self.start(3)
        self.put("a", "kept")
        self.cluster.await_discoverable()
        self.member.stop()
        plan = self.data / "rebuild"
        self.member.start(*self.member.flags, "--rebuild")
        # The plan is put back later, so that the test need not kill the member at the right moment.
        text = eventually("the rebuild begins", lambda: plan.exists() and plan.read_text())
        eventually("it ends", lambda: not plan.exists())
        self.member.stop()
        plan.write_text(text)
        os.truncate(self.database, 5000)
        self.member.start(*self.member.flags, "--rebuild")
        eventually("it ends again", lambda: not plan.exists())
        self.assertEqual(self.get("a"), "kept")


class Scrub(Case):
    def fill(self, size):
        self.start(size, "--scrub-interval", "1s")
        self.put("a", large("a"))
        self.assertEqual(self.get("a"), large("a"))
        self.checkpoint()

    def test_a_damaged_member_leaves_only_when_the_others_have_a_quorum(self):
        self.fill(3)
        eventually("a pass ends", lambda: metric(self.member, "scrub_passes_total"))
        other = self.cluster.members[2]
        other.stop()
        eventually("it leads", lambda: self.ctl("leader", "transfer", "n1", check=False).returncode == 0)
        damage(self.values, b"<a>")
        eventually("it is found", lambda: metric(self.member, "scrub_damage"))
        eventually("the intact member leads", lambda: self.cluster.leader() is self.cluster.members[1])
        self.ctl("put", "b", "served")
        other.start()
        self.expect_exit(5, f"{self.values}: checksum mismatch")

    def test_a_single_member_warns_until_the_damage_is_gone(self):
        self.fill(1)
        damage(self.values, b"<a>")
        eventually("it is found", lambda: metric(self.member, "scrub_damage"))
        eventually("the strict check fails", lambda: not self.cluster.healthy())
        damage(self.values, b"<a?")
        eventually("it is healthy", self.cluster.healthy)

    def test_files_that_are_taken_from_a_running_member_are_not_lost(self):
        self.fill(1)
        for file in (self.values, self.database, self.segment):
            file.unlink()
            self.expect_exit(1, f"{file} was deleted. It has been written back")
            self.cluster.start()
        self.backup.rename(self.database)
        self.expect_exit(1, "data.mdb.rescued")
        self.database.with_suffix(".mdb.rescued").rename(self.database)
        self.cluster.start()
        self.assertEqual(self.get("a"), large("a"))
        os.truncate(self.values, 10)
        self.expect_exit(5, "truncated")

    def test_a_deleted_log_is_written_back_without_a_scrub_and_at_a_stop(self):
        self.start(1, "--scrub-interval", "0")
        self.put("a", "acknowledged")
        self.segment.unlink()
        self.expect_exit(1, "It has been written back")
        self.cluster.start()
        self.segment.unlink()
        self.member.process.terminate()
        self.member.process.wait(30)
        self.member.process = None
        self.cluster.start()
        self.assertEqual(self.get("a"), "acknowledged")

    def test_a_start_does_not_pass_over_a_rescued_file(self):
        self.fill(1)
        shutil.copy(self.segment, self.backup)
        self.put("b", "acknowledged")
        self.backup.rename(self.segment)
        self.expect_exit(1, ".log.rescued")
        self.expect_refusal(".log.rescued")
        self.assertEqual(self.recover("--salvage").returncode, 1)
        self.segment.with_suffix(".log.rescued").rename(self.segment)
        self.cluster.start()
        self.assertEqual(self.get("b"), "acknowledged")

    def test_a_page_that_crashes_the_scrub_is_reported_by_the_next_start(self):
        self.fill(1)
        for number in range(120):
            self.put(f"k{number:03}", f"<k{number:03}>" + "." * 200)
        self.member.stop()
        self.cluster.start()
        eventually("a pass ends", lambda: metric(self.member, "scrub_passes_total"))
        damage(self.database, b"<k060>", page=b"\0")
        self.assertLess(self.member.process.wait(30), 0)
        self.assertTrue((self.data / "suspect").exists())
        self.expect_refusal("data.mdb")

    def test_a_damaged_list_of_free_pages_is_found(self):
        self.fill(1)
        for number in range(3):
            self.put("a", str(number))
            self.checkpoint()
        self.member.stop()
        intact = self.database.read_bytes()
        meta = max(0, PAGE, key=lambda at: struct.unpack_from("Q", intact, at + 144))  # by its transaction
        root = struct.unpack_from("Q", intact, meta + 80)[0] * PAGE
        first_number = root + struct.unpack_from("H", intact, root + 16)[0] + 24
        for wrong in 1, len(intact) // PAGE + 1000, struct.unpack_from("Q", intact, first_number + 8)[0]:
            self.database.write_bytes(intact[:first_number] + struct.pack("Q", wrong) + intact[first_number + 8:])
            self.expect_refusal("the list of free pages is damaged")

    def test_a_large_state_that_had_damage_is_read_before_it_is_served_again(self):
        self.fill(1)
        for number in range(70):
            self.put(f"k{number}", "." * 1_000_000)
        self.member.stop()
        damage(self.values, b"<a>")
        self.member.start()
        self.expect_exit(5, "checksum mismatch")
        self.assertTrue((self.data / "suspect").exists())
        self.expect_refusal("checksum mismatch")
        damage(self.values, b"<a?")
        self.cluster.start()
        self.assertFalse((self.data / "suspect").exists())

    def test_the_check_after_an_abort_is_logged_and_reads_ahead(self):
        self.start()
        self.ctl("import", stdin="".join(json.dumps({"key": str(n), "value": "." * 250}) + "\n" for n in range(50_000)))
        self.member.stop()
        self.cluster.start()
        self.member.signal(signal.SIGABRT)
        self.member.process.wait()
        with self.database.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        self.member.start()
        self.cluster.start()
        major_faults = int(Path(f"/proc/{self.member.process.pid}/stat").read_text().split()[11])
        self.assertLess(major_faults, self.database.stat().st_size / PAGE / 4)
        self.assertIn("checking the whole state", self.member.log())


class Recover(Case):
    def save_and_restore(self, *losses):
        """Without losses, no flag is needed. Returns the report."""
        done = self.recover()
        if losses:
            self.assertIn("add --salvage", done.stderr)
            done = self.recover("--salvage")
        self.assertEqual(done.returncode, 0, done.stderr)
        for loss in losses:
            self.assertRegex(done.stderr, "dropped: .*" + re.escape(loss))
        self.restore()
        self.cluster.start()
        return done.stderr

    def test_a_whole_log_replaces_the_state(self):
        self.start()
        self.put("a", large("a"))
        self.member.stop()
        damage(self.values, b"<a>")
        self.assertIn("from the log alone", self.save_and_restore())
        self.assertEqual(self.get("a"), large("a"))

    def test_the_identity_is_not_needed(self):
        self.start()
        self.put("a", large("a"))
        for lose in os.unlink, lambda file: os.truncate(file, 40):
            self.member.stop()
            lose(self.data / "identity")
            self.save_and_restore()
            self.assertEqual(self.get("a"), large("a"))

    def test_damage_to_the_past_loses_nothing(self):
        self.start_restored()
        for key, value in (("a", large("old")), ("b", "older"), ("b", "newer")):
            self.put(key, value)
        self.checkpoint()
        self.put("a", large("new"))
        self.member.kill()
        damage(self.values, b"<old>")
        damage(self.database, b"older")
        damage(self.segment, b"older")
        self.assertIn("the history of revisions", self.save_and_restore())
        self.assertEqual([self.get("a"), self.get("b")], [large("new"), "newer"])

    def test_one_of_the_two_headers_suffices(self):
        for page in 0, 1:
            self.start_restored()
            for key in "ab":
                self.put(key, large(key))
                self.checkpoint()
            self.member.kill()
            with self.database.open("r+b") as file:
                file.seek(page * PAGE)
                file.write(bytes(PAGE))
            self.assertIn("set TMPDIR", self.recover(TMPDIR="/nowhere").stderr)
            self.save_and_restore()
            self.assertEqual([self.get(key) for key in "ab"], [large("a"), large("b")])

    def test_a_lost_value_takes_its_key_and_stops_the_replay_that_needs_it(self):
        self.start_restored()
        lease = self.ctl("lease", "grant", "1h").stdout.strip()
        self.put("a", large("old"))
        for key in "ab":
            self.ctl("put", key, large(key), "--lease", lease)
        self.checkpoint()
        self.put("c", "before")
        self.ctl("cas", "a", "--expect", large("a"), "--set", "swapped")
        self.put("d", "after")
        self.member.kill()
        damage(self.values, b"<a>")
        self.save_and_restore('the key "a"', "all changes after revision")
        self.assertEqual([self.get(key) for key in "abcd"], [404, large("b"), "before", 404])
        self.put("a", "without a lease")
        self.ctl("lease", "revoke", lease)
        self.assertEqual([self.get(key) for key in "ab"], ["without a lease", 404])

    def test_a_lost_page_takes_only_the_listed_keys(self):
        self.start_restored()
        keys = [f"k{number:03}" for number in range(120)]
        for key in keys:
            self.put(key, f"<{key}>" + "." * 200)
        self.member.stop()
        damage(self.database, b"<k030>", page=b"\0")
        damage(self.database, b"<k080>", page=b"\xf2")
        gaps = re.findall(r'keys between "(\w+)" and "(\w+)"', self.save_and_restore("the keys between"))
        lost = [key for key in keys if self.get(key) == 404]
        self.assertEqual(lost, [key for key in keys if any(after < key < before for after, before in gaps)])
        self.assertTrue(0 < len(lost) <= 2 * (PAGE // 260), lost)

    def test_a_lost_lease_takes_its_keys_and_frees_the_locks(self):
        self.start_restored()
        lost, kept = (self.call("POST", "sessions", {"ttl": ttl}).json()["id"] for ttl in ("777s", "1h"))
        self.call("POST", f"locks/l?session={lost}")
        self.ctl("put", "a", "1", "--lease", str(lost))
        self.ctl("put", "b", "2", "--lease", str(kept))
        self.member.stop()
        damage(self.database, struct.pack("<Q", 777_000))
        self.save_and_restore('the key "a"', "locks")
        self.assertEqual([self.get(key) for key in "ab"], [404, "2"])
        self.call("POST", f"locks/l?session={kept}")
        self.call("DELETE", f"sessions/{kept}")
        self.assertEqual(self.get("b"), 404)

    def test_jobs_outlast_a_lost_lease_but_not_a_lost_run(self):
        def attempts():
            return [self.ctl("job", "run", "j", "--id", run, "--try", "--", "printenv", "COORD_JOB_ATTEMPT").stdout
                    for run in ("<done>", "running")]
        self.start_restored()
        self.ctl("job", "run", "j", "--id", "<done>", "--", "true")
        session = self.call("POST", "sessions", {"ttl": "777s"}).json()["id"]
        self.call("POST", f"jobs/j?session={session}&id=running")
        self.member.stop()
        damage(self.database, struct.pack("<Q", 777_000))
        self.save_and_restore("locks")
        self.assertRegex(self.ctl("job", "show", "j").stdout, r"j\tfailed.*\n.*\nrunning .* lost")
        self.assertEqual(attempts(), ["", "2\n"])
        self.member.stop()
        damage(self.database, b"<done>")
        self.save_and_restore("all jobs")
        self.assertEqual(attempts(), ["1\n", "1\n"])

    def test_the_tree_stays_a_tree(self):
        self.start_restored()
        with zk.Client(self.member.address) as client:
            for path in ("/p", "/p/leaf", "/p/kept", "/p/gone", "/p/gone/below"):
                client.ok(zk.create(path, "" if path == "/p/kept" else large(path)))
        self.member.stop()
        damage(self.values, b"</p>")
        damage(self.values, b"</p/leaf>")
        damage(self.database, b"/p\0gone")
        self.save_and_restore('data of the node "/p"', 'node "/p/leaf"', 'node "/p/gone/below"')
        with zk.Client(self.member.address) as client:
            self.assertEqual(client.ok(zk.get_children("/p")), ["kept"])
            self.assertEqual(client.ok(zk.get_data("/p"))[0], None)
            for request in (zk.set_data("/p", "new"), zk.delete("/p/kept"), zk.delete("/p")):
                client.ok(request)
            self.assertEqual(client.ok(zk.count_descendants("/")), 3)

    def test_the_deadline_of_a_lost_key_goes_with_it(self):
        self.start_restored()
        for key in "lost", "kept":
            self.ctl("put", key, large(key), "--ttl", "5s")
        self.member.stop()
        damage(self.values, b"<lost>")
        self.save_and_restore('"lost"')
        eventually("the other key expires", lambda: self.get("kept") == 404)

    def test_access_control_stays_on_while_an_administrator_is_left(self):
        self.start_restored()
        password = self.cluster.directory / "password"
        password.write_text("a long enough secret")
        self.ctl("user", "add", "root", "--role", "admin", "--password-stdin", stdin=password.read_text())
        self.ctl("role", "add", "limited")
        self.ctl("user", "add", "web", "--role", "limited", "--no-password")
        self.ctl("auth", "enable")
        self.cluster.ctl_flags = ["--user", "root", "--password-file", str(password)]
        self.member.stop()
        damage(self.database, b"enabled")
        damage(self.database, b"role limited")
        self.save_and_restore('the user "web"', "it is on")
        self.assertEqual(self.get("a"), 401)
        self.assertEqual(json.loads(self.ctl("-o", "json", "user", "list").stdout)["name"], "root")
        self.member.stop()
        damage(self.database, b"user root")
        self.assertIn("dropped: ACCESS CONTROL", self.recover("--salvage").stderr)

    def test_lost_revocation_is_reported(self):
        self.start_restored()
        self.ctl("user", "add", "web", "--no-password")
        self.ctl("user", "revoke-logins", "web")
        self.member.stop()
        damage(self.database, b"revoked web")
        self.assertIn("revocations of logins", self.recover("--salvage").stderr)

    def test_members_wait_for_first_admin_after_the_last_administrator_is_lost(self):
        self.start_restored()
        password = self.cluster.directory / "password"
        password.write_text("a long enough secret")
        login = ["--user", "root", "--password-file", str(password)]
        self.put("a", "secret")
        self.ctl("user", "add", "root", "--role", "admin", "--password-stdin", stdin=password.read_text())
        self.ctl("auth", "enable")
        self.ctl(*login, "auth", "disable")  # its record must not count as a later decision
        self.ctl("auth", "enable")
        self.member.stop()
        damage(self.database, b"user root")
        self.recover("--salvage")
        self.restore()
        self.member.start()
        eventually("it says why", lambda: b"set first-admin" in self.member.request("GET", "/v1/kv/a").body)
        eventually("it leads", lambda: "leader" in self.member.log())
        self.assertEqual(self.get("a"), 503)
        self.member.stop()
        self.member.start(*self.member.flags, "--first-admin", "root", "--first-admin-password-file", str(password))
        eventually("root reads", lambda: self.ctl(*login, "get", "a", check=False).stdout == "secret\n")
        self.assertEqual(self.get("a"), 401)

        # The mark does not outlive an administrator's decision, also in a later restore.
        self.ctl(*login, "auth", "disable")
        self.checkpoint()
        self.restore()
        self.cluster.start()
        self.assertEqual(self.get("a"), "secret")


if __name__ == "__main__":
    unittest.main()
