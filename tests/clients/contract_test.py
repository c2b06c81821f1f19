"""One contract for libcoord, Python (blocking and asyncio) and Go.

Each client is driven through its program in jepsen/, which writes a history of its calls. The workloads `hold` and
`lead` take one lock or leadership, and record when it was last seen as held and when its loss was signalled. When
their input ends they make one guarded write. The verdicts come from those histories alone.

COORD_CLIENTS selects clients, for example COORD_CLIENTS=go,python.
"""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

from harness import BIN, ENVIRONMENT, ROOT, Cluster, eventually, free_port, skip, wait_until
from proxy import Proxy

sys.path.append(str(ROOT / "jepsen"))

from judges.history import parse  # noqa: E402
from protocols import prepare_client  # noqa: E402
from workloads import WORKLOADS  # noqa: E402

CLIENTS = os.environ.get("COORD_CLIENTS", "coord,python,python-asyncio,go").split(",")
# For each workload: the route, and the command of coordctl.
KINDS = {"hold": ("locks", "lock"), "lead": ("elections", "elect")}
TTL = 6


class Driver:
    """One running client program."""

    def __init__(self, client, workload, name, cluster, endpoints, *flags):
        self.protocol, self.workload, self.name, self.cluster = client.protocol, workload, name, cluster
        self.output = cluster.directory / f"{name}.history"
        command = client.command(workload, name, SimpleNamespace(endpoints=endpoints), 1)
        with self.output.open("w") as file:
            self.process = subprocess.Popen([*command[:-1], "--name", name, *flags, workload], stdin=subprocess.PIPE,
                                            stdout=file, env=ENVIRONMENT)

    def lines(self):
        return self.output.read_text().splitlines(keepends=True)

    def operation(self, name):
        return next(parse(self.lines()).named(name), None)

    def successes(self):
        return self.output.read_text().count('"ok"')

    def finish(self):
        self.process.stdin.close()
        assert self.process.wait(60) == 0, f"{self.name} exited with {self.process.returncode}"

    def close(self):
        self.process.kill()
        self.process.wait()
        self.process.stdin.close()


@contextlib.contextmanager
def silence(holder, proxy):
    proxy.silent = True
    yield
    proxy.silent = False
    proxy.drop_connections()  # they have lost bytes


@contextlib.contextmanager
def sigstop(holder, proxy):
    holder.process.send_signal(signal.SIGSTOP)
    yield
    holder.process.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def broken(holder, proxy):
    holder.cluster.coordctl(KINDS[holder.workload][1], "--break", holder.name)
    yield


# Each fault lasts until a successor holds the lock. After all of them the loss must be signalled, and the old holder's
# guarded write refused. The columns: by when `held` must be false, and by when the signal must come, in seconds after
# the successor's start. A stopped process can get no signal, but must not see `held` as true when it continues.
BEHAVIOURS = [
    (silence, 0, 0),
    (sigstop, 0, None),
    (broken, TTL / 4, TTL / 4),
]


class Contract(unittest.TestCase):
    def prepare(self, cluster):
        self.enterContext(cluster)
        if "go" in CLIENTS and shutil.which("go") is None:
            with self.subTest("go"):
                skip("needs Go")
            CLIENTS.remove("go")
        return [prepare_client(protocol, BIN, cluster.directory) for protocol in CLIENTS]

    def start(self, *arguments):
        return self.enterContext(contextlib.closing(Driver(*arguments)))


class Losses(Contract):
    def test_every_behaviour(self):
        # Nothing listens at the advertised address, so that discovery finds no way around a proxy.
        cluster = Cluster(1, ["--advertise-client", f"127.0.0.1:{free_port()}"])
        cases = []
        for client in self.prepare(cluster):
            for workload in KINDS:
                for behaviour in BEHAVIOURS:
                    proxy = self.enterContext(contextlib.closing(Proxy(cluster.members[0])))
                    name = f"{client.protocol}-{workload}-{behaviour[0].__name__}"
                    holder = self.start(client, workload, name, cluster, proxy.address, "--ttl-ms", str(TTL * 1000))
                    eventually(f"{name} holds", lambda: holder.operation("hold"))
                    cases.append((holder, proxy, *behaviour))
        with ThreadPoolExecutor(len(cases)) as pool:
            for holder, verdict in [(case[0], pool.submit(self.judge, *case)) for case in cases]:
                with self.subTest(holder.name):
                    verdict.result()

    def judge(self, holder, proxy, fault, held_limit, signal_limit):
        member = holder.cluster.members[0]
        session = member.request("POST", "/v1/sessions?ttl=5m").json()["id"]
        path = f"/v1/{KINDS[holder.workload][0]}/{holder.name}?session={session}&keep_place"
        self.assertEqual(member.request("POST", path).status, 202)
        self.assertFalse(holder.operation("hold").observed)
        with fault(holder, proxy):
            self.assertEqual(member.request("POST", f"{path}&wait=25s").status, 200)
            succeeded_at = time.monotonic()
        eventually("the loss is signalled", lambda: holder.operation("hold").observed)
        holder.finish()

        hold, release, write = map(holder.operation, ("hold", "release", "write"))
        self.assertIs(hold.answer["held"], False)
        self.assertLess(release.call["held_until"] / 1e9 - succeeded_at, held_limit)
        if signal_limit is not None:
            self.assertLess(hold.observed[0]["at"] - succeeded_at, signal_limit)
        self.assertFalse(release.ok)
        self.assertEqual((write.outcome, write.answer.get("error")), ("notApplied", "staleToken"))
        self.assertEqual(member.request("GET", f"/v1/kv/{holder.name}").status, 404)


class Failovers(Contract):
    def test_ten_kills_of_the_leader(self):
        cluster = Cluster(3, ["--election-ms", "250"])
        flags = {"hold": [], "lead": [], "exactly-once": ["--pause-ms", "5"], "watch": ["--workers", "2"]}
        clients = self.prepare(cluster)
        cluster.await_discoverable()
        # One endpoint: the other members must be discovered.
        drivers = [self.start(client, workload, f"{client.protocol}-{workload}", cluster, cluster.members[0].address,
                              "--ttl-ms", "10000", *flags[workload])
                   for client in clients for workload in flags]
        holders = [driver for driver in drivers if driver.workload in KINDS]

        def wait_for_progress():
            for driver, before in [(driver, driver.successes()) for driver in drivers if driver not in holders]:
                if not wait_until(lambda: driver.successes() > before + 3, 30):
                    self.fail(f"{driver.name} makes no progress:\n{''.join(driver.lines()[-8:])}")
        for holder in holders:
            eventually(f"{holder.name} holds", lambda: holder.operation("hold"))
        for _ in range(10):
            wait_for_progress()
            cluster.leader().kill()
            wait_for_progress()
            cluster.start()
        for driver in drivers:
            driver.process.stdin.close()
        for driver in drivers:
            driver.finish()

        for holder in holders:
            with self.subTest(holder.name):
                self.assertEqual(holder.operation("hold").answer, {"held": True})
                self.assertTrue(holder.operation("write").ok and holder.operation("release").ok, holder.lines())
        for workload in "exactly-once", "watch":
            with self.subTest(workload):
                history = parse(line for driver in drivers if driver.workload == workload for line in driver.lines())
                self.assertEqual([finding.text for judge in WORKLOADS[workload] for finding in judge(history)], [])


if __name__ == "__main__":
    unittest.main()
