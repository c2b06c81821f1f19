"""A login file is replaced, and its old certificate stops working."""

import functools
import json
import time

from table import CLIENTS, CURVE, HTTP, LIBRARIES, SILENCE, always, refusal, row, secret

TTL = 30
REFUSED = "^unauthenticated "


class Revoked:
    """A user of its own, with an old and a new certificate for its name. The login file has the old one."""

    def __init__(self, s, endpoints=None):
        self.s, self.member, self.endpoints = s, s.stage.secured, endpoints or s.stage.secured
        self.old, self.new = self.add_user()
        self.file = s.login(self.endpoints, self.old)

    def add_user(self):
        self.member.coordctl("user", "add", self.s.name, "--role", "admin", "--no-password")
        return self.s.stage.pki.issue(self.s.name), self.s.stage.pki.issue(self.s.name)

    def replace_file(self):
        self.s.login(self.endpoints, self.new, self.file)

    def end_old(self):
        self.member.coordctl("user", "revoke-logins", self.s.name, "--keep", self.s.file(self.new[1]))


class Unbound(Revoked):
    """The same with two identities."""

    def add_user(self):
        old, new = self.identities = [f"spiffe://example.test/{self.s.name}/{age}" for age in ("old", "new")]
        self.member.coordctl("user", "add", self.s.name, "--role", "admin", "--identity", old)
        self.member.coordctl("user", "bind", self.s.name, new)
        return map(self.certify, self.identities)

    def certify(self, identity):
        openssl = self.s.stage.pki.openssl
        key = secret(openssl(*CURVE, "-noout"))
        return key, openssl("req", "-x509", "-subj", "/O=test", "-key", self.s.file(key), "-CA", "ca.crt",
                            "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE",
                            "-addext", f"subjectAltName=URI:{identity}")

    def end_old(self):
        self.member.coordctl("user", "unbind", self.s.name, self.identities[0])


USERS = {"revoked": Revoked, "unbound": Unbound}


class Service:
    """One client with each kind of hold and loop that it has, and a wait for another client's lock."""

    def __init__(self, s, user, **settings):
        self.s, self.member, self.client = s, user.member, s.client(login=user.file, **settings)
        verbs = ["lock", "campaign", *(["lead", "join"] if s.kind in LIBRARIES else [])]
        self.holds = [self.client.hold(verb, f"{s.name}.{verb}") for verb in verbs]
        self.rival = s.client(login=s.login(self.member)).hold("lock", taken := f"{s.name}.taken")
        self.waiter = self.client.start("lock", taken)
        s.until("it waits", lambda: self.has_waiters(taken))
        self.feeds = []
        if s.kind in LIBRARIES:
            revision = self.client.call("put", s.name, "first")
            self.feeds = [self.client.start("watch", s.name, revision), self.client.start("view", s.name)]
            self.client.call("put", s.name, "second")
            self.feeds[0].wait_for("saw")
            self.feeds[1].wait_for("started")

    def has_waiters(self, lock):
        time.sleep(0.5)  # each look costs a process and a handshake, in many rows at once
        return json.loads(self.member.coordctl("-o", "json", "lock", "--show", lock).stdout)["waiters"]

    def expect_undisturbed(self):
        self.client.call("put", self.s.name, "third")
        if self.feeds:
            assert self.feeds[0].wait_for("saw", 2) == "third"
        self.rival.finish()
        self.waiter.wait_for("granted")
        for call in *self.holds, self.waiter, *self.feeds:
            call.expect_running()
        for call in *self.holds[:2], self.waiter:
            call.finish()
            call.expect()


@row(CLIENTS, user=USERS)
def file_replaced_in_time_disturbs_nothing(s, user):
    service = Service(s, user := user(s))
    user.replace_file()
    user.end_old()
    service.expect_undisturbed()


@row(CLIENTS, user=USERS)
def holds_and_loops_wait_for_a_late_file_but_a_call_fails(s, user):
    service = Service(s, user := user(s))
    user.end_old()
    service.client.call("get", "k", expect=REFUSED)
    time.sleep(3)  # so that each loop meets the refusal
    user.replace_file()
    service.expect_undisturbed()


@row(CLIENTS, "slow", user=USERS, file=["before", "after"])
def holds_outlast_their_ttl(s, user, file):
    service = Service(s, user := user(s), ttl=TTL)
    if file == "before":
        user.replace_file()
    user.end_old()
    time.sleep(3)
    user.replace_file()
    time.sleep(TTL + 2)
    service.expect_undisturbed()


