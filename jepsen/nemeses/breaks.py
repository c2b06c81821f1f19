"""An operator who takes holds away from clients that are still at work."""

from __future__ import annotations

import json
import math
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from random import Random
from typing import Any

from harness import wait_until
from judges.history import Break
from nemeses.nemesis import Nemesis, World

UNKNOWN = 6  # coordctl's exit code for a write that may have been applied


class Breaks(Nemesis):
    """Breaks locks, leaderships and shards, and kills sessions, several times a second. It never skips the wait."""

    def __init__(self) -> None:
        self.over = threading.Event()
        self.running: Future[None] | None = None

    def inject(self, world: World) -> str:
        random = Random(world.random.random())  # the thread's own
        if not wait_until(lambda: self.strike(world, random), 3):
            return ""
        self.over.clear()
        self.running = ThreadPoolExecutor(1).submit(self.repeat, world, random)
        return "broke holds and killed sessions"

    def undo(self, world: World) -> None:
        self.over.set()
        if self.running is not None:
            self.running.result()

    def repeat(self, world: World, random: Random) -> None:
        while not self.over.wait(random.uniform(0, 0.3)):
            self.strike(world, random)

    @staticmethod
    def strike(world: World, random: Random) -> bool:
        """Returns whether it has certainly broken a hold."""
        def listed(*words: str) -> list[Any]:
            return list(map(json.loads, world.cluster.attempt("-o", "json", *words, timeout=1).stdout.splitlines()))

        sessions = listed("session", "list")
        if random.random() < 0.2:
            commands = [["session", "kill", str(each["id"])] for each in sessions]
        else:
            commands = [["elect" if hold["election"] else "lock", "--break", hold["name"]]
                        for each in sessions for hold in each["held"]]
            commands += [["group", "break", each["name"], str(random.randrange(each["shard_count"]))]
                         for each in listed("group", "list") if each["shard_count"]]
        if not commands:
            return False
        begin = time.monotonic()
        done = world.cluster.attempt("-o", "json", *random.choice(commands), timeout=2)
        answer = json.loads(done.stdout or "{}")  # empty also if the holder has released the lock meanwhile
        hold = (answer["name"], answer["holder"]["token"]) if "holder" in answer else None
        world.breaks.append(Break(begin, math.inf if done.returncode == UNKNOWN else time.monotonic(), hold))
        return "broken" in answer
