"""What operators answered about a phase attempt, and who says so. Pure.

Each source knows a part: an aggregator's status API, the bus, a node's log. `joined` puts the parts together.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import Enum

from hourglass.reasons import CODE_FAILED, Reason, reason_by_code
from hourglass.workflow.identifiers import Address, Digest, Round

FROM_SHARED_PROCESS = frozenset(
    {Reason.HANDLER_TIMED_OUT, Reason.PERFORMER_CRASHED, Reason.PERFORMER_UNREACHABLE}
)
"""Another workflow's handler may have caused these: several share a process."""
CAME_TOO_LATE = frozenset({Reason.PHASE_NOT_OPEN.code, Reason.DEADLINE_PASSED.code})
"""Said once by an agent that was away, when it is back."""
OF_THE_BUS = frozenset(
    reason.code
    for reason in (
        Reason.BUS_CERTIFICATE_EXPIRED,
        Reason.BUS_DENIED,
        Reason.BUS_FULL,
        Reason.BUS_UNREACHABLE,
        Reason.BUS_UNTRUSTED,
    )
)
"""Why a node can't use the bus."""


class Source(Enum):
    """The source of an answer or a problem."""

    CHAIN = "chain"
    BUS = "bus"
    AGGREGATOR = "aggregator"
    LOG = "log"
    SIGNATURE = "signature"


@dataclass(frozen=True, slots=True)
class Problem:
    """Why an operator's answer is missing or does not count, or what keeps an aggregator from its work."""

    code: str
    """A reason's code, perhaps of a later release."""
    source: Source
    detail: str = ""
    at: float | None = None
    """When it was last reported, in seconds since 1970."""
    results: tuple[bytes, ...] = ()
    """What the operator signed, where that is the problem."""

    @property
    def reason(self) -> Reason | None:
        """None for a code that this release does not know."""
        return reason_by_code(self.code)


@dataclass(frozen=True, slots=True)
class SignedResult:
    """A result that an operator signed in one round."""

    digest: Digest
    round: Round
    result: bytes
    at: float | None = field(default=None, compare=False)
    """When its signature was first seen, in seconds since 1970; None: the source does not say."""


@dataclass(frozen=True, slots=True)
class Answer:
    """One operator's answers to one attempt, or to one tick."""

    observed: bytes | None = None
    """The value that it observed; empty where the source only says that it did."""
    observed_at: float | None = None
    signed: tuple[SignedResult, ...] = ()
    problem: Problem | None = None

    @property
    def is_given(self) -> bool:
        """Did it observe or sign anything?"""
        return self.observed is not None or bool(self.signed)

    @property
    def is_conflicting(self) -> bool:
        """Did it sign two results in one round?"""
        return len(self.signed) > len({one.round for one in self.signed})


@dataclass(frozen=True, slots=True)
class Answers:
    """What one source knows of an attempt, or several together."""

    by_operator: Mapping[Address, Answer] = field(default_factory=dict)
    """Operators of which nothing is known are left out."""
    aggregator_problems: tuple[Problem, ...] = ()
    """What keeps aggregators from a result, the latest last."""
    is_complete: bool = True
    """Does the source know every answer, so that operators without one were silent?"""
    from_aggregator: bool = False
    """Does an aggregator say so? It then works on the phase."""
    asked_at: float | None = None
    """When operators were first asked, in seconds since 1970; None: unknown."""
    first_signature_s: float | None = None
    """The time of the first signature, in seconds after an aggregator opened the attempt."""
    last_signature_s: float | None = None

    @property
    def signers(self) -> dict[SignedResult, frozenset[Address]]:
        """Who signed which result."""
        found: dict[SignedResult, set[Address]] = {}
        for who, answer in self.by_operator.items():
            for one in answer.signed:
                found.setdefault(one, set()).add(who)
        return {one: frozenset(whom) for one, whom in found.items()}

    @property
    def observers(self) -> frozenset[Address]:
        """Who has observed, in phases where operators do so before they sign."""
        return frozenset(who for who, one in self.by_operator.items() if one.observed is not None)

    @property
    def problems(self) -> dict[Address, Problem]:
        """The problem of each operator that has one."""
        return {who: one.problem for who, one in self.by_operator.items() if one.problem is not None}


NOTHING_KNOWN = Answers(is_complete=False)


def with_problems(problems: Mapping[Address, Problem]) -> Answers:
    """What a source knows that only says why operators did not answer."""
    return Answers({who: Answer(problem=one) for who, one in problems.items()}, is_complete=False)


def joined(parts: Iterable[Answers]) -> Answers:
    """Everything that the sources know. Where two name a problem of one operator, the first source's stands."""
    known = list(parts)
    answers: dict[Address, Answer] = {}
    for part in known:
        for who, answer in part.by_operator.items():
            answers[who] = _merged(answers[who], answer) if who in answers else answer
    firsts = [one.first_signature_s for one in known if one.first_signature_s is not None]
    lasts = [one.last_signature_s for one in known if one.last_signature_s is not None]
    problems = (problem for one in known for problem in one.aggregator_problems)
    return Answers(
        {who: _without_late_request(one) for who, one in answers.items()},
        tuple(sorted(problems, key=lambda one: one.at or 0.0)),
        any(one.is_complete for one in known),
        any(one.from_aggregator for one in known),
        min((one.asked_at for one in known if one.asked_at is not None), default=None),
        min(firsts, default=None),
        max(lasts, default=None),
    )


def _merged(one: Answer, other: Answer) -> Answer:
    observed = other if other.observed and not one.observed else one
    observed = observed if observed.observed is not None else other
    return Answer(
        observed.observed,
        observed.observed_at,
        one.signed + tuple(result for result in other.signed if result not in one.signed),
        other.problem if _says_more(other.problem, one.problem) else one.problem,
    )


def _says_more(other: Problem | None, one: Problem | None) -> bool:
    """An aggregator that has restarted heard only the latest problem; the operator's code may have failed before."""
    if one is None or other is None:
        return one is None
    if one.reason is Reason.TICK_MISSED:
        return other.reason is not Reason.TICK_MISSED
    return one.reason in FROM_SHARED_PROCESS and other.reason in CODE_FAILED


def _without_late_request(answer: Answer) -> Answer:
    """An operator that answered a tick, and was asked again when the tick was over, has done its part."""
    if answer.is_given and answer.problem is not None and answer.problem.reason is Reason.TICK_MISSED:
        return replace(answer, problem=None)
    return answer
