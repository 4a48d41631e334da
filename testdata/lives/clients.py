"""Writes seeded requests, and records what the server shows after each of them."""

import random
from dataclasses import dataclass, field
from typing import Any

from servers import PASSWORD, Member, encoded

# It is rewritten but never deleted, so that one key lives through a whole history.
ANCHOR = "/anchor"


@dataclass
class Moment:
    """The state after a write, or at the start of a history."""

    parent: int | None
    revision: int
    state: dict[str, str] = field(default_factory=dict)
    # The log, term and index of the write.
    entry: tuple[int, int, int] | None = None


class Client:
    """The only writer, so each write is acknowledged before anything else happens."""

    def __init__(self, seed: str, member: Member) -> None:
        self.rng, self.member = random.Random(seed), member
        self.moments = [Moment(None, 1)]
        self.now = 0
        # Rises when raft's indexes begin again.
        self.log = 0

    @property
    def moment(self) -> Moment:
        return self.moments[self.now]

    def lineage(self) -> list[int]:
        """The present moment and its ancestors, the newest first."""
        line = [self.now]
        while (parent := self.moments[line[-1]].parent) is not None:
            line.append(parent)
        return line

    def at_index(self, index: int) -> int:
        """The moment after this entry of the present log."""
        line = self.lineage()
        for n in line:
            entry = self.moments[n].entry
            if not entry or entry[2] <= index:
                return n
        return line[-1]

    def observe(self) -> tuple[int, dict[str, str]]:
        revision, state = self.member.keys_and_leases()
        return revision, state | self.member.access()

    def add(self, moment: Moment) -> None:
        self.now = len(self.moments)
        self.moments.append(moment)

    def begin_log(self, parent: int) -> None:
        """Records a restore of `parent`; an empty start is one of moment 0."""
        self.log += 1
        self.add(Moment(parent, *self.observe()))
        assert self.moment.state == self.moments[parent].state

    def go_back(self) -> None:
        """Finds the moment from which a forced member continues."""
        seen = self.observe()
        line = ((n, self.moments[n]) for n in self.lineage())
        self.now = next(n for n, it in line if (it.revision, it.state) == seen)
        term = (self.log, self.member.position()[0])
        # Otherwise a term and an index would name two entries.
        assert all(it.entry[:2] < term for it in self.moments if it.entry)

    def send(self, path: str, **body: Any) -> None:
        term, before = self.member.position()
        self.member.call(path, **body)
        if path in ("auth/enable", "auth/disable"):
            self.member.sign_in()
        else:
            assert self.member.position() == (term, before + 1), "another entry"
        revision, state = self.member.keys_and_leases()
        if path.startswith("auth/"):
            state |= self.member.access()
        else:
            old = self.moment.state.items()
            state |= {k: v for k, v in old if k.startswith(("auth", "user", "role"))}
        if (revision, state) != (self.moment.revision, self.moment.state):
            self.add(Moment(self.now, revision, state, (self.log, term, before + 1)))

    def named(self, kind: str) -> list[str]:
        items = (item.partition(" ") for item in sorted(self.moment.state))
        return [name for of, _, name in items if of == kind and name != "root"]

    def key(self) -> str:
        return f"/{self.rng.choice('abcd')}/{self.rng.randrange(8)}"

    def putting(self, key: str) -> dict[str, str]:
        # The long values spread the records over several pages.
        long = f"{self.rng.randrange(1000):03}-" * 60
        value = self.rng.choice(["on", "on", "off", long, long])
        put = {"key": encoded(key), "value": encoded(value)}
        if key != ANCHOR and self.named("lease") and self.rng.random() < 0.2:
            put["lease"] = self.rng.choice(self.named("lease"))
        return put

    def put(self) -> None:
        is_due = ANCHOR not in self.named("key") or self.rng.random() < 0.1
        self.send("kv/put", **self.putting(ANCHOR if is_due else self.key()))

    def repeat(self) -> None:
        """A write that every history has."""
        self.send("kv/put", key=encoded("/leader"), value=encoded("me"))

    def delete(self) -> None:
        self.send("kv/deleterange", key=encoded(self.key()))

    def delete_range(self) -> None:
        live = [key for key in self.named("key") if key[2] == "/"]
        folder = self.rng.choice(live or ["/a"])[:2]
        start, end = encoded(f"{folder}/"), encoded(f"{folder}0")
        self.send("kv/deleterange", key=start, range_end=end)

    def transact(self) -> None:
        key = self.key()
        kvs = self.member.call("kv/range", key=encoded(key)).get("kvs", [{}])
        seen = int(kvs[0].get("mod_revision", 0)) + (self.rng.random() < 0.25)
        self.send(
            "kv/txn",
            compare=[{"key": encoded(key), "target": "MOD", "mod_revision": seen}],
            success=[{"request_put": self.putting(it)} for it in (key, "/last")],
            failure=[{"request_delete_range": {"key": encoded("/last")}}],
        )

    def lease(self) -> None:
        if len(self.named("lease")) > self.rng.randrange(1, 3):
            self.send("lease/revoke", ID=self.rng.choice(self.named("lease")))
        else:
            self.send("lease/grant", ID=self.rng.randrange(1, 10**6), TTL=86400)

    def user(self) -> None:
        users, roles = self.named("user"), self.named("role")
        new, kind = len(self.moments), self.rng.randrange(4)
        if not roles:
            self.send("auth/role/add", name=f"r{new}")
        elif len(users) > 2:
            self.send("auth/user/delete", name=users[0])
        elif kind == 0:
            self.send(
                "auth/role/grant", name=roles[0], perm={"key": encoded(f"/{new}")}
            )
        elif kind == 1 and users and not self.moment.state[f"user {users[-1]}"]:
            self.send("auth/user/grant", user=users[-1], role=roles[0])
        else:
            # A replay of 3.4's log would spend most of a draw on hashing passwords.
            self.send("auth/user/add", name=f"u{new}", options={"no_password": True})

    def switch_auth(self) -> None:
        if "user root" not in self.moment.state:
            self.send("auth/user/add", name="root", password=PASSWORD)
            self.send("auth/role/add", name="root")
            self.send("auth/user/grant", user="root", role="root")
        self.send("auth/disable" if self.member.token else "auth/enable")

    def compact(self) -> None:
        revision = self.moment.revision - self.rng.randrange(3)
        self.member.call("kv/compaction", revision=revision, physical=True)

    def write(self) -> None:
        """Sends some requests of all kinds."""
        kinds = [self.put] * 12 + [self.transact] * 4 + [self.repeat, self.delete] * 2
        kinds += [self.lease, self.lease, self.user, self.delete_range]
        self.put()
        for _ in range(self.rng.randrange(12, 28)):
            self.rng.choice(kinds)()
        self.put()

    def record(self) -> list[dict[str, Any]]:
        """The moments, each with what differs from its parent."""
        listed = []
        for it in self.moments:
            old = self.moments[it.parent or 0].state
            items = sorted(old | it.state)
            changes = {
                k: it.state.get(k) for k in items if it.state.get(k) != old.get(k)
            }
            listed.append(
                {
                    "parent": it.parent,
                    "revision": it.revision,
                    "entry": it.entry,
                    "changes": changes,
                }
            )
        return listed
