"""What coordctl and the HTTP API print as JSON for the calls in steps.txt, and the comparison with a release's."""

import json
import re
import shlex
import subprocess
from contextlib import closing, contextmanager
from pathlib import Path
from string import Template

from harness import ENVIRONMENT, Cluster

# The values of these fields differ between runs, or are sentences that any version may reword.
VARYING = set("""id lease session time since granted remaining_ms author host pid message cursor endpoint peer
                 term match_index behind wanted_ms trouble_ms started ended last_done history_since""".split())
# What stands for such a value: the first form that its JSON has.
FORMS = {
    "<boolean>": r"true|false",
    "<number>": r"-?\d.*",
    "<time>": r'"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z"',
    "<hex id>": r'"[0-9a-f]{16}"',
    "<digits>": r'"\d+"',
    "<text>": r'".*"',
    "<any>": r".*",
}
# In a row of `top`, these are null unless one client stands out.
OPTIONAL = {"member", "connection", "address", "name", "pid", "protocol"}


def masked(value, varying, everything=False):
    """With forms instead of the values of the `varying` fields."""
    if isinstance(value, dict):
        optional = OPTIONAL if "rates" in value and "id" not in value else ()
        if "attempts" in value and "started" in varying:  # the key of a job's run depends on the time
            varying = varying | {"key"}
        return {name: "<any>" if name in optional else masked(item, varying, everything or name in varying)
                for name, item in value.items()}
    if isinstance(value, list):
        items = [masked(item, varying, everything) for item in value]
        return {"<includes>": [x for i, x in enumerate(items) if x not in items[:i]]} if everything else items
    if everything and value is not None:
        return next(form for form, pattern in FORMS.items() if re.fullmatch(pattern, json.dumps(value)))
    return value


def differences(pinned, actual, where=""):
    """A line for each changed or missing value. Added fields are allowed."""
    if isinstance(pinned, dict) and "<includes>" in pinned and isinstance(actual, list):
        return [line for item in pinned["<includes>"] for line in min(
            (differences(item, other, f"{where}[]") for other in actual), key=len, default=[f"{where} is empty"])]
    if isinstance(pinned, dict) and isinstance(actual, dict):
        return [line for name, item in pinned.items() for line in (
            differences(item, actual[name], f"{where}.{name}") if name in actual else [f"{where}.{name} is missing"])]
    if isinstance(pinned, list) and isinstance(actual, list) and len(pinned) == len(actual):
        return [line for i, item in enumerate(pinned) for line in differences(item, actual[i], f"{where}[{i}]")]
    was, now = json.dumps(pinned), json.dumps(actual)
    same = re.fullmatch(FORMS[pinned], now) if isinstance(pinned, str) and pinned in FORMS else was == now
    return [] if same else [f"{where} was {was[:300]}, and is {now[:300]}"]


def record(binaries):
    """The steps, each with its answer."""
    pinned = []
    with caller(binaries, binaries) as call:
        for line in Path(__file__).with_name("steps.txt").read_text().splitlines():
            if line and not line.startswith("#"):
                answer = call(line.removeprefix("~ "))
                pinned.append(answer | {"json": masked(answer["json"], VARYING, everything=line.startswith("~ "))})
    return pinned


def compare(pinned, server, client):
    """Repeats the steps with coordd and coordctl from these folders."""
    with caller(server, client) as call:
        return [line for each in pinned for line in differences(each, call(each["step"]), f"{each['step']}: ")]


@contextmanager
def caller(server, client):
    cluster = Cluster(1)
    member = cluster.members[0]
    member.binaries, cluster.binaries = server, client
    variables = {"DIRECTORY": cluster.directory}

    def call(step):
        name, field, rest = re.fullmatch(r"(?:([A-Z]+)=(\w+) )?(.*)", step).groups()
        words = [Template(word).substitute(variables) for word in shlex.split(rest)]
        if words[0].isupper():
            response = member.request(*words, headers={"Accept": "application/json"})
            code, objects = response.status, [response.json()]
            if name and words[1].startswith("/v1/sessions") and int(objects[0]["id"]) < 10**16:
                # The id is random, and coordctl prints a small one as a number instead of a string.
                member.request("DELETE", f"/v1/sessions/{objects[0]['id']}")
                return call(step)
        elif words[-1] == "&":
            command = [client / "coordctl", "--endpoints", member.address, "-o", "json", *words[:-1]]
            with subprocess.Popen(command, stdout=subprocess.PIPE, env=ENVIRONMENT) as process:
                line = process.stdout.readline()
                process.terminate()
                code, objects = process.wait(), [json.loads(line)]
        else:
            words, stdin = (words[:-2], words[-1].replace(r"\n", "\n")) if "<" in words else (words, "")
            done = cluster.coordctl("--timeout", "60s", "-o", "json", *words, stdin=stdin, check=False)
            errors = [line for line in done.stderr.splitlines() if line.startswith("{")]
            code, objects = done.returncode, [json.loads(line) for line in done.stdout.splitlines() + errors]
        if name:
            variables[name] = objects[0][field]
        return {"step": step, "code": code, "json": objects}

    with cluster, closing(member.connect()) as watch:
        cluster.await_discoverable()
        # For the listings of watches and connections.
        watch.request("GET", "/v1/kv/watched", headers={"Accept": "text/event-stream"})
        yield call
