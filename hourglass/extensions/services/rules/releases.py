"""The rule for a published version that does not do what its source says."""

from collections.abc import Iterator

from hourglass.extensions.services.facts import ServiceFacts
from hourglass.extensions.services.health import ServiceProblem
from hourglass.extensions.services.rules.common import AT_RISK, UNHEALTHY, build_problem
from hourglass.extensions.services.rules.outlook import NOTE
from hourglass.reasons import Reason
from hourglass.workflow.review.published_faults import FaultKind

EFFECTS = {
    FaultKind.NEVER_RUNS: (UNHEALTHY, "can never run, because no execution meets its condition"),
    FaultKind.LOST_ALTERNATIVE: (AT_RISK, "never runs after {others}, which it lists as an alternative"),
    FaultKind.WRONG_SKIPS: (AT_RISK, "is not skipped in the cases that its source states"),
    FaultKind.SIGNED_COMPARISON: (
        AT_RISK,
        "compares the Uint256 of {others} as signed, so a value from 2^255 on counts as negative",
    ),
    FaultKind.BOOL_FUNCTION: (UNHEALTHY, "never runs for any value, because its function returns a bool"),
}


def judge_release(facts: ServiceFacts) -> Iterator[ServiceProblem]:
    """Yield the latest version's faults. A fault that could not be confirmed has the state `NOTE`."""
    assert facts.latest is not None
    for fault in facts.faults:
        state, effect = EFFECTS[fault.kind]
        effect = effect.format(others=" or ".join(map(repr, fault.others)))
        detail = f"Phase {fault.phase!r} of version {facts.latest.version} {effect}."
        if fault.doubt:
            state = NOTE
            detail = (
                f"If Hourglass 0.9.0 or earlier built version {facts.latest.version} from such code, phase "
                f"{fault.phase!r} {effect}. This is unconfirmed, because {fault.doubt}."
            )
        yield build_problem(state, Reason.RELEASE_FAULTY, detail)
