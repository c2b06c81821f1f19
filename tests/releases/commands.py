"""The generator of the pinned logs: random commands on few keys, leases, locks and nodes, so that they conflict.

A release's replay-log encodes and applies each command. Its answers supply valid tokens and revisions for the next.
"""

import itertools
import random
import re
import subprocess
from datetime import datetime, timedelta

KEYS = b"a", b"ab", b"abc", b"b", b"c", b"z"
VALUES = b"", b"0", b"1", b"7", b"word", b"0" * 511 + b"2", b"0" * 512 + b"3"  # around the inline limit
PATHS = b"/a", b"/a", b"/b", b"/b", b"/c", b"/a/x", b"/a/y", b"/b/x", b"/c/x", b"/a/x/deep", b"/zookeeper", b"bad"
IDS = (b"digest", b"ann:hash"), (b"ip", b"127.0.0.1"), (b"x509", b"CN=ann")
OPEN = dict(permissions=31, scheme=b"world", id=b"anyone")
SECRET = b"s" * 32
IDENTITIES = b"spiffe://example.org/app", b"https://issuer.example#app", b"issuer#two words"
TREE_SESSIONS = 11, 12
GROUPS = {b"a": 2, b"g": 7, b"registry": 0}  # with their usual numbers of shards


def text(value):
    """Cap'n Proto's text format. Bytes are Text or Data, a str is an enumerant or void, and None omits a field."""
    if isinstance(value, dict):
        return "(" + ",".join(f"{name} = {text(item)}" for name, item in value.items() if item is not None) + ")"
    if isinstance(value, list):
        return "[" + ",".join(map(text, value)) + "]"
    if isinstance(value, bytes):
        return f'0x"{value.hex()}"' if b"\0" in value else f'"{value.decode()}"'
    return str(value).lower() if isinstance(value, bool) else str(value)


def record(binaries, level, log, seed):
    """Writes a log that rises from level 1 to `level`, and returns the lines that the release printed."""
    with subprocess.Popen([binaries / "replay-log", "record", log], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          text=True, bufsize=1) as replay:
        generator = Generator(replay, seed)
        for generator.level in range(1, level + 1):
            generator.fill_level(200 if generator.level < level else 6000)
        generator.loans()
        generator.large_jobs()
        generator.old_meanings()
        generator.large_expiry()
        generator.trials()
        generator.recoveries()
        generator.large_groups()
        generator.large_deletes()
    assert replay.returncode == 0
    return "".join(generator.lines)


