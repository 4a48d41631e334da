"""Judges one answer.

A command *claims* a right and complete answer if it exits with 0. So does `find` if it
exits with 1, and `doctor` with the verdict `healthy` or `recoverable` unless it calls
an input unreadable, or exits with 1 and calls the recovery incomplete. The answer of
`doctor` is what `recover` then writes, and that of `verify` is what `get` prints. A
claimed answer must equal the client's record of what the undamaged inputs hold.

`diff` also claims its answer if it exits with 1 and reports no damage, or only
`damaged-files`. The answer of `put-back` is what a new server then holds.

With `--past`, each row must be true, and each change needs a row unless it lies in a gap
of the `coverage`. For a member whose db or WAL is undamaged, `history` and `log` claim
this even with an alarm. If the db is damaged, that claim is only that each change in the
WAL has a row or a gap.

A wrong answer is counted separately, and is no fault, if each wrong key is one that
such damage affects:

- **A db without a checksum** stays plausible: its trees, meta pages and records are
  well-formed, no revision since the compaction is missing, and the versions of each key
  follow each other. No undamaged WAL, db, backup or continuous archive among the inputs
  has the changed or lost item.
- **The end of a WAL** is lost as in a crash: zeros reach into the last entry, the last
  segment ends between two records, or the length of the last record has changed. The db
  is not ahead of the rest, and no other input has the writes.
- **A member's `snap/db`** is named, and no WAL segment is left beside it.
- **The last WAL chunk** of a continuous archive is missing, and no name of another chunk
  shows its entries.

The manual gives `get`, `keys`, `find`, `history`, `log` and `diff` two further limits,
unless they run with `--salvage`. They need not compare the records with the WAL, or check
the fields and versions of the records. Neither limit covers a data dir whose db has lost
its newest records.

These are faults too:

- An exit code above 2, or an internal error.
- An alarm without damage, unless the time of `--before` or `--at` lies in a pause of the
  archiver, or a command that builds a cluster gets `snap/db` instead of its data dir.
  `get --past` may also refuse a compacted revision, and `find --past` may exit with 2 if
  it searches a continuous archive for a compacted value.
- `recover` exits with 1 or 2 although only files of data dirs are damaged, the WALs of a
  quorum have undamaged ends, and each entry is in an undamaged db of a member or in an
  undamaged WAL record that follows another one.
"""

from itertools import pairwise

from harness.campaign import Result

from damage.commands import READING, Answer
from damage.inputs import Inputs
from damage.life import intact_db, intact_wal
from damage.limits import Limits

# A WAL has an undamaged end if so many of its last records are undamaged.
END_RECORDS = 4
NEEDLESS_ALARM = "recover fails although"


def why_recoverable(inputs: Inputs) -> str | None:
    members = [it for it in inputs.sources if it.kind == "member"]
    if any(it.outer_edits if it in members else it.is_damaged for it in inputs.sources):
        return None
    held: set[int] = set()
    ends = last = 0
    for member in members:
        wal, edits = intact_wal(member.intact), member.wal_edits
        records = [(it, any(edit.hits(it) for edit in edits)) for it in wal.records]
        held |= {it.index for (_, a), (it, b) in pairwise(records) if not (a or b)}
        if not member.db_edits:
            held |= set(range(intact_db(member.db).consistent_index + 1))
        ends += not any(is_hit for _, is_hit in records[-END_RECORDS:])
        last = max(last, wal.last_index)
    quorum = len(inputs.life.members) // 2 + 1
    if ends < quorum or not held >= set(range(1, last + 1)):
        return None
    if sum(not it.wal_edits for it in members) >= quorum:
        return "the WALs of a quorum are undamaged"
    return "the intact parts hold every write"


def judge(inputs: Inputs, answer: Answer, place: str, result: Result) -> None:
    first, wrong = answer.outputs[0], answer.differences
    said = f"exit {first.code}: {first.stderr}"
    for it in answer.outputs:
        if it.code not in (0, 1, 2) or "internal error" in it.stderr + it.stdout:
            result.fault("crash", place, f"exit {it.code}: {it.stderr}")
    is_damaged = any(it.is_damaged for it in inputs.sources)
    is_failure = answer.is_alarm and not answer.may_refuse
    if is_failure and not is_damaged:
        result.fault("alarm without damage", place, said)
    elif (
        is_failure and answer.command == "recover" and (why := why_recoverable(inputs))
    ):
        result.fault(f"{NEEDLESS_ALARM} {why}", place, said)

    if not answer.is_claim:
        result.tally["alarms"] += 1
        result.tally[f"alarms with the right answer: {answer.command}"] += not wrong
        return
    if not wrong:
        result.tally["right answers" + " despite damage" * is_damaged] += 1
        return
    is_reading = answer.command in READING and "--salvage" not in answer.variant
    limits = [it for it in Limits(inputs, is_reading) if it.keys & wrong.keys()]
    unexplained = [k for k in wrong if not any(k in it.keys for it in limits)]
    if unexplained:
        detail = (
            f"{len(wrong)} wrong, such as {unexplained[0]}: {wrong[unexplained[0]]}"
        )
        kind = "outside its gaps" if answer.is_alarm else "without an alarm"
        result.fault(f"wrong answer {kind}: {answer}", place, detail)
    else:
        result.tally[limits[0].reason] += 1
