"""The example program leads, holds a lock and loses no event while members die."""

import json
import os
import signal
import subprocess
import unittest

from harness import ROOT, Cluster, eventually

EXAMPLES = ROOT / "client/examples/http"


class Examples(unittest.TestCase):
    def start(self, cluster, command, name):
        output = cluster.directory / f"{name}.out"
        leader = cluster.leader()
        urls = [leader.url] + [member.url for member in cluster.members if member is not leader]
        with output.open("w") as file:
            process = subprocess.Popen([*command, name, "jobs/", *urls], stdout=file, start_new_session=True)
        self.addCleanup(lambda: (os.killpg(process.pid, signal.SIGKILL), process.wait()))
        return output

    def follows_across_the_death_of_leaders(self, command):
        with Cluster() as cluster:
            first = self.start(cluster, command, "first")
            eventually("it watches", lambda: "watching" in first.read_text())
            second = self.start(cluster, command, "second")

            def show(path):
                return cluster.leader().request("GET", path).json()
            eventually("the second waits", lambda: show("/v1/elections/service")["waiters"])
            held = show("/v1/locks/service")["holders"]
            self.assertIn(f"holding the lock with token {held[0]['token']}\n", first.read_text())

            written = []
            for _ in range(2):
                leader, follower = cluster.leader(), cluster.follower()
                session = follower.request("POST", "/v1/sessions?ttl=1m").json()["id"]
                for number in range(1, 41):
                    if number == 20:
                        leader.kill()
                    keys = [f"jobs/{len(written) + i}" for i in range(1 + number % 3)]
                    txn = {"then": [{"op": "put", "key": key, "value": 'a "b" \\ 200 c\n'} for key in keys]}
                    once = {"Idempotency-Key": f"{session}/{number}"}
                    eventually("it is written", lambda: follower.request("POST", "/v1/txn", txn, once).status == 200)
                    written += keys
                cluster.start()

            def seen():
                lines = [json.loads(line) for line in first.read_text().splitlines(True)
                         if line.startswith("{") and line.endswith("\n")]
                return [event["key"] for line in lines for event in line.get("events", [line])]
            eventually("the last event is printed", lambda: written[-1] in seen())
            self.assertEqual(seen(), written)
            self.assertEqual(show("/v1/locks/service")["holders"], held)
            self.assertEqual(show("/v1/elections/service")["value"], "first")
            self.assertEqual(second.read_text(), "")

            cluster.leader().request("DELETE", f"/v1/sessions/{held[0]['session']}")
            eventually("the second takes over", lambda: "holding the lock" in second.read_text())

    def test_shell(self):
        self.follows_across_the_death_of_leaders([EXAMPLES / "service.sh"])


if __name__ == "__main__":
    unittest.main()
