"""The holders in client/examples/http stop their work before anybody else can lead.

Each runs as written, with its TTL of 10 s, so all run at the same time, each against a member of its own. In holder.sh
only the members' addresses are replaced, and its one line of work is followed by work that never ends.
"""

import contextlib
import os
import re
import signal
import subprocess
import time
import traceback
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import ENVIRONMENT, ROOT, STEADY, Cluster, eventually
from proxy import Proxy

EXAMPLES = ROOT / "client/examples/http"
HOLDER = (EXAMPLES / "holder.sh").read_text()
ENDLESS_WORK = "sh -c 'trap \"\" TERM; echo holding; sleep 1000'"
# Each program's election and lock.
NAMES = {"holder.sh": ("billing/scheduler", "billing/reports"), "service.sh": ("service", "service")}
TOKEN_TTL_SECONDS = 7


class Instance:
    """A running program, in a session of its own."""

    def __init__(self, command, output, environment):
        self.output = output
        with output.open("w") as file:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file,
                                            env={**ENVIRONMENT, **environment}, start_new_session=True)

    def works(self):
        return "holding" in self.output.read_text()

    def processes(self):
        self.process.poll()
        found = []
        for pid in filter(str.isdigit, os.listdir("/proc")):
            with contextlib.suppress(OSError):
                if os.getsid(int(pid)) == self.process.pid and Path(f"/proc/{pid}/exe").exists():
                    found.append(int(pid))
        return found

    def kill(self):
        for pid in self.processes():
            with contextlib.suppress(OSError):
                os.killpg(os.getpgid(pid), signal.SIGKILL)
        self.process.wait()


