"""Fixtures that start whole networks."""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
from support.nodes.local_network_driver import (
    TIMING,
    WEIGHTS,
    WORKFLOWS,
    LocalNetworkDriver,
    Start,
    Witnessing,
    witnessing,
)

from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network
from hourglass.localnet.deployment import OperatorSetRef
from hourglass.localnet.handler_access import HandlerAccess
from hourglass.localnet.local_network import NetworkPlan, OperatorPlan, start_local
from hourglass.testing.price_feed import PRICE_HOSTS


@pytest.fixture
async def start() -> AsyncIterator[Start]:
    """Start a network: `await start(spec, specs={5: other_spec}, environments=[{…}, …])`."""
    async with AsyncExitStack() as stack:

        async def begin(
            spec: str,
            specs: Mapping[int, str] | None = None,
            environments: Sequence[Mapping[str, str]] | None = None,
            aggregators: int = 1,
            pace: Mapping[str, float] | None = None,
            operator_sets: Sequence[OperatorSetRef] = (1,),
            weights: Sequence[int | Mapping[OperatorSetRef, int]] = WEIGHTS,
            secured: bool = False,
            collector: str | None = None,
            block_s: int | None = None,
            price_feed: str | None = None,
        ) -> LocalNetworkDriver:
            plan = NetworkPlan(
                tuple(
                    OperatorPlan(
                        f"operator-{number}",
                        weight,
                        ((specs or {}).get(number, spec),),
                        environments[number - 1] if environments else {},
                        access=HandlerAccess(
                            mock_hosts={PRICE_HOSTS[0]: f"{price_feed}/operator-{number}"}
                            if price_feed
                            else {}
                        ),
                    )
                    for number, weight in enumerate(weights, start=1)
                ),
                operator_sets=tuple(operator_sets),
                aggregators=aggregators,
                secured=secured,
                collector=collector,
                block_s=block_s,
                pace=pace or TIMING,
            )
            network = await stack.enter_async_context(start_local(plan))
            config = load_network(network.network_file)
            chain = await stack.enter_async_context(EvmChain.connect(config.chain))
            return LocalNetworkDriver(network, chain, config)

        yield begin


@pytest.fixture
def workflows() -> Path:
    """Where the workflows for these tests are."""
    return WORKFLOWS


@pytest.fixture
def witness() -> Witnessing:
    """Reads every attestation that is said on a network's bus."""
    return witnessing
