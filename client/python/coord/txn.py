"""The conditions and operations of a transaction.

    client.txn(when=[txn.value("mode") == "blue", txn.absent("freeze")], then=[txn.put("mode", "green")])
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Generic, NoReturn, TypeVar

from ._handles import AnyLease, BaseAcquirer, LeaseHandle
from ._values import Data, Json, to_duration, to_json

__all__ = ["Attribute", "Condition", "Operation", "absent", "count", "create_revision", "delete", "exists", "get",
           "increment", "lease", "mod_revision", "nested", "put", "sequential", "value", "version"]

_T = TypeVar("_T")


@dataclass(frozen=True)
class Condition:
    json: Json

    def __bool__(self) -> NoReturn:
        # "a and b" and "1 < x < 5" would silently drop a condition.
        raise TypeError("only the cluster evaluates a condition: list each one in `when`")


@dataclass(frozen=True)
class Operation:
    json: Json


class Attribute(Generic[_T]):
    """An attribute of a key. Comparing it with ==, !=, <, <=, > or >= gives a Condition."""

    def __init__(self, name: str, key: Data, encode: Callable[[_T], object], **more: bool) -> None:
        self._name, self._encode = name, encode
        self._json: Json = {"key": to_json(key), **more}

    def _compare(self, relation: str, other: _T) -> Condition:
        return Condition({**self._json, "op": relation, self._name: self._encode(other)})

    def __eq__(self, other: _T) -> Condition:  # type: ignore[override]
        return self._compare("=", other)

    def __ne__(self, other: _T) -> Condition:  # type: ignore[override]
        return self._compare("!=", other)

    def __lt__(self, other: _T) -> Condition:
        return self._compare("<", other)

    def __le__(self, other: _T) -> Condition:
        return self._compare("<=", other)

    def __gt__(self, other: _T) -> Condition:
        return self._compare(">", other)

    def __ge__(self, other: _T) -> Condition:
        return self._compare(">=", other)


def value(key: Data) -> Attribute[Data]:
    return Attribute("value", key, to_json)


def version(key: Data) -> Attribute[int]:
    return Attribute("version", key, str)


def create_revision(key: Data) -> Attribute[int]:
    return Attribute("create_revision", key, str)


def mod_revision(key: Data) -> Attribute[int]:
    return Attribute("mod_revision", key, str)


def lease(key: Data) -> Attribute[int]:
    return Attribute("lease", key, str)


def count(prefix: Data) -> Attribute[int]:
    """The number of keys with the prefix."""
    return Attribute("count", prefix, str, prefix=True)


def exists(key: Data) -> Condition:
    return Condition({"key": to_json(key), "exists": True})


def absent(key: Data) -> Condition:
    return Condition({"key": to_json(key), "exists": False})


def get(key: Data, *, prefix: bool = False, limit: int | None = None, keys_only: bool = False) -> Operation:
    return _operation("get", key, prefix=prefix, limit=limit, keys_only=keys_only)


def put(key: Data, value: Data, *, lease: AnyLease = None, ttl: float | None = None, keep_lease: bool = False,
        previous: bool = False) -> Operation:
    return _operation("put", key, value=to_json(value), lease=lease, ttl=ttl, keep_lease=keep_lease, previous=previous)


def delete(key: Data, *, prefix: bool = False, all: bool = False, previous: bool = False) -> Operation:
    """The empty prefix also needs `all`."""
    return _operation("del", key, prefix=prefix, all=all, previous=previous)


def increment(key: Data, by: int = 1, *, lease: AnyLease = None, ttl: float | None = None,
              keep_lease: bool = False) -> Operation:
    """Adds to a decimal number. A missing key counts as 0, and gets the `ttl`: see Client.increment().

    An existing key keeps its expiry.
    """
    return _operation("increment", key, by=by, lease=lease, ttl=ttl, keep_lease=keep_lease)


def sequential(prefix: Data, value: Data, *, lease: AnyLease = None) -> Operation:
    """Creates a key from the prefix and a growing number."""
    return _operation("sequential", prefix, value=to_json(value), lease=lease)


def nested(when: Sequence[Condition] = (), then: Sequence[Operation] = (),
           otherwise: Sequence[Operation] = ()) -> Operation:
    """A transaction within a transaction."""
    return Operation({"op": "txn", "compares": [each.json for each in when], "then": [each.json for each in then],
                      "else": [each.json for each in otherwise]})


def _operation(op: str, key: Data, *, ttl: float | None = None, **arguments: object) -> Operation:
    arguments["ttl"] = None if ttl is None else to_duration(ttl)
    given = {name: each.id if isinstance(each, (LeaseHandle, BaseAcquirer)) else each
             for name, each in arguments.items() if each is not None and each is not False}
    return Operation({"op": op, "key": to_json(key), **given})
