"""Checks a workflow definition against the current on-chain state of its operator sets.

The functions `validate` and `review` make the checks that need no chain. Each error found here has the name of the
Solidity error that the contract would raise.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from hourglass.certificate.certification import AnyTable
from hourglass.certificate.stake_tally import missing_stake, quorum_reached
from hourglass.certificate.table_rule import (
    TRANSPORT_GRACE_S,
    TableFacts,
    TableLimits,
    judge_table,
    table_lifetime,
)
from hourglass.workflow.conditions.stored_waits import decode_whole_condition
from hourglass.workflow.conditions.trigger_conditions import TimeThreshold
from hourglass.workflow.definition import PhaseDefinition, WorkflowDefinition
from hourglass.workflow.identifiers import (
    BasisPoints,
    ChainTime,
    CurveType,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    StakeWeight,
)
from hourglass.workflow.limits import MAX_KEY_BYTES, MAX_KEYS, MAX_LARGE_OBSERVATION_BYTES
from hourglass.workflow.phases import PLANS
from hourglass.workflow.review.critical_path import latest_ends_s
from hourglass.workflow.review.definition_warnings import Finding, Severity
from hourglass.workflow.streams.observation_limits import (
    allows_large_observations,
    keys_that_fit,
    observation_limit,
)
from hourglass.workflow.streams.series import alarm_plan_of, keyed_plan_of, tick_schedule_of

MAX_SERIES_SIGNATURES = 13_000
"""The maximum number of ECDSA signatures in a tick series.

ECDSA signatures cannot be aggregated, and all of a series' signatures must fit in one 1 MB message.
"""
MAX_NON_SIGNERS = 150
"""The maximum number of non-signers in a BLS certificate.

Each non-signer costs about 105,000 gas, and a transaction can use at most 2²⁴ gas.
"""
MAX_ECDSA_SIGNERS = 130
"""The maximum number of operators in an ECDSA set. Verifying a certificate of a larger set exceeds the gas limit."""
MAX_TIMESTAMP = 2**32 - 1
"""The largest timestamp that fits in a uint32.

If an operator table expires after this time, EigenLayer's verifiers reject all certificates for the table.
"""


@dataclass(frozen=True, slots=True)
class OperatorSetState:
    """The state of an operator set in the certificate verifier."""

    operator_set: OperatorSetId
    reference_timestamp: ReferenceTimestamp | None
    """The reference timestamp of the latest operator table, or None if there is no table yet."""
    max_staleness_s: int
    """How long the set's tables stay valid, in seconds. 0 means no limit."""
    total_weights: tuple[StakeWeight, ...]
    """The total stake in the latest table, per stake weight type."""
    table: AnyTable | None
    """The latest operator table. None if the set has no table, or if the verifier cannot list the table's operators."""
    keys_end: ChainTime | None = None
    """The last timestamp at which the state machine accepts this set's key type, or None if there is no cutoff."""
    is_disabled: bool = False
    """True if EigenLayer has disabled the latest table's root."""
    renewed_every_s: int = 0
    """The longest regular time between two tables on this chain, in seconds. 0 means unknown."""
    max_table_age_s: int = 0
    """The state machine's own limit on a table's age, in seconds. 0 means no limit."""
    is_own: bool = False
    """True if the AVS keeps its own tables, whose lifetime nobody can change."""

    @property
    def lifetime_s(self) -> int:
        """Seconds for which an operator table stays valid, or 0 for no limit.

        The verifier and the state machine each set a limit, and the shorter limit applies.
        """
        return table_lifetime(self.max_staleness_s, self.max_table_age_s)

    @property
    def fresh_until(self) -> ChainTime | None:
        """The last timestamp at which the latest table is valid, or None if it does not expire."""
        if self.reference_timestamp is None or not self.lifetime_s:
            return None
        return ChainTime(self.reference_timestamp + self.lifetime_s)

    def age_facts(self, now: int) -> TableFacts | None:
        """Describe the latest table as if its stake and root were valid. Return None if the set has no table."""
        if (at := self.reference_timestamp) is None:
            return None
        return TableFacts(
            as_of=now,
            timestamp=at,
            latest=at,
            total_stake=1,
            staleness_s=self.max_staleness_s,
            interval_s=self.renewed_every_s,
            is_own=self.is_own,
        )

    def is_stale(self, now: int, needed_s: int = 0) -> bool:
        """Return True if the latest table is too old to last for `needed_s`, whatever its stake and root."""
        if (facts := self.age_facts(now)) is None:
            return False
        return not judge_table(
            facts, TableLimits(max_age_s=self.max_table_age_s, needed_s=needed_s)
        ).is_accepted


