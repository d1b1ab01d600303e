"""Whether the operator sets that there are can do what a definition asks of them."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import combinations
from typing import Any

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st
from support import samples
from support.cases.ecdsa import ecdsa_table_of
from support.chain.backends import operator_rows

from hourglass.avs.config import OperatorSetConfig
from hourglass.bls.curve import G1Point
from hourglass.certificate.ecdsa_table import EcdsaOperator, EcdsaOperatorTable
from hourglass.certificate.operator_set_checks import (
    OperatorSetState,
    check_operator_sets,
    indispensable_operators,
    min_quorum_size,
)
from hourglass.certificate.operator_table import OperatorTable
from hourglass.certificate.stake_tally import FULL_BASIS_POINTS as FULL_BPS
from hourglass.certificate.table_rule import TRANSPORT_GRACE_S
from hourglass.chain.quorum_limits import (
    DEFAULT_TABLE_AGE_S,
    MAX_TABLE_AGE_S,
    OWN_TABLE_LIFETIME_S,
    REFRESH_INTERVAL_S,
)
from hourglass.cli.avs.init import PRESETS, Networks
from hourglass.operations.project.templates import TEMPLATES, templates
from hourglass.project.workflow_files import load_workflow
from hourglass.testing.chain_under_test import MAIN_SET_ID
from hourglass.testing.chain_under_test import build_phase_definition as phase_of
from hourglass.workflow.authoring.triggers import at_time
from hourglass.workflow.conditions.trigger_encoding import encode
from hourglass.workflow.definition import FailurePolicy, PhaseDefinition, WorkflowDefinition
from hourglass.workflow.identifiers import (
    Address,
    BasisPoints,
    ChainTime,
    PhaseIndex,
    ReferenceTimestamp,
    StakeWeight,
)
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.review.definition_warnings import Severity
from hourglass.workflow.streams.observation_limits import encode_coordination
from hourglass.workflow.streams.series import encode_continuous_metadata

PUBLISHED, NOW = ReferenceTimestamp(1_000_000), ChainTime(1_000_100)
WEIGHTS = ((10,), (20,), (30,), (40,), (50,))


def state(
    weights: tuple[tuple[int, ...], ...] = WEIGHTS, staleness_s: int = 0, rows_known: bool = True
) -> OperatorSetState:
    members = operator_rows(
        MAIN_SET_ID, [*weights, *((0,) * len(weights[0]) for _ in range(5 - len(weights)))]
    )[: len(weights)]
    table = OperatorTable(MAIN_SET_ID, PUBLISHED, staleness_s, members)
    return OperatorSetState(
        MAIN_SET_ID, PUBLISHED, staleness_s, table.total_weights, table if rows_known else None
    )


def phase(name: str, *after: int, threshold: int = 6_000, **changes: Any) -> PhaseDefinition:
    """One that the five operators can do without any one of them."""
    return phase_of(name, *after, threshold=threshold, **changes)


NO_TABLE = OperatorSetState(MAIN_SET_ID, None, 0, (), None)
DAY_S = 86_400


def said(*phases: PhaseDefinition, of: OperatorSetState | None = None) -> list[tuple[str, int, str]]:
    """Everything but what is fine, with the phase that it is about."""
    found = check_operator_sets(WorkflowDefinition("w", phases), [of or state()] * len(phases), NOW)
    assert all(finding.phase is not None for finding in found)
    return [
        (finding.severity.value, finding.phase or 0, finding.rule)
        for finding in found
        if finding.severity is not Severity.FINE
    ]


def text(rule: str, one: PhaseDefinition, of: OperatorSetState | None = None) -> str:
    (found,) = [
        finding
        for finding in check_operator_sets(WorkflowDefinition("w", (one,)), [of or state()], NOW)
        if finding.rule == rule
    ]
    return found.text


# ── How many it takes ─────────────────────────────────────────────────────────────────────────────────

Weights = tuple[int, ...]
STAKES = st.lists(st.tuples(st.integers(0, 50)), min_size=1, max_size=6).filter(
    lambda rows: any(row[0] for row in rows)
)
TWO_STAKES = st.lists(st.tuples(st.integers(1, 50), st.integers(0, 50)), min_size=1, max_size=6)
THRESHOLDS = st.integers(0, FULL_BPS).map(BasisPoints)


def meets(group: Sequence[Weights], all_: Sequence[Weights], threshold: BasisPoints) -> bool:
    """Would the contract take a certificate of this group?"""
    columns = range(len(all_[0]))
    signed = [sum(row[column] for row in group) for column in columns]
    totals = [sum(row[column] for row in all_) for column in columns]
    return signed[0] > 0 and all(
        part * FULL_BPS >= threshold * total for part, total in zip(signed, totals, strict=True)
    )


def brute_force(weights: Sequence[Weights], threshold: BasisPoints) -> int:
    """The size of the smallest group that the contract would take."""
    return min(
        size
        for size in range(1, len(weights) + 1)
        for group in combinations(weights, size)
        if meets(group, weights, threshold)
    )


@given(STAKES, THRESHOLDS)
def test_with_one_column_the_least_number_of_operators_is_that_of_the_smallest_group(
    weights: list[tuple[int]], threshold: BasisPoints
) -> None:
    assert min_quorum_size(weights, threshold) == brute_force(weights, threshold)


@given(TWO_STAKES, THRESHOLDS)
def test_with_several_columns_no_smaller_group_suffices(
    weights: list[tuple[int, int]], threshold: BasisPoints
) -> None:
    assert min_quorum_size(weights, threshold) <= brute_force(weights, threshold)


@given(TWO_STAKES, THRESHOLDS)
def test_an_operator_is_indispensable_if_all_others_together_do_not_suffice(
    weights: list[tuple[int, int]], threshold: BasisPoints
) -> None:
    for index in range(len(weights)):
        others = [row for at, row in enumerate(weights) if at != index]
        assert (index in indispensable_operators(weights, threshold)) != meets(others, weights, threshold)


# ── What the contract would refuse ────────────────────────────────────────────────────────────────────


def test_a_set_that_can_do_the_work_is_left_in_peace_and_described() -> None:
    assert said(phase("only")) == []
    assert text("operators", phase("only")) == "2 of 5 operators can form a quorum."
    assert "holds 150 stake" in text("stake", phase("only"))
    assert text("freshness", phase("only")) == "The operator table never goes stale."


def test_a_set_without_a_table_can_work_nothing() -> None:
    assert said(phase("only"), of=NO_TABLE) == [("error", 0, "TableMissing")]


@pytest.mark.parametrize(("required", "refused"), [(150, False), (151, True)])
def test_a_set_must_hold_the_required_stake(required: int, refused: bool) -> None:
    expected = [("error", 0, "RequiredStakeNotMet")] if refused else []
    assert said(phase("only", stake=required)) == expected


@pytest.mark.parametrize(
    ("timeout_s", "rules"), [(300, []), (301, ["TableStale"]), (401, ["TimeoutExceedsStaleness"])]
)
def test_a_phase_that_starts_at_once_must_end_before_its_table_goes_stale(
    timeout_s: int, rules: list[str]
) -> None:
    found = said(phase("only", timeout_s=timeout_s), of=state(staleness_s=400))
    assert found == [("error", 0, rule) for rule in rules]


@pytest.mark.parametrize(("timeout_s", "warned"), [(100, False), (101, True)])
def test_a_phase_that_starts_later_needs_a_table_that_is_fresh_when_it_may_end(
    timeout_s: int, warned: bool
) -> None:
    found = said(
        phase("first", timeout_s=200), phase("then", 0, timeout_s=timeout_s), of=state(staleness_s=400)
    )
    assert found == ([("warning", 1, "table_ages")] if warned else [])


def test_the_state_machines_limit_applies_to_tables_that_never_go_stale() -> None:
    limited = replace(state(), max_table_age_s=13 * DAY_S, renewed_every_s=7 * DAY_S)
    assert limited.fresh_until == PUBLISHED + 13 * DAY_S
    assert replace(limited, max_staleness_s=DAY_S).fresh_until == PUBLISHED + DAY_S
    assert said(phase("a", timeout_s=6 * DAY_S), of=limited) == []
    assert "`maxTableAge`" in text("table_too_short", phase("a", timeout_s=7 * DAY_S), limited)


def test_attempts_are_counted_in_when_a_table_must_be_fresh() -> None:
    once, often = phase("p", timeout_s=200), phase("p", timeout_s=200, max_attempts=2)
    assert said(once, of=state(staleness_s=400)) == []
    assert said(often, of=state(staleness_s=400)) == [("warning", 0, "table_ages")]


def test_a_fallback_does_not_start_at_once() -> None:
    primary = phase("p", timeout_s=250, on_failure=FailurePolicy.FALLBACK, fallback_phase=PhaseIndex(1))
    found = said(primary, phase("standby", timeout_s=350), of=state(staleness_s=400))
    assert found == [("warning", 1, "table_ages")], "no execution is refused for it"


# ── What is worth knowing ─────────────────────────────────────────────────────────────────────────────


def test_single_deciding_operator_is_reported_unless_any_stake_is_allowed() -> None:
    mighty = state(((90,), (10,)))
    assert ("warning", 0, "one_decides") in said(phase("only", threshold=9_000), of=mighty)
    assert said(phase("only", kind=PhaseType.CONDITIONAL, threshold=0), of=mighty) == []


def test_operator_that_can_block_a_phase_is_named() -> None:
    assert f"without {'0x' + '01' * 20}." in text("one_can_stop_it", phase("only"), state(((90,), (10,))))
    assert "any of" in text("one_can_stop_it", phase("only", threshold=10_000))


def test_a_verifier_that_keeps_its_rows_to_itself_leaves_the_number_of_operators_open() -> None:
    assert said(phase("only"), of=state(rows_known=False)) == [("warning", 0, "operators_unknown")]


def test_with_several_kinds_of_stake_the_number_is_a_lower_bound() -> None:
    two = state(((10, 1), (10, 1), (10, 98)))
    assert text("operators", phase("only"), two) == "At least 2 of 3 operators can form a quorum."


@pytest.mark.parametrize(("late_s", "warned"), [(700, False), (701, True)])
def test_a_moment_after_the_last_possible_deadline_never_comes(late_s: int, warned: bool) -> None:
    first, gate = phase("first", timeout_s=100), encode(at_time(NOW + late_s))
    found = said(first, phase("gate", 0, kind=PhaseType.CONDITIONAL, condition=gate))
    assert found == ([("warning", 1, "never_in_time")] if warned else [])


@pytest.mark.parametrize(("operators", "warned"), [(77, False), (78, True)])
def test_a_series_with_more_ecdsa_signatures_than_a_message_holds_is_pointed_out(
    operators: int, warned: bool
) -> None:
    """168 ticks by 77 operators are 12,936."""
    table = ecdsa_table_of(operators, [(StakeWeight(1),)], bytes(32))
    ecdsa = OperatorSetState(MAIN_SET_ID, PUBLISHED, 0, table.total_weights, table)
    series = phase(
        "p", kind=PhaseType.CONTINUOUS, timeout_s=1_000, metadata=encode_continuous_metadata(5, 168, "median")
    )
    assert said(series, of=ecdsa) == ([("warning", 0, "series_too_large")] if warned else [])


@pytest.mark.parametrize(("operators", "warned"), [(130, False), (131, True)])
def test_more_ecdsa_signers_than_a_transaction_has_gas_for_are_pointed_out(
    operators: int, warned: bool
) -> None:
    table = ecdsa_table_of(operators, [(StakeWeight(1),)], bytes(32))
    ecdsa = OperatorSetState(MAIN_SET_ID, PUBLISHED, 0, table.total_weights, table)
    assert said(phase("p"), of=ecdsa) == ([("warning", 0, "certificate_too_large")] if warned else [])


@pytest.mark.parametrize(("idle", "warned"), [(148, False), (149, True)])
def test_a_crowd_that_could_keep_every_certificate_off_the_chain_is_pointed_out(
    idle: int, warned: bool
) -> None:
    """Three of the five workers can decide, whoever else there is with next to no stake."""
    workers = operator_rows(MAIN_SET_ID, [(weight * 10**18,) for (weight,) in WEIGHTS])
    point = workers[0].pubkey_g1
    crowd = tuple(
        replace(
            workers[0],
            address=Address(number.to_bytes(20, "big")),
            pubkey_g1=G1Point(point.x, number),
            weights=(StakeWeight(1),),
        )
        for number in range(idle)
    )
    table = OperatorTable(MAIN_SET_ID, PUBLISHED, 0, workers + crowd)
    crowded = OperatorSetState(MAIN_SET_ID, PUBLISHED, 0, table.total_weights, table)
    assert said(phase("p"), of=crowded) == ([("warning", 0, "certificate_too_large")] if warned else [])


@pytest.mark.parametrize(
    ("staleness_s", "refused"), [(2**32 - 1 - PUBLISHED, False), (2**32 - PUBLISHED, True)]
)
def test_a_table_that_lasts_longer_than_the_verifier_can_count_is_pointed_out(
    staleness_s: int, refused: bool
) -> None:
    """EigenLayer's verifiers add it to the table's time in 32 bits, and panic."""
    found = said(phase("p"), of=state(staleness_s=staleness_s))
    assert found == ([("error", 0, "staleness_overflows")] if refused else [])


def test_states_are_known_by_their_totals() -> None:
    assert state().total_weights == (StakeWeight(150),)


@pytest.mark.parametrize(
    ("lasts_days", "takes_days", "severity"),
    [(7, 7, "error"), (7, 1, "warning"), (8, 1, None), (14, 7, None), (0, 30, None)],
)
def test_a_phase_needs_tables_that_outlast_it_also_before_the_next_one(
    lasts_days: int, takes_days: int, severity: str | None
) -> None:
    """EigenLayer publishes tables on Ethereum each week."""
    weekly = replace(state(staleness_s=lasts_days * DAY_S), renewed_every_s=7 * DAY_S)
    found = {rule: how for how, _, rule in said(phase("vote", timeout_s=takes_days * DAY_S), of=weekly)}
    assert found.get("table_too_short") == severity


@pytest.mark.parametrize(("hours", "is_too_long"), [(157, False), (158, True)])
def test_a_phase_must_fit_an_own_table_whose_refresh_waits_for_cheaper_gas(
    hours: int, is_too_long: bool
) -> None:
    own = replace(state(staleness_s=OWN_TABLE_LIFETIME_S), renewed_every_s=REFRESH_INTERVAL_S, is_own=True)
    rules = {rule for _, _, rule in said(phase("vote", timeout_s=hours * 3_600), of=own)}
    assert ("table_too_short" in rules) == is_too_long


@pytest.mark.parametrize("template", templates())
def test_a_template_can_start_for_two_days_after_the_alert_about_a_missed_refresh(template: str) -> None:
    late = replace(
        state(),
        max_staleness_s=OWN_TABLE_LIFETIME_S,
        max_table_age_s=MAX_TABLE_AGE_S,
        renewed_every_s=REFRESH_INTERVAL_S + 2 * DAY_S,
        is_own=True,
    )
    phases = load_workflow(str(TEMPLATES / template / "workflow.py")).compile().phases
    assert "table_too_short" not in {rule for _, _, rule in said(*phases, of=late)}


@pytest.mark.parametrize("template", templates())
def test_a_template_can_start_at_any_time_on_a_new_avs_if_tables_are_late(template: str) -> None:
    # Shorter executions of these three would exceed their goals in `bench gas`.
    late_days = 1 if template in ("keeper", "security-monitor", "yield") else 2
    (entry,) = yaml.safe_load(replace(PRESETS[Networks.mainnet], has_own_tables=False).text())[
        "operator_sets"
    ]
    lasts_s = OperatorSetConfig(**entry).max_staleness_s
    late = replace(
        state(),
        max_staleness_s=lasts_s,
        max_table_age_s=MAX_TABLE_AGE_S,
        renewed_every_s=(7 + late_days) * DAY_S + TRANSPORT_GRACE_S,
    )
    phases = load_workflow(str(TEMPLATES / template / "workflow.py")).compile().phases
    assert "table_too_short" not in {rule for _, _, rule in said(*phases, of=late)}


def test_a_monitor_that_could_not_watch_before_each_new_table_is_an_error() -> None:
    stream = load_workflow(str(TEMPLATES / "security-monitor/workflow.py")).compile().phases[0]
    weekly = replace(state(staleness_s=DEFAULT_TABLE_AGE_S), renewed_every_s=7 * DAY_S)
    assert ("error", 0, "table_too_short") in said(stream, of=weekly)
    assert "`timeout` below 72 h" in text("table_too_short", stream, weekly)


def test_the_monitors_pause_has_a_new_attempt_soon_after_an_outage_of_30_minutes() -> None:
    pause = load_workflow(str(TEMPLATES / "security-monitor/workflow.py")).compile().phases[1]
    assert pause.timeout_s <= 180
    assert (pause.options.max_attempts - 1) * pause.timeout_s > 1_800


def test_a_phase_with_large_observations_shows_its_limit() -> None:
    large = replace(
        phase("a"), phase_type=PhaseType.COORDINATION, metadata=encode_coordination("majority", True)
    )
    assert text("observation_limit", large) == "With 5 operators, an observation can have 16,384 bytes."


@pytest.mark.parametrize(
    ("max_keys", "finding"), [(916, None), (917, ("error", "too_many_keys")), (0, ("warning", "key_limit"))]
)
def test_a_keyed_stream_must_fit_its_operator_set(max_keys: int, finding: tuple[str, str] | None) -> None:
    rows = [(Address(bytes([number]) * 20), (StakeWeight(1),)) for number in range(1, 21)]
    members = tuple(EcdsaOperator(address, address, weights) for address, weights in rows)
    table = EcdsaOperatorTable(MAIN_SET_ID, PUBLISHED, 0, members, bytes(32))
    twenty = OperatorSetState(MAIN_SET_ID, PUBLISHED, 0, table.total_weights, table)
    found = [(how, rule) for how, _, rule in said(samples.keyed_streaming(max_keys), of=twenty)]
    assert found == ([finding] if finding else [])
