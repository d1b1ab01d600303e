"""Drives a local network of real processes, and records its attestations."""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Any, Protocol

from support.folders import TESTS
from support.nodes.network_driver import NetworkDriver
from support.waiting import eventually

from hourglass.bus.config import BusConfig
from hourglass.bus.nats import NatsBus
from hourglass.chain.client import EvmChain
from hourglass.cli.common.network import load_network
from hourglass.localnet.deployment import OperatorSetRef
from hourglass.localnet.local_network import LocalNetwork, NetworkPlan, OperatorPlan, start_local
from hourglass.localnet.node_processes import NodeProcess
from hourglass.operations.network_config import NetworkConfig
from hourglass.workflow.identifiers import Address
from messages.subjects import RESPONSES
from messages.types import Attestation
from messages.wire import decode

WORKFLOWS = TESTS / "e2e" / "workflows"
WEIGHTS = (400, 250, 150, 120, 80)
ONE_OPERATOR = (1_000,)
TWO_OPERATORS = (600, 400)
"""A quorum needs both operators."""
THREE_OPERATORS = (450, 300, 250)
"""A quorum needs the first operator and one of the others."""
TIMING = {"solicit_s": 0.5, "turn_s": 1.0, "resubmit_s": 0.5}


class LocalNetworkDriver(NetworkDriver):
    """One running local network, and its processes."""

    def __init__(self, network: LocalNetwork, chain: EvmChain, config: NetworkConfig) -> None:
        super().__init__(chain, config, network.deployment.admin, network.logs)
        self.network = network

    def agent(self, number: int) -> NodeProcess:
        """The process of operator-<number>."""
        return self.network.agents[number - 1].process


@asynccontextmanager
async def start_serving(
    *specs: str, weights: Sequence[int] = WEIGHTS, **plan: Any
) -> AsyncIterator[LocalNetworkDriver]:
    """Start operators that all serve these workflows, for a file's tests to share."""
    operators = tuple(
        OperatorPlan(f"operator-{number}", weight, specs) for number, weight in enumerate(weights, start=1)
    )
    async with start_local(NetworkPlan(operators, pace=TIMING, **plan)) as network:
        config = load_network(network.network_file)
        async with EvmChain.connect(config.chain) as chain:
            yield LocalNetworkDriver(network, chain, config)


class Witness:
    """Records every attestation that is published on the bus."""

    def __init__(self) -> None:
        self.attestations: list[Attestation] = []

    async def listen(self, bus: NatsBus) -> None:
        async with bus.subscribe(RESPONSES.name, "witness", ("attest.>",)) as deliveries:
            async for delivery in deliveries:
                message = decode(delivery.data)
                assert isinstance(message, Attestation)
                self.attestations.append(message)
                await delivery.ack()

    async def until_received(self, *operators: Address) -> None:
        """Wait for an attestation of each operator. The witness may receive it later than the aggregators."""
        await eventually(
            lambda: {attestation.operator for attestation in self.attestations} >= set(operators),
            "each operator's attestation",
        )

    def slots_signed_twice(self) -> list[Attestation]:
        """Return the attestations that differ from the same operator's first attestation for their slot."""
        first: dict[Any, Attestation] = {}
        return [
            attestation
            for attestation in self.attestations
            if first.setdefault((attestation.operator, attestation.slot), attestation) != attestation
        ]


@asynccontextmanager
async def witnessing(network: LocalNetwork) -> AsyncIterator[Witness]:
    """Record attestations until the context ends."""
    witness = Witness()
    async with NatsBus.connect(BusConfig(url=network.nats.url)) as bus:
        task = asyncio.create_task(witness.listen(bus))
        try:
            yield witness
        finally:
            task.cancel()


class Start(Protocol):
    """Starts a network, and returns its driver."""

    async def __call__(
        self,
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
        """Start one operator for each entry of `weights`, serving `spec` or its entry in `specs`.

        An operator is in every set, unless its entry gives a weight per set. Each operator costs most of a CPU second.
        """
        ...


Witnessing = Callable[[LocalNetwork], AbstractAsyncContextManager[Witness]]
