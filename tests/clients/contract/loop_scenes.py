"""The scenes of lead, join and view. Like those of scenes.py, they assert nothing."""

import itertools
import os
import signal
import time

from .clients import CLIENTS, CUES, PYTHON
from .history import LINGERING, MOVE_SECONDS_MAX, MOVE_SECONDS_MIN, NEVER, Loop, whole_copy
from .network import background
from .scenes import Scene

SHARDS = 4  # of a client and the rival
FLEET_WORKERS, FLEET_SHARDS = 5, 40
# Each exit, with its signal and with the clients that leave in order. The others leave their session to expire.
EXITS = {
    "return": (None, ["libcoord", "python-asyncio", "java"]),
    "exit": (None, PYTHON),
    "uncaught": (None, CLIENTS),
    "sigterm": (signal.SIGTERM, CLIENTS),
    "ctrl-c": (signal.SIGINT, ["coordctl", *PYTHON]),
    "sigkill": (signal.SIGKILL, []),
}


def staying(scene, **terms):
    """The rival may take over during the fault. Afterwards it leaves, and the client must run everything again."""
    loop, rival = scene.start_with_rival(**terms)
    scene.stage.healed.wait()
    scene.stage.sleep_until(1)
    scene.end(rival)
    # Just after a pause, work that the rival has superseded still counts as running.
    scene.await_state(lambda: not any(run.shard == other.shard and run.token < other.token
                                      for run in loop.running() for other in rival.runs))
    scene.await_balance()


def nesting(scene, code, breaks):
    """The leader's work has an inner lock or job. `breaks` names the holds that the fault `break` hits."""
    staying(scene, code=code, breaks=breaks)


def lingering(scene):
    """The work of one grant goes on for a while after the signal."""
    staying(scene, code="hangs")


def leaving(scene):
    loop, _ = scene.start_with_rival()
    scene.end(loop)
    scene.await_balance()


def exiting(scene):
    loop, _ = scene.start_with_rival()
    scene.exit(loop, scene.stage.code, at=scene.stage.history.began)  # the cue may have caused it by now
    scene.await_event(loop, "closed")
    scene.await_balance()


def viewing(scene):
    def write(number):
        puts = [{"op": "put", "key": f"{scene.name}/{key}", "value": value} for key, value in whole_copy(number)]
        body = {"then": [*puts, {"op": "delete", "key": f"{scene.name}/{whole_copy(number + 1)[0][0]}"}]}
        assert scene.stage.site.call("POST", "/v1/txn", body)["succeeded"]
        view.writes.append(time.monotonic())
    view = Loop(scene.client.name, scene.name, scene.ttl, kind="view")
    write(0)
    scene.start(scene.client, view)
    scene.await_holders()
    scene.await_state(lambda: view.copies)
    scene.await_fault()
    for number in itertools.count(1):
        healed = scene.stage.healed.wait(scene.ttl / 10)
        write(number)
        if healed:
            return scene.await_state(lambda: "ended" in view or view.caught_up(number) < time.monotonic())


def poisoned(scene):
    workers = scene.start_fleet("throws")
    workers[0].record("sick")
    scene.await_fault()
    scene.stage.sleep_until(min(1, 0.9 * MOVE_SECONDS_MIN / scene.ttl))  # a mark ends with the move
    shards = scene.show()["shards"]
    workers[0].record("shown", ", ".join(f"{each['number']} {each['trouble']}" for each in shards if each["trouble"]))
    scene.stage.healed.wait()
    scene.await_balance(spread=2)


def sick(scene):
    worker, _ = scene.start_worker("sick", "throws"), scene.start_worker("healthy")
    scene.settle(victims=FLEET_SHARDS)
    worker.record("sick")
    scene.await_holders()
    scene.await_fault()
    scene.stage.healed.wait()
    scene.await_balance(spread=FLEET_SHARDS)


def crashing(scene):
    """For longer than the TTL, so that dead sessions inherit the share."""
    worker = scene.start_fleet()[0]
    scene.await_fault()
    while time.monotonic() < scene.stage.history.began + 1.2 * scene.ttl:
        scene.exit(worker, "sigkill")
        worker = scene.start_worker(worker.worker_id)
        time.sleep(max(0, worker["asked"] + 1 - time.monotonic()))
    scene.await_balance()


def stopping_first(scene, starts_first=False):
    workers = scene.start_fleet()
    scene.await_fault()
    for old in workers:
        if starts_first:
            scene.start_worker(old.worker_id)
        scene.exit(old, "sigterm")
        scene.await_event(old, "closed")
        if not starts_first:
            scene.start_worker(old.worker_id)
        scene.await_balance()


