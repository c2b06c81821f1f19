"""The clients that do not follow the leader keep the other members as a reserve. moving.py has what all clients do."""

import time
from dataclasses import dataclass

from table import CUT, SILENCE, always, in_turn, page, refusal, row

RESERVING = ["node", "java"]
FETCH = r"(?s)^GET /v1/members.*Coord-Cluster"
PROBE, API = "^GET /readyz", "^[A-Z]+ /v1/(?!members)"


@dataclass
class Unresolvable:
    """A member's address in another network, as Compose's from the host."""

    port: int

    def __str__(self):
        return f"member{self.port}.test:4701"


def announce(s, client, own, members, version):
    """Returns when the client has this list."""
    answered = []
    for proxy in own:
        proxy.members, proxy.version = members, version
        proxy.script = always(FETCH, lambda text: answered.append(text) or text)
    client.call("get", "k")
    s.until("it has fetched the list", lambda: answered)
    client.call("get", "k")


def connect(s, own, members, **settings):
    for proxy in members:
        proxy.members, proxy.version = members, 1
    announce(s, client := s.client(endpoints=own, **settings), own, members, 1)
    return client


def await_use(s, client, proxy):
    def is_used():
        count = len(proxy.sent("^GET /v1/kv"))
        client.call("get", "k")
        return len(proxy.sent("^GET /v1/kv")) > count
    s.until("it reads there", is_used)


FAULTS = {
    "refuses": lambda s, proxy: proxy.down(),
    "hangs": lambda s, proxy: proxy.switch(always("", SILENCE)),
    "has_no_backend": lambda s, proxy: proxy.switch(always("", page(503))),
    "is_cut_off": lambda s, proxy: proxy.switch(always("", refusal(503, "noQuorum", s.stage.open.id))),
    "is_removed": lambda s, proxy: proxy.switch(always("", refusal(503, "noQuorum", 0))),
    "is_another_clusters": lambda s, proxy: proxy.switch(target=s.stage.foreign),
}


@row(RESERVING, fault=FAULTS)
def member_stands_in_until_the_own_address_returns(s, fault):
    own, member = s.proxy(), s.proxy()
    hold = (client := connect(s, [own], [member])).hold("lock", s.name)
    fault(s, own)
    client.call("put", s.name, "v")
    assert member.requests[0] in member.sent(PROBE) and member.sent("^PUT")
    own.up()
    own.switch(target=s.stage.open)
    await_use(s, client, own)
    hold.finish()
    hold.expect()


@row(RESERVING)
def local_reads_at_a_member_that_is_cut_off_do_not_keep_writes_from_the_reserve(s):
    own, member = s.proxy(), s.proxy()
    client = connect(s, [own], [member])
    own.switch(always("^(?!GET /v1/kv)", refusal(503, "noQuorum", s.stage.open.id)))
    call = client.start("put", s.name, "v")

    def writes_at_the_member():
        client.call("get", "k")
        return member.sent("^PUT")
    s.until("it uses the reserve", writes_at_the_member)
    call.expect()


@row(RESERVING)
def client_returns_to_a_proxy_that_passes_on_only_the_api(s):
    own, member = s.proxy(), s.proxy()
    client = connect(s, [own], [member])
    own.down()
    await_use(s, client, member)
    own.script = always("^GET /(?!v1/)", page(404))
    own.up()
    await_use(s, client, own)


@row(RESERVING, form={"in_code": {"stay": "true"}, "variable": {"STAY": "true"}})
def client_that_stays_has_no_reserve(s, form):
    own, member = s.proxy(), s.proxy()
    own.members = [member]
    (client := s.client(endpoints=own, **form)).call("get", "k")
    time.sleep(3)  # a fetch would be due
    own.down()
    call = client.start("get", "k")
    time.sleep(2)  # and a probe
    own.up()
    call.expect()
    assert not own.sent(FETCH) and member.dials == 0


@row(RESERVING)
def another_cluster_in_the_reserve_gets_only_anonymous_probes(s):
    own, foreign = s.proxy(s.stage.guarded), s.proxy(s.stage.foreign)
    client = connect(s, [own], [foreign], token=s.stage.guarded.token)
    own.down()
    call = client.start("put", s.name, "v")
    s.until("it has probed twice", lambda: len(foreign.requests) >= 2)
    own.up()
    call.expect()
    assert foreign.requests == foreign.sent(PROBE) and not foreign.sent("(?i)authorization")


@row(RESERVING)
def client_at_two_learners_stays_at_the_second_when_the_first_is_removed(s):
    first, second, voter = s.proxy(), s.proxy(), s.proxy()
    client = connect(s, [first, second], [voter, first, second])
    announce(s, client, [first, second], [voter, second], 2)
    s.until("it probes the reserve", lambda: voter.sent(PROBE))
    first.down()
    await_use(s, client, second)
    second.down()
    await_use(s, client, voter)
    second.up()
    await_use(s, client, second)


@row(RESERVING)
def older_list_does_not_replace_a_newer_one(s):
    own, old, new = s.proxy(), s.proxy(), s.proxy()
    client = connect(s, [own], [old])
    announce(s, client, [own], [new], 5)
    dials = old.dials
    fetches, own.members, own.version = len(own.sent(FETCH)), [old], 6
    own.script = always(FETCH, lambda text: text.replace("Coord-Members: 6", "Coord-Members: 4"))
    client.call("get", "k")
    s.until("it asks again", lambda: len(own.sent(FETCH)) >= fetches + 2)
    own.down()
    await_use(s, client, new)
    assert old.dials == dials


@row(RESERVING)
def balancer_gets_a_new_connection_although_many_members_are_listed(s):
    """The balancer has tied the open connections to a member without a quorum."""
    client = connect(s, [own := s.proxy()], [Unresolvable(number) for number in range(5)])
    tied = own.dials
    own.script = lambda request: refusal(503, "noQuorum", s.stage.open.id) if request.connection <= tied else None
    client.call("put", s.name, "v")


@row(RESERVING, "timing")
def lost_connection_to_a_balancer_leads_to_no_member(s):
    own, member = s.proxy(), s.proxy()
    client = connect(s, [own], [member])
    own.switch(in_turn("^GET /v1/kv", CUT))
    client.call("get", "k")
    time.sleep(2)
    assert member.dials == 0


@row(RESERVING, "timing")
def balancer_that_stalls_costs_no_lock_while_the_members_are_silent(s):
    own, members = s.proxy(), [s.proxy(script=always("", SILENCE)) for _ in range(5)]
    hold = (client := connect(s, [own], members, ttl=10)).hold("lock", s.name)
    own.script = always("", SILENCE)
    call = client.start("get", "k")
    time.sleep(3)
    own.script = None
    call.expect(seconds=2)
    time.sleep(10)
    hold.expect_running()
    assert all(member.sent(PROBE) and not member.sent(API) for member in members)


@row(RESERVING, "timing", count=[1, 2, 3])
def holder_keeps_its_lock_when_all_its_addresses_fall_silent(s, count):
    own, member = [s.proxy() for _ in range(count)], s.proxy()
    hold = connect(s, own, [member], ttl=10).hold("lock", s.name)
    for proxy in own:
        proxy.script = always("", SILENCE)
    time.sleep(12)
    hold.expect_running()
