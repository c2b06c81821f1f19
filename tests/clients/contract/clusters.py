"""The scenes in which clients meet another cluster, and the verdict on the rows in which they must refuse it."""

import time

from harness import wait_until

from .history import RIVAL, Loop
from .loop_scenes import SHARDS
from .pages import start_watch


def contending(scene):
    """A new process asks for a lock that the rival holds until the fault is over. Only another cluster grants it."""
    holder = scene.ask_as_rival()
    scene.await_holders()
    scene.await_fault()
    scene.client = scene.stage.start_client(scene.client.name)
    claim = scene.ask(scene.client, ttl=scene.ttl)
    scene.stage.healed.wait()
    scene.end(holder)
    scene.end_when_granted(claim)


def queueing(scene):
    scene.ask_as_rival()
    await_refusal(scene, scene.queue())


def following(scene):
    await_refusal(scene, start_watch(scene))


def looping(scene):
    loop = scene.start(scene.client, Loop(scene.client.name, scene.name, scene.ttl, scene.kind, shards=SHARDS,
                                          worker_id="app" if scene.has_options else ""))
    scene.await_state(lambda: loop.runs or loop.copies)
    await_refusal(scene, loop)


def standing_by(scene):
    scene.ask_as_rival()
    loop = scene.start(scene.client, Loop(scene.client.name, scene.name, scene.ttl, scene.kind))
    scene.await_state(lambda: scene.stage.site.call("GET", f"/v1/elections/{scene.name}").get("waiters"))
    await_refusal(scene, loop)


def awaiting_run(scene):
    site = scene.stage.site
    session = site.call("POST", "/v1/sessions?ttl=1h")["id"]
    assert site.call("POST", f"/v1/jobs/{scene.name}?session={session}&id=v42")["token"]
    call = scene.call()
    while scene.stage.has_time() and not site.call("GET", scene.path).get("waiters"):
        time.sleep(0.2)  # the polling interval
    await_refusal(scene, call)


def await_refusal(scene, claim):
    """Waits for a TTL beyond the limit, so that the verdict shows a near miss as such."""
    scene.await_holders()
    scene.await_fault()
    wait_until(lambda: "ended" in claim, scene.stage.history.refused_by + scene.ttl - time.monotonic())


def judge_refusals(history):
    """Returns (name, text) for each violation."""
    return [(claim.name.partition("#")[0], text)
            for claim in history.claims + history.loops + history.calls + history.key_calls if claim.client != RIVAL
            for text in judge_refusal(history, claim)]


def judge_refusal(history, claim):
    if any("granted" in grant and grant["granted"] > history.began for grant in getattr(claim, "runs", [claim])):
        yield "unsafe: it worked for a cluster that it had to refuse"
    if "ended" not in claim:
        yield "not live: it kept waiting"
    elif claim["ended"] < history.began or not claim.details["ended"].startswith("wrongCluster"):
        yield "not live: it did not end with wrongCluster"
    elif claim["ended"] > history.refused_by:
        yield f"not live: it ended {claim['ended'] - history.refused_by:.1f} s too late"
