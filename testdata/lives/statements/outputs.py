"""Runs etcdsnap, and reads its statements from text, JSON and HTML."""

import html
import json
import re
import shlex
import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness.program import Json, run

OUTPUT, REPORT = "written", "report.html"
ARGUMENTS = {
    "report": ["--output", REPORT],
    "restore": ["--data-dir", OUTPUT],
    "recover": ["--data-dir", OUTPUT],
    "save": [OUTPUT],
    "compact": [OUTPUT],
}
# In a pipe, etcdsnap wraps its paragraphs at this column.
WIDTH = 200
VERSION = r"\b(3\.\d+)(?:\.\d+)?"
FAILS_TO_START = r"(cannot|does not|will not|would not) start|^refused by"
WRONG_DATA = r"serves? (wrong|incorrect|incomplete)|(wrong|incorrect|incomplete) data"


@dataclass(frozen=True)
class Answer:
    """One run. `text` has both streams, but not the JSON document."""

    command: str
    inputs: tuple[str, ...]
    is_json: bool
    exit_code: int
    text: str
    json: Json
    html: str
    has_written: bool

    def __str__(self) -> str:
        return " ".join([self.command, *self.inputs, *["-w json"] * self.is_json])

    @property
    def lines(self) -> list[str]:
        """The paragraphs of the text and of the report, and the strings of the JSON."""
        return [*unwrapped(self.text), *html_lines(self.html), *strings(self.json)]


def ask(program: Path, cwd: Path, command: str, *inputs: str, is_json: bool) -> Answer:
    words = [command, *inputs, *ARGUMENTS.get(command, []), *["-w", "json"] * is_json]
    ran = run(program, *words, cwd=cwd)
    output, report = cwd / OUTPUT, cwd / REPORT
    answer = Answer(
        command,
        inputs,
        is_json,
        ran.code,
        ran.stderr if is_json else ran.stderr + ran.stdout,
        json.loads(ran.stdout) if is_json and ran.stdout.strip() else {},
        report.read_text() if report.exists() else "",
        output.exists(),
    )
    shutil.rmtree(output, ignore_errors=True)
    output.unlink(missing_ok=True)
    report.unlink(missing_ok=True)
    return answer


def unwrapped(text: str) -> list[str]:
    """A line continues a paragraph if it is indented more, and did not fit before."""
    lines, previous = [""], ""
    for line in text.splitlines():
        word = "".join(line.split()[:1])
        is_indented = indent(line) > indent(lines[-1])
        if word and is_indented and len(f"{previous} {word}") > WIDTH - len(" \\"):
            lines[-1] = lines[-1].removesuffix(" \\") + " " + line.strip()
        else:
            lines.append(line)
        previous = line
    return lines


def indent(line: str) -> int:
    return len(line) - len(line.lstrip())


def plain(markup: str) -> str:
    return html.unescape(re.sub(r"<[^>]*>", "", markup))


def html_lines(page: str) -> list[str]:
    page = re.sub(r"<(style|script|svg)\b.*?</\1>", "", page, flags=re.DOTALL)
    blocks = re.sub(r"</?(p|li|pre|div|h\d|t[dr]|d[dt])\b", r"\n<", page)
    return plain(blocks).split("\n")


def strings(value: Any) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict):
        # The reasons in these fields belong to an outcome, which is judged by itself.
        judged_apart = "servers", "start"
        yield from strings([v for k, v in value.items() if k not in judged_apart])
    elif isinstance(value, list):
        for it in value:
            yield from strings(it)


def clauses(answer: Answer) -> Iterator[str]:
    for line in answer.lines:
        if not line.startswith("Can be started by"):
            yield from re.split(r"; |\. |, but ", line.strip())


def says(pattern: str, text: str) -> bool:
    return bool(re.search(pattern, text, re.IGNORECASE))


@dataclass(frozen=True)
class Check:
    name: str
    # "passed", "warning", "failed" or "skipped".
    result: str
    detail: str

    def __str__(self) -> str:
        return f"{self.name} {self.result}: {self.detail}"


def checks(answer: Answer) -> list[Check]:
    """The checks of `verify` or of a report."""
    marks = {"ok": "passed", "WARN": "warning", "BAD": "failed", "skip": "skipped"}
    row = rf"^ +([a-z-]+) +({'|'.join(marks)})\b *(.*)"
    rows = re.findall(row, answer.text, re.MULTILINE)
    names = {"checksum": "trailer", "compression": "archive", "unused": "strays"}
    found = [(names.get(it, it), marks[mark], detail) for it, mark, detail in rows]
    for it in answer.json.get("checks", []):
        result = it.get("status") or ("passed" if it["sound"] else "failed")
        found.append((it["name"], result, it["detail"]))
    for row in html_section(answer, "checks").split("<tr>")[1:]:
        results = "OK|warning|failed|skipped"
        cells = re.search(rf'data-check="(.*?)".*?>({results})<(.*)', row)
        assert cells, f"a row of the report's checks cannot be read: {row}"
        result = "passed" if cells[2] == "OK" else cells[2]
        found.append((cells[1], result, plain("<" + cells[3])))
    return [
        Check(name, "skipped" if detail.startswith("not checked") else result, detail)
        for name, result, detail in found
    ]