class Scenario(contextlib.ExitStack):
    """One program, which reaches one member with access control by three addresses."""

    def __init__(self, program):
        super().__init__()
        self.program = program
        self.election, self.lock = NAMES[program]

    def set_up(self):
        self.cluster = self.enter_context(Cluster(1, ["--token-ttl-ms", str(TOKEN_TTL_SECONDS * 1000)]))
        self.member = self.cluster.members[0]
        self.proxies = [self.enter_context(contextlib.closing(Proxy(self.member))) for _ in range(3)]
        self.command = self.prepare()
        self.admin = {"Authorization": "Basic cm9vdDpzZWNyZXQ="}  # root:secret
        self.cluster.coordctl("role", "add", "app")
        self.cluster.coordctl("role", "allow", "app", "read,write,lock", "--all")
        for user, role in ("root", "admin"), ("app", "app"):
            self.cluster.coordctl("user", "add", user, "--role", role, "--password-stdin", stdin="secret")
        self.cluster.coordctl("auth", "enable")

    def prepare(self):
        if self.program == "service.sh":
            return [EXAMPLES / self.program, "host-17", "jobs/", *(f"http://{proxy.address}" for proxy in self.proxies)]
        text, count = re.subn(r"# the work$", lambda line: f"{line[0]}\n{ENDLESS_WORK}", HOLDER, flags=re.MULTILINE)
        assert count == 1, "no line is marked as the work"
        text = re.sub(r"10\.0\.0\.(\d):4701", lambda address: self.proxies[int(address[1]) - 1].address, text)
        file = self.cluster.directory / self.program
        file.write_text(text)
        return ["sh", file]

    def start(self):
        login = self.cluster.coordctl("login", environment={"COORDCTL_USER": "app", "COORDCTL_PASSWORD": "secret"})
        self.instance = Instance(self.command, self.cluster.directory / "output",
                                 {"COORDCTL_TOKEN": login.stdout.strip()})
        self.callback(self.instance.kill)

    def request(self, method, path):
        response = self.member.request(method, f"/v1/{path}", headers=self.admin)
        assert response.status < 300, response.body
        return response.json()

    def campaign(self):
        """Waits until a rival leads, and returns its session."""
        session = self.request("POST", "sessions?ttl=5m")["id"]
        path = f"elections/{self.election}?session={session}&value=rival&wait=1s&keep_place"
        eventually("the rival leads", lambda: self.request("POST", path)["token"])
        return session

    def assert_stops(self, reason):
        eventually("it has stopped", lambda: not self.instance.processes())
        assert self.instance.process.returncode != 0
        assert reason in self.instance.output.read_text()

    def run(self):
        self.set_up()
        for step in (self.waits_through_lost_connections, self.survives_a_silent_member_and_its_tokens_ttl,
                     self.stops_before_its_successor_starts_when_cut_off, self.stops_after_a_break,
                     self.stops_when_a_renewal_is_refused):
            try:
                step()
            except AssertionError as error:
                raise AssertionError(f"{step.__name__}: {error}\n{self.instance.output.read_text()}") from error

    def waits_through_lost_connections(self):
        rival = self.campaign()
        self.start()
        eventually("it waits", lambda: self.request("GET", f"elections/{self.election}")["waiters"])
        for proxy in self.proxies:
            proxy.drop_connections()
        time.sleep(1.5)  # more than one wait of holder.sh
        assert self.instance.processes() and not self.instance.works()
        self.request("DELETE", f"sessions/{rival}")
        eventually("it works", self.instance.works)

    def survives_a_silent_member_and_its_tokens_ttl(self):
        eventually("it renews", lambda: any(proxy.last_renewal for proxy in self.proxies))
        max(self.proxies, key=lambda proxy: proxy.last_renewal).silent = True
        time.sleep(9)  # more than the program's deadline, and the token's TTL
        assert "stopped" not in self.instance.output.read_text() and self.instance.processes()

    def stops_before_its_successor_starts_when_cut_off(self):
        for proxy in self.proxies:
            proxy.silent = True
        rival = self.campaign()
        assert not self.instance.processes(), "two leaders"
        self.assert_stops("not renewed")
        self.request("DELETE", f"sessions/{rival}")
        for proxy in self.proxies:
            proxy.silent = False

    def stops_after_a_break(self):
        for path in f"elections/{self.election}", f"locks/{self.lock}":
            self.start()
            eventually("it works", self.instance.works)
            holder = self.request("GET", path)["holders"][0]
            self.request("DELETE", f"{path}?break&token={holder['token']}")
            self.assert_stops("was lost")
            assert holder["session"] not in str(self.request("GET", "sessions")), "the next holder must wait for a TTL"

    def stops_when_a_renewal_is_refused(self):
        self.start()
        eventually("it works", self.instance.works)
        # The right to read keeps the watches going.
        self.cluster.coordctl("role", "deny", "app", "lock", "--all",
                              environment={"COORDCTL_USER": "root", "COORDCTL_PASSWORD": "secret"})
        self.assert_stops("permissionDenied")


def failure_of(program):
    try:
        with Scenario(program) as scenario:
            scenario.run()
    except Exception:
        return traceback.format_exc()
    return None


class Holders(unittest.TestCase):
    def test_every_program_stops_in_time(self):
        programs = sorted(file.name for file in EXAMPLES.iterdir())
        self.assertEqual(programs, sorted(NAMES))
        with ThreadPoolExecutor(len(programs)) as pool:
            for program, failure in zip(programs, pool.map(failure_of, programs)):
                with self.subTest(program):
                    if failure:
                        self.fail(failure)

    def test_copies_of_the_holder_run_its_job_once(self):
        with Cluster(1, STEADY) as cluster:
            member, file = cluster.members[0], cluster.directory / "holder.sh"
            file.write_text(re.sub(r"10\.0\.0\.\d:4701", cluster.endpoints, HOLDER))
            copies = [Instance(["sh", file], cluster.directory / f"output{number}", {}) for number in range(2)]
            for copy in copies:
                self.addCleanup(copy.kill)
            for copy in copies:
                self.assertEqual(copy.process.wait(60), 0, copy.output.read_text())
            (run,) = member.served("GET", "/v1/jobs/billing/invoices").json()["runs"]
            self.assertEqual((run["outcome"], run["attempts"]), ("done", 1))
            self.assertEqual(member.served("GET", "/v1/kv/billing/invoices/2027-01").headers["Coord-Version"], "1")


if __name__ == "__main__":
    unittest.main()
