"""Copies and damages files."""

import os
import zlib
from pathlib import Path

from harness.program import run

SECTOR, PAGE = 512, 4096


def copy(source: Path, target: Path) -> None:
    """Keeps the times, and leaves holes for the space that etcd allocates in advance."""
    target.parent.mkdir(parents=True, exist_ok=True)
    run("cp", "-a", "--sparse=always", source, target).checked()


def backdate(path: Path, when: float) -> None:
    """Dates back whatever in `path` is later than `when`."""
    for it in [path, *path.rglob("*")]:
        if it.lstat().st_mtime > when:
            os.utime(it, (when, when), follow_symlinks=False)


def overwrite(path: Path, offset: int, data: bytes) -> None:
    """The file keeps its length."""
    with path.open("rb+") as file:
        file.seek(offset)
        file.write(data[: max(path.stat().st_size - offset, 0)])


def flip(path: Path, offset: int, bit: int) -> None:
    with path.open("rb") as file:
        file.seek(offset)
        (byte,) = file.read(1)
    overwrite(path, offset, bytes([byte ^ 1 << bit]))


def zero(path: Path) -> None:
    size = path.stat().st_size
    os.truncate(path, 0)
    os.truncate(path, size)


def fingerprint(path: Path) -> dict[str, tuple[int, ...]]:
    """It changes with any write below `path`, even one that was undone."""
    prints: dict[str, tuple[int, ...]] = {}
    for it in [path, *path.rglob("*")]:
        stat, crc = it.stat(), zlib.crc32(it.read_bytes()) if it.is_file() else 0
        prints[str(it)] = (stat.st_size, stat.st_mtime_ns, stat.st_ctime_ns, crc)
    return prints
