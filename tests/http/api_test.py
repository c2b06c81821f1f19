"""The HTTP API against a real cluster. Every response is checked against the OpenAPI document that the
server serves, and every operation in that document must be used."""

import asyncio
import base64
import concurrent.futures
import itertools
import json
import re
import signal
import subprocess
import time
import unittest
from urllib.parse import quote

import jsonschema
import websockets

from harness import STEADY, TIERS, Cluster, Member, eventually, timing

JSON = {"Accept": "application/json"}
cluster = Cluster(flags=[*STEADY, "--http-hosts", "Coord.Example", "--max-prefix-keys", "full/=1"])
published, document = {}, {}  # as served, and with closed objects
used = set()


def setUpModule():
    unittest.addModuleCleanup(cluster.close)
    cluster.start()
    cluster.await_discoverable()
    for each in published, document:
        each.update(cluster.members[0].request("GET", "/v1/openapi.json").json())
    # Clients must accept new fields, but this release must document all that it sends.
    for node in list(nodes(document)):
        if "properties" in node:
            node.setdefault("additionalProperties", False)
        if "anyOf" in node:
            node["oneOf"] = node.pop("anyOf")


def nodes(tree):
    """Yields all objects of a JSON value."""
    if isinstance(tree, dict):
        yield tree
        tree = list(tree.values())
    if isinstance(tree, list):
        for child in tree:
            yield from nodes(child)


def resolved(node, root=document):
    return jsonschema.RefResolver.from_schema(root).resolve(node["$ref"])[1] if "$ref" in node else node


def conforms(value, schema, root=document):
    jsonschema.Draft202012Validator(schema, resolver=jsonschema.RefResolver.from_schema(root)).validate(value)


def template_of(path):
    def pattern(template):
        return re.sub(r"{\w+}", "[^/]+", re.sub(r"{(key|name)}$", ".*", template))
    return next(template for template in document["paths"] if re.fullmatch(pattern(template), path))


def call(method, target, body=None, headers=None, status=200, member=None):
    """Sends a request to a follower, and checks the response. Returns its JSON, or else the response."""
    send = Member.request if status == 503 else Member.served
    response = send(member or call.member, method, target, body, headers)
    assert response.status == status, f"{method} {target}: {response.status} {response.body[:300]}"
    template = template_of(target.partition("?")[0])
    responses = document["paths"][template][method.lower()]["responses"]
    assert status >= 400 or str(status) in responses, f"{method} {template} does not document {status}"
    if status < 400:
        used.add((method.lower(), template))
    if not response.body or template in ("/", "/console/{file}"):
        return response
    kind = response.headers.get_content_type()
    content = resolved(responses.get(str(status)) or responses["default"])["content"][kind]
    if not kind.endswith("json"):
        return response
    conforms(response.json(), content["schema"])
    if status < 400:  # open objects must not make a `oneOf` ambiguous
        served = published["paths"][template][method.lower()]["responses"][str(status)]
        conforms(response.json(), resolved(served, published)["content"][kind]["schema"], published)
    return response.json()


def session(ttl="10m"):
    return call("POST", "/v1/sessions", {"ttl": ttl, "name": "test"}, status=201)["id"]


def messages(stream):
    """Yields (id, message) from an event stream."""
    fields = {}
    for line in stream:
        name, _, value = line.decode().rstrip("\n").partition(":")
        if name:
            fields[name] = value.strip()
        elif "data" in fields:
            message = json.loads(fields["data"])
            conforms(message, {"$ref": "#/components/schemas/WatchMessage"})
            yield fields.get("id"), message
            fields = {}


