"""Types the commands that etcdsnap prints after an outage, and judges their data.

A *life* takes one real server through backups, recoveries, restores, starts on an empty
data dir and rollbacks to a disk image. A *night* is one of its outages, with the files
that an operator would find, and a first run of `recover`, `doctor` or `restore`.
"""

from harness.campaign import Modes, Result, Run, scratch

from outages.cases import CASES, PLOTS, Variant
from outages.draws import drawn_night, drawn_plot
from outages.judge import FALSE_ALARM, Demand, Judge
from outages.life import Life, Outage, Plot
from outages.night import Layout, Night


def add_modes(modes: Modes) -> None:
    what = "play the named cases, and start etcd on a result of each"
    option = modes.add("cases", run_cases, what).add_argument
    option("names", nargs="*", help="parts of CASE/VARIANT")
    what = "play a life for each seed, and draw its nights"
    option = modes.add_seeded("draws", run_draws, what).add_argument
    option("--nights", type=int, default=10, help="how many for each outage")
    option("--night", type=int, action="append", help="only this night")


def run_cases(run: Run) -> Result:
    result = run.each(play_case, [it for it in CASES if chosen_variants(run, it)])
    result.require("nights")
    return result


def run_draws(run: Run) -> Result:
    """A run tolerates one false alarm, or one in 100 ordinary nights."""
    result = run.each(play_seed, run.seeds())
    result.require("nights")
    alarms = sum(it.kind == FALSE_ALARM for it in result.faults)
    if 100 * alarms <= max(100, result.tally["ordinary nights"]):
        result.tolerated = (FALSE_ALARM,)
    return result


def chosen_variants(run: Run, case: str) -> list[Variant]:
    words = run.options.names or [""]
    return [it for it in CASES[case] if any(w in f"{case}/{it.name}" for w in words)]


def outages_of(run: Run, name: str, plot: Plot) -> list[Outage]:
    return run.recorded(name, lambda to: Life(run.programs, plot, to).record(), plot)


def play_case(run: Run, case: str, result: Result) -> None:
    variants, has_booted = chosen_variants(run, case), False
    for it in variants:
        outage = outages_of(run, it.life, PLOTS[it.life])[it.outage]
        name, boots = f"{case}/{it.name}", not has_booted
        has_booted |= play_night(run, result, name, outage, it.night, it.demand, boots)
    if variants == CASES[case] and not has_booted:
        result.fault("no result to boot", case)


def play_seed(run: Run, seed: int, result: Result) -> None:
    life = f"seed-{seed}"
    outages = outages_of(run, life, drawn_plot(seed))
    result.tally["lives"] += 1
    for number in run.options.night or range(run.options.nights * len(outages)):
        play_night(run, result, f"{life}/night-{number}", *drawn_night(outages, number))
    run.discard(life)


def play_night(
    run: Run,
    result: Result,
    name: str,
    outage: Outage,
    night: Night,
    demand: Demand | None = None,
    boots: bool = False,
) -> bool:
    """Returns whether etcd was started on a result."""
    with scratch() as work:
        judge = Judge(run.programs, Layout(outage, night, work), boots)
        is_ordinary = night.command != "restore" and judge.truth.is_ordinary()
        demand = demand or ("at once" if is_ordinary else "no lie")
        judge.judge(demand)
        title = f"{name}: {outage.folder.name} of {outage.plot}"
        transcript = [title, str(night), f"demand: {demand}", *judge.typist.transcript]
        run.keep(name, work, transcript, has_failed=bool(judge.faults))

    result.lines += transcript if run.options.verbose else []
    result.tally.update(["nights", *judge.apart])
    result.tally["ordinary nights"] += demand == "at once"
    result.tally["commands"] += len(judge.answers)
    for kind, detail in judge.faults.items():
        result.fault(kind, f"{name} [{night}]", detail)
    return judge.has_booted
