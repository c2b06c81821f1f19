"""The record of one row: what happened to each claim, and when the fault acted. Times are time.monotonic()."""

import collections
import math
import threading
import time
from dataclasses import dataclass, field

MOVE_SECONDS_MIN, MOVE_SECONDS_MAX = 10, 60  # from the first failure of a shard to its move, at any TTL
HURRIED_WRITES = 8
LINGERING = 0.45  # in TTLs: for how long after a break or a kill the work of the rows `lingers/*` goes on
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
    breaking   an operator began to break it, or to kill its session
    broken     that call returned
    write      the application made a guarded write after the successor had started
    wrote      that write returned; the detail is its error
    stored     the key of that write exists

    A put, a get or a watch has only `asked` and `ended`, and a watch `served` at its latest change.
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
class Stubborn(Claim):
    """A claim whose work lasts until `end`, also after a loss. Its kind may be "job", and `stopped` is its true end.

    Here `write` and `wrote` are of a write that names no guard. `saved` repeats, for each write that was not awaited.
    """

    code: str = "lingers"  # or "overwrites" or "hurries"
    saves: list = field(default_factory=list)  # the error of each, or ""

    def record(self, event, detail="", at=None):
        if event == "saved":
            self.saves.append(detail)
        super().record(event, detail, at)


@dataclass
class Run(Claim):
    """One call of a loop's work. A leadership is shard 0. Besides `granted` and `stopped`, its events are:

    signalled  the work got the signal to stop
    failed     the work threw
    reported   the handler for errors got that failure
    entered    the work of its inner lock or job began, most recently
    worked     work with an inner lock or job made its latest step, outside that call or inside
    """

    loop: "Loop" = None
    shard: int = 0
    token: int = 0

    @property
    def until(self):
        return min(self["stopped"], self.loop["closed"])


@dataclass
class Call(Claim):
    """One call of a job, named JOB#NUMBER. Besides `asked`, `end` and `ended`, its events are:

    granted    the work began; the detail is the token, the attempt's number and the key
    completed  the work got to its end, where it fails if it should. After a loss it returns early, without an error
    killed     its process was killed
    """

    run_id: str = ""
    window: float = 0
    fails: bool = False
    starts: int = 0  # of its work

    @property
    def job(self):
        return self.name.partition("#")[0]

    def record(self, event, detail="", at=None):
        self.starts += event == "granted"
        super().record(event, detail, at)


@dataclass
class Load(Claim):
    """Many reads, or requests for locks. Besides `asked`, its events are `served` and `failed`, which repeat."""

    served: list = field(default_factory=list)  # the times
    failed: list = field(default_factory=list)

    def record(self, event, detail="", at=None):
        super().record(event, detail, at)
        if event != "asked":
            getattr(self, event).append(self[event])


Copy = collections.namedtuple("Copy", "at revision current number items")


def whole_copy(number):
    """The keys and values of a view after the write with this number."""
    return [("odd" if number % 2 else "even", str(number)), ("value", str(number))]


@dataclass
class Loop(Claim):
    """One call of lead, join or view. Besides `asked`, `queued`, `end`, `ended` and `closed`, its events are:

    settled    the shards of its name were shared evenly; only the first loop of a name has this
    breaking   an operator began to break a grant; the detail is its shard and token, or `all` for a kill
    broken     the break succeeded
    exit       its process was made to exit
    killed     in a way that leaves its session to expire
    shown      the group was shown; the detail lists the shards in trouble
    sick       its failures last until their shards have moved
    unnested   an operator broke the lock or job inside its work
    """

    shards: int = 1
    code: str = "plain"  # how the user's code behaves
    worker_id: str = ""  # with this, it has a handler for errors too
    return_within: float = 0
    runs: list = field(default_factory=list)
    copies: list = field(default_factory=list)  # that a view has reported
    writes: list = field(default_factory=list)  # the time of each write to the view's prefix, by its number

    def record(self, event, detail="", at=None):
        if event == "saw":
            revision, current, *items = detail.split()
            items = [tuple(item.rpartition("/")[2].split("=")) for item in items]
            self.copies.append(Copy(at, int(revision), current == "1", int(dict(items).get("value", -1)), items))
        elif event in ("granted", "signalled", "failed", "reported", "stopped", "entered", "worked"):
            shard, token = map(int, detail.split())
            if "closed" in self:  # the rival's last poll has returned late
                return
            if event == "granted":
                self.runs.append(Run(self.client, self.name, self.ttl, loop=self, shard=shard, token=token))
            next(run for run in reversed(self.runs) if run.shard == shard and token in (run.token, 0)
                 ).record(event, at=at)
        else:
            super().record(event, detail, at)

    def running(self):
        return [run for run in self.runs if run.until == run["signalled"] == run["failed"] == NEVER]

    def moved_at(self, shard, loops):
        """When another loop first ran the shard, after this one fell sick."""
        return min((run["granted"] for loop in loops if loop.name == self.name and loop is not self
                    for run in loop.runs if run.shard == shard and run["granted"] > self["sick"]), default=NEVER)

    def caught_up(self, number):
        return min((copy.at for copy in self.copies if copy.current and copy.number >= number), default=NEVER)

    def describe(self, origin, shards=()):
        def times(claim):
            return Claim.describe(claim, origin).partition(": ")[2]
        runs = [run for run in self.runs if run.shard in shards][-8:]
        return "\n        ".join([
            f"{self.client} {self.kind}, id {self.worker_id or 'none'}: {times(self)}",
            *(f"shard {run.shard}, token {run.token}: {times(run)}" for run in runs),
            *(str(copy._replace(at=round(copy.at - origin, 2))) for copy in self.copies)])


@dataclass
class History:
    ttl: float
    began: float = NEVER  # the fault
    # Each of these lasted from `began` until this time. 0: it did not occur.
    outage_until: float = 0  # the cluster had no quorum
    unreachable_until: float = 0  # no client could use the cluster
    unstartable_until: float = 0  # a new process could not: it has no last good addresses and files
    paused_until: float = 0  # the clients were stopped
    misbehaved_until: float = 0  # the user's code did
    lagging_until: float = 0  # the clients' member lagged; if they had no other, they could not use the cluster
    paged_until: float = 0  # a gateway responded in place of the members
    refused_by: float = 0  # all calls and loops must have ended with wrongCluster by then; 0: none may
    claims: list = field(default_factory=list)  # in the order in which they were asked
    loops: list = field(default_factory=list)  # the same
    calls: list = field(default_factory=list)  # the same; each job has one run
    key_calls: list = field(default_factory=list)  # the same; puts, gets and watches
