"""Asks a stock etcd what it serves from a data dir."""

from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from harness.client import Client, Refused
from harness.cluster import FAST_ELECTIONS, NO_FSYNC, Cluster
from harness.peers import Release
from harness.state import Keys

from failpoints.load import serves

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


def ask(client: Client, revision: int) -> Served:
    _, keys = client.keys()
    served = Served(keys, client.lease_ids(), client.users(), client.member_ids())
    with suppress(Refused):
        served.keys_then = client.keys(revision)[1]
    # For the revision of a compaction, etcd refuses, or has the hash from before it.
    for at in (revision, 0):
        with suppress(Refused):
            answer = client.call("maintenance/hashkv", revision=at)
            served.hashes.add((answer["hash"], int(answer["compact_revision"])))
    return served


def served_from(
    release: Release, data: Path, revision: int = 0, is_forced: bool = False
) -> Served | None:
    """Starts the only member on `data`, which changes it. None means that etcd fails."""
    with Cluster.single(release, data, NO_FSYNC, *FAST_ELECTIONS) as cluster:
        cluster.launch(cluster.first, *["--force-new-cluster"] * is_forced)
        return ask(cluster.first.client, revision) if serves(cluster.first) else None
