"""What `workflow validate` learns from a network, also from one that is stale, paused, poor or old."""

from dataclasses import replace
from typing import Any

import pytest
from support.chain.backends import ChainUnderTest, open_anvil_chain
from support.chain.fee_vaults import PRICES, open_vault, set_schedule
from support.chain.shared_chain import SharedChain, evm

from hourglass import Context, Workflow
from hourglass.chain.calls import SetBn254End, SetPaused
from hourglass.chain.endpoints.http import Rpc
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.chain.quorum_limits import DAY_S
from hourglass.chain.tables.operator_sets import TABLE_UPDATE_INTERVAL_S, operator_set_state
from hourglass.chain.transactions.measured_gas import STORE_HASHES, execution_gas, submission_gas
from hourglass.chain.transactions.storage_costs import STANDARD_PRICES
from hourglass.client.progress import ClientProgress
from hourglass.errors import ConfigError, RevertedError
from hourglass.extensions.delivery.contracts.measured_gas import DELIVER, SET_CONSUMER
from hourglass.operations.network_config import network_of
from hourglass.operations.payer import Payer, ReportingSender
from hourglass.operations.registration import register
from hourglass.operations.review.network_checks import PlannedRegistration, RegistrationReview
from hourglass.reasons import Reason
from hourglass.testing.chain_under_test import (
    FOREIGN_AVS,
    FOREIGN_SET_ID,
    MAIN_SET_ID,
    NO_SET,
    OTHER_SET,
    THIRD_PARTY,
    TWO_PHASES,
    WEIGHTS,
    build_phase_definition,
)
from hourglass.workflow.definition import Consumer, WorkflowDefinition
from hourglass.workflow.identifiers import ChainTime, OperatorSetId
from hourglass.workflow.review.definition_warnings import Severity


async def asked(
    world: ChainUnderTest, definition: WorkflowDefinition = TWO_PHASES, **changes: Any
) -> RegistrationReview:
    return await replace(
        PlannedRegistration(evm(world), definition, (), world.admin.address), **changes
    ).review()


def errors(answers: RegistrationReview) -> list[tuple[int | None, str]]:
    return [
        (finding.phase, finding.rule) for finding in answers.findings if finding.severity is Severity.ERROR
    ]


def withouts(world: ChainUnderTest, monkeypatch: pytest.MonkeyPatch, method: str) -> None:
    """The endpoint knows no such method any more."""
    request = Rpc.request

    async def refusing(self: Rpc, asked_for: str, *parameters: Any) -> Any:
        if asked_for == method:
            raise RpcRefusedError({"code": -32601, "message": "the method does not exist"})
        return await request(self, asked_for, *parameters)

    monkeypatch.setattr(Rpc, "request", refusing)


# ── Operator sets ─────────────────────────────────────────────────────────────────────────────────────


async def test_a_sets_latest_table_is_read_with_its_rows(world: ChainUnderTest) -> None:
    state = await operator_set_state(evm(world), MAIN_SET_ID)
    assert state.total_weights == (sum(WEIGHTS),)
    assert state.table is not None
    assert [operator.weights for operator in state.table.operators] == [(weight,) for weight in WEIGHTS]
    assert state.table.reference_timestamp == state.reference_timestamp
    assert state.fresh_until is None
    await world.republish(MAIN_SET_ID, [(1,)] * len(WEIGHTS), 300)
    later = await operator_set_state(evm(world), MAIN_SET_ID)
    assert later.total_weights == (5,)
    assert later.reference_timestamp is not None
    assert later.fresh_until == later.reference_timestamp + 300


async def test_a_set_that_nobody_configured_has_no_table(world: ChainUnderTest) -> None:
    nobody = await operator_set_state(evm(world), OperatorSetId(world.avs, NO_SET))
    assert (nobody.reference_timestamp, nobody.table, nobody.total_weights) == (None, None, ())


