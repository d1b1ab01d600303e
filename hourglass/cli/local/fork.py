"""`hourglass dev --fork-url`: connects to the chain to fork, and gives the project that chain's contracts."""

import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from hourglass.project.contract_addresses import (
    ADDRESSES,
    CHAIN,
    FORK_CHAIN,
    PROJECT,
    placeholder_address,
    read_addresses,
    resolved_contract_addresses,
    temporary_addresses,
)
from hourglass.secrets.known import KNOWN
from hourglass.secrets.settings import secrets_in_urls
from hourglass.settings.urls import UrlRule
from hourglass.settings.usage_errors import invalid_config_error

if TYPE_CHECKING:
    from hourglass.localnet.forked_chain import Upstream
    from hourglass.operations.project.settings import ProjectConfig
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
    UrlRule(expected="the provider's http:// or https:// URL").require(url, "--fork-url")
    os.environ[CHAIN] = str(FORK_CHAIN)
    return ForkOptions(url, block)


@asynccontextmanager
async def open_fork(
    options: ForkOptions | None, folder: Path | None, warn: Callable[[str], None]
) -> AsyncIterator[Upstream | None]:
    """Yield the chain to fork, if any. Meanwhile, `addresses.json` lists its contracts under the fork's chain ID.

    Raises ConfigError or ChainError.
    """
    if options is None:
        yield None
        return
    from hourglass.localnet.forked_chain import open_upstream
    from hourglass.operations.project.settings import load_project

    async with open_upstream(options.url, options.block, warn) as upstream:
        if folder is None:
            yield upstream
            return
        project = load_project(folder)
        real = await _find_real_contracts(folder, project, upstream, warn)
        deployed = {*project.policies, *project.all_contracts, *project.destination_contracts}
        with temporary_addresses(folder, {FORK_CHAIN: real, FORK_CHAIN + 1: {}}, deployed):
            yield upstream


def warn_about_placeholders(chain_id: int, warn: Callable[[str], None]) -> None:
    """Warn about each contract that the loaded workflows have looked up, and that the fork of a chain lacks."""
    for addresses in resolved_contract_addresses(FORK_CHAIN).values():
        for name, address in addresses.items():
            if address == placeholder_address(name):
                warn(
                    f"{name} has no address on the fork, so the workflow uses a placeholder. List it for chain "
                    f"{chain_id} in {ADDRESSES}, next to {PROJECT}."
                )


async def _find_real_contracts(
    folder: Path, project: ProjectConfig, upstream: Upstream, warn: Callable[[str], None]
) -> dict[str, Address]:
    """Return the entries for the fork, except the project's own contracts, which trust the real network."""
    own = {*project.policies, *project.contracts}
    listed = {
        name: address
        for name, address in read_addresses(folder, upstream.chain_id).items()
        if name not in own
    }
    for name, address in read_addresses(folder, FORK_CHAIN).items():
        # A run that was killed leaves its entries, so they must not hide the real chain's.
        if listed.get(name, address) != address:
            warn(
                f"{name} is {listed[name]}, as on chain {upstream.chain_id}. Its entry for {FORK_CHAIN} is ignored."
            )
        elif name in project.stand_ins and name not in listed and await upstream.has_code(address):
            listed[name] = address
        elif name not in (*listed, *own, *project.stand_ins) and not await upstream.has_code(address):
            warn(
                f"{name} is {address}, from its entry for {FORK_CHAIN}, but chain {upstream.chain_id} has no "
                "contract there."
            )
    for name in project.stand_ins:
        if name not in listed:
            warn(f"{name} is a mock, because {ADDRESSES} has no address for it on chain {upstream.chain_id}.")
        elif not await upstream.has_code(listed[name]):
            raise invalid_config_error(
                f"{ADDRESSES} lists {name} at {listed[name]}, but chain {upstream.chain_id} has no contract there in "
                f"block {upstream.block}. Correct the address, or fork a later block."
            )
    return listed
