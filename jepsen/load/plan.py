"""The choices that a seed draws, and the keys and values that follow from them."""

from __future__ import annotations

import random
from dataclasses import asdict, dataclass
from functools import cached_property
from typing import Any

MIB = 1 << 20
COMMON = "put create get list count txn-put txn-get purge malformed watch stream lock connect".split()
KEY_VALUE = [*COMMON, *"swap claim delete sort replay lease leases".split()]
OPERATIONS = {"native": [*KEY_VALUE, "history", "search", "group"],
              "http": [*KEY_VALUE, "history", "search", "group", "activity"],
              "etcd": [*KEY_VALUE, "range-stream"],
              "zookeeper": COMMON}
# ZooKeeper's limit is on the packet, which also holds the path.
VALUE_BYTES_MAX = {"native": MIB, "http": MIB, "etcd": 3 * MIB // 2, "zookeeper": MIB - 8192}
STORED_BYTES_MAX = 24 * MIB  # stored in about a second
REQUESTS_MAX = 20_000  # in flight on all connections; one core starts them within a second
# A value that is listed twice is twice as likely. The extremes find most.
CHOICES: dict[str, list[Any]] = {
    "protocol": list(OPERATIONS),
    "at": ["leader", "follower", "followers", "all"],
    "connections": [1, 4, 20, 300, 2000],
    "in_flight": [1, 10, 100, 1000],
    "key_bytes": [20, 20, 200, 4096],
    "sent_bytes": [10, 4000, 60_000, 200_000, 2 * MIB, 2 * MIB],
    "stored_bytes": [10, 4000, 60_000, 200_000, 2 * MIB, 2 * MIB],
    "keys": [1, 1000, 100_000, 100_000],
    "batch": [1, 16, 127],
    "content": ["text", "zeros", "random"],
    "answers": ["read", "read", "read", "read", "ignored", "abandoned"],
    "leaks": [0, 1],
    "mbit": [0, 0, 1000, 100, 30, 20],
    "rtt_ms": [0, 0, 10, 60, 150],
    "disk": ["warm", "warm", "cold"],
    "users": [0, 1],
    "quiet_bytes": [10, 4000, 60_000, 70_000, 200_000, 2 * MIB],  # above 64 KiB, a request has another queue
    "learner_mbit": [0, 0, 0, 0, 20, 10],
    "voters": [3, 3, 5],
    "far_mbit": [0, 0, 0, 0, 50, 20],
    "ttl_s": [5, 5, 5, 10, 10, 15, 30, 60],
    "burst_mb": [0, 0, 15, 25],
    "fault": ["none", "none", "none", "stall", "stall", "kill-follower", "kill-follower", "kill-learner"],
    "stall_s": [4, 8, 8, 12, 22],
    "scattered": [0, 1000],
}


@dataclass(frozen=True)
class Plan:
    protocol: str
    operation: str  # or several, joined by "+", which alternate on each connection
    at: str
    connections: int
    in_flight: int  # on each connection
    key_bytes: int
    sent_bytes: int  # of a value that the neighbour writes
    stored_bytes: int  # of each value that is stored beforehand, and so of results
    keys: int  # stored beforehand
    batch: int  # operations in a transaction, as far as they fit
    content: str  # of values; JSON needs six bytes for a zero
    answers: str
    leaks: int
    mbit: int  # between two members, in each direction; 0 is unlimited
    rtt_ms: int
    disk: str
    users: int
    quiet_bytes: int  # of a value that a quiet user writes, as far as its protocol allows
    learner_mbit: int  # between a distant learner and each voter; with 0 there is no learner
    voters: int
    far_mbit: int  # of the links to the largest minority of the voters, which is then distant; 0 if none is
    ttl_s: int  # the shortest among the holders
    burst_mb: int  # written at once, in equal shares at all members
    fault: str
    stall_s: int  # if that is the fault
    scattered: int  # keys on a cold disk that the neighbour overwrites; as many end with one lease

    def __str__(self) -> str:
        return " ".join(f"{name}={value}" for name, value in asdict(self).items())

    @cached_property
    def operations(self) -> list[str]:
        return self.operation.split("+")

    @cached_property
    def sent(self) -> bytes:
        return self.value(self.sent_bytes)

    def value(self, size: int) -> bytes:
        return {"text": b"v" * size, "zeros": bytes(size), "random": random.Random(0).randbytes(size)}[self.content]

    def key(self, folder: str, number: int) -> bytes:
        return f"busy/{folder}/{number:07}".ljust(self.key_bytes, "k").encode()

    def fitting(self, value_bytes: int, wanted: int) -> int:
        """How many such values fit in one request or result of any protocol, with 100 bytes of framing for each."""
        return max(1, min(wanted, 1_000_000 // (self.key_bytes + value_bytes + 100)))

    def keys_to_read(self, variant: int) -> list[bytes]:
        numbers = random.Random(variant).choices(range(self.keys), k=self.fitting(self.stored_bytes, self.batch))
        return [self.key("stored", number) for number in numbers]

    def keys_to_write(self, variant: int) -> list[bytes]:
        return [self.key("sent", variant + number) for number in range(self.fitting(self.sent_bytes, self.batch))]


def draw(seed: int, overrides: dict[str, Any]) -> Plan:
    """An override changes only its own choice, and those that it limits."""
    chance = random.Random(seed)
    drawn = {name: chance.choice(values) for name, values in CHOICES.items()} | overrides
    drawn["operation"] = "+".join(chance.sample(OPERATIONS[drawn["protocol"]], chance.choice([1, 1, 2])))
    for size in "sent_bytes", "stored_bytes":
        drawn[size] = min(drawn[size], VALUE_BYTES_MAX[drawn["protocol"]])
    drawn["keys"] = min(drawn["keys"], STORED_BYTES_MAX // (drawn["key_bytes"] + drawn["stored_bytes"] + 100))
    drawn["in_flight"] = min(drawn["in_flight"], REQUESTS_MAX // max(drawn["connections"], 1))
    if drawn["mbit"] == 20:  # a write of 1 MB that takes turns with a flood needs about all the time that it may take
        drawn["quiet_bytes"] = min(drawn["quiet_bytes"], 200_000)
    if drawn["disk"] != "cold":
        drawn["scattered"] = 0
    if drawn["fault"] == "kill-learner" and not drawn["learner_mbit"]:
        if "learner_mbit" in overrides:
            drawn["fault"] = "kill-follower"
        else:
            drawn["learner_mbit"] = 20
    if drawn["learner_mbit"]:
        drawn["users"] = 1  # so that a renewal needs a right, which the lagging learner cannot check
    return Plan(**drawn | overrides)
