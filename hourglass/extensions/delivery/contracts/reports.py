"""The contract `Reports` on the state machine's chain, through the same endpoint as the state machine."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, cast

from hourglass.chain import decoding
from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.codec import Contract, load_contract
from hourglass.chain.config import ChainConfig
from hourglass.chain.deployed_contract import FollowedContract
from hourglass.extensions.delivery.contracts.port import ConsumerSet, DeliveryArguments
from hourglass.extensions.delivery.contracts.recent_views import RecentViews
from hourglass.extensions.delivery.contracts.reports_port import LoggedNaming, NamedConsumer
from hourglass.workflow.definition import Consumer
from hourglass.workflow.identifiers import (
    ZERO_ADDRESS,
    Address,
    ChainId,
    PhaseIndex,
    WorkflowId,
)


@dataclass(slots=True)
class EvmReports(FollowedContract[LoggedNaming]):
    """A `port.Reports`."""

    contract: Contract = field(default_factory=partial(load_contract, "Reports"), init=False)
    _recent: RecentViews = field(default_factory=RecentViews, init=False)

    def logged(self, log: decoding.Json, name: str, f: decoding.Json) -> LoggedNaming:
        """A consumer that was named: the contract has no other event."""
        consumer = _consumer(f["consumer"], f["gasLimit"], f["chainId"], f["confirmations"])
        event = ConsumerSet(f["workflowId"], f["phaseIndex"], consumer)
        return LoggedNaming(*decoding.standing(log), f["chainId"], event)

    async def consumer_of(
        self, workflow_id: WorkflowId, phase_index: PhaseIndex, chain_id: ChainId
    ) -> Consumer | None:
        """The consumer on that chain that is called with the phase's results now."""
        found = await self.read_one("consumerOf", workflow_id, phase_index, chain_id)
        account, gas_limit, _, confirmations = found
        return _consumer(account, gas_limit, chain_id, confirmations)

    async def named(
        self, workflow_id: WorkflowId, phase_index: PhaseIndex, chain_id: ChainId
    ) -> NamedConsumer:
        """The consumer's account, and the time at which it was named. The answer may be a few seconds old."""
        found = await self._recent.read_one(self, "consumerOf", workflow_id, phase_index, chain_id)
        account, _, named_at, _ = found
        return NamedConsumer(account, named_at)

    async def report_of(self, chain_id: ChainId, arguments: DeliveryArguments) -> Sequence[Any]:
        """What that chain is to be told of the result now, as the ABI decodes it."""
        which = arguments.execution_id, arguments.phase_index, arguments.number, arguments.result
        return cast("Sequence[Any]", await self.read_one("reportOf", chain_id, *which))

    def naming(
        self, workflow_id: WorkflowId, phase_index: PhaseIndex, chain_id: ChainId, wanted: Consumer | None
    ) -> CallContract:
        """The call that names this consumer on that chain; None: removes it."""
        named = wanted or Consumer(ZERO_ADDRESS)
        which = workflow_id, phase_index, chain_id
        return self.call("setConsumer", *which, named.account, named.gas_limit, named.confirmations or 0)


async def open_reports(chain: EvmChain, config: ChainConfig) -> EvmReports | None:
    """The contract named in the settings; None without one.

    Raises ChainError(CONTRACT_MISSING) if there is no contract at the address, or it serves another state machine.
    """
    if config.reports is None:
        return None
    return EvmReports(chain, await chain.contract_beside("Reports", config.reports))


def _consumer(account: Address, gas_limit: int, chain_id: ChainId, confirmations: int) -> Consumer | None:
    return None if account == ZERO_ADDRESS else Consumer(account, gas_limit, chain_id, confirmations)
