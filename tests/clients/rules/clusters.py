"""Addresses of two clusters, from the start or after a restore. Each cluster would grant the same lock."""

import threading
import time

from table import CLIENTS, CUT, HTTP, LIBRARIES, SILENCE, always, in_turn, page, refusal, replacing, row

ORDERS = range(6)  # a client takes its addresses in a random order
RESOLVED = ["python", "asyncio", "node", "java"]  # whose drivers know the names of `host_name`
REFUSED = "^wrongCluster notApplied"
SILENT, STARTING = always("", SILENCE), threading.Lock()
DOWN = {"refusing": lambda proxy: proxy.down(), "cutting": lambda proxy: proxy.switch(always("", CUT)),
        "silent": lambda proxy: proxy.switch(SILENT)}
UNJOINED = {"unjoined": lambda proxy: proxy.switch(always("", refusal(503, "noQuorum", 0)))}


def both(s):
    return [s.proxy(), s.proxy(s.stage.foreign)]


def delayed(proxies, seconds):
    for proxy in proxies:
        proxy.delay = seconds
    return proxies


def expect_refusal(s, endpoints, *call):
    """An address that stalls for half a second has no say, so only a quicker success is wrong."""
    def is_refused():
        client, began = s.client(ENDPOINTS=endpoints), time.monotonic()
        (made := client.start(*call)).finish()
        if made.wait_for("ended").startswith("ok") and time.monotonic() > began + 0.5:
            return False
        return made.expect(f"{REFUSED} .*(different clusters|another cluster)")
    s.until("it is refused", is_refused)


def expect_own_cluster(s, endpoints):
    s.stage.open.request("PUT", f"/v1/kv/{s.name}", "own")
    for _ in ORDERS:
        s.client(ENDPOINTS=endpoints).call("get", s.name, expect="^ok own")


def seconds_to_read(s, endpoints):
    def measure(client):
        began = time.monotonic()
        client.call("get", "k")
        return time.monotonic() - began
    return sorted(measure(s.client(ENDPOINTS=endpoints)) for _ in ORDERS)


@row(CLIENTS, third={"absent": None} | DOWN)
def endpoints_without_a_majority_are_refused(s, third):
    proxies = both(s)
    if third:
        proxies.append(s.proxy())
        third(proxies[2])
    calls = [["put", s.name, "v"], ["lock", s.name]]
    for call in calls + [["lead", s.name], ["job", s.name], ["watch", s.name, 1]] * (s.kind in LIBRARIES and not third):
        expect_refusal(s, proxies, *call)


@row(HTTP, "timing")
def nothing_is_asked_of_either_cluster(s):
    client = s.client(ENDPOINTS=(proxies := both(s)))
    for call in [client.start(verb, s.name, 1) for verb in ("put", "lock", "lead", "job", "watch")]:
        call.expect(REFUSED)
    assert not any(proxy.sent("^(?!GET /(livez|v1/members))") for proxy in proxies)


@row(CLIENTS, "timing")
def majority_wins_although_another_cluster_responds_first(s):
    expect_own_cluster(s, [*delayed([s.proxy(), s.proxy()], 0.05), s.proxy(s.stage.foreign)])


@row(HTTP, fault=DOWN | UNJOINED)
def address_does_not_count_if_it_is(s, fault):
    fault(other := s.proxy())
    expect_own_cluster(s, [other, s.proxy()])


@row(HTTP)
def member_before_its_first_start_is_no_cluster(s):
    view = page(200, {"cluster": "0", "member": "1", "leader": None, "members": []}, 0)
    s.client(ENDPOINTS=s.proxy(script=in_turn("/v1/members", view))).call("put", s.name, "v")


@row(LIBRARIES, script={"passed_on": None, "removed": replacing("Coord-Cluster: .*\n", "")})
def running_client_keeps_to_its_cluster_if_its_header_is(s, script):
    (client := s.client(ENDPOINTS=(proxy := s.proxy(script=script)), STAY="true")).call("get", "k")
    proxy.switch(script, s.stage.foreign)
    client.call("get", "k", expect=REFUSED)
    if not script:
        client.call("put", s.name, "v", expect=REFUSED)
        client.call("lead", s.name, expect=REFUSED)
        assert s.kind not in ("node", "java") or proxy.sent(f"Coord-Cluster: {s.stage.open.id}")


