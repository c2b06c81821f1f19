"""Commands and requests that must refuse, merge or stop, where they could silently do something else."""

import base64
import json
import re
import subprocess
import unittest
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta, timezone

from harness import BIN, ENVIRONMENT, STEADY, Cluster, eventually


class Case(unittest.TestCase):
    def serve(self, size=1, *flags):
        self.cluster = self.enterContext(Cluster(size, [*STEADY, *flags]))
        self.member = self.cluster.members[0]

    def ctl(self, line, *more, **options):
        return self.cluster.coordctl("--timeout=30s", *line.split(), *more, **options)

    def refused(self, line, words, *more, **options):
        done = self.ctl(line, *more, check=False, **options)
        self.assertNotEqual(done.returncode, 0, line)
        self.assertIn(words, done.stderr)
        return done

    def cause(self, method, target, body=None):
        response = self.member.request(method, target, body)
        return response.status, response.json().get("cause")


class Roles(Case):
    def setUp(self):
        self.serve()
        for line in ("role add staff", "role allow staff read,lock app/", "role add limits",
                     "role deny limits read app/secret/", "user add ann --role staff,limits --no-password"):
            self.ctl(line)

    def roles(self, user="ann"):
        return next(each["roles"] for each in self.member.request("GET", "/v1/users").json()["users"]
                    if each["name"] == user)

    def test_Gain_IsRefused_InEveryProtocol(self):
        for line in "user revoke ann limits", "role remove limits", "-o json role remove limits --ensure":
            self.assertIn("--allow-gain", self.refused(line, "app/secret/").stderr)
        for target in "/v1/users/ann/roles/limits", "/v1/roles/limits?ensure":
            self.assertEqual(self.cause("DELETE", target), (400, "would_gain_right"))
        for call, body in ("user/revoke", {"name": "ann", "role": "limits"}), ("role/delete", {"role": "limits"}):
            self.assertIn(b"would gain a right", self.member.request("POST", f"/v3/auth/{call}", body).body)
        self.assertEqual(self.roles(), ["limits", "staff"])

    def test_Gain_IsAllowed_WhenItIsConfirmedOrStatedAsTheResult(self):
        rights = "users:\n  ann: {roles: [staff]}\n  root: {roles: [admin]}\n"
        for lift in (lambda: self.ctl("user revoke ann limits --allow-gain"),
                     lambda: self.member.request("DELETE", "/v1/users/ann/roles/limits?allow_gain"),
                     lambda: self.ctl("user add ann --role staff --no-password --ensure"),
                     lambda: self.ctl("auth apply -", stdin=rights),
                     lambda: self.ctl("role remove limits --allow-gain")):
            self.ctl("user grant ann limits")
            lift()
            self.assertEqual(self.roles(), ["staff"])

    def test_Denial_IsLiftedWithoutAFlag_WhenNobodyGainsByIt(self):
        for line in ("role add twin", "role deny twin read app/", "role add idle", "role deny idle write --all",
                     "role deny idle lock other/", "role add own", "role allow own write tmp/",
                     "role deny own write tmp/x/", "user add root --role admin,staff,limits --no-password"):
            self.ctl(line)
        for role in "twin", "idle", "own":
            self.ctl(f"user grant ann {role}")
        for line in "user revoke root limits", "user revoke ann own", "role remove idle", "role remove limits":
            self.assertEqual(self.ctl(line).stderr, "", line)
        self.refused("role remove twin", "would gain")
        self.ctl("role unset twin read app/")
        self.ctl("role deny twin lock --all")
        self.refused("user revoke ann twin", "denies lock")


