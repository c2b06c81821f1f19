"""Clients that stay are served by the learners beside them, 150 ms from the leader, with TLS and users."""

import collections
import contextlib
import statistics
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

from harness import BIN, ENVIRONMENT, FOUNDING, ROOT, STEADY, Group, Member, eventually, skip

sys.path.append(str(ROOT / "jepsen"))

from contract import clients  # noqa: E402
from contract.history import Claim, Loop  # noqa: E402
from contract.network import relay  # noqa: E402
from contract.stage import enter_sandbox  # noqa: E402
from world.sandbox import sh  # noqa: E402

ROUND_TRIP = 0.15
RULES_AGE_MAX = 5  # in seconds; with older access rules, a member must ask the leader before a read
TTL = 10
LIBRARIES = ["libcoord", "python", "python-asyncio", "go"]


class Regions(Group):
    """The voter n1 and the learners n2 and n3. Member N listens at 127.0.1.N, and 127.0.3.N is the long way there."""

    def __init__(self, directory):
        super().__init__([Member(f"n{number}", directory, f"127.0.1.{number}") for number in (1, 2, 3)])
        sh("ip", "link", "set", "lo", "up")
        (directory / "hosts").write_text("127.0.1.2 near.test\n127.0.1.3 near.test\n")
        sh("mount", "--bind", str(directory / "hosts"), "/etc/hosts")
        (directory / "cluster").write_text(
            f"{FOUNDING}members = n1=127.0.3.1:4702\nlearners = n2=127.0.3.2:4702, n3=127.0.3.3:4702\n")
        pki = directory / "pki"
        self.coordctl("cert", "init", str(pki))
        hosts = ",".join(f"127.0.{way}.{number}" for way in (1, 3) for number in (1, 2, 3))
        self.coordctl("cert", "issue", str(pki), "--host", f"{hosts},near.test", "--member", "n1,n2,n3",
                      "--user", "root")
        for number, member in enumerate(self.members, 1):
            relay((f"127.0.3.{number}", 4702), (f"127.0.1.{number}", 4702), ROUND_TRIP)
            member.flags = ["--cluster-file", str(directory / "cluster"), "--tls-ca", f"{pki}/ca.crt", *STEADY,
                            "--tls-cert", f"{pki}/{member.name}.crt", "--tls-key", f"{pki}/{member.name}.key",
                            "--listen-metrics", f"127.0.2.{number}:4701"]
        self.monitors = [Member("metrics", directory, f"127.0.2.{number}") for number in (1, 2, 3)]
        relay(("127.0.3.1", 4701), ("127.0.1.1", 4701), ROUND_TRIP)
        self.members[0].flags += ["--advertise-client", "127.0.3.1:4701"]
        self.ctl_flags = ["--tls-ca", f"{pki}/ca.crt", "--tls-cert", f"{pki}/root.crt", "--tls-key", f"{pki}/root.key"]
        self.start()
        for user in "root", "app":
            self.coordctl("user", "add", user, "--role", "admin", "--password-stdin", stdin="secret")
        self.coordctl("auth", "enable")
        self.coordctl("put", "key", "value")
        anonymous = ENVIRONMENT | {"COORDCTL_ENDPOINTS": "127.0.1.2:4701,127.0.1.3:4701", "COORDCTL_STAY": "yes",
                                   "COORDCTL_TLS_CA": f"{pki}/ca.crt"}
        self.with_password = anonymous | {"COORDCTL_USER": "app", "COORDCTL_PASSWORD": "secret"}
        self.with_token = anonymous | {"COORDCTL_TOKEN": coordctl(self.with_password, "login").strip()}

    def metric(self, name):
        """Its value at each member."""
        texts = [monitor.request("GET", "/metrics").body.decode() for monitor in self.monitors]
        return [sum(float(line.split()[-1]) for line in text.splitlines() if line.startswith((f"{name} ", name + "{")))
                for text in texts]


