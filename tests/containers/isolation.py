"""Namespaces in which a container runtime can run without any privilege on this machine.

Root in there is an unused user outside, so it cannot change the machine's files, sysctls or network. The cgroups are
read-only. All files are in memory, and vanish with the processes, however the test ends.
"""

from __future__ import annotations

import ctypes
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from harness import ROOT

WORK = Path("/run/test")  # the current directory; has `service` like a clone
PROGRAMS = WORK / "programs"
FIRST_ID = 200_000
MOUNT, CGROUP, UTS, IPC, USER, PID, NET = 0x20000, *(1 << bit for bit in range(25, 31))  # CLONE_NEW...
PR_SET_PDEATHSIG, PR_SET_DUMPABLE = 1, 4
libc = ctypes.CDLL(None, use_errno=True)


def sh(script: str, stdin: str = "") -> str:
    done = subprocess.run(["bash", "-euo", "pipefail", "-c", script], input=stdin, capture_output=True, text=True,
                          timeout=1800)
    if done.returncode != 0:
        raise AssertionError(f"exit code {done.returncode} of: {script}\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
    return done.stdout.strip()


def blocks(section: str, clone: Path = WORK) -> list[str]:
    """The blocks of commands in a section of the page on containers."""
    text = (clone / "service/docs/containers.md").read_text().split(f"\n## {section}\n")[1].split("\n## ")[0]
    return re.findall(r"^```sh\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)


def documented(section: str) -> str:
    return "".join(blocks(section))


def unshare(flags: int) -> None:
    if libc.unshare(flags) != 0:
        sys.exit(f"this needs root and user namespaces: {os.strerror(ctypes.get_errno())}")


def continue_in_child() -> None:
    if child := os.fork():
        os._exit(1 if os.waitpid(child, 0)[1] else 0)
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


def enter(programs: Path, needed: list[str]) -> None:
    """Continues as the first process of new namespaces. `programs` has coordd and coordctl."""
    system = "/usr/sbin:/usr/bin:/sbin:/bin:" + os.environ["PATH"]
    if missing := [name for name in ["coordd", "coordctl"] if not (programs / name).is_file()] + [
            name for name in needed if not shutil.which(name, path=f"{ROOT}/build/tools/bin:{system}")]:
        sys.exit(f"missing: {' '.join(missing)}; see --help")
    unshare(MOUNT)
    sh("mount --make-rprivate /")
    for line in Path("/proc/mounts").read_text().splitlines():
        if line.split()[2] in ("cgroup", "cgroup2"):
            sh(f"mount -o remount,bind,ro {line.split()[1]}")  # with `bind`, only this namespace's mount
    sh(f"mount -t tmpfs -o mode=755,uid={FIRST_ID},gid={FIRST_ID} tmpfs /run; install -d -o {FIRST_ID} {WORK}")
    # The folders above these may be closed to other users.
    for name, source in (("programs", programs), ("tools", ROOT / "build/tools"), ("service", ROOT / "service")):
        if source.exists():
            subprocess.run(["mount", "--mkdir", "--bind", "-o", "ro", source.resolve(), WORK / name], check=True)

    # Only a process outside a user namespace can map a range of ids into it.
    if child := os.fork():
        os.waitpid(child, os.WUNTRACED)
        for kind in ("uid", "gid"):
            Path(f"/proc/{child}/{kind}_map").write_text(f"0 {FIRST_ID} 65536")
        os.kill(child, signal.SIGCONT)
        os._exit(1 if os.waitpid(child, 0)[1] else 0)
    unshare(USER)
    os.kill(os.getpid(), signal.SIGSTOP)
    os.setgroups([])
    os.setgid(0)
    os.setuid(0)
    libc.prctl(PR_SET_DUMPABLE, 1)  # a change of user resets both
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    unshare(MOUNT | CGROUP | UTS | IPC | PID | NET)
    continue_in_child()

    os.chdir(WORK)
    os.umask(0o022)
    os.environ.clear()
    os.environ.update(PATH=f"{PROGRAMS}:{WORK}/tools/bin:{system}", HOME=str(WORK), TMPDIR=str(WORK))
    sh("mount -t proc proc /proc; mount --make-rshared /; ip link set lo up; hostname node")


def cover(*folders: str) -> None:
    """Replaces folders of the machine by empty ones."""
    for folder in folders:
        sh(f"mount -t tmpfs -o mode=755 tmpfs {folder}")


def start(name: str, *arguments: str) -> subprocess.Popen[bytes]:
    with open(f"{name}.log", "ab") as log:
        return subprocess.Popen([name, *arguments], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
