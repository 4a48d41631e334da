"""Named nights, each with what it demands of the answer."""

from collections.abc import Iterator
from typing import NamedTuple

from outages.judge import Demand
from outages.life import Plot
from outages.night import Night

# From 27 April 2025, the fifth day is last neither by weekday nor by day of the month.
SUNDAY = 1_745_712_000
AGAIN = "purge day day work recover:{0} work outage recover:{0} work outage"
PLOTS = {
    "calm": Plot("purge day image day day day work outage"),
    "large": Plot("day:8 day:8 day:8 day:8 day:8 outage", large=True, start=SUNDAY),
    "again": Plot(AGAIN.format("apply")),
    "again-plain": Plot(AGAIN.format("apply"), "3.5", plain=True),
    "again-flat": Plot("purge day day work recover:flat:lost work outage", "3.4"),
    "archived": Plot(
        "purge day work recover:old work outage day day work outage restore:2:1:old day day work outage",
        archiver=True,
    ),
    "bumped": Plot(
        "purge day day restore:1:8700 day restore:2:1 day day day work outage"
    ),
    "unbumped": Plot(
        "purge day day day day restore:4:0 day day work outage day day work outage",
        "3.7",
    ),
    "just-restored": Plot("day day day day restore:4:0 day work outage"),
    "unbumped-old": Plot(
        "purge day day day restore:2:0:old work restore:2:0:old day day work outage"
    ),
    "recovered-twice": Plot(
        "purge day day work recover:apply day work recover:apply day work outage",
        "3.7",
        plain=True,
    ),
    # Each recovery compacts away the record that marks the bump of the one before.
    "recovered-thrice": Plot(
        "purge day:20 day:32 image day:14 day:20 work:9 outage recover:apply:cut work:24"
        " outage recover:old:cut work:8 outage recover:apply:zeroed work:13 outage",
        "3.7",
        15027,
        plain=True,
    ),
    "set-back": Plot(
        "purge day day work configure image day day day set_back work outage day work outage"
    ),
    "set-back-plain": Plot(
        "purge day work configure image day day day set_back work outage day work outage",
        "3.4",
        plain=True,
    ),
    # With this seed, later writes replace every key that differed.
    "set-back-archived": Plot(
        "day:20 image day:10 day:22 work:13 outage work image day:33"
        " set_back work:22 outage day:23 day:12 day:22 work:21 outage recover:apply:lost work:13 outage",
        "3.4",
        1000,
        archiver=True,
    ),
    "caught-up": Plot("day image day:10 day:10 set_back configure day:40 day outage"),
    "emptied": Plot("day day day wipe day work outage", "3.5", archiver=True),
}


class Variant(NamedTuple):
    name: str
    life: str
    night: Night
    demand: Demand = "at once"
    outage: int = 0


def suggestion_forgets_flags() -> Iterator[Variant]:
    for name, flag in ("dry-run", "--dry-run"), ("written", "--disable-auth"):
        night = Night(
            "data",
            "behind-flipped-log",
            command="restore",
            flags=f"--rev --drop-prefix {flag}",
        )
        yield Variant(name, "calm", night, "by a step")
    night = Night("backups", "holed", "etcdctl", extras="new-copy")
    yield Variant("folder", "calm", night)


def copy_in_backup_folder() -> Iterator[Variant]:
    yield Variant("with-log", "calm", Night(extras="old-copy"))
    yield Variant("doctor", "calm", Night(extras="old-copy", command="doctor"))
    yield Variant("lost-machine", "calm", Night("backups", extras="old-copy"))
    night = Night("data backups backups/before-upgrade", extras="old-copy")
    yield Variant("given-too", "calm", night)
    yield Variant("tar", "calm", Night("backups", extras="old-copy tar-backups"))
    yield Variant("both-copies", "calm", Night(extras="old-copy new-copy"))


def packed_folder_copied() -> Iterator[Variant]:
    for names in "weekday", "day-first", "rotated":
        night = Night("backups", tool="gzip", names=names, extras="cp")
        yield Variant(names, "large", night)
    night = Night(
        "backups", tool="gzip", names="rotated", extras="cp", command="restore"
    )
    yield Variant("restore", "large", night, "by a step")


def backups_in_data_dir() -> Iterator[Variant]:
    for tool in "etcdctl", "ours":
        yield Variant(tool, "calm", Night("data", tool=tool, extras="inside"))
    night = Night("data", tool="etcdctl", extras="inside", command="doctor")
    yield Variant("doctor", "calm", night)
    night = Night("data", tool="etcdctl", extras="inside tar-data")
    yield Variant("tar", "calm", night)


