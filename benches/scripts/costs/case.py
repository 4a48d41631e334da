"""Defines a measured command line, and the limits that apply to it."""

import re
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import NamedTuple

PLAIN, COMPRESSED, DATA_DIR = "plain.db", "compressed.db.zst", "data"
MOST_GROWTH = 15
# A command with `has_wall_limit` may take the longer of these two multiples.
MOST_WALL_OF_VERIFY, MOST_WALL_OF_WRITE = 2.5, 1.2


class Case(NamedTuple):
    """A command line. It runs among the files of a store, and writes into the directory `out`."""

    # A first word of `Kv` names a call of the library instead.
    words: str
    # A pattern that proves that the command did its work. `{revision}` and `{keys}` are what etcdutl
    # reports for the store, and `{backups}` is the number of files of `many_backups`. Without a pattern,
    # the size of the output must grow with the store.
    shows: str | None = None
    exit_code: int = 0
    # Provides what the command needs besides the store, such as a running etcd.
    setup: Callable[[Path], AbstractContextManager[object]] = nullcontext
    # Uses a command that runs until it is stopped, and returns what it has received.
    client: Callable[[], bytes] | None = None
    # The limits at the larger size. The first is a multiple of the CPU time of other words.
    most_cpu: tuple[float, str] | None = None
    most_megabytes: int | None = None
    has_wall_limit: bool = False

    @property
    def verify(self) -> str:
        """The words that verify the same input."""
        inputs = (
            it for it in self.words.split() if it in (PLAIN, COMPRESSED, DATA_DIR)
        )
        return f"verify {next(inputs, PLAIN)}"

    @property
    def title(self) -> str:
        """The words without what differs between runs or machines."""
        return re.sub(r" --(endpoints|listen|apiserver) \S+", "", self.words)
