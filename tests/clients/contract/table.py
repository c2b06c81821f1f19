"""The situations. A row is one fault in one surroundings; in it, every client plays every moment.

Only holders meet the faults of SLOWNESS. In the further rows the surroundings are `direct`, and the first word is
the user's code, what happens to a fleet, `jobs`, `loads`, `nests`, `clusters` or `restore`.
"""

import dataclasses
import itertools
import random
from functools import partial

from . import clusters, faults, jobs, loads, loop_scenes, pages, scenes
from .balancers import Haproxy, Nginx
from .clients import CLIENTS, PYTHON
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
# The cluster is slow, but works. Each also has the surroundings in which it occurs.
SLOWNESS = {
    "slow-renewals": (faults.slow_renewals, {"relayed": True}, ["direct", "nginx", "haproxy"]),
    # With a longer TTL, the clients would repeat the request before the grant is late enough.
    "slow-grant": (faults.slow_grant, {"relayed": True, "ttl": 4, "timeout": 1.25}, ["direct"]),
    "lag-break": (faults.broken_in_lag, {"relayed": True, "password": True, "stay_at": (2, 3)}, ["direct"]),
    "lag-break-alone": (faults.broken_in_lag, {"relayed": True, "password": True, "stay_at": (2,)}, ["direct"]),
}
# A gateway responds with its own page: until all locks are lost, or so briefly that none may be.
PAGES = {f"{'brief-' * briefly}{kind}-page": (partial(faults.paging, page=page, briefly=briefly), {"relayed": True})
         for kind, page in (("json", faults.JSON_PAGE), ("html", faults.HTML_PAGE)) for briefly in (False, True)}
# The clients' endpoints, by the addresses of site.py.
CLUSTERS = {
    "two": (faults.without_majority, {"endpoints": ("127.0.1.1", "127.0.6.1")}),
    "three": (faults.without_majority, {"endpoints": ("127.0.1.1", "127.0.6.1", "127.0.6.2")}),
    "one-name": (faults.without_majority, {"endpoints": ("127.0.1.1", "127.0.6.1"), "one_name": True}),
    "one-name-for-all": (faults.member_silent,
                         {"endpoints": ("127.0.1.1", "127.0.1.2", "127.0.1.3"), "one_name": True}),
    "majority": (faults.member_dead,
                 {"endpoints": ("127.0.1.1", "127.0.1.2", "127.0.1.3", "127.0.2.3", "127.0.6.1")}),
    "one-dead": (faults.member_dead, {"endpoints": ("127.0.1.1", "127.0.1.2", "127.0.1.3")}),
    "one-silent": (faults.member_silent, {"endpoints": ("127.0.1.1", "127.0.1.2", "127.0.1.3")}),
}
# What n1's address does afterwards. A client that stays at n1 and n2 has only one address that responds.
RESTORES = {f"one-{of}{does}": (partial(faults.restored, silent=does == "hangs"), {"stay_at": stay_at})
            for of, stay_at in (("", ()), ("of-two-", (1, 2))) for does in ("refuses", "hangs")}
# What work does that ignores its signal, with the faults that it meets and its scenes.
STUBBORN = {
    "lingers": (["break", "kill"], [scenes.lingering]),
    "overwrites": (["break", "kill"], [scenes.overwriting, scenes.overwriting_knowingly]),
    "hurries": (["slow-responses"], [scenes.hurrying]),
}
ALL_FAULTS = FAULTS | PAGES | SLOWNESS | CLUSTERS | RESTORES | {
    "kill": (faults.killed, {}), "slow-responses": (faults.slow_responses, {"relayed": True})}
