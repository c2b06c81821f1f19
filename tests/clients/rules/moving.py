"""The members get new addresses while a client runs. ../move_test.py moves a real cluster."""

import subprocess
import time

from harness import BIN, ENVIRONMENT
from table import CLIENTS, HTTP, LIBRARIES, SILENCE, always, row

FETCH = "^GET /v1/members"
FOLLOWING = ["python", "asyncio", "go"]  # the leader; reserve.py has the other clients over HTTP
MODES = {"discovering": {}, "staying": {"STAY": "true"}}
REREAD = 2.5  # seconds in which a failing client reads its file at least once


def addresses(s, count, target=None):
    return [s.proxy(target, tls=True) for _ in range(count)]


def outlast_a_failure(s, client, proxy):
    """A write succeeds at this address, after it has refused connections for a while."""
    proxy.down()
    call = client.start("put", s.name, "v")
    time.sleep(REREAD)
    proxy.up()
    call.expect()


def expect_unwritten(s, member):
    assert member.coordctl("get", s.name, check=False).returncode == 3


@row(CLIENTS, mode=MODES)
def holder_follows_its_login_file(s, mode):
    old, new, newer = addresses(s, 3)
    hold = s.client(login=(path := s.login(old)), ttl=20, **mode).hold("lock", s.name)
    for before, after in (old, new), (new, newer):
        s.login(after, path=path)
        before.down()
        s.until("it uses the new address", lambda: after.requests)
    hold.expect_running()
    hold.finish()
    hold.expect()


@row(LIBRARIES, mode=MODES, fault=["refuses", "hangs", "is_another_clusters"])
def idle_client_follows_its_login_file(s, mode, fault):
    old, new = addresses(s, 2)
    (client := s.client(LOGIN=(path := s.login(old)), **mode)).call("get", "k")
    s.login(new, path=path)
    time.sleep(1)  # the shortest time between two readings
    {"refuses": old.down, "hangs": lambda: old.switch(always("", SILENCE)),
     "is_another_clusters": lambda: old.switch(target=s.stage.foreign)}[fault]()
    if fault == "is_another_clusters":  # while it knows no other address, a call may report that
        s.until("it dials the new address", lambda: client.call("get", "k", expect="") is not None and new.dials)
    client.call("put", s.name, "v")
    expect_unwritten(s, s.stage.foreign)


@row(LIBRARIES, mode=MODES)
def client_that_has_never_connected_follows_its_login_file(s, mode):
    old, new = addresses(s, 2)
    old.down()
    call = s.client(login=(path := s.login(old)), **mode).start("get", "k")
    time.sleep(1)
    s.login(new, path=path)
    call.expect()


@row(LIBRARIES, name=["ENDPOINTS", "endpoints"])
def endpoints_beside_a_login_file_are_never_replaced(s, name):
    given, listed = addresses(s, 2)
    first = given if name.isupper() else listed  # libcoord cannot see that a program has assigned the same ones
    (client := s.client(LOGIN=(path := s.login(first)), **{name: given})).call("get", "k")
    s.login(listed, path=path)
    outlast_a_failure(s, client, given)
    assert listed.dials == 0


@row(LIBRARIES, mode=MODES)
def address_that_has_left_the_file_is_kept_while_nothing_else_answers(s, mode):
    old, mistyped = addresses(s, 2)
    mistyped.down()
    (client := s.client(login=(path := s.login(old)), **mode)).call("get", "k")
    s.login(mistyped, path=path)
    outlast_a_failure(s, client, old)


DAMAGES = {
    "half_written": lambda s, path, other: s.file(f"endpoints = {other}", path),
    "malformed": lambda s, path, other: s.login(f"{other},a/b", path=path),
    "missing": lambda s, path, other: path.unlink(),
}


@row(LIBRARIES, damage=DAMAGES)
def damaged_file_changes_nothing_until_it_is_mended(s, damage):
    old, other = addresses(s, 2)
    (client := s.client(login=(path := s.login(old)))).call("get", "k")
    damage(s, path, other)
    outlast_a_failure(s, client, old)
    assert other.dials == 0
    s.login(other, path=path)
    old.down()
    client.call("get", "k")


