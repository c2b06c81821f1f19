"""Runs one life in a process and in namespaces of its own, which take its members, networks and disks with them."""

from __future__ import annotations

import os
import signal
import sys
import traceback
from collections.abc import Callable

from capabilities import have_loop_devices
from world.sandbox import PR_SET_PDEATHSIG, CannotTest, enter, libc, sh

SKIPPED = 77  # the exit code that ctest counts as a skipped test


def sandboxed(task: Callable[[bool], int]) -> int:
    """Returns the task's exit code. Its argument says whether disks can be loop devices."""
    sys.stdout.flush()
    if child := os.fork():
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    code = 1
    try:
        libc.prctl(PR_SET_PDEATHSIG, signal.SIGTERM)
        loop_devices = have_loop_devices()
        enter()
        for number in (signal.SIGTERM, signal.SIGINT):  # not by an exception, which a finalizer would swallow
            signal.signal(number, lambda *_: os._exit(130))
        require_network_faults()
        code = task(loop_devices)
    except CannotTest as error:
        print(f"skipped: {error}")
        code = SKIPPED
    except BaseException:
        traceback.print_exc()
    finally:
        sys.stdout.flush()
        os._exit(code)


def require_network_faults() -> None:
    try:
        sh("unshare", "--net", "sh", "-ec", "ip link add name hub type bridge; ip link add name near type veth; "
           "tc qdisc add dev near root tbf rate 1mbit burst 64k latency 1s; nft add table inet faults")
    except RuntimeError as error:
        raise CannotTest(f"this needs ip, tc and nft, and their kernel modules: {error}") from error
