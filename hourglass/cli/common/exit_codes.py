"""Defines the exit codes of commands, and maps errors to exit codes."""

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
    PENDING = 5


def exit_code(error: HourglassError) -> Exit:
    """Return the exit code for an error.

    The code is UNREACHABLE if a service is unavailable. The code is USAGE if the user can fix the error, such as a
    reverted call.
    """
    if isinstance(error, RevertedError):
        return Exit.USAGE
    is_unreachable = isinstance(error, ChainError | BusError) or error.reason in UNREACHABLE_REASONS
    return Exit.UNREACHABLE if is_unreachable else Exit.USAGE
