"""Checks whether a chain's verifier accepts certificates under a given operator table.

An execution keeps one table until it ends. Each chain can disable that table, and a destination chain can skip it.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from hourglass.chain.codec import load_contract
from hourglass.chain.tables.operator_sets import latest_table_info
from hourglass.chain.tables.roots import root_is_disabled
from hourglass.errors import RevertedError
from hourglass.workflow.identifiers import Address, OperatorSetId, ReferenceTimestamp

if TYPE_CHECKING:
    from hourglass.chain.client import EvmChain


class TableId(NamedTuple):
    """An operator set's table at one reference timestamp."""

    operator_set: OperatorSetId
    timestamp: ReferenceTimestamp


TableCheck = Callable[[TableId], Awaitable[bool | None]]
"""Returns whether one chain accepts a table, or None if the chain has no table of that set. Raises ChainError."""


async def verifier_accepts(chain: "EvmChain", verifier: Address, table: TableId) -> bool | None:
    """Return False if the verifier lacks the table or has disabled it, and None if it does not know the set."""
    contract = load_contract("OperatorTable")
    (latest,) = await chain.view(contract, verifier, "latestReferenceTimestamp", table.operator_set)
    if not latest:
        return None
    if latest != table.timestamp:
        try:
            (totals,) = await chain.view(contract, verifier, "getTotalStakeWeights", *table)
        except RevertedError:
            return False  # An ECDSA verifier reverts for an unknown table.
        if not totals:
            return False
    return not await root_is_disabled(chain, verifier, table.timestamp)


async def source_chain_accepts(chain: "EvmChain", table: TableId) -> bool | None:
    """Return False if the state machine's verifier has disabled the table, and None if it does not know the set."""
    verifier, latest, _ = await latest_table_info(chain, table.operator_set)
    return not await root_is_disabled(chain, verifier, table.timestamp) if latest else None


def rank_verdicts(verdicts: Sequence[bool | None]) -> tuple[bool, int, int]:
    """Return a key by which the more useful table sorts first. The first verdict is of the chain that matters most."""
    return verdicts[0] is False, verdicts.count(False), verdicts.count(None)
