"""Operators' responses to a phase attempt, and the sources that reported them.

Each source (an aggregator's status API, the bus, a node's log) has only partial information. `merge_responses` combines
the sources.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum

from hourglass.reasons import HANDLER_FAILURE_REASONS, Reason, reason_by_code
from hourglass.workflow.identifiers import Address, Digest, Round

SHARED_PROCESS_REASONS = frozenset(
    {Reason.HANDLER_TIMED_OUT, Reason.PERFORMER_CRASHED, Reason.PERFORMER_UNREACHABLE}
)
"""Reason codes for failures of the process that runs handlers.

Several workflows share this process, so the handler of a different workflow may be at fault.
"""
EXPIRED_REQUEST_CODES = frozenset({Reason.PHASE_NOT_OPEN.code, Reason.DEADLINE_PASSED.code})
"""Refusal codes that an agent sends when it comes back online and processes a request that has expired."""
BUS_FAILURE_CODES = frozenset(
    reason.code
    for reason in (
        Reason.BUS_CERTIFICATE_EXPIRED,
        Reason.BUS_DENIED,
        Reason.BUS_FULL,
        Reason.BUS_UNREACHABLE,
        Reason.BUS_UNTRUSTED,
    )
)
"""Reason codes that mean a node cannot use the bus."""


class Source(Enum):
    """The source that reported a response or a problem."""

    CHAIN = "chain"
    BUS = "bus"
    AGGREGATOR = "aggregator"
    LOG = "log"
    SIGNATURE = "signature"


@dataclass(frozen=True, slots=True)
class Problem:
    """The reason why an operator's response is missing or invalid, or why an aggregator cannot make progress."""

    code: str
    """The reason code. A node that runs newer software may report a code that is unknown here."""
    source: Source
    detail: str = ""
    at: float | None = None
    """Unix time at which the problem was last reported."""
    results: tuple[bytes, ...] = ()
    """The results that the operator signed. Empty unless the problem is about those results."""

    @property
    def reason(self) -> Reason | None:
        """The `Reason` for this code, or None if this release does not know the code."""
        return reason_by_code(self.code)


@dataclass(frozen=True, slots=True)
class SignedResult:
    """A result that an operator signed in one round."""

    digest: Digest
    round: Round
    result: bytes
    at: float | None = field(default=None, compare=False)
    """Unix time at which the signature was first seen, or None if the source does not report it."""


@dataclass(frozen=True, slots=True)
class OperatorResponse:
    """One operator's responses to one attempt or tick."""

    observed: bytes | None = None
    """The value that the operator observed, or None if no observation is known.

    Empty bytes mean that the operator made an observation, but the source did not report the value.
    """
    observed_at: float | None = None
    signed: tuple[SignedResult, ...] = ()
    problem: Problem | None = None

    @property
    def has_responded(self) -> bool:
        """True if the operator observed a value or signed a result."""
        return self.observed is not None or bool(self.signed)

    @property
    def is_conflicting(self) -> bool:
        """True if the operator signed two different results in the same round."""
        return len(self.signed) > len({result.round for result in self.signed})


