"""Why a phase got no result, and the suffix by which an aggregator's timeout transaction records that on-chain.

The contracts ignore the suffix. With it, every node and every later reader can tell an outage from a handler's failure,
so neither a restart nor another aggregator revives work that was given up.
"""

from enum import Enum

TIMEOUT_CALL_BYTES = 68
"""The length of a timeout's selector and two arguments, both in the state machine and in the at-cost vault."""


class MissCause(bytes, Enum):
    """The cause of a missed deadline, as the suffix of the transaction that records it."""

    OUTAGE = b"hourglass:outage"
    """No quorum could do the work: operators, the bus, endpoints, aggregators, a table or money were missing."""
    UNMET = b"hourglass:unmet"
    """Operators watched the phase's condition until the deadline, and it did not hold."""
    FAILURE = b"hourglass:failure"
    """Operators answered, but their handlers failed or disagreed, or they refused the execution."""
    PERMANENT = b"hourglass:permanent"
    """Handlers raised `PermanentError`."""


def find_stated_cause(calldata: bytes) -> MissCause | None:
    """Return the cause that a timeout transaction states, or None if it states none."""
    return next((cause for cause in MissCause if calldata[TIMEOUT_CALL_BYTES:] == cause.value), None)
