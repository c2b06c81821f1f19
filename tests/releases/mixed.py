"""Checks for `upgrade`: clusters of the newest release, before and after the rise to this version's feature level."""

import json
import shutil
import subprocess
import time
from contextlib import closing

from harness import BIN, ENVIRONMENT, STEADY, Cluster, Group, Member, eventually
from printed import differences, masked
from releases import LEVELS, NEWEST
from stored import PASSWORD, VARYING

OLD_LEVEL = LEVELS[NEWEST]
INCREMENT = {"then": [{"op": "increment", "key": "once"}]}
PATIENCE = {"COORDCTL_TIMEOUT": "25s"}
LARGE = 10_100  # keys: more than one entry deletes


class Mixed(Cluster):
    """Three members of the release."""

    def __init__(self, old):
        super().__init__(3, STEADY)
        self.health, self.headers = ["health"], {}
        for member in self.members:
            member.binaries = old

    def coordctl(self, *words, **options):
        return super().coordctl(*words, environment=PATIENCE, **options)

    def switch(self, member, binaries, end=Member.stop):
        end(member)
        member.binaries = binaries
        member.start()
        self.await_applied()

    def lead(self, member):
        self.coordctl("leader", "transfer", member.name)

    def await_applied(self):
        eventually("the cluster serves", self.healthy)
        eventually("all members have applied the log", lambda: len(self.statuses("applied_index")) == 1)

    def expect_same_digests(self):
        """Each second, members compare the digests of every 64th entry. One that is outvoted stops."""
        for _ in range(64):
            self.call(self.members[0], "PUT", "kv/filler", "x")
        self.await_applied()
        time.sleep(3)
        assert all(member.running() and "digests" not in member.log() for member in self.members), "the states differ"

    def save_backup(self, binaries):
        return Group(self.members, binaries).coordctl("snapshot", "save", str(self.directory / "backup"), check=False)

    def statuses(self, field):
        return {member.request("GET", "/v1/status").json()[field] for member in self.members if member.process}

    def levels(self):
        return self.statuses("feature_level")

    def send(self, member, method, target, body=None, number=None):
        headers = {"Accept": "application/json"} | self.headers | ({"Idempotency-Key": number} if number else {})
        return member.served(method, f"/v1/{target}", body, headers)

    def call(self, *request, **options):
        response = self.send(*request, **options)
        assert response.status < 300, f"{request[1:3]}: {response.status} {response.body}"
        return response.json()

    def session(self, member):
        return self.call(member, "POST", "sessions?ttl=1h")["id"]

    def fill_large(self, member):
        for _ in range(LARGE // 100):
            self.call(member, "POST", "txn", {"then": [{"op": "sequential", "key": "large/", "value": ""}] * 100})

    def run_job(self, member, session, run):
        """Returns whether the run had to be done."""
        attempt = f"jobs/many?session={session}&id={run}"
        if token := self.call(member, "POST", attempt)["token"]:
            self.call(member, "PUT", f"{attempt}&token={token}&outcome=done")
        return bool(token)

    def number_writes(self, member):
        """Returns a test that a retry of each numbered write gets its first reply, at any member."""
        self.fill_large(member)
        counter, deleter, holder = (self.session(member) for _ in range(3))
        writes = [(f"{counter}/1", ("POST", "txn", INCREMENT)), (f"{deleter}/1", ("DELETE", "kv/large/?prefix")),
                  (f"{holder}/1", ("POST", f"locks/{holder}?session={holder}"))]
        replies = [self.call(member, *request, number=number) for number, request in writes]
        assert replies[1]["deleted"] == LARGE, replies

        def expect_same_replies():
            count = self.call(member, "GET", "kv/once")["value"]
            for other in self.members:
                assert [self.call(other, *request, number=number) for number, request in writes] == replies
            assert self.call(member, "GET", "kv/once")["value"] == count, "a retry was applied"
        return expect_same_replies


def use_new_commands(cluster, member):
    """Each write that means something else at the new level, through a member of this version. All act as before."""
    def ctl(*words):
        return Group([member]).coordctl("--stay", *words, environment=PATIENCE)

    def call(*request, **options):
        return cluster.call(member, *request, **options)

    def expect_handover(name, end):
        call("POST", f"locks/{name}?session={(holder := cluster.session(member))}")
        end(holder)
        assert call("POST", f"locks/{name}?session={cluster.session(member)}")["token"]

    name = cluster.leader().name
    expect_handover(f"{name}/broken", lambda _: ctl("lock", "--break", f"{name}/broken"))
    expect_handover(f"{name}/killed", lambda holder: ctl("session", "kill", holder))
    expect_handover(f"{name}/at-once", lambda holder: ctl("session", "kill", holder, "--skip-delay"))
    expect_handover(f"{name}/http", lambda holder: call("DELETE", f"sessions/{holder}?kill"))
    call("POST", f"groups/{name}?session={cluster.session(member)}&shards=2")
    ctl("group", "break", name, "0")

    call("PUT", f"kv/{name}/counter?ttl=1h", "1")
    call("POST", "txn", {"then": [{"op": "increment", "key": f"{name}/counter"}]})
    ctl("config", "set", "max-prefix-keys", f"{name}/=1000")
    runner = cluster.session(member)
    assert all(cluster.run_job(member, runner, f"{name}-{run}") for run in range(1001))

    call("POST", "users", {"name": name, "password": PASSWORD})
    call("PUT", f"users/{name}/roles/admin")
    call("PUT", "auth?enabled=true")
    token = call("POST", "login", {"user": name, "password": PASSWORD})["token"]
    cluster.headers = {"Authorization": f"Bearer {token}"}
    expect_handover(f"{name}/evicted", lambda _: call("POST", f"users/{name}/evict"))
    call("PUT", "auth?enabled=false")
    cluster.headers = {}


def check_way_back(old):
    def read(member):
        targets = "kv/?prefix", "sessions", "locks", "groups/n1", "groups/n2", "jobs/many", "users"
        return {target: cluster.call(member, "GET", target) for target in targets}

    with Mixed(old) as cluster:
        n1, n2, n3 = cluster.members
        cluster.switch(n2, BIN)
        cluster.switch(n3, BIN)
        retries = []
        for leader in n1, n2:  # n1 still runs the release, and must compute the same digests
            cluster.lead(leader)
            use_new_commands(cluster, n3)
            retries += [cluster.number_writes(member) for member in (n1, n3)]
            cluster.expect_same_digests()
        cluster.switch(n1, BIN)
        assert cluster.levels() == {OLD_LEVEL}
        assert cluster.save_backup(old).returncode == 0
        before = masked(read(n2), VARYING)
        for member, end in (n1, Member.kill), (n3, Member.stop), (n2, Member.kill):
            cluster.switch(member, old, end)
            changed = differences(before, read(member), member.name)
            assert not [line for line in changed if not line.endswith(" is missing")], changed[:10]
            for expect_same_replies in retries:
                expect_same_replies()
        cluster.expect_same_digests()


def check_finish(old):
    def expect_refusal(member, programs):
        """Nobody who asks at that member may take the upgrade for finished."""
        for binaries in programs:
            done = Group([member], binaries).coordctl("--stay", "--timeout", "10s", "upgrade", "finish", check=False)
            assert done.returncode != 0 and not done.stdout, done
        if member.binaries == BIN:
            assert member.request("POST", "/v1/upgrade/finish?timeout=10s").status >= 400
        assert cluster.levels() == {OLD_LEVEL}
        return done.stderr

    with Mixed(old) as cluster:
        n1, n2, n3 = cluster.members
        cluster.lead(n1)
        retries = [cluster.number_writes(n2)]
        expect_refusal(n1, [BIN])
        cluster.switch(n2, BIN)
        cluster.switch(n3, BIN)
        expect_refusal(n2, [old, BIN])
        cluster.lead(n2)
        assert "n1" in expect_refusal(n3, [old, BIN]), "the refusal does not name the old member"
        retries.append(cluster.number_writes(n3))
        cluster.switch(n1, BIN)
        n1.kill()
        assert "n1" in expect_refusal(n2, [old, BIN]), "the refusal does not name the missing member"
        # The leader last saw it with this version.
        cluster.switch(n1, old)
        expect_refusal(n2, [BIN])
        cluster.switch(n1, BIN)

        holder = cluster.session(n1)
        cluster.call(n1, "POST", f"locks/early?session={holder}")
        level = json.loads(cluster.coordctl("-o", "json", "upgrade", "finish").stdout)["feature_level"]
        assert level > OLD_LEVEL and cluster.levels() == {level}
        cluster.await_applied()
        for expect_same_replies in *retries, cluster.number_writes(n1):
            expect_same_replies()
        expect_new_meanings(cluster, n1, holder)
        refused = cluster.save_backup(old)
        assert refused.returncode != 0 and f"feature level {level}" in refused.stderr, refused
        expect_shut_out(cluster, old)


def expect_new_meanings(cluster, member, holder):
    """The holder has had its lock since before the rise."""
    cluster.coordctl("lock", "--break", "early")
    successor = f"locks/early?session={cluster.session(member)}"
    assert cluster.send(member, "POST", successor).json().get("code") == "lockBusy"
    cluster.send(member, "DELETE", f"sessions/{holder}")
    assert cluster.call(member, "POST", successor)["token"]
    number = f"{cluster.session(member)}/1"
    cluster.call(member, "POST", "txn", INCREMENT, number=number)
    assert cluster.send(member, "PUT", "kv/other", "x", number=number).status == 422


def expect_shut_out(cluster, old):
    """The release's coordd leaves a directory of the new level alone, and cannot become a member."""
    def files():
        return {path: path.read_bytes() for path in member.data.rglob("*") if path.is_file()}

    member = cluster.follower()
    member.kill()
    before, member.binaries = files(), old
    member.start()
    assert member.process.wait(30) != 0 and "run the version that wrote it" in member.log()
    assert files() == before, "the release has changed the directory"
    cluster.switch(member, BIN)

    with closing(Cluster(0)) as outside:
        outside.members.append(joining := Member("n4", outside.directory))
        joining.binaries = old
        joining.start("--join", cluster.endpoints)
        eventually("it listens", lambda: joining.request("GET", "/v1/status"))
        for binaries in old, BIN:
            done = Group(cluster.members, binaries).coordctl("member", "add", "n4", "--peer", joining.peer_address,
                                                             check=False)
            assert done.returncode != 0 and "version" in done.stderr, done
        assert "n4" not in cluster.coordctl("member", "list").stdout
    cluster.coordctl("health", "--strict")


def check_restore(old):
    """The release's backup keeps the way back open."""
    with Mixed(old) as cluster:
        cluster.coordctl("put", "saved", "x")
        assert cluster.save_backup(old).returncode == 0
        for member in cluster.members:
            member.kill()
            shutil.rmtree(member.data)
            member.binaries = BIN
            cluster.coordctl("snapshot", "restore", str(cluster.directory / "backup"), "--data-dir", str(member.data),
                             "--name", member.name, "--initial-cluster", cluster.member_list)
        cluster.start()
        cluster.coordctl("cas", "saved", "--expect", "x", "--set", "y")
        assert cluster.levels() == {OLD_LEVEL}
        for member in cluster.members:
            cluster.switch(member, old)
        cluster.coordctl("cas", "saved", "--expect", "y", "--set", "z")


def check_old_holder(old):
    """At the new level, the successor of the release's broken coordctl starts only after that one's command."""
    def start(binaries, script):
        return subprocess.Popen([binaries / "coordctl", "--endpoints", cluster.endpoints, "lock", name, "--ttl", "10s",
                                 "--", "sh", "-c", script], cwd=cluster.directory, env=ENVIRONMENT)

    with Cluster(1) as cluster:
        for name in "broken", "killed":
            with start(old, f"trap 'sleep 1; touch {name}.ended; exit' TERM; touch {name}; sleep 60 & wait") as holder:
                eventually("it works", (cluster.directory / name).exists)
                session = cluster.members[0].request("GET", f"/v1/locks/{name}").json()["holders"][0]["session"]
                with start(BIN, f"test -e {name}.ended") as successor:
                    cluster.coordctl(*["lock", "--break", name] if name == "broken" else ["session", "kill", session])
            assert (holder.returncode, successor.returncode) == (5, 0), (name, holder, successor)
