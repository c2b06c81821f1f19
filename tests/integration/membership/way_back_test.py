"""`coordctl upgrade`, and the level that rises on request. tests/releases/upgrade also runs the previous version."""

import json
import shutil
import unittest
from functools import partial

from harness import AS_UPGRADED, STEADY, Cluster, eventually, slow


def data_format(member):
    return int((member.data / "identity").read_text().split()[1])


class WayBack(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(1, [*STEADY, *AS_UPGRADED]))
        self.ctl, self.member = partial(self.cluster.coordctl, "--timeout", "30s"), self.cluster.members[0]
        self.ctl("put", "k", "v")
        eventually("level 4 is in force", lambda: self.status()[0] == 4)

    def status(self):
        status = json.loads(self.ctl("-o", "json", "status").stdout)
        return status["feature_level"], status["oldest_version"], status["upgrade_held"], data_format(self.member)

    def join(self, headers=None, more=""):
        session = self.member.request("POST", "/v1/sessions?ttl=1m", headers=headers).json()["id"]
        return self.member.request("POST", f"/v1/groups/g?session={session}&shards=2{more}", headers=headers)

    def restart(self):
        self.member.kill()
        self.cluster.start()
        self.ctl("get", "k")

    def test_a_cluster_that_replays_its_log_is_not_taken_for_a_new_one(self):
        self.member.flags = [flag for flag in self.member.flags if flag not in AS_UPGRADED]
        self.restart()
        self.assertEqual(self.status(), (4, "0.3", False, 6))

    def test_a_restart_does_not_lower_the_mark_to_the_level_of_its_checkpoint(self):
        self.assertLess(self.join().status, 300)
        self.ctl("snapshot", "save", str(self.cluster.directory / "backup"))  # writes a checkpoint
        self.ctl("upgrade", "finish")
        written = (self.member.data / "identity").stat().st_mtime_ns
        self.restart()
        self.assertEqual((self.member.data / "identity").stat().st_mtime_ns, written)

    def test_a_hold_lasts_until_it_is_undone(self):
        self.assertIn("held at feature level 4", self.ctl("upgrade", "hold").stdout)
        self.restart()
        self.assertIn(b"the upgrade is held", self.join().body)
        shown = self.ctl("status")
        self.assertIn("0.3,held", shown.stdout)
        self.assertNotIn("upgrade-hold", shown.stderr)
        self.ctl("upgrade", "hold", "--undo")
        self.assertEqual(self.member.request("GET", "/v1/groups").status, 200)
        self.assertEqual(self.status(), (4, "0.3", False, 6))
        self.assertLess(self.join().status, 300)
        self.assertEqual(self.status(), (5, "0.4", False, 7))
        self.assertIn("raised the feature level to 5", self.ctl("events").stdout)
        self.assertLess(self.join(more="&id=a").status, 300)
        self.assertEqual(self.status(), (6, "0.5", False, 8))

    @slow
    def test_a_user_without_the_right_does_not_raise_the_level(self):
        for user in "root", "guest":
            self.member.request("POST", "/v1/users", {"name": user, "password": "top secret"})
        self.ctl("user", "grant", "root", "admin")

        def login(user):
            token = self.member.request("POST", "/v1/login", {"user": user, "password": "top secret"}).json()["token"]
            return {"Authorization": f"Bearer {token}"}
        self.assertEqual(self.member.request("PUT", "/v1/auth", {"enabled": True}, login("root")).status, 200)
        self.assertEqual((self.join(login("guest")).status, data_format(self.member)), (403, 6))

    def test_finish_ends_a_hold_and_marks_a_restored_directory_too(self):
        self.ctl("upgrade", "hold")
        for _ in range(2):
            self.assertIn("can run this cluster is 0.8", self.ctl("upgrade", "finish").stdout)
        eventually("it is audited", lambda: "step = finish" in (self.member.data / "audit.log").read_text())
        self.restart()
        self.assertEqual(self.status(), (9, "0.8", False, 11))
        backup = str(self.cluster.directory / "backup")
        self.ctl("snapshot", "save", backup)
        self.member.kill()
        shutil.rmtree(self.member.data)
        self.ctl("snapshot", "restore", backup, "--data-dir", str(self.member.data), "--name", "n1",
                 "--initial-cluster", self.cluster.member_list)
        self.assertEqual(data_format(self.member), 11)
        self.restart()


@slow
class MemberDown(unittest.TestCase):
    def test_a_new_cluster_needs_no_member_for_its_first_job(self):
        cluster = self.enterContext(Cluster(3))
        eventually("it has the highest level", lambda: data_format(cluster.members[0]) == 11)
        cluster.members[2].kill()
        cluster.coordctl("--timeout", "30s", "job", "run", "j", "--id", "1", "--", "true")

    def test_an_event_names_the_member_that_blocks_the_first_join(self):
        cluster = self.enterContext(Cluster(3, AS_UPGRADED))
        member, _, down = cluster.members
        eventually("level 4 is in force", lambda: member.request("GET", "/v1/status").json()["feature_level"] == 4)
        session = eventually("a session opens", lambda: member.request("POST", "/v1/sessions?ttl=1h").json().get("id"))
        join = partial(member.request, "POST", f"/v1/groups/g?session={session}&shards=2")
        down.kill()
        for _ in range(20):
            eventually("the join is refused", lambda: b"n3 does not answer" in join().body)
        events = eventually("it is recorded", lambda: member.request("GET", "/v1/events").body.count(b"a group needs"))
        self.assertLess(events, 20)
        cluster.start()
        eventually("the join succeeds", lambda: join().status < 300)


if __name__ == "__main__":
    unittest.main()
