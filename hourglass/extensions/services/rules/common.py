"""The limits and helpers that the rules share."""

from hourglass.extensions.services.facts import (
    Run,
    ServiceFacts,
)
from hourglass.extensions.services.health import ServiceProblem, ServiceState
from hourglass.reasons import Reason
from hourglass.workflow.execution import ExecutionStatus

UNHEALTHY, AT_RISK, UNKNOWN = ServiceState.UNHEALTHY, ServiceState.AT_RISK, ServiceState.UNKNOWN
GRACE_S = 180
"""The time that a delivery, a feed update or an aggregator may be late. It allows for one failover."""
FINALITY_S = 1_800
"""The further time for a result that a destination chain receives only once it is final on Ethereum."""
EVIDENCE_S = 300
"""The time for which a result on the chain shows that operators and an aggregator are running."""
SHORT_NOTICE_S = 6 * 3_600
"""The notice of a table's expiry on a chain whose tables have no known interval."""
PUBLISH_ADVICE = "Run `hourglass release publish` again, which completes an interrupted publication."
STARTER_ADVICE = "The owner of its policy must list the schedule, with `hourglass policy allow-starter`."
HARMLESS = frozenset({Reason.OPERATOR_ABSENT, Reason.KEYS_DROPPED})
"""The problems of a stream that leave it working. The AVS's own alerts cover them."""
LESSER = {Reason.KEY_STALE: AT_RISK, Reason.NO_VALUES: UNKNOWN}
"""A stale key leaves the rest of a stream working, and a stream without keys may be a closed market."""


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