class Settings(Case):
    def value(self, name="max-user-rate"):
        settings = self.cluster.leader().request("GET", "/v1/config").json()["settings"]
        return next(each["cluster"] for each in settings if each["name"] == name)

    def test_Set_MergesIntoTheListInForce_AndUnsetRemovesOneEntry(self):
        self.serve(1, "--max-user-rate", "own=5")
        for line, words, result in [("set max-user-rate", ["b=2, a = 1"], "a=1,b=2,own=5"),
                                    ("set MAX_USER_RATE", ["'b=3'"], "a=1,b=3,own=5"),
                                    ("set max-user-rate=a=4", [], "a=4,b=3,own=5"),
                                    ("unset max-user-rate own", [], "a=4,b=3"),
                                    ("set max-user-rate c=1 --replace", [], "c=1")]:
            self.ctl(f"config {line}", *words)
            self.assertEqual(self.value(), result, line)
        self.refused("config unset max-user-rate d", "has no entry")
        self.refused("config unset history-keep d", "not a list")
        self.refused("config set max-user-rate", "--replace", "")
        self.assertEqual(self.value(), "c=1")
        self.ctl("config unset max-user-rate c")
        self.assertEqual(self.value(), "")
        for line, result in [("set max-host-rate ::1=5,10.0.0.1=1", "10.0.0.1=1,[::1]=5"),
                             ("set max-host-rate ::1=6", "10.0.0.1=1,[::1]=6"),
                             ("unset max-host-rate ::1", "10.0.0.1=1")]:
            self.assertIn(f"max-host-rate = {result}\n", self.ctl(f"config {line}").stdout)

    def test_Set_IsRefused_WhileTheMembersOwnListsDiffer(self):
        self.serve(3)
        odd = self.cluster.follower()
        odd.stop()
        odd.flags += ["--max-user-rate", "odd=1"]
        self.cluster.start()
        self.refused("config set max-user-rate a=1", "--replace")
        self.ctl("config set max-user-rate a=1 --replace")
        odd.stop()  # an incident must not wait for all members
        self.ctl("config set max-user-rate b=2")
        self.assertEqual(self.value(), "a=1,b=2")

    def test_ConcurrentChanges_LoseNoEntry_AndHaveOneWinnerForACondition(self):
        self.serve(3)
        members = self.cluster.members

        def swap(number, old):
            body = {"value": f"{old},z{len(old):03}-{number}=1", "if_value": old}
            return members[number % 3].request("PUT", "/v1/config/max-user-rate", body).status
        with ThreadPoolExecutor(12) as pool:
            list(pool.map(lambda name: self.ctl(f"config set max-user-rate {name}=1"), "abcdef"))
            self.assertEqual(self.value(), "a=1,b=1,c=1,d=1,e=1,f=1")
            for _ in range(10):
                self.assertEqual(sorted(pool.map(swap, range(12), 12 * [self.value()])), [200] + 11 * [400])

    def test_Condition_IsTheListedValue_AndARepeatedChangeSucceeds(self):
        self.serve()
        setting, conflict = "/v1/config/history-keep", (400, "setting_changed")
        self.assertEqual(self.cause("PUT", f"{setting}?value=120m&if_value="), conflict)
        for _ in range(2):
            self.assertEqual(self.cause("PUT", f"{setting}?value=120m&if_unset"), (200, None))
        self.assertEqual(self.cause("PUT", f"{setting}?value=3h&if_unset"), conflict)
        self.assertEqual(self.cause("DELETE", f"{setting}?if_value=3h"), conflict)
        self.assertEqual(self.cause("DELETE", f"{setting}?if_value={self.value('history-keep')}"), (200, None))

    def test_EndlessSettingsFile_IsRefused(self):
        done = subprocess.run([BIN / "coordd", "--check-config", "--config", "/dev/stdin"],
                              input=b"#" * (65 << 20), env=ENVIRONMENT, capture_output=True)
        self.assertIn(b"larger than 64 MiB", done.stderr)


class Watch(Case):
    def test_FailedCommand_StopsAWatchWithAnEnd_AndAnotherOnlyOnRequest(self):
        self.serve()
        first = self.member.request("PUT", "/v1/kv/k", "0").json()["revision"]
        for value in "7", "0", "last":
            self.ctl("put k", value)
        script = 'v=$(cat); printf "$v "; [ $v != last ] || { kill $PPID; sleep 1; exit 0; }; exit $v'
        for flags, code, ran in [("--until-now", 7, "0 7 "), ("--count 3", 7, "0 7 "),
                                 ("--stop-on-failure", 7, "0 7 "), ("--count 3 --keep-going", 0, "0 7 0 ")]:
            done = self.ctl(f"watch k --rev {first} {flags} -- sh -c", script, check=False)
            self.assertEqual((done.returncode, done.stdout), (code, ran), flags)
        self.assertEqual(self.ctl(f"watch k --rev {first} -- sh -c", script, check=False).stdout, "0 7 0 last ")