def foreign_files_in_folder() -> Iterator[Variant]:
    for extra in "sqlite", "link", "certificates", "age", "cut-last":
        yield Variant(extra, "calm", Night(tool="etcdctl", extras=extra))
    night = Night("backups", tool="etcdctl", extras="cut-last")
    yield Variant("cut-last-without-log", "calm", night, "doubt")
    night = Night(tool="etcdctl", extras="cut-last cp")
    yield Variant("cut-last-copied", "calm", night)
    in_tar = "cut-last pruned tar-backups"
    yield Variant("cut-last-in-tar", "calm", Night(extras=in_tar))
    night = Night("backups", extras=in_tar)
    yield Variant("cut-last-in-tar-without-log", "calm", night, "doubt")


def second_outage_before_backup() -> Iterator[Variant]:
    for name, life in ("transactions", "again"), ("plain-puts", "again-plain"):
        yield Variant(name, life, Night())
        yield Variant(f"{name}-old-given", life, Night(extras="give-old"))
        yield Variant(f"{name}-old-removed", life, Night(extras="tidied"), "no lie")
        yield Variant(f"{name}-third-crash", life, Night(), outage=1)
    yield Variant("doctor", "again", Night(command="doctor"))
    yield Variant("link", "again", Night("data", extras="inside link age"))
    cut_inside = Night("data", tool="gzip", extras="inside cut-last")
    yield Variant("cut-last-inside", "again", cut_inside)
    yield Variant("copied-first", "again-plain", Night(extras="new-copy"))
    yield Variant("flat", "again-flat", Night(db="lost"))
    yield Variant("member.old", "archived", Night(), "by a step")


def history_left_behind() -> Iterator[Variant]:
    yield Variant("etcdutl-member.old", "unbumped-old", Night(db="intact"))
    yield Variant("twice-cut-last", "recovered-twice", Night(extras="cut-last"))
    for name, outage in ("recovered", 1), ("restored", 2):
        yield Variant(name, "archived", Night("archive"), outage=outage)
        night = Night("data backups archive")
        yield Variant(f"{name}-all", "archived", night, outage=outage)
        night = Night(db="intact", command="doctor")
        yield Variant(f"{name}-member.old", "archived", night, outage=outage)
    night = Night("data", "intact", command="doctor")
    yield Variant("member.old-alone", "archived", night, outage=1)


def abandoned_backup_wins() -> Iterator[Variant]:
    for life in "bumped", "unbumped":
        yield Variant(f"{life}-with-log", life, Night())
        yield Variant(f"{life}-etcdctl", life, Night(tool="etcdctl"))
        yield Variant(f"{life}-folder", life, Night("backups"), "latest or choice")
    in_tar = Night(tool="gzip", names="rotated", extras="age tar-backups")
    yield Variant("bumped-tar", "bumped", in_tar)
    yield Variant("bumped-copied", "bumped", Night(tool="gzip", extras="cp"))
    yield Variant("unbumped-overtaken", "unbumped", Night(), outage=1)
    copied = Night("backups", "zeroed", "etcdctl", "rotated", "cp pruned", "restore")
    yield Variant("restore-copied", "just-restored", copied, "no lie")


def log_after_rollback() -> Iterator[Variant]:
    yield Variant("transactions", "set-back", Night(), "doubt")
    yield Variant("plain-puts", "set-back-plain", Night(), "doubt")
    yield Variant("doctor", "set-back", Night(command="doctor"), "doubt")


def mishap_stays_a_doubt() -> Iterator[Variant]:
    for life in "emptied", "set-back", "set-back-plain":
        yield Variant(life, life, Night(), "doubt", -1)
        yield Variant(f"{life}-intact", life, Night(db="intact"), "doubt", -1)
        yield Variant(f"{life}-folder", life, Night("backups"), "doubt", -1)
    copied = Night("backups", tool="gzip", names="rotated", extras="cp")
    yield Variant("set-back-copied", "set-back", copied, "doubt", -1)
    for tool in "ours", "etcdctl", "gzip":
        yield Variant(f"caught-up-{tool}", "caught-up", Night(tool=tool), "doubt")
    yield Variant("emptied-tar", "emptied", Night(extras="age tar-backups"), "doubt")
    night = Night("archive")
    yield Variant("set-back-archive", "set-back-archived", night, "doubt", -1)
    yield Variant("emptied-archive", "emptied", Night("archive"), "doubt")


def truncated_old_member() -> Iterator[Variant]:
    life = "recovered-thrice"
    yield Variant("beside", life, Night("data", "intact"), outage=3)
    yield Variant("given", life, Night(db="intact", extras="give-old"), outage=2)


CASES = {
    case.__name__.replace("_", "-"): list(case())
    for case in (
        suggestion_forgets_flags,
        truncated_old_member,
        copy_in_backup_folder,
        packed_folder_copied,
        backups_in_data_dir,
        foreign_files_in_folder,
        second_outage_before_backup,
        history_left_behind,
        abandoned_backup_wins,
        log_after_rollback,
        mishap_stays_a_doubt,
    )
}
