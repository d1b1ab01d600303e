"""Finds the operator tables whose signatures a destination chain may still need, to get its next table.

Tables are handed over in order, so a chain needs its own latest table and every later one. A chain that cannot be read
counts as needing every unexpired table, because a missed handover freezes the chain until the owner resets it. So does
a chain that the settings may lack: no contract lists an AVS's destination chains, and one with only feeds leaves no
trace on the stake chain.
"""

from collections.abc import Collection, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from typing import NamedTuple

from hourglass.avs.config import DestinationChain
from hourglass.certificate.certification import AnyTable
from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig, ConnectionConfig
from hourglass.chain.deployed_contract import DeployedContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.opening import open_endpoints
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S
from hourglass.chain.tables.operator_sets import latest_table_info
from hourglass.chain.tables.stored import StoredTable, VerifierAtBlock, has_expired
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError, ConfigError
from hourglass.operations.pay.contract_events import search_events
from hourglass.secrets.redaction import redact
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, BasisPoints, ChainId, OperatorSetId

USUAL_HANDOVER_S = 30 * 60
"""The time from an exit until its table has reached every chain: a refresh, finality, and the aggregators' polls."""
USUAL_THRESHOLD = BasisPoints(DestinationChain.model_fields["threshold"].default)
"""The threshold that is assumed for a chain whose terms are unknown."""


class _Position(NamedTuple):
    """How far a destination chain has come."""

    latest: int
    """The timestamp of its latest table, or 0 if a handover from any table may be needed."""
    text: str
    threshold: BasisPoints = USUAL_THRESHOLD


@dataclass(frozen=True, slots=True)
class HandoverDuty:
    """A table whose operators may still have to sign a handover."""

    table: AnyTable
    replaced_at: int | None
    """The timestamp of the stake chain's next table, or None for its latest."""
    chains: tuple[str, ...]
    """A sentence about each chain that has no later table or may have none, and then about each other chain."""
    threshold: BasisPoints
    """The highest share of the stake that a chain without a later table requires."""

    @property
    def expires_at(self) -> int:
        """The time after which the table can hand nothing over."""
        return self.table.reference_timestamp + OWN_TABLE_LIFETIME_S

    def expected_at(self, now: int) -> int:
        """Return the usual time by which every chain has the next table. `now` is the stake chain's time."""
        return (self.replaced_at or now) + USUAL_HANDOVER_S

    def describe(self, now: int) -> str:
        """Return how long the table's operators are needed, and why. `now` is the stake chain's time."""
        expected_at = self.expected_at(now)
        verb = "is" if expected_at > now else "was"
        limit = f"The table expires at {format_timestamp(self.expires_at)}"
        if self.replaced_at is not None:
            limit += ", which is the latest end of this wait"
        return (
            f"The table of operator set {self.table.operator_set.number} of "
            f"{format_timestamp(self.table.reference_timestamp)} must sign its successor for every destination chain. "
            f"That {verb} expected by {format_timestamp(expected_at)}. {limit}. {' '.join(self.chains)}"
        )


