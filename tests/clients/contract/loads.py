"""The rows in which one client is busy, and their verdicts. Each needs the whole machine, so the clients take turns."""

import contextlib
import signal
import time

from harness import wait_until

from .history import Load

READS_PER_EVENT = 100
SHARE = 0.3  # of the reads that the client can serve
HANG_SECONDS = 6
RECOVERY_SECONDS = 10  # from the cluster's return
OBSERVED_SECONDS = 5  # after the recovery
BURST_LOCKS, BURST_SECONDS = 5000, 60


def backlog(stage, client):
    """Reads keep arriving while the cluster hangs. Returns a summary and the violations."""
    stage.site.call("PUT", f"/v1/kv/{client}", "value")
    with running(stage, client, "reads", 0) as probe:
        time.sleep(2.5)  # the measurement, after half a second of warm-up
        capacity = rate_of(probe, time.monotonic() - 2, 2)
    rate = max(1, round(SHARE * capacity))
    with running(stage, client, "reads", rate) as load:
        time.sleep(2)
        for member in stage.site.members:
            member.signal(signal.SIGSTOP)
        time.sleep(HANG_SECONDS)
        for member in stage.site.members:
            member.signal(signal.SIGCONT)
        returned = time.monotonic()
        time.sleep(RECOVERY_SECONDS + OBSERVED_SECONDS)
    last = f", the last at {load['failed'] - returned:.1f} s from the return" if load.failed else ""
    return (f"{rate} of {capacity:.0f} reads a second; {len(load.failed)} failed{last}",
            list(judge_backlog(load, rate, returned)))


def judge_backlog(load, rate, returned):
    recovered = returned + RECOVERY_SECONDS
    if late := sum(at > recovered for at in load.failed):
        yield f"{late} reads failed after the time for recovery ({load.details['failed']})"
    if (served := rate_of(load, recovered, OBSERVED_SECONDS)) < rate / 2:
        yield f"it served only {served:.0f} reads a second"


def burst(stage, client):
    """The program keeps each lock that it gets. Returns a summary and the violations."""
    with running(stage, client, "locks", BURST_LOCKS) as load:
        wait_until(lambda: load.failed or len(load.served) == BURST_LOCKS, BURST_SECONDS)
    took = max(load.served, default=load["asked"]) - load["asked"]
    return f"{len(load.served)} locks in {took:.1f} s", list(judge_burst(load))


def judge_burst(load):
    if load.failed:
        yield f"a request failed, or a lock was lost ({load.details['failed']})"
    elif missing := BURST_LOCKS - sum(at <= load["asked"] + BURST_SECONDS for at in load.served):
        yield f"{missing} locks were not granted in time"


@contextlib.contextmanager
def running(stage, client, kind, number):
    """In a new process, whose end also ends the load. The caller continues at the first result."""
    load = Load(client, client, stage.history.ttl, kind)
    with contextlib.closing(stage.start_client(client)) as driver:
        load.record("asked")
        driver.start_load(load, number)
        wait_until(lambda: load.served or load.failed, 10)
        yield load


def rate_of(load, start, seconds):
    return READS_PER_EVENT * sum(start < at <= start + seconds for at in load.served) / seconds
