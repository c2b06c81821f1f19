"""Access control over HTTP and RPC, with real members."""

import base64
import json
import signal
import threading
import time
import unittest

from harness import STEADY, Cluster, eventually, slow, timing

OPEN, LOGIN, RIGHT = "open", "any user", "needs a right"

# Each operation of the OpenAPI document: who may use it, and a request. {own} is a session of the user who has
# the right, and {token} the fencing token of an election that it leads. That user is "owner", who has all rights on
# "own/", unless the request is for administrators.
RULES = {
    "get /v1/kv/{key}": [(RIGHT, "/v1/kv/own/k"), (RIGHT, "/v1/kv/own/?prefix&count_only"),
                         (RIGHT, "/v1/kv/own/?prefix&separator=/"), (RIGHT, "/v1/kv/own/k?consistency=local"),
                         (RIGHT, "/v1/kv/own/k?wait=10ms"), (RIGHT, "/v1/kv/own/k?at=0s"),
                         (RIGHT, "/v1/kv/_coord/election/own/led"), (RIGHT, "/v1/kv/own/?prefix&sort=value")],
    "put /v1/kv/{key}": [(RIGHT, "/v1/kv/own/k", "v"), (RIGHT, "/v1/kv/shared/k?lease={own}", "v")],
    "delete /v1/kv/{key}": [(RIGHT, "/v1/kv/own/other")],
    "get /v1/history/{key}": [(RIGHT, "/v1/history/own/k")],
    "get /v1/keys/{key}": [(RIGHT, "/v1/keys/own/?separator=/"), (RIGHT, "/v1/keys/own/?contains=k")],
    "get /v1/config": [(LOGIN, "/v1/config")],
    "post /v1/txn": [(RIGHT, "/v1/txn", {"compares": [{"key": "own/k", "exists": True}]}),
                     (RIGHT, "/v1/txn", {"else": [{"op": "txn", "then": [{"op": "del", "key": "own/k"}]}]})],
    **{f"{method} /v1/{kind}{rest}": [rule] for kind in ("leases", "sessions") for method, rest, rule in [
        ("get", "", (LOGIN, f"/v1/{kind}")),
        ("post", "", (LOGIN, f"/v1/{kind}?ttl=1m")),
        ("get", "/{id}", (RIGHT, f"/v1/{kind}/{{own}}")),
        ("post", "/{id}/renew", (RIGHT, f"/v1/{kind}/{{own}}/renew")),
        ("delete", "/{id}", (RIGHT, f"/v1/{kind}/{{own}}"))]},
    **{f"{method} /v1/{kind}{rest}": [rule] for kind in ("locks", "elections") for method, rest, rule in [
        ("get", "", (RIGHT, f"/v1/{kind}?prefix=own/")),
        ("get", "/{name}", (RIGHT, f"/v1/{kind}/own/led")),
        ("post", "/{name}", (RIGHT, f"/v1/{kind}/own/new?session={{own}}")),
        ("delete", "/{name}", (RIGHT, f"/v1/{kind}/own/led?session={{own}}"))]},
    **{f"get /v1/{kind}-history/{{name}}": [(RIGHT, f"/v1/{kind}-history/own/led")] for kind in ("lock", "election")},
    "post /v1/renew": [(LOGIN, "/v1/renew?ids={own}")],
    "post /v1/locks": [(RIGHT, "/v1/locks?session={own}", {"names": ["own/a", "own/b"]})],
    "put /v1/elections/{name}": [(RIGHT, "/v1/elections/own/led?session={own}&token={token}&value=x")],
    "get /v1/jobs": [(RIGHT, "/v1/jobs?prefix=own/")],
    "post /v1/jobs/{name}": [(RIGHT, "/v1/jobs/own/j?session={own}&id=1")],
    "get /v1/jobs/{name}": [(RIGHT, "/v1/jobs/own/j")],
    "put /v1/jobs/{name}": [(RIGHT, "/v1/jobs/own/j?session={own}&id=missing&token=1&outcome=done")],
    "get /v1/groups": [(RIGHT, "/v1/groups?prefix=own/")],
    "get /v1/groups/{name}": [(RIGHT, "/v1/groups/own/g"), (RIGHT, "/v1/groups/shared/g?session={own}"),
                              (RIGHT, "/v1/kv/_coord/group/own/g/@?prefix")],
    "post /v1/groups/{name}": [(RIGHT, "/v1/groups/own/new?session={own}&shards=1")],
    "put /v1/groups/{name}": [(RIGHT, "/v1/groups/own/g?session={own}&release=0:1")],
    "delete /v1/groups/{name}": [(RIGHT, "/v1/groups/own/g?session={own}")],
    "get /v1/members": [(LOGIN, "/v1/members")],
    "get /v1/members/{member}": [(LOGIN, "/v1/members/n1")],
    "get /v1/members/{member}/status": [(LOGIN, "/v1/members/n2/status")],
    "get /v1/leader": [(LOGIN, "/v1/leader")],
    "get /v1/status": [(LOGIN, "/v1/status")],
    "get /v1/events": [(LOGIN, "/v1/events")],
    **{f"get {path}": [(LOGIN, path), (RIGHT, f"{path}?user=owner")]
       for path in ("/v1/connections", "/v1/watches", "/v1/top")},
    "get /metrics": [(LOGIN, "/metrics")],
    "post /v1/login/renew": [(LOGIN, "/v1/login/renew")],
    "post /v1/logout": [(LOGIN, "/v1/logout")],
    "post /v1/login": [(OPEN, "/v1/login", {"user": "owner", "password": "owner's secret"})],
    **{f"get {path}": [(OPEN, path)] for path in ("/v1/auth", "/v1/openapi.json", "/livez", "/readyz", "/")},
    "get /console/{file}": [(OPEN, "/console/missing.js")],
}
ADMINISTRATION = {
    "delete /v1/jobs/{name}": ["/v1/jobs/own/j?all"],
    "post /v1/members": ("/v1/members?name=n9&peer=127.0.0.1:1&timeout=200ms",),
    "patch /v1/members/{member}": ("/v1/members/n1?peer={peer}",),
    "delete /v1/members/{member}": ("/v1/members/n3",),
    "post /v1/members/{member}/promote": ("/v1/members/n1/promote",),
    "post /v1/members/{member}/replace": ("/v1/members/n1/replace?with=n1",),
    "post /v1/members/{member}/drain": ("/v1/members/n2/drain",),
    "delete /v1/members/{member}/drain": ("/v1/members/n2/drain",),
    "delete /v1/connections/{id}": ("/v1/connections/n2:c1",),
    "delete /v1/watches/{id}": ("/v1/watches/n2:w1",),
    "post /v1/leader": ("/v1/leader?to=n1",),
    "post /v1/compact": ("/v1/compact?revision=2",),
    "get /v1/snapshot": ("/v1/snapshot",),
    "post /v1/snapshot": ("/v1/snapshot",),
    "get /v1/log-level": ("/v1/log-level",),
    "put /v1/log-level": ("/v1/log-level?level=info",),
    "post /v1/upgrade/finish": ("/v1/upgrade/finish",),
    "put /v1/config/{setting}": ("/v1/config/history-keep?value=2h",),
    "delete /v1/config/{setting}": ("/v1/config/history-keep",),
    "put /v1/auth": ("/v1/auth", {"enabled": True}),
    "get /v1/logins": ("/v1/logins",),
    "get /v1/users": ("/v1/users",),
    "post /v1/users": ("/v1/users?name=new",),
    "put /v1/users/{user}/password": ("/v1/users/new/password", {"password": "another"}),
    "post /v1/users/{user}/evict": ("/v1/users/new/evict",),
    "get /v1/roles": ("/v1/roles",),
    "post /v1/roles": ("/v1/roles?name=new",),
    "put /v1/users/{user}/roles/{role}": ("/v1/users/new/roles/new",),
    "delete /v1/users/{user}/roles/{role}": ("/v1/users/new/roles/new",),
    "post /v1/roles/{role}/rules": ("/v1/roles/new/rules?right=read&key=k",),
    "delete /v1/roles/{role}/rules": ("/v1/roles/new/rules?right=read&key=k",),
    "delete /v1/roles/{role}": ("/v1/roles/new",),
    "delete /v1/users/{user}": ("/v1/users/new",),
}


