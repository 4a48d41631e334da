"""Reads and rewrites the frames of a compressed snapshot."""

import hashlib
import itertools
import struct
import zlib
from compression import zstd
from pathlib import Path

from harness.program import run

SECTION_MAGIC, SEEK_TABLE_MAGIC, SEEK_FOOTER = 0x184D2A55, 0x184D2A5E, 9


class Compressed:
    """The frames of an intact compressed snapshot (see engine/docs/container.md)."""

    def __init__(self, path: Path) -> None:
        self.path, data = path, path.read_bytes()
        (count,) = struct.unpack_from("<I", data, len(data) - SEEK_FOOTER)
        table = data[-SEEK_FOOTER - 8 * count : -SEEK_FOOTER]
        stored, self.sizes = zip(*struct.iter_unpack("<II", table))
        spans = list(itertools.pairwise([0, *itertools.accumulate(stored)]))
        self.frames = [data[start:end] for start, end in spans]
        self.footer = data[-SEEK_FOOTER:]
        self.chunks = [range(*it) for it, size in zip(spans, self.sizes) if size]
        self.sections = range(self.chunks[-1].stop, len(data))

    def replace(self, old: bytes, new: bytes, page_size: int) -> None:
        """Stores another snapshot of the same length, with right CRCs."""
        frames, chunk_crcs, at = [], b"", 0
        for frame, size in zip(self.frames, self.sizes):
            name, payload = frame[8:12], frame[12:-4]
            if size:
                checksum: dict[int, int] = {zstd.CompressionParameter.checksum_flag: 1}
                frame = zstd.compress(new[at : at + size], options=checksum)
                chunk_crcs, at = chunk_crcs + crc32(frame), at + size
            elif name == b"CCRC":
                frame = section(name, chunk_crcs)
            elif name == b"PCRC":
                starts = range(0, len(new), page_size)
                crcs = (crc32(new[it : it + page_size]) for it in starts)
                frame = section(name, b"".join(crcs))
            elif name == b"INFO":
                hashes = (hashlib.sha256(it).hexdigest().encode() for it in (old, new))
                frame = section(name, payload.replace(next(hashes), next(hashes)))
            frames.append(frame)
        lengths = zip(map(len, frames), self.sizes)
        table = b"".join(struct.pack("<II", *it) for it in lengths) + self.footer
        header = struct.pack("<II", SEEK_TABLE_MAGIC, len(table))
        self.path.write_bytes(b"".join(frames) + header + table)


def crc32(data: bytes) -> bytes:
    return struct.pack("<I", zlib.crc32(data))


def section(name: bytes, payload: bytes) -> bytes:
    body = struct.pack("<II", SECTION_MAGIC, len(payload) + 8) + name + payload
    return body + crc32(body)


def decompress(source: Path, target: Path) -> bool:
    """Returns whether the program `zstd`, which a user would try, succeeds."""
    return not run("zstd", "-qdf", "--no-sparse", source, "-o", target).code
