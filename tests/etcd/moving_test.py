#!/usr/bin/python3
"""Random histories read alike after each move by snapshot: from etcd to Coord, from there to etcd and to Coord, and
from that etcd to Coord again. Even seeds have access control on."""

import argparse
import base64
import json
import random
from contextlib import ExitStack, closing

import moving
from harness import SEED, Cluster, eventually
from reference import Etcd, require

QUICK = ["--heartbeat-interval", "20", "--election-timeout", "200"]
EVERYTHING = {"key": "AA==", "range_end": "AA=="}
LAST_KEY = b"\xff\xff\xff last"


def b64(data):
    return base64.b64encode(data).decode()


class Client:
    """Calls the JSON gateway of a cluster's first member, as root if access control is on."""

    def __init__(self, cluster):
        self.cluster, self.member, self.headers = cluster, cluster.members[0], {}
        self.log_in()

    def log_in(self):
        token = self.attempt("auth/authenticate", name="root", password="root's").get("token")
        self.headers = {"Authorization": token} if token else {}

    def attempt(self, path, headers=None, **body):
        response = self.member.request("POST", f"/v3/{path}", body, headers or self.headers).json()
        if "code" in response:
            return {"error": response["message"]}
        return {**response, "header": response.get("header", {}).get("revision")}

    def __call__(self, path, **body):
        response = self.attempt(path, **body)
        assert "error" not in response, f"{path} {str(body)[:300]}: {response}"
        return response

    def revision(self):
        return int(self("kv/range", key="AA==")["header"])

    def events(self, start, **options):
        """From that revision to the last put of LAST_KEY."""
        last = self("kv/range", key=b64(LAST_KEY))["kvs"][0]
        events = []
        with closing(self.member.connect()) as connection:
            request = {"create_request": {**EVERYTHING, "start_revision": start, **options}}
            connection.request("POST", "/v3/watch", json.dumps(request), self.headers)
            stream = connection.getresponse()
            while start <= int(last["mod_revision"]) and not (events and events[-1]["kv"] == last):
                result = json.loads(stream.readline())["result"]
                assert not result.get("canceled"), result
                events += result.get("events", [])
        return events