class SecuredCluster(unittest.TestCase):
    size, flags = 1, STEADY

    def setUp(self):
        self.cluster = self.enterContext(Cluster(self.size, [*self.flags, "--max-prefix-keys", "own/=1000000"]))
        self.member = self.cluster.members[0]
        self.root = {}
        for user, prefixes in [("root", []), ("owner", ["own/", "shared/"]), ("stranger", ["shared/"])]:
            self.call("POST", "/v1/users", {"name": user, "password": f"{user}'s secret"})
            self.call("POST", f"/v1/roles?name={user}")
            self.call("PUT", f"/v1/users/{user}/roles/{user if prefixes else 'admin'}")
            for prefix in prefixes:
                for right in ("read", "write", "lock"):
                    self.call("POST", f"/v1/roles/{user}/rules?right={right}&key={prefix}&prefix")
        self.root = self.login("root")
        self.call("PUT", "/v1/auth", {"enabled": True})

    def call(self, method, target, body=None, user=None):
        response = self.member.served(method, target, body, self.root if user is None else user)
        self.assertLess(response.status, 300, f"{method} {target}: {response.body}")
        return response.json()

    def login(self, user):
        answer = self.call("POST", "/v1/login", {"user": user, "password": f"{user}'s secret"}, {})
        return {"Authorization": f"Bearer {answer['token']}"}


