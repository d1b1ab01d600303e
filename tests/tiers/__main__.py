"""`python -m tiers`: print each tier's cost, and fail unless the tiers have run every test without the `soak` mark."""

import json
import sys
from pathlib import Path

from tiers import Tier
from tiers.collection import collect
from tiers.costs import RECORDS, TierRecord

LISTED_PROBLEMS = 30


def main() -> int:
    records = {
        tier: TierRecord(**json.loads(path.read_text("utf-8")))
        for tier in Tier
        if (path := RECORDS / f"{tier}.json").exists()
    }
    lines = [f"{'tier':12} {'tests':>7} {'skipped':>8} {'minutes':>8} {'CPU seconds':>12}"]
    lines += [
        f"{tier:12} {len(run.tests):7,} {len(run.skipped):8} {run.wall_s / 60:8.1f} {run.cpu_s:12,.0f}"
        for tier, run in records.items()
    ]
    expected = collect(Path.cwd(), "-m", "not soak")
    ran = {test for run in records.values() for test in run.tests}
    problems = [f"Failed: {test}" for run in records.values() for test in run.failed]
    problems += [f"No tier ran {test}" for test in expected if test not in ran]
    lines += problems[:LISTED_PROBLEMS]
    lines.append(f"The tiers ran {len(ran.intersection(expected)):,} of {len(expected):,} tests.")
    sys.stdout.write("\n".join(lines) + "\n")
    return int(bool(problems))


if __name__ == "__main__":
    sys.exit(main())
