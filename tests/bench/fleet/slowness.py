"""The fault `slow`: every response reaches the clients late. A fleet must not add much to the load that causes this."""

import re
import time

from contract.network import Link, relay
from harness import Cluster, free_port
from results import Figures

from .clients import Fleet

DELAY_S = 2
COUNTED_S = 15  # many renewals of each client, and longer than the TTL


def add_relays(fleet: Fleet) -> list[Link]:
    """Before the fleet starts. The members restart, and advertise the relays."""
    links = []
    for member in fleet.cluster.members:
        port = free_port()
        links.append(relay(("127.0.0.1", port), ("127.0.0.1", member.port)))
        fleet.settings["ENDPOINTS"] = fleet.settings["ENDPOINTS"].replace(member.address, f"127.0.0.1:{port}")
        member.flags += ["--advertise-client", f"127.0.0.1:{port}"]
        member.stop()
        fleet.cluster.start()
    return links


def slow_down(fleet: Fleet, links: list[Link]) -> Figures:
    def renewals_with(delay: float) -> float:
        before = renewals(fleet.cluster)
        for link in links:
            link.response_delay = delay
        time.sleep(COUNTED_S)  # the measurement
        for link in links:
            link.response_delay = 0
        return renewals(fleet.cluster) - before
    usual, slow = renewals_with(0), renewals_with(DELAY_S)
    return {"usual_renewals": usual / fleet.size, "slow_renewals": slow / fleet.size, "renewals_ratio": slow / usual}


def renewals(cluster: Cluster) -> float:
    """Those that clients have sent to any member."""
    pattern = rb'(?m)^coord_request_duration_seconds_count\{operation="lease_renew"\} (\S+)'
    return sum(float(count) for member in cluster.members
               for count in re.findall(pattern, member.request("GET", "/metrics").body))
