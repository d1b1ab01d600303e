"""Checks whether EigenLayer has disabled the Merkle root that an operator table belongs to."""

from typing import Protocol

from hourglass.chain.codec import Contract, load_contract
from hourglass.errors import RevertedError
from hourglass.workflow.identifiers import Address, ReferenceTimestamp


class ContractViews(Protocol):
    """Calls view functions. `EvmChain` and `ContractCalls` implement it."""

    async def view(
        self, contract: Contract, to: Address, function: str, *arguments: object
    ) -> tuple[object, ...]:
        """Return the function's decoded return values."""
        ...


async def root_is_disabled(chain: ContractViews, verifier: Address, timestamp: ReferenceTimestamp) -> bool:
    """Return True if EigenLayer has disabled the root of the operator table. Always False for local verifiers."""
    return await read_root_validity(chain, verifier, timestamp) is False


async def read_root_validity(
    chain: ContractViews, verifier: Address, timestamp: ReferenceTimestamp
) -> bool | None:
    """Return whether the table updater considers the root valid, or None for a local verifier, which has no roots."""
    tables = load_contract("TransportedTables")
    (updater,) = await chain.view(tables, verifier, "operatorTableUpdater")
    assert isinstance(updater, Address)
    try:
        (is_valid,) = await chain.view(tables, updater, "isRootValidByTimestamp", timestamp)
    except RevertedError:
        return None
    return bool(is_valid)