def starting_first(scene):
    stopping_first(scene, starts_first=True)


def not_returning(scene):
    """The fault comes so late in the wait that the shards would be late if it started the wait again."""
    workers = scene.start_fleet()
    scene.exit(workers[0], "sigterm")
    time.sleep(0.7 * workers[0].return_within)
    scene.await_fault()
    scene.await_balance()


class LoopScene(Scene):
    def __init__(self, stage, client, name, kind, has_options):
        super().__init__(stage, client, name, kind, delayed=False)
        self.has_options, self.loops, self.drivers = has_options, [], {}

    def start(self, client, loop):
        loop.record("asked")
        self.loops.append(loop)
        self.stage.history.loops.append(loop)
        self.drivers[id(loop)] = client
        client.start_loop(loop)
        return loop

    def start_with_rival(self, code=None, breaks=("outer",)):
        """Returns both loops when the fault has begun."""
        terms = {"kind": self.kind, "shards": SHARDS if self.kind == "join" else 1}
        loop = self.start(self.client, Loop(self.client.name, self.name, self.ttl, **terms,
                                            code=code or self.stage.code, worker_id="app" if self.has_options else ""))
        self.await_balance()
        rival = self.start(self.stage.rival, Loop(self.stage.rival.name, self.name, 3600, **terms))
        self.await_event(rival, "queued")
        if loop.code.startswith("nests"):
            self.await_state(lambda: any("entered" in run for run in loop.runs))
        if "inner" in breaks:
            self.stage.inner_victims.extend((loop, run) for run in loop.runs if "entered" in run)
        self.settle(victims=int("outer" in breaks))
        self.await_holders()
        self.await_fault()
        return loop, rival

    def start_worker(self, worker_id, code="sigterm"):
        """In a process of its own. Returns when it has joined."""
        def sessions():
            return {each["session"] for each in self.show().get("workers", []) if each["id"] == worker_id}
        earlier = sessions()
        client = self.stage.start_client(self.client.name) if self.loops else self.client
        worker = self.start(client, Loop(client.name, self.name, self.ttl, kind="join", shards=FLEET_SHARDS, code=code,
                                         worker_id=worker_id, return_within=self.ttl))
        self.await_state(lambda: "closed" in worker or sessions() - earlier)
        return worker

    def show(self):
        return self.stage.site.call("GET", f"/v1/groups/{self.name}")

    def start_fleet(self, code="sigterm"):
        workers = [self.start_worker(f"pod-{number}", code) for number in range(FLEET_WORKERS)]
        self.settle()
        self.await_holders()
        return workers

    def settle(self, victims=1):
        """Also chooses the shards whose work will misbehave, or be broken."""
        if self.await_balance() and (runs := self.loops[0].running()):
            self.loops[0].record("settled")
            self.stage.victims.extend((self.loops[0], run) for run in runs[:victims])

    def await_state(self, condition):
        while not (met := condition()) and self.stage.has_time():
            time.sleep(0.1)  # the polling interval
        return met

    def await_balance(self, spread=1):
        def balanced():
            counts = [len(loop.running()) for loop in self.loops if "end" not in loop and "killed" not in loop]
            return sum(counts) == self.loops[0].shards and max(counts) - min(counts) <= spread
        return self.await_state(balanced)

    def exit(self, loop, how, at=None):
        number, orderly = EXITS[how]
        loop.record("exit", how, at)
        loop.record("end" if loop.client in orderly else "killed", at=at)
        (process,) = self.drivers[id(loop)].processes
        if how == "return":
            process.stdin.close()
        elif how == "ctrl-c":
            os.killpg(process.pid, number)  # as a terminal does
        elif number:
            process.send_signal(number)


def give_cues(stage):
    """Makes the user's code misbehave until the generator continues."""
    CUES.mkdir()
    for name in "all", *(f"{loop.name}.{run.shard}" for loop, run in stage.victims):
        (CUES / name).touch()
    if stage.code == "blocks-watch":
        stage.site.call("PUT", "/v1/kv/cue", "")
    if stage.code == "blocks-log":
        background(os.write, stage.log[1], bytes(1 << 21))  # more than a pipe holds
    yield
    stage.sleep_until(LINGERING if stage.code == "lingers" else 1.2)  # 1.2: a session that is not renewed has expired
    stage.sleep_until(MOVE_SECONDS_MAX / stage.history.ttl, lambda: all(
        loop.moved_at(run.shard, stage.history.loops) < NEVER for loop, run in stage.victims if "sick" in loop))
    for cue in CUES.iterdir():
        cue.unlink()
    if stage.code == "blocks-log":
        background(open(stage.log[0], "rb").read)
    stage.history.misbehaved_until = time.monotonic()
