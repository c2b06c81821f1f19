"""Without TLS, credentials go only to an address at which a member has responded in plain text."""

import base64
import re

from table import CLIENTS, CUT, HTTP, PASSWORD, SILENCE, always, page, refusal, row

CREDENTIALS = "(?i)authorization|password|coord_\\w{20}|" + "|".join(
    re.escape(each.decode("latin-1")) for each in (PASSWORD.encode(), base64.b64encode(PASSWORD.encode())))
READ = "^GET /v1/kv"


def logins(s):
    token = s.stage.guarded.token
    yield {"USER": "app", "PASSWORD_FILE": s.file(PASSWORD)}
    yield {"TOKEN": token}
    if s.kind in HTTP:
        yield from [{"user": "app", "password": PASSWORD}, {"token": token}]
        yield {"TOKEN": "ended", "TOKEN_UPDATES": s.file(f"{token} ended")}
    if s.kind in ("node", "java"):
        yield from [{"user": "app", "password_file": s.file(PASSWORD)}, {"token_file": s.file(token)}]


def expect_credentials_only_after_a_response(proxy):
    sent = proxy.sent(CREDENTIALS)
    assert sent and not any(request.is_early for request in sent), [request.text[:40] for request in proxy.requests]


@row(CLIENTS, count=[1, 2])
def client_that_lacks_the_ca_reveals_nothing_and_names_the_remedy(s, count):
    proxies = [s.proxy(s.stage.secured) for _ in range(count)]
    remedy = "accepts only TLS.*COORDCTL_LOGIN.*COORDCTL_TLS_CA" if s.kind in HTTP else "TLS"
    for login in logins(s):
        client = s.client(ENDPOINTS=proxies, **login)
        for call in [["get", "k"], ["put", s.name, "v"], ["lock", s.name]] + [["watch", "k", 1]] * (s.kind in HTTP):
            client.call(*call, expect=f"^tls notApplied .*{remedy}")
    assert not any(proxy.sent(CREDENTIALS) for proxy in proxies)


@row(HTTP, answer={"result": page(200, {}), "refusal": refusal(401, "unauthenticated")})
def page_is_no_members_response(s, answer):
    for login in logins(s):
        proxy = s.proxy(s.stage.guarded, always("", answer))
        write = s.client(ENDPOINTS=proxy, **login).start("put", s.name, "v")
        s.until("it has asked again", lambda: len(proxy.requests) >= 4 or write.texts("ended"))
        proxy.script = None
        write.expect()
        expect_credentials_only_after_a_response(proxy)


@row(HTTP, member=["guarded", "open"])
def address_is_asked_only_once(s, member):
    for login in logins(s):
        client = s.client(ENDPOINTS=(proxy := s.proxy(getattr(s.stage, member))), STAY="true", **login)
        revision = client.call("put", s.name, "first")
        watch = client.start("watch", s.name, revision)
        if s.kind != "node":  # whose holder opens a spare connection with the same request
            client.hold("lock", f"{s.name}{proxy.port}")
        question = "^" + re.escape(proxy.requests[0].text.split(" HTTP")[0])
        asked = len(proxy.sent(question))
        proxy.cut()
        client.call("put", s.name, "second")
        assert watch.wait_for("saw") == "second"
        assert len(proxy.sent(question)) == asked, [request.text[:30] for request in proxy.requests]
        assert not re.search(CREDENTIALS, proxy.requests[0].text)
        if member == "guarded":
            expect_credentials_only_after_a_response(proxy)


@row(HTTP)
def client_without_credentials_does_not_ask(s):
    s.client(ENDPOINTS=(proxy := s.proxy())).call("get", "k")
    assert re.match(READ if s.kind in ("node", "java") else "GET /v1/members", proxy.requests[0].text)


@row(HTTP, script={
    "answers_health_checks": always("^GET /livez", page(200, {})),
    "has_only_the_api": always("^GET /(?!v1)", page(404)), "hides_the_login": always("^GET /v1/login", page(403)),
    "closes_each_connection": always("", lambda text: text.replace("\r\n", "\r\nConnection: close\r\n", 1))})
def each_login_works_through_a_proxy_that(s, script):
    for login in logins(s):
        s.client(ENDPOINTS=(proxy := s.proxy(s.stage.guarded, script)), STAY="true", **login).call("put", s.name, "v")
        expect_credentials_only_after_a_response(proxy)


@row(["node"])
def write_that_waits_for_a_members_response_is_not_in_doubt(s):
    client = s.client(ENDPOINTS=(proxy := s.proxy(s.stage.guarded)), user="app", password=PASSWORD)
    client.call("put", s.name, "v")
    proxy.script = lambda request: refusal(503, "noQuorum", 0) if request.text.startswith("PUT") else page(200, {})
    count, write = len(proxy.requests), client.start("put", s.name, "v")
    s.until("it has asked again", lambda: len(proxy.requests) >= count + 5)
    proxy.script = lambda request: page(200, {}) if request.text.startswith("GET") else refusal(503, "noQuorum", 0)
    client.start("close")
    write.expect("^cancelled notApplied")


STRANGERS = {"only_tls": ("secured", None), "another_cluster": ("open", None),
             "a_page": ("guarded", always("", page(200, {}))), "silence": ("guarded", always("", SILENCE))}


@row(HTTP, stranger=STRANGERS)
def failover_of_calls_renewals_and_watches_reveals_nothing_to(s, stranger):
    first, second = s.proxy(s.stage.guarded), s.proxy(getattr(s.stage, stranger[0]), always("", CUT))
    client = s.client(ENDPOINTS=[first, second], TOKEN=s.stage.guarded.token, ttl=16)
    hold, watch = client.hold("lock", s.name), client.start("watch", s.name, client.call("put", s.name, "first"))
    second.switch(stranger[1])
    first.switch(always("", CUT))
    write, count = client.start("put", s.name, "second"), len(second.requests)
    s.until("it has asked there", lambda: len(second.requests) > count)
    first.script = always("renew", CUT)
    s.until("a renewal has failed", lambda: first.sent("^POST /v1/(sessions/.*)?renew"))
    first.script = None
    write.expect()
    assert watch.wait_for("saw") == "second" and not second.sent(CREDENTIALS)
    hold.expect_running()


@row(HTTP, found=["configured", "discovered"])
def each_address_responds_for_itself(s, found):
    for login in {"user": "app", "password": PASSWORD}, {"token": s.stage.guarded.token}:
        first, second, with_tls = s.proxy(s.stage.guarded), s.proxy(s.stage.guarded), s.proxy(s.stage.secured)
        if found == "configured":
            second.down()
        else:
            first.members = second.members = [first, second, with_tls]
        client = s.client(ENDPOINTS=first if first.members else [first, second], **login)
        client.call("get", "k")
        if first.members:
            s.until("it has the list", lambda: any(not request.is_early for request in first.sent("GET /v1/members")))
            client.call("get", "k")
        second.up()
        first.down()
        client.call("put", s.name, "v")
        expect_credentials_only_after_a_response(second)
        if first.members:
            second.down()
            client.start("get", "k")
            s.until("it has tried the third", lambda: with_tls.requests)
        assert not with_tls.sent(CREDENTIALS)
