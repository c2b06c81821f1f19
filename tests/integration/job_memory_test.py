"""Jobs through a restart, a backup, a replay and a full disk, and their metrics."""

import shutil
import subprocess
import unittest

from harness import BIN, ENVIRONMENT, STEADY, Cluster, eventually


class JobMemory(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(1, STEADY))
        self.ctl, self.member = self.cluster.coordctl, self.cluster.members[0]
        self.backup = str(self.cluster.directory / "backup")
        self.session = self.ask("POST", "/v1/sessions?ttl=1h")["id"]

    def ask(self, method, target, **body):
        return self.member.served(method, target, body or None).json()

    def call(self, job, **terms):
        return self.ask("POST", f"/v1/jobs/{job}", session=self.session, **terms)

    def finish(self, held, outcome="done"):
        self.assertIn("revision", self.ask("PUT", f"/v1/jobs/{held['name']}", session=self.session, outcome=outcome,
                                           id=held["run"]["id"], token=held["token"]))

    def restore(self):
        self.member.kill()
        shutil.rmtree(self.member.data)
        self.ctl("snapshot", "restore", self.backup, "--data-dir", str(self.member.data), "--name", "n1",
                 "--initial-cluster", self.cluster.member_list)

    def expect_jobs_to_survive(self, event):
        self.finish(self.call("schema", id="v42"))
        self.finish(self.call("nightly", window="12h", expect_every="25h"))
        self.finish(self.call("once", id="1", no_retry=True), "failed")
        running = self.call("running", id="1")
        before = self.ask("GET", "/v1/jobs")
        event()
        self.cluster.start()
        self.assertEqual(self.ask("GET", "/v1/jobs"), before)
        self.ask("DELETE", f"/v1/sessions/{self.session}")
        self.session = self.ask("POST", "/v1/sessions?ttl=1h")["id"]
        for answer in self.call("schema", id="v42"), self.call("nightly", window="12h"), self.call("once", id="1"):
            self.assertIsNone(answer["token"])
        retry = self.call("running", id="1")
        self.assertEqual((retry["run"]["attempts"], retry["run"]["key"]), (2, running["run"]["key"]))
        self.assertGreater(retry["token"], running["token"])

    def test_a_crash(self):
        self.expect_jobs_to_survive(self.member.kill)

    def test_a_clean_restart(self):
        self.expect_jobs_to_survive(self.member.stop)

    def test_a_backup_and_the_key_of_a_run_that_it_lacks(self):
        keys = []

        def event():
            self.ctl("snapshot", "save", self.backup)
            keys.append(self.call("schema", id="v43")["run"]["key"])
            self.restore()
        self.expect_jobs_to_survive(event)
        self.assertNotIn(self.call("nightly", id="v43")["run"]["key"], keys)
        self.assertIn(self.call("schema", id="v43")["run"]["key"], keys)

    def test_a_replay(self):
        archive = str(self.cluster.directory / "archive")
        follower = self.enterContext(subprocess.Popen(
            [BIN / "coordctl", "--endpoints", self.cluster.endpoints, "snapshot", "follow", archive],
            env=ENVIRONMENT, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        self.addCleanup(follower.kill)

        def replay(file):
            revision = str(self.ask("PUT", "/v1/kv/mark")["revision"])
            eventually("it is archived", lambda: not self.ctl("snapshot", "replay", archive, file, "--rev", revision,
                                                              check=False).returncode)

        def event():
            replay(self.backup)
            follower.kill()
            self.restore()
        replay(self.backup + ".before")  # so that the jobs are in the archive's log, and not in its backup
        self.expect_jobs_to_survive(event)

    def test_a_full_disk_refuses_only_new_attempts(self):
        held = self.call("j", id="1")
        self.member.stop()
        self.member.start(*self.member.flags, "--storage-reserve", str(shutil.disk_usage(self.member.data).total))
        eventually("it is full", lambda: self.ask("PUT", "/v1/kv/k").get("code") == "storageFull")
        self.assertEqual(self.call("j", id="1"), held)
        self.finish(held)
        self.assertEqual(self.call("j", id="1")["run"]["outcome"], "done")
        self.assertEqual(self.call("j", id="2")["code"], "storageFull")

    def test_pages_and_metrics_name_jobs_that_have_no_caller(self):
        names = [f"j{number:03}" for number in range(501)]
        for name in names:
            self.call(name, id="1", expect_every="1ms" if name == "j500" else "1h")
        self.ask("DELETE", f"/v1/sessions/{self.session}")
        first = self.ask("GET", "/v1/jobs")
        second = self.ask("GET", "/v1/jobs?cursor=" + first["cursor"])
        self.assertEqual([job["name"] for job in first["jobs"] + second["jobs"]], names)
        metrics = self.member.request("GET", "/metrics").body.decode()
        self.assertIn('coord_job_trouble{name="j000",trouble="failed"} 1', metrics)
        self.assertIn('coord_job_trouble{name="j500",trouble="overdue"} 1', metrics)
        self.assertIn('coord_jobs_troubled{trouble="failed"} 501', metrics)
        self.assertEqual(metrics.count("coord_job_trouble{"), 500 + 1)
        self.assertEqual(metrics.count("coord_job_undone_runs{"), 500)

    def test_an_undone_run_stays_visible_after_a_later_one(self):
        for job in range(14):
            for run in range(20):
                self.finish(self.call(f"j{job:02}", id=str(run)), "failed" if run in (3, 5) else "done")
        page = self.ask("GET", "/v1/jobs")
        self.assertEqual((len(page["jobs"]), page["more"]), (14, False))
        for job in page["jobs"][0], self.ask("GET", "/v1/jobs/j00?limit=1"):
            self.assertEqual([[run["id"] for run in job[field]] for field in ("runs", "undone")], [["19"], ["5", "3"]])
        metrics = self.member.request("GET", "/metrics").body.decode()
        self.assertIn('coord_job_undone_runs{name="j00"} 2', metrics)
        self.assertNotIn("coord_job_trouble{", metrics)

    def test_requests_about_an_unknown_job_are_refused(self):
        self.assertEqual(self.ask("GET", "/v1/jobs")["jobs"], [])
        answers = [self.ask("GET", "/v1/jobs/j"), self.ask("DELETE", "/v1/jobs/j?all"), self.call("j"),
                   self.ask("PUT", "/v1/jobs/j", session=self.session, id="1", token=1, outcome="done")]
        self.assertEqual([each["code"] for each in answers],
                         ["lockNotFound", "lockNotFound", "invalidArgument", "staleToken"])


if __name__ == "__main__":
    unittest.main()
