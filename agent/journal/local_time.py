"""The machine's clocks, which measure a downtime without relying on an RPC endpoint."""

import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


class LocalTime(NamedTuple):
    """A reading of the wall clock and, unless `boot_id` is empty, of the machine's uptime."""

    unix: int
    boot_id: str = ""
    uptime_s: int = 0

    def seconds_since(self, earlier: "LocalTime") -> int:
        """Return the elapsed time. Within one boot, setting the wall clock neither lengthens nor shortens it."""
        if self.boot_id and self.boot_id == earlier.boot_id and self.uptime_s >= earlier.uptime_s:
            return self.uptime_s - earlier.uptime_s
        return self.unix - earlier.unix


def read_uptime() -> tuple[str, int]:
    """Return the boot's ID and the seconds since that boot, including suspensions. The ID is empty if unknown."""
    if sys.platform == "linux":
        with suppress(OSError):  # systemd's `ProcSubset=pid` hides the file
            return BOOT_ID.read_text("ascii").strip(), int(time.clock_gettime(time.CLOCK_BOOTTIME))
    return "", 0
