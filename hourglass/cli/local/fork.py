"""`hourglass dev --fork-url`: connects to the chain to fork, and gives the project that chain's contracts."""

import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from hourglass.chain.endpoints.urls import is_http
from hourglass.project.contract_addresses import (
    ADDRESSES,
    CHAIN,
    FORK_CHAIN,
    read_addresses,
    temporary_addresses,
)
from hourglass.secrets.known import KNOWN
from hourglass.secrets.settings import secrets_in_urls
from hourglass.settings.usage_errors import invalid_config_error

if TYPE_CHECKING:
    from hourglass.testing.forked_chain import Upstream
    from hourglass.workflow.identifiers import Address

FORK_URL = "HOURGLASS_FORK_URL"


@dataclass(frozen=True, slots=True)
class ForkOptions:
    """The endpoint and the block to fork. None selects the latest block."""

    url: str = field(repr=False)
    block: int | None


def choose_fork(url: str | None, block: int | None) -> ForkOptions | None:
    """Check the options, and prepare this process before it starts others or loads workflows. Raises ConfigError."""
    os.environ.pop(FORK_URL, None)  # nodes and handlers must not inherit the API key
    if url is None:
        if block is not None:
            raise invalid_config_error(
                f"--fork-block {block} needs a chain: add --fork-url, or set {FORK_URL}."
            )
        return None
    url = url.strip()
    KNOWN.register("--fork-url", secrets_in_urls(url))
    if not is_http(url):
        raise invalid_config_error(
            "--fork-url is not a valid http:// or https:// URL: use the provider's HTTP endpoint."
        )
    os.environ[CHAIN] = str(FORK_CHAIN)
    return ForkOptions(url, block)


@asynccontextmanager
async def open_fork(
    options: ForkOptions | None, folder: Path | None, warn: Callable[[str], None]
) -> AsyncIterator["Upstream | None"]:
    """Yield the chain to fork, if any. Meanwhile, `addresses.json` lists its contracts under the fork's chain ID.

    Raises ConfigError or ChainError.
    """
    if options is None:
        yield None
        return
    from hourglass.testing.forked_chain import open_upstream

    async with open_upstream(options.url, options.block, warn) as upstream:
        if folder is None:
            yield upstream
            return
        real = await _find_real_contracts(folder, upstream, warn)
        with temporary_addresses(folder, {FORK_CHAIN: real, FORK_CHAIN + 1: {}}):
            yield upstream


async def _find_real_contracts(
    folder: Path, upstream: "Upstream", warn: Callable[[str], None]
) -> "dict[str, Address]":
    """Return the upstream chain's entries, except the project's own contracts, which trust the real network."""
    from hourglass.operations.project.settings import load_project

    project = load_project(folder)
    listed = read_addresses(folder, upstream.chain_id)
    own = {*project.policies, *project.contracts}
    for name in project.stand_ins:
        if name not in listed:
            warn(f"{name} is a mock, because {ADDRESSES} has no address for it on chain {upstream.chain_id}.")
        elif not await upstream.has_code(listed[name]):
            raise invalid_config_error(
                f"{ADDRESSES} lists {name} at {listed[name]}, but chain {upstream.chain_id} has no contract there in "
                f"block {upstream.block}. Correct the address, or fork a later block."
            )
    return {name: address for name, address in listed.items() if name not in own}
