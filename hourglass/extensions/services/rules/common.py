"""The limits and helpers that the rules share."""

from hourglass.extensions.services.facts import (
    Run,
    ServiceFacts,
)
from hourglass.extensions.services.health import ServiceProblem, ServiceState
from hourglass.reasons import Reason
from hourglass.workflow.execution.state import ExecutionStatus

UNHEALTHY = ServiceState.UNHEALTHY
AT_RISK = ServiceState.AT_RISK
UNKNOWN = ServiceState.UNKNOWN
GRACE_S = 180
"""The time that a delivery, a feed update or an aggregator may be late. It allows for one failover."""
WAITING_ADVICE = (
    "A waiting event is not lost, and acts once the obstacle ends. Do not serve it by hand without dismissing it "
    "first, with `hourglass workflow cancel --dismiss`."
)
PUBLISH_ADVICE = "Run `hourglass release publish` again, which completes an interrupted publication."


def build_problem(state: ServiceState, reason: Reason, detail: str, advice: str = "") -> ServiceProblem:
    """Return a problem, by default with its reason's advice."""
    return ServiceProblem(state, reason, detail, advice or reason.advice)


def why_advice(execution: str) -> str:
    """Return the advice to run `hourglass why`."""
    return f"`hourglass why {execution}` has the details."


def running_runs(facts: ServiceFacts) -> list[Run]:
    """Return the executions that have not ended."""
    return [run for run in facts.runs if run.state.status is ExecutionStatus.RUNNING]


def has_open_stream(run: Run) -> bool:
    """Return True if a stream of the execution is open."""
    return any(run.version.definition.phases[index].is_stream for index in run.state.open_phases)
