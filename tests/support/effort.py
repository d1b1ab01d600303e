"""Scales the number of random cases and the timeouts of a test run.

EFFORT=1 runs all random cases, as `make soak` does. The default runs a fraction. PATIENCE=4 makes every timeout four
times as long, for a slow machine.
"""

import os

EFFORT = float(os.environ.get("EFFORT", "0.05"))
PATIENCE = float(os.environ.get("PATIENCE", "1"))


def share(whole: int) -> int:
    """Return the number of cases to run out of `whole`, which is at least one."""
    return max(1, round(whole * EFFORT))
