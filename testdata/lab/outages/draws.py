"""What a seed draws: a cluster, and the faults of each of its outages."""

import random
from dataclasses import dataclass, replace
from typing import Literal

TLS = {
    "plain": ":",
    "one-ca": "with_tls both ca both ca",
    "two-cas": "with_tls server ca peer peer-ca",
}

# The faults that are one line on their node. `faults.py` has the others.
SCRIPTS = {
    "down": "crash",
    "held": "etcdsnap node stop --yes || true",
    "emptied": "wipe",
    "wiped": "wipe; start",
    "bad-db": "bad_db; start",
    "no-db": "crash; rm -f $member/snap/db; start",
    "bad-wal": "bad_wal; start",
    "no-wal": "crash; rm -rf $(wal_dir); start",
    "old-disk": "old_disk; start",
    "owner": "crash; [[ ! -d $member ]] || chown -R root: $member; start",
    "removed": 'within 8 ctl member remove "$(id_of $HOSTNAME)" || true',
    "forced": "force_new_cluster",
}
OF_SEVERAL = ("partition", "peer-partition", "dead", "replaced", "renamed", "learner")
OF_SEVERAL_BY_MISTAKE = ("rejoin", "rejoin-killed", "two-rejoins", "hasty-recover")
FAULTS = (*SCRIPTS, "power-cut", "restore", *OF_SEVERAL, *OF_SEVERAL_BY_MISTAKE)
NEED_OTHERS = {"removed", "forced", *OF_SEVERAL, *OF_SEVERAL_BY_MISTAKE}
NEED_UNITS = {"owner", "forced", "replaced", "renamed"}

# Seeds from this one on also draw what admins do by hand, on units. Lower seeds never do,
# so that each keeps its outages.
FIRST_SEED_BY_HAND = 100_000
SCRIPTS_BY_HAND = {
    "copy-beside": "copy_data beside",
    "copy-inside": "copy_data inside",
    "cold-copy": "crash; copy_data beside; start",
    "moved-beside": "crash; move_data beside",
    "moved-inside": "crash; move_data inside",
    "moved-started": "crash; move_data beside; start",
    "moved-running": "move_data beside",
    "stale-copy": "crash; move_data beside; put_old_copy",
    "stale-copy-started": "crash; move_data beside; put_old_copy; start",
    "repointed": "point_at_old_copy",
    "repointed-crashed": "point_at_old_copy; crash",
    "repointed-started": "point_at_old_copy; crash; start",
    "abandoned-restore": "abandon_restore",
    "only-itself": "list_only_itself; crash; start",
    "wiped-alone": "list_only_itself; wipe; start",
}
ETCDUTL = ("etcdutl-one", "etcdutl-all", "etcdutl-flags-one", "etcdutl-flags-all")
BLANK = ("blank", "blank-alone", "blank-all-down")
BY_HAND = (*SCRIPTS_BY_HAND, *ETCDUTL, *BLANK, "all-down")
BY_HAND_OF_SEVERAL = {"only-itself", "wiped-alone", "blank-alone", "blank-all-down"}

# Seeds from this one on draw old members, which have a purged WAL and a compacted db.
# Some have a separate WAL dir.
FIRST_SEED_OF_OLD_MEMBERS = 200_000
SCRIPTS_OF_OLD_MEMBERS = {
    "db-deleted": "rm -f $member/snap/db",
    "db-replaced": "replace_db",
}

# Seeds from this one on also draw data that etcd no longer finds, on members whose WAL is
# always purged. Some of their units run etcd in a container.
FIRST_SEED_OF_MISPLACED_DATA = 1_000_000
SCRIPTS_OF_MISPLACED_DATA = {
    "unmounted": "lose_mount; start",
    "db-renamed": "crash; rename_db; start",
    "db-renamed-running": "rename_db",
}
ON_ALL_RUNNING = {"dbs-deleted": "db-deleted", "dbs-replaced": "db-replaced"}
MISPLACED = (*SCRIPTS_OF_MISPLACED_DATA, *ON_ALL_RUNNING)
Purge = Literal["never", "before the backup", "after the backup"]
PURGES: dict[Purge, int] = {"never": 1, "before the backup": 4, "after the backup": 4}


@dataclass(frozen=True)
class Setup:
    size: int
    release: str
    tls: str = "plain"
    has_password: bool = False
    # Whether the admin gives credentials as variables, rather than as flags.
    exports: bool = False
    has_wal_dir: bool = False
    is_in_container: bool = False

    @property
    def is_kubeadm(self) -> bool:
        return self.release == "kubeadm"

    def __str__(self) -> str:
        words = [f"{self.size} of {self.release}"] + [self.tls] * (not self.is_kubeadm)
        words += ["password"] * self.has_password + ["exported"] * self.exports
        words += ["wal-dir"] * self.has_wal_dir + ["container"] * self.is_in_container
        return " ".join(words)


