"""Constructs contracts at chosen addresses on anvil, and distinguishes mocks from the contracts that they replace."""

import gzip
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.common.bounded_json import parse_json
from hourglass.common.keccak import keccak
from hourglass.extensions.delivery.contracts.consumer_errors import error_text
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address

MAX_RUNTIME_BYTES = 24_576
"""The contract size limit of EIP-170, which `anvil_setCode` does not enforce."""
ORIGIN_SLOT = "0x" + keccak(b"hourglass mock origin").hex()
"""The storage slot that marks a mock. It holds the CREATE2 address of the mock's creation code."""


@asynccontextmanager
async def constructing_at(
    rpc: RpcConnection, name: str, address: Address, creation: bytes, caller: Address
) -> AsyncIterator[None]:
    """Create a contract at any address, like Foundry's `deployCodeTo`. Raises ConfigError or ChainError.

    The block must send a transaction without calldata from `caller` to the address, which runs the constructor.
    """
    await rpc.request("anvil_setCode", str(address), f"0x{creation.hex()}")
    # A new contract's nonce is 1 (EIP-161). An earlier mock's nonce stays, because its children still exist.
    if not int(await rpc.request("eth_getTransactionCount", str(address), "latest"), 16):
        await rpc.request("anvil_setNonce", str(address), "0x1")
    runtime = "0x"
    try:
        try:
            code = await rpc.request("eth_call", {"from": str(caller), "to": str(address)}, "pending")
        except RpcRefusedError as error:
            reason = error_text(error.data) if error.is_revert else error
            raise invalid_config_error(f"The constructor of {name} failed: {reason}") from error
        if (size := len(code) // 2 - 1) > MAX_RUNTIME_BYTES:
            raise invalid_config_error(
                f"{name} has {size:,} bytes of code, but Ethereum allows {MAX_RUNTIME_BYTES:,}."
            )
        yield
        runtime = code
    finally:
        await rpc.request("anvil_setCode", str(address), runtime)


async def clear_storage(rpc: RpcConnection, name: str, address: Address) -> None:
    """Empty a mock's storage, except for its mark. Raises ConfigError or ChainError."""
    try:
        dump = await rpc.request("anvil_dumpState")  # no other method of anvil lists an account's slots
    except RpcRefusedError as error:
        raise invalid_config_error(
            f"{name} has changed, but its storage cannot be read ({error}). Restart the local network."
        ) from error
    accounts = parse_json(gzip.decompress(bytes.fromhex(dump[2:])))["accounts"]
    for slot in accounts[f"0x{bytes(address).hex()}"]["storage"]:
        if int(slot, 16) != int(ORIGIN_SLOT, 16):
            await rpc.request("anvil_setStorageAt", str(address), slot, "0x" + "00" * WORD_BYTES)


async def mark_as_mock(rpc: RpcConnection, address: Address, origin: Address) -> None:
    """Record in a mock's storage from which code it was built. Raises ChainError."""
    with suppress(RpcRefusedError):  # on another client than anvil, the mock is never replaced
        word = origin.rjust(WORD_BYTES, b"\0")
        await rpc.request("anvil_setStorageAt", str(address), ORIGIN_SLOT, f"0x{word.hex()}")


async def read_mock_origin(rpc: RpcConnection, address: Address) -> Address | None:
    """Return the CREATE2 address of a mock's creation code, or None if the contract is no mock. Raises ChainError."""
    origin = int(await rpc.request("eth_getStorageAt", str(address), ORIGIN_SLOT, "latest"), 16)
    return Address(origin.to_bytes(ADDRESS_BYTES)) if origin else None
