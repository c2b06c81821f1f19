"""Data directories and a backup with a little of everything, and the checks that a version reads and writes them alike.

Nothing in them depends on the date: leases and the history age only while a cluster runs.
"""

import ctypes
import hashlib
import json
import re
import shutil
import sys
import tarfile
import tempfile
import time
from contextlib import closing, contextmanager
from pathlib import Path

from harness import ROOT, Cluster, eventually
from printed import differences, masked
from releases import LEVELS, NEWEST

sys.path.append(str(ROOT / "tests/zookeeper"))

import raw_client as zk  # noqa: E402

PEER = "127.0.0.1:4702"  # only recorded: a cluster of one dials no peer
PASSWORD = "root password"
KINDS = "stopped", "killed", "backup"
KEY_SET = json.dumps({"keys": [{"kty": "EC", "crv": "P-256", "kid": "first",
                                "x": "Iu7k4rlJW3af0ifwNtgOdPkqG9iNZJ_ttIklN5tvOW8",
                                "y": "uXdwZJC268pFjMf_qDct6njvZYyQV7COBDmj2dPhi10"}]})
VARYING = {"remaining_ms", "wanted_ms", "trouble_ms"}


class Single(Cluster):
    """A cluster of one. `level` is that of the release that made the data."""

    def __init__(self, binaries, level):
        super().__init__(1)
        self.member, self.level, self.headers = self.members[0], level, {}
        self.binaries = self.member.binaries = binaries
        self.member.flags = ["--advertise-peer", PEER]

    def start(self):
        self.member.start()
        eventually("the member serves", lambda: not self.member.running() or
                   self.member.request("GET", "/readyz").status == 200, 60)
        assert self.member.running(), self.member.log()

    def call(self, method, target, body=None, **headers):
        response = self.member.served(method, f"/v1/{target}", body,
                                      {"Accept": "application/json"} | self.headers | headers)
        assert response.status < 300, f"{method} {target}: {response.body}"
        return response.json()

    def past_tokens(self, lock, query=""):
        """A page also ends when its slice of time does."""
        page = self.call("GET", f"lock-history/{lock}{query}")
        rest = self.past_tokens(lock, f"?cursor={page['cursor']}") if page["more"] else []
        return [hold["token"] for hold in page["holds"]] + rest

    def log_in(self):
        token = self.call("POST", "login", {"user": "root", "password": PASSWORD})["token"]
        self.headers = {"Authorization": f"Bearer {token}"}

    def expect_release_level(self):
        """Old data must have risen by itself to the newest release's level, and no further.
        A stored hold must cause no warning."""
        status = self.call("GET", "status")
        assert status["feature_level"] == LEVELS[NEWEST] and "hold" not in str(status["warnings"]), status

    def finish_upgrade(self):
        level = self.call("POST", "upgrade/finish")["feature_level"]
        assert level == self.call("GET", "status")["feature_level_known"], level

    def increment_once(self, session):
        """A repetition is answered from the session's stored replies."""
        return self.call("POST", "txn", {"then": [{"op": "increment", "key": "once"}]},
                         **{"Idempotency-Key": f"{session}/1"})


@contextmanager
def founded(binaries, level, founder):
    """A cluster that an older `founder` has started stays at that version's feature level."""
    with Single(founder or binaries, level) as single:
        if founder:
            single.call("PUT", "kv/founded", "by an older version")
            single.member.stop()
            single.binaries = single.member.binaries = binaries
            single.start()
        yield single


