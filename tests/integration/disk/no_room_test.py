"""What health says while the cluster refuses new data."""

import json
import unittest

from harness import Cluster, eventually

REFUSED = "puts and new locks are refused: "


class NoRoomTest(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster())

    def fill_disk(self, member):
        member.stop()
        member.start(*member.flags, "--storage-reserve", "1000000GiB")

    def health(self, text):
        def attempt():
            done = self.cluster.coordctl("health", check=False)
            return done if text in done.stdout + done.stderr else None
        return eventually(f"health says '{text}'", attempt)

    def expect_refusal(self, reason):
        done = self.health(REFUSED + reason)
        self.assertEqual((done.returncode, done.stdout.count("\n")), (0, 1))
        self.assertTrue(done.stdout.startswith(REFUSED), done.stdout)
        self.assertEqual(self.cluster.coordctl("health", "--strict", check=False).returncode, 7)
        report = json.loads(self.cluster.coordctl("-o", "json", "health").stdout)
        self.assertFalse(report["healthy"])
        self.assertTrue(report["reason"].startswith(REFUSED + reason), report)
        for member in self.cluster.members:
            self.assertIn(reason, member.served("GET", "/v1/members?progress").json()["no_room"])
        self.assertIn(reason, self.cluster.coordctl("put", "k", "2", check=False).stderr)

    def test_FullDisks_AreReportedFirst_OnlyIfPutsFail(self):
        self.fill_disk(self.cluster.members[2])
        self.assertEqual(self.health("n3's disk is full").stdout, "healthy\n")
        self.assertNotIn("no_room", self.cluster.members[0].served("GET", "/v1/members?progress").json())
        self.cluster.coordctl("put", "k", "1")
        self.fill_disk(self.cluster.members[1])
        self.health("n2 has a full disk")
        self.expect_refusal("the disk of n")

    def test_Alarm_IsReportedFirst_UntilItIsCleared(self):
        def change_alarm(action):
            alarm = {"action": action, "alarm": "NOSPACE", "memberID": "1"}
            self.assertEqual(self.cluster.members[0].served("POST", "/v3/maintenance/alarm", alarm).status, 200)
        change_alarm("ACTIVATE")
        self.expect_refusal("new data is refused while the alarm NOSPACE")
        change_alarm("DEACTIVATE")
        self.assertEqual(self.cluster.coordctl("health").stdout, "healthy\n")


if __name__ == "__main__":
    unittest.main()
