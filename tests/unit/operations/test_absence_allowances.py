"""The advice, the status and the planned cap allow for absent operators as the aggregator does."""

from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from hourglass.chain.fees.gas_deposits import GasTarget
from hourglass.chain.transactions.measured_gas import NON_SIGNER, OWN_NON_SIGNER_GAS
from hourglass.chain.transactions.storage_costs import AMSTERDAM
from hourglass.extensions.services import receivers
from hourglass.operations.declared import gas
from hourglass.operations.declared.plan import Plan
from hourglass.operations.project.funding_settings import GasBudget
from hourglass.operations.review import forecast, network_checks
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import Address

FORWARDER = Consumer(Address(b"\x0f" * 20), 500_000, 8453)
ABSENCE_WITH_THREE_TYPES = NON_SIGNER.gas_at_prices(AMSTERDAM) + 2 * AMSTERDAM.slot


async def test_a_destination_chains_advice_allows_for_a_tenth_of_the_operators_and_each_weight_type(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    views = {"getOperatorCount": (100,), "getTotalStakeWeights": ((7, 8, 9),)}
    source = Mock(view=AsyncMock(side_effect=lambda contract, at, name, *_: views[name]))
    source.is_own_verifier = AsyncMock(return_value=False)
    site = Mock(source=Mock(chain=source), target=Mock(chain=Mock(chain_id=8453)))
    definition = Mock(phases=[phase := Mock()])
    monkeypatch.setattr(network_checks, "operator_sets_of", AsyncMock(return_value=[1]))
    monkeypatch.setattr(network_checks, "latest_table_info", AsyncMock(return_value=(None, 1, False)))
    monkeypatch.setattr(gas, "consumer_slots", lambda *_: {(0, 8453): FORWARDER})
    monkeypatch.setattr(forecast, "interval_of", lambda _: 60)
    for module in (gas, network_checks):
        monkeypatch.setattr(module, "sends_calls", lambda _: True)
    (covered,) = await gas.find_covered(site, [definition], [])
    assert covered.actions == forecast.ActionCosts.of(phase, FORWARDER, 10 * ABSENCE_WITH_THREE_TYPES)
    source.is_own_verifier.return_value = True
    assert await network_checks.read_absences_gas(source, definition) == 33 * OWN_NON_SIGNER_GAS


async def test_the_status_allows_for_each_weight_type_of_a_first_absence(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    witness = SimpleNamespace(operator_info=SimpleNamespace(weights=(7, 8, 9)))
    certificate = SimpleNamespace(non_signer_indices={1, 2, 3}, non_signer_witnesses=[witness] * 3)
    monkeypatch.setattr(receivers, "StreamProof", Mock())
    monkeypatch.setattr(receivers, "Certificate", Mock(decode=lambda _: certificate))
    monkeypatch.setattr(receivers, "read_stored_non_signers", AsyncMock(return_value={2}))
    reader = Mock(window=Mock(chain=Mock(new_storage_slot_gas=AsyncMock(return_value=AMSTERDAM.slot))))
    assert await receivers.ReceiverReader._first_absences_gas(reader, Mock()) == 2 * ABSENCE_WITH_THREE_TYPES
    monkeypatch.setattr(receivers, "read_stored_non_signers", AsyncMock(return_value=None))
    assert await receivers.ReceiverReader._first_absences_gas(reader, Mock()) == 3 * OWN_NON_SIGNER_GAS


@pytest.mark.parametrize(
    ("cap", "optional_steps", "warnings"),
    [
        (0, [False], 0),
        (5_000_000, [False], 0),
        (5_500_000, [True], 0),
        (6_000_000, [], 0),
        (3_000_000, [], 1),
    ],
)
async def test_publishing_raises_only_an_earlier_default_of_a_forwarders_cap(
    cap: int, optional_steps: list[bool], warnings: int
) -> None:
    deposits: Any = Mock(target=AsyncMock(return_value=replace(GasTarget(), max_gas=cap)))
    planner = gas._GasPlanner(plan := Plan(), Mock(), GasBudget.model_construct(), deposits, Mock(), False)
    await planner.plan_cover(
        gas.Covered("the calls", lambda: FORWARDER.account, is_feed=False, call_gas=FORWARDER.gas_limit)
    )
    assert [step.is_optional for step in plan.steps] == optional_steps
    assert all("15,000,000" in step.description for step in plan.steps)
    assert len(plan.notes) == warnings