def min_quorum_size(weights: Sequence[Sequence[int]], threshold: BasisPoints) -> int:
    """Return the minimum number of operators whose stake meets the threshold.

    With several stake weight types, the function counts operators for each type and returns the largest count. A real
    quorum may then need more operators.
    """
    columns = list(zip(*weights, strict=True))
    return max(1, *(_min_signers(column, threshold) for column in columns))


def _min_signers(column: Sequence[int], threshold: BasisPoints) -> int:
    total = sum(column)
    signed = 0
    for count, weight in enumerate(sorted(column, reverse=True), start=1):
        signed += weight
        if not missing_stake(StakeWeight(signed), StakeWeight(total), threshold):
            return count
    return len(column)


def indispensable_operators(weights: Sequence[Sequence[int]], threshold: BasisPoints) -> tuple[int, ...]:
    """Return the indices of the operators without whom the threshold cannot be met."""
    totals = [StakeWeight(sum(column)) for column in zip(*weights, strict=True)]

    def suffices_without(operator_weights: Sequence[int]) -> bool:
        others = [StakeWeight(total - weight) for total, weight in zip(totals, operator_weights, strict=True)]
        return quorum_reached(others, totals, threshold)

    return tuple(
        index for index, operator_weights in enumerate(weights) if not suffices_without(operator_weights)
    )


def check_operator_sets(
    definition: WorkflowDefinition, states: Sequence[OperatorSetState], now: ChainTime
) -> tuple[Finding, ...]:
    """Return the findings for every phase. `states[i]` is the state of phase i's operator set."""
    ends_s = latest_ends_s(definition)
    first = definition.first_phases
    findings: list[Finding] = []
    for number, (phase, state, end_s) in enumerate(zip(definition.phases, states, ends_s, strict=True)):
        index = PhaseIndex(number)
        phase_findings = (
            *_check_table(state),
            *_check_stake(phase, state),
            *_check_freshness(phase, state, now, index in first, end_s),
            *_check_table_renewal(phase, state),
            *_check_key_cutoff(state, now),
            *_check_stake_distribution(phase, state),
            *_check_time_condition(phase, now, end_s),
            *_check_series_size(phase, state),
            *_check_observation_size(phase, state),
            *_check_certificate_size(phase, state),
        )
        findings += [replace(finding, phase=index) for finding in phase_findings]
    return tuple(findings)


def check_table_lifetimes(
    definition: WorkflowDefinition, states: Sequence[OperatorSetState]
) -> list[Finding]:
    """Return the findings on timeouts that tables do not outlast. Unlike most others, no new table resolves them."""
    return [
        replace(finding, phase=PhaseIndex(index))
        for index, (phase, state) in enumerate(zip(definition.phases, states, strict=True))
        for finding in (*_check_timeout_fits(phase, state), *_check_table_renewal(phase, state))
    ]


def _check_timeout_fits(phase: PhaseDefinition, state: OperatorSetState) -> Iterator[Finding]:
    if (limit_s := state.lifetime_s) and phase.timeout_s > limit_s:
        yield Finding(
            Severity.ERROR,
            "TimeoutExceedsStaleness",
            f"The phase's timeout of {phase.timeout_s} s exceeds the {limit_s} s for which its operator tables stay "
            "valid.",
        )


def _check_table(state: OperatorSetState) -> Iterator[Finding]:
    if state.reference_timestamp is None:
        yield Finding(
            Severity.ERROR,
            "TableMissing",
            f"Operator set {state.operator_set} has no stake table on this chain, so no operator could execute the "
            "phase.",
        )
    if state.is_disabled:
        yield Finding(
            Severity.ERROR,
            "RootDisabled",
            "EigenLayer has disabled the operator set's latest table, so no result could be certified. Wait for "
            "the next table.",
        )


def _check_stake(phase: PhaseDefinition, state: OperatorSetState) -> Iterator[Finding]:
    if state.reference_timestamp is None:
        return
    total = state.total_weights[0] if state.total_weights else 0
    if total == 0 or total < phase.required_stake:
        wanted = (
            f"{phase.required_stake:,} is required"
            if phase.required_stake
            else "the stake must be above zero"
        )
        yield Finding(
            Severity.ERROR,
            "RequiredStakeNotMet",
            f"The phase's operator set holds {total:,} stake; {wanted}.",
        )
    else:
        required = f" of {phase.required_stake:,} required" if phase.required_stake else ""
        yield Finding(
            Severity.FINE, "stake", f"Operator set {state.operator_set} holds {total:,} stake{required}."
        )


