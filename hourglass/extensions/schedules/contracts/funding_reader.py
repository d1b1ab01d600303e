"""Reads what an execution costs the schedule or the renewal account that starts it."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import assert_never

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.shared_reads import CachedRead
from hourglass.chain.fees.vault import FeeVault
from hourglass.chain.transactions.storage_costs import StoragePrices
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.schedules.contracts.budget import Funding
from hourglass.extensions.schedules.contracts.port import ScheduleOverview
from hourglass.extensions.schedules.contracts.sponsors import Sponsors
from hourglass.workflow.definition import Consumer, RegisteredWorkflow, WorkflowDefinition
from hourglass.workflow.identifiers import ADDRESS_BYTES, Address
from hourglass.workflow.schedules.terms import DAY_S, Schedule, ScheduleKind, longest_stream_s


@dataclass(slots=True)
class FundingReader:
    """Reads fees, refunds and sponsorships from the current fee vault. Every method may raise ChainError."""

    chain: EvmChain
    sponsors: Sponsors
    read_timing: Callable[[Address], Awaitable[Schedule]]
    """Returns a time-based schedule's terms."""
    _slot_gas: CachedRead[int] = field(init=False)

    def __post_init__(self) -> None:
        self._slot_gas = CachedRead(lambda: self.chain.new_storage_slot_gas(), DAY_S)

    async def read(self, overview: ScheduleOverview, deliveries: Address | None) -> Funding | None:
        """Return a schedule's fee and refunds, or None if its workflow is not registered.

        `deliveries` is the `Deliveries` contract, without which the result names no consumers.
        """
        workflow = await self.chain.latest_workflow(overview.creator, overview.workflow)
        if workflow is None:
            return None
        match overview.kind:
            case ScheduleKind.TIMED:
                payload = None
            case ScheduleKind.EVENT:
                payload = b""
            case _:
                assert_never(overview.kind)
        funding = await self.quote(overview.schedule, workflow, payload, overview.owner)
        definition = (
            workflow.definition
            if funding.sponsor is None
            else await self._add_consumers(workflow, deliveries)
        )
        storage = StoragePrices(await self._slot_gas.read(), code_byte=0)
        return replace(funding, definition=definition, storage=storage)

    async def _add_consumers(
        self, workflow: RegisteredWorkflow, deliveries: Address | None
    ) -> WorkflowDefinition:
        """Return the definition with the consumers of its results, which a registered definition does not name."""
        phases = list(workflow.definition.phases)
        encode = load_contract("Deliveries").encode_call
        indexes = [index for index, phase in enumerate(phases) if not phase.is_stream]
        if deliveries is not None and indexes:
            calls = [(deliveries, encode("consumerOf", workflow.workflow_id, index)) for index in indexes]
            with suppress(ChainError):  # Some endpoints refuse a batch.
                for index, word in zip(indexes, await self.chain.call_views(calls), strict=True):
                    if word and any(word):
                        phases[index] = replace(
                            phases[index], consumer=Consumer(Address(word[-ADDRESS_BYTES:]))
                        )
        return replace(workflow.definition, phases=tuple(phases))

    async def quote(
        self,
        address: Address,
        workflow: RegisteredWorkflow,
        payload: bytes | None,
        owner: Address | None = None,
    ) -> Funding:
        """Return an account's fee and refunds. If `payload` is None, it is read from the timed schedule's terms."""
        definition = workflow.definition
        if (vault := await FeeVault.find(self.chain)) is None:
            return Funding(definition)
        funding = Funding(definition, credit_wei=await vault.credit(None, address))
        if payload is None:
            payload = (await self.read_timing(address)).payload
        try:
            price = await vault.quote(workflow.workflow_id, address, payload, len(definition.phases))
        except RevertedError:
            return funding  # A start reports the pricer's error.
        if price.token is not None:
            return funding
        if (at_cost := await self.sponsors.as_at_cost(vault.address)) is not None:
            funding = replace(funding, fee_wei=price.amount, terms=await at_cost.terms())
            owner = owner or await self.chain.view_or_none(load_contract("TimedSchedule"), address, "owner")
            if owner is None or (sponsor := await self.sponsors.read(address, owner)) is None:
                return funding
            obstacle = await self.sponsors.check_start(at_cost, owner, address, workflow, payload)
            return replace(funding, sponsor=sponsor, obstacle=obstacle)
        from hourglass.extensions.fees.earlier.meter import StreamMeter

        meter = await StreamMeter.of_vault(vault) if longest_stream_s(definition) else None
        return replace(funding, fee_wei=price.amount, rate=None if meter is None else await meter.rate(None))
