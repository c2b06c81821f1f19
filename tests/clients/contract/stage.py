"""Plays one row in a sandbox, and prints the verdict: python3 -m contract.stage PLAN_AS_JSON."""

import contextlib
import functools
import json
import os
import re
import resource
import signal
import sys
import threading
import time
import traceback

from world import sandbox

from . import table
from .clients import Coordctl, Library, Rival
from .clusters import judge_refusals
from .history import NEVER, History
from .jobs import JobScene, judge_jobs
from .judge import judge
from .loop_judge import judge_loops
from .loop_scenes import EXITS, LoopScene, give_cues
from .network import background, dropping
from .pages import judge_pages
from .scenes import Scene
from .site import Site

PASSED, FAILED, SKIPPED = 0, 1, 77
PATIENCE = 3  # in TTLs, before the fault and after it; longer than any limit of the judge


class Stage:
    def __init__(self, row, commands, ttl, stay):
        surroundings = table.surroundings_of(row)
        ttl = surroundings.ttl or ttl
        self.row, self.history, self.site = row, History(ttl), Site(surroundings, ttl)
        self.site.variables["COORDCTL_STAY"] = str(stay or bool(surroundings.stay_at))
        self.rival = Rival(self.site)
        self.commands, self.code, self.clients = commands, table.code_of(row), []
        self.victims = []  # loops, each with the run that misbehaves or is broken
        self.inner_victims = []  # the same, with the run whose inner lock or job is broken
        self.log = os.pipe() if self.code == "blocks-log" else (None, None)
        # After a restore, one call's failures must not help another.
        shared = self.start_client if self.code == "restore" else functools.cache(self.start_client)
        self.parts = [(play, Scene(self, shared(name), f"{name}.{play.__name__}.{number}", *terms))
                      for name in commands for number, (_, play, terms) in enumerate(table.parts_of(row, name))]
        start = self.start_client if self.code in EXITS else shared
        self.parts += [(play, LoopScene(self, start(name), f"{name}.{table.name_of(play)}.{terms[0]}", *terms))
                       for name in commands for play, terms in table.loops_of(row, name)]
        self.parts += [(play, JobScene(self, shared(name), f"{name}.{play.__name__}.{kind}", kind))
                       for name in commands for play, kind in table.jobs_of(row)]
        self.barrier = threading.Barrier(len(self.parts) + 1, action=self.extend)
        self.faulty, self.healed = threading.Event(), threading.Event()
        self.extend()

    def start_client(self, name):
        self.clients.append(client := (Coordctl if name == "coordctl" else Library)(
            name, self.commands[name], self.site.environment(name), self.history.ttl, self.log[1],
            self.site.surroundings.timeout))
        return client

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
        cues = contextlib.nullcontext() if self.code == "plain" else contextlib.contextmanager(give_cues)(self)
        with cues, contextlib.contextmanager(table.fault_of(self.row))(self):
            self.faulty.set()
        self.extend()
        self.healed.set()
        for thread in threads:
            thread.join()

    def take_turns(self):
        """Plays and reports a row of loads."""
        verdicts = {name: load(self, name) for name in self.commands if (load := table.load_of(self.row, name))}
        print(f"load average {os.getloadavg()[0]:.0f}")
        for name, (summary, findings) in verdicts.items():
            print(f"  {name}: {summary}", *(f"not live: {text}" for text in findings), sep="; ")
        return FAILED if any(findings for _, findings in verdicts.values()) else PASSED

    def report(self, verbose):
        if (history := self.history).refused_by:
            findings = judge_refusals(history)
        else:
            findings = judge(history) + judge_loops(history) + judge_jobs(history, self.site) + judge_pages(history)
        print(f"no quorum in reach for {max(0, history.unreachable_until - history.began):.1f} s, "
              f"load average {os.getloadavg()[0]:.0f}")
        for _, scene in self.parts:
            if (texts := [text for name, text in findings if name == scene.name]) or verbose:
                print(f"  {scene.name}: {'; '.join(texts) or 'ok'}")
                for claim in [claim for claim in history.claims + history.calls + history.key_calls
                              if claim.name.partition("#")[0] == scene.name][-4:]:
                    print(f"      {claim.describe(history.began)}")
                shards = [int(number) for number in re.findall(r"shard (\d+)", " ".join(texts))][:4] or range(4)
                for loop in [loop for loop in history.loops if loop.name == scene.name]:
                    print(f"      {loop.describe(history.began, shards)}")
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


def enter_sandbox():
    # A row needs little processor time, but without delay. Linux may divide it by session first (autogroup).
    with contextlib.suppress(PermissionError):  # it leads its process group
        os.setsid()
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # some drivers abort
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


def main(row, commands, ttl, stay, verbose):
    enter_sandbox()
    stage = Stage(row, commands, ttl, stay)
    if stage.code == "loads":
        finish(stage.take_turns())
    stage.play()
    finish(stage.report(verbose))


if __name__ == "__main__":
    main(**json.loads(sys.argv[1]))
