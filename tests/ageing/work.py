"""What the cluster's users do to the keys of the model. Each function is one piece of work, and describes it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from random import Random

from api import Client, Json, decode, encode
from model import NO_LEASE, PREFIX, Model, Put, footprint
from patience import require
from settings import KIB, Settings, any_size

KEYS_MAX = 30_000
FOLDER_KEYS_MAX = 15_000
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


@dataclass(frozen=True)
class Habits:
    """What a cluster is used for. One mix for all lives would hide the rare states of each kind of use."""

    key_bytes_max: int
    value_bytes_max: int
    folder_keys_least: int
    piece_share: float  # of the room for live data, which one piece of work may take: how fast the cluster grows
    leased_share: float
    weights: list[int]  # of the kinds of work

    @staticmethod
    def draw(dice: Random, settings: Settings) -> Habits:
        return Habits(key_bytes_max=dice.choice([64, 512, settings.key_bytes_max]),
                      value_bytes_max=dice.choice([16, KIB, settings.value_bytes_max]),
                      folder_keys_least=dice.choice([1, 100, 1000]),
                      piece_share=dice.choice([0.03, 0.1, 1]),
                      leased_share=dice.choice([0.1, 0.5, 0.9]),
                      weights=[dice.choice([1, 4]) for _ in range(6)])


class Work:
    def __init__(self, client: Client, model: Model, settings: Settings, habits: Habits, live_bytes_max: int) -> None:
        self.habits = habits
        self.client = client
        self.model = model
        self.settings = settings
        self.live_bytes_max = live_bytes_max

    def any(self, dice: Random) -> str:
        if not self.model.keys:
            return self.fill(dice)
        kinds = [self.delete_range, self.delete_scattered, self.revoke]
        if self._room() > self.live_bytes_max // 4 and len(self.model.keys) < KEYS_MAX:
            if dice.random() < 0.3:
                return self.fill(dice)
            kinds += [self.fill, self.overwrite, self.update]
        return dice.choices(kinds, self.habits.weights[:len(kinds)])[0](dice)

    def fill(self, dice: Random) -> str:
        """A new folder of similar keys, perhaps on a lease of its own."""
        folder = PREFIX + b"%05x/" % dice.getrandbits(20)
        key_bytes = any_size(dice, len(folder) + 5, self.habits.key_bytes_max)
        value_bytes = any_size(dice, 0, self.habits.value_bytes_max)
        padding = any_bytes(dice, key_bytes - len(folder) - 5)
        cut = dice.choice([0, len(padding)])  # keys differ at their start or at their end
        most = max(1, min(FOLDER_KEYS_MAX, self._piece_bytes() // footprint(bytes(key_bytes), bytes(value_bytes))))
        count = any_size(dice, min(self.habits.folder_keys_least, most), most)
        lease = NO_LEASE
        if dice.random() < self.habits.leased_share:
            lease = self.client.write("POST", "leases", {"ttl": "30d"})["id"]
        puts = [Put(folder + padding[:cut] + b"%05d" % number + padding[cut:], any_bytes(dice, value_bytes), lease)
                for number in range(count)]
        if dice.random() < 0.3:
            dice.shuffle(puts)
        self._put(puts)
        return (f"put {count} keys of {key_bytes} bytes with values of {value_bytes} into {folder.decode()}"
                + ("" if lease == NO_LEASE else ", on a lease"))

    def overwrite(self, dice: Random) -> str:
        """Gives keys values of other sizes, and moves them to another key's lease or off theirs."""
        keys = self._folder(dice)
        lease = self.model.keys[self._folder(dice)[0]].lease
        value_bytes_max = any_size(dice, 0, self.habits.value_bytes_max)
        most = max(1, min(len(keys), self._piece_bytes() // footprint(keys[0], bytes(value_bytes_max))))
        chosen = dice.sample(keys, any_size(dice, 1, most))
        self._put([Put(key, any_bytes(dice, dice.randint(0, value_bytes_max)), lease) for key in chosen])
        return f"overwrote {len(chosen)} keys with values of up to {value_bytes_max} bytes"

    def update(self, dice: Random) -> str:
        """Compare-and-swap on one key, again and again. Some attempts name an outdated revision."""
        key, count = dice.choice(self._folder(dice)), any_size(dice, 1, 60)
        for _ in range(count):
            old, current = self.model.keys[key], dice.random() < 0.8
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
        lease = dice.choice(leases)
        keys = [key for key, record in self.model.keys.items() if record.lease == lease]
        attached = self.client.get(f"leases/{lease}")["attached_keys"]
        require(attached == len(keys), f"lease {lease} has {attached} keys, and should have {len(keys)}")
        self.client.write("DELETE", f"leases/{lease}")
        self.model.delete(self.client.revision(), keys, exact=False)
        return f"revoked a lease with {len(keys)} keys"

    def compact(self, revision: int) -> str:
        self.client.call("POST", "compact", {"revision": revision}, expected=["compacted"])
        return f"compacted to revision {revision}"

    def _room(self) -> int:
        return self.live_bytes_max - self.model.live_bytes()

    def _piece_bytes(self) -> int:
        return min(self._room(), int(self.live_bytes_max * self.habits.piece_share))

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