def make(binaries, level, target, founder=None):
    """Writes data.tar.xz, with all KINDS and what that version, or else the founder, reads from each."""
    with founded(binaries, level, founder) as single:
        member, made = single.member, single.directory / "made"
        fill(single, "checkpointed")
        fill_loan(single.call)
        member.stop()
        single.start()
        fill(single, "logged")
        single.call("POST", "compact?revision=5")
        single.call("POST", "users", {"name": "root", "password": PASSWORD})
        single.call("PUT", "users/root/roles/admin")
        made.mkdir()
        unneeded = shutil.ignore_patterns("*.spare", "*.tmp", "lock.mdb")
        member.kill()
        shutil.copytree(member.data, made / "killed", ignore=unneeded)
        single.start()
        single.call("PUT", "auth?enabled=true")  # causes a checkpoint, which "killed" must not end with
        single.log_in()
        # Not with coordctl, which would leave this machine's name in the data.
        (made / "backup").write_bytes(member.request("GET", "/v1/snapshot", headers=single.headers).body)
        member.stop()
        shutil.copytree(member.data, made / "stopped", ignore=unneeded)
        assert list(made.glob("killed/state/*.values")), "there is no value file"

        answers = {kind: masked(read(founder or binaries, level, made, kind), VARYING) for kind in KINDS}
        (made / "answers.json").write_text(json.dumps(answers | {"written": written(binaries, level, made)}, indent=1))
        pack(made, target / "data.tar.xz")


def pack(made, target):
    with tarfile.open(target, "w:xz") as archive:
        for path in sorted(filter(lambda path: path.is_file(), made.rglob("*"))):
            assert bytes(made.parent) not in path.read_bytes(), f"{path} names a path of this machine"
            entry = tarfile.TarInfo(str(path.relative_to(made)))
            entry.size = path.stat().st_size
            with path.open("rb") as file:
                archive.addfile(entry, file)


def compare(binaries, level, source, kind):
    """Compares with the archive in `source` what a version reads from one of KINDS, or else what it has "written"."""
    with tempfile.TemporaryDirectory(prefix="coord-test-") as directory:
        made = Path(directory)
        shutil.unpack_archive(source / "data.tar.xz", made)
        actual = read(binaries, level, made, kind) if kind in KINDS else written(binaries, level, made)
        pinned = json.loads((made / "answers.json").read_text())[kind]
        pinned.pop("status", None)  # the release's feature level
        if "identity" in pinned:  # that of a new cluster, whose format number in the first line follows the level
            for each in pinned, actual:
                each["identity"] = each["identity"].partition("\n")[2]
        return differences(pinned, actual, kind)


def numbered_text(name, size):
    """Text in which every offset has other contents."""
    return "".join(f"{name}{size}:{i} " for i in range(size))[:size]


def fill(single, name):
    call = single.call
    for size in 0, 1, 512, 513, 5000, 20_000:
        call("PUT", f"kv/{name}/{size}", numbered_text(name, size))
        call("PUT", "kv/often", numbered_text("often", size))
    call("PUT", f"kv/{name}/%00%ff", bytes(range(256)) * 3)
    call("PUT", f"kv/{name}/{'long' * 500}", "a key beyond LMDB's limit")
    call("DELETE", f"kv/{name}/5000")
    call("POST", "txn", {"then": [{"op": "sequential", "key": "queue/", "value": name}]})
    call("PUT", f"kv/{name}/leased?lease={call('POST', 'leases?ttl=24h')['id']}", "x")
    holder, waiter = (call("POST", f"sessions?ttl=24h&name={role}")["id"] for role in ("holder", "waiter"))
    single.increment_once(holder)
    call("POST", f"sessions/{holder}/renew")
    call("POST", f"locks/{name}?session={holder}")
    single.member.request("POST", f"/v1/locks/{name}?session={waiter}&wait=1s&keep_place")
    call("POST", f"elections/{name}?session={holder}&value=address")
    call("POST", f"roles?name={name}")
    call("POST", f"roles/{name}/rules?right=read&key={name}/&prefix")
    call("POST", f"locks?session={holder}", {"names": ["m", "n"], "permits": 5, "take": 2, "delay": "1m"})
    call("PUT", "config/zookeeper-max-session-timeout-ms?value=86400000")
    with zk.Client(single.member.address, timeout_ms=86_400_000) as client:
        private = [zk.Acl(zk.ALL, "digest", zk.digest_id("ann:secret")), zk.Acl(zk.READ, "ip", "127.0.0.0/8")]
        for request in (zk.create(f"/{name}", None), zk.create(f"/{name}/large", "small"),
                        zk.set_data(f"/{name}/large", numbered_text(name, 3000)),
                        zk.create(f"/{name}/private", "x", acl=private),
                        zk.create(f"/{name}/owned-", "x", zk.EPHEMERAL_SEQUENTIAL),
                        zk.create(f"/{name}/container", "", zk.CONTAINER),
                        zk.create(f"/{name}/timed", "", zk.TTL, ttl_ms=3_600_000),
                        zk.create(f"/{name}/timed/child"),  # keeps its parent from expiring
                        zk.create(f"/{name}/gone"), zk.delete(f"/{name}/gone")):
            client.ok(request)
        fill_worker_ids(call, f"{name}-ids")
        client.ok(zk.create(f"/{name}/users", "x", acl=[*private, zk.Acl(zk.READ, "sasl", "root")]))
    fill_jobs(single, f"{name}-job")
    call("PUT", f"kv/{name}/expiring?ttl=24h", numbered_text(name, 600))
    call("POST", "txn", {"then": [{"op": "increment", "key": "expiring", "ttl": "24h"}]})
    single.coordctl("user", "add", name, "--identity", f"spiffe://example.org/{name}",
                    "--identity", f"https://issuer.example#{name}", "--identity", f"sasl:*@{name.upper()}.EXAMPLE")
    single.coordctl("auth", "trust", f"https://{name}.example", "-", "--audience", "coord", stdin=KEY_SET)
    fill_groups(call, name, holder, waiter)
    fill_past_holds(call, f"{name}-past")