@row(HTTP)
def balancers_may_answer_health_checks_themselves(s):
    expect_own_cluster(s, [s.proxy(script=always("^GET /livez", page(status))) for status in (200, 404)])


@row(HTTP, "timing")
def refusal_does_not_outlast_its_cause(s):
    client = s.client(ENDPOINTS=(proxies := both(s)))
    client.call("get", "k", expect=REFUSED)
    proxies[1].switch(target=s.stage.open)
    s.until("it works", lambda: client.start("put", s.name, "v").wait_for("ended").startswith("ok"))


@row(HTTP, "timing")
def endpoints_are_compared_even_if_all_are_slow(s):
    s.client(ENDPOINTS=delayed(both(s), 1.5)).call("lock", s.name, expect=REFUSED)


def expect_refusal_after_an_outage(s, endpoints, proxies):
    for proxy in proxies:
        DOWN["cutting"](proxy)
    call = s.client(ENDPOINTS=endpoints).start("lock", s.name)
    s.until("it has tried again", lambda: all(proxy.dials > 1 for proxy in proxies))
    for proxy in proxies:
        proxy.script = None
    call.finish()
    call.expect(REFUSED)


@row(HTTP, "timing")
def endpoints_are_compared_when_they_return_after_an_outage(s):
    expect_refusal_after_an_outage(s, proxies := both(s), proxies)


@row(HTTP, "timing")
def silent_address_costs_little_and_nothing_beside_a_majority(s):
    own, silent, dead = s.proxy(), s.proxy(script=SILENT), s.proxy()
    dead.down()
    for others, most in ([silent], 2.5), ([silent, s.proxy()], 1.5), ([dead], 0.5):
        assert (times := seconds_to_read(s, [own, *others]))[-1] < most, times
    # In two of three orders, Python asks the silent address before it has a majority.
    endpoints = [own, silent, s.proxy()]
    assert any(seconds_to_read(s, endpoints)[0] < 0.5 for _ in range(6))


@row(["node"], "timing")
def callers_with_a_short_timeout_reach_a_slow_member_beside_a_silent_one(s):
    for _ in ORDERS:
        client = s.client(ENDPOINTS=[*delayed([s.proxy()], 0.3), s.proxy(script=SILENT)], TIMEOUT="500ms")
        assert any(client.start("get", "k").wait_for("ended") == "ok v" for _ in range(3))


@row(RESOLVED)
def name_with_the_addresses_of_two_clusters_is_refused(s):
    name, proxies = s.host_name(s.stage.open, s.stage.foreign)
    delayed(proxies[1:], 0.1)
    for _ in ORDERS[::2]:
        for endpoints in name, [name, s.stage.open]:
            expect_refusal(s, endpoints, "lock", s.name)


@row(RESOLVED, "timing")
def addresses_of_a_name_are_compared_when_they_return_after_an_outage(s):
    expect_refusal_after_an_outage(s, *s.host_name(s.stage.open, s.stage.foreign))


@row(RESOLVED, "timing", targets={"foreign": ["foreign"] * 3, "mixed": ["foreign", "open"]})
def name_counts_once_for_the_majority(s, targets):
    name, _ = s.host_name(*(getattr(s.stage, each) for each in targets))
    expect_own_cluster(s, [name, *delayed([s.proxy(), s.proxy()], 0.05)])


@row(RESOLVED)
def address_of_a_name_does_not_count_if_it_is_dead_silent_or_unjoined(s):
    name, proxies = s.host_name(*[s.stage.open] * 4)
    for fault, proxy in zip([DOWN["refusing"], DOWN["silent"], *UNJOINED.values()], proxies):
        fault(proxy)
    expect_own_cluster(s, name)


@row(RESOLVED, "timing", fault={"dead": DOWN["refusing"], "silent": DOWN["silent"]})
def address_of_a_name_delays_nothing_if_most_respond(s, fault):
    name, proxies = s.host_name(*[s.stage.open] * 3)
    fault(proxies[2])
    is_python = s.kind in ("python", "asyncio")  # which waits for a silent address, but not for a dead one
    assert seconds_to_read(s, name)[0] < (2 if is_python and fault is DOWN["silent"] else 0.4)


@row(["python", "asyncio"], "timing")
def wait_for_a_silent_address_of_a_name_leaves_time_for_the_call(s):
    """Only the address that the client greets first responds."""
    name, proxies = s.host_name(s.stage.open, s.stage.open)
    greeted = {}
    for proxy in proxies:
        proxy.script = lambda request, own=proxy: None if greeted.setdefault("first", own) is own else SILENT(request)
    s.client(ENDPOINTS=name, TIMEOUT="400ms").call("get", "k")


