"""Checks whether EigenLayer has disabled the Merkle root that an operator table belongs to."""

from typing import Protocol

from hourglass.chain.encoding.codec import Contract, load_contract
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
    return await read_validity_from_updater(chain, await read_table_updater(chain, verifier), timestamp)


async def read_table_updater(chain: ContractViews, verifier: Address) -> Address:
    """Return the account that stores the verifier's tables."""
    (updater,) = await chain.view(load_contract("TransportedTables"), verifier, "operatorTableUpdater")
    assert isinstance(updater, Address)
    return updater


async def read_validity_from_updater(
    chain: ContractViews, updater: Address, timestamp: ReferenceTimestamp
) -> bool | None:
    """Return whether the updater considers the root valid, or None if it has no roots."""
    tables = load_contract("TransportedTables")
    try:
        (is_valid,) = await chain.view(tables, updater, "isRootValidByTimestamp", timestamp)
    except RevertedError:
        return None
    return bool(is_valid)
