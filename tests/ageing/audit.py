"""Comparisons of what one member serves with the model. Nothing may be written to the model's keys meanwhile."""

from __future__ import annotations

from random import Random

from api import Client, decode
from model import PREFIX, Model, Record, Write, brief, folder_of, require_equal
from patience import require
from watch import Watch


def contents(member: Client, model: Model, prefix: bytes, after: Write | None = None) -> int:
    """The keys under the prefix, now or after an earlier write. Returns how many were compared."""
    what = f"{prefix.decode()} at {member.addresses[0]}" + (f" at revision {after.last}" if after else "")
    query = {"prefix": 1, **({"revision": after.last} if after else {})}
    items = []
    for page in member.pages(f"kv/{prefix.decode()}", query, expected=["compacted"]):
        if "code" in page:
            require(not after or page["revision"] > after.last, f"{what}: {page}")
            # The pages of the present are read at the first one's revision, which may be compacted meanwhile.
            return 0 if after else contents(member, model, prefix)
        require(after or page["revision"] >= model.revision, f"{what} is read at the old revision {page['revision']}")
        items += page["items"]
    keys = [decode(item["key"]) for item in items]
    require(keys == sorted(set(keys)), f"{what}: the keys are not in order")
    require_equal(what, dict(zip(keys, map(Record.parse, items))), model.under(prefix, after))
    return len(keys)


def count(member: Client, model: Model) -> None:
    found = member.get(f"kv/{PREFIX.decode()}", {"prefix": 1, "count_only": 1})["count"]
    require(found == len(model.keys), f"{member.addresses[0]} counts {found} keys, and the model {len(model.keys)}")


def past(member: Client, model: Model, dice: Random) -> int:
    """A read of a past revision, and the versions of a key that it changed. Returns how many were compared."""
    if not model.history:
        return 0
    write = dice.choice(model.history)
    key = dice.choice(list(write.changes))
    return contents(member, model, folder_of(key), write) + versions(member, model, key)


def versions(member: Client, model: Model, key: bytes) -> int:
    pages = list(member.pages("history/", {"key": key}, expected=["compacted", "notFound"]))
    if "code" in pages[-1]:
        require(pages[-1]["code"] == "compacted" or key not in model.keys, f"{brief(key)} has no history")
        return 0
    known = max(model.history_start, pages[-1]["compact_revision"])
    if straddling := model.write_at(known):
        known = straddling.last
    found = []
    for version in (version for page in pages for version in page["versions"] if version["revision"] > known):
        write = model.write_at(version["revision"])
        found.append((write.last if write else version["revision"],
                      None if version["deleted"] else Record.parse({**version, "mod_revision": version["revision"]})))
    wanted = [(write.last, write.changes[key].after) for write in reversed(model.history)
              if write.last > known and key in write.changes]
    require(found == wanted, f"the history of {brief(key)} at {member.addresses[0]} is {found}, and should be {wanted}")
    return len(found)


def replay(member: Client, model: Model, dice: Random) -> int:
    """A watch that starts in the past. Returns the number of events that were compared."""
    if not model.history:
        return 0
    watch = Watch(member.addresses, dice.choice(model.history).first - 1)
    try:
        return watch.check(model)
    finally:
        watch.close()
