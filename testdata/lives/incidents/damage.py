"""Records a member, and zeroes one page of its db in each of many copies."""

from dataclasses import replace
from pathlib import Path

from harness.bbolt import DB, Db
from harness.files import copy

from incidents import plain
from incidents.evidence import Evidence, Incident

# With so many, each of these buckets needs a page of its own.
LEASES, USERS, ROLES = 50, 12, 8
KEY_PAGES = 5


class Recorder(plain.Recorder):
    def add_users(self) -> None:
        super().add_users()
        for number in range(LEASES):
            self.send("lease/grant", {"ID": 10**10 + number, "TTL": 10**6})
            self.requests.leases += [10**10 + number] * (number % 10 == 0)
        for number in range(USERS):
            user = {"name": f"idle-{number:0100}", "options": {"no_password": True}}
            self.send("auth/user/add", user)
        for number in range(ROLES):
            self.send("auth/role/add", {"name": f"idle-{number:0100}"})

    def record(self) -> Incident:
        incident = super().record()
        damaged = []
        for intact in incident.evidence:
            if intact.name.endswith("-purged"):
                pages = self.pages_to_zero(self.to / intact.name / DB)
                damaged += [self.without_page(intact, *it) for it in pages.items()]
        return Incident(incident.truth, damaged)

    def pages_to_zero(self, path: Path) -> dict[int, str]:
        """The root, each branch, and leaves of every bucket that is not in the root."""
        db = Db(path)
        pages: dict[int, str] = {}
        for name, items in db.buckets.items():
            leaves = sorted({it.offset // db.page_size for it in items})
            drawn = self.rng.sample(leaves, min(len(leaves), KEY_PAGES))
            pages |= dict.fromkeys(drawn + leaves[-1:], name.decode())
        return pages | {k: v for k, v in db.used.items() if v in ("root", "branch")}

    def without_page(self, intact: Evidence, page: int, kind: str) -> Evidence:
        name = f"{intact.name}-{kind}-{page}"
        copy(self.to / intact.name, self.to / name)
        Db(self.to / name / DB).zero_page(page)
        return replace(intact, name=name, is_damaged=True)
