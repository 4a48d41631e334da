"""Speeds up Ansible, which would spend most of a drill compiling the same sources."""

import gc
import marshal
import os
import zipimport
import zlib
from collections.abc import Callable
from types import CodeType


def cached(build: Callable[..., CodeType]) -> Callable[[object, object], CodeType]:
    def lookup(owner: object, source: object) -> CodeType:
        text = repr(source).encode()
        path = f"/dev/shm/{os.getuid()}-{zlib.crc32(text)}-{zlib.adler32(text)}"
        if not os.path.exists(path):
            with open(f"{path}.{os.getpid()}", "wb") as new:
                marshal.dump(build(owner, source), new)
            os.rename(new.name, path)
        with open(path, "rb") as file:
            code: CodeType = marshal.loads(file.read())
        return code

    return lookup


gc.disable()
vars(zipimport)["_compile_source"] = cached(vars(zipimport)["_compile_source"])