class Eviction(SecuredCluster):
    def test_shard_of_a_worker_with_an_id_waits_for_its_work_and_not_for_its_return(self):
        def join(user, terms=""):
            session = self.call("POST", "/v1/sessions?ttl=10m", user=user)["id"]
            self.call("POST", f"/v1/groups/shared/g?session={session}&shards=1{terms}", user=user)
            return session

        def shard():
            [found] = self.call("GET", "/v1/groups/shared/g")["shards"]
            return found["session"], found["stopping"], found["worker_id"]
        owner = self.login("owner")
        evicted, other = join(owner, "&id=w&return_within=1h"), join(self.login("stranger"))
        self.assertEqual(self.call("POST", "/v1/users/owner/evict"), {"leases": 1, "shards": 1})
        self.assertEqual(shard(), (None, True, None))
        self.assertEqual(self.member.served("DELETE", f"/v1/sessions/{evicted}", None, owner).status, 404)
        self.assertEqual(shard(), (other, False, None))

    def test_only_its_user_or_an_administrator_ends_the_wait_for_a_killed_session(self):
        sessions, tokens = {}, {}
        for name in "owner", "stranger":
            user = self.login(name)
            sessions[name] = self.call("POST", "/v1/sessions?ttl=10m", user=user)["id"]
            tokens[name] = self.call("POST", f"/v1/locks/shared/{name}?session={sessions[name]}", user=user)["token"]
            self.call("POST", f"/v1/groups/shared/{name}?session={sessions[name]}&shards=1", user=user)
            self.call("POST", f"/v1/users/{name}/evict")
        self.member.stop()
        self.member.start()
        eventually("it serves", lambda: self.member.served("GET", "/v1/status", None, self.root).status == 200)
        stranger, killed = self.login("stranger"), sessions["owner"]
        for target in (f"/v1/sessions/{killed}", f"/v1/sessions/{killed}?kill&skip_delay",
                       f"/v1/locks/shared/owner?session={killed}&token={tokens['owner']}"):
            self.assertEqual(self.member.served("DELETE", target, None, stranger).status, 403)
            self.member.served("DELETE", target, None, {**stranger, "Idempotency-Key": f"{killed}/1"})

        def waiting():
            return [each["name"] for kind in ("locks", "groups") for each in self.call("GET", f"/v1/{kind}")[kind]]
        self.assertEqual(waiting(), ["shared/owner", "shared/stranger"] * 2)
        self.call("DELETE", "/v1/users/owner")
        self.assertEqual(self.call("POST", "/v1/users/owner/evict?skip_delay")["leases"], 1)
        self.assertEqual(waiting(), ["shared/stranger"] * 2)