def fill_past_holds(call, name):
    """A lock whose holds have ended in each way. The broken holder has not let go, and its successor holds the lock."""
    first, second, third = (call("POST", "sessions?ttl=24h&name=past&host=host&pid=7")["id"] for _ in range(3))
    call("DELETE", f"locks/{name}?session={first}&token={call('POST', f'locks/{name}?session={first}')['token']}")
    call("POST", f"locks/{name}?session={first}")
    call("DELETE", f"sessions/{first}")
    call("DELETE", f"locks/{name}?break&token={call('POST', f'locks/{name}?session={second}')['token']}")
    call("POST", f"locks/{name}?session={third}")


def fill_groups(call, name, first, second):
    """Shards that are kept, wanted back, moved and delayed, a worker that is leaving, and a group without shards."""
    call("POST", f"groups/{name}?session={first}&shards=70&value=address&delay=1h")
    call("POST", f"groups/{name}?session={second}&shards=70&value={'long' * 200}")
    moved, broken, *_ = (each for each in call("GET", f"groups/{name}?session={first}")["shards"] if each["wanted"])
    call("PUT", f"groups/{name}?session={first}&release={moved['number']}:{moved['token']}")
    call("DELETE", f"groups/{name}?break&shard={broken['number']}&token={broken['token']}")
    call("DELETE", f"groups/{name}?session={second}")
    call("POST", f"groups/registry?session={first}&shards=0&value={name}")


def fill_worker_ids(call, name):
    """A worker with a failing and a hung shard, its standby, and shards that wait for a worker's return."""
    active, standby, gone = (call("POST", "sessions?ttl=24h&name=worker")["id"] for _ in range(3))
    for group, session in (name, active), (name, standby), (f"{name}-waiting", gone):
        call("POST", f"groups/{group}?session={session}&shards=3&id=host&return_within=1h")
    for shard, mark in zip(call("GET", f"groups/{name}?session={active}")["shards"], ("failing", "hung")):
        call("PUT", f"groups/{name}?session={active}",
             {"mark": mark, "shard": shard["number"], "token": shard["token"], "reason": f"it is {mark}"})
    call("DELETE", f"sessions/{gone}")


