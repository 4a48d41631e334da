"""Runs a command with a file system that has one habit of a share or a mounted bucket.

    unshare --mount python3 imitation.py HABIT DIRECTORY COMMAND...

The files are kept in memory. It needs root and /dev/fuse. The habits are:

smb           A lock from flock refuses reads and writes through every other open file.
s3fs          If a new file is opened again before it was synced or closed, stat no longer finds it.
rclone        A file can only be appended to. It cannot be read until a descriptor is closed, which completes it.
failing-close Closing a written file fails, unless its name begins with "old".
no-dir-sync   Syncing a directory fails with EINVAL.
no-size       The file system reports no blocks.
"""

import ctypes
import errno
import itertools
import os
import stat
import struct
import subprocess
import sys
import threading
import time
from dataclasses import dataclass, field

ROOT = 1
READ_LOCK, UNLOCK = 0, 2
UNANSWERED = (2, 36, 42)  # FORGET, INTERRUPT and BATCH_FORGET


@dataclass
class Node:
    mode: int
    name: bytes = b""
    data: bytearray = field(default_factory=bytearray)
    children: dict[bytes, int] = field(default_factory=dict)
    locks: dict[int, int] = field(default_factory=dict)
    modified: int = field(default_factory=time.time_ns)
    writer: int | None = None
    is_uploaded: bool = False
    is_hidden: bool = False


def refuse(number: int) -> None:
    raise OSError(number, os.strerror(number))


