"""Violations, and waiting that ends as soon as any thread has found one."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

# How long anything may take. It tells "never" from "slowly", also on a machine that is short of processors.
PATIENCE_SECONDS = 120.0

_failures: list[BaseException] = []  # of background threads


class Violation(Exception):
    """The cluster did something that its manual rules out."""


class NotYet(Exception):
    """Ends one attempt of `patiently`. The text says why."""


def require(condition: object, message: str) -> None:
    if not condition:
        raise Violation(message)


def raise_background_failure() -> None:
    if _failures:
        raise _failures[0]


def patiently(what: str, attempt: Callable[[], T]) -> T:
    """Repeats `attempt` while it raises NotYet."""
    begun = time.monotonic()
    while True:
        raise_background_failure()
        try:
            return attempt()
        except NotYet as reason:
            waited = time.monotonic() - begun
            require(waited < PATIENCE_SECONDS, f"waited {waited:.0f} s in vain for {what}: {reason}")
        time.sleep(min(0.01 + waited / 10, 0.25))


def wait_for(what: str, condition: Callable[[], object]) -> None:
    def attempt() -> None:
        if not condition():
            raise NotYet("it did not happen")
    patiently(what, attempt)


def in_background(task: Callable[[], object]) -> threading.Thread:
    """An exception in `task` is raised again by each later wait, in any thread."""
    def run() -> None:
        try:
            task()
        except BaseException as failure:
            _failures.append(failure)
    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    return thread


def join(thread: threading.Thread) -> None:
    while thread.is_alive():
        thread.join(0.1)
        raise_background_failure()
    raise_background_failure()
