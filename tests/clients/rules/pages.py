"""A proxy's own pages, which lack the header Coord-Cluster. Some look like a member's results or errors."""

import re

from table import HTTP, PASSWORD, always, in_turn, page, refusal, replacing, row

RESULT = {"id": "1", "ttl_ms": 1000000, "token": 1, "revision": 1, "mod_revision": 1, "deleted": 9, "count": 9,
          "succeeded": False, "results": [], "items": [], "events": [], "more": False, "cluster": "7"}
PAGES = {"result": page(200, RESULT), "empty": page(200, {}), "html": page(200, "<p>maintenance"), "204": page(204),
         "302": page(302, "moved"), "403": page(403, "<html>"), "404": page(404, RESULT)} | {
    code: refusal(status, code) for status, code in [
        (404, "notFound"), (404, "noLeaderElected"), (404, "leaseNotFound"), (409, "staleToken"), (409, "lockBusy"),
        (403, "permissionDenied"), (401, "unauthenticated"), (409, "wrongCluster"), (410, "sessionExpired")]}
ENDLESS = 'HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\ndata: {"type":"progress","revision":1}\n\n'
RENEWAL, BARE = "^POST /v1/(sessions/.*)?renew", "application/octet-stream"


def once_each(answer):
    """Each distinct request gets this answer the first time."""
    seen = set()

    def script(request):
        kind = request.text.split("?")[0].split(" HTTP")[0], *re.findall("Idempotency-Key: .*", request.text)
        return None if kind in seen else seen.add(kind) or answer
    return script


def hidden(answer):
    """The member applies the request, but the client gets the page."""
    return lambda _: answer


@row(HTTP, answer=PAGES | {"in_place_of_a_result": hidden(PAGES["result"])})
def every_call_is_repeated_and_applies_once(s, answer):
    client, key = s.client(ENDPOINTS=s.proxy(script=once_each(answer)), STAY="true"), s.name
    revision = client.call("put", key, "1")
    for *call, result in [["get", key, "1"], ["cas", key, "1", "2", "1"], ["increment", key, "3"], ["count", key, "1"],
                          ["delete", key, "1"]]:
        assert client.call(*call) == result, call
    assert client.start("watch", key, revision).wait_for("saw") == "2"
    leadership = client.hold("campaign", key)
    assert client.call("leader", key) == "v"
    leadership.finish()
    for call in leadership, client.hold("lock", key), client.hold("job", f"{key}.job"):
        call.finish()
        call.expect()
    assert s.stage.open.request("GET", f"/v1/jobs/{key}.job").json()["runs"][0]["outcome"] == "done"


@row(["go"])
def renewal_of_a_lease_is_repeated(s):
    proxy = s.proxy(script=in_turn("/renew", *PAGES.values()))
    s.client(ENDPOINTS=proxy).call("renew", s.stage.open.request("POST", "/v1/leases?ttl=1h").json()["id"])
    assert not proxy.script.left


@row(HTTP, answer={"result": PAGES["result"], "endless": ENDLESS})
def watch_skips_nothing(s, answer):
    client = s.client(ENDPOINTS=(proxy := s.proxy(script=in_turn("^GET /v1/kv", answer, answer))), STAY="true")
    watch = client.start("watch", s.name, client.call("put", s.name, "first"))
    for count, value in enumerate("ab", 1):
        client.call("put", s.name, value)
        assert watch.wait_for("saw", count) == value
    proxy.script = in_turn("list=true", answer)
    client.start("view", s.name).wait_for("started")


@row(HTTP, count=[1, 2])
def page_at_the_first_contact_ends_no_loop(s, count):
    clients = [s.client(ENDPOINTS=[s.proxy(script=in_turn("", answer, answer)) for _ in range(count)])
               for answer in PAGES.values()]
    for call in [client.start("lead", f"{s.name}.{client.name}") for client in clients]:
        call.finish()
        call.expect()


@row(HTTP)
def address_that_begins_to_send_pages_is_passed_over(s):
    (client := s.client(ENDPOINTS=(proxies := [s.proxy(), s.proxy()]))).call("get", "k")
    next(proxy for proxy in proxies if proxy.sent("^GET /v1/kv")).script = always("", PAGES["html"])
    assert client.call("increment", s.name) == "1"


@row(HTTP, "timing")
def page_explains_a_timeout_better_than_an_address_that_is_down(s):
    (down := s.proxy()).down()
    endpoints = [s.proxy(script=always("", PAGES["404"])), down]
    for call in [s.client(ENDPOINTS=endpoints, TIMEOUT="1s").start("put", s.name, "v") for _ in range(8)]:
        call.expect(r"^(unreachable|connectionLost|deadlineExceeded) notApplied .*\b404")


@row(HTTP)
def login_takes_no_token_and_no_refusal_from_a_page(s):
    answers = page(200, {"token": "forged"}), PAGES["permissionDenied"], PAGES["unauthenticated"]
    proxy = s.proxy(s.stage.guarded, in_turn("^POST /v1/login[ ?]", *answers))
    s.client(ENDPOINTS=proxy, user="app", password=PASSWORD).call("put", s.name, "v")
    assert not proxy.script.left and not proxy.sent("forged")


@row(["python", "asyncio", "node", "go"])
def members_empty_response_to_a_logout_is_no_page(s):
    client = s.client(ENDPOINTS=(proxy := s.proxy(s.stage.guarded)), STAY="true", user="app", password=PASSWORD)
    client.call("put", s.name, "v")
    client.call("close")
    assert len(sent := proxy.sent("^POST /v1/log(in|out)[ ?]")) == 2, [request.text[:20] for request in sent]