class Past(Case):
    def test_RangeInsideALargeDelete_IsRefused_AndTheErrorNamesTheRevisionBefore(self):
        self.serve()
        self.ctl("put other/k v")
        lines = (json.dumps({"key": f"big/{number:05}", "value": "v"}) + "\n" for number in range(25_000))
        self.ctl("import -", stdin="".join(lines))
        before = int(self.member.request("GET", "/v1/kv/other/k").headers["Coord-Revision"])
        self.assertIn(f"--rev {before}\n", self.ctl("del big/ --prefix --yes").stderr)
        inside = int(self.ctl("history big/24999").stdout.split()[0]) - 1
        backup = self.cluster.directory / "backup"
        self.ctl(f"snapshot save {backup}")
        for read in "export big/", "get big/ --prefix", f"export big/ --from {backup}":
            self.assertEqual(self.refused(f"{read} --rev {inside}", str(before)).stdout, "")
            self.assertLess(self.ctl(f"{read} --rev {inside} --partial").stdout.count("\n"), 25_000)
            self.assertEqual(self.ctl(f"{read} --rev {before}").stdout.count("\n"), 25_000)
        for read in "ls big/", "ls big/ -l", "du big/", "find 9":
            self.assertEqual(self.refused(f"{read} --rev {inside}", str(before)).stdout, "")
            self.assertNotEqual(self.ctl(f"{read} --rev {inside} --partial").stdout, "")
        for read in "get big/24999", "get other/ --prefix", "export other/":
            self.assertIn("v", self.ctl(f"{read} --rev {inside}").stdout)

        page = f"/v1/kv/big/?prefix&limit=1&revision={inside}"
        problem = self.member.request("GET", page).json()
        self.assertEqual((problem["cause"], problem["revision"]), ("partial_delete", before))
        cursor = self.member.request("GET", page + "&partial").json()["cursor"]
        self.assertEqual(self.member.request("GET", f"{page}&cursor={cursor}").status, 200)
        etcd = {"key": base64.b64encode(b"big/").decode(), "range_end": base64.b64encode(b"big0").decode(),
                "revision": inside, "limit": 1}
        self.assertEqual(self.member.request("POST", "/v3/kv/range", etcd).status, 200)

    def test_TimeInTheFuture_IsRefused_UnlessAClockIsSlightlyFast(self):
        def in_(seconds):
            return f"{datetime.now(timezone.utc) + timedelta(seconds=seconds):%FT%T}"
        self.serve()
        self.ctl("put k v")
        self.assertEqual(self.ctl(f"get k --at {in_(4)}Z").stderr, "")
        self.assertIn(b"in the future", self.member.request("GET", f"/v1/kv/k?at={in_(120)}Z").body)
        for read in "get k", "export k":
            time = in_(0)  # as `history` prints it, but five hours later in this zone
            done = self.refused(f"{read} --at {time}", "in the future", environment={"TZ": "EST5"})
            self.assertIn(f"as of {datetime.fromisoformat(time) + timedelta(hours=5):%FT%T}", done.stderr)


class EtcdSnapshot(Case):
    def save(self):
        lines = self.member.request("POST", "/v3/maintenance/snapshot", {}).body.splitlines()
        return b"".join(base64.b64decode(json.loads(line)["result"]["blob"]) for line in lines)

    def has_backup(self):
        metrics = self.member.request("GET", "/metrics").body.decode()
        return float(re.findall(r"^coord_backup_last_success_timestamp_seconds (.*)", metrics, re.M)[0]) != 0

    def test_File_IsNoBackup_WhileAJobExists_AndItsRestoreWarns(self):
        self.serve()
        self.ctl("job run migrate --id 1 -- true")
        file = self.cluster.directory / "etcd.db"
        file.write_bytes(self.save())
        self.assertFalse(self.has_backup())
        restore = f"snapshot restore {file} --data-dir {file}.data --name n1 --initial-cluster n1=127.0.0.1:1"
        self.assertIn("holds no jobs", self.ctl(restore).stderr)
        self.ctl("job forget migrate --all")
        eventually("it counts again", lambda: self.save() and self.has_backup())


if __name__ == "__main__":
    unittest.main()
