"""One network namespace per node, joined by a bridge. nftables rules drop packets."""

from __future__ import annotations

from typing import Iterable, Mapping

from world.sandbox import sh

RULES = """
table inet faults
delete table inet faults
table inet faults {{
  chain input {{
    type filter hook input priority 0
    {rules}
  }}
}}
"""


class Network:
    """The nodes have the addresses 10.0.0.1 and up; the run itself, which no fault touches, is 10.0.0.250."""

    def __init__(self, nodes: Iterable[str]) -> None:
        self.address = {node: f"10.0.0.{number}" for number, node in enumerate(nodes, 1)}
        sh("ip", "link", "set", "lo", "up")
        sh("ip", "link", "add", "name", "hub", "type", "bridge")
        sh("ip", "address", "add", "10.0.0.250/24", "dev", "hub")
        sh("ip", "link", "set", "hub", "up")
        for node, address in self.address.items():
            sh("ip", "netns", "add", node)
            sh("ip", "link", "add", "name", f"to-{node}", "type", "veth", "peer", "name", "eth0", "netns", node)
            sh("ip", "link", "set", f"to-{node}", "master", "hub", "up")
            sh("ip", "-n", node, "link", "set", "lo", "up")
            sh("ip", "-n", node, "address", "add", f"{address}/24", "dev", "eth0")
            sh("ip", "-n", node, "link", "set", "eth0", "up")

    @staticmethod
    def on(node: str) -> list[str]:
        """What to put before a command so that it runs on that node.

        Not `ip netns exec`: that copies the mounts, and a copy keeps a file system alive that was cut off.
        """
        return ["nsenter", f"--net=/run/netns/{node}", "--"]

    def drop(self, blocked: Mapping[str, Iterable[str]], percent: int = 100) -> None:
        """From now on each node drops that share of the packets from the nodes named, and no others."""
        sample = "" if percent == 100 else f"numgen random mod 100 < {percent}"
        for node in self.address:
            rules = [f"ip saddr {self.address[other]} {sample} drop" for other in blocked.get(node, ())]
            sh(*self.on(node), "nft", "-f", "-", stdin=RULES.format(rules="\n".join(rules)))

    @staticmethod
    def throttle(node: str, bytes_per_second: int | None) -> None:
        """Limits the rate at which the node receives. None lifts the limit, which must exist."""
        if bytes_per_second is None:
            sh("tc", "qdisc", "delete", "dev", f"to-{node}", "root")
        else:
            sh("tc", "qdisc", "replace", "dev", f"to-{node}", "root", "tbf", "rate", f"{bytes_per_second}bps",
               "burst", "128k", "latency", "50ms")

    def heal(self) -> None:
        self.drop({})
