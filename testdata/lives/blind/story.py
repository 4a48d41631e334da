"""Chooses the incident of a seed, and plays a life around it."""

from pathlib import Path

from harness.peers import LINES, Programs

from blind import key_incidents as keys
from blind import kube_incidents as objects
from blind import member_incidents as members
from blind.kube import Kube
from blind.life import Life
from blind.plain import Plain
from blind.plan import Kind, Plan
from blind.truth import Truth

QUIET = Kind(may_archive=True)
BUMPED_RESTORE = Kind(members.bumped_restore, lines=LINES[1:], may_purge=False)
PLAIN = [
    Kind(keys.deleted_prefix, may_archive=True),
    Kind(members.restore, may_purge=False),
    Kind(keys.hot_key, may_archive=True),
    Kind(keys.brief_permission, needs_auth=True, may_archive=True),
    Kind(members.restarts, members=(1,)),
    Kind(members.full_quota, members=(1,)),
    Kind(keys.deleted_keys, may_archive=True),
    Kind(members.elections, members=(3,)),
    Kind(keys.new_root, needs_auth=True, may_archive=True),
    Kind(keys.shared_lease, may_archive=True),
    Kind(members.upgrade, lines=LINES[:-1]),
    Kind(members.damaged_page, members=(1,)),
    Kind(keys.hot_prefix, may_archive=True),
    Kind(keys.auth_off, needs_auth=True),
    # A leader of 3.4 always keeps 5,000 entries for its followers.
    Kind(members.received_snapshot, lines=LINES[1:], members=(3,), may_purge=False),
    Kind(keys.growing_prefix, may_archive=True),
    Kind(members.divergence, members=(3,)),
    Kind(keys.refusals, needs_auth=True, may_archive=True),
    Kind(members.membership, members=(3,)),
    Kind(keys.large_values, may_archive=True),
]
KUBERNETES = [
    Kind(objects.emptied_namespace),
    Kind(objects.brief_binding),
    Kind(objects.fight),
    BUMPED_RESTORE,
    Kind(objects.deleted_namespace),
    Kind(objects.changed_webhook),
    Kind(objects.flood),
    Kind(objects.deleted_definition),
    Kind(objects.large_object),
    Kind(members.restarts),
]
# Only the files of all members show these.
OF_SEVERAL = {"divergence", "received_snapshot"}


def kind_of(seed: int, is_quiet: bool) -> tuple[Kind, Plan]:
    """Every third seed runs Kubernetes, and any 30 in a row have all incidents."""
    turn, place = divmod(seed - 1, 3)
    has_kubernetes = place == 2
    kinds, at = (KUBERNETES, turn) if has_kubernetes else (PLAIN, 2 * turn + place)
    kind = QUIET if is_quiet else kinds[at % len(kinds)]
    # In every second round, the plain restore has a bump.
    if kind is PLAIN[1] and at // len(PLAIN) % 2:
        kind = BUMPED_RESTORE
    return kind, Plan.draw(seed, kind, has_kubernetes)


def flags_for(life: Life) -> list[str]:
    match life.plan.incident:
        case "full_quota":
            return [f"--quota-backend-bytes={life.rng.randint(3, 8) << 20}"]
        case "received_snapshot":
            stage = "experimental-" if life.plan.line == "3.5" else ""
            return ["--snapshot-count=50", f"--{stage}snapshot-catchup-entries=20"]
        case "membership":
            return ["--strict-reconfig-check=false"]
    return []


def play(programs: Programs, kind: Kind, plan: Plan, work: Path, to: Path) -> Truth:
    with Life(programs, plan, work, to) as life:
        life.cluster.flags += flags_for(life)
        life.cluster.start()
        life.settle()
        routine = Kube(life) if plan.has_kubernetes else Plain(life)
        routine.set_up()
        if plan.is_archived:
            life.start_archiver()
        routine.work(40, 150)
        if plan.is_interrupted:
            life.interrupt()
            routine.resume()
        routine.work(100, 250)

        before = life.mark()
        sought = kind.play(routine) if kind.play else None
        span = before, life.mark()
        routine.work(80, 200)

        if isinstance(routine, Kube):
            routine.plane.stop()
        inputs = life.end(plan.incident in OF_SEVERAL or life.rng.random() < 0.6)
        if sought and plan.incident == "damaged_page":
            members.damage(routine, to / inputs[sought.unsound], sought)
        return life.truth(inputs, sought, span)
