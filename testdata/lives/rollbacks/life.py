"""One life of a cluster: nightly backups, up to three restores, staging and a lost db.

Each member has its own directory, which stands for its machine. These are faults:

- The cluster starts at or below a revision that a client has seen, although the
  restore had evidence. That is a backup of the timeline with the highest revision beside
  the input, or one of its data dirs beside a target. Lives without it are counted.
- A client can still read at a revision from before the restore.
- The first restore is refused, or a later one is refused with flags that do not work.
- `doctor` does not call an intact cluster healthy, or tells it to recover.
- After a db is lost, `recover` fails or lacks a write since the last restore. It may
  warn of a later backup of the staging copy, which looks like a further rollback,
  and of a revision that a restore without evidence has really lowered.
- The backups of the staging copy remove one of production.
"""

import json
import random
import re
import shutil
import time
from dataclasses import dataclass, field
from pathlib import Path

from harness.campaign import Result
from harness.client import Refused
from harness.cluster import FAST_ELECTIONS, NO_FSYNC, Cluster, Member
from harness.peers import Release
from harness.program import Output, run
from harness.state import encoded

FLAGS = (*FAST_ELECTIONS, NO_FSYNC)
ADVISED_FLAGS = r"--initial-cluster-token\s+\S+\s+--bump-revision\s+\d+"


@dataclass
class Timeline:
    """The cluster between two restores."""

    highest_revision: int = 0
    backups: list[Path] = field(default_factory=list)
    has_old_dirs: bool = False


