"""The operations that return one result. Each becomes a method of Client and of AsyncClient."""

from collections.abc import Sequence
from typing import Any, Literal

from . import txn
from ._core import Core, Sender
from ._errors import Error, LockLost, invalid
from ._handles import AnyLease, BaseAcquirer, LeaseHandle, LockHandle, handle_of
from ._holds import Unguarded
from ._http import Request, Response
from ._scopes import Implied
from ._values import (Claims, Data, Item, Json, Leader, Page, Result, read_bytes, read_claimant, read_item,
                      read_result, to_bytes, to_duration, to_json, to_text)

# The clients replace an acquirer by its caller's handle before an operation starts.
Guard = LockHandle | BaseAcquirer[Any] | Data | Unguarded | None  # or "lock:NAME:TOKEN" from another process


async def get(core: Sender, key: Data, *, revision: int | None = None, consistency: str | None = None) -> Item | None:
    """The key, or None if it does not exist. `revision` reads the past.

    `consistency` is "linearizable" (the default), "at-least:REVISION", "max-staleness:2s" or "local".
    """
    query = {"key": to_bytes(key), "revision": revision, "consistency": consistency}
    response = await core.read(Request("GET", "kv", query, bare=True))
    return read_item({"key": query["key"], **response.json}) if response.found else None


async def list_keys(core: Sender, prefix: Data = "", *, start: Data | None = None, end: Data | None = None,
                    limit: int | None = None, cursor: str | None = None, keys_only: bool = False,
                    revision: int | None = None, consistency: str | None = None,
                    sort: Literal["key", "version", "create_revision", "mod_revision", "value"] | None = None,
                    descending: bool = False, min_create_revision: int | None = None,
                    max_create_revision: int | None = None, min_mod_revision: int | None = None,
                    max_mod_revision: int | None = None) -> Page:
    """The keys with the prefix, from `start` and before `end` (empty: no bound), at one revision.

    With `limit`, at most that many: pass the page's `cursor`, and the same arguments, for the next ones.
    """
    if limit is not None and limit < 1:
        raise invalid("limit must be positive, or None for all keys")
    query: Json = {"key": to_bytes(prefix), "prefix": True, "from": start, "end": end or None, "keys_only": keys_only,
                   "revision": revision, "consistency": consistency, "sort": sort, "descending": descending,
                   "min_create_revision": min_create_revision, "max_create_revision": max_create_revision,
                   "min_mod_revision": min_mod_revision, "max_mod_revision": max_mod_revision}
    items: list[Item] = []
    while True:
        rest = {"cursor": cursor, "limit": limit and limit - len(items)}
        page = (await core.read(Request("GET", "kv", query | rest))).json
        items += map(read_item, page["items"])
        cursor = page["cursor"] if page["more"] else None
        if cursor is None or len(items) == limit:
            return Page(items, int(page["revision"]), cursor)


async def count(core: Sender, prefix: Data = "", *, consistency: str | None = None) -> int:
    """The number of keys with the prefix."""
    query: Json = {"key": to_bytes(prefix), "prefix": True, "count_only": True, "consistency": consistency}
    return int((await core.read(Request("GET", "kv", query))).json["count"])


async def put(core: Sender, key: Data, value: Data, *, lease: AnyLease = None, ttl: float | None = None,
              keep_lease: bool = False, guard: Guard = None, previous: bool = False) -> Result:
    """Writes the key. With `guard`, it is written only while that lock is held.

    The default guard of every write to keys is the caller's innermost exclusive hold. coord.UNGUARDED means none.

    The key is deleted when `lease` ends, or after `ttl` seconds. With `keep_lease` it must exist, and keeps its
    lease or TTL. Without any of the three, it no longer expires.
    """
    query: Json = {"key": to_bytes(key), "lease": _id_of(lease), "previous": previous,
                   "ttl": None if ttl is None else to_duration(ttl), "keep_lease": keep_lease}
    return await _write(core, Request("PUT", "kv", query, to_bytes(value)), guard)


async def delete(core: Sender, key: Data, *, prefix: bool = False, all: bool = False, guard: Guard = None,
                 previous: bool = False) -> Result:
    """Deletes the key, or all keys with that prefix. The empty prefix also needs `all`."""
    query: Json = {"key": to_bytes(key), "prefix": prefix, "all": all, "previous": previous}
    return await _write(core, Request("DELETE", "kv", query), guard)


async def transact(core: Sender, when: Sequence[txn.Condition] = (), then: Sequence[txn.Operation] = (),
                   otherwise: Sequence[txn.Operation] = (), *, guard: Guard = None) -> Result:
    """Atomically runs `then` if all conditions are true, else `otherwise`. The module coord.txn builds both."""
    body = txn.nested(when, then, otherwise).json
    del body["op"]
    if isinstance(guard, Implied) and not _changes_keys(body):
        guard = None
    return await _write(core, Request("POST", "txn", {}, body), guard)


