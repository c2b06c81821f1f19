"""Every nemesis by its name."""

from __future__ import annotations

from typing import Callable

from nemeses.breaks import Breaks
from nemeses.changes import Membership, Transfer
from nemeses.clocks import Drift, Jump
from nemeses.disks import Damage, Full, Power, Slow
from nemeses.links import Loss, OneWay, Partition
from nemeses.lost_disks import Empty
from nemeses.nemesis import Nemesis
from nemeses.processes import Kill, KillClients, Outage, Pause, PauseClients, Upgrade

CLIENT_NEMESES: dict[str, Callable[[], Nemesis]] = {"kill-clients": KillClients, "pause-clients": PauseClients}
NEMESES: dict[str, Callable[[], Nemesis]] = {
    "kill": Kill,
    "outage": Outage,
    "pause": Pause,
    "partition": Partition,
    "one-way": OneWay,
    "loss": Loss,
    "power": Power,
    "full": Full,
    "slow": Slow,
    "damage": Damage,
    "empty": Empty,
    "clock-jump": Jump,
    "clock-drift": Drift,
    "members": Membership,
    "transfer": Transfer,
    "upgrade": Upgrade,
    "break": Breaks,
    **CLIENT_NEMESES,
}