class Routes(SecuredCluster):
    size = 3

    def check(self, method, who, target, body, entitled, other):
        with self.subTest(f"{method} {target}"):
            anonymous, lacking, allowed = (self.member.served(method.upper(), target, body, user)
                                           for user in ({}, other, entitled))
            self.assertEqual(anonymous.status == 401, who != OPEN, anonymous.body)
            self.assertEqual(lacking.status == 403, who == RIGHT, lacking.body)
            self.assertNotIn(allowed.status, (401, 403, 500), allowed.body)
            return allowed

    def test_every_route_has_a_rule_that_holds(self):
        paths = self.call("GET", "/v1/openapi.json")["paths"]
        self.assertEqual({f"{method} {path}" for path in paths for method in paths[path]},
                         set(RULES) | set(ADMINISTRATION))
        owner, stranger = self.login("owner"), self.login("stranger")
        self.call("PUT", "/v1/kv/own/k", "v")
        join = f"/v1/groups/own/g?shards=1&session={self.call('POST', '/v1/sessions?ttl=1h', user=owner)['id']}"
        eventually("it joins", lambda: self.member.served("POST", join, None, owner).status == 200)
        for operation, cases in RULES.items():
            for who, target, *body in cases:
                own = self.call("POST", "/v1/sessions?ttl=1m", user=owner)["id"]
                self.call("POST", f"/v1/locks/own/led?session={own}", user=owner)
                token = self.call("POST", f"/v1/elections/own/led?session={own}", user=owner)["token"]
                allowed = self.check(operation.split()[0], who, target.format(own=own, token=token),
                                     body[0] if body else None, owner, stranger)
                self.assertTrue(allowed is None or allowed.status < 300 or "missing" in target, target)
                self.member.served("DELETE", f"/v1/sessions/{own}", None, self.root)
                if "logout" in operation:
                    owner, stranger = self.login("owner"), self.login("stranger")
        for operation, (target, *body) in ADMINISTRATION.items():
            self.check(operation.split()[0], RIGHT, target.format(peer=self.member.peer_address),
                       body[0] if body else None, self.root, owner)

    def test_watch_ends_before_it_delivers_a_later_change(self):
        owner, streams = self.login("owner"), []
        for member in self.cluster.members:
            connection = member.connect()
            self.addCleanup(connection.close)
            streams.append(member.stream(connection, "/v1/kv/own/?prefix", owner))
        self.call("POST", "/v1/roles/owner/rules?right=read&key=own/secret&deny")
        self.call("PUT", "/v1/kv/own/secret", "classified")
        for stream in streams:
            text = stream.read().decode()
            self.assertIn("permissionDenied", text)
            self.assertNotIn("classified", text)


