"""Reads the fee vaults that a state machine has had from its storage, which needs no search of logs."""

from collections.abc import Awaitable, Callable, Sequence

from hourglass.chain.port import Chain
from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import ADDRESS_BYTES, WORD_BYTES, Address

VAULTS_SLOT = 0x4C0FE64D2A4BE66D5B1B91B45209EF06CEB8EB01645E05A767E4E6568282C409
"""The slot of `State.feeVaults`, which has no view."""


async def collect_numbered_vaults(
    read_slot: Callable[[int], Awaitable[bytes]], known: Sequence[Address] = ()
) -> list[Address]:
    """Return the vaults, oldest first, given a function that reads a slot of the state machine.

    The list only grows, so the `known` vaults at its start are not read again.
    """
    numbered = list(known)
    for number in range(len(known) + 1, 2**8):
        slot = int.from_bytes(keccak(number.to_bytes(WORD_BYTES) + VAULTS_SLOT.to_bytes(WORD_BYTES)))
        if not any(word := await read_slot(slot)):
            break
        numbered.append(Address(word.rjust(ADDRESS_BYTES, b"\0")[-ADDRESS_BYTES:]))
    return numbered


async def read_numbered_vaults(chain: Chain, known: Sequence[Address] = ()) -> list[Address]:
    """Return the state machine's vaults at the head, oldest first. Raises ChainError."""
    head = await chain.head()
    return await collect_numbered_vaults(lambda slot: chain.word_at(chain.state_machine, slot, head), known)
