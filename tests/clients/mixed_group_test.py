"""One group has a worker in each of the six libraries, and passes jepsen's judge of shards under faults."""

import contextlib
import math
import random
import signal
import sys
import tempfile
import time
import unittest
from functools import partial
from pathlib import Path

from harness import BIN, ROOT, SEED, eventually, skip

sys.path.append(str(ROOT / "jepsen"))

from contract import clients, faults  # noqa: E402
from contract.balancers import PORT  # noqa: E402
from contract.history import Loop  # noqa: E402
from contract.judge import NOTICE  # noqa: E402
from contract.network import dropping, relay  # noqa: E402
from contract.site import NUMBERS  # noqa: E402
from contract.stage import Stage, enter_sandbox  # noqa: E402
from judges import groups  # noqa: E402
from judges.history import History, Operation  # noqa: E402

LIBRARIES = ["libcoord", "go", "python", "python-asyncio", "node", "java"]
SHARDS, TTL = 20, 10  # the shares cannot be equal
KEYS = [*(f"customer-{number}" for number in range(30)), "Zoë", "Zoe\u0308", "ß", "客户-17", "🔑", "a/@b%20"]


class Fleet:
    """Each library reaches the members through relays of its own, so that it can be cut off alone."""

    def __init__(self, build):
        self.commands = {name: clients.prepare(name, ROOT, BIN, build) for name in LIBRARIES}
        self.stage = Stage("direct/silence", {}, TTL, stay=True)
        self.hosts = {name: [f"127.0.{10 + index}.{to}" for to in NUMBERS] for index, name in enumerate(LIBRARIES)}
        for hosts in self.hosts.values():
            for to, host in zip(NUMBERS, hosts):
                relay((host, PORT), (f"127.0.1.{to}", PORT))
        self.workers = {}  # the latest driver and loop of each library
        self.loops = {}  # of all processes, by their names
        self.stops = []  # as the judge's client_stops
        for name in LIBRARIES:
            self.start(name)

    def start(self, name):
        endpoints = {"COORDCTL_ENDPOINTS": ",".join(f"{host}:{PORT}" for host in self.hosts[name])}
        process = f"{name}-{len(self.loops)}"
        driver = clients.Library(process, self.commands[name], self.stage.site.environment(name) | endpoints, TTL)
        loop = self.loops[process] = Loop(process, "g", TTL, kind="join", shards=SHARDS, code="saves", worker_id=name)
        self.workers[name] = driver, loop
        loop.record("asked")
        driver.start_loop(loop)
        driver.route(loop, KEYS[0])  # its view of the group meets the faults too

    def settle(self):
        def is_balanced():
            counts = [len(loop.running()) for _, loop in self.workers.values()]
            return sum(counts) == SHARDS and max(counts) - min(counts) <= 1
        eventually("the shards are shared evenly", is_balanced, 6 * TTL)

    def suffer(self, fault):
        self.stage.site.lead(self.stage.site.members[0])
        self.stage.history.began = time.monotonic()
        with contextlib.contextmanager(fault)(self.stage):
            pass

    def await_others(self, names):
        eventually(f"the others take over from {names}", lambda: SHARDS == sum(
            len(loop.running()) for name, (_, loop) in self.workers.items() if name not in names), 6 * TTL)

    def cut_off(self, names):
        with dropping([host for name in names for host in self.hosts[name]]):
            self.await_others(names)

    def pause(self, names):
        began, drivers = time.monotonic(), [self.workers[name][0] for name in names]
        for driver in drivers:
            driver.processes[0].send_signal(signal.SIGSTOP)
        self.await_others(names)
        for driver in drivers:
            driver.processes[0].send_signal(signal.SIGCONT)
        # The contract's time to notice a pause, in place of the judge's.
        self.stops += [(driver.name, began, time.monotonic() + NOTICE * TTL - groups.WAKING) for driver in drivers]

    def restart(self, names, kill):
        for driver, loop in map(self.workers.get, names):
            loop.record("end")
            if kill:
                self.stops.append((driver.name, time.monotonic(), math.inf))
            else:
                driver.end(loop)
                eventually(f"{driver.name} leaves", lambda: "ended" in loop, 3 * TTL)
            driver.close()
        for name in names:
            self.start(name)

    def routes(self):
        """For each library, the `SHARD TOKEN VALUE` of each key."""
        return {name: [driver.route(loop, key) for key in KEYS] for name, (driver, loop) in self.workers.items()}

    def saves(self):
        """Yields the guarded writes that have applied. A paused worker makes its write after the next grant."""
        runs = {(f"g/{run.shard}", str(run.token)): run for loop in self.loops.values() for run in loop.runs}
        page = {"revision": 0}
        while (page := self.stage.site.call("GET", f"/v1/kv/g/?prefix&after={page['revision']}&wait=2s"))["events"]:
            for event in page["events"]:
                run, revision = runs[event["key"], event["value"]], event["mod_revision"]
                yield Operation(f"{run.client}.save", "write", {"put": [event["key"]], "guard": run.token},
                                run["stopped"], outcome="ok", answer={"revision": revision})

    def history(self, routes, at):
        operations = list(self.saves())
        for process, loop in self.loops.items():
            worker = {"value": loop.worker_id, "worker_id": loop.worker_id}
            gave_up = {"error": True, "message": loop.details["ended"]} if loop["ended"] < loop["end"] else {}
            operations.append(Operation(f"{process}.join", "join", worker, loop["asked"], answer=gave_up))
            operations += [Operation(f"{process}.{number}", "work", {"name": f"g/{run.shard}", "token": run.token,
                                                                     **worker}, run["granted"], run["stopped"])
                           for number, run in enumerate(loop.runs)]
            if "end" not in loop:
                owners = {key: route.split()[-1] for key, route in zip(KEYS, routes[loop.worker_id])}
                operations.append(Operation(f"{process}.settled", "settled",
                                            {"shards": SHARDS, "routes": owners, **worker}, at))
        history = History(operations)
        history.client_stops = self.stops
        return history


class MixedGroup(unittest.TestCase):
    def test_six_libraries_share_the_shards_and_name_the_same_owners(self):
        fleet = Fleet(Path(self.enterContext(tempfile.TemporaryDirectory(prefix="coord-test-"))))
        steps = [partial(fleet.suffer, fault) for fault in (faults.leader_killed, faults.leader_cut_off,
                                                            faults.long_outage)]
        halves = LIBRARIES[::2], LIBRARIES[1::2]
        for half in halves:
            steps += [partial(fleet.pause, half), *(partial(fleet.restart, half, kill) for kill in (True, False))]
        random.Random(SEED).shuffle(steps)
        # The cuts come last, so that every view must catch up with changes that it has missed.
        for step in *steps, *(partial(fleet.cut_off, half) for half in halves):
            fleet.settle()
            step()
        fleet.settle()
        time.sleep(TTL)  # a view may lag for so long after a fault
        routes = fleet.routes()
        history = fleet.history(routes, time.monotonic())
        findings = groups.judge(history) + groups.judge_balance(history) + groups.require_heir(history)
        self.assertEqual([finding.text for finding in findings], [])
        self.assertEqual(routes, dict.fromkeys(LIBRARIES, routes["libcoord"]))
        writes = list(history.named("write"))
        self.assertEqual({fleet.loops[write.client].worker_id for write in writes}, set(LIBRARIES))
        print(f"{len(list(history.named('work')))} runs of the work, and {len(writes)} saves")


if __name__ == "__main__":
    if missing := next(filter(None, map(clients.missing_for, LIBRARIES)), None):
        skip(f"needs {missing}")
    enter_sandbox()
    unittest.main()
