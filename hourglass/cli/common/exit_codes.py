"""The commands' exit codes, and the code for each error."""

from enum import IntEnum

from hourglass.errors import BusError, ChainError, HourglassError, RevertedError
from hourglass.reasons import Reason

UNREACHABLE_REASONS = frozenset(
    {Reason.SIGNER_UNREACHABLE, Reason.WEBHOOK_UNREACHABLE, Reason.PERFORMER_CRASHED}
)


class Exit(IntEnum):
    """Exit codes of the `hourglass` command."""

    FINE = 0
    FAILED = 1
    USAGE = 2
    UNREACHABLE = 3
    TIMEOUT = 4


def exit_code(error: HourglassError) -> Exit:
    """Return UNREACHABLE for an unavailable service, or USAGE for an error that the user can fix, such as a revert."""
    if isinstance(error, RevertedError):
        return Exit.USAGE
    is_unreachable = isinstance(error, ChainError | BusError) or error.reason in UNREACHABLE_REASONS
    return Exit.UNREACHABLE if is_unreachable else Exit.USAGE
