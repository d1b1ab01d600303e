"""What a chain charges for storage. It is asked: forks change it, and chains take them up at different times."""

from dataclasses import dataclass

from hourglass.chain.endpoints.rpc import Requests, RpcRefusedError
from hourglass.chain.endpoints.urls import masked
from hourglass.chain.gas_limits import GAS_CAP, MOST_SIMULATED
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import WORD_BYTES

TRIAL_GAS = 4_000_000
"""Below GAS_CAP, or a contract could not see what storage takes."""
CODE_BYTES = 256
USUAL_SLOT = 22_100
"""What a new slot costs where storage is charged as execution (EIP-2929)."""

GAS, SWAP1, SUB, POP = b"\x5a", b"\x90", b"\x03", b"\x50"
SSTORE, MSTORE, CREATE, RETURN = b"\x55", b"\x52", b"\xf0", b"\xf3"


@dataclass(frozen=True, slots=True)
class StoragePrices:
    """The gas for each of these."""

    slot: int
    """A word where there was none."""
    code_byte: int
    """A byte of a contract that is deployed."""

    @property
    def is_apart(self) -> bool:
        """Is storage charged apart from execution (EIP-8037)? Then it is several times as dear."""
        return self.slot > 2 * USUAL_SLOT

    @property
    def gas_cap(self) -> int:
        """What one transaction may take. Where storage is charged apart, the chain limits execution alone."""
        return MOST_SIMULATED if self.is_apart else GAS_CAP

    def gas(self, usual: int, new_slots: int) -> int:
        """What a call takes that takes `usual` gas where a slot has its usual price, and makes so many new ones."""
        return usual + new_slots * (self.slot - USUAL_SLOT)

    def limit(self, usual: int, code_bytes: int = 0) -> int:
        """Enough gas for what `usual` is enough for where a slot has its usual price, and for deploying such code; but
        never more than a transaction may take."""
        return min(usual * self.slot // USUAL_SLOT + code_bytes * self.code_byte, self.gas_cap)


USUAL = StoragePrices(USUAL_SLOT, code_byte=200)
AMSTERDAM = StoragePrices(110_020, code_byte=1_530)
"""Ethereum's prices since the Amsterdam fork. Limits that must hold on every chain use them."""


async def read_storage_prices(rpc: Requests) -> StoragePrices:
    """Ask for the prices of the newest block, by one call that changes nothing. Raises ChainError."""
    try:
        answer = await rpc.request("eth_call", {"data": "0x" + TRIAL.hex(), "gas": hex(TRIAL_GAS)}, "latest")
        found = bytes.fromhex(answer[2:])
        slot, nothing, code = (
            int.from_bytes(found[at : at + WORD_BYTES], "big") for at in range(0, len(found), WORD_BYTES)
        )
    except RpcRefusedError as error:
        raise ChainError(Reason.ENDPOINT_REFUSED, f"{masked(rpc.url)} on eth_call: {error}") from error
    except (TypeError, ValueError) as error:
        detail = f"{masked(rpc.url)} does not say what storage costs."
        raise ChainError(Reason.CHAIN_UNREACHABLE, detail) from error
    return StoragePrices(slot - AROUND_SSTORE, (code - nothing) // CODE_BYTES)


async def guess_storage_prices(rpc: Requests) -> StoragePrices:
    """The same for figures that are a guide: the usual prices if the endpoint does not tell."""
    try:
        return await read_storage_prices(rpc)
    except ChainError:
        return USUAL


# ── The trial: a contract's creation that measures itself ─────────────────────────────────────────────


def _push(number: int, size: int = 1) -> bytes:
    return bytes([0x5F + size]) + number.to_bytes(size, "big")


def _deploy(size: int) -> bytes:
    """Deploy a contract of so many zeros."""
    code = _push(size, 2) + _push(0) + RETURN
    free = 3 * WORD_BYTES
    begins = free + WORD_BYTES - len(code)
    kept = _push(int.from_bytes(code, "big"), len(code)) + _push(free) + MSTORE
    return kept + _push(len(code)) + _push(begins) + _push(0) + CREATE + POP


def _trial() -> bytes:
    """Returns the gas that each of these took."""
    trial = b""
    for at, step in enumerate((_push(1) + _push(0) + SSTORE, _deploy(0), _deploy(CODE_BYTES))):
        trial += GAS + step + GAS + SWAP1 + SUB + _push(at * WORD_BYTES) + MSTORE
    return trial + _push(3 * WORD_BYTES) + _push(0) + RETURN


AROUND_SSTORE = 3 + 3 + 2
"""Two PUSH1 and the second GAS."""
TRIAL = _trial()
