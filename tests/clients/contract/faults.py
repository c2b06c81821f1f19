"""The faults. Each starts, yields while the clients act, lasts for its time, and heals.

It notes in the history how long it kept the clients from a quorum. That is all that the judge excuses.
"""

import contextlib
import json
import os
import signal
import time

from .clients import path_of
from .history import RIVAL
from .network import background, dropping

LEADERS_LINKS = ["127.1.1.2", "127.1.1.3", "127.1.2.1", "127.1.3.1"]
# In TTLs. coordctl signals its command 0.63 after it sent the last renewal that has succeeded, or the grant.
SLOW_RENEWAL = 0.25  # two in a row are in time, so a rival may need a handshake first
SLOW_GRANT = 0.425  # in time only if the first renewal follows at once
SLOW_RESPONSE = 0.03  # longer than hurried work waits, and short enough for many in a call's timeout
FOREIGN_SECONDS = 30  # for which only another cluster must respond, before silent addresses no longer count
# It has fields of a member's responses, so that only the missing header gives it away.
JSON_PAGE = "application/json", json.dumps({
    "status": "maintenance", "revision": 1 << 40, "id": "1", "ttl_ms": 10_000, "token": 1 << 40, "lost": False,
    "items": [], "events": [], "previous": [], "succeeded": True, "results": [],
    "run": {"id": "v42", "key": "page", "outcome": "running", "attempts": 1}})
HTML_PAGE = "text/html", "<html><body>Down for maintenance</body></html>"


def leader_killed(stage):
    stage.site.members[0].kill()
    yield
    stage.sleep_until(1)
    stage.site.start()


def leader_hung(stage, index=0):
    stage.site.members[index].signal(signal.SIGSTOP)
    yield
    stage.sleep_until(1.5)
    stage.site.members[index].signal(signal.SIGCONT)


def follower_hung(stage):
    yield from leader_hung(stage, index=1)


def leader_cut_off(stage):
    with dropping(LEADERS_LINKS):
        yield
        stage.sleep_until(1.5)


def short_outage(stage, ttls=0.08):
    for member in stage.site.members:
        member.kill()
    yield
    stage.sleep_until(ttls)
    end_outage(stage)


def long_outage(stage):
    yield from short_outage(stage, ttls=1.5)


def outage_until_loss(stage):
    """The members hang, and return just when the first holder with a delay reports its loss."""
    for member in stage.site.members:
        member.signal(signal.SIGSTOP)
    yield
    stage.sleep_until(1, lambda: any("lost" in claim and claim.delay for claim in stage.history.claims))
    for member in stage.site.members:
        member.signal(signal.SIGCONT)
    end_outage(stage)


def end_outage(stage):
    stage.site.start()
    stage.history.outage_until = stage.history.unreachable_until = time.monotonic()


def proxy_errors(stage):
    stage.site.balancer.restart(failing=True)
    yield
    stage.sleep_until(0.2)
    stage.site.balancer.restart()
    stage.history.unreachable_until = time.monotonic()


def paging(stage, page, briefly):
    """A gateway before each member responds with status 200, and without Coord-Cluster."""
    kind, body = page
    response = f"HTTP/1.1 200 OK\r\nContent-Type: {kind}\r\nContent-Length: {len(body)}\r\n\r\n{body}"
    for link in stage.site.client_links.values():
        link.page = response.encode()
    yield
    stage.sleep_until(0.2) if briefly else await_successors(stage)
    stage.history.paged_until = time.monotonic()
    for link in stage.site.client_links.values():
        link.page = b""
    stage.history.unreachable_until = time.monotonic()


def without_majority(stage):
    """The fault is in the clients' endpoints."""
    yield
    stage.sleep_until(1)
    stage.history.refused_by = time.monotonic()


def member_dead(stage):
    stage.site.members[0].kill()
    stage.site.lead(stage.site.members[1])
    yield
    stage.sleep_until(1)


def member_silent(stage):
    stage.site.lasting.enter_context(dropping(stage.site.entrances[:1]))
    yield
    stage.sleep_until(1)


def restored(stage, silent=False):
    """n1 outlives the quorum, so its last response is an error. Then its address stays down.

    A client needs up to a TTL to try each address, and to report.
    """
    site = stage.site
    site.coordctl("snapshot", "save", backup := str(site.directory / "backup"))
    for member in site.members[1:]:
        member.kill()
    stage.sleep_until(1)
    if silent:
        site.lasting.enter_context(dropping(site.entrances[:1]))
    site.members[0].kill()
    site.restore_without_n1(backup)
    stage.history.refused_by = time.monotonic() + FOREIGN_SECONDS + stage.history.ttl
    yield


def dns_down(stage, failing=True, latency=0):
    """The leader is killed too, so that the clients need new connections."""
    dns = stage.site.dns
    dns.failing, dns.latency = failing, latency
    yield from leader_killed(stage)
    dns.failing, dns.latency = False, 0
    stage.history.unstartable_until = time.monotonic()


def dns_slow(stage):
    yield from dns_down(stage, failing=False, latency=5)