class Case(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        call.member = cluster.follower()


class Generators(unittest.TestCase):
    def test_integers_have_64_bits(self):
        for node in nodes(published):
            if "integer" in node.get("type", ()):
                self.assertEqual(node.get("format"), "int64", node)

    def test_each_operation_has_one_tag(self):
        for node in nodes(published):
            if "operationId" in node:
                self.assertIn(node.get("tags"), [[tag["name"]] for tag in published["tags"]], node["operationId"])

    def test_no_parameter_is_in_both_the_path_and_the_query(self):
        """A generator may keep only the latter, and leave the placeholder in the path."""
        for node in nodes(published["paths"]):
            names = [resolved(each)["name"] for each in node.get("parameters", [])]
            self.assertCountEqual(names, set(names))

    def test_responses_name_their_fields_and_may_gain_more(self):
        pending = [node["responses"] for node in nodes(published) if "responses" in node]
        pending.append(published["components"]["schemas"]["WatchMessage"])
        seen = {"#/components/schemas/Bytes"}  # an encoding, which requests use too
        while pending:
            for node in nodes(pending.pop()):
                self.assertIsNot(node.get("additionalProperties"), False, node)
                self.assertNotIn("patternProperties", node)
                if "$ref" in node and node["$ref"] not in seen:
                    seen.add(node["$ref"])
                    pending.append(resolved(node, published))


class Keys(Case):
    def test_value_and_key_are_exact_bytes(self):
        key, value = b"bytes/\xff\x00 +?#%/../\r\n", bytes(range(256))
        path = "/v1/kv/" + quote(key, safe="")
        revision = call("PUT", path, value)["revision"]
        raw = call("GET", path)
        self.assertEqual((raw.body, raw.headers["ETag"]), (value, f'"{revision}"'))
        self.assertEqual(raw.headers["X-Content-Type-Options"], "nosniff")
        record = call("GET", "/v1/kv/?key=" + quote(key, safe=""), headers=JSON)
        self.assertEqual([base64.b64decode(record[field]["base64"]) for field in ("key", "value")], [key, value])
        self.assertEqual(call.member.served("HEAD", path).headers["Content-Length"], "256")
        self.assertEqual(call("DELETE", path)["deleted"], 1)
        self.assertEqual(call("GET", path, status=404)["code"], "notFound")

    def pages(self, target):
        """The items of all pages. After the first, a key is added that the others must not show."""
        page = call("GET", target)
        items, path = page["items"], target.partition("?")[0]
        call("PUT", path + "late", "")
        while page["more"]:
            page = call("GET", f"{target}&cursor={page['cursor']}")
            items += page["items"]
        call("DELETE", path + "late")
        self.assertEqual(page["count"], len(items))
        return items

    def test_sorted_and_filtered_pages_match_a_naive_sort(self):
        for step in range(40):
            call("PUT", f"/v1/kv/sorted/{step * step % 23:02}", str(step * 7 % 5))
        every = self.pages("/v1/kv/sorted/?prefix")
        created, modified = (sorted(item[field] for item in every) for field in ("create_revision", "mod_revision"))
        bounds = (f"&min_create_revision={created[1]}&max_create_revision={created[-2]}"
                  f"&min_mod_revision={modified[2]}&max_mod_revision={modified[-3]}")
        within = [item for item in every
                  if item["create_revision"] in created[1:-1] and item["mod_revision"] in modified[2:-2]]
        self.assertEqual(call("GET", f"/v1/kv/sorted/?prefix&count_only{bounds}")["count"], len(within))
        for field in ("key", "version", "create_revision", "mod_revision", "value"):
            for descending in (False, True):
                for query, items in (("", every), (bounds, within)):
                    target = f"/v1/kv/sorted/?prefix&limit=3&sort={field}&descending={descending}{query}"
                    expected = sorted(items, key=lambda item: item[field], reverse=descending)
                    self.assertEqual(self.pages(target), expected, target)
        plain, backwards = (call("GET", f"/v1/kv/sorted/?prefix&limit=1{more}") for more in ("", "&descending"))
        for query in (f"descending&cursor={plain['cursor']}", f"cursor={backwards['cursor']}", "sort=size",
                      "descending&separator=/", "min_mod_revision=0"):
            call("GET", f"/v1/kv/sorted/?prefix&{query}", status=400)

    def test_sorted_pages_of_large_values_are_cut_without_a_gap(self):
        for key in range(7):
            call("PUT", f"/v1/kv/heavy/{key}", str(key) * (1 if key % 3 == 0 else 900_000))
        for field in ("mod_revision", "value"):
            target = f"/v1/kv/heavy/?prefix&sort={field}&descending"
            self.assertTrue(call("GET", target)["more"])
            self.assertEqual("".join(item["value"][0] for item in self.pages(target)), "6543210")
            self.assertEqual("".join(item["key"][-1] for item in self.pages(target + "&keys_only")), "6543210")

    def test_rpc_clients_see_the_same_keys(self):
        call("PUT", "/v1/kv/shared", "from http")
        self.assertEqual(cluster.coordctl("get", "shared", "--value-only").stdout, "from http")
        cluster.coordctl("put", "shared", "from rpc")
        versions = call("GET", "/v1/history/shared")["versions"]
        self.assertEqual([version["value"] for version in versions], ["from rpc", "from http"])
        self.assertEqual(versions[0]["author"], "coordctl (127.0.0.1)")

    def test_preconditions_are_compare_and_swap(self):
        first = call("PUT", "/v1/kv/cas", "1", {"If-None-Match": "*"})["revision"]
        refused = call("PUT", "/v1/kv/cas", "x", {"If-None-Match": "*"}, 412)
        self.assertEqual((refused["found"], refused["found_mod_revision"], refused["outcome"]),
                         ("1", first, "notApplied"))
        call("GET", "/v1/kv/cas", None, {"If-None-Match": f'"{first}"'}, 304)
        second = call("PUT", "/v1/kv/cas", "2", {"If-Match": f'"{first}"'})["revision"]
        call("DELETE", "/v1/kv/cas", None, {"If-Match": f'"{first}"'}, 412)
        self.assertEqual(call("GET", f"/v1/kv/cas?revision={first}").body, b"1")
        self.assertEqual(call("GET", "/v1/kv/cas?at=0s").body, b"2")
        self.assertEqual(call("GET", f"/v1/kv/cas?consistency=at-least:{second}").body, b"2")
        call("DELETE", "/v1/kv/cas", None, {"If-Match": f'"{second}"'})
        self.assertIsNone(call("PUT", "/v1/kv/cas", "3", {"If-Match": "*"}, 412)["found"])

    def test_pages_show_one_revision(self):
        keys = [f"tree/{folder}/{leaf}" for folder in "abc" for leaf in "12"] + ["tree/z"]
        call("POST", "/v1/txn", {"then": [{"op": "put", "key": key, "value": ""} for key in keys]})
        page = call("GET", "/v1/kv/tree/?prefix&limit=3")
        call("PUT", "/v1/kv/tree/y", "")
        seen = page["items"]
        while page["more"]:
            page = call("GET", f"/v1/kv/tree/?prefix&limit=3&cursor={quote(page['cursor'])}")
            seen += page["items"]
        self.assertEqual([item["key"] for item in seen], keys)
        level = call("GET", "/v1/kv/tree/?prefix&separator=/&keys_only")
        self.assertEqual(level["prefixes"], ["tree/a/", "tree/b/", "tree/c/"])
        self.assertEqual(call("GET", "/v1/kv/tree/?prefix&count_only")["count"], 8)
        self.assertEqual(call("DELETE", "/v1/kv/tree/?prefix")["deleted"], 8)

    def test_idempotency_key_applies_once_at_any_member(self):
        owner = session()
        add = {"then": [{"op": "increment", "key": "once"}]}
        answers = [call("POST", "/v1/txn", add, {"Idempotency-Key": f"{owner}/1"}, member=member)
                   for member in cluster.members]
        self.assertEqual(answers, [answers[0]] * 3)
        call("POST", "/v1/txn", add, {"Idempotency-Key": f"{owner}/2"})
        late = call.member.request("POST", "/v1/txn", add, {"Idempotency-Key": f"{owner}/1"})
        self.assertEqual(late.json()["code"], "replyDiscarded")
        call("DELETE", f"/v1/sessions/{owner}")
        self.assertEqual(call("POST", "/v1/txn", add, {"Idempotency-Key": f"{owner}/2"}, 410)["outcome"], "unknown")
        call("POST", "/v1/txn", add, {"If-Match": '"1"'}, 400)
        self.assertEqual(call("GET", "/v1/kv/once").body, b"2")

    def test_idempotency_key_of_another_request_is_refused(self):
        owner, numbers = session(), itertools.count(1)
        lock, job = f"/v1/locks/reused?session={owner}", f"/v1/jobs/reused-job?session={owner}"
        call("PUT", "/v1/kv/reused/c", "")
        tags = {"If-Match": f'"1", "{call("GET", "/v1/kv/reused/c").headers["ETag"].strip(chr(34))}"'}
        put = {"op": "put", "key": "reused/t", "value": "1"}
        for first, retry, other in [
                (("PUT", "/v1/kv/reused/a", "1"), None, ("PUT", "/v1/kv/reused/b", "1")),
                (("PUT", "/v1/kv/reused/a", "1"), None, ("PUT", "/v1/kv/reused/a", "2")),
                (("PUT", "/v1/kv/reused/c", "1", tags), None, ("PUT", "/v1/kv/reused/c", "2", tags)),
                (("POST", "/v1/txn", {"then": [put]}), ("POST", "/v1/txn", {"then": [dict(reversed(put.items()))]}),
                 ("POST", "/v1/txn", {"then": [{**put, "key": "reused/b"}]})),
                (("POST", lock, None), ("POST", lock + "&wait=5s&keep_place", None),
                 ("POST", lock.replace("reused", "free"), None)),
                (("POST", job + "&id=1", None), ("POST", job + "&id=1&wait=5s&elapsed=3s&resume=1", None),
                 ("POST", job + "&id=2", None))]:
            number = {"Idempotency-Key": f"{owner}/{next(numbers)}"}

            def send(method, target, body, headers={}, member=cluster.members[0]):
                response = member.request(method, target, body, {**headers, **number})
                return response.status, response.json()
            with self.subTest(other):
                answer = send(*first)
                self.assertEqual(answer[0], 200)
                self.assertEqual(send(*other)[0], 422)
                self.assertEqual(send(*retry or first, member=cluster.members[1]), answer)
        call("GET", "/v1/kv/reused/b", status=404)
        call("GET", "/v1/locks/free", status=404)

    def test_killed_session_is_awaited_until_it_lets_go(self):
        for name, ending in ("closes", ""), ("skipped", "?kill&skip_delay"):
            holder, waiter = session(), session()
            call("POST", f"/v1/locks/{name}?session={holder}")
            call("DELETE", f"/v1/sessions/{holder}?kill")
            blocked = call("POST", f"/v1/locks/{name}?session={waiter}&keep_place", status=202)["blocked_by"]
            self.assertEqual([(each["session"], each["stopping"]) for each in blocked[0]["delayed"]], [(holder, True)])
            call("DELETE", f"/v1/sessions/{holder}{ending}", status=200 if ending else 404)
            self.assertEqual([each["session"] for each in call("GET", f"/v1/locks/{name}")["holders"]], [waiter])
        call("DELETE", f"/v1/sessions/{waiter}?skip_delay", status=400)

    def test_mistakes_are_named_and_change_nothing(self):
        call("PUT", "/v1/kv/full/one", "")
        for method, target, body, status, hint in [
                ("DELETE", "/v1/kv/full/?prefx", None, 400, "prefx"),
                ("DELETE", "/v1/kv/?prefix", None, 400, "all"),
                ("GET", "/v1/kv/a?limit=many&prefix", None, 400, "limit"),
                ("GET", "/v1/kv/a%zz", None, 400, "%"),
                ("POST", "/v1/txn", '{"then": [', 400, "JSON"),
                ("POST", "/v1/txn", {"than": []}, 400, "than"),
                ("PUT", "/v1/kv/a?lease=12345", "", 404, "lease"),
                ("PUT", "/v1/kv/" + "k" * 5000, "", 400, "4096"),
                ("PUT", "/v1/kv/full/two", "", 507, "max-prefix-keys")]:
            with self.subTest(target[:40]):
                response = call.member.request(method, target, body)
                self.assertEqual(response.headers.get_content_type(), "application/problem+json")
                self.assertEqual((response.status, response.json()["outcome"]), (status, "notApplied"))
                self.assertIn(hint, response.json()["message"])
        self.assertEqual(call("GET", "/v1/kv/full/?prefix&count_only")["count"], 1)

    def test_other_sites_can_do_nothing(self):
        own = call.member.address
        for headers in [{"Origin": "http://evil.example"}, {"Origin": "null"}, {"Origin": "http://127.0.0.1:1"},
                        {"Origin": f"http://{own}.evil.example"}, {"Host": "evil.example"},
                        {"Host": "localhost.evil.example", "Origin": "http://localhost.evil.example"},
                        {"Sec-Fetch-Site": "cross-site"}, {"Referer": "http://evil.example/page"},
                        {"Accept": "image/avif,image/webp,*/*"}]:
            with self.subTest(headers):
                call("PUT", "/v1/kv/site", "x", headers, 403)
                call("GET", "/v1/kv/site", None, headers, 403)
        call("GET", "/v1/kv/site", status=404)
        for headers in [{"Origin": f"http://{own}"}, {"Host": "localhost:1"}, {"Host": "[::1]:4701"},
                        {"Host": "coord.EXAMPLE:4701"}, {"Referer": f"http://{own}/"}]:
            call("PUT", "/v1/kv/site", "x", headers)

    def test_curl_uploads_without_delay_in_every_style(self):
        value = b"v" * 1_000_000
        for flags in [["-H", "Expect: 100-continue", "--expect100-timeout", "60"], ["--http1.0"], ["--http2"],
                      ["-H", "Transfer-Encoding: chunked"]]:
            with self.subTest(flags):
                subprocess.run(["curl", "-fsS", "-m", "20", "-X", "PUT", "--data-binary", "@-", *flags,
                                f"{call.member.url}/v1/kv/upload?timeout=20s"], input=value, check=True,
                               capture_output=True)
                self.assertEqual(call("DELETE", "/v1/kv/upload?previous")["previous"][0]["value"], value.decode())


class Watches(Case):
    def stream(self, target, headers=None):
        connection = call.member.connect()
        self.addCleanup(connection.close)
        response = call.member.stream(connection, target, headers)
        self.assertEqual((response.status, response.headers.get_content_type()), (200, "text/event-stream"))
        return messages(response)

    def test_event_stream_lists_follows_and_resumes(self):
        call("PUT", "/v1/kv/sse/old", "line\n\ndata: forged\r\n")
        stream = self.stream("/v1/kv/sse/?prefix&list")
        self.assertEqual(next(stream)[1]["events"][0]["value"], "line\n\ndata: forged\r\n")
        start = next(id for id, message in stream if message["type"] == "progress")
        large = [{"op": "put", "key": f"sse/{i}", "value": "v" * 100_000} for i in range(10)]
        revisions = [call("POST", "/v1/txn", {"then": large})["revision"], call("DELETE", "/v1/kv/sse/old")["revision"]]
        for source in (stream, self.stream("/v1/kv/sse/?prefix&list", {"Last-Event-ID": start})):
            changes = ((int(id), len(message["events"])) for id, message in source if message["type"] == "change")
            self.assertEqual([next(changes), next(changes)], list(zip(revisions, [10, 1])))

    def test_websocket_gets_the_same_messages(self):
        async def watch():
            async with websockets.connect(f"ws://{call.member.address}/v1/kv/ws") as socket:
                self.assertEqual(json.loads(await socket.recv())["type"], "progress")
                call("PUT", "/v1/kv/ws", b"\xff")
                await (await socket.ping())
                async for text in socket:
                    if (message := json.loads(text))["type"] != "progress":
                        return message

        def attempt():
            try:
                return asyncio.run(asyncio.wait_for(watch(), 30))
            except websockets.InvalidHandshake as refusal:
                self.assertIn("HTTP 503", str(refusal))
        message = eventually("the watch is served", attempt)
        conforms(message, {"$ref": "#/components/schemas/WatchMessage"})
        self.assertEqual(message["events"][0]["value"], {"base64": "/w=="})

    def test_long_poll_returns_at_a_change_or_empty(self):
        idle = call("GET", "/v1/kv/poll?wait=50ms")
        self.assertEqual(idle["events"], [])
        with concurrent.futures.ThreadPoolExecutor() as pool:
            polling = pool.submit(call, "GET", f"/v1/kv/poll?wait=1m&after={idle['revision']}")
            revision = call("PUT", "/v1/kv/poll", "x")["revision"]
            self.assertEqual([event["mod_revision"] for event in polling.result(20)["events"]], [revision])

    def test_compacted_history_is_gone(self):
        old, new = (call("PUT", "/v1/kv/gone", value)["revision"] for value in "12")
        call("POST", f"/v1/compact?revision={new}")
        self.assertEqual(call("GET", f"/v1/kv/gone?wait=1s&after={old - 1}", status=410)["revision"], new)


class Locks(Case):
    def test_lease_takes_its_keys_along(self):
        lease = call("POST", "/v1/leases?ttl=1m", status=201)["id"]
        call("PUT", f"/v1/kv/leased?lease={lease}", "")
        call("POST", f"/v1/leases/{lease}/renew")
        self.assertEqual(call("GET", f"/v1/leases/{lease}")["keys"], ["leased"])
        self.assertIn(lease, [each["id"] for each in call("GET", "/v1/leases")["leases"]])
        call("DELETE", f"/v1/leases/{lease}")
        call("GET", "/v1/kv/leased", status=404)
        call("POST", f"/v1/leases/{lease}/renew", status=404)

    def test_lock_is_exclusive_queued_and_fenced(self):
        first, second = session(), session()
        token = call("POST", f"/v1/locks/a/b?session={first}")["token"]
        self.assertEqual(call("POST", f"/v1/locks/a/b?session={second}&wait=50ms", status=409)["code"], "lockBusy")
        self.assertEqual(call("GET", "/v1/locks/a/b")["waiters"], [])
        call("PUT", f"/v1/kv/fenced?guard=lock:a/b:{token}", "1")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            waiting = pool.submit(call, "POST", "/v1/locks/a/b", {"session": second, "wait": "1m"})
            eventually("it is queued", lambda: call("GET", "/v1/locks?prefix=a/")["locks"][0]["waiters"])
            call("DELETE", f"/v1/locks/a/b?session={first}")
            self.assertGreater(waiting.result(20)["token"], token)
        self.assertEqual(call("PUT", f"/v1/kv/fenced?guard=lock:a/b:{token}", "2", status=409)["code"], "staleToken")
        call("POST", f"/v1/sessions/{second}/renew")
        self.assertEqual(call("GET", f"/v1/sessions/{second}")["held"], [{"name": "a/b", "election": False}])
        self.assertIn(second, [each["id"] for each in call("GET", "/v1/sessions")["sessions"]])
        call("DELETE", f"/v1/sessions/{second}")
        call("GET", "/v1/locks/a/b", status=404)

    def test_permits_admit_holders_and_a_refusal_names_them(self):
        first, second, third = session(), session(), session()
        call("POST", f"/v1/locks/pool?session={first}&permits=3&take=2")
        queued = call("POST", f"/v1/locks/pool?session={second}&permits=3&take=2&keep_place", status=202)
        self.assertEqual([each["session"] for each in queued["blocked_by"][0]["holders"]], [first])
        self.assertNotIn("'token'", str(queued["blocked_by"]))  # a script would take it for its own
        self.assertEqual(call("GET", f"/v1/sessions/{second}")["waiting"], [{"name": "pool", "election": False}])
        for wait in ("", "&wait=50ms"):
            busy = call("POST", f"/v1/locks/pool?session={third}&permits=3{wait}", status=409)
            self.assertEqual([(each["session"], each["take"]) for each in busy["blocked_by"][0]["waiters"]],
                             [(second, 2)])
            self.assertRegex(busy["message"], f"held by .*2 of 3 permits, session {first}; queued ahead: .*{second}")
        call("DELETE", f"/v1/locks/pool?session={second}&cancel")
        call("POST", f"/v1/locks/pool?session={third}&permits=3")
        self.assertEqual(call("POST", f"/v1/locks/pool?session={second}", status=409)["code"], "lockModeMismatch")
        self.assertEqual(call("GET", "/v1/locks/pool")["permits"], 3)

    def test_get_continues_a_wait_but_never_queues(self):
        for path in ("/v1/locks/awaited", "/v1/elections/awaited"):
            first, second = session(), session()
            poll = f"{path}?session={second}&wait="
            token = call("POST", f"{path}?session={first}")["token"]
            self.assertEqual(call("GET", poll + "20s", status=409)["code"], "lockCancelled")
            call("POST", f"{path}?session={second}&keep_place", status=202)
            eventually("a wait ends", lambda: cluster.members[0].request("GET", poll + "100ms").status == 202)
            call("GET", poll + "0s", status=400)
            call("DELETE", f"/v1/sessions/{first}")
            self.assertGreater(call("GET", poll + "20s")["token"], token)
            call("DELETE", f"/v1/sessions/{second}")

    def test_repeated_acquire_writes_nothing_unless_it_differs(self):
        leader, holder, waiter = cluster.leader(), session("10m"), session("10m")
        target = f"/v1/locks/again?session={waiter}&keep_place"
        call("POST", f"/v1/locks/again?session={holder}")
        call("POST", target, status=202)
        for other in "mode=shared", "delay=1s", "permits=2", "guard=lock:none:1":
            call("POST", f"{target}&wait=1s&{other}", status=409, member=leader)
        numbers = itertools.count(1)

        def leaves_its_number_unused():
            key = {"Idempotency-Key": f"{waiter}/{next(numbers)}"}
            return (leader.request("POST", target + "&wait=1s", None, key).status == 202
                    and leader.request("PUT", "/v1/kv/again", "", key).status < 300)
        eventually("a repetition is not written", leaves_its_number_unused)  # after a slow barrier it is

    def test_renewal_of_many_reports_breaks_and_waiters(self):
        holder, waiter, ended = session(), session(), session()
        call("DELETE", f"/v1/sessions/{ended}")
        token = call("POST", f"/v1/locks/many?session={holder}")["token"]
        call("POST", f"/v1/locks/many?session={waiter}&keep_place", status=202)

        def renew():
            renewed = call("POST", "/v1/renew", {"ids": f"{holder},{ended},{waiter}"})["renewed"]
            return [(each["id"], each["lost_at"] > token, "queued" in each) for each in renewed]
        eventually("the follower knows", lambda: renew() == [(holder, False, False), (waiter, False, True)])
        eventually("also alone", lambda: call("POST", f"/v1/sessions/{waiter}/renew").get("queued"))
        call("DELETE", f"/v1/locks/many?break&token={token}&skip_delay")
        self.assertEqual(renew(), [(holder, True, False), (waiter, False, False)])
        for ids in "", "1,", "x", ",".join("1" * 257):
            call("POST", "/v1/renew", {"ids": ids}, status=400)

    def test_request_for_another_cluster_takes_no_lock(self):
        own, target = call("GET", "/v1/members")["cluster"], f"/v1/locks/foreign?session={session()}"
        refusal = call("POST", target, headers={"Coord-Cluster": str(int(own) ^ 1)}, status=409)
        self.assertEqual((refusal["code"], refusal["outcome"]), ("wrongCluster", "notApplied"))
        call("POST", target, headers={"Coord-Cluster": "x"}, status=400)
        missing = cluster.members[0].request("GET", "/v1/locks/foreign")
        self.assertEqual((missing.status, missing.headers["Coord-Cluster"]), (404, own))
        call("POST", target, headers={"Coord-Cluster": own})
        call("DELETE", target)

    def test_set_of_names_is_one_hold(self):
        holder = session()
        names = ["set/b", "set/a", {"base64": "/w=="}]
        held = call("POST", "/v1/locks", {"session": holder, "names": names})
        self.assertEqual(held["names"], names)
        call("PUT", f"/v1/kv/fenced?guard=lock:set/a:{held['token']}", "")
        self.assertEqual(call("GET", "/v1/locks/%FF")["holders"][0]["name_count"], 3)
        call("DELETE", f"/v1/locks/set/a?session={holder}")
        self.assertEqual(call("GET", f"/v1/sessions/{holder}")["held"], [])

    def test_bad_terms_are_refused(self):
        holder = session()
        for terms in ({"names": []}, {"names": "a"}, {"names": [1]}, {"names": ["a"], "name": "b"},
                      {"names": ["a", ""]}, {"names": [str(n) for n in range(65)]}, {"name": "a", "permits": 0},
                      {"name": "a", "take": 2}, {"name": "a", "permits": 2, "mode": "shared"},
                      {"name": "a", "permits": 2**32}, {"name": "a", "delay": "2h"}):
            call("POST", "/v1/locks", {"session": holder, **terms}, status=400)
        call("POST", f"/v1/elections/a?session={holder}&permits=2", status=400)

    def test_break_is_reported_by_a_renewal_and_starts_the_delay(self):
        holder, other = session(), session()
        token = call("POST", f"/v1/locks/slow?session={holder}&delay=10m")["token"]
        self.assertFalse(call("POST", f"/v1/sessions/{holder}/renew?since={token}")["lost"])
        revision = call("DELETE", f"/v1/locks/slow?break&token={token}")["revision"]
        self.assertTrue(call("POST", f"/v1/sessions/{holder}/renew?since={token}")["lost"])
        self.assertFalse(call("POST", f"/v1/sessions/{holder}/renew?since={revision}")["lost"])
        refusal = call("POST", f"/v1/locks/slow?session={other}", status=409)["message"]
        self.assertRegex(refusal, r"delayed for another .* after 127.0.0.1 \(test\), since")
        self.assertEqual([each["token"] for each in call("GET", "/v1/locks/slow")["delayed"]], [token])
        call("DELETE", f"/v1/locks/slow?break&skip_delay&token={token}")
        token = call("POST", f"/v1/locks/slow?session={other}&delay=10m")["token"]
        call("DELETE", "/v1/locks/slow?break&skip_delay", status=409)
        call("DELETE", f"/v1/locks/slow?break&token={token}")
        call("DELETE", "/v1/locks/slow?break&skip_delay")
        call("POST", f"/v1/locks/slow?session={other}")

    def test_leader_publishes_a_value(self):
        leader = session()
        token = call("POST", "/v1/elections/e", {"session": leader, "value": "one"})["token"]
        call("PUT", "/v1/elections/e", {"session": leader, "token": token, "value": "two"})
        self.assertEqual(call("GET", "/v1/elections/e")["value"], "two")
        self.assertIn("two", cluster.coordctl("elect", "--leader", "e").stdout)
        call("DELETE", f"/v1/elections/e?session={leader}")
        self.assertEqual(call("GET", "/v1/elections")["elections"], [])
        [past] = call("GET", "/v1/election-history/e")["holds"]
        self.assertEqual((past["token"], past["session"], past["value"]), (token, leader, "two"))
        self.assertEqual(call("GET", "/v1/lock-history/e")["holds"], [])


class Jobs(Case):
    def test_waiters_take_over_from_a_failure_and_return_when_it_is_done(self):
        job, (first, second, third) = "/v1/jobs/a/b", (session() for _ in range(3))
        ask = f"{job}?window=1h&session="
        eventually("it starts", lambda: call.member.request("POST", ask + first).status == 200)
        held = call("POST", ask + first)
        run = held["run"]["id"]
        for wait in "", "&wait=20ms":
            self.assertEqual(call("POST", ask + second + wait, status=409)["code"], "lockBusy")
        self.assertEqual(call("DELETE", job + "?all", status=409)["code"], "lockBusy")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            waits = []
            for waiter in second, third:
                self.assertEqual(call("POST", ask + waiter + "&keep_place", status=202)["run"], held["run"])
                waits.append(pool.submit(call, "POST", f"{ask}{waiter}&keep_place&wait=25s", {"resume": run}))
            call("PUT", job, {"session": first, "id": run, "token": held["token"], "outcome": "failed"})
            retry = waits[0].result()
            self.assertEqual((retry["run"]["attempts"], retry["run"]["key"]), (2, held["run"]["key"]))
            call("PUT", job, {"session": second, "id": run, "token": retry["token"], "outcome": "done"})
            self.assertEqual((waits[1].result()["token"], waits[1].result()["run"]["outcome"]), (None, "done"))

        call("POST", f"{job}?id=%ff&session={first}")
        page = call("GET", job + "?limit=1")
        self.assertEqual(call("GET", "/v1/jobs?prefix=a/")["jobs"][0]["runs"], page["runs"])
        self.assertEqual([each["id"] for each in call("GET", f"{job}?cursor={page['cursor']}")["runs"]], [run])
        for each in first, second, third:
            call("DELETE", f"/v1/sessions/{each}")
        for query in "", "?id=", "?id=a&all":
            call("DELETE", job + query, status=400)
        call("DELETE", job, {"id": run})
        call("DELETE", job + "?all")
        call("GET", job, status=404)


class Groups(Case):
    def join(self, path, **terms):
        worker = session("10m")
        self.addCleanup(call, "DELETE", f"/v1/sessions/{worker}")
        # The first join needs an answer from every member.
        eventually("it joins", lambda: call.member.request("POST", path, {"session": worker, **terms}).status == 200)
        return worker

    def release_wanted(self, path, worker):
        wanted = [shard for shard in call("GET", f"{path}?session={worker}")["shards"] if shard["wanted"]]
        call("PUT", path, {"session": worker, "release": ",".join("{number}:{token}".format(**s) for s in wanted)})

    def test_shard_moves_when_it_is_released_and_its_guard_ends_then(self):
        path = "/v1/groups/moves/a:1"
        first, second = self.join(path, shards=2, value="one"), self.join(path, shards=2)
        call("POST", f"{path}?session={second}&shards=2&value=two")
        shown = call("GET", path)
        self.assertEqual({each["session"]: each["value"] for each in shown["workers"]}, {first: "one", second: "two"})
        self.assertEqual(call("GET", "/v1/groups?prefix=moves/")["groups"],
                         [{"name": "moves/a:1", "shard_count": 2, "worker_count": 2, "moving": 1, "unowned": 0,
                           "failing": 0, "hung": 0, "waiting": 0}])
        (moving,) = (shard for shard in shown["shards"] if shard["wanted"])
        guarded = "/v1/kv/offset?guard=shard:moves/a:1:{number}:{token}".format(**moving)
        call("PUT", guarded, "1")

        version = call("GET", f"{path}?session={second}")["version"]
        with concurrent.futures.ThreadPoolExecutor() as pool:
            waiting = pool.submit(call, "GET", f"{path}?session={second}&version={version}&wait=1m")
            self.release_wanted(path, first)
            (granted,) = waiting.result()["shards"]
        self.assertEqual(granted["number"], moving["number"])
        self.assertGreater(granted["token"], moving["token"])
        self.assertEqual(call("PUT", guarded, "2", status=409)["code"], "staleToken")

    def test_one_request_releases_the_largest_group(self):
        path = "/v1/groups/largest"
        worker = self.join(path, shards=4096)
        eventually("all are owned", lambda: call("GET", "/v1/groups?prefix=largest")["groups"][0]["unowned"] == 0)
        call("DELETE", f"{path}?session={worker}")
        self.release_wanted(path, worker)
        self.assertFalse(call("GET", f"{path}?session={worker}")["joined"])
        self.assertEqual(call("GET", path, status=404)["code"], "lockNotFound")

    def test_break_starts_a_delay_that_can_be_ended(self):
        path = "/v1/groups/delayed"
        worker = self.join(path, shards=1, delay="10m")
        token = call("GET", path)["shards"][0]["token"]
        call("DELETE", f"{path}?break&shard=0&token={token + 1}", status=409)
        call("DELETE", f"{path}?break&shard=0&token={token}")
        (shard,) = call("GET", path)["shards"]
        self.assertEqual((shard["session"], shard["token"]), (None, token))
        self.assertGreater(shard["delay_ms"], 300_000)
        call("DELETE", f"{path}?break&shard=0&skip_delay")
        self.assertEqual(call("GET", path)["shards"][0]["session"], worker)

    def test_shards_of_an_id_are_marked_and_then_wait_for_it(self):
        path = "/v1/groups/ids"
        worker = self.join(path, shards=2, id="pod-0", return_within="10m")
        token = call("GET", path)["shards"][1]["token"]
        call("PUT", path, {"session": worker, "mark": "failing", "shard": 1, "token": token, "reason": "<b>\n"})
        self.assertEqual([(each["trouble"], each["reason"]) for each in call("GET", path)["shards"]],
                         [(None, None), ("failing", "<b>\n")])
        call("DELETE", f"{path}?session={worker}")
        self.release_wanted(path, worker)
        self.assertEqual({(each["trouble"], each["worker_id"]) for each in call("GET", path)["shards"]},
                         {("waiting", "pod-0")})
        active, standby = (self.join(path, shards=2, id="pod-0") for _ in range(2))
        shown = call("GET", path)
        self.assertEqual({each["session"]: each["standby"] for each in shown["workers"]},
                         {active: False, standby: True})
        self.assertEqual({each["session"] for each in shown["shards"]}, {active})

    def test_pages_of_a_group_have_each_worker_and_shard_once(self):
        path = "/v1/groups/paged"
        for _ in range(5):
            self.join(path, shards=3)
        pages = [call("GET", f"{path}?limit=2")]
        while pages[-1]["more"]:
            pages.append(call("GET", f"{path}?limit=2&cursor={pages[-1]['cursor']}"))
        self.assertEqual([[shard["number"] for shard in page["shards"]] for page in pages], [[0, 1], [2], []])
        self.assertEqual([each for page in pages for each in page["workers"]], call("GET", path)["workers"])

    def test_refusals_name_their_cause(self):
        path = "/v1/groups/refusing"
        own = f"session={self.join(path, shards=4)}"
        for method, query, status, cause in [
                ("POST", f"{own}&shards=5", 409, "has 4 shards"), ("POST", f"{own}&shards=4097", 400, "4096"),
                ("POST", own, 400, "shards"), ("POST", f"{own}&shards=4&value={'v' * 1025}", 413, "1024"),
                ("DELETE", "break&shard=0", 400, "token"), ("DELETE", f"{own}&shard=0", 400, "shard"),
                ("POST", f"{own}&shards=4&return_within=1s", 400, "id"), ("POST", f"{own}&shards=4&id=", 400, "empty"),
                ("POST", f"{own}&shards=4&id={'i' * 257}", 413, "256"), ("GET", "cursor=00", 400, "cursor"),
                ("PUT", f"{own}&mark=waiting&shard=0&token=1", 400, "failing"),
                ("PUT", f"{own}&mark=hung&shard=0&token=1&reason={'r' * 257}", 413, "256"),
                ("DELETE", "break&shard=4&token=1", 409, "only 4 shards"),
                ("DELETE", f"{own}&guard=shard:refusing:7", 400, "shard:GROUP:NUMBER:TOKEN"),
                *(("PUT", f"{own}&release={text}", 400, "NUMBER:TOKEN") for text in ("1", "1:0", "1:2,", "4096:2"))]:
            self.assertIn(cause, call(method, f"{path}?{query}", status=status)["message"])


class Operations(Case):
    def test_pages(self):
        for target in ("/livez", "/readyz?verbose", "/metrics", "/v1/openapi.json"):
            call("GET", target)
        page = call("GET", "/")
        self.assertIn("default-src 'none'", page.headers["Content-Security-Policy"])
        call("GET", "/" + re.search(r'console/[^"]+', page.body.decode())[0])

    def test_status_and_log_level(self):
        self.assertIn("max-prefix-keys", [quota["setting"] for quota in call("GET", "/v1/status")["quotas"]])
        for member in cluster.members:
            self.assertEqual(call("GET", f"/v1/members/{member.name}/status")["endpoint"], member.address)
        call("PUT", "/v1/log-level?level=Debug")
        self.assertEqual(call("GET", "/v1/log-level")["level"], "debug")
        call("PUT", "/v1/log-level?level=loud", status=400)
        call("PUT", "/v1/log-level?level=info")

    def test_upgrade(self):
        self.assertEqual(call("POST", "/v1/upgrade/finish")["oldest_version"], "0.10")

    def test_events(self):
        self.assertIn("leader", [event["kind"] for event in call("GET", "/v1/events?since=1h")["events"]])
        self.assertTrue(call("GET", "/v1/events?limit=1")["more"])
        call("GET", "/v1/events?since=yesterday", status=400)

    def test_settings_and_listing(self):
        self.assertEqual(call("PUT", "/v1/config/HISTORY_BYTES", {"value": "1 GiB"})["value"], str(1 << 30))
        self.assertIn(str(1 << 30), [setting["cluster"] for setting in call("GET", "/v1/config")["settings"]])
        call("DELETE", "/v1/config/history-bytes")
        call("PUT", "/v1/kv/listed/k", "v")
        self.assertEqual(call("GET", "/v1/keys/listed?separator=/")["items"][0]["key"], "listed/")
        call("GET", "/v1/keys/listed?cursor=00", status=400)

    def test_snapshot_is_a_valid_backup(self):
        file = cluster.directory / "backup"
        for method in ("GET", "POST"):
            file.write_bytes(call(method, "/v1/snapshot").body)
            cluster.coordctl("snapshot", "status", str(file))

    def test_status_has_the_load_on_request(self):
        self.assertNotIn("load", call("GET", "/v1/members/n1/status"))
        load = call("GET", "/v1/members/n1/status?load")["load"]
        self.assertTrue(sum(load["log_syncs"]) > 0 and load["resident_bytes"] > 0, load)

    def test_members_change(self):
        def add(name):
            member = Member(name, cluster.directory)
            member.flags = [*STEADY, "--join", call.member.address]
            member.start()
            self.addCleanup(member.kill)
            eventually("it waits", lambda: "waits to be added" in member.log())
            for target in "/v1/kv/k?consistency=local", "/v1/snapshot?local":
                refused = member.request("GET", target)
                self.assertEqual((refused.status, b"waits to be added" in refused.body), (503, True), target)
            call("POST", "/v1/members", {"name": name, "peer": member.peer_address}, status=201)
            eventually("it has caught up", lambda: call("GET", f"/v1/members/{name}?progress").get("caught_up"))
            return member
        fourth = add("n4")
        call("PATCH", "/v1/members/n4", {"peer": fourth.peer_address})
        call("POST", "/v1/members/n4/promote")
        add("n5")
        call("POST", "/v1/members/n4/replace?with=n5")
        call("DELETE", "/v1/members/n5")
        self.assertEqual([member["name"] for member in call("GET", "/v1/members")["members"]], ["n1", "n2", "n3"])
        self.assertEqual(call("POST", f"/v1/leader?to={call.member.name}")["name"], call.member.name)
        self.assertEqual(call("GET", "/v1/leader")["name"], call.member.name)
        self.assertFalse(call("POST", f"/v1/members/{call.member.name}/drain")["leads"])
        self.assertTrue(call("GET", "/v1/members")["draining"])
        call("DELETE", f"/v1/members/{call.member.name}/drain")

    def test_activity(self):
        leader = cluster.leader()
        stream = leader.connect()
        self.addCleanup(stream.close)
        events = messages(leader.stream(stream, "/v1/kv/seen/%ff?end=t"))
        call("PUT", "/v1/kv/seen/%ff", "v")
        [watch] = eventually("it is listed", lambda: call("GET", "/v1/watches?prefix=seen/&sort=lag")["watches"])
        self.assertEqual([watch[field] for field in ("protocol", "kind", "end")], ["sse", "range", "t"])
        eventually("one fits", lambda: call("GET", f"/v1/connections?connection={watch['connection']}")["total"] == 1)
        flows = eventually("a put is among the samples", lambda: call("PUT", "/v1/kv/seen/%ff", "v")
                           and call("GET", "/v1/top?prefix=seen/")["flows"])
        self.assertEqual(len(flows), 1)
        call("DELETE", f"/v1/connections/{watch['id']}", status=400)
        call("DELETE", f"/v1/watches/{watch['id']}")
        self.assertEqual([message for _, message in events][-1]["error"]["code"], "permissionDenied")
        call("DELETE", f"/v1/watches/{watch['id']}", status=404)
        stream.request("GET", "/v1/kv/seen/?prefix&wait=1m")
        [poll] = eventually("it waits", lambda: call("GET", "/v1/connections?protocol=long-poll")["connections"])
        call("DELETE", f"/v1/connections/{poll['id']}")
        self.assertRaises(ConnectionError, stream.getresponse)

    def test_users_and_roles(self):
        call("POST", "/v1/users", {"name": "ada", "password": "first"}, status=201)
        call("PUT", "/v1/users/ada/password", {"password": "second"})
        self.assertEqual(call("GET", "/v1/logins?user=ada")["logins"], [])
        call("PUT", "/v1/users/ada/roles/admin")
        call("POST", "/v1/roles?name=reader", status=201)
        call("POST", "/v1/roles/reader/rules", {"right": "read", "key": "a/", "prefix": True})
        self.assertEqual(len(call("GET", "/v1/roles")["roles"][1]["rules"]), 1)
        call("DELETE", "/v1/roles/reader/rules", {"right": "read", "key": "a/", "prefix": True})
        call("DELETE", "/v1/roles/reader")
        call("POST", "/v1/login", {"user": "ada", "password": "first"}, status=401)
        ada = {"Authorization": "Bearer " + call("POST", "/v1/login", {"user": "ada", "password": "second"})["token"]}
        call("PUT", "/v1/auth", {"enabled": True})
        call("POST", "/v1/login/renew", None, ada)
        self.assertEqual(call("GET", "/v1/auth", None, ada)["user"], "ada")
        call("PUT", "/v1/auth", {"enabled": False}, ada)
        call("POST", "/v1/logout", None, ada, 204)
        call("DELETE", "/v1/users/ada/roles/admin")
        self.assertEqual(call("GET", "/v1/users")["users"], [{"name": "ada", "roles": [], "has_password": True}])
        call("DELETE", "/v1/users/ada")
        self.assertEqual(call("POST", "/v1/users/ada/evict"), {"leases": 0, "shards": 0})


class Intermediaries(Case):
    def test_entity_tag_matches_after_a_proxy_has_compressed(self):
        for method in "PUT", "DELETE":
            for form in 'W/"{}"', '"{}-gzip"', '"1", W/"{}-br"':
                old = call("PUT", "/v1/kv/tagged", "1")["revision"]
                new = call("PUT", "/v1/kv/tagged", "2")["revision"]
                call(method, "/v1/kv/tagged", None, {"If-Match": form.format(old)}, 412)
                call(method, "/v1/kv/tagged", None, {"If-Match": form.format(new)})

    def test_partial_or_compressed_body_is_not_stored(self):
        call("PUT", "/v1/kv/whole", "0123", {"Content-Encoding": "UTF-8"})
        call("PUT", "/v1/kv/whole", "23", {"Content-Range": "bytes 2-3/4"}, 400)
        call("PUT", "/v1/kv/whole", "", {"Content-Range": "bytes */4"}, 400)
        call("PUT", "/v1/kv/whole", "x", {"Content-Encoding": "identity, GZIP"}, 415)
        self.assertEqual(call("GET", "/v1/kv/whole").body, b"0123")

    def test_foreign_credentials_are_ignored_without_access_control(self):
        for header in "Bearer e30.e30.", "Negotiate YQ==", "Bearer coord_" + "1" * 64:
            self.assertIsNone(call("GET", "/v1/auth", None, {"Authorization": header})["user"])

    def test_health_is_checked_with_options(self):
        for path, status in ("/", 200), ("/livez", 200), ("/readyz", 200), ("/v1/status", 405):
            self.assertEqual(call.member.served("OPTIONS", path).status, status, path)

    def test_metrics_are_scraped_under_any_name_except_by_a_browser(self):
        for agent, status in ("Prometheus/2.42.0", 200), ("Mozilla/5.0", 403):
            response = call.member.request("GET", "/metrics", None, {"Host": "db1:4701", "User-Agent": agent})
            self.assertEqual(response.status, status, agent)


class Messages(Case):
    def test_mistake_gets_the_next_step(self):
        for method, target, status, hint in [("GET", "/v1/kv/folder/", 404, "?prefix"),
                                             ("PUT", "/v1/kv/k?expires=10s", 400, 'did you mean "ttl"'),
                                             ("POST", "/v1/locks/l", 400, "POST /v1/sessions")]:
            self.assertIn(hint, call(method, target, status=status)["message"])

    def test_quota_is_named_to_etcds_clients_and_in_the_log(self):
        keys = [base64.b64encode(key).decode() for key in (b"full/one", b"full/two")]
        self.addCleanup(call, "DELETE", "/v1/kv/full/one")
        refusal = [call.member.request("POST", "/v3/kv/put", {"key": key}) for key in keys][-1]
        self.assertIn("max-prefix-keys", refusal.json()["message"])
        eventually("it is logged", lambda: any("a quota refuses writes" in each.log() for each in cluster.members))


@timing
class Quorum(Case):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster())  # its members soon notice that they have no quorum
        call.member = cls.cluster.follower()

    def test_write_that_may_apply_invites_no_retry_unless_it_is_numbered(self):
        numbered = {"Idempotency-Key": session() + "/1"}
        with concurrent.futures.ThreadPoolExecutor() as pool:
            def attempt():
                leader = self.cluster.leader()
                followers = [member.process for member in self.cluster.members if member is not leader]
                for follower in followers:
                    follower.send_signal(signal.SIGSTOP)
                try:
                    responses = list(pool.map(lambda request: leader.request(*request), [
                        ("PUT", "/v1/kv/doubt?timeout=200ms"), ("PUT", "/v1/kv/doubt?timeout=200ms", None, numbered),
                        ("POST", "/v3/kv/put", {"key": "ZG91YnQ="})]))
                finally:
                    for follower in followers:
                        follower.send_signal(signal.SIGCONT)
                in_doubt = all(b'"unknown"' in each.body or b"request timed out" in each.body for each in responses)
                return responses if in_doubt else None
            responses = eventually("the writes are proposed before the leader steps down", attempt)
        self.assertEqual([(each.status, "Retry-After" in each.headers) for each in responses],
                         [(504, False), (503, True), (504, False)])
        self.assertEqual(responses[0].json()["status"], 504)
        self.cluster.start()

    def test_without_a_quorum_only_local_reads_work(self):
        call("PUT", "/v1/kv/local", "x")
        call("GET", "/v1/kv/local")
        others = [member for member in self.cluster.members if member is not call.member]
        for member in others:
            member.kill()
        self.addCleanup(self.cluster.start)
        started = time.monotonic()
        response = call.member.request("GET", "/v1/kv/local?timeout=1s")
        self.assertLess(time.monotonic() - started, 4)
        call("POST", "/v1/sessions/1/renew?timeout=10ms", status=503)
        resuming = call.member.request("GET", "/v1/kv/local",
                                       headers={"Accept": "text/event-stream", "Last-Event-ID": "1"})
        self.assertEqual([message["type"] for _, message in messages(resuming.body.splitlines(True))], ["error"])
        self.assertEqual(response.status, 503)
        self.assertGreaterEqual(int(response.headers["Retry-After"]), 1)
        self.assertEqual(call("GET", "/v1/kv/local?consistency=local").body, b"x")
        call("GET", "/livez")
        call("GET", "/readyz", status=503)


def check_coverage():
    unused = {(method, path) for path, item in document["paths"].items() for method in item} - used
    assert not unused, f"documented but not tested: {sorted(unused)}"


if __name__ == "__main__":
    if not unittest.main(exit=False).result.wasSuccessful():
        raise SystemExit(1)
    if "first" in TIERS:
        check_coverage()
