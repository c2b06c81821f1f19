"""A watch of all the model's keys that resumes at any member, and the check of what it delivered."""

from __future__ import annotations

import http.client
import json
import random
import time
from collections import deque
from collections.abc import Sequence

from api import TRANSIENT, Json, decode, target
from model import PREFIX, Change, Model, Record, Write, is_atomic, require_equal
from patience import Violation, in_background, require, wait_for


class Watch:
    def __init__(self, addresses: Sequence[str], after: int) -> None:
        self.addresses = addresses
        self.position = after  # everything up to here is in `received`, or was checked
        self.received: deque[Json] = deque()  # messages with changes
        self.gaps: list[tuple[int, int]] = []  # what compaction made it skip: after one revision, through another
        self.checked = after
        self.open = True
        in_background(self._follow)

    def close(self) -> None:
        self.open = False

    def _follow(self) -> None:
        while self.open:
            connection = http.client.HTTPConnection(random.choice(self.addresses), timeout=5)
            try:
                self._stream(connection)
            except (OSError, http.client.HTTPException):
                pass
            finally:
                connection.close()
            time.sleep(0.05)

    def _stream(self, connection: http.client.HTTPConnection) -> None:
        query = {"prefix": 1, "previous": 1, "after": self.position, "progress": "200ms"}
        connection.request("GET", target(f"kv/{PREFIX.decode()}", query), headers={"Accept": "text/event-stream"})
        response = connection.getresponse()
        if response.status != 200:
            return self._failed(json.loads(response.read()))
        while self.open and (line := response.readline()).endswith(b"\n"):
            if not line.startswith(b"data:") or not self.open:
                continue
            message = json.loads(line[5:])
            if message["type"] == "error":
                return self._failed(message["error"])
            if message["type"] == "change":
                require(message["revision"] > self.position,
                        f"a watch delivered revision {message['revision']} after {self.position}")
                self.received.append(message)
            self.position = max(self.position, message["revision"])

    def _failed(self, error: Json) -> None:
        if not self.open:
            return
        if error["code"] == "compacted":
            require(error["revision"] > self.position + 1, f"a watch after revision {self.position} got {error}")
            self.gaps.append((self.position, error["revision"] - 1))
            self.position = error["revision"] - 1
        else:
            require(error["code"] in TRANSIENT, f"a watch after revision {self.position} got {error}")

    def check(self, model: Model) -> int:
        """Waits for the model's last write, and compares. Returns the number of events that were compared."""
        wait_for(f"a watch to reach revision {model.revision}", lambda: self.position >= model.revision)
        messages: dict[int, list[Json]] = {}  # by the last revision of their write
        while self.received:
            message = self.received.popleft()
            write = model.write_at(message["revision"])
            if write is None:
                raise Violation(f"a watch delivered revision {message['revision']}, at which no key was changed")
            messages.setdefault(write.last, []).append(message)
        writes = [write for write in model.history if write.last > self.checked
                  and not any(write.last > after and write.first <= through for after, through in self.gaps)]
        for write in writes:
            compare(write, messages.get(write.last, []))
        self.checked = model.revision
        return sum(len(write.changes) for write in writes)


def compare(write: Write, messages: list[Json]) -> None:
    what = f"the events of revision {write.last}"
    events = [event for message in messages for event in message["events"]]
    found = {decode(event["key"]): Change(Record.parse(event["previous"]) if event.get("previous") else None,
                                          Record.parse(event) if event["type"] == "put" else None)
             for event in events}
    require_equal(what, found, write.changes)
    require(len(events) == len(found), f"{what} repeat a key")
    require(len(messages) == 1 or not is_atomic(found), f"{what} came in {len(messages)} revisions")
