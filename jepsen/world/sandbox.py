"""A sandbox for one run: mounts, networks and processes that disappear with it, however it exits.

Everything that a run makes lives in namespaces of the kernel. When the run's first process is gone, also by
`kill -9`, the kernel ends every other process in them and removes the networks, mounts and loop devices.
"""

from __future__ import annotations

import ctypes
import os
import signal
import subprocess
from pathlib import Path
from types import FrameType

CLONE_NEWNS, CLONE_NEWUSER, CLONE_NEWPID, CLONE_NEWNET = 0x00020000, 0x10000000, 0x20000000, 0x40000000
PR_SET_PDEATHSIG = 1

libc = ctypes.CDLL(None, use_errno=True)
os.environ["PATH"] = os.environ.get("PATH", os.defpath) + ":/usr/sbin:/sbin"  # tc and nft, for an ordinary user


class CannotTest(Exception):
    """This machine lacks something without which nothing can be tested."""


def sh(*words: str, stdin: str | None = None) -> str:
    """Runs a program and returns its output. On failure, raises an error with its standard error."""
    try:
        done = subprocess.run(words, input=stdin, capture_output=True, text=True)
    except OSError as error:
        raise RuntimeError(f"{words[0]}: {error.strerror}") from error
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(words)}: {done.stderr.strip() or f'exit code {done.returncode}'}")
    return done.stdout


def enter() -> None:
    """Continues in a child process inside the sandbox. The parent waits, and exits with the child's code."""
    unshare(CLONE_NEWNS | CLONE_NEWPID | CLONE_NEWNET)
    child = os.fork()
    if child != 0:
        os._exit(wait_for(child))
    signal.signal(signal.SIGTERM, interrupt)
    signal.signal(signal.SIGINT, interrupt)
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGTERM)
    try:
        sh("mount", "--make-rprivate", "/")
        sh("mount", "-t", "proc", "proc", "/proc")
        # `ip netns` keeps its names below /run.
        sh("mount", "-t", "tmpfs", "tmpfs", "/run")
    except RuntimeError as error:
        raise CannotTest(str(error)) from error


def unshare(flags: int) -> None:
    """Moves this process into new namespaces. An ordinary user also becomes root in a new user namespace."""
    user, group = os.geteuid(), os.getegid()
    try:
        if libc.unshare(flags | (CLONE_NEWUSER if user != 0 else 0)) != 0:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
        if user != 0:  # Ubuntu's AppArmor allows the namespace, and denies these writes
            Path("/proc/self/setgroups").write_text("deny")
            Path("/proc/self/uid_map").write_text(f"0 {user} 1")
            Path("/proc/self/gid_map").write_text(f"0 {group} 1")
    except OSError as error:
        raise CannotTest(f"this needs root, or a kernel that lets users make namespaces: {error.strerror}") from error


def interrupt(_signal: int, _frame: FrameType | None) -> None:
    raise KeyboardInterrupt


def wait_for(child: int) -> int:
    def forward(number: int, _frame: FrameType | None) -> None:
        os.kill(child, number)

    signal.signal(signal.SIGTERM, forward)
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # a terminal sends it to the child as well
    _, status = os.waitpid(child, 0)
    return os.waitstatus_to_exitcode(status) if os.WIFEXITED(status) else 1
