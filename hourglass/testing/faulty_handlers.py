"""Makes a workflow's handlers return wrong values, to demonstrate a faulty operator.

The workflow definition is unchanged, so the agent still serves the workflow. The wrong values simulate a stale data
source, a bug or a Byzantine operator. The honest operators reach a quorum without the faulty operator.
"""

from dataclasses import replace
from decimal import Decimal
from typing import Any

from hourglass.workflow.authoring.authored_phase import Handler, Phase
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.encoding.calls import Call
from hourglass.workflow.handler.context import Context


def make_faulty(workflow: Workflow) -> Workflow:
    """Make the workflow's handlers faulty, and return the workflow."""
    for phase in workflow.phases:
        # Changed in place, since phases refer to each other as objects.
        object.__setattr__(phase, "handler", _faulty_handler(phase))
    return workflow


def _faulty_handler(phase: Phase[Any]) -> Handler[Any]:
    honest = phase.handler

    async def handler(ctx: Context) -> Any:
        return _corrupt(await honest(ctx))

    return handler


def _corrupt(value: Any) -> Any:
    """Return a corrupted value of the same type. Values of unsupported types are returned unchanged."""
    match value:
        case bool():
            return not value
        case int() | Decimal():
            return 2 * value + 1
        case str():
            return f"{value}?"
        case bytes():
            return value[::-1] + b"?"
        case Call():
            return replace(value, data=value.data + b"?")
        case list():
            return value[:-1]
        case _:
            return value
