"""What the routine work with and without Kubernetes has in common."""

import base64
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator

from harness.program import Unrecorded

from blind.life import Life

APPS = """billing catalog checkout gateway geo identity inventory ledger mailer media
orders payments pricing search shipping storefront""".split()  # noqa: SIM905
PEOPLE = ["alice", "bkim", "contractor7", "dmitri", "oncall-tmp", "svc-migrate"]


class Routine(ABC):
    """Each life has its own mix of chores."""

    def __init__(self, life: Life) -> None:
        self.life, self.rng = life, life.rng
        self.apps = self.rng.sample(APPS, self.rng.randint(3, 6))
        self.chores: dict[Callable[[], None], float] = {}
        self.steps = self.serial = 0
        self.clean_up_every = self.rng.randint(40, 80)
        self.compact_every = self.rng.randint(30, 60)

    @abstractmethod
    def set_up(self) -> None: ...

    @abstractmethod
    def clean_up(self) -> None:
        """Deletes what has piled up since the last call."""

    @abstractmethod
    def resume(self) -> None:
        """Lets the clients catch up after a restart or a restore."""

    def compact(self) -> None:
        self.life.compact()

    def mix(self, weights: dict[Callable[[], None], float]) -> None:
        self.chores = {it: n * self.rng.uniform(0.3, 2) for it, n in weights.items()}

    def number(self) -> int:
        self.serial += 1
        return self.serial

    def noise(self, least: int, most: int) -> str:
        size = self.rng.randint(least, most)
        return base64.b64encode(self.rng.randbytes(size)).decode()[:size]

    def work(self, least: int, most: int) -> None:
        term = self.life.term
        for _ in range(self.rng.randint(least, most)):
            self.steps += 1
            self.rng.choices(list(self.chores), list(self.chores.values()))[0]()
            if self.steps % self.clean_up_every == 0:
                self.clean_up()
            if self.life.plan.is_compacted and self.steps % self.compact_every == 0:
                self.compact()
            self.life.mark()
        if self.life.term != term:
            raise Unrecorded("the routine work had an election")

    def work_until(self, is_done: Callable[[], object]) -> None:
        deadline = time.monotonic() + 120
        while not is_done():
            if time.monotonic() > deadline:
                raise Unrecorded("the incident does not end")
            self.work(1, 1)
            time.sleep(0.1)

    def amid[T](self, items: Iterable[T]) -> Iterator[T]:
        """The routine work goes on during an incident."""
        share = self.rng.uniform(0.03, 0.25)
        for it in items:
            yield it
            if self.rng.random() < share:
                self.work(1, 1)
