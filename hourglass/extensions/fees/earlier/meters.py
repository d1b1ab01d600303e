"""The interface through which the stream-fee jobs find meters, and its implementation for an EVM chain."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from hourglass.chain.client import EvmChain
from hourglass.chain.fees.vault import FeeVault
from hourglass.extensions.fees.earlier.meter import Meter, StreamMeter
from hourglass.workflow.identifiers import BlockNumber


class Meters(Protocol):
    """Finds the meters of a state machine's fee vaults. Every method may raise ChainError."""

    async def find_current(self) -> Meter | None:
        """Return the meter of the current vault, or None if no vault charges streams by time."""
        ...

    async def find_installed(self, first: BlockNumber, last: BlockNumber) -> Sequence[Meter]:
        """Return the meters of the vaults that the state machine switched to in these blocks."""
        ...


@dataclass(frozen=True, slots=True)
class EvmMeters:
    """Implements `Meters` with the deployed contracts."""

    chain: EvmChain

    async def find_current(self) -> Meter | None:
        """Return the meter of the current vault, or None if no vault charges streams by time."""
        return await StreamMeter.of_vault(await FeeVault.find(self.chain))

    async def find_installed(self, first: BlockNumber, last: BlockNumber) -> Sequence[Meter]:
        """Return the meters of the vaults that the state machine switched to in these blocks."""
        vaults = await FeeVault.find_installed(self.chain, first, last)
        return [meter for vault in vaults if (meter := await StreamMeter.of_vault(vault)) is not None]
