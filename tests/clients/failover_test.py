"""Ten kills of the leader cost no client a lock, a write or a watched change.

The holders and their judge are those of contract/. The other workloads and their judges are those of jepsen/.
"""

import subprocess
import sys
import unittest
from types import SimpleNamespace

from harness import BIN, ENVIRONMENT, ROOT, Cluster, eventually, skip, wait_until

sys.path.append(str(ROOT / "jepsen"))

from contract import clients  # noqa: E402
from contract.history import Claim, History  # noqa: E402
from contract.judge import judge  # noqa: E402
from judges.history import parse  # noqa: E402
from protocols import prepare_client  # noqa: E402
from workloads import WORKLOADS  # noqa: E402

PROTOCOLS = {"libcoord": "coord", "python": "python", "python-asyncio": "python-asyncio", "go": "go"}
FLAGS = {"exactly-once": ["--pause-ms", "5"], "watch": ["--workers", "2"]}
TTL = 10


class Driver:
    """One running client program of jepsen/."""

    def __init__(self, client, workload, directory, endpoints):
        self.workload, self.name = workload, f"{client.protocol}-{workload}"
        self.output = directory / f"{self.name}.history"
        command = client.command(workload, self.name, SimpleNamespace(endpoints=endpoints), 1)
        with self.output.open("w") as file:
            self.process = subprocess.Popen([*command[:-1], "--ttl-ms", str(TTL * 1000), *FLAGS[workload], workload],
                                            stdin=subprocess.PIPE, stdout=file, env=ENVIRONMENT)

    def lines(self):
        return self.output.read_text().splitlines(keepends=True)

    def successes(self):
        return self.output.read_text().count('"ok"')

    def finish(self):
        self.process.stdin.close()
        assert self.process.wait(60) == 0, f"{self.name} exited with {self.process.returncode}"

    def close(self):
        self.process.kill()
        self.process.wait()
        self.process.stdin.close()


class Failovers(unittest.TestCase):
    def start(self, name, cluster):
        endpoint = cluster.members[0].address  # the other members must be discovered
        program = prepare_client(PROTOCOLS[name], BIN, cluster.directory)
        for workload in FLAGS:
            self.drivers.append(Driver(program, workload, cluster.directory, endpoint))
            self.addCleanup(self.drivers[-1].close)
        holder = clients.Library(name, clients.prepare(name, ROOT, BIN, cluster.directory),
                                 ENVIRONMENT | {"COORDCTL_ENDPOINTS": endpoint}, TTL)
        self.addCleanup(holder.close)
        for kind in "lock", "elect":
            claim = Claim(name, f"{name}.{kind}", TTL, kind)
            holder.ask(claim)
            eventually(f"{claim.name} is granted", lambda: "granted" in claim)
            self.holds.append((holder, claim))

    def wait_for_progress(self):
        for driver, before in [(driver, driver.successes()) for driver in self.drivers]:
            if not wait_until(lambda: driver.successes() > before + 3, 30):
                self.fail(f"{driver.name} makes no progress:\n{''.join(driver.lines()[-8:])}")

    def test_ten_kills_of_the_leader(self):
        cluster = self.enterContext(Cluster(3, ["--election-ms", "250"]))
        cluster.await_discoverable()
        self.drivers, self.holds = [], []
        for name in reversed(PROTOCOLS):  # Go is compiled before there is load
            with self.subTest(name):
                if missing := clients.missing_for(name):
                    skip(f"needs {missing}")
                self.start(name, cluster)
        for _ in range(10):
            self.wait_for_progress()
            cluster.leader().kill()
            self.wait_for_progress()
            cluster.start()
        for driver in self.drivers:
            driver.process.stdin.close()
        for driver in self.drivers:
            driver.finish()

        for holder, claim in self.holds:
            with self.subTest(claim.name):
                claim.record("end")
                holder.end(claim)
                eventually("the release returns", lambda: "ended" in claim)
                self.assertEqual((judge(History(TTL, claims=[claim])), claim.details["ended"]), ([], ""))
        for workload in FLAGS:
            with self.subTest(workload):
                history = parse(line for each in self.drivers if each.workload == workload for line in each.lines())
                self.assertEqual([finding.text for check in WORKLOADS[workload] for finding in check(history)], [])


if __name__ == "__main__":
    unittest.main()
