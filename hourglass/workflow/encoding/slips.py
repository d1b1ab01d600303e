"""Decides whether a use of a value that is probably a slip raises an error, or gets Python's own answer.

A right handler can make the same use, for example to compare a result with its mark for a failed read. Only code that
states its rules has accepted the error.
"""

from hourglass.workflow.rules import Rules, current_rules

FLAG_REMEDY = "compare with 0 or 1, or use `is` to test for a missing result, as in `result is False`"


def are_slips_checked() -> bool:
    """Return True if the running code's rules reject slips."""
    return current_rules() >= Rules.CHECKED


def reject_slip(message: str) -> None:
    """Raise TypeError if the running code's rules reject slips."""
    if are_slips_checked():
        raise TypeError(message)
