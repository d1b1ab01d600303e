"""Statistics and process measurements that several benchmarks report."""

import statistics
from collections.abc import Sequence

from agent.sandbox.quota import MIB, read_usage


def cpu_ms(pid: int | None) -> float:
    """Return a running process's CPU time so far, summed over its threads."""
    return 1_000 * read_usage(pid or 0).cpu_s


def memory_mib(pid: int | None) -> float:
    """Return a running process's resident memory, with its page tables and swapped pages."""
    return read_usage(pid or 0).memory_bytes / MIB


def p99(values: Sequence[float]) -> float:
    """Return the 99th percentile of two or more values."""
    return statistics.quantiles(values, n=100, method="inclusive")[-1]


def spread(values: Sequence[float], digits: int = 1) -> dict[str, float]:
    """Return the cells for the minimum, the median and the maximum."""
    low, median, high = (
        round(value, digits) for value in (min(values), statistics.median(values), max(values))
    )
    return {"min": low, "median": median, "max": high}


def powers_of_ten_to(last: int) -> list[int]:
    """Return 1,000 and each further power of ten below `last`, followed by `last`."""
    return [count for power in range(3, 9) if (count := 10**power) < last] + [last]
