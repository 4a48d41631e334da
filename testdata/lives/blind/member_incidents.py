"""Incidents of the members and of their health."""

from functools import partial
from pathlib import Path
from signal import SIGCONT, SIGSTOP, SIGTERM

from harness.bbolt import DB, Db
from harness.client import Refused, wait_for
from harness.cluster import Member
from harness.files import overwrite
from harness.peers import LINES
from harness.program import Unrecorded
from harness.protobuf import fields
from harness.wal import Wal

from blind.life import Life
from blind.plain import Plain, prefixed
from blind.routine import Routine
from blind.truth import Sought

# Fields of etcd's KeyValue.
KEY, VALUE = 1, 5


def roll_back(routine: Routine, bump: int) -> Sought:
    life, backup = routine.life, routine.life.work / "backup.db"
    life.cluster.first.save(backup)
    routine.work(20, 80)
    first = life.restore(backup, bump)
    routine.resume()
    return Sought(("restore",), numbers=range(first, first + bool(bump)))


def restore(routine: Routine) -> Sought:
    return roll_back(routine, 0)


def bumped_restore(routine: Routine) -> Sought:
    return roll_back(routine, routine.rng.choice([100_000, 1_000_000, 10**9]))


def counted(life: Life, least: int, most: int) -> range:
    """The event may include the life's routine restart or election."""
    return range(least, most + life.plan.is_interrupted + 1)


def restarts(routine: Routine) -> Sought:
    count = routine.rng.randint(4, 8)
    for _ in range(count):
        routine.life.restart(routine.life.cluster.first)
        routine.resume()
        routine.work(0, 8)
    return Sought(("restarts",), numbers=counted(routine.life, count, count))


def stall_leader(life: Life) -> None:
    leader = life.cluster.leader()
    others = [it.client for it in life.cluster.others(leader)]
    assert leader.process
    leader.process.send_signal(SIGSTOP)
    wait_for("an election", lambda: any(it.is_leader() for it in others))
    leader.process.send_signal(SIGCONT)
    wait_for("the old leader", lambda: not leader.client.is_leader())
    life.settle()


def elections(routine: Routine) -> Sought:
    depose = routine.rng.choice([stall_leader, Life.move_leader])
    life, count, term = routine.life, routine.rng.randint(4, 9), routine.life.term
    for _ in range(count):
        depose(life)
        routine.work(0, 8)
    return Sought(("elections",), numbers=counted(life, count, life.term - term))


def serves(member: Member) -> bool:
    """Unlike `is_ready`, it does not wait for the version of the cluster."""
    member.client.sign_in()
    return True


def upgrade(routine: Routine) -> Sought:
    life = routine.life
    line = LINES[LINES.index(life.plan.line) + 1]
    for member in life.cluster.members:
        member.stop(SIGTERM)
        member.release = life.programs.release(f"etcd-{line}")
        life.cluster.launch(member)
        wait_for("the new version", partial(serves, member))
    life.settle()
    return Sought(("version",), [line])


def received_snapshot(routine: Routine) -> Sought:
    life, member = routine.life, routine.life.follower()
    names = life.names_of(member)
    member.stop(SIGTERM)
    routine.work(150, 250)
    life.cluster.launch(member)
    life.settle()
    if "applied snapshot" not in member.log_text():
        raise Unrecorded("the member has caught up without a snapshot")
    return Sought(("received-snapshot",), [names])


def membership(routine: Routine) -> Sought:
    """A member leaves, joins, or is replaced."""
    life, cluster = routine.life, routine.life.cluster
    leaves, joins = routine.rng.choice([(True, False), (False, True), (True, True)])
    sought = Sought(("membership",))
    if leaves:
        old = life.follower()
        sought.names.append(life.names_of(old))
        life.send("root", "cluster/member/remove", ID=life.id_of(old))
        old.stop()
        cluster.members.remove(old)
        routine.work(0, 10)
    if joins:
        new = Member(life.host.format(4), life.work / "data-4", cluster.first.release)
        life.send("root", "cluster/member/add", peerURLs=[new.peer])
        clients = [it.client for it in cluster.members]
        count = len(clients) + 1
        wait_for("the list", lambda: all(len(c.member_ids()) == count for c in clients))
        cluster.members.append(new)
        cluster.launch(new, "--initial-cluster-state=existing")
        life.settle()
        sought.names.append(life.names_of(new))
    return sought


def full_quota(plain: Plain) -> Sought:
    """An operator then deletes the keys, frees their space, and disarms the alarm."""
    life, user = plain.life, plain.users["data"]
    prefix = plain.prefix("data", plain.rng.choice(plain.apps)) + "uploads/"
    size = plain.rng.randint(10_000, 40_000)
    try:
        for _ in plain.amid(range(5000)):
            plain.put(user, prefix + plain.new_id(), plain.noise(size, 2 * size))
    except Refused as error:
        if "space exceeded" not in str(error):
            raise
    wait_for("the alarm", lambda: "alarms" in life.client.call("maintenance/alarm"))
    life.send("root", "kv/deleterange", **prefixed(prefix))
    revision, life.next_compaction = life.watch.catch_up(life.client), 0
    life.send("root", "kv/compaction", revision=revision, physical=True)
    life.client.call("maintenance/defragment")
    for alarm in life.client.call("maintenance/alarm")["alarms"]:
        life.send("root", "maintenance/alarm", action="DEACTIVATE", **alarm)
    plain.resume()
    return Sought(("alarm",), [prefix.removesuffix("/uploads/")])


def damaged_page(routine: Routine) -> Sought:
    """etcd would not survive it, so `damage` follows when the life has ended."""
    return Sought(("damage",), unsound=routine.life.cluster.first.name)


def damage(routine: Routine, data_dir: Path, sought: Sought) -> None:
    db = Db(data_dir / DB)
    records = db.buckets[b"key"]
    pages = {it.offset // db.page_size for it in records}
    page = routine.rng.choice(sorted(it for it in pages if db.used[it] == "leaf"))
    fillings = bytes(db.page_size), routine.rng.randbytes(db.page_size)
    overwrite(db.path, page * db.page_size, routine.rng.choice(fillings))
    # If the WAL has none of the lost records either, nothing tells their keys.
    log = b"".join(it.data for it in Wal(data_dir).entry_records)
    lost = [fields(it.value) for it in records if it.offset // db.page_size == page]
    if known := [it[KEY].decode() for it in lost if VALUE in it and it[VALUE] in log]:
        sought.names.append(tuple(sorted({it.rpartition("/")[0] for it in known})))


def divergence(plain: Plain) -> Sought:
    """A member skips entries, as etcd 3.5.0 did after a crash, or a value changes."""
    life, member = plain.life, plain.life.follower()
    names, user = life.names_of(member), plain.users["config"]
    marker = plain.noise(40, 40)
    plain.put(user, plain.prefix("config") + "license", marker)
    wait_for("the member", member.client.revision)
    member.stop(SIGTERM)
    db, skipped = Db(member.dir / DB), plain.rng.randint(1, 5)
    for it in range(skipped + 2):
        plain.put(user, f"{plain.prefix('config')}region-{it}")
    if plain.rng.random() < 0.6:
        item = next(it for it in db.buckets[b"meta"] if it.key == b"consistent_index")
        index = db.consistent_index + skipped
        overwrite(db.path, item.value_offset, index.to_bytes(8))
    else:
        item = next(it for it in db.buckets[b"key"] if marker.encode() in it.value)
        overwrite(db.path, item.value_offset + item.value.find(marker.encode()), b"#")
    life.cluster.launch(member)
    life.settle()
    return Sought(("divergence",), [names], unsound=member.name)