async def cas(core: Sender, key: Data, expected: Item | Data | None, value: Data, *, lease: AnyLease = None,
              ttl: float | None = None, keep_lease: bool = False, guard: Guard = None) -> Result:
    """Compare-and-swap. The result is true if the key was written, as by put().

    `expected` is a value, an item that must not have changed since it was read, or None if the key must not exist.
    """
    if isinstance(expected, Item):
        condition = txn.mod_revision(key) == expected.mod_revision
    else:
        condition = txn.absent(key) if expected is None else txn.value(key) == expected
    write = txn.put(key, value, lease=lease, ttl=ttl, keep_lease=keep_lease)
    return await transact(core, [condition], [write], guard=guard)


async def increment(core: Sender, key: Data, by: int = 1, *, ttl: float | None = None, keep_lease: bool = False,
                    guard: Guard = None) -> int:
    """Adds to a decimal number, and returns the sum. A missing key counts as 0.

    An existing key keeps its lease or TTL. With `ttl`, a new key is deleted after that many seconds. With only
    `keep_lease`, the key must exist.
    """
    writes = [txn.increment(key, by, ttl=ttl, keep_lease=keep_lease)]
    if ttl is None and not keep_lease:
        result = await transact(core, [txn.exists(key)], [txn.increment(key, by, keep_lease=True)], writes, guard=guard)
    else:
        result = await transact(core, then=writes, guard=guard)
    return result.results[0].number


WRITES = put, delete, transact, cas, increment  # to keys, which a hold guards


async def lease_grant(core: Core, ttl: float) -> int:
    """The id of a new lease that the client does not renew by itself."""
    return int((await core.write(Request("POST", "leases", {"ttl": to_duration(ttl)}))).json["id"])


async def lease_renew(core: Core, lease: int) -> None:
    """Restarts the lease's TTL."""
    await core.read(Request("POST", f"leases/{lease:d}/renew", {}))


async def lease_revoke(core: Core, lease: int) -> None:
    """Ends the lease, and deletes its keys."""
    await core.write(Request("DELETE", f"leases/{lease:d}", {}))


async def claims(core: Core, name: Data, *, election: bool = False) -> Claims:
    """The holders and waiters of a lock, or the leader and the candidates of an election."""
    shown = (await core.read(Request("GET", "elections/" if election else "locks/", {"name": to_bytes(name)}))).json
    return Claims(*([read_claimant(each) for each in shown.get(kind, [])]
                    for kind in ("holders", "waiters", "delayed")))


async def leader(core: Core, election: Data) -> Leader | None:
    """The leader of the election, or None."""
    return read_leader(await core.read(Request("GET", "elections/", {"name": to_bytes(election)})))


async def proclaim(core: Core, leadership: LockHandle | BaseAcquirer[Any], value: Data) -> None:
    """Replaces the value that a leadership from campaign() publishes."""
    hold = handle_of(leadership)._hold
    if hold.kind != "election" or hold.session is None:
        raise invalid(f"only a leadership publishes a value, not the {hold}")
    if not hold.held():
        raise hold.loss or LockLost("lockNotHeld", f"the leadership of the {hold} has ended")
    query: Json = {"name": hold.names[0], "session": hold.session.id, "token": hold.token}
    try:
        await core.write(Request("PUT", "elections/", query, {"value": to_json(value)}))
    except LockLost as error:
        hold.lose(error)
        raise


def read_leader(response: Response) -> Leader | None:
    holders = response.json.get("holders")
    return Leader(read_bytes(response.json["value"]), int(holders[0]["token"])) if holders else None


def _id_of(lease: AnyLease) -> int | None:
    return lease.id if isinstance(lease, (LeaseHandle, BaseAcquirer)) else lease


def _changes_keys(operation: Json) -> bool:
    if "then" in operation:
        return any(map(_changes_keys, [*operation["then"], *operation["else"]]))
    return bool(operation["op"] != "get")


async def _write(core: Sender, request: Request, guard: Guard | Implied) -> Result:
    hold = None
    if isinstance(guard, (LockHandle, Implied)):
        hold = guard.choose() if isinstance(guard, Implied) else guard._hold
        guard = hold.guard
    elif isinstance(guard, Unguarded):
        guard = None
    elif guard is not None and not isinstance(guard, (str, bytes)):
        raise TypeError(f"a guard must be what `with client.lock(...) as` gives, not {type(guard).__name__}")
    elif guard is not None and not guard:
        raise invalid("the guard is empty: pass coord.UNGUARDED to write without one")
    request.query = {**request.query, "guard": guard}
    try:
        json = (await core.write(request)).json
    except Error as error:
        if guard is not None and error.code == "staleToken":
            error._guard = to_text(guard)
            if hold is not None:
                await core.lose(hold, error)
        raise
    return read_result(json, int(json["revision"]))
