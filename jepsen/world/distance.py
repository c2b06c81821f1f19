"""Slow and long links between the nodes. Clients still reach every node over the bridge, at full speed."""

from __future__ import annotations

import contextlib
import itertools
import json
import multiprocessing
import os
import select
import socket
import subprocess
import time
from collections import deque
from collections.abc import Iterable

from world.network import Network, open_link
from world.sandbox import sh

SO_RCVBUFFORCE = 33
BUFFER_BYTES = 16 << 20  # more than TCP has in flight, so that the carrier loses no frame


def separate(network: Network, *, mbit: int, rtt_ms: int, pairs: Iterable[tuple[str, str]] = ()) -> None:
    """Gives each pair of nodes a link of its own, with that rate in each direction. A rate of 0 is unlimited.
    Without `pairs`, it links all nodes."""
    pairs = list(pairs or itertools.combinations(network.address, 2))
    other_end: dict[socket.socket, socket.socket] = {}
    for a, b in pairs:
        if rtt_ms:
            for node, peer in (a, b), (b, a):
                sh("ip", "link", "add", "name", node + peer, "type", "veth", "peer", "name", peer, "netns", node)
            near, far = open_link(a + b), open_link(b + a)
            other_end |= {near: far, far: near}
        else:
            sh("ip", "-n", a, "link", "add", "name", b, "type", "veth", "peer", "name", a, "netns", b)
    for node, peer in pairs + [(b, a) for a, b in pairs]:
        sh(*network.on(node), "ip", "-batch", "-", stdin=f"link set dev {peer} up\n"
           f"route add {network.address[peer]} dev {peer} src {network.address[node]}\n")
        if mbit:
            limit(network, node, peer, mbit)
    if rtt_ms:
        multiprocessing.get_context("fork").Process(target=carry, args=(other_end, rtt_ms / 2000), daemon=True).start()


def speed_up(network: Network) -> None:
    """Raises every limited rate to 1 Gbit/s, and keeps the queued frames."""
    for node in network.address:
        for queue in json.loads(subprocess.check_output([*network.on(node), "tc", "-json", "qdisc", "show"])):
            if queue["kind"] == "tbf":
                limit(network, node, queue["dev"], 1000)


def limit(network: Network, node: str, peer: str, mbit: int) -> None:
    sh(*network.on(node), "tc", "qdisc", "replace", "dev", peer, "root", "handle", "1:", "tbf", "rate", f"{mbit}mbit",
       "burst", "128k", "latency", "50ms")


def carry(other_end: dict[socket.socket, socket.socket], delay_s: float) -> None:
    """Delays frames, because many kernels lack netem. That is cheap: unsegmented frames have up to 64 KiB."""
    for link in other_end:
        link.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
    with contextlib.suppress(PermissionError):  # without root
        for link in other_end:
            link.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, BUFFER_BYTES)
        os.nice(-15)  # a busy machine must not lengthen the link
    frames: deque[tuple[float, socket.socket, bytes]] = deque()
    while True:
        wait_s = max(frames[0][0] - time.monotonic(), 0) if frames else None
        for link in select.select(list(other_end), [], [], wait_s)[0]:
            frames.append((time.monotonic() + delay_s, other_end[link], link.recv(66_000)))
        while frames and frames[0][0] <= time.monotonic():
            _, sink, frame = frames.popleft()
            with contextlib.suppress(OSError):  # a full queue drops the frame
                sink.send(frame)
