"""Reads the Merkle roots to which EigenLayer's operator tables belong: their validity, and the latest one's date."""

from hourglass.chain.encoding.codec import declare_functions, load_contract
from hourglass.chain.reading.view_calls import ContractCalls
from hourglass.errors import RevertedError
from hourglass.workflow.identifiers import Address, ReferenceTimestamp

UPDATER = declare_functions("getLatestReferenceTimestamp()(uint32)")


async def read_latest_root(chain: ContractCalls, verifier: Address) -> int | None:
    """Return the timestamp of the latest root of all tables, or None for a local verifier. Raises ChainError."""
    updater = await chain.view_or_none(load_contract("TransportedTables"), verifier, "operatorTableUpdater")
    if updater is None:
        return None
    timestamp: int | None = await chain.view_or_none(UPDATER, updater, "getLatestReferenceTimestamp")
    return timestamp


async def root_is_disabled(chain: ContractCalls, verifier: Address, timestamp: ReferenceTimestamp) -> bool:
    """Return True if EigenLayer has disabled the root of the operator table. Always False for local verifiers."""
    return await read_root_validity(chain, verifier, timestamp) is False


async def read_root_validity(
    chain: ContractCalls, verifier: Address, timestamp: ReferenceTimestamp
) -> bool | None:
    """Return whether the table updater considers the root valid, or None for a local verifier, which has no roots."""
    return await read_validity_from_updater(chain, await read_table_updater(chain, verifier), timestamp)


async def read_table_updater(chain: ContractCalls, verifier: Address) -> Address:
    """Return the account that stores the verifier's tables."""
    (updater,) = await chain.view(load_contract("TransportedTables"), verifier, "operatorTableUpdater")
    assert isinstance(updater, Address)
    return updater


async def read_validity_from_updater(
    chain: ContractCalls, updater: Address, timestamp: ReferenceTimestamp
) -> bool | None:
    """Return whether the updater considers the root valid, or None if it has no roots."""
    tables = load_contract("TransportedTables")
    try:
        (is_valid,) = await chain.view(tables, updater, "isRootValidByTimestamp", timestamp)
    except RevertedError:
        return None
    return bool(is_valid)
