#!/usr/bin/env python3
"""A second reader of compressed snapshots, written from engine/docs/container.md. It needs the program zstd.

usage: read_container.py FILE [KEY]
Checks every checksum, and prints the manifest, or the encoded record of KEY.
"""
import hashlib, io, json, os, struct, subprocess, sys, zlib


def unzstd(frame):
    return subprocess.run(["zstd", "-dq"], input=frame, stdout=subprocess.PIPE, check=True).stdout


def payload(frame, tag):
    assert struct.unpack_from("<II4s", frame) == (0x184D2A55, len(frame) - 8, tag)
    assert sums([frame[:-4]]) == frame[-4:], tag
    return frame[12:-4]


def sums(pieces):
    return b"".join(struct.pack("<I", zlib.crc32(piece)) for piece in pieces)


def varint(stream):
    byte = stream.read(1)[0]
    return byte if byte < 0x80 else byte & 0x7F | varint(stream) << 7


def entries(encoded):
    stream = io.BytesIO(encoded)
    numbers = [[varint(stream) for _ in range(3)] for _ in range(varint(stream))]
    return {stream.read(key): slice(offset, offset + length) for key, offset, length in numbers}


data = open(sys.argv[1], "rb").read()
count, descriptor, magic = struct.unpack("<IBI", data[-9:])
assert (descriptor, magic) == (0, 0x8F92EAB1)
stream = io.BytesIO(data)
frames = [(stream.read(stored), plain) for stored, plain in struct.iter_unpack("<II", data[-9 - 8 * count : -9])]
assert stream.read(8) == struct.pack("<II", 0x184D2A5E, 8 * count + 9) and frames[1][0].endswith(b"etcdsnap")
chunks = [frame for frame, plain in frames if plain]
*blocks, directory, page_sums, chunk_sums, manifest = [frame for frame, _ in frames[2 + len(chunks) :]]
manifest = json.loads(payload(manifest, b"INFO"))
plain, size = [unzstd(chunk) for chunk in chunks], manifest["pageSize"]
assert [len(one) for one in plain] == [length for _, length in frames if length]
assert all(len(one) % size == 0 for one in plain[:-1])
snapshot = b"".join(plain)
assert payload(chunk_sums, b"CCRC") == sums(chunks)
assert payload(page_sums, b"PCRC") == sums(snapshot[at : at + size] for at in range(0, len(snapshot), size))
assert (len(snapshot), hashlib.sha256(snapshot).hexdigest()) == (manifest["size"], manifest["sha256"])
if len(sys.argv) == 2:
    print(json.dumps(manifest))
else:
    key = os.fsencode(sys.argv[2])
    block = blocks[sum(first <= key for first in entries(payload(directory, b"KDIR"))) - 1]
    sys.stdout.buffer.write(snapshot[entries(unzstd(payload(block, b"KEYS")))[key]])
