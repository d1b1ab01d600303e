"""The machine's clocks, which measure a downtime without relying on an RPC endpoint."""

import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
CLOCK_AGREEMENT_S = 60
"""The largest difference at which the chain's time confirms the wall clock. It allows for a few missed blocks."""


class LocalTime(NamedTuple):
    """A reading of the wall clock and of the machine's uptime. `boot_id` is empty if the boot is unknown."""

    unix: int
    boot_id: str = ""
    uptime_s: int = 0

    def seconds_since(self, earlier: LocalTime) -> int:
        """Return the elapsed time. Within one boot, setting the wall clock neither lengthens nor shortens it."""
        if self.boot_id and self.boot_id == earlier.boot_id and self.uptime_s >= earlier.uptime_s:
            return self.uptime_s - earlier.uptime_s
        return self.unix - earlier.unix

    def corrected_unix(self, now: LocalTime, chain_time: int) -> int:
        """Return `unix`, lowered if the wall clock has since been set back and now agrees with the chain.

        Both readings must come from one process. Neither a wrong clock nor a stale head alone can lower the result.
        """
        if abs(now.unix - chain_time) > CLOCK_AGREEMENT_S:
            return self.unix
        # Add one second, because the two clocks are rounded separately.
        return min(self.unix, max(now.unix, chain_time) - (now.uptime_s - self.uptime_s) + 1)


def read_uptime() -> tuple[str, int]:
    """Return the boot's ID and the seconds since that boot, including suspensions. The ID is empty if unknown."""
    boot_id = ""
    uptime_s = time.monotonic()
    if sys.platform == "linux":
        uptime_s = time.clock_gettime(time.CLOCK_BOOTTIME)
        with suppress(OSError):  # systemd's `ProcSubset=pid` hides the file
            boot_id = BOOT_ID.read_text("ascii").strip()
    return boot_id, int(uptime_s)