class Share:
    def __init__(self, habit: str, path: str) -> None:
        self.habit = habit
        self.nodes = {ROOT: Node(stat.S_IFDIR | 0o700)}
        self.numbers = itertools.count(ROOT + 1)
        self.device = os.open("/dev/fuse", os.O_RDWR)
        options = f"fd={self.device},rootmode=40000,user_id=0,group_id=0".encode()
        if ctypes.CDLL(None).mount(b"share", path.encode(), b"fuse", 0, options):
            sys.exit("cannot mount a FUSE file system")

    def serve(self) -> None:
        while True:
            request = os.read(self.device, 2 << 20)
            _, operation, unique, number = struct.unpack_from("<IIQQ", request)
            if operation in UNANSWERED:
                continue
            try:
                error, answer = 0, self.answer(operation, number, request[40:])
            except KeyError:
                error, answer = errno.ENOENT, b""
            except OSError as refusal:
                error, answer = refusal.errno or errno.EIO, b""
            header = struct.pack("<IiQ", 16 + len(answer), -error, unique)
            os.write(self.device, header + answer)

    def attributes(self, number: int) -> bytes:
        node = self.nodes[number]
        if node.is_hidden:
            refuse(errno.ENOENT)
        seconds, nanos = divmod(node.modified, 10**9)
        size = len(node.data)
        times = [seconds] * 3 + [nanos] * 3
        rest = [node.mode, 1, 0, 0, 0, 4096, 0]
        return struct.pack("<6Q10I", number, size, size // 512, *times, *rest)

    def entry(self, number: int) -> bytes:
        return struct.pack("<4Q2I", number, 0, 0, 0, 0, 0) + self.attributes(number)

    def add(self, parent: Node, name: bytes, mode: int) -> int:
        number = parent.children[name] = next(self.numbers)
        self.nodes[number] = Node(mode, name)
        return number

    def require_unlocked(self, node: Node, handle: int, writes: bool) -> None:
        for owner, kind in node.locks.items() if self.habit == "smb" else ():
            if writes if kind == READ_LOCK else owner != handle:
                refuse(errno.EACCES)

    def write(self, node: Node, handle: int, offset: int, data: bytes) -> None:
        self.require_unlocked(node, handle, writes=True)
        if self.habit == "rclone" and node.is_uploaded:
            refuse(errno.EBADF)
        if self.habit == "rclone" and offset != len(node.data):
            refuse(errno.ESPIPE)
        node.data.extend(bytes(max(0, offset - len(node.data))))
        node.data[offset : offset + len(data)] = data
        node.modified = time.time_ns()

    def flush(self, node: Node, handle: int) -> None:
        if handle != node.writer or not node.data:
            return
        if self.habit == "failing-close" and not node.name.startswith(b"old"):
            refuse(errno.EIO)
        node.is_uploaded, node.is_hidden = True, False

    def lock(self, node: Node, handle: int, kind: int) -> None:
        node.locks.pop(handle, None)
        if kind == UNLOCK:
            return
        if any(
            kind != READ_LOCK or other != READ_LOCK for other in node.locks.values()
        ):
            refuse(errno.EAGAIN)
        node.locks[handle] = kind

    def answer(self, operation: int, number: int, body: bytes) -> bytes:
        if operation == 26:  # INIT, with large writes and flock
            return struct.pack(
                "<4I2HI", 7, 22, 1 << 17, 1 << 5 | 1 << 10, 12, 9, 1 << 17
            )
        node = self.nodes[number]
        handle = int.from_bytes(body[:8], "little")
        match operation:
            case 1:  # LOOKUP
                return self.entry(node.children[body[:-1]])
            case 3 | 4:  # GETATTR, SETATTR
                if operation == 4 and body[0] & 8:
                    size = struct.unpack_from("<Q", body, 16)[0]
                    if self.habit == "rclone" and size != len(node.data):
                        refuse(errno.EPERM)
                    node.data = node.data[:size].ljust(size, b"\0")
                return bytes(16) + self.attributes(number)
            case 9:  # MKDIR
                return self.entry(self.add(node, body[8:-1], stat.S_IFDIR | 0o700))
            case 10 | 11:  # UNLINK, RMDIR
                del node.children[body[:-1]]
            case 12:  # RENAME
                old, new, _ = body[8:].split(b"\0")
                self.nodes[handle].children[new] = node.children.pop(old)
            case 14 | 27:  # OPEN, OPENDIR
                if self.habit == "s3fs":
                    node.is_hidden = bool(node.data) and not node.is_uploaded
                if self.habit == "rclone" and node.writer and not node.is_uploaded:
                    refuse(errno.ENOENT)
                return struct.pack("<QII", next(self.numbers), 0, 0)
            case 15:  # READ
                offset, size = struct.unpack_from("<QI", body, 8)
                self.require_unlocked(node, handle, writes=False)
                if self.habit == "rclone" and handle == node.writer:
                    refuse(errno.EPERM)
                return bytes(node.data[offset : offset + size])
            case 16:  # WRITE
                offset, size = struct.unpack_from("<QI", body, 8)
                self.write(node, handle, offset, body[40 : 40 + size])
                return struct.pack("<II", size, 0)
            case 17:  # STATFS
                blocks = 0 if self.habit == "no-size" else 1 << 20
                return struct.pack("<5Q4I24x", *[blocks] * 5, 4096, 255, 4096, 0)
            case 18:  # RELEASE
                node.locks.pop(handle, None)
                node.is_uploaded |= handle == node.writer
            case 20:  # FSYNC
                if self.habit == "s3fs":
                    node.is_uploaded, node.is_hidden = True, False
            case 25:  # FLUSH
                self.flush(node, handle)
            case 28:  # READDIR
                start = struct.unpack_from("<Q", body, 8)[0]
                rows = list(enumerate(node.children.items(), 1))[start : start + 10]
                return b"".join(
                    struct.pack("<QQII", child, place, len(name), 0)
                    + name
                    + bytes(-len(name) % 8)
                    for place, (name, child) in rows
                )
            case 30:  # FSYNCDIR
                if self.habit == "no-dir-sync":
                    refuse(errno.EINVAL)
            case 32 | 33:  # SETLK
                self.lock(node, handle, struct.unpack_from("<I", body, 32)[0])
            case 35:  # CREATE
                created = self.add(node, body[16:-1], stat.S_IFREG | 0o600)
                self.nodes[created].writer = writer = next(self.numbers)
                return self.entry(created) + struct.pack("<QII", writer, 0, 0)
            case 29 | 34:  # RELEASEDIR, ACCESS
                pass
            case _:
                refuse(errno.ENOSYS)
        return b""


if __name__ == "__main__":
    threading.Thread(target=Share(sys.argv[1], sys.argv[2]).serve, daemon=True).start()
    sys.exit(subprocess.run(sys.argv[3:], check=False).returncode)