class Users(SecuredCluster):
    def test_stranger_neither_renews_a_waiter_nor_learns_of_it(self):
        owner, stranger = self.login("owner"), self.login("stranger")
        holder, waiter = (self.call("POST", "/v1/sessions?ttl=10m", user=owner)["id"] for _ in range(2))
        for session in holder, waiter:
            self.member.served("POST", f"/v1/locks/own/queue?session={session}&keep_place", None, owner)
        self.assertEqual(self.call("POST", f"/v1/renew?ids={waiter}", user=stranger)["renewed"], [])
        refusal = self.member.served("POST", f"/v1/locks/own/queue?session={waiter}&keep_place&wait=20s", None,
                                     stranger)
        self.assertEqual((refusal.status, refusal.json()["outcome"]), (403, "notApplied"))

    def test_break_of_a_shard_needs_an_administrator_and_is_audited(self):
        owner = self.login("owner")
        join = f"/v1/groups/own/g?shards=2&session={self.call('POST', '/v1/sessions?ttl=1h', user=owner)['id']}"
        eventually("it joins", lambda: self.member.served("POST", join, None, owner).status == 200)
        target = f"/v1/groups/own/g?break&shard=1&token={self.call('GET', '/v1/groups/own/g')['shards'][1]['token']}"
        self.assertEqual(self.member.served("DELETE", target, None, owner).status, 403)
        self.call("DELETE", target)
        records = eventually("the break is audited", lambda: [
            line for log in self.cluster.directory.glob("*/audit.log") for line in log.read_text().split("\n")[:-1]
            if "breakShard" in line])
        self.assertEqual(json.loads(records[0])["user"], "root")
        self.assertIn("own/g", records[0])

    def test_metrics_name_only_the_quota_prefixes_that_the_user_may_read(self):
        for user, prefix in ("owner", "own/"), ("stranger", "(hidden 1)"):
            metrics = self.member.served("GET", "/metrics", None, self.login(user)).body.decode()
            self.assertIn(f'coord_quota_used{{quota="max-prefix-keys",prefix="{prefix}"}}', metrics)
            self.assertEqual("own/" in metrics, user == "owner")

    def test_connection_does_not_inherit_a_login(self):
        basic = {"Authorization": "Basic " + base64.b64encode(b"owner:owner's secret").decode()}
        connection = self.member.connect()
        self.addCleanup(connection.close)
        for user, status in [(basic, 200), ({}, 401), (self.root, 200), (self.login("stranger"), 403),
                             ({"Authorization": "Bearer wrong"}, 401), ({}, 401), (basic, 200)]:
            connection.request("PUT", "/v1/kv/own/k", b"", user)
            response = connection.getresponse()
            self.assertEqual(response.status, status, response.read())
        authors = [version["author"] for version in self.call("GET", "/v1/history/own/k")["versions"]]
        self.assertEqual(authors, ["owner", "root", "owner"])


@slow
class Restarts(SecuredCluster):
    size, flags = 3, ()

    def test_token_survives_a_restart_and_no_secret_is_stored(self):
        owner = self.login("owner")
        self.member.request("POST", "/v1/login", {"user": "owner", "password": "a wrong secret"})
        self.member.request("PUT", "/v1/kv/forbidden", "a secret value", owner)
        backup = self.member.request("GET", "/v1/snapshot", None, self.root).body
        audit = self.member.data / "audit.log"
        eventually("the refusal is audited", lambda: any(
            "forbidden" in (member.data / "audit.log").read_text() for member in self.cluster.members
            if (member.data / "audit.log").exists()))
        self.assertEqual(audit.stat().st_mode & 0o077, 0)
        self.assertTrue(all(json.loads(line)["time"] for line in audit.read_text().splitlines()))
        for member in self.cluster.members:
            member.kill()
        files = [file.read_bytes() for file in self.cluster.directory.rglob("*") if file.is_file()]
        for secret in (owner["Authorization"].split()[1], "'s secret", "a wrong secret", "a secret value"):
            self.assertFalse(any(secret.encode() in content for content in [backup, *files]), secret)
        for member in self.cluster.members:
            member.start()
        for member in self.cluster.members:
            eventually("the token works", lambda: member.request("PUT", "/v1/kv/own/k", "", owner).status == 200)