@dataclass(frozen=True)
class Outage:
    # Each with the place of its member, which a new machine inherits.
    faults: tuple[tuple[str, int], ...]
    first: int = 0
    # Whether the clients write between the faults.
    drifts: bool = False
    killed_at: int = 3
    purge: Purge = "never"

    @staticmethod
    def parse(text: str) -> Outage:
        pairs = (word.split("@") for word in text.split())
        return Outage(tuple((fault, int(n) - 1) for fault, n in pairs), drifts=True)

    def __str__(self) -> str:
        faults = " ".join(f"{fault}@{place + 1}" for fault, place in self.faults)
        return faults if self.purge == "never" else f"{faults}, purged {self.purge}"


FIXED = [
    Outage((("bad-db", 2), ("interrupted", 2)), purge="after the backup"),
    Outage((("down", 0), ("emptied", 1)), drifts=True),
    Outage((("replaced", 1),)),
]


def has_old_members(seed: str) -> bool:
    return seed.isdigit() and int(seed) >= FIRST_SEED_OF_OLD_MEMBERS


def has_misplaced_data(seed: str) -> bool:
    return seed.isdigit() and int(seed) >= FIRST_SEED_OF_MISPLACED_DATA


def draw_setup(seed: str, is_kubeadm: bool) -> Setup:
    dice = random.Random(seed)
    if is_kubeadm:
        return Setup(dice.choice((1, 3, 3)), "kubeadm")
    size, release = dice.choice((1, 2, 3, 3, 3, 3)), f"3.{dice.randint(4, 7)}"
    tls = dice.choice(list(TLS))
    setup = Setup(size, release, tls, dice.random() < 0.35, dice.random() < 0.5)
    if not has_old_members(seed):
        return setup

    # A purged WAL matters most where no other member has a copy of the db.
    size = dice.choice((1, 1, 2, 3, 3))
    setup = replace(setup, size=size, has_wal_dir=dice.random() < 0.3)
    if has_misplaced_data(seed) and dice.random() < 0.3:
        # The lab has an image of this release only.
        return replace(setup, release="3.6", is_in_container=True)
    return setup


def draw_outage(seed: str, number: int, setup: Setup) -> Outage:
    dice = random.Random(f"{seed}.{number}")
    kinds = [
        fault
        for fault in FAULTS
        if not (setup.size == 1 and fault in NEED_OTHERS)
        and not (setup.is_kubeadm and fault in NEED_UNITS)
        # Nothing tells a sole unit that has started empty from a new one.
        and not (setup.size == 1 and not setup.is_kubeadm and fault == "wiped")
    ]
    faults = dice.choices(kinds, k=dice.randint(1, 3))
    if seed.isdigit() and int(seed) >= FIRST_SEED_BY_HAND and not setup.is_kubeadm:
        faults = mix_in_by_hand(dice, faults, setup)
    purge: Purge = "never"
    if has_old_members(seed) and not setup.is_kubeadm:
        [purge] = dice.choices(list(PURGES), list(PURGES.values()))
        if dice.random() < 0.2:
            faults[-1] = dice.choice(list(SCRIPTS_OF_OLD_MEMBERS))
    if has_misplaced_data(seed) and not setup.is_kubeadm:
        purge = dice.choice(("before the backup", "after the backup"))
        if dice.random() < 0.75:
            faults[0] = dice.choice(MISPLACED)
    if len(faults) > 1 and dice.random() < 0.25:
        faults[-1] = "interrupted"
    places = dice.sample(range(setup.size), setup.size) * 3
    return Outage(
        tuple(zip(faults, places)),
        first=dice.randrange(setup.size),
        drifts=dice.choice((False, True)),
        killed_at=dice.randint(1, 7),
        purge=purge,
    )


def mix_in_by_hand(dice: random.Random, faults: list[str], setup: Setup) -> list[str]:
    """Replaces the first fault in three of four outages, and each later one in two of five."""
    kinds = [it for it in BY_HAND if setup.size > 1 or it not in BY_HAND_OF_SEVERAL]
    if setup.has_wal_dir:
        # The judge could not tell which of two data dirs the WAL belongs to.
        kinds = [it for it in kinds if not it.startswith("repointed")]
    return [
        dice.choice(kinds) if dice.random() < (0.4 if index else 0.75) else fault
        for index, fault in enumerate(faults)
    ]
