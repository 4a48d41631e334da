"""Runs the commands on the input of a draw, and judges each of their statements.

Each command runs with text and with JSON output. `recover` also gets an older snapshot.

- false claim: etcd does not behave as predicted, on the files as they are or after the
  `mv` that `doctor` advises. "Can start" is excused if etcd serves wrong data because
  of damage that no file can show.
- offers a downgrade: an older release is said to start on the data of a newer one.
- blames an untouched file: a check fails on a file that was not damaged.
- passes a damaged part, calls a damaged part intact: a check that covers the damage is
  reported as passed, or the text calls that part intact.
- page map is not of the disk: the report's map hides the damage, or has another number
  of pages than the db.
- does not say rebuilt, hides the damage: a command returns data without saying that
  the db on disk is unusable.
- lists a check that notices nothing: with further damage that this check should find,
  the exit code, the findings and the source of the data stay the same.
- denies ...: the line `verified` says that a check was not made, but a further run
  notices a wrong SHA-256 or a changed value.
- no answer, false alarm: the input is intact, but a check does not pass, the exit code
  is not 0, or the output does not say "can start".

The summary counts draws, except that it counts each check, claim and fault.
"""

import re
import shutil
from collections import Counter
from pathlib import Path

from harness.bbolt import DB, Db
from harness.files import copy
from harness.peers import LINES

from statements.behaviour import Behaviour
from statements.draw import Draw
from statements.outputs import (
    Answer,
    Claim,
    ask,
    checks,
    clauses,
    html_section,
    listed_checks,
    moves,
    offered_for_restored_data,
    says,
    says_rebuilt,
    start_claims,
    verified_line,
)
from statements.probes import Probes

COMMANDS = "verify", "info", "doctor", "report", "restore", "save", "compact", "recover"
# The damaged parts for which a check may fail.
PARTS = dict.fromkeys(
    ("trailer", "pages", "records", "keyspace", "members", "archive"), ("db",)
) | {"wal": ("wal",), "snap": ("snap",), "against-wal": ("db", "wal")}
NAMES_DAMAGE = (
    r"damage|corrupt|cannot be (opened|read)|unreadable|unusable|truncated|zeroed"
    r"|\[db-[a-z]+\]|\bdb\b.* is (missing|empty|cut)|\bno db\b|\bmissing db\b"
)
CALLS_INTACT = {
    "db": r"\b(db|pages)\b(, [a-z ]+)* (is|are) (intact|ok)\b|every byte is as it was",
    "wal": r"\b(WAL|log) is (intact|ok)\b",
    "snap": r"\braft snapshots? (is|are) (intact|ok)\b",
}
MAP_SHOWS_DAMAGE = r"<title>(damaged|unreachable|beyond the end)|mark damage"
DENIES_SHA256 = (
    r"\b(no|without( an?| any)?|lacks( an?| any)?) (digest|checksum|sha-?256)"
)
DENIES_VALUES = r"unnoticed|undetected|not be (noticed|detected)|structure only"


