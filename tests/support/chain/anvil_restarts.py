"""Stops an anvil and starts it again with the same chain, like a node that has an outage."""

import asyncio
import gzip
import math
from pathlib import Path
from time import monotonic

from hourglass.chain.anvil.process import AnvilProcess
from hourglass.localnet.anvil import Anvil

_clock_offsets_s: dict[Path, float] = {}
"""For each saved state, the chain's time minus the monotonic clock."""


async def save_and_stop(anvil: Anvil, state: Path) -> None:
    """Mine a block, save the chain state to a file, and stop anvil. `restart_from_state` can restore the state."""
    # A transaction mined during the dump would appear in the state but in no block.
    await anvil.request("evm_setIntervalMining", 0)
    await anvil.mine()
    _clock_offsets_s[state] = await anvil.block_timestamp() - monotonic()
    dumped = bytes.fromhex((await anvil.request("anvil_dumpState"))[2:])
    await asyncio.to_thread(lambda: state.write_bytes(gzip.decompress(dumped)))
    await anvil._process.stop()


async def restart_from_state(anvil: Anvil, state: Path) -> None:
    """Restart anvil from the file that `save_and_stop` wrote. The restored blocks can no longer be reorged.


    The chain keeps its block time, and its clock includes the downtime. Raises ConfigError if anvil does not start.
    """
    port, began = anvil._process.address.rpartition(":")[2], monotonic()
    # anvil does not save its clock. A request to set it could arrive after the first transaction.
    now = math.ceil(began + _clock_offsets_s[state])
    anvil._process = await AnvilProcess.start(
        anvil._process.arguments, "--port", port, "--load-state", str(state), "--timestamp", str(now)
    )
    # The clock starts only after anvil has read the file.
    await anvil.request("evm_increaseTime", int(monotonic() - began))
    if anvil.block_s:
        # `run_interval_mining` mines at fractional intervals itanvil.
        await anvil.request("evm_setIntervalMining", 0 if anvil.block_s % 1 else int(anvil.block_s))
