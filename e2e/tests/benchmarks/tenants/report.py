"""Prints the outcomes beside their targets."""

import math
import statistics
from collections.abc import Sequence

import results

from .workload import Outcome

NO_CACHE = "no cache"
MAX_P99_SHARE = 1 / 3
MIN_CACHE_SHARE = 0.98
MIB = 1 << 20


def percentile(values: Sequence[float], percent: int) -> float:
    """By the nearest rank."""
    return sorted(values)[math.ceil(len(values) * percent / 100) - 1]


def latencies(outcome: Outcome) -> list[float]:
    """Only those of right answers, because a query can fail very quickly."""
    return [one.seconds for one in outcome.queries if not one.error and not one.is_wrong]


def faults(outcome: Outcome) -> int:
    return len(outcome.queries) - len(latencies(outcome))


def cache_share(outcome: Outcome) -> float:
    """Every byte from the store counts against it, also if no query needed that byte."""
    return max(1 - outcome.traffic.store_bytes / max(outcome.traffic.query_bytes, 1), 0)


def show(outcomes: dict[str, Outcome]) -> None:
    counts = "Queries", "Wrong", "Failed"
    times = "p50, ms", "p99, ms", "First after a refresh, median ms"
    sizes = "Read, MiB", "From the store, MiB", "Warm-up, MiB", "Store requests", "From the cache"
    results.header("Source", *counts, *times, *sizes)
    for name, outcome in outcomes.items():
        queries = outcome.queries
        traffic = outcome.traffic
        right = latencies(outcome)
        first = [one.seconds for one in queries if one.is_first and not one.error]
        results.row(
            name,
            f"{len(queries):,}",
            f"{sum(one.is_wrong for one in queries):,}",
            f"{sum(bool(one.error) for one in queries):,}",
            *(f"{percentile(right, it) * 1000:,.0f}" if right else "none" for it in (50, 99)),
            f"{statistics.median(first) * 1000:,.0f}" if first else "none",
            f"{traffic.query_bytes / MIB:,.0f}",
            f"{traffic.store_bytes / MIB:,.0f}",
            f"{traffic.loaded_bytes / MIB:,.0f}",
            f"{traffic.store_requests:,}",
            f"{cache_share(outcome):.1%}".replace("%", " %"),
        )


def show_targets(outcomes: dict[str, Outcome], names: Sequence[str]) -> None:
    def verdict(is_met: bool) -> str:
        return "met" if is_met else "MISSED"

    results.header("Targets", "No wrong or failed query", "A third of the p99", "98 % of the bytes")
    baseline = latencies(outcomes[NO_CACHE]) if NO_CACHE in outcomes else []
    for name in names:
        outcome = outcomes[name]
        speed = "not measured"
        if baseline and latencies(outcome):
            share = percentile(latencies(outcome), 99) / percentile(baseline, 99)
            speed = f"{share:.2f} x: {verdict(share <= MAX_P99_SHARE)}"
        hits = verdict(cache_share(outcome) >= MIN_CACHE_SHARE)
        results.row(name, verdict(not faults(outcome)), speed, hits)
