"""usage: examples.py PROGRAM...

Checks that the programs of client/examples, built from a release's sources, do what their first comments say."""

import json
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

from harness import ENVIRONMENT, STEADY, Cluster, eventually

LONG = "--ttl-ms", "60000"  # longer than any wait here, so only a hand-over moves a grant


def start(*words):
    process = subprocess.Popen([program, "--endpoints", cluster.endpoints, *words], env=ENVIRONMENT)
    stack.enter_context(process)
    stack.callback(process.kill)
    return process


def stop(process):
    process.terminate()
    assert process.wait(30) == 0


def get(target):
    return cluster.members[0].request("GET", f"/v1/{target}", headers={"Accept": "application/json"}).json()


def values(prefix):
    lines = cluster.coordctl("-o", "json", "get", prefix, "--prefix", check=False).stdout.splitlines()
    return {item["key"]: item["value"] for item in map(json.loads, lines)}


def bulk_load():
    expected, file = {f"bulk/{i}": f"value {i}" for i in range(2500)}, cluster.directory / "lines"
    file.write_text("".join(f"{key} {value}\n" for key, value in expected.items()))
    assert start(file).wait(60) == 0
    assert values("bulk/") == expected


def locked_worker():
    workers = [start(name, "--rounds", "10", "--think-ms", "5", *LONG) for name in ("ann", "bob", "cy")]
    assert [worker.wait(60) for worker in workers] == [0, 0, 0]
    assert values("demo/counter") == {"demo/counter": "30"}


def elected_service():
    def leads(name):
        eventually(f"{name} leads", lambda: f"{name} heartbeat" in str(get("elections/demo/service").get("value")))
    ann = start("ann", *LONG)
    leads("ann")
    bob = start("bob", *LONG)
    eventually("bob campaigns", lambda: get("elections/demo/service")["waiters"])
    cluster.coordctl("elect", "--break", "demo/service")
    leads("bob")
    stop(bob)
    leads("ann")
    stop(ann)


def sharded_worker():
    def shares():
        owners = [shard["session"] for shard in get("groups/demo/indexers").get("shards", [])]
        return [owners.count(owner) for owner in set(owners) if owner]

    def work_in(*expected):
        eventually(f"the shares are {expected}", lambda: shares() == list(expected))
        before = values("offsets/")
        eventually("all offsets advance",
                   lambda: sum(int(now) > int(before.get(key, 0)) for key, now in values("offsets/").items()) == 6)
    ann = start("ann", *LONG)
    work_in(6)
    bob = start("bob", *LONG)
    work_in(3, 3)
    cluster.members[0].kill()
    cluster.start()
    work_in(3, 3)
    stop(ann)
    work_in(6)
    stop(bob)


CHECKS = {check.__name__: check for check in (bulk_load, locked_worker, elected_service, sharded_worker)}
with Cluster(1, STEADY) as cluster, ExitStack() as stack:
    for program in map(Path, sys.argv[1:]):
        CHECKS[program.name]()
