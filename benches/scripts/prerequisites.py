"""Checks the arguments of a script and the programs that it needs, before any long work begins."""

import argparse
import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn, override

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR") or ROOT / "target")
PEERS = Path(os.environ.get("ETCDSNAP_PEERS") or TARGET / "peers").resolve()
BUILD_ADVICE = "build it with `cargo build --release --workspace --bins --examples`"


def fail(message: str) -> NoReturn:
    """Exits with 2, because the code 1 means that a measurement has exceeded its limit."""
    print(f"error: {message}", file=sys.stderr)
    sys.exit(2)


def run_script(main: Callable[[], None]) -> None:
    """Reports failed commands and file errors without a traceback. They are not bugs in a script."""
    try:
        main()
    except subprocess.CalledProcessError as error:
        fail(f"`{shlex.join(map(str, error.cmd))}` exited with code {error.returncode}")
    except OSError as error:
        fail(str(error))
    except KeyboardInterrupt:
        sys.exit(130)


class Parser(argparse.ArgumentParser):
    """Reports a wrong argument in one line."""

    def __init__(self, description: str | None) -> None:
        formatter = argparse.RawDescriptionHelpFormatter
        super().__init__(description=description, formatter_class=formatter)

    @override
    def error(self, message: str) -> NoReturn:
        fail(f"{message}; see `{sys.argv[0]} --help`")


def positive(word: str) -> int:
    if not word.isdecimal() or int(word) == 0:
        raise argparse.ArgumentTypeError(f"{word!r} is not a whole number above 0")
    return int(word)


def regex(word: str) -> re.Pattern[str]:
    try:
        return re.compile(word)
    except re.PatternError as error:
        message = f"{word!r} is not a regular expression: {error}"
        raise argparse.ArgumentTypeError(message) from error


def absolute(word: str) -> Path:
    """The scripts change their working directory, where a relative path would be wrong."""
    return Path(word).resolve()


def is_executable(path: Path) -> bool:
    return path.is_file() and os.access(path, os.X_OK)


def require_built(*programs: Path) -> None:
    for path in programs:
        if not is_executable(path):
            fail(f"{path} is missing or not executable; {BUILD_ADVICE}")


def require_etcdsnap(path: Path) -> None:
    require_built(path)
    version = subprocess.run([path, "--version"], capture_output=True, check=False)
    if not version.stdout.startswith(b"etcdsnap "):
        fail(f"{path} is not etcdsnap; see `{sys.argv[0]} --help` for the arguments")


def require_peers(*programs: Path) -> None:
    for path in programs:
        if not is_executable(path):
            fail(
                f"the peer {path} is missing; run `testdata/peers/build`, "
                "or set ETCDSNAP_PEERS to the directory of the peers"
            )


def require_on_path(*names: str) -> None:
    if missing := [name for name in names if not shutil.which(name)]:
        fail(f"cannot find {', '.join(missing)} on PATH; install what is missing")


def make_dir(path: Path) -> None:
    try:
        path.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        fail(f"cannot create {path}: {error.strerror}; name another directory")
    if not os.access(path, os.W_OK):
        fail(f"cannot write to {path}; name another directory")
