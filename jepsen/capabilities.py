"""What this machine lacks, and which nemeses cannot work without it."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from nemeses import NEMESES
from nemeses.clocks import LIBRARY
from world.disk import loop_device


def have_loop_devices() -> bool:
    if shutil.which("mkfs.ext4") is None:
        return False
    try:
        descriptor, _ = loop_device(1 << 20)
    except OSError:
        return False
    os.close(descriptor)
    return os.geteuid() == 0


def missing(loop_devices: bool, old_binaries: Path | None) -> dict[str, str]:
    """Maps each unavailable nemesis to the reason."""
    reasons: dict[str, str] = {}
    if not loop_devices:
        reasons.update(dict.fromkeys(["power", "slow"], "needs root, loop devices and mkfs.ext4"))
    if shutil.which("nft") is None:
        reasons.update({name: "needs nft (package nftables)" for name, make in NEMESES.items() if make().on_links})
    if LIBRARY is None:
        reasons.update(dict.fromkeys(["clock-jump", "clock-drift"], "needs libfaketime"))
    if old_binaries is None:
        reasons["upgrade"] = "needs an older version (--old FOLDER)"
    return reasons
