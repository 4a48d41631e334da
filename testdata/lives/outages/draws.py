"""Draws a plot from a seed, and nights from its outages."""

from random import Random

from outages.life import Outage, Plot
from outages.night import NAMES, Night

EVENTS = {"none": 1, "recover": 8, "restore": 3, "etcdutl": 2, "wipe": 1, "set_back": 2}
CHANCES_OF_EXTRAS = {
    "old-copy": 0.25,
    "new-copy": 0.12,
    "sqlite": 0.15,
    "link": 0.1,
    "certificates": 0.05,
    "age": 0.05,
    "cut-last": 0.08,
    "pruned": 0.1,
    "cp": 0.25,
    "inside": 0.12,
    "tar-backups": 0.12,
    "tar-data": 0.08,
    "give-old": 0.15,
    "tidied": 0.1,
}


def drawn_plot(seed: int) -> Plot:
    lot = Random(seed)

    def days(least: int, most: int) -> list[str]:
        return [f"day:{lot.randint(8, 35)}" for _ in range(lot.randint(least, most))]

    def outage() -> list[str]:
        return [f"work:{lot.randint(8, 25)}", "outage"]

    steps = ["purge"] if lot.random() < 0.7 else []
    steps += [*days(1, 2), "image", *days(1, 2), *outage()]
    for event in lot.choices(list(EVENTS), list(EVENTS.values()), k=lot.randint(1, 3)):
        aside = lot.choice(["apply", "apply", "apply", "old", "removed"])
        back = lot.randint(1, 3)
        steps += {
            "none": [],
            "recover": [f"recover:{aside}:{lot.choice(['zeroed', 'cut', 'lost'])}"],
            "restore": [f"restore:{back}:{lot.choice([1, 1, 8700])}:{aside}"],
            "etcdutl": [f"restore:{back}:0:{lot.choice(['old', 'removed'])}"],
            "wipe": ["wipe"],
            "set_back": [
                lot.choice(["configure", "work"]),
                "image",
                *days(1, 3),
                "set_back",
            ],
        }[event]
        steps += outage()
        # A later restore needs a backup of the emptied cluster.
        if event == "wipe" or lot.random() < 0.7:
            steps += ["purge"] * (lot.random() < 0.25) + days(1, 3) + outage()
    plain, large, archiver = (lot.random() < it for it in (0.3, 0.1, 0.3))
    return Plot(" ".join(steps), f"3.{4 + seed % 4}", seed, plain, large, archiver)


def drawn_night(outages: list[Outage], number: int) -> tuple[Outage, Night]:
    outage = outages[number % len(outages)]
    lot = Random(f"{outage.plot.seed} {number}")
    command = lot.choices(["recover", "doctor", "restore"], [6, 3, 1])[0]
    choices = ["data backups"] * 6 + ["backups data", "backups", "backups", "data"]
    if outage.plot.archiver:
        others = "", "", "data ", "backups ", "data backups "
        choices += [f"{it}archive" for it in others] * 2
    inputs = lot.choice(choices).split()
    inputs = [lot.choice(inputs)] if command == "restore" else inputs
    extras = {it for it, chance in CHANCES_OF_EXTRAS.items() if lot.random() < chance}
    if "data" not in inputs:
        extras -= {"inside", "tar-data", "give-old"}
    if "inside" in extras:
        inputs = [it for it in inputs if it != "backups"]
        extras -= {"old-copy", "new-copy", "tar-backups"}
    elif "backups" not in inputs:
        extras &= {"tar-data", "give-old", "tidied"}
    if command == "restore" or "tar-data" in extras:
        extras -= {"give-old"}
    chance = {"recover": 0.1, "doctor": 0, "restore": 0.4}[command]
    possible = "--rev", "--dry-run", "--drop-prefix"
    flags = [it for it in possible if lot.random() < chance]
    # Where histories have parted, a revision may name two states.
    lineage = outage.member.moment.lineage
    if "--rev" in flags and any(it.moment not in lineage for it in outage.others):
        flags.remove("--rev")
    return outage, Night(
        inputs=" ".join(inputs),
        db=lot.choice(["intact", "zeroed", "zeroed", "cut", "lost"]),
        tool=lot.choice(["ours", "ours", "etcdctl", "gzip"]),
        names=lot.choice(list(NAMES)),
        extras=" ".join(sorted(extras)),
        command=command,
        flags=" ".join(flags),
    )
