"""Nodes and commands keep using the renewal accounts that earlier releases created."""

import pytest
from support.chain.backends import open_anvil_chain
from support.chain.shared_chain import SharedChain, evm

from hourglass.chain.calls import CallContract
from hourglass.chain.contracts.builds import Build
from hourglass.chain.contracts.create2 import compute_create2_address, deploy_if_missing
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.extensions.delivery.contracts.client import EvmDeliveries
from hourglass.extensions.schedules.contracts.client import EvmSchedules
from hourglass.extensions.schedules.contracts.port import SpendingLimits
from hourglass.extensions.schedules.contracts.renewals import Renewals, RenewStream
from hourglass.testing.chain_under_test import MAIN_SET_ID, THIRD_PARTY, WEIGHTS, build_phase_definition
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.phases import PhaseType
from hourglass.workflow.streams.series import encode_continuous_metadata

pytestmark = pytest.mark.processes

ETHER = 10**18
LIMITS = SpendingLimits(ETHER, 10**12)
METADATA = encode_continuous_metadata(1, 0, "median", keeps_latest=True)
STREAM = WorkflowDefinition(
    "ticker", (build_phase_definition("price", kind=PhaseType.CONTINUOUS, metadata=METADATA),)
)


async def test_a_released_account_renews_until_its_owner_replaces_it(shared_chain: SharedChain) -> None:
    async with shared_chain.as_deployed() as (anvil, deployed), open_anvil_chain(anvil, deployed) as world:
        chain, creator = evm(world), world.admin.address
        sender, deliveries = TransactionSender(chain, world.admin), EvmDeliveries(chain, deployed.deliveries)
        renewals = Renewals(EvmSchedules(chain, deployed.schedules), deployed.deliveries)
        related = chain.state_machine, deployed.deliveries, deployed.schedules
        released = Build("Renewals", "dbc3f360").contract.encode_creation_code(*related)
        create = renewals.build_create_call(LIMITS, ETHER)
        await deploy_if_missing(chain, sender, released)
        await world.send(CallContract(compute_create2_address(released), create.data, ETHER))
        # Anyone can deploy the current factory.
        await deploy_if_missing(chain, sender, renewals.creation_code)
        old = await renewals.account_of(creator)
        assert old is not None
        await world.send(deliveries.build_set_starter_call(old.address))
        original = await world.register_and_execute(STREAM)
        await world.republish(MAIN_SET_ID, [(weight,) for weight in WEIGHTS], 0)

        account = await renewals.account_of(creator)
        assert account is not None
        renewal = await renewals.prepare_renewal(account, original, THIRD_PARTY.address)
        assert isinstance(renewal, RenewStream)
        assert (await world.send(renewal, THIRD_PARTY)).succeeded

        ended = SpendingLimits(ETHER, 10**12, 0).as_tuple()
        await world.send(EvmSchedules.build_owner_call(old.address, "setLimits", ended))
        assert await renewals.account_of(creator) is None
        await world.send(create)
        new = await renewals.account_of(creator)
        assert new is not None
        assert new.address == await renewals.account_address(creator) != old.address
        assert await renewals.is_account(creator, old.address), "its executions may still run"
