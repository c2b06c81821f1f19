"""The six clients and the rival, each with ask(claim) and end(claim). They record events in the claim.

A library runs in a program of drivers/, which uses only its public interface, and takes its settings from coordctl's
variables. The first line of its input is `TTL_MS TIMEOUT_MS`, and the others are commands:

    lock|elect NAME DELAY_MS WAIT_MS    acquire, and work until `end` or a loss; a wait of 0 has no limit
    end NAME                            release, or cancel the wait
    write NAME                          put the key NAME with the guard of the ended claim

It prints `NAME EVENT MONOTONIC_NS [DETAIL]` for the events of history.Claim. An error is `CODE OUTCOME MESSAGE`.
"""

import contextlib
import importlib.util
import json
import os
import shutil
import subprocess
import time
from pathlib import Path

from .history import RIVAL, TIMEOUT
from .network import background

DRIVERS = Path(__file__).with_name("drivers")
CLIENTS = ["libcoord", "coordctl", "python", "python-asyncio", "python-gevent", "go"]
NATIVE = {"libcoord", "coordctl"}


def missing_for(client):
    if client == "go" and shutil.which("go") is None:
        return "Go"
    if client == "python-gevent" and importlib.util.find_spec("gevent") is None:
        return "gevent"
    return None


def prepare(client, source, binaries, build):
    """Returns the client's command line. Go's driver is compiled in `build`."""
    if client in NATIVE:
        return [str(binaries / ("coordctl" if client == "coordctl" else "contract-driver"))]
    if client == "go":
        shutil.copy(DRIVERS / "driver.go", build)
        (build / "go.mod").write_text(
            f'module driver\ngo 1.19\nrequire coord v0.0.0\nreplace coord => "{source}/client/go"\n')
        subprocess.run(["go", "build", "-buildvcs=false"], cwd=build, check=True,
                       env=os.environ | {"GO111MODULE": "on", "GOPROXY": "off", "GOWORK": "off"})
        return [str(build / "driver")]
    # A copy, so that its bytecode is cached outside the checkout.
    shutil.copytree(source / "client/python/coord", build / "coord", dirs_exist_ok=True)
    return ["env", f"PYTHONPATH={build}", "/usr/bin/python3", str(DRIVERS / "driver.py"),
            client.partition("-")[2] or "blocking"]


def ms(seconds):
    return round(seconds * 1000)


class Library:
    """One process and one client object for all claims."""

    def __init__(self, name, command, environment, ttl):
        self.name, self.claims, self.closing = name, {}, False
        # With a session, and so a share of the processors, of its own: all drivers are busy at the same moments.
        self.processes = [subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                           text=True, start_new_session=True)]
        self.send(f"{ms(ttl)} {ms(TIMEOUT * ttl)}")
        self.reader = background(self.read)

    def send(self, line):
        os.write(self.processes[0].stdin.fileno(), f"{line}\n".encode())

    def read(self):
        for line in self.processes[0].stdout:
            name, *words = line.split() or [""]
            if name in self.claims:  # otherwise an error's message continues
                self.claims[name].record(words[0], " ".join(words[2:]), int(words[1]) / 1e9)
        assert self.closing, f"the driver of {self.name} exited with {self.processes[0].wait()}"

    def close(self):
        self.closing = True
        with self.processes[0] as process:
            process.kill()
            self.reader.join()

    def ask(self, claim):
        self.claims[claim.name] = claim
        self.send(f"{claim.kind} {claim.name} {ms(claim.delay)} {ms(claim.wait)}")

    def end(self, claim):
        self.send(f"end {claim.name}")

    def write(self, claim):
        self.send(f"write {claim.name}")


class Coordctl:
    """One process for each claim. Its command works until its input ends."""

    WORK = """trap 'echo lost $EPOCHREALTIME; echo stopped $EPOCHREALTIME; exit' TERM
              echo granted $EPOCHREALTIME $COORD_LOCK_TOKEN$COORD_ELECTION_TOKEN
              read -r; echo stopped $EPOCHREALTIME"""

    def __init__(self, name, command, environment, ttl):
        self.name, self.by_name = name, {}
        self.command = [*command, "-o", "json", "--timeout", f"{ms(TIMEOUT * ttl)}ms"]
        self.environment = environment | {"LC_ALL": "C"}

    @property
    def processes(self):
        return list(self.by_name.values())

    def start(self, *arguments):
        return subprocess.Popen([*self.command, *arguments], env=self.environment, text=True, start_new_session=True,
                                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)

    @staticmethod
    def error_of(process):
        text = process.stderr.read()
        if process.wait() == 0:
            return ""
        with contextlib.suppress(ValueError, KeyError):
            return "{error} {outcome} {message}".format_map({"outcome": "-"} | json.loads(text))
        return f"exit code {process.returncode}: {text}"

    def ask(self, claim):
        flags = [f"--{flag}={ms(getattr(claim, flag))}ms" for flag in ("ttl", "delay", "wait") if getattr(claim, flag)]
        self.by_name[claim.name] = self.start(claim.kind, claim.name, *flags, "--", "bash", "-c", self.WORK)
        background(self.read, claim, self.by_name[claim.name])

    def read(self, claim, process):
        for line in process.stdout:
            event, at, *token = line.split()
            # A delay between the two readings makes the difference larger.
            offset = min(-time.time() + time.monotonic() for _ in range(3))
            claim.record(event, "".join(token), float(at) + offset)
        error = self.error_of(process)
        claim.record("closed")
        claim.record("ended", error)

    def end(self, claim):
        process = self.by_name[claim.name]
        process.stdin.close() if "granted" in claim else process.terminate()

    def write(self, claim):
        guard = f"{'lock' if claim.kind == 'lock' else 'election'}:{claim.name}:{claim.details['granted']}"
        claim.record("wrote", self.error_of(self.start("put", claim.name, "late", "--guard", guard)))


class Rival:
    """The other side of each lock: plain HTTP requests, which only an outage affects."""

    name = RIVAL

    def __init__(self, site):
        self.site, self.sessions = site, {}

    def ask(self, claim):
        self.sessions[id(claim)] = self.site.call("POST", f"/v1/sessions?ttl={ms(claim.ttl)}ms")["id"]
        if not self.poll(claim, "0s"):
            claim.record("queued")
            background(self.await_grant, claim)

    def poll(self, claim, wait):
        query = f"session={self.sessions[id(claim)]}&keep_place&wait={wait}&delay={ms(claim.delay)}ms"
        if token := self.site.call("POST", f"{path_of(claim)}?{query}")["token"]:
            claim.record("granted", str(token))
        return token

    def await_grant(self, claim):
        while not self.poll(claim, "20s"):
            pass

    def renew_until(self, claim, event):
        while not event.wait(claim.ttl / 4):
            self.site.call("POST", f"/v1/sessions/{self.sessions[id(claim)]}/renew")

    def end(self, claim):
        claim.record("stopped")
        self.site.call("DELETE", f"/v1/sessions/{self.sessions[id(claim)]}")
        claim.record("ended")


def path_of(claim):
    return f"/v1/{'locks' if claim.kind == 'lock' else 'elections'}/{claim.name}"