class Judge:
    def __init__(self, draw: Draw) -> None:
        self.draw, self.damage = draw, draw.damage
        self.answers: list[Answer] = []
        # The first sentence for each kind of fault and each command.
        self.faults: dict[tuple[str, str], str] = {}
        # What the tally counts, once for each draw.
        self.counted: set[str] = set()
        self.tally = Counter[str]()
        self.moved: dict[tuple[tuple[str, ...], ...], Behaviour] = {}

    def fault(self, kind: str, answer: Answer, sentence: str) -> None:
        key = kind, " ".join([answer.command, *answer.inputs])
        self.faults.setdefault(key, f"{answer}: {sentence}")

    def judge(self) -> None:
        draw = self.draw
        requests: list[tuple[str, ...]] = [(it, draw.input.name) for it in COMMANDS]
        if draw.is_data_dir:
            copy(draw.older, draw.work / draw.older.name)
            requests.append(("recover", draw.input.name, draw.older.name))
        self.answers = [
            ask(draw.programs.etcdsnap, draw.work, *request, is_json=is_json)
            for request in requests
            for is_json in (False, True)
        ]
        self.starts()
        for answer in self.answers:
            if answer.exit_code not in (0, 1, 2):
                self.fault("crash", answer, f"exit {answer.exit_code}: {answer.text!r}")
            self.checks(answer)
            self.page_map(answer)
            self.words(answer)
            self.rebuilt(answer)
            self.moves(answer)
        for text, document in zip(self.answers[::2], self.answers[1::2]):
            if text.command in ("restore", "recover") and document.has_written:
                self.verified(text, document)
        if not self.damage.part:
            self.undamaged()
        if self.damage.hidden:
            self.counted.add(f"no file can show: {self.damage.hidden}")
        self.tally.update(self.counted)

    def starts(self) -> None:
        """Judges the claims on the own release, and those on one other release."""
        draw, own = self.draw, self.draw.release
        claims = [(it, claim) for it in self.answers for claim in start_claims(it, own)]
        definite = "starts", "fails", "wrong-data"
        others = {it.release for _, it in claims if it.outcome in definite} - {own}
        candidates = [it for it in LINES if it in others]
        started = [own, *draw.rng.sample(candidates, min(1, len(candidates)))]
        seen = draw.behaviour(own)
        self.counted.add(f"etcd of the own release: {seen.what}")
        for answer, claim in claims:
            said = f'{claim.release} {claim.outcome}: "{claim.words}"'
            if claim.outcome == "starts" and claim.release < own:
                self.fault("offers a downgrade", answer, said)
            elif claim.outcome == "unsupported" and claim.release >= own:
                self.fault("calls a release a downgrade", answer, said)
            elif claim.outcome in definite and claim.release in started:
                self.compare(answer, claim, draw.behaviour(claim.release), said)
        for command in ("info", "doctor") if draw.is_data_dir else ("info",):
            outcomes = {
                claim.outcome
                for answer, claim in claims
                if (answer.command, claim.release) == (command, own)
            }
            said = " and ".join(sorted(outcomes)) or "no claim"
            self.counted.add(f"{command} on the own release: {said}")
        for answer in self.answers:
            for release in offered_for_restored_data(answer):
                if release < own:
                    sentence = f"{release} for its output"
                    self.fault("offers a downgrade", answer, sentence)

    def compare(self, answer: Answer, claim: Claim, seen: Behaviour, said: str) -> None:
        self.tally["claims that a real etcd has judged"] += 1
        if seen.confirms(claim.outcome):
            return
        is_unseen = self.damage.hides_wrong_data and seen.what == "served wrong"
        if is_unseen and claim.outcome == "starts":
            self.counted.add("excused: etcd served wrong data that no file can show")
        else:
            self.fault(f"false claim: {claim.outcome}", answer, f"{said}; etcd {seen}")

    def moves(self, answer: Answer) -> None:
        """Advice to move files of a member away says that it starts without them."""
        draw = self.draw
        if answer.command != "doctor" or not (advised := moves(answer)):
            return
        if advised not in self.moved:
            data_dir = draw.work / "moved" / draw.input.name
            copy(draw.input, data_dir)
            for *sources, target in advised:
                for source in sources:
                    files = list(data_dir.glob(inside(source, data_dir)))
                    if not files:
                        self.fault("moves a missing file", answer, source)
                    for file in files:
                        shutil.move(file, data_dir / inside(target, data_dir))
            seen = draw.servers.behaviour(draw.release, data_dir, draw.written)
            self.moved[advised] = seen
            shutil.rmtree(data_dir)
        words = "; ".join(" ".join(["mv", *it]) for it in advised)
        claim = Claim(draw.release, "starts", words)
        self.counted.add("starts after the advised mv")
        self.compare(answer, claim, self.moved[advised], f"after {words}")

    def checks(self, answer: Answer) -> None:
        if answer.command not in ("verify", "report"):
            return
        listed = {it.name: it for it in checks(answer)}
        self.tally["checks"] += len(listed)
        if not listed:
            self.counted.add(f"{answer.command} lists no checks")
        for check in listed.values():
            if check.name not in PARTS:
                self.fault("unknown check", answer, str(check))
            elif check.result == "failed" and self.damage.part not in PARTS[check.name]:
                self.fault("blames an untouched file", answer, str(check))
        covered_by = list(self.damage.covered_by)
        # A crash can tear one meta page, so it is enough if the output mentions it.
        names_meta = says(r"\bmeta( page|-|s\b| [01])", "\n".join(answer.lines))
        if "meta page" in self.damage.kind and not names_meta:
            covered_by.append(("pages",))
        for group in covered_by:
            covering = [listed[it] for it in group if it in listed]
            # `sound` follows the exit code, which a warning does not change.
            is_called_sound = covering and answer.json.get("sound")
            if covering and all(it.result == "passed" for it in covering):
                self.fault("passes a damaged part", answer, str(covering[0]))
            elif is_called_sound and all(it.result != "warning" for it in covering):
                self.fault("passes a damaged part", answer, '"sound": true')
            elif not covering and answer.command == "verify":
                self.counted.add("no listed check covers the damage")

    def page_map(self, answer: Answer) -> None:
        drawn = html_section(answer, "map")
        if not (pages := re.search(r'data-pages="(\d+)"', drawn)):
            return
        shows_damage = says(MAP_SHOWS_DAMAGE, drawn)
        if self.damage.breaks_db and not shows_damage:
            self.fault("page map is not of the disk", answer, "no page is damaged")
        elif self.damage.part != "db":
            intact = self.draw.intact
            count = Db(intact / DB if intact.is_dir() else intact).high_water_mark
            if says(r"<title>damaged", drawn):
                self.fault("blames an untouched file", answer, "a page is damaged")
            elif int(pages[1]) != count:
                sentence = f"it has {pages[1]} pages, the db has {count}"
                self.fault("page map is not of the disk", answer, sentence)

    def words(self, answer: Answer) -> None:
        damage = self.damage
        covering = {name for group in damage.covered_by for name in group}
        # Without the other check, the WAL or the db by itself does look intact.
        is_plain = bool(covering - {"against-wal", "archive"})
        is_plain &= ("wal", "against-wal") not in damage.covered_by
        for clause in clauses(answer):
            is_about_backup = says(r"\bthe backup\b", clause)
            if answer.command == "verify" and self.draw.is_data_dir and is_about_backup:
                self.fault("calls a data dir a backup", answer, clause)
            if (
                is_plain
                and len(answer.inputs) == 1
                and says(CALLS_INTACT[damage.part], clause)
                and not says(r"\b(rebuilt|recovered|restored|if|once)\b", clause)
            ):
                self.fault("calls a damaged part intact", answer, clause)

    def rebuilt(self, answer: Answer) -> None:
        damage = self.damage
        if says_rebuilt(answer) and (damage.part != "db" or not self.draw.is_data_dir):
            self.fault("says rebuilt of a usable db", answer, "rebuilt")
        if not (damage.breaks_db and self.draw.is_data_dir):
            return
        # A command that only reads has the data if `save` has them.
        saved = any(it.has_written for it in self.answers if it.command == "save")
        only_reads = answer.command in ("verify", "info", "doctor", "report")
        if not (saved and answer.exit_code < 2 if only_reads else answer.has_written):
            return
        if self.draw.has_complete_wal and not says_rebuilt(answer):
            self.fault("does not say rebuilt", answer, "the data came from the WAL")
        if not any(says(NAMES_DAMAGE, it) for it in answer.lines):
            self.fault("hides the damage", answer, "nothing names the damage of the db")

    def verified(self, text: Answer, document: Answer) -> None:
        probes = Probes(self.draw, document)
        for check in listed_checks(document):
            if probes.has_no_part_for(check):
                self.fault("lists a check without its input", document, check)
                continue
            noticed = probes.notices(check)
            how = "not probed" if noticed is None else "probed"
            self.tally[f"listed checks, {how}: {check}"] += 1
            if noticed is False:
                self.fault("lists a check that notices nothing", document, check)
        for answer in text, document:
            line = verified_line(answer)
            if not line:
                self.fault("no answer", answer, "it does not say what was verified")
            if says(DENIES_SHA256, line) and probes.notices("sha256"):
                self.fault("denies the SHA-256", answer, line)
            # A value of which no file has a copy cannot be checked, so that denies nothing.
            if not says(DENIES_VALUES, line) or says(r"\bunless .*intact copy\b", line):
                continue
            places = ["against-wal"]
            if not says(r"\b(older|other|earlier|newest)\b", line):
                places.append("newest-against-wal")
            if any(map(probes.notices_a_value, places)):
                self.fault("denies that it notices changed values", answer, line)

    def undamaged(self) -> None:
        """Silence and "unknown" are never false, so an intact input must get answers."""
        draw = self.draw
        seen = draw.behaviour(draw.release)
        assert seen.confirms("starts"), f"on an undamaged input, etcd {seen}"
        for answer in self.answers:
            claims = start_claims(answer, draw.release)
            outcomes = {it.outcome for it in claims if it.release == draw.release}
            must_say = ["info", "doctor"] if draw.is_data_dir else ["info"]
            if answer.command in must_say and outcomes != {"starts"}:
                self.fault("no answer", answer, f"it says {sorted(outcomes)}")
            results = {it.name: it.result for it in checks(answer)}
            # The text of `verify` omits most checks that have passed.
            is_full_list = answer.command == "verify" and answer.json
            if answer.command == "report" or is_full_list:
                for name in ["pages", "wal"] if draw.is_data_dir else ["pages"]:
                    if results.get(name) != "passed":
                        self.fault("no answer", answer, f"{name} has not passed")
            if answer.command == "report" and not html_section(answer, "map"):
                self.fault("no answer", answer, "the report has no page map")
            if answer.exit_code:
                self.fault("false alarm", answer, f"exit {answer.exit_code}")


def inside(path: str, data_dir: Path) -> str:
    """A printed path, which begins at the data dir or at its parent, from the data dir."""
    relative = path.removeprefix(f"{data_dir.name}/")
    assert not Path(relative).is_absolute() and ".." not in Path(relative).parts, path
    return relative
