"""The situations. A row is one fault in one surroundings; in it, every client plays every moment."""

import dataclasses
import random

from . import faults, scenes
from .balancers import Haproxy, Nginx
from .site import Surroundings

SURROUNDINGS = {
    "direct": Surroundings(),
    "tls": Surroundings(names=True, tls=True),
    "distant": Surroundings(distant=True, tls=True),
    "nginx": Surroundings(balancer=Nginx),
    "nginx-close": Surroundings(balancer=Nginx, keep_alive=False),
    "haproxy": Surroundings(balancer=Haproxy),
    "haproxy-close": Surroundings(balancer=Haproxy, keep_alive=False),
}
# Each with what it adds to the surroundings.
FAULTS = {
    "leader-killed": (faults.leader_killed, {}),
    "leader-hung": (faults.leader_hung, {}),
    "follower-hung": (faults.follower_hung, {}),
    "leader-cut-off": (faults.leader_cut_off, {}),
    "short-outage": (faults.short_outage, {}),
    "long-outage": (faults.long_outage, {}),
    "outage-until-loss": (faults.outage_until_loss, {}),
    "proxy-errors": (faults.proxy_errors, {}),
    "dns-down": (faults.dns_down, {"names": True}),
    "dns-slow": (faults.dns_slow, {"names": True}),
    "certificate": (faults.certificate_rotated, {"tls": True, "client_certificate": True}),
    "password": (faults.password_rotated, {"password": True}),
    "silence": (faults.silence, {}),
    "pause": (faults.pause, {}),
    "break": (faults.broken, {}),
}
MOMENTS = {
    "acquiring": [scenes.acquiring],
    "waiting": [scenes.waiting, scenes.succeeding, scenes.cancelling, scenes.timing_out],
    "holding": [scenes.holding, scenes.holding],
    "releasing": [scenes.releasing],
}
# The kind, and whether it has a delay. Neighbours differ in the delay, so each row has a holder with and without.
TERMS = [("lock", False), ("lock", True), ("elect", False), ("elect", True)]
ROWS = [f"{place}/{fault}" for fault in FAULTS for place, surroundings in SURROUNDINGS.items()
        if fault != "proxy-errors" or surroundings.balancer]


def surroundings_of(row):
    place, fault = row.split("/")
    return dataclasses.replace(SURROUNDINGS[place], **FAULTS[fault][1])


def fault_of(row):
    return FAULTS[row.split("/")[1]][0]


def parts_of(row, client):
    """Yields the moment, the scene and its terms, which rotate from row to row."""
    place, fault = row.split("/")
    turn = list(SURROUNDINGS).index(place) + list(FAULTS).index(fault)
    for moment, plays in MOMENTS.items():
        for play in plays:
            turn += 1
            if (client, play) != ("python", scenes.cancelling):  # a thread cannot be interrupted
                yield moment, play, TERMS[turn % len(TERMS)]


def sample(rows, count, seed, turn=0):
    """Repeats a surroundings or a fault only if it must. Each turn takes the rows after those of the turn before."""
    rest, chosen = random.Random(seed).sample(rows, len(rows)), []
    while rest:
        used = [part for row in chosen for part in row.split("/")]
        chosen.append(min(rest, key=lambda row: sum(map(used.count, row.split("/")))))
        rest.remove(chosen[-1])
    first = turn * count % len(chosen)
    return (chosen[first:] + chosen[:first])[:count]
