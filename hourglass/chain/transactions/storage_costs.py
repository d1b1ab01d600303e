"""Measures a chain's gas prices for storage.

Hard forks change these prices, and chains adopt forks at different times.
"""

from dataclasses import dataclass

from hourglass.chain.encoding.evm_code import op, push
from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.chain.endpoints.urls import mask_url
from hourglass.chain.gas_limits import GAS_CAP, MAX_SIMULATION_GAS
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import WORD_BYTES

PROBE_GAS = 4_000_000
"""Gas limit of the probe call. It must be below GAS_CAP, or the probe could not measure storage gas."""
CODE_BYTES = 256
STANDARD_SLOT_GAS = 22_100
"""Gas for a new storage slot on chains that meter storage as execution gas (EIP-2929)."""


@dataclass(frozen=True, slots=True)
class StoragePrices:
    """A chain's gas prices for new storage."""

    slot: int
    """Gas for writing to a previously empty storage slot."""
    code_byte: int
    """Gas per byte of deployed contract code."""

    @property
    def is_metered_separately(self) -> bool:
        """True if the chain meters storage separately from execution (EIP-8037), at a much higher price."""
        return self.slot > 2 * STANDARD_SLOT_GAS

    @property
    def gas_cap(self) -> int:
        """The maximum gas per transaction. It is higher on chains that meter storage separately."""
        return MAX_SIMULATION_GAS if self.is_metered_separately else GAS_CAP

    def adjust_gas(self, usual: int, new_slots: int) -> int:
        """Convert a call's gas at standard prices (`usual`) to this chain's prices, given its number of new slots."""
        return usual + new_slots * (self.slot - STANDARD_SLOT_GAS)

    def adjust_gas_limit(self, usual: int, code_bytes: int = 0) -> int:
        """Convert a gas limit from standard storage prices to this chain's prices.

        The gas for deploying code is added, and the result is at most `gas_cap`.
        """
        return min(usual * self.slot // STANDARD_SLOT_GAS + code_bytes * self.code_byte, self.gas_cap)


STANDARD_PRICES = StoragePrices(STANDARD_SLOT_GAS, code_byte=200)
AMSTERDAM = StoragePrices(110_020, code_byte=1_530)
"""Ethereum's prices since the Amsterdam fork. Limits that must hold on every chain use them."""


async def read_storage_prices(rpc: RpcConnection) -> StoragePrices:
    """Measure the storage prices at the latest block with one `eth_call`. Raises ChainError."""
    try:
        response = await rpc.request(
            "eth_call", {"data": "0x" + PROBE_CODE.hex(), "gas": hex(PROBE_GAS)}, "latest"
        )
        words = bytes.fromhex(response[2:])
        slot, empty_deploy_gas, code_deploy_gas = (
            int.from_bytes(words[at : at + WORD_BYTES], "big") for at in range(0, len(words), WORD_BYTES)
        )
    except RpcRefusedError as error:
        raise ChainError(Reason.ENDPOINT_REFUSED, f"{mask_url(rpc.url)} on eth_call: {error}") from error
    except (TypeError, ValueError) as error:
        detail = f"{mask_url(rpc.url)} returned an invalid response to the storage price probe."
        raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from error
    return StoragePrices(slot - SSTORE_OVERHEAD_GAS, (code_deploy_gas - empty_deploy_gas) // CODE_BYTES)


async def read_storage_prices_or_default(rpc: RpcConnection) -> StoragePrices:
    """Measure the storage prices, falling back to the standard prices on error. Suitable for rough estimates."""
    try:
        return await read_storage_prices(rpc)
    except ChainError:
        return STANDARD_PRICES


# ── The probe: creation code that measures its own gas ────────────────────────────────────────────────


def _deployment_code(size: int) -> bytes:
    """Return EVM code that deploys a contract of `size` zero bytes."""
    code = op("return", 0, push(size, 2))
    free = 3 * WORD_BYTES
    begins = free + WORD_BYTES - len(code)
    kept = op("mstore", free, push(int.from_bytes(code, "big"), len(code)))
    return kept + op("pop", op("create", 0, begins, len(code)))


def _probe_code() -> bytes:
    """Return EVM code that reports the gas of three steps: an SSTORE, an empty deployment and a sized deployment."""
    trial = b""
    for at, step in enumerate((op("sstore", 0, 1), _deployment_code(0), _deployment_code(CODE_BYTES))):
        trial += op("mstore", at * WORD_BYTES, op("gas") + step + op("gas") + op("swap1") + op("sub"))
    return trial + op("return", 0, 3 * WORD_BYTES)


SSTORE_OVERHEAD_GAS = 3 + 3 + 2
"""Gas overhead included when the probe measures one storage write (SSTORE). It comes from two PUSH1 instructions and
one GAS instruction.
"""
PROBE_CODE = _probe_code()
