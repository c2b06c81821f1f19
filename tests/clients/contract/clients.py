"""The eight clients and the rival, each with ask(claim), start_loop(loop) and end(either). They record the events.

A library runs in a program of drivers/, which uses only its public interface, and takes its settings from coordctl's
variables. The first line of its input is `TTL_MS TIMEOUT_MS`, and the others are commands:

    lock|elect NAME DELAY_MS WAIT_MS    acquire, and work until `end` or a loss; a wait of 0 has no limit
    stubborn NAME KIND DELAY_MS CODE    the same for the kind lock, elect or job, but work until `end` also after a loss
    lead|join|view NAME CODE SHARDS ID RETURN_WITHIN_MS
                                        run the loop; unless the id is -, with a handler for errors;
                                        a worker publishes its id
    route NAME KEY                      name the key's owner in the group, by a view that stays open
    job JOB#N ID WINDOW_MS FAILS        call the job, by the id unless it is -; work until `end` or a loss
    end NAME                            release, cancel the wait, or leave
    write NAME                          put the key NAME with the guard of the ended claim
    read NAME                           get the key NAME with the consistency `local`, between `asked` and `ended`
    put|get|watch NAME REVISION         call for the key NAME until `ended`; each change after the revision is `served`
    reads NAME RATE                     get the key NAME so many times a second, or 64 at a time if the rate is 0;
                                        each 100th success is `served`
    locks NAME COUNT                    ask for the locks NAME/0, NAME/1 and so on at once, and keep them;
                                        each grant is `served`

It prints `NAME EVENT MONOTONIC_NS [DETAIL]` for the events of history.Claim, history.Call and history.Load.
An error is `CODE OUTCOME MESSAGE`.
The detail of an event of history.Run is `SHARD TOKEN`, where the token 0 means the latest. A view prints the event
`saw`, with `REVISION CURRENT KEY=VALUE...`. A route prints `routed`, with `SHARD TOKEN VALUE`, or - without an owner.

At `end`, stubborn work acts on its CODE. With `overwrites` it puts the key NAME without naming a guard, and reports
`wrote`. With `hurries` it starts to put NAME/0 to NAME/7 in the same way, and returns 1% of the TTL later, without
awaiting them. Each is reported as `saved`, with its error.

A loop's work waits for its signal, and then takes 2% of the TTL to stop. CODE is a key of table.CODES. The work of a
shard misbehaves while the file /run/cues/NAME.SHARD exists, and a callback while /run/cues/all does.

With the CODE `saves`, a shard's work ends with a guarded write of its token to the key NAME/SHARD, even after a loss.

With the CODE `nests-lock` or `nests-job`, a leader's work keeps calling the lock or job NAME.TOKEN, and catches its
errors. With `nests-long-lock` or `nests-long-job`, that call has 30 times the TTL.
"""

import compileall
import contextlib
import importlib.util
import json
import os
import shutil
import subprocess
import time
from pathlib import Path

import java_package
import node_package

from .history import RIVAL, TIMEOUT, Loop, Stubborn
from .network import background

DRIVERS = Path(__file__).with_name("drivers")
CUES = Path("/run/cues")
PYTHON = ["python", "python-asyncio", "python-gevent"]
CLIENTS = ["libcoord", "coordctl", *PYTHON, "go", "node", "java"]
NATIVE = {"libcoord", "coordctl"}


def missing_for(client):
    if client == "go" and shutil.which("go") is None:
        return "Go"
    if client == "python-gevent" and importlib.util.find_spec("gevent") is None:
        return "gevent"
    if client == "java":
        return java_package.missing()
    return node_package.missing() if client == "node" else None


