"""What a client is doing when the fault begins. Each scene has a thread and a lock of its own, and asserts nothing."""

import time

from .clients import path_of
from .history import HURRIED_WRITES, LINGERING, Claim, Stubborn
from .network import background

DELAY = 0.7  # in TTLs; longer than judge.HANDOVER, so that a needless delay shows


def acquiring(scene):
    scene.await_holders()
    scene.await_fault()
    scene.end(scene.acquire())


def waiting(scene):
    """The lock is released after the fault."""
    holder = scene.ask_as_rival()
    scene.await_holders()
    waiter = scene.queue()
    scene.await_fault()
    scene.stage.healed.wait()
    scene.end(holder)
    scene.end_when_granted(waiter)


def succeeding(scene):
    """The holder is gone, and its session expires during the fault, however long the waiters take to queue."""
    scene.await_holders()
    holder = scene.ask_as_rival(ttl=scene.ttl / 2, delay=scene.delay / 2)
    background(scene.stage.rival.renew_until, holder, scene.stage.faulty)
    for event in "stopped", "ended", "closed":
        holder.record(event)
    waiter = scene.queue()
    scene.await_fault()
    scene.end_when_granted(waiter)


def cancelling(scene, wait=0):
    """The lock is released as soon as the wait has ended, so it may be granted to the abandoned claim."""
    holder = scene.ask_as_rival()
    scene.await_holders()
    waiter = scene.queue(wait)
    successor = scene.ask_as_rival()
    scene.await_fault()
    scene.await_event(waiter, "ended") if wait else scene.end(waiter)
    scene.end(holder)
    scene.await_event(successor, "granted")


def timing_out(scene):
    cancelling(scene, wait=0.3 * scene.ttl)


def releasing(scene, after_the_fault=False):
    holder = scene.acquire()
    successor = scene.ask_as_rival()
    scene.await_holders()
    scene.await_fault()
    if after_the_fault:
        scene.stage.healed.wait()
        scene.stage.sleep_until(1)
    scene.end(holder)
    if scene.await_event(successor, "granted") and "lost" in holder and "ended" in holder:
        scene.write_too_late(holder)


def holding(scene):
    releasing(scene, after_the_fault=True)


def starting(scene):
    """The client opens its first session during the fault, and then works for longer than the TTL."""
    scene.await_holders()
    scene.await_fault()
    holder = scene.acquire()
    scene.stage.healed.wait()
    scene.stage.sleep_until(2.5)
    scene.end(holder)


def lingering(scene):
    """The work goes on for a while after the signal."""
    holder, successor = scene.hold_stubbornly()
    scene.stage.sleep_until(LINGERING)
    scene.end(holder)
    scene.await_event(successor, "granted")


def overwriting(scene, after_the_signal=False):
    """The work writes without naming a guard, probably before its client knows of the loss."""
    holder, successor = scene.hold_stubbornly()
    if after_the_signal:
        scene.await_event(holder, "lost")
    holder.record("write")
    scene.end(holder)
    scene.await_event(successor, "granted")
    scene.look_for_write(holder)


def overwriting_knowingly(scene):
    overwriting(scene, after_the_signal=True)


def hurrying(scene):
    """The work returns while its writes are in flight."""
    holder, successor = scene.hold_stubbornly()
    scene.end(holder)
    scene.await_event(successor, "granted")
    while len(holder.saves) < HURRIED_WRITES and scene.stage.has_time():
        time.sleep(0.1)  # the polling interval


class Scene:
    def __init__(self, stage, client, name, kind, delayed):
        self.stage, self.client, self.name, self.kind = stage, client, name, kind
        self.ttl = stage.history.ttl
        self.delay = DELAY * self.ttl if delayed else 0

    def await_holders(self):
        """Waiters queue last, so that the fault falls into their first poll."""
        self.stage.barrier.wait()

    def await_fault(self):
        self.stage.barrier.wait()
        self.stage.faulty.wait()

    def await_event(self, claim, *events):
        with claim.changed:
            while not (found := any(event in claim for event in events)) and self.stage.has_time():
                claim.changed.wait(1)
        return found

    def ask(self, client, claim_type=Claim, **terms):
        claim = claim_type(client.name, self.name, kind=self.kind, **terms)
        claim.record("asked")
        self.stage.history.claims.append(claim)
        client.ask(claim)
        return claim

    def ask_as_rival(self, ttl=3600, delay=0):
        return self.ask(self.stage.rival, ttl=ttl, delay=delay)

    def acquire(self):
        """Repeats a call that fails, as an application does."""
        while True:
            claim = self.ask(self.client, ttl=self.ttl, delay=self.delay)
            self.await_event(claim, "granted", "ended")
            if "granted" in claim or not self.stage.has_time():
                return claim
            time.sleep(max(0, claim["asked"] + self.ttl / 10 - time.monotonic()))

    def hold_stubbornly(self):
        """Returns the holder and the rival's claim when the fault has begun."""
        holder = self.ask(self.client, Stubborn, ttl=self.ttl, delay=self.delay, code=self.stage.code)
        assert self.await_event(holder, "granted", "ended") and "granted" in holder, holder.describe(0)
        successor = self.ask_as_rival()
        self.await_holders()
        self.await_fault()
        return holder, successor

    def queue(self, wait=0):
        claim = self.ask(self.client, ttl=self.ttl, delay=self.delay, wait=wait)
        while not any(event in claim for event in ("queued", "granted", "ended")) and self.stage.has_time():
            time.sleep(0.2)  # the polling interval
            if self.stage.site.call("GET", path_of(claim)).get("waiters"):
                claim.record("queued")
        if "ended" in claim and "queued" not in claim and not wait and self.stage.has_time():
            return self.queue()
        return claim

    def end(self, claim):
        if "ended" not in claim and self.stage.has_time():
            claim.record("end")
            (self.client if claim.client == self.client.name else self.stage.rival).end(claim)
            self.await_event(claim, "ended")

    def end_when_granted(self, claim):
        self.await_event(claim, "granted", "ended")
        self.end(claim)

    def write_too_late(self, claim):
        self.stage.healed.wait()
        claim.record("write")
        self.client.write(claim)
        self.await_event(claim, "wrote")
        self.look_for_write(claim)

    def look_for_write(self, claim):
        if self.stage.site.plain[2].request("GET", f"/v1/kv/{self.name}", None, self.stage.site.headers).status == 200:
            claim.record("stored")