@row(["node", "java"])
def name_with_one_address_is_not_compared(s):
    name, [proxy] = s.host_name(s.stage.open)
    s.client(ENDPOINTS=name, STAY="true").call("get", "k")
    assert proxy.requests == proxy.sent("^GET /v1/kv")


def start_waits(s, endpoints, ttl):
    """Each call that outlasts outages, with a client of its own. A burst of them all would overload the proxy."""
    member, taken, calls = s.stage.open, f"{s.name}.taken", []
    holder, revision = s.client(ENDPOINTS=member), member.request("PUT", f"/v1/kv/{s.name}", "").json()["revision"]
    for verb in "lock", "lead":
        holder.hold(verb, taken)
    for verb, sign in [("lead", "granted"), ("join", "granted"), ("watch", "started"), ("view", "started"),
                       ("observe", "started"), ("lock", ("locks", 1)), ("job", ("locks", 2)),
                       ("lead", ("elections", 1))]:
        client, waits = s.client(ENDPOINTS=endpoints, TIMEOUT="10s", ttl=ttl), isinstance(sign, tuple)
        with STARTING:
            client.call("get", "k")
            calls.append(call := client.start(verb, taken if waits else s.name, revision))
            s.until(f"{call.title} runs", lambda: call.texts(sign) if not waits else
                    len(member.request("GET", f"/v1/{sign[0]}/{taken}").json()["waiters"]) == sign[1])
    time.sleep(3)  # a stream has no event for its first response
    return calls


STAYS_DOWN = {"refusing": DOWN["refusing"], "silent": DOWN["silent"]}


@row(["node", "java"], "timing", fault=STAYS_DOWN, seconds=[40])
@row(["python", "asyncio", "go", "libcoord"], "slow", fault=STAYS_DOWN, seconds=[80])
def restore_ends_every_wait_although_one_address_stays(s, fault, seconds):
    for proxy in (proxies := [s.proxy() for _ in range(3)]):
        proxy.members = proxies if s.kind in ("python", "asyncio") else None  # or else they are aliases
    calls = start_waits(s, proxies, 60)
    reporter, began = s.client(ENDPOINTS=proxies).hold("job", f"{s.name}.job"), time.monotonic()
    fault(proxies[0])
    for proxy in proxies[1:]:
        proxy.switch(target=s.stage.foreign)
    reporter.finish()
    for call in calls + [reporter] * (s.kind == "node"):
        call.expect("^wrongCluster", seconds=100)
        # The cluster may return for 30 s. A holder notices only at its next renewal, or in Node.js at its deadline.
        most = 80 if call in calls[:2] else seconds
        assert 30 <= call.changed_at - began <= most, f"{call.title} ends after {call.changed_at - began:.0f} s"
    reporter.expect("^(?!ok)")


@row(HTTP, "slow", outages={"add_up_to_a_long_one": [20, 20], "leave_a_member_without_quorum": [50]})
def foreign_address_ends_no_wait_during_outages_that(s, outages):
    own, other = s.proxy(), s.proxy()
    calls, client = start_waits(s, [own, other], 120), s.client(ENDPOINTS=[own, other])
    client.call("get", "k")
    other.switch(target=s.stage.foreign)
    for count, seconds in enumerate(outages, 1):
        own.switch(always("", CUT if seconds < 30 else refusal(503, "noQuorum", s.stage.open.id)))
        time.sleep(seconds)
        own.switch()
        client.call("put", s.name, "v")
        calls[2].wait_for("saw", count)
        time.sleep(8)  # for the pauses of the other waits
    for call in calls:
        call.expect_running()


@row(HTTP, "slow")
def client_that_was_idle_since_an_outage_tries_all_its_addresses_again(s):
    own, other = s.proxy(), s.proxy()
    clients = [s.client(ENDPOINTS=[own, other], TIMEOUT="5s") for _ in ORDERS]
    for client in clients:
        with STARTING:
            client.call("get", "k")
    own.down()
    other.switch(target=s.stage.foreign)
    for call in [client.start("get", "k") for client in clients]:
        call.expect("^(?!ok)")
    own.up()
    time.sleep(35)
    for client in clients:
        client.call("get", "k")
