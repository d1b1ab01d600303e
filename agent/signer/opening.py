"""Opens an agent's local or remote signer."""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from agent.journal.local_time import read_uptime
from agent.journal.sqlite import Journal
from agent.signer.config import SignerConfig
from agent.signer.key_lock import lock_keys
from agent.signer.keys import open_keys
from agent.signer.port import OperatorSigner
from agent.signer.signer import Signer
from hourglass.bls.curve import Backend
from hourglass.errors import ConfigError
from hourglass.reasons import Reason

if TYPE_CHECKING:
    from agent.config import AgentConfig


@asynccontextmanager
async def open_signer(config: AgentConfig, backend: Backend) -> AsyncIterator[OperatorSigner]:
    """Open the remote signer if one is configured, and otherwise a local signer. The signer is closed on exit.

    Raises ConfigError and SignerError as `open_local_signer` and `RemoteSigner.open` do.
    """
    if config.signer is not None:
        from agent.signer.client import RemoteSigner

        opening = RemoteSigner.open(config.signer, config.committed_to_judge)
        remote = await asyncio.to_thread(opening.__enter__)
        try:
            yield remote
        finally:
            opening.__exit__(None, None, None)
    elif config.journal is None:
        raise ConfigError(Reason.INVALID_CONFIG, "The settings must specify a journal or a signer.")
    else:
        async with open_local_signer(config, config.journal, backend) as signer:
            yield signer


@asynccontextmanager
async def open_local_signer(
    config: AgentConfig | SignerConfig, path: Path, backend: Backend
) -> AsyncIterator[Signer]:
    """Open the journal and the keys in this process, and lock the keys.

    Raises ConfigError and SignerError as `Journal.open`, `Journal.check_owner`, `open_keys` and `lock_keys` do.
    """
    with Journal.open(path) as journal:
        async with open_keys(config, backend) as keys:
            journal.check_owner(keys.operator)
            chain_id = config.chain_id if isinstance(config, SignerConfig) else config.chain.chain_id
            with lock_keys(keys, chain_id, config.key_locks):
                yield Signer(journal, keys, time.time, read_uptime)
