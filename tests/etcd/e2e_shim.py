#!/usr/bin/python3
"""Stands in for the program `etcd` in etcd's end-to-end tests: starts coordd with the same settings.

It only translates. A flag without a counterpart is an error, unless IGNORED says why it changes nothing. The script
`e2e` sets COORD_BIN, and E2E_PKI to the certificates that replace those which etcd generates.
"""

from __future__ import annotations

import argparse
import http.client
import json
import os
import re
import socket
import ssl
import sys
import time
from typing import NoReturn
from urllib.parse import urlsplit

IGNORED = {
    "--snapshot-count": "Coord decides when to write checkpoints",
    "--initial-cluster-token": "a cluster's id comes from its first members",
    "--strict-reconfig-check": "false only lifts a check, which Coord keeps",
    "--max-concurrent-streams": "Coord's limit is fixed, and higher than those that the tests set",
    "--cipher-suites": "Coord's are fixed, and are those that the tests set",
}
IGNORED_SWITCHES = {
    "--experimental-initial-corrupt-check": "members always compare their states",
    "--peer-client-cert-auth": "members always check each other's certificates",
}
VALUES = [
    "--name", "--data-dir", "--initial-cluster", "--listen-client-urls", "--advertise-client-urls",
    "--listen-peer-urls", "--initial-advertise-peer-urls", "--listen-metrics-urls", "--auth-token",
    "--cert-file", "--key-file", "--trusted-ca-file", "--peer-cert-file", "--peer-key-file", "--peer-trusted-ca-file",
]
SWITCHES = ["--auto-tls", "--peer-auto-tls", "--client-cert-auth"]


def refuse(what: str) -> NoReturn:
    sys.exit(f"coordd has no counterpart for {what}")


def parse(arguments: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(allow_abbrev=False)
    for flag in [*VALUES, *IGNORED]:
        parser.add_argument(flag, default="")
    for flag in [*SWITCHES, *IGNORED_SWITCHES]:
        parser.add_argument(flag, action="store_true")
    flags, unknown = parser.parse_known_args(arguments)
    if unknown:
        refuse(" ".join(unknown))
    return flags


def schemes(urls: str) -> set[str]:
    return {urlsplit(url).scheme for url in urls.split(",")}


def address(urls: str) -> str:
    """The HOST:PORT that the URLs have in common."""
    addresses = {urlsplit(url).netloc for url in urls.split(",")}
    if len(addresses) != 1 or not schemes(urls) <= {"http", "https"}:
        refuse(urls)
    return addresses.pop()


def tls_flags(prefix: str, urls: str, auto: bool, files: list[str]) -> list[str]:
    """`files` are the certificate, its key and the authority."""
    if "https" not in schemes(urls):
        return [f"{prefix}-mode=off"]
    if auto:
        files = [os.path.join(os.environ["E2E_PKI"], name) for name in ("auto.crt", "auto.key", "ca.crt")]
    mode = "optional" if "http" in schemes(urls) else "required"
    return [f"{prefix}-mode={mode}", *(f"{prefix}-{use}={file}" for use, file in zip(("cert", "key", "ca"), files))]


def translate(etcd: argparse.Namespace) -> list[str]:
    members = (member.split("=", 1) for member in etcd.initial_cluster.split(","))
    flags = [
        f"--name={etcd.name}",
        f"--data-dir={etcd.data_dir}",
        f"--listen-peer={address(etcd.listen_peer_urls)}",
        f"--advertise-peer={address(etcd.initial_advertise_peer_urls)}",
        f"--listen-client={address(etcd.listen_client_urls)}",
        f"--advertise-client={address(etcd.advertise_client_urls)}",
        "--initial-cluster=" + ",".join(f"{name}={address(url)}" for name, url in members),
        *tls_flags("--tls", etcd.listen_client_urls, etcd.auto_tls,
                   [etcd.cert_file, etcd.key_file, etcd.trusted_ca_file]),
        *tls_flags("--peer-tls", etcd.listen_peer_urls, etcd.peer_auto_tls,
                   [etcd.peer_cert_file, etcd.peer_key_file, etcd.peer_trusted_ca_file]),
    ]
    # etcd asks for a certificate with either flag.
    if etcd.client_cert_auth or etcd.trusted_ca_file:
        flags.append("--tls-client-certs=required")
    # Clients do not look into tokens, so only the lifetime of etcd's JWTs carries over.
    if ttl := re.search(r"\bttl=(\d+)s\b", etcd.auth_token):
        flags.append(f"--token-ttl-ms={int(ttl[1]) * 1000}")
    return flags


def monitoring_address(etcd: argparse.Namespace) -> str:
    if "https" in schemes(etcd.listen_metrics_urls):
        refuse("TLS on --listen-metrics-urls")
    if etcd.listen_metrics_urls:
        return address(etcd.listen_metrics_urls)
    # The tests' ports are far below the one that the kernel picks.
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return f"127.0.0.1:{probe.getsockname()[1]}"


def fetch(connection: http.client.HTTPConnection, path: str, body: str | None = None) -> str:
    """The response to a GET, or to a POST of `body`. Empty if it fails."""
    try:
        connection.request("GET" if body is None else "POST", path, body)
        response = connection.getresponse()
        return response.read().decode() if response.status == 200 else ""
    except (OSError, http.client.HTTPException):
        return ""
    finally:
        connection.close()


def client_connection(settings: dict[str, str]) -> http.client.HTTPConnection:
    if settings["--tls-mode"] == "off":
        return http.client.HTTPConnection(settings["--listen-client"], timeout=5)
    context = ssl.create_default_context(cafile=settings["--tls-ca"])
    context.load_cert_chain(settings["--tls-cert"], settings["--tls-key"])
    return http.client.HTTPSConnection(settings["--listen-client"], timeout=5, context=context)


def is_ready(settings: dict[str, str]) -> bool:
    """What etcd's two lines mean: the cluster has agreed on its features, and the member list has this member's URL."""
    monitoring = http.client.HTTPConnection(settings["--listen-metrics"], timeout=5)
    if not fetch(monitoring, "/readyz"):
        return False
    levels = re.findall(r"^coord_feature_level(?:_supported)? (\d+)", fetch(monitoring, "/metrics"), re.MULTILINE)
    if len(levels) != 2 or levels[0] != levels[1]:
        return False
    listed = json.loads(fetch(client_connection(settings), "/v3/cluster/member/list", "{}") or "{}")
    return any(member.get("name") == settings["--name"] and member.get("clientURLs")
               for member in listed.get("members", []))


def main() -> None:
    # etcd's proxies are clients, which a server does not replace.
    if sys.argv[1:2] in (["gateway"], ["grpc-proxy"]):
        os.execvp("etcd", ["etcd", *sys.argv[1:]])
    etcd = parse(sys.argv[1:])
    flags = [*translate(etcd), f"--listen-metrics={monitoring_address(etcd)}", "--busy-poll-us=0"]
    # This process becomes coordd, so that the tests' signals reach it. Its child reports when it is ready.
    coordd = os.getpid()
    if os.fork() != 0:
        os.execv(os.path.join(os.environ["COORD_BIN"], "coordd"), ["coordd", *flags])
    while os.getppid() == coordd:
        if is_ready(dict(flag.split("=", 1) for flag in flags)):
            print("enabled capabilities for version\npublished", flush=True)
            return
        time.sleep(0.05)  # the polling interval


if __name__ == "__main__":
    main()
