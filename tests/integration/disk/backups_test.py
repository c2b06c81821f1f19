"""Scheduled backups on real processes: retention, the right, the metric, the systemd unit, and the recipe for S3."""

import json
import os
import re
import shutil
import socket
import subprocess
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import BIN, ENVIRONMENT, ROOT, STEADY, Cluster, eventually, free_port, skip, slow

PATH = f"{BIN}:{ROOT / 'build/tools/bin'}:{os.environ['PATH']}"


def last_backup(member, headers=None):
    metrics = member.request("GET", "/metrics", None, headers).body.decode()
    return float(re.search(r"^coord_backup_last_success_timestamp_seconds (\S+)", metrics, re.MULTILINE)[1])


class Backups(unittest.TestCase):
    def start(self, size=1):
        self.cluster = self.enterContext(Cluster(size, STEADY))
        self.folder = self.cluster.directory / "backups"
        self.cluster.coordctl("put", "k", "v" * 5000)
        return self.cluster.members

    def save(self, keep=2):
        saved = self.cluster.coordctl("-o", "json", "snapshot", "save", str(self.folder), "--keep", str(keep))
        return Path(json.loads(saved.stdout)["file"])

    def shell(self, script, **variables):
        variables |= {"PATH": PATH, "COORDCTL_ENDPOINTS": self.cluster.endpoints}
        return subprocess.run(["bash", "-eo", "pipefail", "-c", script], cwd=self.cluster.directory, text=True,
                              capture_output=True, timeout=120, env=ENVIRONMENT | variables)

    def test_only_its_own_oldest_files_are_deleted_whatever_their_dates(self):
        (member,) = self.start()
        of_lost_cluster = self.save()
        member.kill()
        shutil.rmtree(member.data)
        self.cluster.start()
        oldest = self.save()
        self.assertRegex(oldest.name, r"^coord-20\d{6}T\d{6}Z-[0-9a-f]{16}-\d{12}\.backup$")
        stem = oldest.name[:-len("000000000000.backup")]
        others = {of_lost_cluster, *(Path(shutil.copy(oldest, self.folder / name))
                                     for name in (oldest.name + ".copy", stem + "1-keep.backup", "coord.backup"))}
        notes, link = (self.folder / f"{stem}{index:012}.backup" for index in (0, 999_999))
        notes.write_text("not a backup")
        link.symlink_to(of_lost_cluster)
        oldest.rename(self.folder / f"coord-2099{oldest.name[10:]}")
        second = self.save()
        second = second.rename(self.folder / f"coord-1999{second.name[10:]}")
        third = self.save()
        self.assertEqual(set(self.folder.iterdir()), others | {notes, link, second, third})

    def test_damaged_backups_do_not_displace_an_intact_one(self):
        self.start()
        surplus, intact, cut, flipped, misnamed = (self.save(5) for _ in range(5))
        os.truncate(cut, 3000)
        flipped.write_bytes(flipped.read_bytes().replace(b"vvvv", b"vvvw", 1))
        shutil.copy(surplus, misnamed)
        notes = self.cluster.coordctl("snapshot", "save", str(self.folder), "--keep", "2").stderr
        self.assertEqual((surplus.exists(), intact.exists()), (False, True))
        for file in cut, flipped, misnamed:
            self.assertRegex(notes, f"not counted.*{file.name}")

    @slow
    def test_restore_says_whether_the_cluster_keeps_the_printed_id(self):
        self.start()
        file = str(self.save())
        for size in 1, 2:
            new = Cluster(size)
            self.addCleanup(new.close)
            for member in new.members:
                done = new.coordctl("-o", "json", "snapshot", "restore", file, "--data-dir", str(member.data),
                                    "--name", member.name, *member.flags)
            new.start()
            printed = json.loads(done.stdout)
            final = json.loads(new.coordctl("-o", "json", "snapshot", "save", os.devnull).stdout)["cluster"]
            self.assertEqual(printed["cluster_is_provisional"], printed["cluster"] != final)

    def test_a_failed_write_deletes_and_records_nothing(self):
        (member,) = self.start()
        self.cluster.coordctl("snapshot", "save", str(self.folder), "--keep", "1", "--stale")
        before = set(self.folder.iterdir())
        failed = self.shell("trap '' XFSZ; ulimit -f 1; coordctl snapshot save backups --keep 1")
        self.assertEqual(failed.returncode, 1, failed.stderr)
        self.assertEqual((set(self.folder.iterdir()), last_backup(member)), (before, 0))

    def test_concurrent_runs_leave_the_newest(self):
        self.start()
        with ThreadPoolExecutor(2) as pool:
            saved = list(pool.map(self.save, 8 * [1]))
        self.assertTrue(max(saved, key=lambda file: (file.name.split("-")[3], file.name)).exists())
        last = self.save(1)
        self.assertEqual(list(self.folder.iterdir()), [last])

    @slow
    def test_the_unit_needs_only_the_right_and_its_time_outlives_the_members(self):
        members = self.start(3)
        leader, follower = self.cluster.leader(), self.cluster.follower()
        (self.cluster.directory / "backup.password").write_text("a long secret\n")
        done = self.shell("""coordctl role add backup; coordctl role allow backup backup
            coordctl user add backup --role backup --new-password-file backup.password
            coordctl user add root --role admin --new-password-file backup.password; coordctl auth enable""")
        self.assertEqual(done.returncode, 0, done.stderr)
        packaging = ROOT / "service/packaging"
        settings = (packaging / "backup.env").read_text().replace("/var/lib/coord-backup", "backups")
        settings += f"COORDCTL_ENDPOINTS={follower.address} COORDCTL_USER=backup COORDCTL_PASSWORD_FILE=backup.password"
        command = re.search("ExecStart=@bindir@/(.*)", (packaging / "coord-backup.service.in").read_text())[1]
        began = int(time.time())
        done = self.shell(f"set -a\n{settings}\n{command}; coordctl get k")
        self.assertEqual((done.returncode, len(list(self.folder.iterdir()))), (8, 1), done.stderr)
        token = members[0].request("POST", "/v1/login", {"user": "backup", "password": "a long secret"}).json()["token"]
        bearer = {"Authorization": f"Bearer {token}"}
        recorded = eventually("it is recorded", lambda: last_backup(members[0], bearer))
        self.assertTrue(began <= recorded <= time.time())

        eventually("a second has passed", lambda: time.time() > recorded + 1)
        for method, target, counts in [("HEAD", "", False), ("GET", "?local", False), ("GET", "", True)]:
            self.assertEqual(leader.request(method, "/v1/snapshot" + target, None, bearer).status, 200)
            self.assertEqual(last_backup(leader, bearer) > recorded, counts, method + target)
        recorded = last_backup(leader, bearer)

        self.shell("coordctl --user root --password-file backup.password auth disable --yes").check_returncode()
        for member in members:
            member.kill()
        self.cluster.start()
        members[0].stop()
        members[0].start(*members[0].flags, "--rebuild")
        eventually("it is rebuilt", lambda: "rebuild complete" in members[0].log())
        self.assertEqual([last_backup(member) for member in members], 3 * [recorded])

    @slow
    def test_the_recipe_for_s3_works_as_printed(self):
        (member,) = self.start()
        if "--auth-key" not in self.shell("rclone serve s3 --help").stdout:
            skip("needs rclone 1.65 or later, from conda-forge through micromamba")
        section = (ROOT / "service/docs/backup.md").read_text().partition("## Backups in S3")[2].partition("\n#")[0]
        upload, fetch = re.findall(r"```sh\n(.*?)```", section, re.DOTALL)
        store, config, port = self.cluster.directory / "s3", self.cluster.directory / "rclone.conf", free_port()
        (store / "coord-backups").mkdir(parents=True)
        config.write_text(f"[s3]\ntype = s3\nprovider = Rclone\nendpoint = http://127.0.0.1:{port}\n"
                          "access_key_id = key\nsecret_access_key = secret\n")
        server = self.enterContext(subprocess.Popen(
            [shutil.which("rclone", path=PATH), "serve", "s3", store, "--addr", f"127.0.0.1:{port}", "--quiet",
             "--auth-key", "key,secret", "--config", config, "--cache-dir", self.cluster.directory / "cache"]))
        self.addCleanup(server.kill)
        eventually("rclone listens", lambda: socket.create_connection(("127.0.0.1", port)).close() is None)

        for script in (f"coordctl put k {value}; coordctl snapshot save backups --keep 2\n{upload}" for value in "abc"):
            done = self.shell(script, RCLONE_CONFIG=str(config))
            self.assertEqual(done.returncode, 0, done.stderr)
        member.kill()
        done = self.shell(f"rm -r backups n1\n{fetch}coordctl snapshot restore coord.backup --data-dir n1 --name n1 "
                          f"--initial-cluster {self.cluster.member_list}", RCLONE_CONFIG=str(config))
        self.assertEqual(done.returncode, 0, done.stderr)
        self.cluster.start()
        self.assertEqual(self.cluster.coordctl("get", "k").stdout, "c\n")


if __name__ == "__main__":
    unittest.main()
