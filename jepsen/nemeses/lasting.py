"""Faults that stay, for jepsen/majority. Each is inflicted on one member, and never undone."""

from __future__ import annotations

import contextlib
import os
import signal
import threading
import time
from dataclasses import dataclass
from typing import Callable

from nemeses.clocks import Jump
from world.members import Cluster, Member
from world.network import Network

CLIENT_PORT, PEER_PORT = 4701, 4702
FOREVER_MS = 3_600_000


@dataclass
class Patient:
    member: Member
    cluster: Cluster
    network: Network

    def prepare(self) -> None:
        """Before the member starts. Its log passes through a pipe, and is no longer read once `deaf` is set."""
        member = self.member
        Jump.prepare(member)
        self.disk_faults = member.log_file.with_suffix(".disk")
        self.disk_faults.write_text("")
        member.environment["LD_PRELOAD"] = f"{self.cluster.binaries}/sick_disk.so {member.environment['LD_PRELOAD']}"
        member.environment["SICK_DISK"] = str(self.disk_faults)
        self.deaf = threading.Event()
        self.pipe = member.log_file.with_suffix(".pipe")
        os.mkfifo(self.pipe)
        member.wrapper = [*member.wrapper, "sh", "-c", 'exec "$@" 2>"$0"', str(self.pipe)]
        reader = os.open(self.pipe, os.O_RDWR)

        def copy() -> None:
            lines = os.read(reader, 65536)
            with member.log_file.open("ab") as log:
                log.write(lines)
            while self.deaf.is_set():
                time.sleep(1)
        repeat(copy)

    def drop(self, match: str, everywhere: bool = False) -> None:
        """Drops the packets that arrive at this member, or at all nodes, and match that expression of nftables."""
        for node in self.network.address if everywhere else [self.member.name]:
            self.network.add_rule(node, f"{match.format(own=self.network.address[self.member.name])} drop")

    def delay_syncs(self, folder: str, milliseconds: int, every: int = 1) -> None:
        with self.disk_faults.open("a") as faults:
            faults.write(f"{folder} {milliseconds} {every}\n")

    def fail_syncs(self, folder: str) -> None:
        self.delay_syncs(folder, -1)
        self.supervise()

    def supervise(self) -> None:
        def restart() -> None:
            self.member.may_exit = True
            self.member.start()
            time.sleep(0.5)
        repeat(restart)


def repeat(step: Callable[[], None]) -> None:
    def run() -> None:
        while True:
            step()
    threading.Thread(target=run, daemon=True).start()


def lose_packets(patient: Patient) -> None:
    patient.drop("numgen random mod 100 < 30")
    patient.drop("ip saddr {own} numgen random mod 100 < 30", everywhere=True)


def lose_names(patient: Patient) -> None:
    """No name resolves any more, and a pause of the network then makes all members redial."""
    network = patient.network
    network.withdraw_names()
    network.drop({node: network.address for node in network.address})
    time.sleep(1.8)
    network.heal()


def starve(patient: Patient) -> None:
    def throttle() -> None:
        patient.member.signal(signal.SIGSTOP)
        time.sleep(0.35)
        patient.member.signal(signal.SIGCONT)
        time.sleep(0.005)
    repeat(throttle)


def set_clock_ahead(patient: Patient) -> None:
    patient.member.log_file.with_suffix(".clock").write_text("+365d\n")


def block_log(patient: Patient) -> None:
    patient.deaf.set()
    writer = os.open(patient.pipe, os.O_WRONLY | os.O_NONBLOCK)
    for _ in range(2):  # the reader takes one more piece
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(writer, b"\n" * 64)
        time.sleep(0.1)
    # Both leave a line in its log.
    patient.cluster.attempt("leader", "transfer", timeout=1)
    patient.cluster.attempt("leader", "transfer", patient.member.name, timeout=1)


def crash_again_and_again(patient: Patient) -> None:
    def crash() -> None:
        patient.member.kill()
        patient.member.wait()
        patient.member.start()
        time.sleep(1.5)
    repeat(crash)


FAULTS: dict[str, Callable[[Patient], None]] = {
    "firewall": lambda patient: patient.drop(f"tcp dport {{{{ {CLIENT_PORT}, {PEER_PORT} }}}}"),
    "peer-port": lambda patient: patient.drop(f"tcp dport {PEER_PORT}"),
    "client-port": lambda patient: patient.drop(f"tcp dport {CLIENT_PORT}"),
    "no-dials": lambda patient: patient.drop(f"ip saddr {{own}} tcp dport {PEER_PORT}", everywhere=True),
    "deaf": lambda patient: patient.drop("meta l4proto tcp"),
    "loss": lose_packets,
    "large-in": lambda patient: patient.drop("meta length > 1400"),
    "large-out": lambda patient: patient.drop("ip saddr {own} meta length > 1400", everywhere=True),
    "no-dns": lose_names,
    "delay": lambda patient: patient.network.delay(patient.member.name, 0.4),
    "slow-log": lambda patient: patient.delay_syncs("log", 300),
    "stuttering-log": lambda patient: patient.delay_syncs("log", 1100, every=4),
    "slow-state": lambda patient: patient.delay_syncs("state", 4000),
    "hung-log": lambda patient: patient.delay_syncs("log", FOREVER_MS),
    "hung-state": lambda patient: patient.delay_syncs("state", FOREVER_MS),
    "failing-log": lambda patient: patient.fail_syncs("log"),
    "failing-state": lambda patient: patient.fail_syncs("state"),
    "full": lambda patient: patient.member.disk.fill(),
    "starved": starve,
    "clock": set_clock_ahead,
    "blocked-log": block_log,
    "crash-loop": crash_again_and_again,
}
