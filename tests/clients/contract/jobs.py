"""The scenes of jobs, and the verdict on the calls of one run, by the rules of client/docs/contract.md."""

import itertools
import time

from .history import Call
from .scenes import Scene

NO_RUN = {"key": None, "outcome": None, "attempts": 0}


def completing(scene, fails=False, after_the_fault=False):
    """The first of three callers ends its work. Their window is over before the fault is."""
    scene.await_holders()
    scene.await_event(first := scene.call(fails), "granted", "ended")
    calls = [first, scene.call(), scene.call()]
    while scene.stage.has_time() and len(scene.stage.site.call("GET", scene.path).get("waiters", [])) < 2:
        time.sleep(0.2)  # the polling interval
    scene.await_fault()
    if after_the_fault:
        scene.stage.healed.wait()
    while scene.stage.has_time() and not drive({scene.client.name: scene.client}, calls):
        time.sleep(0.05)


def failing(scene):
    completing(scene, fails=True)


def working(scene):
    completing(scene, after_the_fault=True)


def calling(scene):
    """The first call comes during the fault. The application repeats a call that fails before it is queued."""
    scene.await_holders()
    scene.await_fault()
    while scene.await_event(call := scene.call(), "granted", "ended") and "granted" not in call:
        if not call.details["ended"] or scene.stage.healed.is_set() and call["asked"] > scene.stage.history.paged_until:
            return
        scene.stage.history.calls.remove(call)
        time.sleep(scene.ttl / 10)
    scene.stage.healed.wait()
    while scene.stage.has_time() and not drive({scene.client.name: scene.client}, [call]):
        time.sleep(0.05)


def drive(clients, calls):
    """Lets all work that has begun get to its end. Returns whether all calls are over."""
    live = [call for call in calls if "ended" not in call and "killed" not in call]
    for call in live:
        if "granted" in call and "end" not in call:
            call.record("end")
            clients[call.client].end(call)
    return not live


class JobScene(Scene):
    def __init__(self, stage, client, name, kind):
        super().__init__(stage, client, name, kind, False)
        self.path, self.numbers = f"/v1/locks/{name}", itertools.count()

    def call(self, fails=False):
        terms = {"run_id": "v42"} if self.kind == "id" else {"window": self.ttl}
        call = Call(self.client.name, f"{self.name}#{next(self.numbers)}", self.ttl, "job", fails=fails, **terms)
        call.record("asked")
        self.stage.history.calls.append(call)
        self.client.call_job(call)
        return call


def judge_jobs(history, site):
    """Only clients that are cut off from a working cluster may have to repeat complete work."""
    return [(job, text) for job in sorted({call.job for call in history.calls})
            for text in judge_run([call for call in history.calls if call.job == job],
                                  (site.call("GET", f"/v1/jobs/{job}").get("runs") or [NO_RUN])[0],
                                  may_repeat=history.unreachable_until > history.outage_until)]


def judge_run(calls, run, may_repeat):
    """Yields the violations. `run` is the cluster's record, after all calls are over."""
    workers = sorted((call for call in calls if "granted" in call), key=lambda call: call["granted"])
    grants = [(int(token), int(number), key) for token, number, key in
              (call.details["granted"].split() for call in workers)]
    complete = [call for call in workers if "completed" in call and not call.fails]
    last = next((call for call, grant in zip(workers, grants) if grant[1] == run["attempts"]), None)
    done = run["outcome"] == "done"
    if any(key != run["key"] for _, _, key in grants):
        yield "unsafe: the calls had different runs"
    if any(a[0] >= b[0] or a[1] >= b[1] for a, b in itertools.pairwise(grants)):
        yield "unsafe: the token or the attempt's number did not grow"
    if done and not any(call is last for call in complete):
        yield "unsafe: the run is done without complete work"
    if len(complete) > 1 and not may_repeat:
        yield "unsafe: complete work was repeated"
    for call in calls:
        if call.starts > 1:
            yield "unsafe: a call attempted twice"
        if call.details.get("ended") == "":
            if not done or last is None or call["ended"] < last["completed"]:
                yield "unsafe: a call succeeded before the run was done"
            elif "granted" in call and call is not last:
                yield "unsafe: an attempt started after the run was done"
        elif "killed" not in call and ("ended" not in call or "granted" not in call or (done and call is last)):
            yield f"not live: {call.client} gave up, or did not return"
