"""Keeps the state of chosen blocks of an anvil for as long as the chain runs.

anvil writes the whole state of each block to a file of a megabyte or more, and deletes the oldest of 3,600 files. A
higher limit would fill the disk. The limit is therefore lifted, and this module deletes the files that are not needed.
"""

import asyncio
from dataclasses import dataclass, field

from hourglass.localnet.anvil import Anvil

UNLIMITED_HISTORY = ("--max-persisted-states", str(2**32 - 1))
"""The arguments with which anvil deletes no state by itself."""
RECENT_BLOCKS = 512
"""The number of latest blocks that keep their state. anvil holds up to 500 states in memory, which have no file yet."""


@dataclass(slots=True)
class StateHistory:
    """The stored states of an anvil that was started with `UNLIMITED_HISTORY`.

    anvil writes the whole state of each block to a file of a megabyte or more, and deletes the oldest of 3,600 files. A
    higher limit would fill the disk. The limit is therefore lifted, and this class deletes the files that are not
    needed.
    """

    chain: Anvil
    kept_blocks: set[int] = field(default_factory=lambda: {1})
    """The numbers of the blocks whose state is never deleted. The probe for an archive reads block 1."""
    _next_block: int = 0

    async def prune(self) -> None:
        """Delete the states of all blocks that are neither recent nor in `kept_blocks`. Raises ChainError."""
        head = await self.chain.head_number()
        while self._next_block < head - RECENT_BLOCKS:
            if self._next_block not in self.kept_blocks:
                block = await self.chain.request("eth_getBlockByNumber", hex(self._next_block), False)
                await asyncio.to_thread(self._delete_state, block["hash"])
            self._next_block += 1

    def _delete_state(self, block_hash: str) -> None:
        for subfolder in self.chain.state_folder.iterdir():
            (subfolder / f"{block_hash}.json").unlink(missing_ok=True)