def prepare(client, source, binaries, build):
    """Returns the client's command line. The clients for Go, Node.js and Java are compiled in `build`."""
    if client in NATIVE:
        return [str(binaries / ("coordctl" if client == "coordctl" else "contract-driver"))]
    if client == "go":
        for file in DRIVERS.glob("*.go"):
            shutil.copy(file, build)
        (build / "go.mod").write_text(
            f'module driver\ngo 1.19\nrequire coord.example/coord.git/client/go v0.0.0\n'
            f'replace coord.example/coord.git/client/go => "{source}/client/go"\n')
        subprocess.run(["go", "build", "-buildvcs=false"], cwd=build, check=True,
                       env=os.environ | {"GO111MODULE": "on", "GOPROXY": "off", "GOWORK": "off"})
        return [str(build / "driver")]
    if client == "node":
        node_package.install(build, source)
        return ["node", shutil.copy(DRIVERS / "driver.js", build)]
    if client == "java":
        return [*java_package.install(build / "java", [DRIVERS / "Driver.java"], source), "Driver"]
    # A copy, so that its bytecode is cached outside the checkout.
    shutil.copytree(source / "client/python/coord", build / "coord", dirs_exist_ok=True)
    compileall.compile_dir(build / "coord", quiet=1)
    return ["env", f"PYTHONPATH={build}", "/usr/bin/python3", str(DRIVERS / "driver.py"),
            client.partition("-")[2] or "blocking"]


def ms(seconds):
    return round(seconds * 1000)


class Library:
    """One process and one client object for all claims."""

    def __init__(self, name, command, environment, ttl, log=None, timeout=TIMEOUT):
        self.name, self.claims, self.closing = name, {}, False
        # With a session, and so a share of the processors, of its own: all drivers are busy at the same moments.
        self.processes = [subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                           stderr=log, text=True, start_new_session=True)]
        self.send(f"{ms(ttl)} {ms(timeout * ttl)}")
        self.reader = background(self.read)

    def send(self, line):
        os.write(self.processes[0].stdin.fileno(), f"{line}\n".encode())

    def read(self):
        for line in self.processes[0].stdout:
            name, *words = line.split() or [""]
            if name in self.claims:  # otherwise an error's message continues
                self.claims[name].record(words[0], " ".join(words[2:]), int(words[1]) / 1e9)
        exits = [claim for claim in self.claims.values() if isinstance(claim, Loop) and claim.code != "plain"]
        for loop in exits:
            loop.record("closed")
        assert self.closing or exits, f"the driver of {self.name} exited with {self.processes[0].wait()}"

    def close(self):
        self.closing = True
        with self.processes[0] as process:
            process.kill()
            self.reader.join()

    def ask(self, claim):
        self.claims[claim.name] = claim
        if isinstance(claim, Stubborn):
            return self.send(f"stubborn {claim.name} {claim.kind} {ms(claim.delay)} {claim.code}")
        self.send(f"{claim.kind} {claim.name} {ms(claim.delay)} {ms(claim.wait)}")

    def call_job(self, call):
        self.claims[call.name] = call
        self.send(f"job {call.name} {call.run_id or '-'} {ms(call.window)} {call.fails:d}")

    def start_loop(self, loop):
        self.claims[loop.name] = loop
        self.send(f"{loop.kind} {loop.name} {loop.code} {loop.shards} {loop.worker_id or '-'} {ms(loop.return_within)}")

    def call_key(self, call, after):
        self.claims[call.name] = call
        self.send(f"{call.kind} {call.name} {after}")

    def start_load(self, load, number):
        self.claims[load.name] = load
        self.send(f"{load.kind} {load.name} {number}")

    def end(self, claim):
        self.send(f"end {claim.name}")

    def write(self, claim):
        self.send(f"write {claim.name}")

    def route(self, loop, key):
        with loop.changed:
            loop.times.pop("routed", None)
            self.send(f"route {loop.name} {key}")
            assert loop.changed.wait_for(lambda: "routed" in loop, 3 * loop.ttl), f"{self.name} does not route"
        return loop.details["routed"]

    def read_locally(self, claim):
        self.claims[claim.name] = claim
        self.send(f"read {claim.name}")