def html_section(answer: Answer, name: str) -> str:
    return answer.html.partition(f'<section id="{name}"')[2].partition("</section>")[0]


@dataclass(frozen=True)
class Claim:
    """What a release is said to do with the input."""

    release: str
    # "starts", "fails", "wrong-data", "unknown" or "unsupported".
    outcome: str
    words: str


def start_claims(answer: Answer, own: str) -> list[Claim]:
    """A statement that names no release is about `own`."""
    claims = [*sentence_claims(answer, own), *row_claims(answer, own)]
    members = answer.json.get("members") if answer.command == "doctor" else None
    starts = [it["start"] for it in members or [] if it.get("start")]
    for it in [*(answer.json.get("servers") or []), *starts]:
        outcome = it.get("outcome") or ("starts" if it["starts"] else "fails")
        release = re.match(VERSION, it["version"] or own)
        assert release, it
        claims.append(Claim(release[1], outcome, json.dumps(it)))
        if it.get("starts") and outcome != "starts":
            claims.append(Claim(release[1], "starts", json.dumps(it)))
    return claims


def sentence_claims(answer: Answer, own: str) -> Iterator[Claim]:
    for clause in clauses(answer):
        named = re.findall(VERSION, re.sub(r"\(.*?\)", "", clause))
        if says(r"\b(restored|recovered|new) (data|cluster|member)", clause):
            continue
        failure = re.search(FAILS_TO_START, clause, re.IGNORECASE)
        outcomes, has_condition = [], says(r"\b(after|once|if)\b", clause)
        if failure and not says(r"\b(if|when|unless)\b", clause[: failure.start()]):
            outcomes.append("fails")
        if says(r"would serve wrong data", clause):
            outcomes.append("wrong-data")
        elif says(r"\bwhether\b.*\bstart", clause):
            outcomes = ["unknown"] if says(r"unknown|not known|cannot", clause) else []
        elif says(r"\bcan start|^(?-i:HEALTHY)", clause) and not has_condition:
            outcomes.append("starts")
        for release in named or [own]:
            yield from (Claim(release, it, clause) for it in outcomes)


def row_claims(answer: Answer, own: str) -> Iterator[Claim]:
    """Reads a row such as "3.6.16, 3.7.3; not 3.5.35 (the cluster version is 3.6.0)"."""
    lines = (it for it in unwrapped(answer.text) if it.startswith("Can be started by"))
    row = next(lines, "").partition(":")[2].strip()
    reasons = r"\((?:[^()]|\([^()]*\))*\)"
    for group in re.findall(rf"(?:[^;(]|{reasons})+", row):
        label = re.sub(rf"{reasons}|{VERSION}|,|\band\b", "", group).strip()
        for found in re.finditer(rf"{reasons}|{VERSION}", group):
            if not (release := found[1]):
                continue
            reason = re.search(reasons, group[found.end() :])
            words = f"{label} {reason[0] if reason else ''}"
            if says(r"unknown(?! (page|type))|not known|cannot tell", words):
                outcome = "unknown"
            elif not label and not says(rf"{WRONG_DATA}|downgrade", words):
                outcome = "starts"
            elif release < own:
                outcome = "unsupported"
            else:
                outcome = "wrong-data" if says(WRONG_DATA, words) else "fails"
            yield Claim(release, outcome, f"Can be started by: {row}")


def offered_for_restored_data(answer: Answer) -> list[str]:
    """The releases of which `restore` or `recover` says that they start its output."""
    lists = re.findall(r"these do: ([\d., ]+)", "\n".join(unwrapped(answer.text)))
    return re.findall(VERSION, " ".join(lists))


def moves(answer: Answer) -> tuple[tuple[str, ...], ...]:
    """The arguments of each `mv` within the data dir that `doctor` advises first."""
    steps = [it for it in answer.json.get("next", []) if not it.get("onlyIf")]
    commands = [it.get("command") or "" for it in steps]
    for line in unwrapped(answer.text):
        if says(r"^(only )?if ", line):
            break
        commands.append(line.strip())
    parts = (it.strip() for line in commands for it in re.split(r"&&|;", line))
    return tuple(
        tuple(word for word in shlex.split(it)[1:] if not word.startswith("-"))
        for it in parts
        if it.startswith("mv ") and "member/" in it
    )


def verified_line(answer: Answer) -> str:
    lines = (it for it in unwrapped(answer.text) if it.lstrip().startswith("verified:"))
    return answer.json.get("verified") or next(lines, "").partition(":")[2].strip()


def listed_checks(answer: Answer) -> list[str]:
    """Release 0.1.5 has no field `checked`, and names two checks in its line."""
    if "checked" in answer.json:
        return list(answer.json["checked"])
    return [it for it in ("sha256", "structure") if it in verified_line(answer)]


def says_rebuilt(answer: Answer) -> bool:
    if answer.is_json:
        members = answer.json.get("members") if answer.command == "doctor" else []
        return any("rebuilt" in it for it in [answer.json, *(members or [])])
    return any(it.lstrip().startswith("rebuilt:") for it in answer.text.splitlines())