def _check_freshness(
    phase: PhaseDefinition, state: OperatorSetState, now: ChainTime, starts_at_once: bool, ends_s: int
) -> Iterator[Finding]:
    fresh_until = state.fresh_until
    if too_long := tuple(_check_timeout_fits(phase, state)):
        yield from too_long
    elif state.reference_timestamp and state.reference_timestamp + state.max_staleness_s > MAX_TIMESTAMP:
        yield Finding(
            Severity.ERROR,
            "staleness_overflows",
            f"The operator set's maximum staleness of {state.max_staleness_s} s overflows the uint32 timestamps of "
            "EigenLayer's verifier, which then rejects every result. The set's owner can set it to 0, which means "
            "no limit.",
        )
    elif fresh_until is None:
        if state.reference_timestamp is not None:
            yield Finding(Severity.FINE, "freshness", "The operator table never goes stale.")
    elif starts_at_once and state.is_stale(now, phase.timeout_s):
        yield Finding(
            Severity.ERROR,
            "TableStale",
            f"The phase starts immediately and may take {phase.timeout_s} s, but its table goes stale in "
            f"{max(0, fresh_until - now)} s. An execution can start once there is a newer table.",
        )
    elif state.is_stale(now, ends_s):
        yield Finding(
            Severity.WARNING,
            "table_ages",
            f"The phase may end {ends_s} s after an execution's start, but its table goes stale in "
            f"{max(0, fresh_until - now)} s. Without a newer table by then, the phase could not start or retry.",
        )
    else:
        yield Finding(
            Severity.FINE, "freshness", f"The operator table stays fresh for {fresh_until - now} s."
        )


def _check_table_renewal(phase: PhaseDefinition, state: OperatorSetState) -> Iterator[Finding]:
    """Report a problem if operator tables expire too soon for the phase to start at any time.

    A table must stay valid until the phase's timeout. Shortly before a new table is due, the old table
    may have too little time left. For a stream with `until`, that is an error: anyone can predict when nothing watches.
    """
    lasts_s = state.lifetime_s
    every_s = state.renewed_every_s
    if state.is_own:
        every_s += TRANSPORT_GRACE_S  # A regular refresh waits for cheaper gas.
    left_s = lasts_s - phase.timeout_s
    if not lasts_s or not every_s or not 0 <= left_s < every_s:
        return
    when = f"in the last {_format_hours(every_s - left_s)} before each new table" if left_s else "at all"
    if lasts_s == state.max_table_age_s:
        remedy = "shorten the timeout: the state machine's `maxTableAge` is the limit"
    elif state.is_own:
        remedy = "shorten the timeout: the lifetime of an AVS's own tables is fixed"
    else:
        remedy = f"ask the set's owner to raise the maximum staleness to {_format_hours(every_s + phase.timeout_s)}"
    renewer = "aggregators refresh them at least" if state.is_own else "EigenLayer publishes new ones"
    watches = alarm_plan_of(phase) is not None
    shorter = "Allow several shorter `attempts`"
    if watches and lasts_s > every_s:
        shorter = f"Nothing would watch then. Set a `timeout` below {_format_hours(lasts_s - every_s)}"
    yield Finding(
        Severity.WARNING if left_s and not watches else Severity.ERROR,
        "table_too_short",
        f"The phase can't start {when}: it may take {_format_hours(phase.timeout_s)}, tables of its operator set last "
        f"{_format_hours(lasts_s)}, and {renewer} every {_format_hours(every_s)}. "
        f"{shorter}, or {remedy}.",
    )


def _format_hours(seconds: int) -> str:
    return f"{seconds / 3_600:.4g} h"


def _check_key_cutoff(state: OperatorSetState, now: ChainTime) -> Iterator[Finding]:
    if state.keys_end is None:
        return
    if now > state.keys_end:
        yield Finding(
            Severity.ERROR,
            "Bn254Ended",
            "The phase's operators sign with BN254 keys, which the state machine no longer accepts.",
        )
    else:
        yield Finding(
            Severity.WARNING,
            "bn254_ends",
            "The phase's operators sign with BN254 keys, which the state machine accepts for another "
            f"{state.keys_end - now} s. Use an operator set with ECDSA keys.",
        )


