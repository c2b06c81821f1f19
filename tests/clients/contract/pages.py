"""The scenes in which a client calls for a key through a gateway, and the verdict on what the gateway's page caused."""

import time

from .history import RIVAL, Claim
from .judge import HARMLESS

PATH_FAILURES = "unreachable", "connectionLost", "deadlineExceeded", "noQuorum"


def calling(scene):
    """A put or a get of a key that exists."""
    scene.stage.site.call("PUT", f"/v1/kv/{scene.name}", "value")
    scene.await_holders()
    scene.await_fault()
    scene.await_event(call_key(scene), "ended")


def watching(scene):
    """The key changes before the fault, and after it."""
    watch = start_watch(scene)
    scene.await_holders()
    scene.await_fault()
    scene.stage.healed.wait()
    changed_at = time.monotonic()
    scene.stage.site.call("PUT", f"/v1/kv/{scene.name}", "value")
    while watch["served"] < changed_at and "ended" not in watch and scene.stage.has_time():
        time.sleep(0.1)  # the polling interval


def start_watch(scene):
    """Returns when it has delivered a change."""
    revision = scene.stage.site.call("PUT", f"/v1/kv/{scene.name}", "value")["revision"]
    scene.await_event(watch := call_key(scene, after=revision - 1), "served", "ended")
    return watch


def call_key(scene, after=0):
    call = Claim(scene.client.name, scene.name, scene.ttl, scene.kind)
    call.record("asked")
    scene.stage.history.key_calls.append(call)
    scene.client.call_key(call, after)
    return call


def judge_pages(history):
    """Returns (name, text) for each violation. The other judges notice a page that counted as a renewal or a report."""
    return [*((claim.name.partition("#")[0], "unsafe: the page counted as a grant")
              for claim in history.claims + history.calls
              if claim.client != RIVAL and history.began < claim["asked"] and claim["granted"] < history.paged_until),
            *((call.name, text) for call in history.key_calls for text in judge_key_call(history, call))]


def judge_key_call(history, call):
    error = call.details.get("ended")
    if call.kind == "watch":
        if error is not None or not history.paged_until < call.times.get("served", 0):
            yield "not live: the watch did not outlast the page"
    elif error is None:
        yield f"not live: the {call.kind} did not return"
    elif not error:
        if call["ended"] < history.paged_until:
            yield f"unsafe: the page counted as the result of a {call.kind}"
    elif history.paged_until - history.began <= HARMLESS * history.ttl or error.split()[0] not in PATH_FAILURES:
        yield f"not live: the {call.kind} was not retried as after a lost connection"