# For each fault: whether the inner lock or job has a long TTL, and the holds that an operator breaks. With a long TTL,
# the inner hold outlasts a silence, and only its release reveals its break.
NESTS = {
    "break": [(False, ("outer",)), (False, ("inner",)), (False, ("outer", "inner")), (True, ("outer", "inner"))],
    "silence": [(False, ()), (True, ())],
    "pause": [(False, ()), (True, ())],
}
MOMENTS = {
    "acquiring": [scenes.acquiring],
    "waiting": [scenes.waiting, scenes.succeeding, scenes.cancelling, scenes.timing_out],
    "holding": [scenes.holding, scenes.holding],
    "releasing": [scenes.releasing],
}
# The kind, and whether it has a delay. Neighbours differ in the delay, so each row has a holder with and without.
TERMS = [("lock", False), ("lock", True), ("elect", False), ("elect", True)]
# The kind, and whether it has the options for production: a handler for errors, and an id.
LOOP_TERMS = [("lead", False), ("join", False), ("lead", True), ("join", True)]
# What the user's code does during the fault, and the clients in which it can.
CODES = {
    "throws": CLIENTS,
    "hangs": CLIENTS,  # ignores its signal
    "threads": CLIENTS,  # works in another thread, or in a child process
    "blocks-log": CLIENTS,  # standard error is a full pipe; libcoord writes to it in on_joined and on_retry
    "blocks-on-error": ["libcoord", *PYTHON, "go", "node", "java"],
    "blocks-watch": ["libcoord"],  # in a watch's callback
    "blocks-stop": ["libcoord"],  # in a std::stop_callback of each grant
    "return": ["libcoord", *PYTHON, "go", "java"],  # from main, while another thread or task runs the loop
    "exit": ["libcoord", *PYTHON, "go", "node", "java"],  # from the work
    "uncaught": CLIENTS,
    "sigterm": CLIENTS,  # with a handler that leaves
    "ctrl-c": CLIENTS,  # without a handler
    "sigkill": CLIENTS,
}
FLEETS = {
    "poison": loop_scenes.poisoned,
    "sick-host": loop_scenes.sick,
    "crash-loop": loop_scenes.crashing,
    "stop-first": loop_scenes.stopping_first,
    "start-first": loop_scenes.starting_first,
    "no-return": loop_scenes.not_returning,
}
JOB_FAULTS = ["leader-killed", "leader-hung", "leader-cut-off", "long-outage", "silence", "pause", *PAGES]
SEED = 350  # of a sample, by default
# Each with the clients' timeout, in TTLs of 10 s.
LOADS = {"backlog": (loads.backlog, 0.5), "burst": (loads.burst, loads.BURST_SECONDS / 10)}
ROWS = [*(f"{place}/{fault}" for fault in FAULTS for place, surroundings in SURROUNDINGS.items()
          if fault != "proxy-errors" or surroundings.balancer),
        *(f"{place}/{fault}" for fault, (_, _, places) in SLOWNESS.items() for place in places),
        *(f"{code}/{fault}" for fault in ("leader-killed", "silence", "break") for code in CODES
          if fault != "break" or code not in loop_scenes.EXITS),
        *(f"{code}/{fault}" for code, (meets, _) in STUBBORN.items() for fault in meets),
        *(f"{fleet}/leader-killed" for fleet in FLEETS),
        *(f"jobs/{fault}" for fault in JOB_FAULTS),
        *(f"direct/{fault}" for fault in PAGES),
        *(f"nests/{fault}" for fault in NESTS),
        *(f"clusters/{fault}" for fault in CLUSTERS),
        *(f"restore/{fault}" for fault in RESTORES),
        *(f"loads/{load}" for load in LOADS)]


def surroundings_of(row):
    place, fault = row.split("/")
    if place == "loads":
        return Surroundings(tls=True, ttl=10, timeout=LOADS[fault][1])
    return dataclasses.replace(SURROUNDINGS.get(place, Surroundings()), **ALL_FAULTS[fault][1])


def fault_of(row):
    return ALL_FAULTS[row.split("/")[1]][0]


def name_of(play):
    if isinstance(play, partial):
        return "-".join([play.keywords["code"], *play.keywords["breaks"]])
    return play.__name__


def code_of(row):
    return "plain" if (first := row.split("/")[0]) in SURROUNDINGS else first


def runs_alone(row):
    """Whether its limits do not grow with --ttl, so that it cannot bear other rows beside it."""
    return bool(surroundings_of(row).ttl)