def fill_jobs(single, name):
    """An overdue job with a run of each outcome."""
    call, job = single.call, f"jobs/{name}"
    runner, waiter, gone = (call("POST", "sessions?ttl=24h&name=caller&host=host&pid=7")["id"] for _ in range(3))
    for terms, outcome in ("window=1h&expect_every=1ms", "done"), ("id=failed&no_retry", "failed&reason=why"):
        attempt = call("POST", f"{job}?session={runner}&{terms}")
        call("PUT", f"{job}?session={runner}&id={attempt['run']['id']}&token={attempt['token']}&outcome={outcome}")
    call("POST", f"{job}?session={gone}&id=lost")
    call("DELETE", f"sessions/{gone}")
    call("POST", f"{job}?session={runner}&id=running&delay=1m")
    single.member.request("POST", f"/v1/{job}?session={waiter}&id=waiting&wait=1s&keep_place")


def fill_loan(call):
    """A shard that is lent to a healthy worker. It must first fail for ten seconds."""
    lender, borrower = (f"groups/lent?session={call('POST', 'sessions?ttl=24h&name=worker')['id']}" for _ in range(2))
    for worker in lender, borrower:
        call("POST", f"{worker}&shards=1")
    token = call("GET", lender)["shards"][0]["token"]
    for pause_seconds in 0, 10.5:
        time.sleep(pause_seconds)
        call("PUT", f"{lender}&mark=failing&shard=0&token={token}")
    call("PUT", f"{lender}&release=0:{token}")
    assert call("GET", "groups/lent")["shards"][0]["lent_by"]


def restore(single, made):
    single.coordctl("snapshot", "restore", str(made / "backup"), "--data-dir", str(single.member.data), "--name", "n1",
                    "--initial-cluster", f"n1={PEER}")


def read(binaries, level, made, kind):
    """Starts a member on a copy, and reads everything. The answers must outlast the end of the upgrade.
    Then checks that the member takes a write and restarts."""
    with closing(Single(binaries, level)) as single:
        if kind == "backup":
            restore(single, made)
        else:
            shutil.copytree(made / kind, single.member.data)
        single.start()
        access_status = single.member.request("GET", "/v1/kv/often").status
        single.log_in()
        single.call("PUT", "auth?enabled=false")
        answers = everything(single, restored=kind == "backup")
        single.expect_release_level()
        single.finish_upgrade()
        changed = differences(masked(answers, VARYING), everything(single, restored=kind == "backup"), "after the rise")
        assert not changed, "\n".join(changed[:30])
        single.call("PUT", "kv/new", numbered_text("new", 2000))
        before = masked(single.call("GET", "kv/?prefix"), VARYING)
        single.member.stop()
        single.start()
        assert masked(single.call("GET", "kv/?prefix"), VARYING) == before, "a restart has changed the keys"
        return answers | {"without a login": access_status}


def everything(single, restored=False):
    """What the member answers about each kind of data that the release had."""
    answers = {target: single.call("GET", target)
               for target in ("kv/?prefix", "leases", "sessions", "locks", "elections", "users", "roles")}
    if single.level >= 5:
        answers.update(groups(single.call))
    if single.level >= 7:
        for target in "jobs", "jobs/checkpointed-job", "jobs/logged-job":
            answers[target] = single.call("GET", target)
    if single.level >= 8:
        answers["issuers"] = {each["name"]: each for each in single.call("GET", "config")["settings"]
                              if each["name"].startswith("issuer:")}
    if restored:
        for answer in answers.values():
            answer.pop("revision", None)  # a restored cluster takes it from the clock
    else:
        for target in "history/often", "history/checkpointed/5000", "kv/?prefix&revision=12":
            answers[target] = single.call("GET", target)
        if single.level >= 9:  # only a member that has applied an end knows its cause
            answers["past holds"] = [single.past_tokens(name) for name in ("checkpointed-past", "logged-past")]
        answers["retries"] = [single.increment_once(each["id"]) for each in answers["sessions"]["sessions"]
                              if each["name"] == "holder"]
    if single.level >= 4:
        with zk.Client(single.member.address, timeout_ms=100_000_000) as client:
            client.ok(zk.auth("ann:secret"))
            answers["tree"] = dict(nodes(client, "/"), timeout_ms=client.timeout_ms)
            client.call(zk.CLOSE_SESSION)
    return json.loads(json.dumps(answers, default=bytes.decode))