@dataclass(frozen=True, slots=True)
class OperatorResponses:
    """The operators' responses to an attempt, as known to one source or merged from several."""

    by_operator: Mapping[Address, OperatorResponse] = field(default_factory=dict)
    """The responses by operator address. Operators with no known response or problem are omitted."""
    aggregator_problems: tuple[Problem, ...] = ()
    """Problems that prevent aggregators from producing a result, oldest first."""
    is_complete: bool = True
    """True if the source has every response, so that a missing response means the operator was silent."""
    from_aggregator: bool = False
    """True if an aggregator reported this data, which shows that it is processing the phase."""
    asked_at: float | None = None
    """Unix time of the first request to the operators, or None if unknown."""
    first_signature_s: float | None = None
    """The time of the first signature, in seconds after an aggregator opened the attempt."""
    last_signature_s: float | None = None

    @property
    def signers(self) -> dict[SignedResult, frozenset[Address]]:
        """The operators that signed each result."""
        signers_by_result: dict[SignedResult, set[Address]] = {}
        for operator, answer in self.by_operator.items():
            for result in answer.signed:
                signers_by_result.setdefault(result, set()).add(operator)
        return {result: frozenset(operators) for result, operators in signers_by_result.items()}

    @property
    def observers(self) -> frozenset[Address]:
        """The operators that submitted an observation, in phases that have an observation step."""
        return frozenset(
            operator for operator, answer in self.by_operator.items() if answer.observed is not None
        )

    @property
    def problems(self) -> dict[Address, Problem]:
        """The problem reported for each operator, omitting operators without a problem."""
        return {
            operator: answer.problem
            for operator, answer in self.by_operator.items()
            if answer.problem is not None
        }


NOTHING_KNOWN = OperatorResponses(is_complete=False)


def responses_from_problems(problems: Mapping[Address, Problem]) -> OperatorResponses:
    """Build `OperatorResponses` for a source that reports only why operators did not respond."""
    return OperatorResponses(
        {operator: OperatorResponse(problem=problem) for operator, problem in problems.items()},
        is_complete=False,
    )


def merge_responses(parts: Iterable[OperatorResponses]) -> OperatorResponses:
    """Merge the responses from several sources.

    Only one problem is kept per operator. The problem from the first source is kept, unless another source gives a more
    informative one.
    """
    sources = list(parts)
    answers: dict[Address, OperatorResponse] = {}
    for part in sources:
        for operator, answer in part.by_operator.items():
            answers[operator] = _merge_response(answers[operator], answer) if operator in answers else answer
    firsts = [source.first_signature_s for source in sources if source.first_signature_s is not None]
    lasts = [source.last_signature_s for source in sources if source.last_signature_s is not None]
    problems = (problem for source in sources for problem in source.aggregator_problems)
    return OperatorResponses(
        {operator: _drop_late_request_problem(merged) for operator, merged in answers.items()},
        tuple(sorted(problems, key=lambda problem: problem.at or 0.0)),
        any(source.is_complete for source in sources),
        any(source.from_aggregator for source in sources),
        min((source.asked_at for source in sources if source.asked_at is not None), default=None),
        min(firsts, default=None),
        max(lasts, default=None),
    )


def _merge_response(first: OperatorResponse, second: OperatorResponse) -> OperatorResponse:
    observed = second if second.observed and not first.observed else first
    observed = observed if observed.observed is not None else second
    return OperatorResponse(
        observed.observed,
        observed.observed_at,
        first.signed + tuple(result for result in second.signed if result not in first.signed),
        second.problem if _is_more_informative(second.problem, first.problem) else first.problem,
    )


def _is_more_informative(candidate: Problem | None, current: Problem | None) -> bool:
    """Return True if the problem `candidate` explains an operator's failure better than `current`.

    A missed tick or a failure of a shared performer process can be a consequence of an earlier problem. The earlier
    problem, such as an error in the phase's own handler, is then the better explanation.
    """
    if current is None or candidate is None:
        return current is None
    if current.reason is Reason.UNKNOWN_MESSAGE:  # an earlier aggregator did not know the operator's code
        return candidate.reason is not None
    if current.reason is Reason.TICK_MISSED:
        return candidate.reason is not Reason.TICK_MISSED
    return current.reason in SHARED_PROCESS_REASONS and candidate.reason in HANDLER_FAILURE_REASONS


def _drop_late_request_problem(answer: OperatorResponse) -> OperatorResponse:
    """Remove a TICK_MISSED problem from the response of an operator that did respond to the tick.

    Such a problem comes from a duplicate request that arrived after the tick had ended.
    """
    if answer.has_responded and answer.problem is not None and answer.problem.reason is Reason.TICK_MISSED:
        return replace(answer, problem=None)
    return answer
