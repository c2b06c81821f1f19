"""The parts of the standard library that Windows lacks. pytest imports this package in every run."""

import errno
import os
import selectors
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING or hasattr(selectors, "PollSelector"):
    BaseSelector = selectors.PollSelector
else:
    BaseSelector = selectors.SelectSelector

CLOCK: int | None = getattr(time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None))
CONNECTING: int = getattr(errno, "WSAEWOULDBLOCK", errno.EINPROGRESS)


def after_fork(in_child: Callable[[], object]) -> None:
    if hasattr(os, "register_at_fork"):
        os.register_at_fork(after_in_child=in_child)


def open_files_max() -> int:
    try:
        import resource
    except ImportError:
        return 512  # the limit of select() on Windows
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]
