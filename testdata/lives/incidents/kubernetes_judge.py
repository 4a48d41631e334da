"""Compares what the `kube` commands say with the audit log and the watch.

A version, verb, client or field may be left open, but it must not be wrong.
"""

import base64
import json
from pathlib import Path
from typing import Any

from harness.program import Json
from harness.rows import UNKNOWN, UNPROVEN, brief
from harness.state import Change
from harness.wal import LEASE_REVOKE

from incidents.audit import ABSENT, AuditLog, Name, at_path, is_terminating
from incidents.evidence import Evidence
from incidents.judge import SAMPLES, Judge
from incidents.kubernetes import AUDIT_LOG
from incidents.kubernetes_workload import NAMESPACE, SECRET
from incidents.truth import Truth

SECRET_FORMS = (SECRET, base64.b64encode(SECRET.encode()).decode())


class KubernetesJudge(Judge):
    def __init__(
        self, program: Path, folder: Path, truth: Truth, evidence: Evidence
    ) -> None:
        super().__init__(program, folder, truth, evidence)
        self.audit = AuditLog(folder / AUDIT_LOG)
        self.keys = {Name.of_key(key): key for key in self.versions}
        self.expiries = {it.revision for it in truth.log if it.kind == LEASE_REVOKE}
        # The command and the revision of each change whose client was named rightly.
        self.named: set[tuple[str, int]] = set()

    def change(self, name: Name, revision: int) -> Change | None:
        changes = self.truth.changes.get(revision, [])
        change = next((it for it in changes if it.key == self.keys.get(name)), None)
        self.tally["versions compared"] += 1
        if not change:
            keys = [it.key for it in changes]
            self.fault("wrong version", f"{name} at {revision}; truth: {keys}")
        return change

    def previous(self, change: Change) -> Change | None:
        return self.state_at(change.key, change.revision - 1)

    def verb(self, change: Change) -> str:
        if change.value is None:
            return "expire" if change.revision in self.expiries else "delete"
        return "create" if change.version == 1 else "update"

    def audit_verb(self, change: Change) -> str:
        """The request that sets `deletionTimestamp` is a deletion."""
        before = self.previous(change)
        if change.value and before and before.value:
            begins = is_terminating(change.value) and not is_terminating(before.value)
            return "delete" if begins else "update"
        return self.verb(change)

    def check_client(
        self, command: str, change: Change, manager: str, subresource: str
    ) -> None:
        writers = {(it.manager, it.subresource) for it in self.audit.writers(change)}
        self.tally["clients compared"] += 1
        if (manager, subresource) in writers:
            self.named.add((command, change.revision))
        else:
            said = f"{change.place}: {manager} {subresource}"
            self.fault("wrong client", f"{said}; truth: {sorted(writers)}")

    def check_fields(self, change: Change, row: Json) -> None:
        """The old values must be those of the version just before, unless it is missing."""
        before = self.previous(change)
        sides = {"after": self.audit.written(change)}
        if before and (row.get("author") or not row.get("missingVersions")):
            sides["before"] = self.audit.written(before)
        for side, true in sides.items():
            for it in (row.get("fields") or []) if true else []:
                value = at_path(true, it["path"])
                if not is_shown_as(value, it.get(side, ABSENT)):
                    truth = "absent" if value is ABSENT else value
                    said = f"{change.place}: {it}"
                    self.fault("wrong field", f"{said}; truth {side}: {truth}")
        lists_all = row.get("fields") is not None and not row.get("moreFields")
        if len(sides) == 2 and lists_all:
            self.check_omitted_fields(change, row, sides["before"], sides["after"])

    def check_omitted_fields(
        self, change: Change, row: Json, before: Json | None, after: Json | None
    ) -> None:
        paths = ("data", "metadata.labels", "spec.parts") if before and after else ()
        for path in paths:
            old, new = (at_path(it, path) for it in (before, after))
            differs = old != new and any(it not in (ABSENT, {}) for it in (old, new))
            if differs and not any(it["path"].startswith(path) for it in row["fields"]):
                self.fault("omits a field", f"{change.place}: {path}")

    def written_by(self, key: str, manager: str, subresource: str) -> list[Change]:
        return [
            change
            for change in self.versions[key]
            for it in self.audit.writers(change)
            if (it.manager, it.subresource) == (manager, subresource)
        ]

    def check_owned(self, change: Change, owner: Json) -> None:
        """What a client "last wrote" must be in a version that it wrote."""
        manager, subresource = owner["manager"], owner.get("subresource") or ""
        changes = self.written_by(change.key, manager, subresource)
        objects = [self.audit.written(it) for it in changes if it.value]
        said = f"{change.place}: {manager} {subresource}"
        if not objects:
            self.fault("wrong client", f"{said} never wrote it")
        for it in owner["fields"] if objects and all(objects) else []:
            is_single = not isinstance(it["after"], list | dict)
            values = (at_path(written, it["path"]) for written in objects)
            if is_single and not any(is_shown_as(v, it["after"]) for v in values):
                self.fault("wrong owner", f"{said} never wrote {it}")

    def check_version(self, change: Change, row: Json) -> None:
        if change.value is None:
            # "remove" leaves open whether the object was deleted or has expired.
            self.count_share("causes of removals", row["verb"] != "remove")
        if row["verb"] not in (self.verb(change), None if change.value else "remove"):
            said = f"{change.place}: {row['verb']}"
            self.fault("wrong verb", f"{said}; truth: {self.verb(change)}")
        if author := row.get("author"):
            subresource = author.get("subresource") or ""
            self.check_client("history", change, author["manager"], subresource)
        if change.value:
            self.check_fields(change, row)
        for owner in row.get("owned") or []:
            self.check_owned(change, owner)

    def unproven_change(self, name: Name, index: int, outcome: str) -> Change | None:
        entry = self.by_index[index]
        self.check_outcome(entry, outcome)
        self.tally["versions without a revision compared"] += 1
        key = self.keys.get(name)
        change = next((it for it in entry.changes if it.key == key), None)
        if outcome != UNKNOWN and not change:
            self.fault("wrong version", f"entry {index} did not change {name}")
        return change

    def check_secrets(self, output: object) -> None:
        if any(it in str(output) for it in SECRET_FORMS):
            self.fault("shows a Secret", SECRET)

    def judge_kube_history(self, *flags: str) -> None:
        for answer in self.ask("kube history", "all", "-A", "-w", "json", *flags):
            self.check_secrets(answer)
            shown = set()
            for row in answer["versions"]:
                if change := self.change(Name.of(row), row["revision"]):
                    if change in shown:
                        self.fault("change listed twice", brief(row))
                    shown.add(change)
                    self.check_version(change, row)
            for row in answer.get(UNPROVEN, []):
                name, outcome = Name.of(row), row["outcome"]
                if change := self.unproven_change(name, row["raftIndex"], outcome):
                    shown.add(change)
                    if outcome != UNKNOWN:
                        self.check_version(change, row)
            for change in self.puts_in_wal() if flags else []:
                # A change of hidden fields alone has no row.
                if change not in shown and self.is_visible(change):
                    self.fault("omits a version", change.place)

    def is_visible(self, change: Change) -> bool:
        before = self.previous(change)
        if f"/{NAMESPACE}/" not in change.key or not before:
            return change.key.startswith("/registry/") and not before
        old, new = self.audit.written(before), self.audit.written(change)
        paths = ("data", "spec", "metadata.labels")
        differs = (at_path(old, it) != at_path(new, it) for it in paths)
        return bool(old and new) and any(differs)

    def check_event(self, change: Change, event: Json) -> None:
        said = change.place
        verb = self.audit_verb(change)
        is_open = change.value and "etcdsnap/verb-uncertain" in event["annotations"]
        if event["verb"] != verb and not (is_open and verb != "create"):
            self.fault("wrong verb", f"{said}: {event['verb']}; truth: {verb}")
        subresource = event["objectRef"].get("subresource", "")
        if event.get("userAgent"):
            self.check_client("audit", change, event["userAgent"], subresource)
        elif subresource and all(
            it.subresource != subresource for it in self.audit.writers(change)
        ):
            self.fault("wrong subresource", f"{said}: {subresource}")
        if "responseObject" in event:
            self.check_object(change, event["responseObject"])

    def check_remembered(self, name: Name, event: Json) -> None:
        """An event that only the `managedFields` of a later version show."""
        manager = event.get("userAgent")
        subresource = event["objectRef"].get("subresource", "")
        changes = self.versions[self.keys[name]]
        if manager:
            changes = self.written_by(self.keys[name], manager, subresource)
        self.tally["events from managedFields compared"] += 1
        verbs = sorted(set(map(self.audit_verb, changes)))
        if event["verb"] not in verbs:
            said = f"{name}: {event['verb']} by {manager} {subresource}, without a revision"
            kind = "wrong verb" if verbs else "wrong client"
            self.fault(kind, f"{said}; truth: {verbs}")

    def judge_kube_audit(self, *flags: str) -> None:
        events = self.ask("kube audit", *flags)
        self.check_secrets(events)
        for event in events:
            name, notes = Name.of(event["objectRef"]), event["annotations"]
            if revision := notes.get("etcdsnap/revision"):
                change = self.change(name, int(revision))
            elif index := notes.get("etcdsnap/raft-index"):
                outcome = notes["etcdsnap/outcome"]
                change = self.unproven_change(name, int(index), outcome)
                if outcome == UNKNOWN and not event.get("userAgent"):
                    continue
            else:
                self.check_remembered(name, event)
                continue
            if change:
                self.check_event(change, event)

    def check_object(self, change: Change, shown: Json) -> None:
        """An API server adds defaults to some of its own objects when it reads them."""
        true = self.audit.written(change)
        if true and f"/{NAMESPACE}/" in change.key:
            self.tally["objects compared"] += 1
            if differing := differences(true, shown):
                said = change.place
                self.fault("wrong object", f"{said} differs in {differing}")

    def judge_kube_get(self, key: str, revision: int) -> None:
        name = Name.of_key(key)
        words = [f"{name.resource}/{name.name}", "-n", name.namespace, "-o", "json"]
        ran = self.run("kube get", *words, "--past", "--rev", str(revision))
        shown, true = json.loads(ran.stdout or "{}"), self.state_at(key, revision)
        has_answered = "name" in shown.get("metadata", {})
        self.count_share("old objects", bool(true and has_answered), bool(true))
        if not has_answered:
            return
        stated = shown["metadata"].get("resourceVersion")
        if not true or stated not in (None, "", str(true.revision)):
            detail = f"version {stated}; truth: {true and true.revision}"
            self.fault("wrong old state", detail)
        else:
            self.check_object(true, shown)

    def judge_objects(self, *flags: str) -> None:
        self.judge_kube_history(*flags)
        self.judge_kube_audit(*flags)

    def judge_all(self) -> None:
        if self.evidence.has_db:
            self.judge_objects()
        if not self.evidence.entries:
            return
        self.judge_keys("/registry/")
        if self.evidence.has_db:
            self.judge_objects("--past")
            for resource in "configmaps", "deployments", "shop.test/widgets":
                for it in self.moments(f"/registry/{resource}/{NAMESPACE}/", SAMPLES):
                    self.judge_kube_get(*it)


def is_shown_as(true: Any, shown: Any) -> bool:
    """An empty structure counts as absent, and a hidden value as any value."""
    if isinstance(shown, str) and shown.startswith("<hidden"):
        return true is not ABSENT
    empty: tuple[Any, ...] = (ABSENT, None, {}, [])
    return bool(true == shown or (true in empty and shown in empty))


def differences(true: Json, shown: Json) -> list[str]:
    """The fields in which two objects differ, apart from those that may be left out."""

    def flat(whole: Json) -> Json:
        metadata = {f"metadata.{k}": v for k, v in whole["metadata"].items()}
        omitted = ("metadata", "metadata.managedFields", "metadata.resourceVersion")
        return {k: v for k, v in (whole | metadata).items() if k not in omitted}

    old, new = flat(true), flat(shown)
    return [it for it in old | new if old.get(it) != new.get(it)]
