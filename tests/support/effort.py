"""How much one run of the tests draws at random, and how long it waits, for machines that are not as ours.

EFFORT=1 draws everything, as `make soak` does; each change draws a part. PATIENCE=4 waits four times as long before
what does not come is a failure.
"""

import os

EFFORT = float(os.environ.get("EFFORT", "0.05"))
PATIENCE = float(os.environ.get("PATIENCE", "1"))


def share(whole: int) -> int:
    """Of so many cases; one at least."""
    return max(1, round(whole * EFFORT))