@slow
class Revocations(SecuredCluster):
    size, flags = 3, ()

    def test_nothing_succeeds_that_began_after_the_acknowledgement(self):
        requests = [("PUT", "/v1/kv/own/k"), ("GET", "/v1/kv/own/k"), ("GET", "/v1/kv/own/k?consistency=local")]
        revocations = [("DELETE", "/v1/users/owner/roles/owner", None),
                       ("PUT", "/v1/users/owner/password", {"password": "owner's secret"})] * 3
        self.call("PUT", "/v1/kv/own/k", "")
        for revocation in revocations + [("DELETE", "/v1/users/owner", None)]:
            self.call("PUT", "/v1/users/owner/roles/owner")
            owner, acknowledged, succeeded, late = self.login("owner"), threading.Event(), set(), []

            def race(member, method, target):
                connection, afterwards = member.connect(), 0
                while afterwards < 3:
                    too_late = acknowledged.is_set()
                    connection.request(method, target, headers=owner)
                    response = connection.getresponse()
                    response.read()
                    afterwards += too_late
                    if response.status == 200:
                        succeeded.add((member.name, method, target))
                    if too_late and response.status not in (401, 403):
                        late.append((member.name, method, target, response.status))
                connection.close()
            threads = [threading.Thread(target=race, args=(member, *request), daemon=True)
                       for member in self.cluster.members for request in requests]
            for thread in threads:
                thread.start()
            eventually("all requests succeed", lambda: len(succeeded) == len(threads))
            unconfirmed = self.call(*revocation)["unconfirmed"]
            acknowledged.set()
            for thread in threads:
                thread.join()
            self.assertEqual([each for each in late if each[0] not in unconfirmed or "local" not in each[2]], [])

    @timing
    def test_member_that_is_cut_off_stops_serving_within_five_seconds(self):
        owner = self.login("owner")
        self.call("PUT", "/v1/kv/own/k", "")
        self.call("GET", "/v1/kv/own/?prefix", user=owner)
        for member in self.cluster.members[1:]:
            member.process.send_signal(signal.SIGSTOP)
        cut = time.monotonic()
        while True:
            began = time.monotonic()
            if self.member.request("GET", "/v1/kv/own/k?consistency=local&timeout=100ms", None, owner).status != 200:
                break
            self.assertLess(began - cut, 5.1)
            time.sleep(0.05)  # the polling interval
        self.assertEqual(self.call("GET", "/v1/status")["name"], "n1")


class ShortLogins(unittest.TestCase):
    def setUp(self):
        member = self.member = self.enterContext(Cluster(1, ["--token-ttl-ms", "2000"])).members[0]
        member.request("POST", "/v1/users", {"name": "root", "password": "secret"})
        member.request("PUT", "/v1/users/root/roles/admin")
        self.assertEqual(member.request("PUT", "/v1/auth", {"enabled": True}).status, 200)

    @timing
    def test_renewing_a_session_extends_its_token_but_other_use_does_not(self):
        reader, holder = ({"Authorization": "Bearer " + self.member.request(
            "POST", "/v1/login", {"user": "root", "password": "secret"}).json()["token"]} for _ in range(2))
        session = self.member.request("POST", "/v1/sessions", None, holder).json()["id"]
        until = time.monotonic() + 3
        while time.monotonic() < until:
            self.assertEqual(self.member.request("POST", f"/v1/sessions/{session}/renew", None, holder).status, 200)
            self.member.request("GET", "/v1/kv/a", None, reader)
        self.assertEqual(self.member.request("GET", "/v1/kv/a", None, reader).status, 401)

    @slow
    def test_wait_for_a_lock_outlasts_the_token_of_a_basic_login(self):
        member = self.member
        root = {"Authorization": "Basic " + base64.b64encode(b"root:secret").decode()}
        first, second = (member.request("POST", "/v1/sessions", {"ttl": "1m"}, root).json()["id"] for _ in range(2))
        self.assertEqual(member.request("POST", f"/v1/locks/a?session={first}", None, root).status, 200)
        waited = member.request("POST", f"/v1/locks/a?session={second}&wait=3s", None, root)
        self.assertEqual(waited.json()["code"], "lockBusy")


if __name__ == "__main__":
    unittest.main()
