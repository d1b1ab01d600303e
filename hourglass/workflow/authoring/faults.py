"""A reason for which a workflow does not load."""

from typing import Any, NamedTuple

from hourglass.workflow.authoring.authored_phase import Phase


class Fault(NamedTuple):
    """A reason to refuse a workflow."""

    phase: Phase[Any]
    rule: str
    text: str
    is_new: bool = False
    """True if release 0.9.0 has no such check, so that only the rules 2 refuse the workflow."""