def groups(call):
    yield "groups", (listed := call("GET", "groups"))
    for target in (f"groups/{each['name']}" for each in listed["groups"]):
        group = call("GET", target)
        for shard in group["shards"]:
            shard["delayed"] = shard.pop("delay_ms") > 0
        yield target, group
        for assignment in (f"{target}?session={each['session']}" for each in group["workers"]):
            yield assignment, call("GET", assignment)


def nodes(client, parent):
    for child in sorted(set(client.ok(zk.get_children(parent))) - {"zookeeper"}):
        path = f"{parent.rstrip('/')}/{child}"
        yield path, [*client.ok(zk.get_data(path)), client.ok(zk.get_acl(path))[0]]
        yield from nodes(client, path)


def written(binaries, level, made):
    """Fingerprints of the directory that a version makes of the backup, and of the backup that it makes of a directory.
    Two versions with equal fingerprints can read each other's files."""
    def without_numbers(text):
        return re.sub(r"\b[0-9a-f]{13,}\b", "N", text)

    with closing(Single(binaries, level)) as single:
        data, copy, backup = single.member.data, single.directory / "copy", single.directory / "backup"
        restore(single, made)
        shutil.copytree(made / "killed", copy)
        report = single.coordctl("-o", "json", "snapshot", "recover", str(backup), "--data-dir", str(copy), "--yes")
        records, _, label = backup.read_bytes().rpartition(b"coord-backup")
        found = {"backup": digest(records), "label": without_numbers(label.decode()),
                 "report": json.loads(report.stdout) | {"file": None, "saved": None},
                 "values": [[path.name, digest(path.read_bytes())] for path in sorted(data.glob("state/*.values"))],
                 "records": {f"{table} {key[:40]!r} {digest(key)}": digest(value)
                             for table, key, value in lmdb_records(data / "state")}}
    with Single(binaries, level) as single:  # a first start writes the remaining files
        data = single.member.data
        single.call("PUT", "kv/first", "follows the rise of the level")
        found["log header"] = min(data.glob("log/*.log")).read_bytes()[:16].hex()
        return found | {name: without_numbers((data / name).read_text())
                        for name in ("identity", "founding") if (data / name).exists()}


def digest(data):
    return hashlib.sha256(data).hexdigest()[:16]


def lmdb_records(directory):
    """Table, key and value of all records. The file itself depends on the version of LMDB."""
    class Value(ctypes.Structure):
        _fields_ = [("size", ctypes.c_size_t), ("data", ctypes.c_void_p)]

    def scan(name):
        table, cursor, pair = ctypes.c_uint(), ctypes.c_void_p(), (Value(), Value())
        assert lmdb.mdb_dbi_open(transaction, name, 0, ctypes.byref(table)) == 0
        assert lmdb.mdb_cursor_open(transaction, table, ctypes.byref(cursor)) == 0
        while lmdb.mdb_cursor_get(cursor, *map(ctypes.byref, pair), next_record) == 0:
            yield [ctypes.string_at(each.data, each.size) for each in pair]
        lmdb.mdb_cursor_close(cursor)

    lmdb, environment, transaction = ctypes.CDLL("liblmdb.so.0"), ctypes.c_void_p(), ctypes.c_void_p()
    read_only, next_record = 0x20000, 8  # MDB_RDONLY, MDB_NEXT
    assert lmdb.mdb_env_create(ctypes.byref(environment)) == 0
    assert lmdb.mdb_env_set_maxdbs(environment, 100) == 0
    assert lmdb.mdb_env_open(environment, bytes(directory), read_only, 0o600) == 0
    assert lmdb.mdb_txn_begin(environment, None, read_only, ctypes.byref(transaction)) == 0
    records = [(name.decode(), key, value) for name, _ in scan(None) for key, value in scan(name)]
    lmdb.mdb_txn_abort(transaction)
    lmdb.mdb_env_close(environment)
    return records