class Coordctl:
    """One process for each claim. Its command works until its input ends."""

    WORK = """trap 'echo lost $EPOCHREALTIME; echo stopped $EPOCHREALTIME; exit' TERM
              echo granted $EPOCHREALTIME $COORD_LOCK_TOKEN$COORD_ELECTION_TOKEN
              read -r; echo stopped $EPOCHREALTIME"""
    # Its arguments are the name, the code, the pause after its writes, and coordctl's command line. It repeats
    # `stopped`, because it may be killed.
    STUBBORN_WORK = """trap 'echo lost $EPOCHREALTIME; lost=1' TERM
                       put() { error=$("${@:3}" put $2 late 2>&1 >/dev/null); echo $1 $EPOCHREALTIME $error; }
                       echo granted $EPOCHREALTIME $COORD_LOCK_TOKEN$COORD_ELECTION_TOKEN
                       while read -rt 0.1; (($? > 128)); do [[ $lost ]] && echo stopped $EPOCHREALTIME; done
                       [[ $1 == overwrites ]] && put wrote $0 "${@:3}"
                       [[ $1 == hurries ]] && { for n in {0..7}; do put saved $0/$n "${@:3}" & done; sleep $2; }
                       echo stopped $EPOCHREALTIME"""
    JOB_WORK = """trap 'exit 0' TERM
                  echo granted $EPOCHREALTIME $COORD_JOB_TOKEN $COORD_JOB_ATTEMPT $COORD_JOB_KEY
                  read -r; echo completed $EPOCHREALTIME; exit $0"""
    # Its arguments are the code, the time that it takes to stop, and the start of its cue's path. It repeats `stopped`,
    # because it may be killed.
    LOOP_WORK = """shard=${COORD_SHARD_NUMBER:-0}; cue=$2.$shard; exec 3<> <(:)
                   say() { echo $1 $EPOCHREALTIME $shard $COORD_SHARD_TOKEN$COORD_ELECTION_TOKEN; }
                   work() {
                     trap 'say signalled; signalled=1' TERM INT; say granted
                     until [[ $signalled ]]; do
                       [[ $0 =~ throws|uncaught && -e $cue ]] && { say failed; say reported; say stopped; exit 1; }
                       read -rt 0.2 -u 3
                     done
                     while say stopped; read -rt $1 -u 3; [[ $0 == hangs && -e $cue ]]; do :; done; say stopped
                   }
                   if [[ $0 == threads ]]; then work $1 & wait; else work $1; fi"""
    # Its arguments are the name, the kind and the TTL of the inner call, and coordctl's command line.
    NESTING_WORK = """say() { echo $1 $EPOCHREALTIME 0 $COORD_ELECTION_TOKEN; }
                      export -f say; trap 'say stopped; exit' TERM; say granted
                      [[ $1 == job ]] && words='job run --id=v42' || words=lock
                      while sleep 0.2; say worked; do
                        "${@:3}" $words $0.$COORD_ELECTION_TOKEN --ttl=$2 -- \\
                          bash -c 'say entered; while sleep 0.2; do say worked; done' 2>/dev/null & wait
                      done"""

    def __init__(self, name, command, environment, ttl, log=None, timeout=TIMEOUT):
        self.name, self.by_name, self.log = name, {}, log
        self.command = [*command, "-o", "json", "--timeout", f"{ms(timeout * ttl)}ms"]
        self.environment = environment | {"LC_ALL": "C"}

    @property
    def processes(self):
        return list(self.by_name.values())

    def start(self, *arguments, log=None):
        return subprocess.Popen([*self.command, *arguments], env=self.environment, text=True, start_new_session=True,
                                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log or subprocess.PIPE)

    @staticmethod
    def error_of(process):
        text = process.stderr.read() if process.stderr else ""
        if process.wait() == 0:
            return ""
        return Coordctl.describe(text) or f"exit code {process.returncode}: {text}"

    @staticmethod
    def describe(text):
        with contextlib.suppress(ValueError, KeyError, IndexError):  # a loop has also printed its earlier losses
            return "{error} {outcome} {message}".format_map({"outcome": "-"} | json.loads(text.splitlines()[-1]))

    def ask(self, claim):
        flags = [f"--{flag}={ms(getattr(claim, flag))}ms" for flag in ("ttl", "delay", "wait") if getattr(claim, flag)]
        words, work = ["job", "run", "--id=v42"] if claim.kind == "job" else [claim.kind], [self.WORK]
        if isinstance(claim, Stubborn):
            flags.append("--grace=1h")
            work = [self.STUBBORN_WORK, claim.name, claim.code, str(claim.ttl / 100), *self.command]
        self.by_name[claim.name] = self.start(*words, claim.name, *flags, "--", "bash", "-c", *work)
        background(self.read, claim, self.by_name[claim.name])

    def call_job(self, call):
        """The command reports by the true clock, even if coordctl's is skewed."""
        run = f"--id={call.run_id}" if call.run_id else f"--window={ms(call.window)}ms"
        self.by_name[call.name] = self.start("job", "run", call.job, run, f"--ttl={ms(call.ttl)}ms", "--", "env", "-u",
                                             "LD_PRELOAD", "bash", "-c", self.JOB_WORK, f"{call.fails:d}")
        background(self.read, call, self.by_name[call.name])

    def call_key(self, call, after):
        words = {"put": ["value"], "watch": [f"--rev={after + 1}", "--", "bash", "-c", "echo served $EPOCHREALTIME"]}
        process = self.by_name[call.name] = self.start(call.kind, call.name, *words.get(call.kind, []))
        if call.kind == "watch":
            background(self.read, call, process)
        else:
            background(lambda: call.record("ended", self.error_of(process)))

    def close(self):
        for process in self.processes:
            process.kill()

    def start_loop(self, loop):
        words = ["elect", "--again"] if loop.kind == "lead" else ["group", "join", f"--shards={loop.shards}",
                                                                  "--grace=1h"]
        if loop.kind == "join" and loop.worker_id:
            words += ["--keep-going", f"--id={loop.worker_id}"]
            words += [f"--return-within={ms(loop.return_within)}ms"] if loop.return_within else []
        work = [self.LOOP_WORK, loop.code, str(loop.ttl / 50), CUES / loop.name]
        if loop.code.startswith("nests"):
            inner_ttl = loop.ttl * (30 if "long" in loop.code else 1)
            work = [self.NESTING_WORK, loop.name, loop.code.rpartition("-")[2], f"{ms(inner_ttl)}ms", *self.command]
        self.by_name[loop.name] = self.start(*words, loop.name, f"--ttl={ms(loop.ttl)}ms", "--", "bash", "-c", *work,
                                             log=self.log)
        background(self.read, loop, self.by_name[loop.name])

    def read(self, claim, process):
        for line in process.stdout:
            event, at, *token = line.split()
            # A delay between the two readings makes the difference larger.
            offset = min(-time.time() + time.monotonic() for _ in range(3))
            detail = " ".join(token)
            claim.record(event, event in ("wrote", "saved") and self.describe(detail) or detail, float(at) + offset)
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

    def start_loop(self, loop):
        self.sessions[id(loop)] = self.site.call("POST", f"/v1/sessions?ttl={ms(loop.ttl)}ms")["id"]
        background(self.serve, loop)

    def serve(self, loop):
        target, version, tokens = f"{path_of(loop)}?session={self.sessions[id(loop)]}", 0, {}
        terms = f"shards={loop.shards}" if loop.kind == "join" else "keep_place&wait=0s"
        self.site.call("POST", f"{target}&{terms}")
        loop.record("queued")
        while "end" not in loop:
            if loop.kind == "lead":
                if token := self.site.call("POST", f"{target}&keep_place&wait=20s").get("token"):
                    return loop.record("granted", f"0 {token}")
                continue
            assignment = self.site.call("GET", f"{target}&version={version}&wait=20s")
            version = assignment.get("version")
            for shard in assignment.get("shards", []):
                number, token = shard["number"], shard["token"]
                if tokens.get(number) != token:
                    tokens[number] = token
                    loop.record("granted", f"{number} {token}")
                if shard["wanted"]:
                    loop.record("stopped", f"{number} {token}")
                    self.site.call("PUT", target, {"release": f"{number}:{token}"})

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
        claim.record("closed" if isinstance(claim, Loop) else "stopped")
        self.site.call("DELETE", f"/v1/sessions/{self.sessions[id(claim)]}")
        claim.record("ended")


def path_of(claim):
    return f"/v1/{dict(lock='locks', job='locks', join='groups').get(claim.kind, 'elections')}/{claim.name}"
