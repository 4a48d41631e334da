"""Asks a stock etcd what it serves from a data dir."""

import signal
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from failpoint_load import serves
from failpoint_record import Keys, keys_of
from outage_life import lone_member
from servers import Member, Refused
from watcher import ALL_KEYS

FLAGS = ["--unsafe-no-fsync", "--heartbeat-interval=10", "--election-timeout=100"]
# Leases up to this TTL may expire before the server is asked.
SHORT_TTL = 9


@dataclass
class Served:
    keys: Keys
    leases: set[int]
    users: dict[str, str]
    members: set[int]
    # The keys at the revision that was asked for, unless etcd refuses it.
    keys_then: Keys | None = None
    # Each hash with its compact revision.
    hashes: set[tuple[int, int]] = field(default_factory=set)

    def has_but_for_expiries(self, keys: Keys) -> bool:
        expired = (it for key, it in keys.items() if key not in self.keys)
        return self.keys.items() <= keys.items() and all(it.lease for it in expired)


def ask(member: Member, revision: int) -> Served:
    served = Served(
        keys_of(member.call("kv/range", **ALL_KEYS)),
        {int(it["ID"]) for it in member.call("lease/leases").get("leases", [])},
        {
            item.removeprefix("user "): roles
            for item, roles in member.access().items()
            if item.startswith("user ")
        },
        {int(it["ID"]) for it in member.call("cluster/member/list")["members"]},
    )
    with suppress(Refused):
        answer = member.call("kv/range", revision=revision, **ALL_KEYS)
        served.keys_then = keys_of(answer)
    # For the revision of a compaction, etcd refuses, or has the hash from before it.
    for at in (revision, 0):
        with suppress(Refused):
            answer = member.call("maintenance/hashkv", revision=at)
            served.hashes.add((answer["hash"], int(answer["compact_revision"])))
    return served


def served_from(
    etcd: str, data: Path, revision: int = 0, is_forced: bool = False
) -> Served | None:
    """Starts the only member on `data`, which changes it. None means that etcd fails."""
    member = lone_member(data)
    force = ["--force-new-cluster"] if is_forced else []
    member.start(etcd, member.identity([member]) + FLAGS + force)
    try:
        return ask(member, revision) if serves(member) else None
    finally:
        member.stop(signal.SIGKILL)
