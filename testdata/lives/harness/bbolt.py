"""Reads a db or a snapshot with a strict reader of bbolt's pages."""

import hashlib
import struct
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from harness.files import SECTOR, overwrite
from harness.protobuf import fields
from harness.state import Change, State, keys_after, state_of

DB = "member/snap/db"
PAGE_HEADER, ELEMENT, BUCKET_HEADER = 16, 16, 16
BRANCH_PAGE, LEAF_PAGE, BUCKET_FLAG = 1, 2, 1
META_START, META_CHECKSUM, META_END = 16, 72, 80
REVISION_BYTES, SHA256_BYTES = 17, 32


class Corrupt(Exception):
    """The pages of a db do not form the trees that bbolt requires."""


@dataclass(frozen=True)
class Item:
    """A key and its value. `offset` is that of the key in the file."""

    key: bytes
    value: bytes
    offset: int
    is_bucket: bool = False

    @property
    def value_offset(self) -> int:
        return self.offset + len(self.key)


def fnv1a(data: bytes) -> int:
    value = 0xCBF29CE484222325
    for byte in data:
        value = (value ^ byte) * 0x100000001B3 % 2**64
    return value


class Db:
    """A bbolt file, read from its newest valid meta page. Raises `Corrupt`."""

    def __init__(self, path: Path, page_size: int | None = None) -> None:
        if not path.exists():
            raise Corrupt("the file is missing")
        self.path, self.data = path, path.read_bytes()
        self.page_size: int = page_size or self.unpack("<I", 24)[0]
        valid = [page for page in (0, 1) if self.is_valid_meta(page)]
        if not valid:
            raise Corrupt("no meta page is valid")
        self.meta = max(valid, key=lambda it: self.unpack("<64xQ", it * self.page_size))
        root, self.high_water_mark = self.unpack(
            "<32xQ16xQ", self.meta * self.page_size
        )
        # The kind of each used page: "root", "branch", "leaf" or "overflow".
        self.used: dict[int, str] = {}
        names = list(self.tree(root, b"", None))
        self.buckets = {it.key: list(self.bucket(it)) for it in names if it.is_bucket}
        self.used[root] = "root"

    @property
    def size(self) -> int:
        return self.high_water_mark * self.page_size

    @property
    def free(self) -> list[int]:
        return [it for it in range(2, self.high_water_mark) if it not in self.used]

    @property
    def consistent_index(self) -> int:
        meta = self.content().get(b"meta", {})
        return int.from_bytes(meta.get(b"consistent_index", b""), "big")

    def content(self) -> dict[bytes, dict[bytes, bytes]]:
        return {
            name: {it.key: it.value for it in items if not it.is_bucket}
            for name, items in self.buckets.items()
        }

    def changes(self) -> Iterator[Change]:
        """The records of the bucket `key`, the oldest first."""
        for item in self.buckets[b"key"]:
            record = fields(item.value)
            # The name of a deletion has a mark after the revision.
            value = None if len(item.key) > REVISION_BYTES else record.get(5, b"")
            numbers = (record.get(it, 0) for it in (4, 2, 6))
            # The marker of a bump has no key.
            if key := record.get(1, b"").decode(errors="backslashreplace"):
                yield Change(record.get(3, 0), key, value, *numbers)

    def last_revision(self) -> int:
        """The value of a deletion has no revision, but its name does."""
        return int.from_bytes(self.buckets[b"key"][-1].key[:8])

    def state(self) -> State:
        leases = (fields(it.value) for it in self.buckets[b"lease"])
        ttls = {it[1]: it[2] for it in leases}
        return state_of(keys_after(list(self.changes())), ttls)

    def leaves_with(self, value: bytes) -> set[int]:
        """The first page of each leaf, used or free, that has this value."""
        leaves, at = set(), -1
        while (at := self.data.find(value, at + 1)) >= 0:
            for page in range(at // self.page_size, 1, -1):
                stated, flags, _, overflow = self.unpack("<QHHI", page * self.page_size)
                if (stated, flags) == (page, LEAF_PAGE):
                    if page + overflow >= at // self.page_size:
                        leaves.add(page)
                    break
        return leaves

    def page(self, page: int) -> bytes:
        return self.data[page * self.page_size : (page + 1) * self.page_size]

    def zero_page(self, page: int) -> None:
        """Changes the file, but not what was read from it."""
        overwrite(self.path, page * self.page_size, bytes(self.page_size))

    def unpack(self, layout: str, offset: int) -> tuple[int, ...]:
        if offset + struct.calcsize(layout) > len(self.data):
            raise Corrupt(f"the file ends before offset {offset}")
        return struct.unpack_from(layout, self.data, offset)

    def is_valid_meta(self, page: int) -> bool:
        meta = self.page(page)[:META_END]
        checksum = int.from_bytes(meta[META_CHECKSUM:], "little")
        return checksum == fnv1a(meta[META_START:META_CHECKSUM])

    def bucket(self, item: Item) -> Iterator[Item]:
        (root,) = self.unpack("<Q", item.value_offset)
        if root:
            return self.tree(root, b"", None)
        end = item.value_offset + len(item.value)
        return iter(self.leaf(item.value_offset + BUCKET_HEADER, end))

    def elements(self, start: int) -> range:
        (count,) = self.unpack("<10xH", start)
        first = start + PAGE_HEADER
        return range(first, first + count * ELEMENT, ELEMENT)

    def item(self, offset: int, key_size: int, value_size: int, end: int) -> Item:
        if not key_size or offset + key_size + value_size > min(end, len(self.data)):
            raise Corrupt(f"the item at offset {offset} is not inside its page")
        pair = self.data[offset : offset + key_size + value_size]
        return Item(pair[:key_size], pair[key_size:], offset)

    def leaf(self, start: int, end: int) -> list[Item]:
        items = []
        for at in self.elements(start):
            flags, position, key_size, value_size = self.unpack("<IIII", at)
            item = self.item(at + position, key_size, value_size, end)
            items.append(replace(item, is_bucket=bool(flags & BUCKET_FLAG)))
        return items

    def tree(self, page: int, low: bytes, high: bytes | None) -> Iterator[Item]:
        start = page * self.page_size
        stated, flags, count, overflow = self.unpack("<QHHI", start)
        if stated != page or flags not in (BRANCH_PAGE, LEAF_PAGE):
            raise Corrupt(f"page {page} has a wrong header")
        pages = range(page, page + overflow + 1)
        if pages.stop > self.high_water_mark or any(it in self.used for it in pages):
            raise Corrupt(f"page {page} overlaps another page or the end")
        self.used |= dict.fromkeys(pages, "overflow")
        self.used[page] = "leaf" if flags == LEAF_PAGE else "branch"
        end = pages.stop * self.page_size
        children = []
        if flags == LEAF_PAGE:
            items = self.leaf(start, end)
        else:
            items = []
            for at in self.elements(start):
                position, key_size, child = self.unpack("<IIQ", at)
                items.append(self.item(at + position, key_size, 0, end))
                children.append(child)
        keys = [it.key for it in items]
        is_inside = all(low <= it and (high is None or it < high) for it in keys)
        if keys != sorted(set(keys)) or not is_inside:
            raise Corrupt(f"the keys of page {page} are out of order")
        if flags == LEAF_PAGE:
            yield from items
        elif not count:
            raise Corrupt(f"the branch page {page} is empty")
        for child, key, following in zip(children, keys, [*keys[1:], high]):
            yield from self.tree(child, key, following)


def has_sha256(snapshot: Path) -> bool:
    return snapshot.exists() and snapshot.stat().st_size % SECTOR == SHA256_BYTES


def renew_sha256(snapshot: Path) -> None:
    if has_sha256(snapshot):
        db = snapshot.read_bytes()[:-SHA256_BYTES]
        snapshot.write_bytes(db + hashlib.sha256(db).digest())
