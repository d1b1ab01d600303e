"""Lists the operator sets that have tables in the AVS's own verifiers."""

from collections.abc import Awaitable, Callable, Mapping

from aggregator.extensions.tables.refreshes import OpenVerifiers
from hourglass.workflow.identifiers import Address, OperatorSetId

ListSets = Callable[[], Awaitable[Mapping[OperatorSetId, Address]]]
"""Returns each set's verifier, which has the same address on every chain. Raises ChainError."""


async def list_sets(open_verifiers: OpenVerifiers) -> dict[OperatorSetId, Address]:
    """Read each set's verifier from the stake chain. Raises ChainError."""
    return {
        operator_set: verifier.address
        for verifier in await open_verifiers()
        for operator_set in await verifier.operator_sets()
    }