@dataclass(frozen=True, slots=True)
class Destinations:
    """An AVS's destination chains, as far as a party's settings reveal them."""

    source: EvmChain
    config: ChainConfig
    endpoints: Sequence[ConnectionConfig]
    """The party's other chains. They may lack a destination chain, or include other chains."""
    lists_all: bool = False
    """True if the endpoints come from the AVS's own network file, which has every destination chain."""

    async def find_duties(self, sets: Collection[OperatorSetId]) -> list[HandoverDuty]:
        """Return the sets' duties, beginning with each set's latest table. Raises ChainError for the stake chain."""
        # Only an AVS with destination chains has a Reports contract, and no agent signs a handover without it.
        if self.config.reports is None or not await self.source.has_own_tables():
            return []
        with_consumers = await self._list_chains_with_consumers(Address.parse(self.config.reports))
        duties = []
        for operator_set in sets:
            verifier, latest, _ = await latest_table_info(self.source, operator_set)
            if latest:
                positions = await self._read_positions(verifier, operator_set, with_consumers)
                duties += await self._list_duties(verifier, operator_set, positions)
        return duties

    async def _list_duties(
        self, verifier: Address, operator_set: OperatorSetId, positions: Sequence[_Position]
    ) -> list[HandoverDuty]:
        source = await VerifierAtBlock.at_head(self.source, verifier)
        duties = []
        successor: StoredTable | None = None
        timestamp = await source.read_latest_timestamp(operator_set)
        while timestamp and not has_expired(timestamp, source.block.timestamp):
            if not (behind := [position for position in positions if position.latest <= timestamp]):
                break
            stored = await source.require_table(operator_set, timestamp)
            if stored.rows:
                table = await self.source.operator_table(operator_set, timestamp)
                chains = [position.text for position in behind] + [
                    f"{position.text} It no longer needs this one."
                    for position in positions
                    if position not in behind
                ]
                threshold = max(position.threshold for position in behind)
                replaced_at = successor.timestamp if successor else None
                duties.append(HandoverDuty(table, replaced_at, tuple(chains), threshold))
            successor = stored
            timestamp = stored.previous
        return duties

    async def _list_chains_with_consumers(self, reports: Address) -> set[int]:
        """Return the chains to which workflows send results. No contract lists an AVS's destination chains."""
        contract = DeployedContract(self.source, reports, load_contract("Reports"))
        return {event["chainId"] for event in await search_events(contract, "RemoteConsumerSet")}

    async def _read_positions(
        self, verifier: Address, operator_set: OperatorSetId, with_consumers: set[int]
    ) -> list[_Position]:
        read = [await self._read_position(endpoint, verifier, operator_set) for endpoint in self.endpoints]
        positions = [position for position in read if position is not None]
        unlisted = sorted(with_consumers - {endpoint.chain_id for endpoint in self.endpoints})
        if unlisted or not positions:
            chains = f"chain {' or '.join(map(str, unlisted))}" if unlisted else "a destination chain"
            text = f"The settings have no endpoint of {chains} under `chains`, so its tables are unknown."
            positions.append(_Position(0, text))
        elif not self.lists_all:
            checked = ", ".join(str(endpoint.chain_id) for endpoint in self.endpoints)
            text = (
                f"Only the chains in the settings were checked: {checked}. Any other destination chain may need the "
                "agent until the table expires, so stop it earlier only if the AVS confirms that it has no other."
            )
            positions.append(_Position(0, text))
        return positions

    async def _read_position(
        self, endpoint: ConnectionConfig, verifier: Address, operator_set: OperatorSetId
    ) -> _Position | None:
        """Return None for a chain that lacks the AVS's verifier."""
        name = f"Chain {endpoint.chain_id}"
        try:
            async with AsyncExitStack() as stack:
                chain = await open_other_chain(self.source, endpoint, stack)
                if not await chain.has_code(verifier):
                    return None
                destination = await VerifierAtBlock.at_head(chain, verifier)
                latest = await destination.read_latest_timestamp(operator_set)
                threshold = (await destination.read_terms(operator_set)).threshold or USUAL_THRESHOLD
        except (ChainError, ConfigError) as error:
            return _Position(0, redact(f"{name} could not be read: {error.detail or error.reason.summary}"))
        if not latest or has_expired(latest, destination.block.timestamp):
            return _Position(
                0, f"{name} has no valid table, and the owner's reset may install this one.", threshold
            )
        return _Position(latest, f"{name} has the table of {format_timestamp(latest)}.", threshold)


async def open_other_chain(source: EvmChain, endpoint: ConnectionConfig, stack: AsyncExitStack) -> EvmChain:
    """Connect to a chain without a state machine until `stack` closes. Raises ChainError or ConfigError."""
    rpc = await open_endpoints(endpoint, stack, monotonic=True)
    chain = EvmChain(rpc, ChainId(endpoint.chain_id), ZERO_ADDRESS, source.machine)
    await chain.check_chain_id()
    return chain
