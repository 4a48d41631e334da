"""Says what the inputs of a night show, from the clients' record alone."""

from itertools import pairwise

from outage_clients import Moment
from outage_life import Part
from outage_night import Layout

MISHAPS = ("emptied", "set-back")
RESTORES = ("recovered", "restored", "etcdutl")


def can_build(part: Part, parts: list[Part], across: tuple[str, ...]) -> bool:
    """Whether `parts` give the state of `part`, if a log may cross these events."""
    if part.intact or not part.log_from:
        return part.intact
    if part.log_from.event in ("founded", "emptied"):
        return True
    first = len(part.log_from.ancestors) - (part.log_from.event in across)
    others = [it for it in parts if it is not part]
    return any(
        it.moment in part.moment.lineage[first:] and can_build(it, others, across)
        for it in others
    )


class Truth:
    def __init__(self, layout: Layout) -> None:
        self.parts, self.night, self.plot = (
            layout.parts,
            layout.night,
            layout.outage.plot,
        )
        self.newest = max((it.moment for it in self.parts), key=lambda it: it.number)
        self.backups = sorted(
            (it for it in self.parts if it.kind == "backup"), key=lambda it: it.time
        )
        self.member = next((it for it in self.parts if it.kind == "member"), None)
        self.has_archive = any(it.kind == "archive" for it in self.parts)
        astray = [it for it in self.parts if it.moment not in self.newest.lineage]
        self.lost = [it for it in astray if self.fork(it).event in MISHAPS]
        self.abandoned = [it for it in astray if it not in self.lost]

    def fork(self, part: Part) -> Moment:
        """The event at which the newest state left the history of `part`."""
        shared = set(part.moment.lineage)
        return next(it for it in self.newest.lineage if it not in shared)

    def bump(self) -> int:
        restores = [it for it in self.newest.lineage if it.event in RESTORES]
        return (
            restores[-1].revision - restores[-1].ancestors[-1].revision
            if restores
            else 0
        )

    def is_built_by(
        self, parts: list[Part], across: tuple[str, ...] = RESTORES
    ) -> bool:
        return any(
            it.moment is self.newest and can_build(it, parts, across) for it in parts
        )

    def is_ordinary(self) -> bool:
        """Whether the first answer must be free of any alarm."""
        if self.lost or not all(map(self.is_settled, self.abandoned)):
            return False
        # Only the member's log shows that an unreadable file has no later write.
        if not self.member and self.night.has(
            "link", "certificates", "age", "cut-last"
        ):
            return False
        # Copies and `member.old` need only be accounted for, unless they are given.
        used = [
            it
            for it in self.parts
            if it.kind != "copy"
            and (self.night.has("give-old") or not it.name.startswith("member."))
        ]
        # Plain puts do not show the bump of a deliberate restore.
        return self.is_built_by(used, ("recovered",) if self.plot.plain else RESTORES)

    def is_settled(self, abandoned: Part) -> bool:
        """Whether the files show a restore, and a backup of the present history."""
        # Whoever names such a dir may want it back.
        if abandoned.kind == "aside" and self.night.has("give-old"):
            return False
        # An archiver takes a base at once, before anybody has checked the restore.
        if (abandoned.kind != "archive") and not any(
            it.intact and it.moment.history is self.newest.history
            for it in self.backups
        ):
            return False
        if abandoned.moment.history.event in MISHAPS:
            return False
        fork, night = self.fork(abandoned), self.night
        # Without their order, the backups look the same after a step back.
        has_order = (
            night.tool == "ours" or night.names == "dated" or not night.has("cp")
        )
        if (
            abandoned.kind == "backup"
            and not has_order
            and (fork.event == "etcdutl" or not self.member)
        ):
            return False
        if fork.event == "etcdutl":
            # The ids stay, so only the start of the log tells it from a step back.
            return bool(self.member and self.member.log_from is fork)
        return bool(
            self.member
            or self.has_archive
            or abandoned.moment.revision < self.newest.revision
        )

    def limit(self) -> str | None:
        """The limit in the manual that hides all lost writes, if there is one."""
        rest = [it for it in self.lost if not self.is_covered(it)]
        if not rest:
            return "limit: the next backup hides a step back"
        has_log = self.member or self.has_archive or self.night.has("new-copy")
        is_packed = self.plot.large and self.night.tool == "gzip"
        if has_log and is_packed and all(it.kind == "backup" for it in rest):
            return "limit: beside a log, older packed backups stay unread"
        return (
            None
            if any(map(self.left_a_trace, rest))
            else "limit: a step back left no trace"
        )

    def is_covered(self, lost: Part) -> bool:
        """Whether the next backup has passed its revision, and no record shows a fork."""
        if lost.kind != "backup":
            return False
        if not lost.intact:
            # A cut file shows its revision at most.
            return lost.moment.revision <= self.newest.revision
        fork = self.fork(lost).number
        for before, after in pairwise(it.moment for it in self.backups):
            if before.number < fork < after.number:
                return before.revision <= after.revision and (
                    # A restore since then explains any difference.
                    any(
                        it.event in RESTORES and it.number > before.number
                        for it in after.lineage
                    )
                    or not self.has_other_record(before)
                )
        return False

    def has_other_record(self, old: Moment) -> bool:
        """Whether the newest state keeps a write from before `old` that this lacks."""
        revisions = {key: it.revision for key, it in old.keys.items()}
        return self.newest.compacted < old.revision or any(
            it.revision <= old.revision and it.revision != revisions.get(key)
            for key, it in self.newest.keys.items()
        )

    def left_a_trace(self, lost: Part) -> bool:
        old, new = lost.moment, self.newest
        if (
            lost.kind == "archive"
            or self.fork(lost).event == "emptied"
            or new.compacted < old.revision
        ):
            return True
        return any(
            it.revision <= old.revision and it != old.keys.get(key)
            for key, it in new.keys.items()
        )
