"""What the cluster's users do to the keys of the model. Each function is one piece of work, and describes it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from random import Random

from api import Client, Json, decode, encode
from model import NO_LEASE, PREFIX, Model, Put, footprint, is_atomic
from patience import require
from settings import KIB, Settings, any_size
from uses import Use

KEYS_MAX = 30_000
BATCH_BYTES = 512 * KIB


def transactions(puts: Sequence[Put], operations_max: int) -> Iterator[tuple[list[Put], Json]]:
    """Splits the puts into transactions that are within the limits."""
    rest = list(reversed(puts))
    while rest:
        batch: list[Put] = []
        size = 0
        while rest and len(batch) < operations_max and size < BATCH_BYTES:
            batch.append(rest.pop())
            size += len(batch[-1].key) + len(batch[-1].value) + 100
        yield batch, {"then": [{"op": "put", "key": encode(key), "value": encode(value), "lease": lease}
                               for key, value, lease in batch]}


def any_bytes(dice: Random, size: int) -> bytes:
    data = dice.randbytes(size)
    return data if dice.random() < 0.3 else data.hex().encode()[:size]


class Work:
    def __init__(self, client: Client, model: Model, settings: Settings, use: Use, live_bytes_max: int) -> None:
        self.use = use
        self.last_lease = (1 << 63) - (1 << 52)  # above the random ids of short leases, whose ends are not seeded
        self.client = client
        self.model = model
        self.settings = settings
        self.live_bytes_max = live_bytes_max

    def any(self, dice: Random) -> str:
        if not self.model.keys:
            return self.fill(dice)
        kinds = {self.delete_range: self.use.range_deletes, self.delete_scattered: 1, self.revoke: self.use.revokes}
        if self._room() > self.live_bytes_max // 4 and len(self.model.keys) < KEYS_MAX:
            kinds |= {self.fill: self.use.fills, self.overwrite: self.use.changes, self.update: self.use.changes}
        return dice.choices(list(kinds), list(kinds.values()))[0](dice)

    def fill(self, dice: Random) -> str:
        """A new folder of similar keys, perhaps on a lease of its own."""
        folder = PREFIX + b"%05x/" % dice.getrandbits(20)
        key_bytes = any_size(dice, self.use.key_bytes[0], min(self.use.key_bytes[1], self.settings.key_bytes_max))
        value_bytes = self._value_bytes(dice)
        padding = any_bytes(dice, key_bytes - len(folder) - 5)
        cut = dice.choice([0, len(padding)])  # keys differ at their start or at their end
        most = max(1, min(self.use.keys[1], self._piece_bytes() // footprint(bytes(key_bytes), bytes(value_bytes))))
        count = any_size(dice, min(self.use.keys[0], most), most)
        lease = self._grant(dice) if dice.random() < self.use.leased_share else NO_LEASE
        puts = [Put(folder + padding[:cut] + b"%05d" % number + padding[cut:], any_bytes(dice, value_bytes), lease)
                for number in range(count)]
        if dice.random() < 0.3:
            dice.shuffle(puts)
        self._put(puts)
        return (f"put {count} keys of {key_bytes} bytes with values of {value_bytes} into {folder.decode()}"
                + ("" if lease == NO_LEASE else ", on a lease"))

    def fill_large(self, dice: Random) -> str:
        """A few values that are stored in value files, whatever the use."""
        self._put([Put(PREFIX + b"large/%d" % number, any_bytes(dice, any_size(dice, KIB, 16 * KIB)))
                   for number in dice.sample(range(16), 4)])
        return "put 4 large values"

    def overwrite(self, dice: Random) -> str:
        """Gives keys values of other sizes, and moves them to another key's lease or off theirs."""
        keys = self._folder(dice)
        lease = self.model.keys[self._folder(dice)[0]].lease
        value_bytes_max = self._value_bytes(dice)
        most = max(1, min(len(keys), self._piece_bytes() // footprint(keys[0], bytes(value_bytes_max))))
        chosen = dice.sample(keys, any_size(dice, 1, most))
        self._put([Put(key, any_bytes(dice, dice.randint(0, value_bytes_max)), lease) for key in chosen])
        return f"overwrote {len(chosen)} keys with values of up to {value_bytes_max} bytes"

    def update(self, dice: Random) -> str:
        """Compare-and-swap on one key, again and again. Some attempts name an outdated revision."""
        key, count = dice.choice(self._folder(dice)), any_size(dice, 1, 60)
        for _ in range(count):
            old = self.model.keys[key]
            # A failed comparison returns the value twice, and a reply has at most 2 MiB.
            current = dice.random() < 0.8 or len(old.value) > 1000 * KIB
            put = Put(key, any_bytes(dice, any_size(dice, 0, 4 * KIB)), old.lease)
            answer = self.client.write("POST", "txn", body={
                "compares": [{"key": encode(key), "mod_revision": old.modified - (0 if current else 1)}],
                "then": [{"op": "put", "key": encode(key), "value": encode(put.value), "lease": put.lease}],
                "else": [{"op": "get", "key": encode(key)}]})
            require(answer["succeeded"] == current, f"a comparison with {old} gave {answer['succeeded']}")
            if current:
                self.model.put(answer["revision"], [put])
            else:
                require(decode(answer["results"][0]["items"][0]["value"]) == old.value, f"a get did not find {old}")
        return f"updated one key {count} times"

    def delete_range(self, dice: Random) -> str:
        """A folder or a part of it; sometimes a range across folders."""
        keys = sorted(self.model.keys) if dice.random() < 0.2 else self._folder(dice)
        if dice.random() < 0.5:
            begin = dice.randrange(len(keys))
            keys = keys[begin:dice.randint(begin + 1, len(keys))]
        later = [key for key in self.model.keys if key > keys[-1]]
        answer = self.client.write("DELETE", "kv/", {"from": keys[0], "end": min(later, default=PREFIX + b"~")})
        require(answer["deleted"] == len(keys), f"a delete of {len(keys)} keys reports {answer['deleted']}")
        self.model.delete(answer["revision"], keys)
        return f"deleted a range of {len(keys)} keys"

    def delete_scattered(self, dice: Random) -> str:
        keys = self._folder(dice)
        keys = dice.sample(keys, dice.randint(1, len(keys)))
        step = min(self.settings.operations_max, BATCH_BYTES // (max(map(len, keys)) + 100))
        for begin in range(0, len(keys), step):
            batch = keys[begin:begin + step]
            answer = self.client.write("POST", "txn", body={"then": [{"op": "del", "key": encode(k)} for k in batch]})
            self.model.delete(answer["revision"], batch)
        return f"deleted {len(keys)} scattered keys"

    def revoke(self, dice: Random) -> str:
        leases = [record.lease for record in self.model.keys.values() if record.lease != NO_LEASE]
        if not leases:
            return self.delete_range(dice)
        lease = dice.choice([leases[-1], dice.choice(leases)])  # what is young tends to end first
        keys = [key for key, record in self.model.keys.items() if record.lease == lease]
        attached = self.client.get(f"leases/{lease}")["attached_keys"]
        require(attached == len(keys), f"lease {lease} has {attached} keys, and should have {len(keys)}")
        if is_atomic(keys):  # safe to repeat, so it can be sent as by a client without a session
            self.client.call("DELETE", f"leases/{lease}", expected=["leaseNotFound"])
        else:
            self.client.write("DELETE", f"leases/{lease}")
        self.model.delete(self.client.revision(), keys, exact=False)
        return f"revoked a lease with {len(keys)} keys"

    def compact(self, revision: int) -> str:
        self.client.call("POST", "compact", {"revision": revision}, expected=["compacted"])
        return f"compacted to revision {revision}"

    def _grant(self, dice: Random) -> str:
        """Most ids ascend, as etcd's do."""
        self.last_lease += dice.randint(1, 1 << 32)
        lease = str(self.last_lease if dice.random() < 0.9 else dice.randrange(1, 1 << 63))
        self.client.grant(lease, days=30)
        return lease

    def _value_bytes(self, dice: Random) -> int:
        return any_size(dice, self.use.value_bytes[0], min(self.use.value_bytes[1], self.settings.value_bytes_max))

    def _room(self) -> int:
        return self.live_bytes_max - self.model.live_bytes()

    def _piece_bytes(self) -> int:
        return min(self._room(), int(self.live_bytes_max * self.use.piece_share))

    def _folder(self, dice: Random) -> list[bytes]:
        return sorted(self.model.under(dice.choice(self.model.folders())))

    def _put(self, puts: Sequence[Put]) -> None:
        for batch, transaction in transactions(puts, self.settings.operations_max):
            if len(batch) == 1:
                key, value, lease = batch[0]
                attached = {} if lease == NO_LEASE else {"lease": lease}
                answer = self.client.write("PUT", "kv/", {"key": key, **attached}, value)
            else:
                answer = self.client.write("POST", "txn", body=transaction)
            self.model.put(answer["revision"], batch)
