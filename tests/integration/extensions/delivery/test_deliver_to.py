"""What an author writes as `deliver_to` is whom the contract Deliveries calls."""

from collections.abc import Sequence
from functools import partial

import pytest
from support.chain.consumer_contracts import deploy
from support.chain.shared_chain import SharedChain

from hourglass import Consumer, Context, Workflow
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig
from hourglass.chain.contracts.registration import register
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import ConfigError, DefinitionError
from hourglass.extensions.delivery.contracts.consumers import (
    deliveries_client_or_none,
    reports_client_or_none,
    set_consumers,
    set_remote_consumers,
)
from hourglass.workflow.definition import UNTIL_FINALIZED
from hourglass.workflow.identifiers import Address, ChainId, PhaseIndex

FEED, GUARD = Address(b"\x11" * 20), Address(b"\x22" * 20)


DeliverTo = Consumer | Address | str | Sequence[Consumer | Address | str] | None


def oracle(first: DeliverTo, second: DeliverTo) -> Workflow:
    workflow = Workflow("oracle")

    async def agree(ctx: Context) -> int:
        return 5

    async def update(ctx: Context) -> int:
        return 5

    agreed = workflow.immediate(operator_set=1, timeout=60, threshold="66.67%", deliver_to=first)(agree)
    workflow.immediate(after=[agreed], operator_set=1, timeout=60, threshold="66.67%", deliver_to=second)(
        update
    )
    return workflow


async def test_consumers_are_named_once_and_follow_the_definition(shared_chain: SharedChain) -> None:
    async with shared_chain.as_deployed() as (anvil, deployed):
        config = ChainConfig(
            rpc_url=anvil.rpc_url,
            chain_id=anvil.chain_id,
            state_machine=str(deployed.state_machine),
            deliveries=str(deployed.deliveries),
        )
        async with EvmChain.connect(config) as chain:
            sender = TransactionSender(chain, deployed.admin)
            definition = oracle(str(FEED), Consumer(GUARD, gas_limit=90_000)).compile()
            deliveries = await deliveries_client_or_none(definition, chain, config)
            assert deliveries is not None
            workflow_id = (await register(sender, definition)).event.workflow_id
            assert await set_consumers(sender, deliveries, workflow_id, definition) > 0
            assert await set_consumers(sender, deliveries, workflow_id, definition) == 0, (
                "nothing is left to say"
            )
            found = [await deliveries.get_consumer(workflow_id, PhaseIndex(index)) for index in range(2)]
            assert [(consumer.account, consumer.gas_limit) for consumer in found if consumer] == [
                (FEED, 500_000),
                (GUARD, 90_000),
            ]

            without = oracle(None, GUARD).compile()
            assert await set_consumers(sender, deliveries, workflow_id, without) > 0
            assert await deliveries.get_consumer(workflow_id, PhaseIndex(0)) is None

            with pytest.raises(ConfigError, match=r"chain\.deliveries"):
                await deliveries_client_or_none(
                    definition, chain, config.model_copy(update={"deliveries": None})
                )


async def test_consumers_on_other_chains_are_named_here_and_follow_the_definition(
    shared_chain: SharedChain, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with shared_chain.as_deployed() as (anvil, deployed):
        config = ChainConfig(
            rpc_url=anvil.rpc_url, chain_id=anvil.chain_id, state_machine=str(deployed.state_machine)
        )
        async with EvmChain.connect(config) as chain:
            definition = oracle([FEED, Consumer(GUARD, chain_id=8_453)], None).compile()
            with pytest.raises(ConfigError, match=r"chain\.reports"):
                await reports_client_or_none(definition, chain, config)
            made = await deploy(
                chain, deployed.admin, "Reports", str(chain.state_machine), str(deployed.deliveries)
            )
            reports = await reports_client_or_none(
                definition, chain, config.model_copy(update={"reports": str(made)})
            )
            assert reports is not None
            sender = TransactionSender(chain, deployed.admin)
            workflow_id = (await register(sender, definition)).event.workflow_id
            named = partial(set_remote_consumers, sender, reports, workflow_id)
            assert await named(definition) > 0
            assert await named(definition, others=[10]) == 0, "nothing is left to say"
            assert await reports.get_consumer(workflow_id, PhaseIndex(0), ChainId(8_453)) == Consumer(
                GUARD, chain_id=8_453, confirmations=0
            )
            # On a public chain the default is finality, and an explicit number is kept.
            monkeypatch.setattr("hourglass.chain.local_networks.LOCAL_AVS", None)
            for given, stored in ((None, UNTIL_FINALIZED), (64, 64), (0, 0)):
                await named(oracle(Consumer(GUARD, chain_id=8_453, confirmations=given), None).compile())
                found = await reports.get_consumer(workflow_id, PhaseIndex(0), ChainId(8_453))
                assert found == Consumer(GUARD, chain_id=8_453, confirmations=stored)
            assert await named(oracle(FEED, None).compile(), others=[8_453]) > 0
            assert await reports.get_consumer(workflow_id, PhaseIndex(0), ChainId(8_453)) is None


def test_each_chain_has_one_contract() -> None:
    (phase, _) = oracle([Consumer(FEED, chain_id=10), GUARD], None).compile().phases
    assert phase.consumer == Consumer(GUARD)
    assert phase.remote_consumers == (Consumer(FEED, chain_id=10),)
    for given in ([FEED, GUARD], [Consumer(FEED, chain_id=10), Consumer(GUARD, chain_id=10)]):
        with pytest.raises(DefinitionError, match="only one per chain"):
            oracle(given, None)
    with pytest.raises(DefinitionError, match="only be set for a consumer on another chain"):
        oracle(Consumer(FEED, confirmations=5), None)
    for gas_limit in (0, 10_000_001):
        with pytest.raises(DefinitionError, match="`gas_limit` must be from 1 to 10,000,000"):
            oracle(Consumer(FEED, gas_limit, chain_id=8453), None)
    with pytest.raises(DefinitionError, match="a chain ID must be at least 1"):
        oracle(Consumer(FEED, chain_id=0), None)


@pytest.mark.parametrize("wrong", ["the feed", "0x5AAeb6053F3E94C9b9A09f33669435E7Ef1BeAeD"])
def test_invalid_address_is_rejected_at_its_declaration(wrong: str) -> None:
    with pytest.raises(DefinitionError, match="deliver_to"):
        oracle(wrong, None)