def coordctl(environment, *arguments):
    done = subprocess.run([BIN / "coordctl", *arguments], env=environment, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
    return done.stdout


class NearbyTest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        directory = Path(tempfile.mkdtemp(dir="/run"))  # it ends with the sandbox, like all processes
        cls.commands = {name: clients.prepare(name, ROOT, BIN, directory) for name in LIBRARIES}
        cls.regions = Regions(directory)

    def start(self, name):
        library = clients.Library(name, self.commands[name], self.regions.with_password, TTL)
        return self.enterContext(contextlib.closing(library))

    def time_library(self, library):
        library.read_locally(read := Claim(library.name, "key", TTL))
        eventually("the read returns", lambda: "ended" in read)
        self.assertEqual(read.details["ended"], "")
        return read["ended"] - read["asked"]

    def time_coordctl(self, *flags):
        start = time.monotonic()
        self.assertEqual(coordctl(self.regions.with_token, *flags, "get", "key", "--stale"), "value\n")
        return time.monotonic() - start

    def test_the_distance_adds_less_than_a_tenth_of_the_round_trip_to_coordctl(self):
        """Starting the program and TLS takes most of its time, so the same command beside the leader is the base."""
        pairs = [(self.time_coordctl(), self.time_coordctl("--endpoints", "127.0.1.1")) for _ in range(30)]
        here, base = map(min, zip(*pairs))
        print(f"coordctl: {1000 * here:.1f} ms, and {1000 * base:.1f} ms beside the leader", flush=True)
        self.assertLess(here - base, ROUND_TRIP / 10)

    def test_local_reads_take_a_tenth_of_the_round_trip_also_after_a_pause(self):
        accepted = self.regions.metric("coord_client_connections_accepted_total")[0]
        libraries = collections.deque(map(self.start, LIBRARIES))
        for library in libraries:
            self.time_library(library)  # logs in
        times = collections.defaultdict(list)
        for _ in range(5):
            time.sleep(RULES_AGE_MAX + 0.5)
            libraries.rotate()
            for library in libraries:
                times[library.name].append(self.time_library(library))
        for name, seconds in times.items():
            print(f"{name}: {' '.join(f'{1000 * each:.1f}' for each in seconds)} ms", flush=True)
            with self.subTest(name):
                self.assertLess(statistics.median(seconds), ROUND_TRIP / 10)
                self.assertLess(max(seconds), 0.9 * ROUND_TRIP)
        self.assertEqual(self.regions.metric("coord_client_connections_accepted_total")[0], accepted)

    def test_watches_are_served_by_the_learners(self):
        views = [Loop(name, "viewed", TTL, kind="view") for name in LIBRARIES]
        for view in views:
            self.start(view.client).start_loop(view)
        watch = self.enterContext(subprocess.Popen([BIN / "coordctl", "watch", "viewed/value"], text=True,
                                                   env=self.regions.with_password, stdout=subprocess.PIPE))
        self.addCleanup(watch.kill)
        eventually("all watch there", lambda: sum(self.regions.metric("coord_watches")[1:]) == len(views) + 1)
        self.regions.coordctl("put", "viewed/value", "7")
        self.assertIn("viewed/value", watch.stdout.readline())
        for view in views:
            eventually(f"{view.client} sees it", lambda: view.copies and view.copies[-1].items == [("value", "7")])
        self.assertEqual(self.regions.metric("coord_watches")[0], 0)

    def test_one_name_spreads_clients_over_its_addresses(self):
        before = self.regions.metric("coord_client_connections_accepted_total")
        for _ in range(60):
            coordctl(self.regions.with_token, "--endpoints", "near.test", "get", "key", "--stale")
        after = self.regions.metric("coord_client_connections_accepted_total")
        self.assertEqual(after[0], before[0])
        self.assertGreater(min(after[1] - before[1], after[2] - before[2]), 10)

    def test_the_flag_overrides_the_variable_also_for_a_child(self):
        for variable, flag, inherited in ("", "--stay", "true"), ("on", "--stay=false", "false"):
            self.assertEqual(coordctl(self.regions.with_token | {"COORDCTL_STAY": variable}, flag, "lock", "parent",
                                      "--", "printenv", "COORDCTL_STAY").strip(), inherited)
        refused = self.regions.coordctl("get", "key", check=False, environment={"COORDCTL_STAY": "near"})
        self.assertEqual(refused.returncode, 2)
        self.assertIn("COORDCTL_STAY: must be true or false", refused.stderr)


if __name__ == "__main__":
    if missing := clients.missing_for("go"):
        skip(f"needs {missing}")
    enter_sandbox()
    unittest.main()
