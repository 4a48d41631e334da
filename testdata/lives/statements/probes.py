"""Finds out which checks a command runs, by damaging one more part of its inputs."""

import json
import re
import shutil
from collections.abc import Callable
from pathlib import Path

from harness.bbolt import DB, Db, has_sha256, renew_sha256
from harness.compressed import Compressed, decompress
from harness.files import copy, flip
from harness.protobuf import fields
from harness.wal import Wal

from statements.draw import Draw
from statements.outputs import Answer, ask, listed_checks, says_rebuilt


def change_sha256(snapshot: Path) -> None:
    flip(snapshot, snapshot.stat().st_size - 1, 0)


def zero_a_leaf(path: Path) -> None:
    db = Db(path)
    page = db.buckets[b"key"][0].offset // db.page_size
    while db.used[page] == "overflow":
        page -= 1
    db.zero_page(page)
    renew_sha256(path)


def change_record(path: Path, position: int) -> None:
    """Changes one value. The structure stays valid."""
    items = Db(path).buckets[b"key"]
    item = [it for it in items if fields(it.value).get(5)][position]
    content = fields(item.value)[5]
    flip(path, item.value_offset + item.value.rfind(content) + len(content) - 1, 0)


def signs_of_damage(answer: Answer) -> set[str]:
    """The codes of the findings, and the other ways in which a command reports damage."""
    output = f"{answer.text}\n{json.dumps(answer.json)}"
    signs = set(re.findall(r'(?:\[|"code": ")([a-z]+(?:-[a-z0-9]+)*)[\]"]', output))
    signs |= set(re.findall(r"^ *(?:damage|repaired):.*", output, re.MULTILINE))
    # `recover` may avoid a damaged db by taking the data from elsewhere.
    recovery = answer.json.get("recovery") or {}
    signs |= {f"{it} {recovery.get(it)}" for it in ("rule", "base")}
    # A doubt and a loss have the same exit code.
    signs |= {f"left out {it['entries']}" for it in recovery.get("leftOut") or []}
    return signs | ({"rebuilt"} if says_rebuilt(answer) else set())


class Probes:
    """Each method returns whether the command notices the further damage.

    It returns `None` if the inputs have no such part that is still intact.
    """

    def __init__(self, draw: Draw, answer: Answer) -> None:
        self.draw, self.answer = draw, answer
        self.results: dict[str, bool | None] = {}
        damage, name = draw.damage, draw.input.name
        self.older = answer.inputs[1] if len(answer.inputs) > 1 else None
        # The db that the command has used, if that is known and the draw has left it intact.
        self.db: str | None = None
        if damage.part != "db":
            self.db = f"{name}/{DB}" if draw.is_data_dir else name
        elif damage.breaks_db and not draw.has_complete_wal:
            self.db = self.older

    def notices(self, check: str) -> bool | None:
        probes: dict[str, Callable[[], bool | None]] = {
            "sha256": self.sha256,
            "chunk-checksums": self.chunk,
            "structure": lambda: self.changed(self.db, zero_a_leaf),
            "wal-checksums": self.wal_entry,
            "against-wal": lambda: self.record(0),
            "oldest-against-wal": lambda: self.record(0),
            "newest-against-wal": lambda: self.record(-1),
        }
        if check not in self.results:
            self.results[check] = probes[check]()
        return self.results[check]

    def notices_a_value(self, check: str) -> bool | None:
        """If the db was rebuilt, its values come from the WAL."""
        draw = self.draw
        is_rebuilt = draw.damage.breaks_db and draw.has_complete_wal
        return self.notices("wal-checksums" if is_rebuilt else check)

    def has_no_part_for(self, check: str) -> bool:
        """Whether the inputs lack what the check would need, whatever their damage."""
        draw = self.draw
        if check == "sha256":
            return not self.older and (draw.is_data_dir or "without" in draw.form)
        if check == "chunk-checksums":
            return draw.input.suffix != ".zst"
        return "wal" in check and not draw.is_data_dir

    def sha256(self) -> bool | None:
        if self.older:
            return self.changed(self.older, change_sha256)
        if self.db and not self.has_no_part_for("sha256"):
            return self.changed(self.db, change_sha256)
        return None

    def record(self, position: int) -> bool | None:
        return self.changed(self.db, lambda path: change_record(path, position))

    def chunk(self) -> bool | None:
        def change(path: Path) -> None:
            # The last byte of a chunk is a part of its checksum, so the content stays right.
            flip(path, Compressed(path).chunks[0][-1], 0)

        return self.run(self.db, change)

    def wal_entry(self) -> bool | None:
        def change(data_dir: Path) -> None:
            entries = Wal(data_dir).entry_records
            record = max(entries[-6:], key=lambda it: len(it.data))
            flip(record.segment, record.data_offset + len(record.data) // 2, 0)

        if self.draw.damage.part == "wal" or not self.draw.is_data_dir:
            return None
        return self.run(self.draw.input.name, change)

    def changed(self, name: str | None, change: Callable[[Path], None]) -> bool | None:
        """Changes a db, also inside a compressed snapshot, whose CRCs stay right."""

        def change_inside(path: Path) -> None:
            plain = path.with_suffix("")
            assert decompress(path, plain) and has_sha256(plain)
            old, page_size = plain.read_bytes(), Db(plain).page_size
            change(plain)
            Compressed(path).replace(old, plain.read_bytes(), page_size)
            plain.unlink()

        return self.run(name, change_inside if str(name).endswith(".zst") else change)

    def run(self, name: str | None, change: Callable[[Path], None]) -> bool | None:
        if not name:
            return None
        before, work = self.answer, self.draw.work / "probe"
        for it in before.inputs:
            copy(self.draw.work / it, work / it)
        change(work / name)
        program = self.draw.programs.etcdsnap
        after = ask(program, work, before.command, *before.inputs, is_json=True)
        shutil.rmtree(work)
        return (
            after.exit_code > before.exit_code
            or not after.has_written
            or bool(signs_of_damage(after) - signs_of_damage(before))
            or bool(set(listed_checks(before)) - set(listed_checks(after)))
        )