@row(LIBRARIES, user=USERS)
def certificate_that_has_never_worked_ends_a_loop(s, user):
    (user := user(s)).end_old()
    client = s.client(login=user.file)
    for verb in "lead", "join", "view", "lock":
        client.call(verb, s.name, expect=REFUSED)


@row(HTTP, verb={"get": ["get", "k"], "put": ["put", "rotated", "v"]})
def call_is_repeated_with_the_new_file_if_the_old_connection_stays_open(s, verb):
    """As at a member of 0.9, or when the refusal overtakes the close."""
    pki, member = s.stage.pki, s.stage.open
    proxy = s.proxy(member, tls=True)
    client = s.client(login=(path := s.login(proxy)), STAY="true")
    client.call(*verb)
    s.login(proxy, pki.issue("app"), path)
    old = proxy.requests[0].certificate
    proxy.script = lambda request: refusal(401, "unauthenticated", member.id) if request.certificate == old else None
    client.call(*verb)
    assert proxy.requests[-1].certificate != old


@row(CLIENTS, "slow")
def stale_file_costs_few_handshakes_and_the_loops_return(s):
    """A member closes each refused connection within 10 s, and the service needs about six."""
    user = Revoked(s, proxy := s.proxy(s.stage.secured))
    service, dials = Service(s, user, ttl=TTL, STAY="true"), proxy.dials
    user.end_old()
    time.sleep(60)
    assert proxy.dials - dials <= 80, f"{proxy.dials - dials} handshakes in a minute"
    user.replace_file()
    for loop in service.holds[2:]:
        loop.wait_for("granted", 2)
    if s.kind in ("go", "libcoord"):  # whose plain watch outlasts a refusal only for the client's timeout
        service.feeds.pop(0).expect(REFUSED)
    for feed in service.feeds:
        feed.expect_running()


def dial_again(s, script):
    """Closes all connections of a holder. `script` then gets the dials so far, each as its proxy and connection."""
    inner, dials = s.proxy(tls=True), []
    outer = [s.proxy(inner) for _ in range(3)]
    hold = s.client(login=s.login(outer), STAY="true", ttl=10).hold("lock", s.name)
    time.sleep(2)  # so that the next dial is no spare connection of its start

    def answer(proxy, request):
        dials.append((proxy, request.connection))
        return script(dials)
    for proxy in outer:
        proxy.down()
    for proxy in outer:
        proxy.script = functools.partial(answer, proxy)
        proxy.up()
    s.until("it dials", lambda: dials)
    inner.requests.clear()
    return hold, inner


@row(CLIENTS, "timing")
def slow_handshake_carries_the_next_renewal(s):
    """A revocation closes the connections of a whole fleet, whose members then have no time for second handshakes."""
    def complete_only_the_first(dials):
        dials[-1][0].delay = 1.5 if len(dials) == 1 else 0
        return None if dials[0] == dials[-1] else SILENCE
    hold, inner = dial_again(s, complete_only_the_first)
    if s.kind in HTTP:
        s.until("it renews", lambda: inner.sent("/renew"), 2.3)
    else:
        time.sleep(10)
    hold.expect_running()


@row(CLIENTS, "timing")
def hung_member_costs_no_hold_that_must_dial_again(s):
    """The patience with a slow handshake leaves time for another member."""
    hold, _ = dial_again(s, lambda dials: SILENCE if dials[-1][0] is dials[0][0] else None)
    time.sleep(10)
    hold.expect_running()


@row(["node", "java"])
def calls_with_a_stale_file_share_their_handshakes(s):
    """Each refusal ends its connection, as one does that comes before the request's body has been read."""
    proxy = s.proxy(tls=True)
    client = s.client(login=(path := s.login(proxy)), STAY="true")
    client.call("put", s.name, "v")
    closing = refusal(401, "unauthenticated", s.stage.open.id).replace("\r\n", "\r\nConnection: close\r\n", 1)
    proxy.script = always("", closing)
    client.call("put", s.name, "v", expect=REFUSED)
    began, dials = time.monotonic(), proxy.dials
    for call in [client.start("get", "k") for _ in range(100)]:
        call.expect(REFUSED)
    assert proxy.dials - dials <= 4 + 4 * (time.monotonic() - began), f"{proxy.dials - dials} handshakes"
    proxy.switch()
    s.login(proxy, s.stage.pki.issue("app"), path)
    client.call("put", s.name, "v")
