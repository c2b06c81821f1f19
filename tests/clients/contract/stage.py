"""Plays one row in a sandbox, and prints the verdict: python3 -m contract.stage PLAN_AS_JSON."""

import contextlib
import json
import os
import signal
import sys
import threading
import time
import traceback

from world import sandbox

from . import table
from .clients import Coordctl, Library, Rival
from .history import NEVER, History
from .judge import judge
from .network import background, dropping
from .scenes import Scene
from .site import Site

PASSED, FAILED, SKIPPED = 0, 1, 77
PATIENCE = 3  # in TTLs, before the fault and after it; longer than any limit of the judge


class Stage:
    def __init__(self, row, commands, ttl):
        self.row, self.history, self.site = row, History(ttl), Site(table.surroundings_of(row), ttl)
        self.rival = Rival(self.site)
        self.clients = [(Coordctl if name == "coordctl" else Library)(name, command, self.site.environment(name), ttl)
                        for name, command in commands.items()]
        self.parts = [(play, Scene(self, client, f"{client.name}.{play.__name__}.{number}", *terms))
                      for client in self.clients
                      for number, (_, play, terms) in enumerate(table.parts_of(row, client.name))]
        self.barrier = threading.Barrier(len(self.parts) + 1, action=self.extend)
        self.faulty, self.healed = threading.Event(), threading.Event()
        self.extend()

    def extend(self):
        self.deadline = time.monotonic() + PATIENCE * self.history.ttl

    def has_time(self):
        return time.monotonic() < self.deadline

    def sleep_until(self, ttls, condition=None):
        """Until so many TTLs after the fault began, or until the condition holds."""
        until = self.history.began + ttls * self.history.ttl
        while (left := until - time.monotonic()) > 0 and not (condition and condition()):
            time.sleep(0.05 if condition else left)

    def play(self):
        threads = [background(*part) for part in self.parts]
        self.barrier.wait()  # the holders hold
        self.barrier.wait()  # the waiters are queued
        self.site.lead(self.site.members[0])
        self.deadline, self.history.began = NEVER, time.monotonic()
        with contextlib.contextmanager(table.fault_of(self.row))(self):
            self.faulty.set()
        self.extend()
        self.healed.set()
        for thread in threads:
            thread.join()

    def report(self, verbose):
        history, findings = self.history, judge(self.history)
        print(f"no quorum in reach for {max(0, history.unreachable_until - history.began):.1f} s, "
              f"load average {os.getloadavg()[0]:.0f}")
        for _, scene in self.parts:
            if (texts := [text for name, text in findings if name == scene.name]) or verbose:
                print(f"  {scene.name}: {'; '.join(texts) or 'ok'}")
                for claim in [claim for claim in history.claims if claim.name == scene.name][-4:]:
                    print(f"      {claim.describe(history.began)}")
        for member in self.site.members if verbose else []:
            print(f"--- {member.name}\n{member.log()}", end="")
        return FAILED if findings else PASSED


def finish(code):
    """The kernel ends all other processes of the sandbox."""
    sys.stdout.flush()
    os._exit(code)


def abort(error):
    print("the row did not finish", flush=True)
    traceback.print_exception(error)
    finish(FAILED)


def main(row, commands, ttl, verbose):
    # A row needs little processor time, but without delay. Linux may divide it by session first (autogroup).
    os.setsid()
    with contextlib.suppress(PermissionError):
        os.setpriority(os.PRIO_PROCESS, 0, -10)
    sandbox.libc.prctl(sandbox.PR_SET_PDEATHSIG, signal.SIGTERM)
    try:
        sandbox.enter()
        with dropping(["127.0.5.1"]):
            pass
    except (sandbox.CannotTest, RuntimeError, OSError) as error:
        print(f"needs namespaces and nftables ({error})")
        finish(SKIPPED)
    threading.excepthook = lambda arguments: abort(arguments.exc_value)
    sys.excepthook = lambda _, error, __: abort(error)
    stage = Stage(row, commands, ttl)
    stage.play()
    finish(stage.report(verbose))


if __name__ == "__main__":
    main(**json.loads(sys.argv[1]))