@row(HTTP)
def refusal_after_a_page_leaves_a_write_in_doubt(s):
    denial = refusal(403, "permissionDenied", s.stage.open.id)
    proxy = s.proxy(script=in_turn("^PUT", PAGES["empty"], denial, denial))
    s.client(ENDPOINTS=proxy).call("put", s.name, "v", expect="^permissionDenied unknown")


@row(HTTP, "slow")
def write_that_gets_only_pages_has_an_unknown_outcome(s):
    for answers in list(PAGES.values())[::2], list(PAGES.values())[1::2]:
        proxies = [s.proxy(script=always("^PUT", answer)) for answer in answers]
        for call in [s.client(ENDPOINTS=proxy, TIMEOUT="10s").start("put", s.name, "v") for proxy in proxies]:
            call.expect("^(unreachable|connectionLost|deadlineExceeded) unknown")
        assert all(len(proxy.sent("^PUT")) >= 3 for proxy in proxies)


@row(HTTP, "slow")
def page_ends_no_hold(s):
    proxy = s.proxy(script=in_turn(RENEWAL, *PAGES.values(), lambda text: text))
    hold = s.client(ENDPOINTS=proxy, ttl=40).hold("lock", s.name)
    s.until("a renewal passes", lambda: not proxy.script.left or hold.texts("lost"))
    hold.finish()
    hold.expect()


@row(HTTP, "slow", answer={"result": PAGES["result"], "members_body": lambda text: text.replace("Coord-Cluster", "X")})
def page_renews_no_hold(s, answer):
    hold = s.client(ENDPOINTS=(proxy := s.proxy()), ttl=10).hold("lock", s.name)
    proxy.script = always(RENEWAL, answer)
    hold.wait_for("lost")
    hold.expect("^sessionExpired")


WAITS = {"candidate": ("/v1/elections", "lead"), "waiter": ("/v1/locks", "lock"), "watch": ("/v1/kv", "watch")}


@row(["python", "asyncio"], wait={"greeting": ("/v1/members", "get")})
@row(["python", "asyncio", "go"], wait=WAITS)
def refusing_page_that_keeps_a_call_waiting_is_logged_once(s, wait):
    proxy = s.proxy(script=in_turn(wait[0], page(503), page(401, "<html>"), page(401, "<html>"), lambda text: text))
    s.client(ENDPOINTS=proxy, STAY="true").start(wait[1], s.name, 1)
    s.until("it is logged", lambda: not proxy.script.left and s.logged(proxy, " 401"))
    assert len(s.logged(proxy)) == 1, s.logged(proxy)


@row(["java", "go"], "slow")
def candidate_that_waits_through_an_outage_logs_the_cause(s):
    s.client(ENDPOINTS=s.proxy(script=always("/v1/elections", page(502))), TIMEOUT="3s").start("lead", s.name)
    s.until("it is logged", lambda: s.logged(s.name, "502"))


def header(name, value=None):
    """An edit that sets or removes a header."""
    def edit(text):
        text = re.sub(f"\r\n{name}: [^\r]*", "", text, 1)
        return text if value is None else text.replace("\r\n", f"\r\n{name}: {value}\r\n", 1)
    return edit


def unsized(encoding, body=r"\2"):
    sized = re.compile(r"(?s)Content-Length: \d+(.*?\r\n\r\n)(.*)")
    return lambda text: sized.sub(rf"{encoding}Connection: close\g<1>{body}", text)


def halved(text):
    return text[:-3].replace("\r\n", "\r\nConnection: close\r\n", 1)


@row(HTTP)
def get_takes_json_if_a_proxy_changes_what_it_needs(s):
    revisions = [s.stage.open.request("PUT", f"/v1/kv/{key}", "{\"value\":1}").json()["revision"]
                 for key in (s.name, s.name, "later")]
    harmless = [always(BARE, lambda text: text.replace("ETag: ", "ETag: W/"))]
    undecided = [in_turn(BARE, halved), always(BARE, header("Content-Type", "application/json")),
                 always(BARE, unsized("Transfer-Encoding: chunked\r\n", "b\r\n\\2\r\n0\r\n\r\n"))]
    edits = [*(header("ETag", tag) for tag in (None, '"11-5f3a"', '"3735928559"', '"0"', '"1"')), unsized("", "{"),
             header("Coord-Version"), header("Coord-Create-Revision"), header("Content-Encoding", "gzip")]
    edits += [header("Coord-Lease", "1, 1")] * (s.kind != "java")  # whose items have no lease
    edits += [header("Coord-Remaining-Ms", "soon")] * (s.kind != "go")  # nor a time left
    # The other clients refuse these encodings in any response.
    edits += [unsized("Transfer-Encoding: identity\r\n", "{")] * (s.kind == "node")
    edits += [unsized("Transfer-Encoding: gzip, chunked\r\n", "1\r\nz\r\n0\r\n\r\n")] * (s.kind in ("node", "java"))
    harmful = [replacing(BARE, "application/json"), *(always(BARE, edit) for edit in edits)]
    for number, script in enumerate(harmless + undecided + harmful):
        client = s.client(ENDPOINTS=(proxy := s.proxy(script=script)), STAY="true")
        for _ in range(2):
            proxy.requests.clear()
            assert client.call("describe", s.name) == f'{revisions[0]} {revisions[1]} 2 {{"value":1}}', number
            proxy.script = None
        assert script in undecided or bool(proxy.sent(BARE)) == (script in harmless), number
        assert not s.logged(proxy), "the value may be a secret"