def parts_of(row, client):
    """Yields the moment, the scene and its terms, which rotate from row to row."""
    place, fault = row.split("/")
    if place not in SURROUNDINGS:
        if place == "blocks-log":
            yield "holding", scenes.holding, TERMS[0]
        elif place in STUBBORN:
            # Six holds, because Python shares sessions beyond four.
            terms = [*TERMS, ("job", False), ("job", True)] if place == "lingers" else [*TERMS[::2], ("job", False)]
            for play, each in itertools.product(STUBBORN[place][1], terms):
                if (client, play) != ("coordctl", scenes.overwriting):  # the signal would end the write's process
                    yield "holding", play, each
        elif place == "clusters":
            for kind in "lock", "elect", "lock":
                yield "acquiring", clusters.contending, (kind, False)
        elif place == "restore":
            yield "waiting", clusters.queueing, ("lock", False)
            yield "watching", clusters.following, ("watch", False)
        return
    if fault in SLOWNESS:
        for terms in TERMS:
            yield "holding", scenes.starting if fault == "slow-grant" else scenes.holding, terms
        return
    if fault in PAGES:
        for play, kind in (pages.calling, "put"), (pages.calling, "get"), (pages.watching, "watch"):
            yield play.__name__, play, (kind, False)
    turn = list(SURROUNDINGS).index(place) + list(ALL_FAULTS).index(fault)
    for moment, plays in MOMENTS.items():
        for play in plays:
            turn += 1
            if (client, play) != ("python", scenes.cancelling):  # a thread cannot be interrupted
                yield moment, play, TERMS[turn % len(TERMS)]


def loops_of(row, client):
    """Yields the scenes of lead, join and view, each with its terms."""
    place, fault = row.split("/")
    if fault in SLOWNESS:
        if fault != "slow-grant":  # a loop would open the session before the fault
            for kind in "lead", "join":
                yield loop_scenes.staying, (kind, True)
    elif place in SURROUNDINGS:
        turn = list(SURROUNDINGS).index(place) + list(ALL_FAULTS).index(fault)
        yield loop_scenes.staying, LOOP_TERMS[turn % 4]
        yield loop_scenes.leaving, LOOP_TERMS[(turn + 1) % 4]
        if client != "coordctl":
            yield loop_scenes.viewing, ("view", False)
    elif place == "lingers":
        for kind in "lead", "join":
            yield loop_scenes.lingering, (kind, False)
    elif place == "nests":
        for (long, breaks), kind in itertools.product(NESTS[fault], ["lock", "job"]):
            yield partial(loop_scenes.nesting, code=f"nests-{'long-' * long}{kind}", breaks=breaks), ("lead", False)
    elif place == "restore":
        yield clusters.standing_by, ("lead", False)
        for kind in ["lead", "join"] + ["view"] * (client != "coordctl"):
            yield clusters.looping, (kind, kind != "view")
    elif place in FLEETS:
        yield FLEETS[place], ("join", True)
    elif client in CODES.get(place, []):
        exits = place in loop_scenes.EXITS
        for play in [loop_scenes.exiting] if exits else [loop_scenes.staying, loop_scenes.leaving]:
            for kind in "lead", "join":
                if (client, kind, place) != ("coordctl", "lead", "throws"):  # `elect` has no --keep-going
                    yield play, (kind, not exits)


def jobs_of(row):
    """Yields the scenes of jobs, each with the way in which its calls name their run."""
    place, fault = row.split("/")
    if place == "jobs":
        for turn, play in enumerate([jobs.completing, jobs.failing, jobs.working], JOB_FAULTS.index(fault)):
            yield play, ["id", "window"][turn % 2]
        if fault in PAGES:
            yield jobs.calling, "id"
    elif place == "restore":
        yield clusters.awaiting_run, "id"


def load_of(row, client):
    """coordctl has none, because it makes one call in each process."""
    place, load = row.split("/")
    return LOADS[load][0] if place == "loads" and client != "coordctl" else None


def concerns(row, client):
    return any([load_of(row, client), *parts_of(row, client), *loops_of(row, client), *jobs_of(row)])


def sample(rows, count, seed, turn=0):
    """Repeats a surroundings or a fault only if it must. Each turn takes the rows after those of the turn before."""
    rest, chosen = random.Random(seed).sample(rows, len(rows)), []
    while rest:
        used = [part for row in chosen for part in row.split("/")]
        chosen.append(min(rest, key=lambda row: sum(map(used.count, row.split("/")))))
        rest.remove(chosen[-1])
    first = turn * count % len(chosen)
    return (chosen[first:] + chosen[:first])[:count]