class History:
    """Random writes, which go to several servers alike, and what must be the same on them."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.keys = [b"\0", b"\xff\xfe", b"k" * 3000, *(b"app/%d" % number for number in range(150))]
        self.leases, self.users, self.compacted = [], [], 1

    def key(self):
        return b64(self.keys[int(len(self.keys) * self.random.random() ** 3)])

    def put(self, key):
        [size] = self.random.choices([0, 9, 512, 513, 4000, 40_000, 1_100_000], [20, 150, 10, 10, 40, 5, 0.5])
        lease = self.random.choice(self.leases) if self.leases and self.random.random() < 0.3 else 0
        return {"key": key, "value": b64(self.random.randbytes(size)), "lease": lease}

    def next_write(self, revision):
        [kind] = self.random.choices(["put", "delete", "range", "txn", "grant", "revoke", "compact"],
                                     [60, 10, 1, 12, 4, 2, 1.5])
        if kind == "delete":
            return "kv/deleterange", {"key": self.key()}
        if kind == "range":
            prefix = b"app/%d" % self.random.randrange(10)
            return "kv/deleterange", {"key": b64(prefix), "range_end": b64(prefix + b"~")}
        if kind == "txn":
            deleted, *keys = dict.fromkeys(self.key() for _ in range(self.random.randint(1, 12)))
            puts = [{"request_put": put} for put in map(self.put, keys) if len(put["value"]) < 100_000]
            return "kv/txn", {"success": [*puts, {"request_delete_range": {"key": deleted}}]}
        if kind == "grant":
            self.leases.append(self.random.randrange(1, 2 ** self.random.choice([32, 63])))
            return "lease/grant", {"ID": self.leases[-1], "TTL": self.random.randrange(3600, 100_000)}
        if kind == "revoke" and self.leases:
            return "lease/revoke", {"ID": self.leases.pop(self.random.randrange(len(self.leases)))}
        if kind == "compact" and revision > self.compacted:
            self.compacted = min(revision, self.random.randint(self.compacted + 1, revision + 10))
            return "kv/compaction", {"revision": self.compacted, "physical": True}
        return "kv/put", self.put(self.key())

    def write(self, count, *clients):
        for number in range(count, -1, -1):
            path, body = self.next_write(clients[0].revision()) if number else ("kv/put", {"key": b64(LAST_KEY)})
            for client in clients:
                client(path, **body)

    def add_user(self, client):
        name, prefix = f"user{len(self.users)}", b"app/%d" % self.random.randrange(10)
        self.users.append(name)
        client("auth/user/add", name=name, password=f"{name}'s")
        client("auth/role/add", name=name)
        client("auth/role/grant", name=name, perm={"permType": self.random.choice(["READ", "WRITE", "READWRITE"]),
                                                   "key": b64(prefix), "range_end": b64(prefix + b"~")})
        client("auth/user/grant", user=name, role=name)

    def read(self, client):
        revision = client.revision()
        seen = {"watch": client.events(self.compacted), "previous": client.events(self.compacted + 1, prev_kv=True),
                "leases": sorted(lease["ID"] for lease in client("lease/leases").get("leases", []))}
        for at in {self.compacted - 1, *range(self.compacted, revision, (revision - self.compacted) // 5 + 1),
                   revision, revision + 1}:
            seen[f"revision {at}"] = client.attempt("kv/range", **EVERYTHING, revision=at)
        for lease in seen["leases"]:
            found = client("lease/timetolive", ID=lease, keys=True)
            seen[f"lease {lease}"] = found["grantedTTL"], sorted(found.get("keys", []))
        return seen

    def read_users(self, client):
        seen = {"users": client("auth/user/list")["users"], "enabled": client("auth/status").get("enabled")}
        for name in self.users:
            seen[name] = client("auth/user/get", name=name)["roles"], client("auth/role/get", role=name)["perm"]
            if seen["enabled"]:
                assert "token" not in client.attempt("auth/authenticate", name=name, password="wrong")
                login = {"Authorization": client("auth/authenticate", name=name, password=f"{name}'s")["token"]}
                seen[f"{name} reads"] = [client.attempt("kv/range", login, key=b64(b"app/%d" % number)).get("error")
                                         for number in range(10)]
        return seen


def check_same(stage, found, expected):
    for what in sorted({*found, *expected}):
        first, second = json.dumps(found.get(what)), json.dumps(expected.get(what))
        if first != second:
            start = max(0, next(at for at, pair in enumerate(zip(first + "<", second + ">")) if len({*pair}) > 1) - 300)
            raise AssertionError(f"{stage}: {what}:\n{first[start:start + 600]}\nand not\n{second[start:start + 600]}")


def round_trip(seed, writes, stack):
    def move(old, cluster, flags=""):
        stack.push(cluster)
        moving.save(old.member, cluster.directory, "root:root's" if old.headers else "")
        if old.headers and isinstance(cluster, Etcd):
            moving.set_password(cluster.directory, "root's")
        moving.restore(cluster.directory, cluster, flags)
        cluster.members[0].start()
        eventually("it serves", lambda: cluster.members[0].request("GET", "/health").status == 200)
        return Client(cluster)

    def check(stage, new, old, *reads):
        for read in reads:
            check_same(f"seed {seed}, {stage}", read(new), read(old))

    history = History(seed)
    first = Client(stack.enter_context(Etcd(1, QUICK)))
    first("auth/user/add", name="root", password="root's")
    first("auth/role/add", name="root")
    first("auth/user/grant", user="root", role="root")
    for _ in range(2):
        history.add_user(first)
    if seed % 2 == 0:
        first("auth/enable")
        first.log_in()
    history.write(writes, first)
    coord = move(first, Cluster(1))
    check("etcd to Coord", coord, first, history.read)
    history.write(writes // 4, first, coord)
    check("after more writes", coord, first, history.read)
    # A login replaces etcd's hash, so the next file has both kinds.
    hidden = history.users.pop()
    check("etcd to Coord", coord, first, history.read_users)
    history.users.append(hidden)
    history.add_user(coord)

    history.write(writes // 2, coord)
    back, again = move(coord, Etcd(1, QUICK)), move(coord, Cluster(1), "--revisions continue")
    check("Coord to etcd", back, coord, history.read)
    if coord.headers:
        for name in set(history.users) - {hidden}:  # that user has not logged in, and so still has etcd's hash
            back("auth/user/changepw", name=name, password=f"{name}'s")
        check("Coord to etcd", back, coord, history.read_users)
    else:
        assert not back("auth/status").get("enabled") and "users" not in back("auth/user/list")
    check("Coord to Coord", again, coord, history.read, history.read_users)
    last = move(back, Cluster(1))
    check("that etcd to Coord", last, coord, history.read)
    if coord.headers:
        check("that etcd to Coord", last, coord, history.read_users)
    else:
        assert not last("auth/status").get("enabled") and "users" not in last("auth/user/list")
    history.write(writes // 4, coord, back, again, last)
    for stage, client in {"etcd": back, "Coord": again, "etcd and Coord": last}.items():
        check(f"writes after the move to {stage}", client, coord, history.read)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=SEED, help="the first seed")
    parser.add_argument("--seeds", type=int, default=2, help="how many to run, each on new servers")
    parser.add_argument("--writes", type=int, default=200, help="before the first move; as many follow")
    arguments = parser.parse_args()
    require("etcd", "etcdctl", "etcdutl")
    for seed in range(arguments.seed, arguments.seed + arguments.seeds):
        with ExitStack() as stack:
            round_trip(seed, arguments.writes, stack)
        print(f"seed {seed} passed", flush=True)


if __name__ == "__main__":
    main()
