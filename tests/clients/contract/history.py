"""The record of one row: what happened to each claim, and when the fault acted. Times are time.monotonic()."""

import math
import threading
import time
from dataclasses import dataclass, field

NEVER = math.inf
RIVAL = "rival"  # the client name of the test's own claims
TIMEOUT = 0.5  # of the clients, in TTLs, as with the defaults


@dataclass
class Claim:
    """One request for a lock or leadership. Its events:

    asked      the application made the call
    queued     the cluster listed it as a waiter
    granted    the work began; the detail is the token
    end        the application began to release it, or to cancel the wait
    lost       the client signalled a loss
    stopped    the work has ended; the time is the last at which the lock counted as held
    ended      the last call returned; the detail is its error
    closed     its client has ended, and so retries nothing
    breaking   an operator began to break it
    broken     the break returned
    write      the application made a guarded write after the successor had started
    wrote      that write returned; the detail is its error
    stored     the key of that write exists
    """

    client: str
    name: str
    ttl: float
    kind: str = "lock"  # or "elect"
    delay: float = 0
    wait: float = 0  # 0: no limit
    times: dict = field(default_factory=dict)
    details: dict = field(default_factory=dict)
    changed: threading.Condition = field(default_factory=threading.Condition)

    def __contains__(self, event):
        return event in self.times

    def __getitem__(self, event):
        return self.times.get(event, NEVER)

    def record(self, event, detail="", at=None):
        with self.changed:
            self.details[event] = detail
            self.times[event] = time.monotonic() if at is None else at
            self.changed.notify_all()

    def describe(self, origin):
        events = (f"{event} {at - origin:.2f}" + (f" ({self.details[event]})" if self.details.get(event) else "")
                  for event, at in sorted(self.times.items(), key=lambda item: item[1]))
        return f"{self.client} {self.kind}, delay {self.delay:g}: {', '.join(events)}"


@dataclass
class History:
    ttl: float
    began: float = NEVER  # the fault
    # Each of these lasted from `began` until this time. 0: it did not occur.
    outage_until: float = 0  # the cluster had no quorum
    unreachable_until: float = 0  # no client could use the cluster
    unstartable_until: float = 0  # a new process could not: it has no last good addresses and files
    paused_until: float = 0  # the clients were stopped
    claims: list = field(default_factory=list)  # in the order in which they were asked
