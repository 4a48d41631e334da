"""Incidents of the keys and of access in a plain etcd."""

from contextlib import suppress

from harness.client import Refused

from blind.plain import Plain, prefixed
from blind.routine import PEOPLE
from blind.truth import Sought


def under(prefix: str, user: str, *kinds: str) -> Sought:
    return Sought(kinds, [prefix.removesuffix("/")], user)


def victim(plain: Plain) -> tuple[str, str, list[str]]:
    """The user, the prefix and the keys of a large folder, which routine then avoids."""
    large = [it for it, keys in plain.stock.items() if len(keys) >= 25]
    area, app = plain.rng.choice(large)
    keys, plain.stock[area, app] = plain.stock[area, app], []
    return plain.rng.choice([plain.users[area], "root"]), plain.prefix(area, app), keys


def deleted_prefix(plain: Plain) -> Sought:
    user, prefix, _ = victim(plain)
    plain.life.send(user, "kv/deleterange", **prefixed(prefix))
    return under(prefix, user, "deletion", "range-deletion")


def deleted_keys(plain: Plain) -> Sought:
    user, prefix, keys = victim(plain)
    for key in plain.amid(sorted(keys)):
        plain.delete(user, key)
    return under(prefix, user, "deletion")


def shared_lease(plain: Plain) -> Sought:
    """Lasting keys are written again with one lease, which then ends."""
    user, prefix, keys = victim(plain)
    life, expires = plain.life, plain.rng.random() < 0.5
    lease = plain.grant_lease(user, 3 if expires else 600)
    for key in keys:
        plain.put(user, key, lease=lease)
    plain.work(10, 60)
    if not expires:
        life.send(user, "lease/revoke", ID=lease)
    plain.work_until(lambda: lease not in life.client.lease_ids())
    return under(prefix, "" if expires else user, "lease-end")


def hot_key(plain: Plain) -> Sought:
    area = plain.rng.choice(["config", "data"])
    key = plain.rng.choice(plain.stock[area, plain.apps[-1]])
    for _ in plain.amid(range(plain.rng.randint(150, 600))):
        plain.put(plain.users[area], key)
    return under(key, plain.users[area], "frequent-writes")


def hot_prefix(plain: Plain) -> Sought:
    area, app = plain.rng.choice([("data", plain.apps[-1]), ("config", plain.apps[1])])
    keys = list(plain.stock[area, app])
    for _ in plain.amid(range(plain.rng.randint(300, 800))):
        plain.put(plain.users[area], plain.rng.choice(keys))
    return under(plain.prefix(area, app), plain.users[area], "frequent-writes")


def growing_prefix(plain: Plain) -> Sought:
    """Either a queue has lost its consumer, or a client leaks keys."""
    area = plain.rng.choice(["queue", "data"])
    prefix = plain.prefix(area, plain.rng.choice(plain.apps))
    for _ in plain.amid(range(plain.rng.randint(300, 900))):
        plain.put(plain.users[area], prefix + plain.new_id())
    return under(prefix, plain.users[area], "growth")


def large_values(plain: Plain) -> Sought:
    area = plain.rng.choice(["config", "data"])
    prefix = plain.prefix(area, plain.rng.choice(plain.apps))
    names = plain.rng.choice([["bundle"], ["dump-1", "dump-2", "dump-3"]])
    for _ in range(plain.rng.randint(1, 6)):
        key = prefix + plain.rng.choice(names)
        plain.put(plain.users[area], key, plain.noise(200_000, 1_000_000))
        plain.work(0, 10)
    return under(prefix, plain.users[area], "large-values")


def tamper(plain: Plain, user: str, app: str) -> None:
    for key in plain.rng.sample(plain.stock["secrets", app], plain.rng.randint(1, 3)):
        plain.work(0, 5)
        plain.put(user, key)
    plain.work(0, 5)


def brief_permission(plain: Plain) -> Sought:
    user = plain.users[plain.rng.choice(["queue", "health", "data"])]
    role, app = plain.role_of(user), plain.rng.choice(plain.apps)
    prefix = plain.prefix("secrets", app)
    plain.permit(role, prefix)
    tamper(plain, user, app)
    plain.life.send("root", "auth/role/revoke", role=role, **prefixed(prefix))
    return Sought(("access",), [role, prefix.removesuffix("/")], "root")


def new_root(plain: Plain) -> Sought:
    user = plain.rng.choice(PEOPLE)
    plain.add_user(user, "root")
    if plain.rng.random() < 0.7:
        tamper(plain, user, plain.rng.choice(plain.apps))
    if plain.rng.random() < 0.4:
        plain.life.send("root", "auth/user/delete", name=user)
    return Sought(("access",), [user, "root"], "root")


def auth_off(plain: Plain) -> Sought:
    plain.life.switch_auth(False)
    tamper(plain, "", plain.rng.choice(plain.apps))
    if plain.rng.random() < 0.5:
        plain.life.switch_auth(True)
    return Sought(("access",), [("authentication", "Authentication")], "root")


def refusals(plain: Plain) -> Sought:
    user = plain.users[plain.rng.choice(["queue", "health", "data"])]
    keys = plain.stock[plain.rng.choice(["secrets", "config"]), plain.apps[1]]
    for _ in plain.amid(range(plain.rng.randint(30, 200))):
        plain.life.mark()
        with suppress(Refused):
            plain.put(user, plain.rng.choice(keys))
    return Sought(("refusals",), [user], user)
