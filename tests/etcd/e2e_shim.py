#!/usr/bin/python3
"""Stands in for the program `etcd` in etcd's end-to-end tests: runs coordd under that name.

It adds what only these tests need: certificates in place of those that etcd generates, and the lines of etcd's log
that the tests wait for. The script `e2e` sets COORD_BIN, and E2E_PKI to the folder of the certificates.
"""

import os
import sys
import time
from urllib.request import urlopen


def is_ready(address: str) -> bool:
    """What etcd's lines mean: the member serves."""
    try:
        urlopen(f"http://{address}/readyz", timeout=5).close()
    except OSError:
        return False
    return True


def main() -> None:
    flags = sys.argv[1:]
    # etcd's proxies are clients, which a server does not replace.
    if flags[:1] in (["gateway"], ["grpc-proxy"]):
        os.execvp("etcd", ["etcd", *flags])
    for prefix in ("--", "--peer-"):
        if f"{prefix}auto-tls" in flags:
            files = {"cert-file": "auto.crt", "key-file": "auto.key", "trusted-ca-file": "ca.crt"}
            flags += [f"{prefix}{flag}={os.environ['E2E_PKI']}/{name}" for flag, name in files.items()]
            flags += ["--coord-tls-client-certs=optional"] if prefix == "--" else []
    if any("http://0.0.0.0:" in flag for flag in flags):  # open on purpose, in the test's own network
        flags.append("--coord-insecure")
    if "--listen-metrics-urls" in flags:
        flags.append("--coord-metrics-tls-mode=optional")  # for is_ready()
        monitoring = flags[flags.index("--listen-metrics-urls") + 1].partition("://")[2]
    else:
        monitoring = f"127.0.0.1:{3000 + os.getpid() % 10_000}"  # below the tests' ports
        flags.append(f"--coord-listen-metrics={monitoring}")
    # This process becomes coordd, so that the tests' signals reach it. Its child reports when it is ready.
    coordd = os.getpid()
    if os.fork() != 0:
        os.execv(os.path.join(os.environ["COORD_BIN"], "coordd"), ["etcd", *flags, "--coord-busy-poll-us=0"])
    while os.getppid() == coordd:
        if is_ready(monitoring):
            print("enabled capabilities for version\npublished", flush=True)
            return
        time.sleep(0.05)  # the polling interval


if __name__ == "__main__":
    main()
