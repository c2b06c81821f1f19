"""One network namespace per node, joined by a bridge. nftables rules drop packets."""

from __future__ import annotations

import asyncio
import socket
import threading
from pathlib import Path
from typing import Iterable, Mapping

from world.sandbox import sh

HOSTS, RESOLVER = Path("/run/hosts"), Path("/run/resolv.conf")  # the sandbox has its own /run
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


def open_link(name: str) -> socket.socket:
    """Takes the link for itself. Each frame has a header that keeps its pending checksum and segmentation."""
    all_protocols, sol_packet, packet_vnet_hdr = 3, 263, 15
    sh("ip", "link", "set", name, "nomaster", "arp", "off", "up")
    link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    link.setsockopt(sol_packet, packet_vnet_hdr, 1)
    link.bind((name, all_protocols))
    return link


class Network:
    """The nodes have the addresses 10.0.0.1 and up; the run itself, which no fault touches, is 10.0.0.250."""

    def __init__(self, nodes: Iterable[str]) -> None:
        self.address = {node: f"10.0.0.{number}" for number, node in enumerate(nodes, 1)}
        sh("ip", "link", "set", "lo", "up")
        sh("ip", "link", "add", "name", "hub", "address", "02:00:00:00:00:fa", "type", "bridge")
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

    def publish_names(self) -> None:
        """Within the sandbox, NODE.test resolves to that node. Other names go to a name server that is down."""
        HOSTS.write_text("".join(f"{address} {node}.test\n" for node, address in self.address.items()))
        RESOLVER.write_text("nameserver 127.0.0.1\n")
        for file in HOSTS, RESOLVER:
            sh("mount", "--bind", str(file), f"/etc/{file.name}")

    @staticmethod
    def withdraw_names() -> None:
        HOSTS.write_text("")

    def drop(self, blocked: Mapping[str, Iterable[str]], percent: int = 100) -> None:
        """From now on each node drops that share of the packets from the nodes named, and no others."""
        sample = "" if percent == 100 else f"numgen random mod 100 < {percent}"
        for node in self.address:
            rules = [f"ip saddr {self.address[other]} {sample} drop" for other in blocked.get(node, ())]
            sh(*self.on(node), "nft", "-f", "-", stdin=RULES.format(rules="\n".join(rules)))

    def add_rule(self, node: str, rule: str) -> None:
        """Adds a rule of nftables for the packets that arrive at the node. drop() and heal() leave it alone."""
        sh(*self.on(node), "nft", "-f", "-", stdin="add table inet lasting\n"
           "add chain inet lasting input { type filter hook input priority 0; }\n"
           f"add rule inet lasting input {rule}\n")

    @staticmethod
    def throttle(node: str, bytes_per_second: int | None) -> None:
        """Limits the rate at which the node receives. None lifts the limit, which must exist."""
        if bytes_per_second is None:
            sh("tc", "qdisc", "delete", "dev", f"to-{node}", "root")
        else:
            sh("tc", "qdisc", "replace", "dev", f"to-{node}", "root", "tbf", "rate", f"{bytes_per_second}bps",
               "burst", "128k", "latency", "50ms")

    @staticmethod
    def delay(node: str, seconds: float) -> None:
        """For good, a thread carries the node's frames in both directions. Many kernels lack netem."""
        sh("ip", "link", "add", "name", f"hub-{node}", "type", "veth", "peer", "name", f"far-{node}")
        sh("ip", "link", "set", f"hub-{node}", "master", "hub", "up")
        near, far = (open_link(f"{end}-{node}") for end in ("to", "far"))
        loop = asyncio.new_event_loop()

        def carry(source: socket.socket, sink: socket.socket) -> None:
            loop.call_later(seconds, sink.send, source.recv(1 << 17))
        loop.add_reader(near, carry, near, far)
        loop.add_reader(far, carry, far, near)
        threading.Thread(target=loop.run_forever, daemon=True).start()

    def heal(self) -> None:
        self.drop({})