def _check_stake_distribution(phase: PhaseDefinition, state: OperatorSetState) -> Iterator[Finding]:
    if state.reference_timestamp is None or not state.total_weights or not state.total_weights[0]:
        return
    if state.table is None:
        yield Finding(
            Severity.WARNING,
            "operators_unknown",
            "The table's members could not be read, so the number of operators needed is unknown.",
        )
        return
    weights = [operator.weights for operator in state.table.operators]
    minimum = min_quorum_size(weights, phase.consensus_threshold)
    at_least = "at least " if len(weights[0]) > 1 else ""
    yield Finding(
        Severity.FINE,
        "operators",
        f"{at_least}{minimum} of {len(weights)} operators can form a quorum.".capitalize(),
    )
    if minimum == 1 and len(weights) > 1 and phase.consensus_threshold:
        yield Finding(Severity.WARNING, "one_decides", "One operator's stake alone meets the threshold.")
    if len(needed := indispensable_operators(weights, phase.consensus_threshold)):
        addresses = ", ".join(str(state.table.operators[index].address) for index in needed)
        yield Finding(
            Severity.WARNING,
            "one_can_stop_it",
            f"The threshold can't be met without {'any of ' if len(needed) > 1 else ''}{addresses}. The phase has no "
            "result while such an operator is offline. In production, use an operator set whose stake is spread more "
            "evenly.",
        )


def _check_time_condition(phase: PhaseDefinition, now: ChainTime, ends_s: int) -> Iterator[Finding]:
    """Warn if the condition's time is later than the phase's last possible deadline."""
    if not phase.trigger_condition:
        return
    match decode_whole_condition(phase):
        case TimeThreshold(timestamp) if timestamp > now + ends_s:
            yield Finding(
                Severity.WARNING,
                "never_in_time",
                f"The phase's condition holds in {timestamp - now} s at the earliest, but in an execution that "
                f"starts now the phase ends in {ends_s} s at the latest.",
            )


def _check_series_size(phase: PhaseDefinition, state: OperatorSetState) -> Iterator[Finding]:
    if not PLANS[phase.phase_type].ticks or state.table is None:
        return
    schedule = tick_schedule_of(phase.metadata, 0, phase.timeout_s)
    operators = len(state.table.operators)
    ticks = 1 if schedule.keeps_latest else schedule.tick_count
    if state.table.curve is CurveType.ECDSA and ticks * operators > MAX_SERIES_SIGNATURES:
        yield Finding(
            Severity.WARNING,
            "series_too_large",
            f"{operators} operators sign {ticks} ticks with ECDSA keys, but a series can have at most "
            f"{MAX_SERIES_SIGNATURES:,} signatures. Use fewer ticks, or BLS keys.",
        )


def _check_key_count(max_keys: int, operators: int, has_tolerance: bool) -> Finding:
    room = keys_that_fit(operators, has_tolerance=has_tolerance)
    text = f"With {operators} operators, a tick has room for {room:,} keys of {MAX_KEY_BYTES} bytes"
    if max_keys > room:
        text += f", but `max_keys` is {max_keys:,}. Lower it, or split the keys between several streams."
        return Finding(Severity.ERROR, "too_many_keys", text)
    if not max_keys and room < MAX_KEYS:
        return Finding(Severity.WARNING, "key_limit", f"{text}. Declare `max_keys` to check that yours fit.")
    return Finding(Severity.FINE, "key_limit", f"{text}.")


def _check_observation_size(phase: PhaseDefinition, state: OperatorSetState) -> Iterator[Finding]:
    if state.table is not None and (plan := keyed_plan_of(phase)) is not None:
        yield _check_key_count(plan.max_keys, len(state.table.operators), plan.tolerance is not None)
    if not allows_large_observations(phase) or state.table is None:
        return
    operators = len(state.table.operators)
    limit = observation_limit(phase, operators)
    yield Finding(
        Severity.FINE if limit == MAX_LARGE_OBSERVATION_BYTES else Severity.WARNING,
        "observation_limit",
        f"With {operators} operators, an observation can have {limit:,} bytes.",
    )


def _check_certificate_size(phase: PhaseDefinition, state: OperatorSetState) -> Iterator[Finding]:
    if state.table is None or not state.total_weights[0]:
        return
    weights = [operator.weights for operator in state.table.operators]
    if state.table.curve is CurveType.ECDSA:
        if len(weights) > MAX_ECDSA_SIGNERS:
            yield Finding(
                Severity.WARNING,
                "certificate_too_large",
                f"{len(weights)} operators sign with ECDSA keys. With more than {MAX_ECDSA_SIGNERS}, EigenLayer's "
                "verifier needs more gas than a transaction may use. Use BLS keys.",
            )
    elif len(weights) - min_quorum_size(weights, phase.consensus_threshold) > MAX_NON_SIGNERS:
        yield Finding(
            Severity.WARNING,
            "certificate_too_large",
            f"If more than {MAX_NON_SIGNERS} of {len(weights)} operators are absent, the proof needs more gas "
            "than a transaction may use, however small their stake. Remove inactive operators from the set.",
        )
