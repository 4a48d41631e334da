"""Says what the inputs of a night show, from the clients' record alone.

A mishap is a start on an empty data dir, or a step back to a disk image. The writes
that it drops are lost, whereas a restore abandons writes on purpose. The limits are
those of cli/docs/recovery.md and cli/docs/reference/recovery-rules.md.
"""

from itertools import pairwise

from harness.state import Moment

from outages.life import Part
from outages.night import Layout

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
        self.parts, self.night = layout.parts, layout.night
        self.plot = layout.outage.plot
        self.newest = max((it.moment for it in self.parts), key=lambda it: it.number)
        backups = [it for it in self.parts if it.kind == "backup"]
        self.backups = sorted(backups, key=lambda it: it.time)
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
        bumps = [it.revision - it.ancestors[-1].revision for it in restores]
        return bumps[-1] if bumps else 0

    def is_built_by(
        self, parts: list[Part], across: tuple[str, ...] = RESTORES
    ) -> bool:
        newest = (it for it in parts if it.moment is self.newest)
        return any(can_build(it, parts, across) for it in newest)

    def is_ordinary(self) -> bool:
        """Whether the first answer must be free of any alarm."""
        if self.lost or not all(map(self.is_settled, self.abandoned)):
            return False
        # Only the member's log shows that an unreadable file has no later write.
        has_unreadable = self.night.has("link", "certificates", "age", "cut-last")
        if has_unreadable and not self.member:
            return False
        # Copies and `member.old` need only be accounted for, unless they are given.
        used = [it for it in self.parts if it.kind != "copy"]
        if not self.night.has("give-old"):
            used = [it for it in used if not it.name.startswith("member.")]
        # Plain puts do not show the bump of a deliberate restore.
        return self.is_built_by(used, ("recovered",) if self.plot.plain else RESTORES)

    def is_settled(self, abandoned: Part) -> bool:
        """Whether the files show a restore, and a backup of the present history."""
        # Whoever names such a dir may want it back.
        if abandoned.kind == "aside" and self.night.has("give-old"):
            return False
        # An archiver takes a base at once, before anybody has checked the restore.
        timelines = {it.moment.timeline for it in self.backups if it.intact}
        if abandoned.kind != "archive" and self.newest.timeline not in timelines:
            return False
        if abandoned.moment.timeline.event in MISHAPS:
            return False
        fork, night = self.fork(abandoned), self.night
        # Without their order, the backups look the same after a step back.
        is_dated = night.tool == "ours" or night.names == "dated"
        lacks_order = abandoned.kind == "backup" and night.has("cp") and not is_dated
        if lacks_order and (fork.event == "etcdutl" or not self.member):
            return False
        if fork.event == "etcdutl":
            # The ids stay, so only the start of the log tells it from a step back.
            return bool(self.member and self.member.log_from is fork)
        is_overtaken = abandoned.moment.revision < self.newest.revision
        return bool(self.member or self.has_archive or is_overtaken)

    def limit(self) -> str | None:
        """The limit in the manual that hides all lost writes, if there is one."""
        rest = [it for it in self.lost if not self.is_covered(it)]
        if not rest:
            return "limit: the next backup hides a step back"
        has_log = self.member or self.has_archive or self.night.has("new-copy")
        is_packed = self.plot.large and self.night.tool == "gzip"
        if has_log and is_packed and all(it.kind == "backup" for it in rest):
            return "limit: beside a log, older packed backups stay unread"
        has_trace = any(map(self.left_a_trace, rest))
        return None if has_trace else "limit: a step back left no trace"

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
                # A restore since then explains any difference.
                since = (it for it in after.lineage if it.number > before.number)
                is_restored = any(it.event in RESTORES for it in since)
                shows_fork = not is_restored and self.has_other_record(before)
                return before.revision <= after.revision and not shows_fork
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
        is_emptied = self.fork(lost).event == "emptied"
        if lost.kind == "archive" or is_emptied or new.compacted < old.revision:
            return True
        return any(
            it.revision <= old.revision and it != old.keys.get(key)
            for key, it in new.keys.items()
        )