async def test_a_verifier_that_keeps_only_the_root_is_asked_for_the_rest(
    world: ChainUnderTest, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def only_the_root(*_: Any) -> None:
        raise RevertedError(Reason.CALL_REFUSED, "unknown")

    chain = evm(world)
    monkeypatch.setattr(chain, "operator_table", only_the_root)
    state = await operator_set_state(chain, MAIN_SET_ID)
    assert (state.table, state.total_weights) == (None, (sum(WEIGHTS),))


async def test_each_phases_operator_set_belongs_to_its_avs(world: ChainUnderTest) -> None:
    definition = WorkflowDefinition(
        "w",
        (
            build_phase_definition("home"),
            build_phase_definition("other", operator_set=OTHER_SET),
            build_phase_definition("foreign", avs=FOREIGN_AVS),
        ),
    )
    answers = await asked(world, definition)
    assert answers.operator_sets == (MAIN_SET_ID, OperatorSetId(world.avs, OTHER_SET), FOREIGN_SET_ID)
    assert errors(answers) == []


# ── Roles, pause, refusals ────────────────────────────────────────────────────────────────────────────


async def test_registration_needs_the_role_and_its_absence_is_reported(world: ChainUnderTest) -> None:
    assert errors(await asked(world)) == []
    refused = await asked(world, creator=THIRD_PARTY.address)
    assert errors(refused) == [(None, "AccessControlUnauthorizedAccount")], "once, and not as a refusal again"
    assert refused.costs.register_gas is None


async def test_without_anybody_to_register_it_the_rest_is_answered(world: ChainUnderTest) -> None:
    answers = await asked(world, creator=None)
    assert [
        finding.rule
        for finding in answers.findings
        if finding.severity is Severity.WARNING and finding.phase is None
    ] == ["no_creator"]
    assert answers.costs.register_gas is None
    assert len(answers.submission_gas) == 2


async def test_a_paused_state_machine_takes_nothing(world: ChainUnderTest) -> None:
    await world.send(SetPaused(True))
    assert errors(await asked(world)) == [(None, "EnforcedPause")]


async def test_bn254_end_is_reported_before_and_after_its_date(world: ChainUnderTest) -> None:
    end = ChainTime((await world.chain.head()).timestamp + 1_000)
    await world.send(SetBn254End(end))
    answers = await asked(world)
    assert errors(answers) == []
    assert "bn254_ends" in {
        finding.rule for finding in answers.findings if finding.severity is Severity.WARNING
    }
    await world.advance(2_000)
    assert {rule for _, rule in errors(await asked(world))} == {"Bn254Ended"}


async def test_registrable_but_unstartable_workflow_is_reported_as_such(world: ChainUnderTest) -> None:
    await world.republish(MAIN_SET_ID, [(1,)] * len(WEIGHTS), 700)
    await world.advance(200)
    answers = await asked(world)
    assert errors(answers) == [(0, "TableStale")]
    assert answers.costs.register_gas is not None
    assert answers.costs.execute_gas is None


async def test_a_rejection_that_no_rule_here_foresaw_is_the_contracts_own(world: ChainUnderTest) -> None:
    answers = await asked(world, triggers=tuple(THIRD_PARTY.address for _ in range(33)))
    assert errors(answers) == [(None, "TooManyTriggers")]


# ── Gas ───────────────────────────────────────────────────────────────────────────────────────────────


async def test_gas_is_what_it_would_be(world: ChainUnderTest) -> None:
    answers = await asked(world)
    assert answers.costs.register_gas is not None
    assert answers.costs.execute_gas is not None
    assert 100_000 < answers.costs.execute_gas < answers.costs.register_gas < GAS_CAP
    assert answers.submission_gas == (
        submission_gas(STANDARD_PRICES, 1, False),
        submission_gas(STANDARD_PRICES, 0, False),
    )
    assert answers.costs.prices is None


async def test_naming_consumers_and_storing_hashes_is_counted_apart(
    shared_chain: SharedChain, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with (
        shared_chain.as_deployed() as (anvil, deployed),
        open_anvil_chain(anvil, deployed) as world,
    ):
        phases = [
            replace(build_phase_definition(name), consumer=Consumer(THIRD_PARTY.address), hash_only=True)
            for name in "ab"
        ]
        definition = WorkflowDefinition("w", tuple(phases))
        plain = (await asked(world, definition.with_hash_only_phases(frozenset()))).costs
        assert (plain.consumers_gas, plain.hashes_gas) == (0, 0)
        answers = await asked(world, definition, deliveries=deployed.deliveries)
        assert errors(answers) == []
        assert answers.delivery_gas == DELIVER.gas
        costs = answers.costs
        assert costs.register_gas == plain.register_gas
        assert costs.consumers_gas == pytest.approx(2 * SET_CONSUMER.gas, rel=0.05)
        assert costs.hashes_gas == pytest.approx(STORE_HASHES.gas, rel=0.05)
        withouts(world, monkeypatch, "eth_simulateV1")
        guessed = (await asked(world, definition, deliveries=deployed.deliveries)).costs
        assert (guessed.consumers_gas, guessed.hashes_gas) == (2 * SET_CONSUMER.gas, STORE_HASHES.gas)


async def test_a_workflow_is_too_large_if_registering_it_takes_more_than_a_transaction_may(
    world: ChainUnderTest,
) -> None:
    large = tuple(
        replace(build_phase_definition(f"phase {number}"), metadata=b"\x01" * 1_024) for number in range(24)
    )
    (error,) = [
        finding
        for finding in (await asked(world, WorkflowDefinition("w", large))).findings
        if finding.severity is Severity.ERROR
    ]
    assert error.rule == "gas_cap"
    assert f"a transaction may use only {GAS_CAP:,}" in error.text


async def test_endpoint_without_simulation_still_runs_the_other_checks(
    world: ChainUnderTest, monkeypatch: pytest.MonkeyPatch
) -> None:
    rehearsed = await asked(world)
    assert rehearsed.costs.register_gas is not None
    withouts(world, monkeypatch, "eth_simulateV1")
    answers = await asked(world)
    assert errors(answers) == []
    assert answers.costs.register_gas == pytest.approx(rehearsed.costs.register_gas, rel=0.05)
    assert answers.costs.execute_gas == execution_gas(STANDARD_PRICES, 1)
    two_roots = await asked(
        world, WorkflowDefinition("w", (build_phase_definition("one"), build_phase_definition("two")))
    )
    assert two_roots.costs.execute_gas == execution_gas(STANDARD_PRICES, 2)
    refused = await asked(world, triggers=tuple(THIRD_PARTY.address for _ in range(33)))
    assert errors(refused) == [(None, "TooManyTriggers")]


# ── Money ─────────────────────────────────────────────────────────────────────────────────────────────


async def test_a_vaults_prices_are_told_and_paid_in_the_rehearsal(world: ChainUnderTest) -> None:
    await open_vault(evm(world), world.admin)
    answers = await asked(world)
    assert errors(answers) == []
    assert answers.costs.prices is not None
    assert (answers.costs.prices.register, answers.costs.prices.execute) == (
        PRICES.workflow_fee,
        2 * PRICES.phase_fee,
    )
    assert answers.costs.execute_gas is not None
    assert answers.submission_gas == (
        submission_gas(STANDARD_PRICES, 1, True),
        submission_gas(STANDARD_PRICES, 0, True),
    )


async def test_unreadable_price_is_an_error(world: ChainUnderTest) -> None:
    vault = await open_vault(evm(world), world.admin)
    no_pricer = evm(world).state_machine
    await set_schedule(vault, world.admin, replace(PRICES, pricer=no_pricer))
    (error,) = [finding for finding in (await asked(world)).findings if finding.severity is Severity.ERROR]
    assert error.text.startswith("The fee vault's price would be refused")


async def test_review_and_registration_warn_about_a_timeout_that_the_chain_cannot_meet(
    world: ChainUnderTest,
) -> None:
    definition, chain = (
        WorkflowDefinition("hasty", (build_phase_definition("only", timeout_s=30),)),
        evm(world),
    )
    for _ in range(6):
        await world.advance(12)
    review = await PlannedRegistration(chain, definition, (), world.admin.address).review()
    assert [finding.phase for finding in review.findings if finding.rule == "slow_chain"] == [0]
    network, notes = network_of(chain), list[str]()
    sender = ReportingSender.for_network(chain, network, world.admin, ClientProgress(notes.append))
    assert (await register(Payer(network, chain, sender), definition)).is_new
    assert [note for note in notes if "takes 36 s" in note]


async def test_registration_rejects_a_monitor_that_tables_do_not_outlast_and_warns_about_other_phases(
    world: ChainUnderTest, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def check(ctx: Context) -> bool:
        return False

    def stream(timeout: str, until: bool) -> WorkflowDefinition:
        workflow = Workflow("watcher")
        workflow.continuous(
            operator_set=1, threshold="66.67%", interval="1m", keep="latest", timeout=timeout, until=until
        )(check)
        return workflow.compile()

    chain, notes = evm(world), list[str]()
    monkeypatch.setitem(TABLE_UPDATE_INTERVAL_S, chain.chain_id, 7 * DAY_S)
    await world.republish(MAIN_SET_ID, [(1,)] * len(WEIGHTS), 10 * DAY_S)
    network = network_of(chain)
    sender = ReportingSender.for_network(chain, network, world.admin, ClientProgress(notes.append))
    payer = Payer(network, chain, sender)
    with pytest.raises(ConfigError, match="`timeout` below 72 h"):
        await register(payer, stream("5d", until=True))
    assert (await register(payer, stream("2d", until=True))).version == 1
    assert not [note for note in notes if "table_too_short" in note]
    assert (await register(payer, stream("5d", until=False))).is_new
    assert [note for note in notes if "table_too_short" in note]
