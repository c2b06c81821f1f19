"""A disk of its own for each member: a file system that can lose power, fill up, and hang."""

from __future__ import annotations

import fcntl
import os
import struct
import tempfile
from pathlib import Path

from world.sandbox import sh

MEGABYTE = 1 << 20

# linux/loop.h and linux/fs.h
LOOP_CTL_GET_FREE, LOOP_CONFIGURE, LOOP_GET_STATUS64, LO_FLAGS_AUTOCLEAR = 0x4C82, 0x4C0A, 0x4C05, 4
FS_IOC_SHUTDOWN, SHUTDOWN_WITHOUT_LOG_FLUSH = 0x8004587D, 2
FIFREEZE, FITHAW = 0xC0045877, 0xC0045878

# The name of this run's loop devices. The pid is read at import, before the run enters its PID namespace.
OWNER = f"coord-jepsen-{os.getpid()}"


def loop_device(size: int) -> tuple[int, str]:
    """A loop device on an unlinked file, and its descriptor. Both disappear when the last user closes it."""
    with tempfile.TemporaryFile(prefix="coord-jepsen-") as image:
        image.truncate(size)
        while True:
            with open("/dev/loop-control", "rb") as control:
                path = f"/dev/loop{fcntl.ioctl(control, LOOP_CTL_GET_FREE)}"
            device = os.open(path, os.O_RDWR | os.O_CLOEXEC)
            # struct loop_config: the file, the block size, struct loop_info64 with its flags and its name.
            config = struct.pack("=II52xI64s112x64x", image.fileno(), 0, LO_FLAGS_AUTOCLEAR, OWNER.encode())
            try:
                fcntl.ioctl(device, LOOP_CONFIGURE, config)
                return device, path
            except OSError:  # another process took the device first
                os.close(device)


def left_behind() -> list[str]:
    """Devices of runs that were killed while a disk was frozen: processes on it cannot exit, so the device stays."""
    devices = []
    for entry in Path("/sys/block").glob("loop*/loop"):
        path = f"/dev/{entry.parent.name}"
        with open(path, "rb") as device:
            name = fcntl.ioctl(device, LOOP_GET_STATUS64, bytes(232))[56:120].rstrip(b"\0").decode(errors="replace")
        prefix, _, owner = name.rpartition("-")
        if prefix == "coord-jepsen" and not Path(f"/proc/{owner}").exists():
            devices.append(path)
    return devices


def release(device: str) -> None:
    """Thaws the device, so that the blocked processes can exit. Call it in a private mount namespace."""
    path = Path("/run/left-behind")
    path.mkdir(exist_ok=True)
    sh("mount", device, str(path))
    try:
        control(path, FITHAW, struct.pack("I", 0))
    except OSError:  # it did not hang
        pass
    sh("umount", str(path))


def control(path: Path, request: int, argument: bytes) -> None:
    directory = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        fcntl.ioctl(directory, request, argument)
    finally:
        os.close(directory)


class Disk:
    """Mounted at `path`. Without loop devices it is in memory: it can fill up, and nothing else."""

    def __init__(self, path: Path, loop: bool, size: int = 400 * MEGABYTE) -> None:
        self.path = path
        self.loop = loop
        path.mkdir(parents=True)
        if loop:
            self.descriptor, self.device = loop_device(size)
            sh("mkfs.ext4", "-q", "-F", self.device)
            sh("mount", self.device, str(path))
        else:
            sh("mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", str(path))

    def cut_power(self) -> None:
        """What was not synced is lost. The file system is of no use until `restore_power`."""
        control(self.path, FS_IOC_SHUTDOWN, struct.pack("I", SHUTDOWN_WITHOUT_LOG_FLUSH))

    def restore_power(self) -> None:
        """No file on it may be open."""
        sh("umount", str(self.path))
        sh("mount", self.device, str(self.path))

    def freeze(self) -> None:
        control(self.path, FIFREEZE, struct.pack("I", 0))

    def thaw(self) -> None:
        control(self.path, FITHAW, struct.pack("I", 0))

    def fill(self) -> None:
        """Uses up every free block."""
        with open(self.path / "filler", "wb") as filler:
            for piece in (MEGABYTE, 4096):
                try:
                    while True:
                        os.posix_fallocate(filler.fileno(), os.fstat(filler.fileno()).st_size, piece)
                except OSError:
                    pass

    def make_room(self) -> None:
        (self.path / "filler").unlink(missing_ok=True)
        sh("sync", "--file-system", str(self.path))  # or a power cut brings the filler back
