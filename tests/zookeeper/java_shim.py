#!/usr/bin/python3
"""Stands in for the program `java` in the suites of kazoo and go-zk: runs coordd with the addresses of a zoo.cfg.

The script `suite` sets COORD_BIN.
"""

import os
import sys
from pathlib import Path


def run_coord(config: str) -> None:
    settings = dict(line.split("=", 1) for line in Path(config).read_text().splitlines() if "=" in line)
    data = Path(settings["dataDir"])
    name = "server." + (data / "myid").read_text().strip()
    peers = {key: f"127.0.0.1:{value.split(':')[1]}" for key, value in settings.items() if key.startswith("server.")}
    jaas = Path(config).with_name("jaas.conf")
    if jaas.exists() and jaas.read_text():
        os.environ["COORD_ZOOKEEPER_JAAS_FILE"] = str(jaas)
    cluster_file = data / "cluster.conf"  # so that the zxids come from the clock
    members = ",".join(f"{key}={address}" for key, address in sorted(peers.items()))
    cluster_file.write_text(f"found-before = 2200-01-01T00:00:00Z\nmembers = {members}\n")
    coordd = os.path.join(os.environ["COORD_BIN"], "coordd")
    os.execv(coordd, [coordd, "--name", name, "--data-dir", str(data / "coord"), "--busy-poll-us=0",
                      "--listen-client", f"127.0.0.1:{settings['clientPort']}", "--listen-peer", peers[name],
                      "--cluster-file", str(cluster_file)])


if __name__ == "__main__":
    run_coord(sys.argv[-1])