class Generator(random.Random):
    def __init__(self, replay, seed):
        super().__init__(seed)
        self.replay, self.lines = replay, []
        self.level, self.revision = 1, 0
        self.clock_ms, self.offset_ms = 0, 1_700_000_000_000
        self.users = [None]  # the senders of the next commands
        self.holds = [(dict(name=b"l"), 1, 1)]  # lock, lease and token of each grant
        self.shard_tokens = {name: [1] for name in GROUPS}  # the revisions in which a group may have granted shards
        self.attempts = [(b"j", 1, b"v1", 1)]  # job, lease, run and token of each
        self.sequences = {}  # the last one of each session

    def fill_level(self, steps):
        self.send(raiseLevel=self.level)
        subjects = [self.keys] * 3 + [self.locks] * 3 + [self.leases, self.maintenance]
        subjects += self.since(4, [self.tree] * 3 + [self.family]) or []
        subjects += self.since(5, [self.groups] * 5) or []
        subjects += self.since(6, [self.worker_ids] * 3 + [self.tree_users]) or []
        subjects += self.since(7, [self.jobs] * 5 + [self.expiring] * 3 + [self.failures]) or []
        for _ in range(steps * 3 // 4):
            self.choice(subjects)()
        if self.level >= 3:
            self.enable_access_control()
            for _ in range(steps // 4):
                self.choice(subjects + [self.accounts] * 5 + (self.since(7, [self.identities] * 2) or []))()
            self.users = [b"root"]
            self.change(disable="void")
            self.users = [None]

    def send(self, **command):
        """Returns the release's answer."""
        self.clock_ms += self.pick(0, 1, 1, 2)
        self.offset_ms += self.maybe(self.pick(-20, 1500, 1501), 100) or 0  # a wrong clock, or an outage
        now_ms = max(0, self.clock_ms - self.pick(0, 0, 5))  # a command may have been stamped before the previous one
        common = dict(version=self.level, stampMs=now_ms + self.offset_ms, clockMs=self.since(2, now_ms),
                      author=self.since(2, self.maybe(b"ann")), user=self.choice(self.users))
        print(text(common | command), file=self.replay.stdin)
        self.lines.append(self.replay.stdout.readline())
        assert self.lines[-1], f"replay-log has failed at {text(command)}"
        self.revision = int(self.lines[-1].split()[1])
        return self.lines[-1]

    def write(self, **write):
        return self.send(writes=[write])

    def pick(self, *choices):
        return self.choice(choices)

    def maybe(self, value=True, one_in=2):
        return value if self.randrange(one_in) == 0 else None

    def some(self, make, least, most):
        return [make() for _ in range(self.randint(least, most))]

    def one_of(self, **choices):
        """One member of a union."""
        return dict([self.choice([each for each in choices.items() if each[1] is not None])])

    def since(self, level, value):
        return value if self.level >= level else None

    def extended(self, **fields):
        return fields if self.level >= 3 else {}

    # Keys

    def key(self):
        return self.maybe(b"_coord/lock/l", 40) or self.choice(KEYS)

    def recent(self):
        return max(0, self.revision - self.randrange(6))

    def key_range(self):
        return dict(begin=self.pick(b"", *KEYS)) | self.one_of(single="void", prefix="void", end=b"c", toEnd="void")

    def item(self):
        return dict(value=self.choice(VALUES), lease=self.maybe(self.lease(), 4))

    def put(self):
        return dict(key=self.key(), **self.item(), wantPrevious=self.maybe(),
                    **self.extended(keepValue=self.maybe(one_in=8), keepLease=self.maybe(one_in=8)))

    def delete(self):
        return dict(range=self.key_range(), wantPrevious=self.maybe())

    def get(self):
        selection = {bound + "Revision": self.maybe(self.recent(), 4)
                     for bound in ("minMod", "maxMod", "minCreate", "maxCreate")}
        selection.update(sortBy=self.pick("key", "version", "createRevision", "modRevision", "value"),
                         descending=self.maybe())
        return dict(range=self.key_range(), limit=self.randrange(3), keysOnly=self.maybe(),
                    countOnly=self.maybe(one_in=4), **self.extended(
                        revision=self.maybe(self.recent(), 4), skipReserved=self.maybe(),
                        selection=self.maybe(selection)))

    def compare(self):
        return dict(key=self.key(),
                    operator=self.pick("equal", "notEqual", "less", "lessOrEqual", "greater", "greaterOrEqual"),
                    **self.one_of(value=self.choice(VALUES), version=self.randrange(3), createRevision=self.recent(),
                                  modRevision=self.recent(), lease=self.lease(), exists=self.pick(True, False),
                                  count=dict(range=self.key_range(), count=self.randrange(3))),
                    **self.extended(each=self.maybe(self.key_range(), 4), skipReserved=self.maybe(),
                                    valueNeedsKey=self.maybe()))

    def txn(self, depth):
        def operation():
            return self.one_of(
                get=self.get(), put=self.put(), delete=self.maybe(self.delete()),
                increment=dict(key=self.key(), by=self.randint(-2, 2), lease=self.item()["lease"]),
                sequentialPut=dict(prefix=self.key(), **self.item()), txn=self.txn(depth - 1) if depth else None)
        return {"compares": self.some(self.compare, 0, 2), "then": self.some(operation, 1, 3),
                "else": self.some(operation, 0, 2), **self.extended(comparesFirst=self.maybe())}

    def numbered(self, session):
        """Usually the session's next request; sometimes a retry, or one that was overtaken."""
        last = self.sequences[session] = self.sequences.get(session, 4) + self.pick(1, 1, 2)
        return dict(session=session, sequence=last - (self.maybe(self.randint(1, 4), 10) or 0),
                    firstOutstanding=max(0, last - 4))

    def keys(self):
        def write():
            lock, _, token = self.holds[-1]
            swap = dict(key=self.key(), **self.item(), **self.one_of(
                expectAbsent="void", expectValue=self.choice(VALUES), expectModRevision=self.recent()))
            return dict(
                **self.one_of(put=self.put(), delete=self.maybe(self.delete()), compareAndSwap=swap, txn=self.txn(1)),
                **(self.numbered(self.lease()) if self.maybe(one_in=4) else {}),
                guard=self.maybe(dict(lock=lock, token=token), 8))
        self.send(writes=self.some(write, 1, 2))

    def expiring(self):
        """TTLs on the keys that keys() overwrites and deletes, and on a counter."""
        def operation():
            increment = dict(key=self.pick(b"n", self.key()), by=1, lease=self.maybe(self.lease(), 20))
            inner = self.one_of(put=self.put(), increment=increment, get=self.maybe(self.get(), 20))
            return dict(expiring=dict(operation=inner, ttlMs=self.maybe(2**62, 30) or self.pick(0, 1, 5, 50, 60_000),
                                      keepLease=self.maybe(one_in=3 if "increment" in inner else 20)))
        write = dict(txn=dict(then=[*self.some(operation, 1, 2), dict(get=self.get())]))
        self.send(writes=[write | (self.numbered(self.lease()) if self.maybe(one_in=4) else {})], tag=self.maybe(7))

    def large_expiry(self):
        """More due keys than one entry deletes. Once they are a second late, writes with a TTL delete some too."""
        def put(number):
            return dict(expiring=dict(operation=dict(put=dict(key=b"due/%d" % number)), ttlMs=100))
        self.send(writes=[dict(txn=dict(then=[put(100 * i + j) for j in range(100)])) for i in range(9)])
        for number in range(900, 908):
            self.clock_ms += 400
            self.write(txn=dict(then=[put(number)]))
            self.send(advanceLocks="void")

    def large_deletes(self):
        """A range and a lease with too many keys for one entry, and writes between their batches."""
        count, limit = 300, 20_000
        batch = dict(then=[dict(sequentialPut=dict(prefix=b"many/", value=b"v" * 100, lease=20))] * 100)
        self.write(leaseGrant=dict(id=20, ttlMs=1000))
        for delete in dict(delete=dict(range=dict(begin=b"many/", prefix="void"))), dict(leaseRevoke=20):
            self.send(writes=[dict(txn=batch)] * (count // 100) + [dict(put=dict(key=b"many/last", lease=20))])
            answer = self.send(writes=[delete], deleteBytesMax=limit)
            assert "unfinished" in answer, answer
            while found := re.search(r"unfinished=(\d+)", answer):
                self.write(put=dict(key=b"many/last", wantPrevious=True))
                answer = self.send(goOn=int(found[1]), deleteBytesMax=limit)
        for _ in range(200):  # enough to finish, and to reach a checksum of the tables
            self.send(compact=self.revision)

    # Leases and locks

    def lease(self):
        return self.randint(1, 5)

    def grant(self, lease):
        self.write(leaseGrant=dict(id=lease, ttlMs=self.pick(1000, 60_000), nonce=self.randrange(3), session=lease != 5,
                                   name=b"app", host=b"host", pid=7,
                                   passwordHash=SECRET if lease in TREE_SESSIONS else None))

    def end(self, lease):
        if self.maybe():
            self.write(leaseRevoke=lease)
        else:
            self.send(renew=[lease, self.lease()])
            self.send(expire=[dict(lease=lease, renewedAt=len(self.lines) - self.pick(0, 0, 0, 1))])

    def leases(self):
        lease = self.lease()
        self.end(lease)
        self.grant(lease)
        if self.maybe(one_in=20):
            self.grant(0)

    def acquire(self):
        name, lease = self.pick(b"l", b"m", b"pool", b"e"), self.lease()
        lock, plain = dict(name=name, election=name == b"e"), name in (b"l", b"m")
        request = dict(lock=lock, lease=lease, mode=self.maybe("shared", 3 if plain else 30),
                       wait=not self.maybe(one_in=4), value=self.maybe(b"address"))
        terms = dict(acquire=request, others=self.maybe([b"m", b"n"], 2 if plain else 30), delayMs=self.pick(0, 3, 20),
                     **(dict(permits=3, take=self.randrange(5)) if name == b"pool" else {}))
        answer = self.write(**self.one_of(lockAcquire=None if self.since(4, name == b"pool") else request,
                                          lockAcquireWith=self.since(4, terms)))
        if found := re.search(r"token=(\d+)", answer):
            self.holds.append((lock, lease, int(found[1])))

    def locks(self):
        lock, lease, token = self.choice(self.holds[-2:])
        if self.randrange(5) < 3:
            self.acquire()
        else:
            self.write(**self.one_of(
                lockRelease=dict(lock=lock, lease=lease, token=self.maybe(token)),
                lockCancel=dict(lock=lock, lease=self.lease()),
                lockBreak=dict(lock=lock, token=token, skipDelay=self.since(4, self.maybe())),
                proclaim=dict(election=b"e", lease=lease, token=token, value=self.choice(VALUES))))
        if self.since(4, self.maybe(one_in=3)):
            self.send(advanceLocks="void")

    # Jobs

    def call_job(self):
        """The job "l" shares its lock with acquire()."""
        name, lease, run = self.pick(b"j", b"j", b"k", b"k", b"l"), self.lease(), b"v%d" % self.randrange(8)
        which = self.maybe(dict(id=self.pick(b"", b"x" * 257)), 30) or self.pick(
            dict(id=run), dict(id=run), dict(id=b"v%d" % (len(self.lines) // 50)),
            dict(windowMs=self.pick(5, 200, 60_000), elapsedMs=self.maybe(50), resume=self.maybe(run, 4)))
        call = dict(which, expectEveryMs=self.maybe(self.pick(0, 1000), 4), noRetry=self.maybe(one_in=6),
                    wait=self.maybe(one_in=3), delayMs=lease % 3 * 3)
        stamp_ms = self.clock_ms + self.offset_ms
        answer = self.send(stampMs=stamp_ms, writes=[dict(
            job=dict(name=name, lease=lease, call=call), **(self.numbered(lease) if self.maybe(one_in=4) else {}))])
        if found := re.search(r"token=(\d+)", answer):
            time = datetime(1970, 1, 1) + timedelta(milliseconds=stamp_ms)
            run = which.get("resume") or which.get("id") or f"{time.isoformat(timespec='milliseconds')}Z".encode()
            self.attempts.append((name, lease, run, int(found[1])))
            self.holds.append((dict(name=name), lease, int(found[1])))

    def jobs(self):
        self.call_job()
        name, lease, run, token = self.attempts[self.pick(-1, -1, -1, -2) % len(self.attempts)]
        finish = dict(id=run, token=token, done=self.maybe(), reason=self.pick(None, b"why", ("☃" * 90).encode()))
        if self.maybe():
            self.write(job=dict(name=name, lease=self.maybe(self.lease(), 10) or lease, finish=finish))
        if self.maybe(one_in=4):
            self.write(job=dict(name=name, **self.one_of(forgetRun=run, forgetJob=self.maybe("void"))))

    def large_jobs(self):
        """More runs than a job remembers, and more waiters of a finished run than one entry dismisses."""
        def call(lease, run):
            return dict(job=dict(name=b"busy", lease=lease, call=dict(id=run, wait=True)))
        first, leases = 2000, range(2000, 2300)
        release = dict(lockRelease=dict(lock=dict(name=b"busy"), lease=first))
        self.send(writes=[dict(leaseGrant=dict(id=lease, ttlMs=1000)) for lease in leases])
        self.send(writes=[write for i in range(1010) for write in (call(first, b"%d" % i), release)])
        answer = self.send(writes=[call(lease, b"last") for lease in leases])
        token = int(re.search(r"token=(\d+)", answer)[1])
        self.write(job=dict(name=b"busy", lease=first, finish=dict(id=b"last", token=token, done=True)))
        for _ in range(3):
            self.send(writes=[call(first, b"next")])
            self.send(advanceLocks="void")

    def old_meanings(self):
        """Writes that mean something else from level 10 on. The job of large_jobs() has evicted its first ids."""
        def acquire(lease):
            return dict(lockAcquire=dict(lock=lock, lease=lease, wait=True))

        def run(name):
            answer = self.write(job=dict(name=b"busy", lease=first, call=dict(id=name)))
            token = int(re.search(r"token=(\d+)", answer)[1])
            self.write(job=dict(name=b"busy", lease=first, finish=dict(id=name, token=token, done=True)))
        first, second, lock = 2400, 2401, dict(name=b"broken")
        self.send(writes=[dict(leaseGrant=dict(id=lease, ttlMs=60_000, session=True)) for lease in (first, second)])
        token = int(re.search(r"token=(\d+)", self.send(writes=[acquire(first), acquire(second)]))[1])
        self.write(lockBreak=dict(lock=lock, token=token))
        assert "token=" in self.write(**acquire(second)), "the next holder waits"

        self.write(leaseRevoke=2000)  # it holds the job
        for name in range(1002):
            run(b"done%d" % name)
        run(b"done0")

        increment = dict(increment=dict(key=b"counter", by=1))
        self.write(txn=dict(then=[dict(expiring=dict(operation=increment, ttlMs=60_000))]))
        self.write(txn=dict(then=[increment]))
        self.write(put=dict(key=b"counter", value=b"1", lease=first))
        for write in dict(txn=dict(then=[increment])), acquire(first):
            self.write(**write, session=first, sequence=1)

    # Groups

    def groups(self):
        name, before = self.pick(b"a", b"g", *GROUPS), self.revision
        lease, tokens = self.lease(), self.shard_tokens[name]
        number, token = self.randint(0, GROUPS[name]), self.choice(tokens[-2:])
        join = dict(shards=self.maybe(self.pick(3, 4097), 20) or GROUPS[name], value=self.maybe(self.choice(VALUES)),
                    delayMs=self.maybe(1, 20) or lease % 3 * 20)
        release = [dict(number=each, token=recent, wanted=self.maybe(one_in=20))
                   for recent in tokens[-3:] for each in range(GROUPS[name]) if not self.maybe(one_in=4)]
        broken = dict(number=number, token=self.pick(token, token, 0), skipDelay=self.maybe())
        if self.maybe(one_in=3):
            self.write(put=self.put(), guard=dict(shard=dict(group=name, number=number), token=token))
            before = self.revision
        change = self.one_of(join=join, release=release, leave=self.maybe("void", 3), breakShard=broken)
        self.write(group=dict(change, name=self.maybe(b"bad/@", 50) or name, lease=lease),
                   **(self.numbered(lease) if self.maybe(one_in=4) else {}))
        if self.revision > before:
            tokens.append(self.revision)

    def worker_ids(self):
        """Joins with an id and marks, in the groups whose shards groups() releases and breaks."""
        name, before, lease = self.pick(b"a", b"g", *GROUPS), self.revision, self.lease()
        tokens = self.shard_tokens[name]
        join = dict(join=dict(shards=GROUPS[name], value=self.maybe(b"address"), delayMs=lease % 3 * 20),
                    id=self.pick(b"", b"x" * 257, b"other", *[b"host%d" % (lease % 2)] * 20),
                    returnWithinMs=self.maybe(3_600_001, 30) or lease // 2 * 30)
        mark = dict(number=self.randint(0, GROUPS[name]), reason=self.pick(b"", b"why", b"why", b"r" * 256, b"r" * 257),
                    trouble=self.maybe("waiting", 20) or self.pick("none", "failing", "hung"))
        if self.maybe():
            self.write(group=dict(name=name, lease=lease, joinWithId=join))
            if self.revision > before:
                tokens.append(self.revision)
        else:  # one of these is likely to be the hold
            self.send(writes=[dict(group=dict(name=name, lease=owner, mark=dict(mark, token=token)))
                              for owner in range(1, 6) for token in tokens[-2:]])

    def failures(self):
        """A shard of groups() and worker_ids() fails twice, sometimes far enough apart to be lent."""
        name = self.pick(b"a", b"g")
        mark = dict(number=self.randrange(GROUPS[name]), trouble="failing")
        for pause_ms in 0, self.pick(0, 0, 10_010, 20_010):
            self.clock_ms += pause_ms
            self.send(writes=[dict(group=dict(name=name, lease=owner, mark=dict(mark, token=token)))
                              for owner in range(1, 6) for token in self.shard_tokens[name][-3:]])

    def loans(self):
        """Three workers, with ids and without. One shard or all of them fail, at one worker, at two or at all."""
        cases = [*itertools.product((False, True), (1, 4), (1, 2, 3)), (False, 24, 3)]
        for case, (with_ids, failing, sick) in enumerate(cases):
            name, workers = b"loans%d" % case, range(30 + 3 * case, 33 + 3 * case)
            self.start_group(name, workers, max(4, failing), with_ids)
            tokens = [self.revision] * failing
            for moves in range(7):  # the time until a move doubles five times
                self.fail(name, workers[:sick], tokens, 10_000 << min(moves, 5))
                self.release_all(name, workers, tokens)
            if case % 2:  # a lender or a borrower
                self.write(leaseRevoke=self.choice(workers))
            for pause_ms in 599_000, 1100:  # around the end of the loans
                self.clock_ms += pause_ms
                self.send(advanceLocks="void")
                self.release_all(name, workers, tokens)

    def trials(self):
        """While all workers fail, two shards move. Two more follow once those have run for a minute."""
        for case, (with_ids, pause_ms) in enumerate(itertools.product((False, True), (49_000, 51_000))):
            name, workers = b"trials%d" % case, range(70 + 3 * case, 73 + 3 * case)
            self.start_group(name, workers, 24, with_ids)
            tokens, moved = [self.revision] * 24, []
            for _ in range(2):
                self.fail(name, workers, [0 if number in moved else token for number, token in enumerate(tokens)],
                          10_000)
                before, after = (self.release_all(name, workers, tokens) for _ in range(2))
                moved += [number for number in range(24) if before[number] != after[number]]
                self.clock_ms += pause_ms
            assert len(moved) == (4 if pause_ms > 50_000 else 2), moved

    def recoveries(self):
        """All workers fail, and then only one. Its shards move, unless they too have lost their marks in between."""
        for case, (with_ids, keeps_marks) in enumerate(itertools.product((False, True), repeat=2)):
            name, workers = b"recoveries%d" % case, range(85 + 3 * case, 88 + 3 * case)
            self.start_group(name, workers, 24, with_ids)
            tokens = [self.revision] * 24
            self.fail(name, workers, tokens, 10_000)
            self.mark(name, workers[1:] if keeps_marks else workers, tokens, "none")
            self.fail(name, workers[:1], tokens, 100)
            before, after = (self.release_all(name, workers, tokens) for _ in range(2))
            moved = [number for number in range(24) if before[number] != after[number]]
            assert len(moved) > 2 if keeps_marks else len(moved) == 2, moved

    def start_group(self, name, workers, shards, with_ids):
        self.clock_ms += 3_600_000  # ends all loans and delays, so that only this group takes revisions
        self.send(advanceLocks="void")
        join = dict(join=dict(shards=shards))
        self.send(writes=[dict(leaseGrant=dict(id=lease, ttlMs=1000)) for lease in workers])
        self.send(writes=[dict(group=dict(name=name, lease=lease, **(
            dict(joinWithId=dict(join, id=b"%d" % lease, returnWithinMs=1000)) if with_ids else join)))
            for lease in workers])

    def fail(self, name, workers, tokens, duration_ms):
        """These workers mark those of the shards that they own, also just before and just after `duration_ms`."""
        for pause_ms in 0, duration_ms // 2, duration_ms // 2 - 20, 40:
            self.clock_ms += pause_ms
            self.mark(name, workers, tokens, "failing")

    def mark(self, name, workers, tokens, trouble):
        self.send(writes=[
            dict(group=dict(name=name, lease=lease, mark=dict(number=number, token=token, trouble=trouble)))
            for lease in workers for number, token in enumerate(tokens)])

    def release_all(self, name, workers, tokens):
        """Updates `tokens`, and returns the former owners: only an owner's release leads to a grant."""
        owners = []
        for number, token in enumerate(tokens):
            for lease in workers:
                before = self.revision
                self.write(group=dict(name=name, lease=lease, release=[dict(number=number, token=token)]))
                if self.revision > before:
                    tokens[number] = self.revision
                    owners.append(lease)
                    break
        return owners

    def large_groups(self):
        """More moves and more ended workers than fit in one entry, and the limits on workers and shards."""
        def join(name, lease, shards):
            return dict(group=dict(name=name, lease=lease, join=dict(shards=shards, delayMs=lease % 2 * 3)))
        leases = range(100, 1125)
        self.send(writes=[dict(leaseGrant=dict(id=lease, ttlMs=1000)) for lease in leases])
        for writes in ([join(b"wide", 101, 700)], [join(b"wide", lease, 700) for lease in leases],
                       [dict(leaseRevoke=101)], [join(b"many%d" % i, 100, 1) for i in range(600)],
                       [join(b"widest%d" % i, 102, 4096) for i in range(64)],
                       [dict(leaseRevoke=100)], [dict(leaseRevoke=102)]):
            answer = self.send(writes=writes)
            while found := re.search(r"unfinished=(\d+)", answer):
                answer = self.send(goOn=int(found[1]))
            for _ in range(8):
                self.send(advanceLocks="void")

    # The tree

    def acl_entry(self):
        scheme, name = self.pick(*IDS, (b"ip", b"127.0.0.0/8"), (b"auth", b""), (b"world", b"anyone"), (b"no", b""))
        return dict(permissions=self.pick(31, self.randrange(32)), scheme=scheme, id=name)

    def node_operation(self):
        flags = self.pick(0, 0, 1, 1, 2, 3, 4, 4, 5, 5, 6, 7)
        return dict(kind=self.pick("create", "create", "create", "delete", "delete", "setData", "setAcl", "check"),
                    path=b"/s" if flags == 2 else self.choice(PATHS), data=self.choice(VALUES),
                    nullData=self.maybe(one_in=6), acl=self.maybe(self.some(self.acl_entry, 1, 2), 4) or [OPEN],
                    version=self.pick(-1, -1, -1, 0, 1), flags=flags, ttlMs=self.pick(1, 40) if 4 < flags < 7 else None)

    def tree(self):
        session = self.choice(TREE_SESSIONS)
        if session not in self.sequences or self.maybe(one_in=20):
            self.end(session)
            self.grant(session)
        if self.maybe(one_in=12):
            answer = self.write(sessionAttach=dict(session=session, passwordHash=self.maybe(b"wrong", 6) or SECRET,
                                                   attachments=self.maybe(self.randrange(2))))
            self.write(**self.numbered(session), tree=[self.node_operation()])  # from the previous connection
            if found := re.search(r"sequence=(\d+)", answer):
                self.sequences[session] = int(found[1])
        self.send(ids=self.ids(), writes=self.some(
            lambda: dict(self.numbered(session), tree=self.some(self.node_operation, 1, self.pick(1, 1, 3))), 1, 3))
        if self.maybe(one_in=4):
            self.send(sweepNodes="void")

    def family(self):
        """The life of a new parent and its child, under an ACL that admits only some of the callers."""
        parent, flags = b"/f%d" % len(self.lines), self.pick(0, 4, 5)
        acl = self.some(self.acl_entry, 1, 2)
        for kind, path, more in (("create", parent, dict(flags=flags, ttlMs=4 if flags == 5 else None, acl=acl)),
                                 ("create", parent + b"/x", dict(acl=[OPEN])),
                                 (self.pick("setData", "setAcl", "check"), parent, dict(acl=[OPEN])),
                                 ("delete", parent + b"/x", {})):
            self.send(ids=self.ids(), writes=[dict(self.numbered(TREE_SESSIONS[0]),
                                                   tree=[dict(kind=kind, path=path, version=-1, **more)])])
        self.send(sweepNodes="void")

    def tree_users(self):
        """A session that the next user may take over, and a node whose ACL names a user."""
        session, path = 10_000 + len(self.lines), b"/u%d" % len(self.lines)
        first, second = self.choice(self.users), self.choice(self.users)
        acl = [dict(permissions=31, scheme=b"sasl", id=self.pick(b"ann", b"root", b"root", b""))]
        self.send(user=first, writes=[dict(leaseGrant=dict(
            id=session, ttlMs=1000, session=True, passwordHash=SECRET,
            name=self.maybe(b"zookeeper", 4) or b"zookeeper without a login"))])
        answer = self.send(user=second, writes=[dict(sessionAttach=dict(session=session, passwordHash=SECRET))])
        if found := re.search(r"sequence=(\d+)", answer):
            self.sequences[session] = int(found[1])
        for user, kind in (second, "create"), (second, "setData"), (first, "setData"):
            self.send(user=user, writes=[dict(self.numbered(session), tree=[
                dict(kind=kind, path=path, flags=1, acl=acl, version=-1)])])
        if self.level >= 7:  # tree() seldom guesses this count
            self.send(user=second, writes=[dict(sessionAttach=dict(session=session, passwordHash=SECRET,
                                                                   attachments=self.pick(1, 2)))])
        self.send(user=self.users[0], writes=[dict(leaseRevoke=session)])

    def ids(self):
        return [dict(scheme=scheme, id=name) for scheme, name in IDS if self.maybe()]

    # Administration

    def maintenance(self):
        def alarm():
            return dict(member=self.randint(1, 2), kind=self.pick("noSpace", "corrupt"))
        member = dict(id=self.randint(1, 3), name=b"n", peerAddress=b"peer:1", clientAddress=self.pick(b"a:1", b"b:1"),
                      learner=self.maybe(), etcdUrl=self.since(3, b"http://a:1"),
                      down=self.since(4, dict(sinceMs=1, reason=b"ignored")))
        self.send(**self.one_of(
            compact=self.pick(0, self.recent()), publishMember=member, recordBackup=self.since(4, "void"),
            alarms=self.since(3, {"raise": self.some(alarm, 0, 2), "clear": self.some(alarm, 0, 2)}),
            setting=self.since(4, dict(name=self.pick(b"x", self.since(8, b"issuer:x") or b"y"),
                                       value=self.choice(KEYS), unset=self.maybe()))))

    def change(self, **change):
        self.send(auth=dict(change=change))

    def enable_access_control(self):
        self.users = [b"root"]
        root = dict(user=b"root", password=b"hash")
        if self.level >= 4:
            self.send(auth=dict(firstAdmin=root))
        self.change(addUser=root)
        self.change(grantRole=dict(user=b"root", role=b"admin"))
        self.change(enable="void")
        self.change(addRole=b"app")
        self.change(setRules=dict(name=b"app", rules=[dict(right=right, range=dict(prefix="void"))
                                                      for right in ("read", "write", "lock")]))
        self.change(addUser=dict(user=b"ann", password=b"hash"))
        for change in "grantRole", "revokeRole", "grantRole":
            self.change(**{change: dict(user=b"ann", role=b"app")})
        self.users = [b"root"] * 5 + [b"ann"] * 3 + [b"bob", None]

    def rule(self):
        right = self.pick("read", "write", "lock", "admin", self.since(4, "backup"))
        whole = right in ("admin", "backup")
        return dict(right=right, range=dict(prefix="void") if whole else self.key_range(), deny=self.maybe(one_in=3))

    def accounts(self):
        user, role = self.pick(b"ann", b"bob"), self.pick(b"app", b"other")
        account, grant = dict(user=user, password=self.pick(b"hash", b"other")), dict(user=user, role=role)
        rules = dict(name=role, rules=self.some(self.rule, 1, 2))
        if self.maybe(one_in=5):
            return self.login(account)
        change = self.one_of(addUser=account, setPassword=account, removeUser=self.maybe(b"bob"), grantRole=grant,
                             revokeRole=self.maybe(grant), addRole=role, removeRole=self.maybe(b"other"),
                             setRules=rules)
        self.change(**change)
        if "setRules" in change and self.maybe():
            self.change(unsetRules=rules)

    def identities(self):
        """Logins by a signed token and by a certificate, which write before and after their identity may be removed."""
        user = self.pick(b"ann", b"ann", b"bob")
        binding = dict(user=user, identity=self.maybe(b"bad", 20) or self.choice(IDENTITIES))
        self.change(addIdentity=binding)
        added_at, ends_ms = len(self.lines), self.clock_ms + self.offset_ms + self.pick(-10, 5, 5000, 5000)
        signed = dict(user=user, tokenHash=b"signed%d" % added_at)
        certified = dict(user=user, tokenHash=b"identity " + added_at.to_bytes(8, "little"))
        self.send(**signed, auth=dict(addToken=dict(ttlMs=500, identityAddedAt=added_at, endsMs=ends_ms, signer=9)))
        self.send(**signed, auth=dict(renewToken=10_000))
        for removes in False, not self.maybe(one_in=4):
            if removes:
                self.send(user=b"root", auth=dict(change=dict(removeIdentity=binding)))
            for who in signed, certified:
                self.send(**who, writes=[dict(put=self.put())])

    def login(self, account):
        self.change(setPassword=account)
        who = dict(user=account["user"], tokenHash=b"token%d" % self.randrange(20))
        rehash = self.since(4, self.maybe(dict(newPasswordHash=b"new", passwordSetAt=len(self.lines)))) or {}
        self.send(**who, auth=dict(addToken=dict(ttlMs=self.pick(2, 500), passwordHash=account["password"], **rehash)))
        self.send(**who, auth=self.one_of(renewToken=self.pick(1, 50), removeToken="void",
                                          firstAdmin=self.since(4, self.maybe(account))))
        self.send(**who, writes=[dict(put=self.put())])