@row(LIBRARIES, mode=MODES)
def another_cluster_in_the_login_file_gets_no_write(s, mode):
    (old, new), [foreign] = addresses(s, 2), addresses(s, 1, s.stage.foreign)
    (client := s.client(login=(path := s.login(old)), **mode)).call("get", "k")
    s.login([foreign, new], path=path)
    old.down()
    outlast_a_failure(s, client, new)
    assert foreign.dials
    expect_unwritten(s, s.stage.foreign)


@row(["coordctl"])
def nested_write_keeps_its_guard_after_the_file_has_changed(s):
    old, new = addresses(s, 2)
    work = 'trap "" TERM; cp "$1" "$COORDCTL_LOGIN"; "$0" lock --break "$2"; "$0" put "$2" v; echo "exit code $?"'
    done = subprocess.run([BIN / "coordctl", "lock", s.name, "--ttl=120s", "--grace=60s", "--", "sh", "-c", work,
                           BIN / "coordctl", s.login(new), s.name], capture_output=True, text=True, timeout=60,
                          env=ENVIRONMENT | {"COORDCTL_LOGIN": str(s.login(old)), "COORDCTL_TIMEOUT": "20s"})
    assert "exit code 5" in done.stdout and new.requests, done


@row(HTTP, version={"newer": 2, "absent": ""}, tier="slow")
def client_finds_the_successor_of_its_only_member(s, version):
    """Members of 0.9 send no version, and then the periodic fetch finds it."""
    old, new = s.proxy(), s.proxy()
    old.members, old.version = [old], version and 1
    (client := s.client(endpoints=old)).call("get", "k")
    answered = []
    old.members = new.members = [old, new]
    old.version = new.version = version
    old.script = always(FETCH, lambda text: answered.append(text) or text)
    s.until("it has fetched the list", lambda: client.call("get", "k") and answered, 90)
    client.call("get", "k")
    old.down()
    client.call("put", s.name, "v")


@row(HTTP, "slow")
def each_higher_version_gives_one_fetch_after_a_random_delay(s):
    # A response has the version of its own time, so the next one must not be set before it.
    answered, delays, began = [], [], time.monotonic()
    proxy = s.proxy(script=always(FETCH, lambda text: answered.append(text) or text))
    proxy.version = 1
    (client := s.client(endpoints=proxy)).call("get", "k")
    time.sleep(3)  # for the fetches of a new client
    first = len(proxy.sent(FETCH))
    for proxy.version in range(2, 12):
        count, raised_at = len(answered), time.monotonic()
        s.until("it fetches", lambda: client.call("get", "k") and len(answered) > count, 4)
        delays.append(time.monotonic() - raised_at)
    for _ in range(40):
        client.call("get", "k")
        time.sleep(0.1)
    periodic = (time.monotonic() - began) / 3
    assert len(proxy.sent(FETCH)) - first <= len(delays) + periodic, len(proxy.sent(FETCH)) - first
    assert max(delays) - min(delays) > 0.3, delays


def listing(s, own, members, **settings):
    """Returns a client at an address that is no member's."""
    own.members = members
    (client := s.client(endpoints=own, **settings)).call("get", "k")
    return client


@row(FOLLOWING, advertised=["refuse", "hang", "are_another_clusters"])
def client_behind_a_port_forward_goes_on_although_the_advertised_addresses(s, advertised):
    """As with Compose from the host, where another program may have the members' ports."""
    target = s.stage.foreign if advertised == "are_another_clusters" else None
    members = [s.proxy(target, always("", SILENCE) if advertised == "hang" else None) for _ in range(3)]
    for member in members if advertised == "refuse" else ():
        member.down()
    client = listing(s, own := s.proxy(), members)
    outlast_a_failure(s, client, own)
    expect_unwritten(s, s.stage.foreign)


@row(FOLLOWING, "slow")
def balancer_that_stalls_costs_no_lock_while_the_members_are_silent(s):
    own, members = s.proxy(), [s.proxy(script=always("", SILENCE)) for _ in range(5)]
    hold = listing(s, own, members, ttl=10).hold("lock", s.name)
    own.script = always("", SILENCE)
    time.sleep(3)
    own.script = None
    time.sleep(12)
    hold.expect_running()