def certificate_rotated(stage):
    """During a failover, the clients' key does not match their certificate. Then the members change their CA."""
    site = stage.site

    def renew(*names):
        for name in names:
            site.replace(f"used/{name}", site.read(f"new/{name}"))
    renew("app.key")
    site.members[0].kill()
    yield
    stage.sleep_until(1)
    renew("app.crt", "ca.crt", *(f"{member.name}.{kind}" for member in site.members for kind in ("key", "crt")))
    stage.history.unstartable_until = time.monotonic()
    site.start()
    site.lead(site.members[0])  # no client has a connection to it


def password_rotated(stage):
    """The clients' file changes a little later than the password."""
    stage.site.set_password("app", "second")
    yield
    stage.sleep_until(0.15)
    stage.site.replace("password", "second")
    stage.history.unreachable_until = time.monotonic()


def silence(stage):
    with dropping(stage.site.entrances):
        yield
        await_successors(stage)
    stage.history.unreachable_until = time.monotonic()


def pause(stage):
    processes = [process for client in stage.clients for process in client.processes]
    for process in processes:
        process.send_signal(signal.SIGSTOP)
    yield
    await_successors(stage)
    for process in processes:
        process.send_signal(signal.SIGCONT)
    stage.history.paused_until = stage.history.unreachable_until = time.monotonic()


def await_successors(stage):
    stage.sleep_until(1.2)
    rivals = [claim for claim in stage.history.claims if claim.client == RIVAL]
    held = {claim.name for claim in holders(stage)}
    stage.sleep_until(3, lambda: all("granted" in claim for claim in rivals if claim.name in held))


def holders(stage):
    return [claim for claim in stage.history.claims if claim.client != RIVAL and claim["granted"] < stage.history.began]


def broken(stage):
    for loop, run in stage.inner_victims:  # first, because the end of the outer work would release them
        (holder,) = stage.site.call("GET", path := f"/v1/locks/{loop.name}.{run.token}")["holders"]
        response = stage.site.call("DELETE", f"{path}?break&token={holder['token']}")
        assert "code" not in response, response
        loop.record("unnested")
    for claim in holders(stage):
        claim.record("breaking")
        response = stage.site.call("DELETE", f"{path_of(claim)}?break&token={claim.details['granted']}")
        assert "code" not in response, response
        claim.record("broken")
    for loop, run in stage.victims:
        loop.record("breaking", f"{run.shard} {run.token}")
        shard = f"&shard={run.shard}" if loop.kind == "join" else ""
        # A leader whose work has failed may have resigned.
        if "error" not in stage.site.call("DELETE", f"{path_of(loop)}?break&token={run.token}{shard}"):
            loop.record("broken")
    yield


def killed(stage):
    """An operator kills the session of each holder. A client may have several holds in one."""
    claims, loops, sessions = holders(stage), [loop for loop, _ in stage.victims], set()
    for claim in claims:
        sessions.add(stage.site.call("GET", path_of(claim))["holders"][0]["session"])
    for loop, run in stage.victims:
        shown = stage.site.call("GET", path_of(loop))
        sessions.add(shown["shards"][run.shard]["session"] if loop.kind == "join" else shown["holders"][0]["session"])
    for each in claims + loops:
        each.record("breaking", "all")
    for session in sessions:
        response = stage.site.call("DELETE", f"/v1/sessions/{session}?kill")
        assert "code" not in response, response
    for each in claims + loops:
        each.record("broken")
    yield


def slow_responses(stage):
    """A write that needs a connection or a session first reaches the cluster after a release that needs neither."""
    for link in stage.site.client_links.values():
        link.response_delay = SLOW_RESPONSE * stage.history.ttl
    yield
    stage.sleep_until(1)


def slow_renewals(stage):
    for link in stage.site.client_links.values():
        link.response_delay = SLOW_RENEWAL * stage.history.ttl
    yield
    stage.sleep_until(2)
    for link in stage.site.client_links.values():
        link.response_delay = 0


def slow_grant(stage):
    """Nothing commits, but connections and reads are quick. So the delay falls on the request for the session."""
    stage.sleep_until(0.5)  # the drivers start
    with lagging(stage.site, 2, 3):
        yield
        time.sleep(SLOW_GRANT * stage.history.ttl)


def broken_in_lag(stage):
    """All clients have started at n2, which serves their renewals, but does not learn of the breaks."""
    site = stage.site
    site.client_links[3].refuses = False
    stage.sleep_until(0.3)
    with lagging(site, 2):
        yield from broken(stage)
        stage.sleep_until(1.5)
        response = site.plain[1].request("GET", "/v1/kv/import?consistency=local", None, site.headers)
        assert response.status in (404, 503), "n2 does not lag"  # 503: its access rules are too old by now
    stage.history.lagging_until = time.monotonic()
    if site.surroundings.stay_at == (2,):
        stage.history.unreachable_until = stage.history.lagging_until


@contextlib.contextmanager
def lagging(site, *numbers):
    """The entries for these members wait behind a large value. Heartbeats and renewals have other connections."""
    for number in numbers:
        site.leaders_links[number].bytes_per_second = 20_000
    background(site.plain[0].request, "PUT", "/v1/kv/import", os.urandom(1_000_000), site.headers)
    time.sleep(0.3)  # the leader appends it; no response shows that before the commit
    yield
    for number in numbers:
        site.leaders_links[number].bytes_per_second = 0