class Life:
    def __init__(
        self,
        rng: random.Random,
        etcdsnap: Path,
        release: Release,
        work: Path,
        result: Result,
    ) -> None:
        self.rng, self.etcdsnap, self.release = rng, etcdsnap, release
        self.work, self.result, self.place = work, result, ""
        self.backups = work / "backups"
        self.backups.mkdir()
        names = ["cp1", "cp2", "cp3"][: rng.choice([1, 3, 3])]
        self.cluster = Cluster([self.machine(it) for it in names], FLAGS)
        self.timelines = [Timeline()]
        self.last_restored: Path | None = None
        self.staged: list[Path] = []
        self.transcript: list[str] = []
        self.last_save = 0.0
        self.has_repeated = False

    def machine(self, name: str) -> Member:
        # Two levels keep the machines from seeing each other's data dirs.
        disk = self.work / name / "var" / "lib"
        disk.mkdir(parents=True)
        return Member(name, disk / "etcd", self.release)

    def type(self, *words: str | Path) -> Output:
        output = run(self.etcdsnap, *words, cwd=self.work)
        said = (output.stderr + output.stdout)[:4000]
        self.transcript += [f"$ {output.command}  # exit {output.code}", said]
        return output

    def fault(self, kind: str, detail: object = "") -> None:
        self.result.fault(kind, self.place, detail)

    def play(self) -> None:
        self.cluster.start()
        for _ in range(self.rng.randint(2, 4)):
            self.night()
        restores = self.rng.randint(1, 3)
        staging_before = self.rng.randint(0, restores)
        for number in range(restores):
            if number == staging_before:
                self.stage()
            self.write(self.cluster)
            self.restore()
            for _ in range(self.rng.randint(0, 2)):
                self.night()
            self.write(self.cluster)
            self.check_intact_cluster()
        if staging_before == restores:
            self.stage()
        self.lose_db()

    def write(self, cluster: Cluster) -> None:
        client = cluster.first.client
        for _ in range(self.rng.randint(3, 25)):
            key = encoded(f"/app/{self.rng.randrange(self.rng.choice([6, 40]))}")
            if self.rng.random() < 0.15:
                client.call("kv/deleterange", key=key)
            else:
                client.call("kv/put", key=key, value=encoded(str(self.rng.random())))
        client.call("kv/put", key=encoded("/lock"), value=encoded("held"))
        if self.rng.random() < 0.3:
            client.compact(client.revision())
        if cluster is self.cluster:
            self.timelines[-1].highest_revision = client.revision()

    def save(self, cluster: Cluster, keep: int) -> Path:
        # The names of backups count whole seconds.
        time.sleep(max(0, self.last_save + 1.05 - time.monotonic()))
        before = set(self.backups.iterdir())
        keep_flag = f"--keep-last={keep}"
        self.type("save", *cluster.first.connection(), "backups/", keep_flag).checked()
        self.last_save = time.monotonic()
        return (set(self.backups.iterdir()) - before).pop()

    def night(self) -> None:
        self.write(self.cluster)
        self.timelines[-1].backups.append(self.save(self.cluster, 3))

    def production_backups(self) -> list[Path]:
        return [it for each in self.timelines for it in each.backups if it.exists()]

    def stage(self) -> None:
        """Restores the newest backup elsewhere, and backs it up to the same directory."""
        production = self.production_backups()
        with Cluster([self.machine("staging")], FLAGS) as staging:
            self.restore_member(staging, staging.first, production[-1]).checked()
            staging.start()
            for _ in range(2):
                self.write(staging)
                self.staged.append(self.save(staging, 1))
        if production != self.production_backups():
            self.fault("the staging copy removes a backup of production")

    def restore_member(
        self, cluster: Cluster, member: Member, backup: Path, *flags: str
    ) -> Output:
        identity = cluster.identity(member)[:3]
        return self.type("restore", backup, *identity, "--data-dir", member.dir, *flags)

    def restore(self) -> None:
        backups = self.production_backups()
        if self.last_restored in backups and self.rng.random() < 0.3:
            backups = [self.last_restored]
        backup = self.last_restored = self.rng.choice(backups)
        is_beside_others = self.rng.random() < 0.8
        if not is_beside_others:
            folder = self.work / f"copy-{len(self.timelines)}"
            folder.mkdir()
            backup = Path(shutil.copy2(backup, folder))

        self.set_data_aside()
        if self.rng.random() < 0.5:
            self.restore_in_one_run(backup)
        else:
            self.restore_node_by_node(backup)
        self.cluster.start()
        self.check_revision(is_beside_others)
        self.timelines.append(Timeline())

    def set_data_aside(self) -> None:
        self.cluster.stop()
        is_kept = self.timelines[-1].has_old_dirs = self.rng.random() < 0.7
        for member in self.cluster.members:
            if is_kept:
                member.dir.rename(member.dir.with_name(f"old-{len(self.timelines)}"))
            else:
                shutil.rmtree(member.dir)

    def restore_in_one_run(self, backup: Path) -> None:
        root = self.cluster.first.dir.with_name("all")
        members = self.cluster.identity(self.cluster.first)[2]
        self.type("restore", backup, "--all-members", root, members).checked()
        for member in self.cluster.members:
            (root / member.name).rename(member.dir)
        root.rmdir()

    def restore_node_by_node(self, backup: Path) -> None:
        for member in self.cluster.members:
            output = self.restore_member(self.cluster, member, backup)
            if advice := output.code and re.search(ADVISED_FLAGS, output.stderr):
                break
            output.checked()
        else:
            return

        self.result.tally["refusals with flags"] += 1
        if len(self.timelines) == 1:
            self.fault("the first restore is refused", output.stderr)
        self.cluster.wipe()
        for member in self.cluster.members:
            flags = advice.group().split()
            self.restore_member(self.cluster, member, backup, *flags).checked()

    def check_revision(self, is_beside_others: bool) -> None:
        client = self.cluster.first.client
        highest = max(self.timelines, key=lambda it: it.highest_revision)
        seen, revision = highest.highest_revision, client.revision()
        self.result.tally["restores"] += 1
        if revision <= seen:
            has_backup = is_beside_others and any(it.exists() for it in highest.backups)
            if has_backup or highest.has_old_dirs or highest is self.timelines[0]:
                self.fault("a revision is used twice", f"{revision} after {seen}")
            else:
                name = "lives that repeat a revision without evidence"
                self.result.distinct.add((name, self.place))
                self.has_repeated = True
            return
        try:
            client.keys(seen)
            self.fault("a client can read at an old revision", seen)
        except Refused:
            pass

    def inputs(self) -> list[Path]:
        return [*(it.dir for it in self.cluster.members), self.backups]

    def check_intact_cluster(self) -> None:
        self.cluster.stop()
        output = self.type("doctor", *self.inputs(), "-w", "json")
        answer = json.loads(output.stdout)
        steps = [it for it in answer["next"] if "onlyIf" not in it]
        commands = " ".join(it.get("command") or "" for it in steps)
        if answer["verdict"] != "healthy" or "etcdsnap recover" in commands:
            self.fault("an intact cluster is not healthy", answer["summary"])
        self.cluster.start()

    def lose_db(self) -> None:
        self.write(self.cluster)
        _, acknowledged = self.cluster.first.client.keys()
        self.cluster.stop()
        (self.rng.choice(self.cluster.members).dir / "member/snap/db").unlink()

        recovered = self.work / "recovered.db"
        output = self.type("recover", *self.inputs(), "--output", recovered)
        if output.code == 1 and any(it.name in output.stdout for it in self.staged):
            self.result.tally["recoveries that warn of a staging backup"] += 1
        elif output.code == 1 and self.has_repeated and "backwards" in output.stdout:
            self.result.tally["recoveries that warn of a repeated revision"] += 1
        elif output.code:
            self.fault("recover fails after a lost db", output.stderr + output.stdout)
        if not recovered.exists():
            return
        with Cluster([self.machine("judge")], FLAGS) as judge:
            judge.restore(recovered)
            judge.start()
            if judge.first.client.keys()[1] != acknowledged:
                self.fault("an acknowledged write is lost", f"exit code {output.code}")
