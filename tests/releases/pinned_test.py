"""This version against what the releases have stored and printed. A failure is never mended by pinning again."""

import json
import lzma
import subprocess
import unittest

import archived
import printed
import stored
from harness import BIN
from releases import ARCHIVED, HERE, LEVELS, NEWEST, PINNED, SAME_FORMAT

# Fields and enumerants that are newer than every release, such as "Write.put".
UNRELEASED = {"Command.startsFromClock", "Write.fingerprint", "LeaseEnding.kill", "LeaseEnding.killAtOnce",
              "Command.certificate", "AuthChange.revokeLogins", "AuthChange.restoreLogins", "AuthChange.cutOff",
              *(f"AuthChange.Revocation.{field}" for field in ("user", "kept", "keepPassword")),
              *(f"AuthChange.CutOffOptions.{field}" for field in ("clockMs", "omit")),
              *(f"LoginCertificate.{field}" for field in ("fingerprint", "issuedMs", "expiresMs", "issuer"))}
NEVER_WRITTEN = {"ShardTrouble.waiting"}  # only responses have it


def unpacked(release, name):
    return lzma.decompress((HERE / release / f"{name}.xz").read_bytes())


def replay(release, *words):
    return subprocess.check_output([BIN / "replay-log", *words], input=unpacked(release, "log")).decode().splitlines()


def unused(release):
    return {name.partition(":")[2] for name in replay(release, "unused")}


class Test(unittest.TestCase):
    def assert_none(self, findings):
        if findings:
            self.fail("\n" + "\n".join(findings[:30]))


class Logs(Test):
    def test_every_entry_has_the_digest_and_results_of_the_release(self):
        for release in PINNED:
            with self.subTest(release):
                for was, now in zip(unpacked(release, "replayed").decode().splitlines(), replay(release), strict=True):
                    self.assertEqual(was, now, "the entry's meaning has changed, which needs a new feature level")

    def test_every_field_of_the_schema_is_in_a_pinned_log(self):
        self.assertEqual(unused(NEWEST), UNRELEASED | NEVER_WRITTEN, "see README.md")

    def test_the_fields_of_level_4_are_reported_as_unused_at_level_3(self):
        self.assertLessEqual({"Command.sweepNodes", "Write.tree", "LockBreak.skipDelay", "Right.backup"},
                             unused("073bbdb"))


class Data(Test):
    def test_directories_and_backups_are_read_as_the_release_read_them(self):
        for release in PINNED:
            for kind in stored.KINDS:
                with self.subTest(release, kind=kind):
                    self.assert_none(stored.compare(BIN, LEVELS[release], HERE / release, kind))

    def test_files_are_written_as_the_release_of_their_level_wrote_them(self):
        for release in SAME_FORMAT:
            with self.subTest(release):
                self.assert_none(stored.compare(BIN, LEVELS[release], HERE / release, "written"))


class Archives(Test):
    def test_every_moment_is_replayed_as_by_the_release(self):
        for release in ARCHIVED:
            with self.subTest(release):
                self.assert_none(archived.compare(BIN, HERE / release))

    def test_a_member_starts_on_a_replay_and_has_its_keys(self):
        for release in ARCHIVED:
            with self.subTest(release):
                self.assert_none(archived.compare_restored(BIN, LEVELS[release], HERE / release))


class Json(Test):
    def test_no_field_has_changed_or_is_missing(self):
        pinned = map(json.loads, (HERE / NEWEST / "printed.jsonl").read_text().splitlines())
        self.assert_none(printed.compare(pinned, BIN, BIN))

    def test_the_comparison_allows_only_added_fields_and_varying_values(self):
        was = {"id": "7", "count": 1, "items": [{"key": "a"}], "rates": [{"reads": 2}]}
        pinned = printed.masked(was, {"id", "rates"})
        self.assert_none(printed.differences(pinned, was | {"id": "8", "new": 1, "rates": [{}, {"reads": 3}]}))
        for change in ({"id": 7}, {"id": "x"}, {"count": 2}, {"count": True}, {"count": "1"}, {"items": []},
                       {"items": [{}]}, {"rates": []}, {"rates": [{"reads": None}]}):
            self.assertEqual(len(printed.differences(pinned, was | change)), 1, change)


if __name__ == "__main__":
    unittest.main()
