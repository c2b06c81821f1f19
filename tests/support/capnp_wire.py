"""Cap'n Proto's encoding without a schema, for tests that speak the native protocol on a plain socket."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

# Interfaces of coord.capnp.
COORD, KV, WATCH = 0xc39c8949ec736cab, 0xdadcc1b17306816c, 0xe6ac546f2cb20f60
LEASE, LOCK = 0xab85490c08792e4c, 0x8d8166e5bef0f6e2


def capnp(root: Any) -> bytes:
    """A struct is (data, *pointers); a pointer is a struct, a list of them, bytes, None or a capability's index.
    range(N) is a list of N structs without fields, which takes no space."""
    out = bytearray(8)

    def point(at: int, value: Any) -> None:
        offset = (len(out) - at - 8) // 2
        if value is None:
            return
        if isinstance(value, int):
            struct.pack_into("<II", out, at, 3, value)
        elif isinstance(value, bytes):
            struct.pack_into("<II", out, at, offset | 1, len(value) << 3 | 2)
            out.extend(value + bytes(-len(value) % 8))
        elif isinstance(value, range):
            struct.pack_into("<II", out, at, offset | 1, 7)
            out.extend(struct.pack("<Q", len(value) << 2))
        else:
            items = value if isinstance(value, list) else [value]
            words, pointers = len(items[0][0]) // 8, len(items[0]) - 1
            struct.pack_into("<IHH", out, at, offset, words, pointers)
            if isinstance(value, list):
                struct.pack_into("<II", out, at, offset | 1, len(items) * (words + pointers) << 3 | 7)
                out.extend(struct.pack("<IHH", len(items) << 2, words, pointers))
            places = []
            for data, *children in items:
                out.extend(data)
                places += [(len(out) + 8 * i, child) for i, child in enumerate(children)]
                out.extend(bytes(8 * pointers))
            for place in places:
                point(*place)
    point(0, root)
    return struct.pack("<II", 0, len(out) // 8) + out


def words(*numbers: int) -> bytes:
    return struct.pack(f"<{len(numbers)}Q", *numbers)


@dataclass(slots=True)
class Struct:
    """A struct in a trusted message. Indexing follows a pointer, and Struct(segments)[0] is the root."""
    segments: list[bytes]
    segment: int = 0
    start: int = 0  # in words
    data_words: int = 0
    pointers: int = 1

    def number(self, offset: int, size: int) -> int:
        """An unsigned field. Both arguments are in bytes."""
        data = self.segments[self.segment][8 * self.start:8 * (self.start + self.data_words)]
        return int.from_bytes(data[offset:offset + size], "little")

    def pointer(self, index: int) -> int:
        return self._word(self.segment, self.start + self.data_words + index) if index < self.pointers else 0

    def __getitem__(self, index: int) -> Struct:
        segment, start, shape = self._follow(index)
        return Struct(self.segments, segment, start, shape & 0xffff, shape >> 16)

    def items(self, index: int) -> Iterator[Struct]:
        segment, start, _ = self._follow(index)
        count, data_words, pointers = struct.unpack_from("<IHH", self.segments[segment], 8 * start)
        for number in range(count >> 2):
            yield Struct(self.segments, segment, start + 1 + number * (data_words + pointers), data_words, pointers)

    def text(self, index: int) -> str:
        segment, start, shape = self._follow(index)
        return self.segments[segment][8 * start:8 * start + (shape >> 3) - 1].decode(errors="replace")

    def _word(self, segment: int, at: int) -> int:
        return int.from_bytes(self.segments[segment][8 * at:8 * at + 8], "little")

    def _follow(self, index: int) -> tuple[int, int, int]:
        """The segment and start of a pointer's target, and the pointer's upper half."""
        segment, at, word = self.segment, self.start + self.data_words + index, self.pointer(index)
        if word & 3 == 2:  # a far pointer, to a landing pad
            segment, at = word >> 32, (word & 0xffffffff) >> 3
            word = self._word(segment, at)
            if word & 3 == 2:  # the pad is in a third segment
                return word >> 32, (word & 0xffffffff) >> 3, self._word(segment, at + 1) >> 32
        offset = (word & 0x7fffffff) - (word & 0x80000000) >> 2
        return segment, at + 1 + offset, word >> 32
