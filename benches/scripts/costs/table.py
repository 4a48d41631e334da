"""Prints the costs of a store's cases, and marks the limits that they exceed."""

import math
from typing import NamedTuple

from costs.case import MOST_GROWTH, MOST_WALL_OF_VERIFY, MOST_WALL_OF_WRITE, Case
from costs.measure import Cost

# The output of a case without a pattern must grow at least so much.
LEAST_OUTPUT_GROWTH = 5


class Costs(NamedTuple):
    """The medians at the usual size and at ten times that size."""

    usual: Cost
    large: Cost

    @property
    def growth(self) -> float:
        return self.large.cpu_seconds / self.usual.cpu_seconds


def most_wall_seconds(cost: Cost, verify: Cost) -> float:
    return max(
        MOST_WALL_OF_VERIFY * verify.wall_seconds,
        MOST_WALL_OF_WRITE * cost.write_seconds,
    )


def failure(case: Case, costs: Costs) -> str | None:
    """The mark of a command that did not do its work."""
    usual, large = costs
    if math.isnan(costs.growth):
        return "FAILED"
    if not (
        case.shows or 0 < usual.output_bytes * LEAST_OUTPUT_GROWTH <= large.output_bytes
    ):
        return "FAILED: its output does not grow"
    return None


def exceeded_limits(case: Case, costs: dict[str, Costs]) -> list[str]:
    if mark := failure(case, costs[case.words]):
        return [mark]

    cost = costs[case.words].large
    exceeded = []
    if costs[case.words].growth > MOST_GROWTH:
        exceeded.append(f"a growth of {MOST_GROWTH}")
    if case.most_cpu:
        factor, other = case.most_cpu
        if cost.cpu_seconds > factor * costs[other].large.cpu_seconds:
            exceeded.append(f"{factor} times `{other}`")
    if case.most_megabytes and cost.anonymous_bytes >= case.most_megabytes * 1e6:
        exceeded.append(f"{case.most_megabytes} MB")
    if case.has_wall_limit and cost.wall_seconds > most_wall_seconds(
        cost, costs[case.verify].large
    ):
        exceeded.append("its wall time")
    return exceeded


def print_row(cells: list[str]) -> None:
    print(f"| {' | '.join(cells)} |", flush=True)


def print_header(titles: list[str]) -> None:
    print()
    print_row(["command", *titles])
    print_row(["---", *("---:" for _ in titles)])


def print_cpu_times(cases: list[Case], costs: dict[str, Costs]) -> None:
    print_header(
        [
            "CPU",
            "× `verify`",
            "CPU at 10×",
            "× `verify`",
            "growth",
            "memory",
            "output",
            "exceeds",
        ]
    )
    for case in cases:
        own, cells = costs[case.words], [f"`{case.title}`"]
        for cost, verify in zip(own, costs[case.verify], strict=True):
            cells += [
                f"{cost.cpu_seconds:.3f} s",
                f"{cost.cpu_seconds / verify.cpu_seconds:.1f}",
            ]
        sizes = [
            f"{size / 1e6:,.0f} MB"
            for size in (own.large.anonymous_bytes, own.large.output_bytes)
        ]
        print_row(
            [
                *cells,
                f"{own.growth:.1f}",
                *sizes,
                ", ".join(exceeded_limits(case, costs)),
            ]
        )


def print_wall_times(cases: list[Case], costs: dict[str, Costs]) -> None:
    print_header(["wall time at 10×", "`verify`", "synced write", "limit"])
    for case in cases:
        cost, verify = costs[case.words].large, costs[case.verify].large
        times = [
            cost.wall_seconds,
            verify.wall_seconds,
            cost.write_seconds,
            most_wall_seconds(cost, verify),
        ]
        print_row([f"`{case.title}`", *(f"{it:.2f} s" for it in times)])
