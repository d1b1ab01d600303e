"""Deploys a project's contracts on a local network, and runs its scenario script, `story.py`."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING

from rich.markup import escape

from hourglass.errors import ConfigError, HourglassError
from hourglass.localnet.conventions import STORY_FILE
from hourglass.project.contract_addresses import PROJECT, read_addresses
from hourglass.project.workflow_files import describe_import_error, load_file
from hourglass.reasons import Reason

if TYPE_CHECKING:
    from hourglass.localnet.local_network import LocalNetwork
    from hourglass.operations.declared.feed import DeclaredFeed
    from hourglass.operations.payer import Payer
    from hourglass.operations.project.call_names import CallNames
    from hourglass.operations.project.outlines import Outlines
    from hourglass.operations.project.settings import ProjectConfig
    from hourglass.testing.story import LocalChain
    from hourglass.workflow.authoring.workflow import Workflow
    from hourglass.workflow.identifiers import Address

CONTRACT_FOLDERS = ("contracts", "src", "out")
"""The folders that hold a Foundry project's Solidity sources and build output."""
POLL_INTERVAL_S = 1.0


@dataclass(frozen=True, slots=True)
class LocalProject:
    """A project on a local network. `say` is the callback that prints a message for the user."""

    folder: Path
    say: Callable[[str], None]
    outlines: Outlines | None = None
    """The workflows' outlines, which the project file needs, or None if they were not read in advance."""
    feeds: dict[str, Address] = field(default_factory=dict)
    """The declared feeds that `register` has deployed, by name. The source chain's address comes first."""
    prices: dict[str, float] = field(default_factory=dict)
    """The prices that `story.py` has set for the mock price API, by pair."""

    def _load(self) -> ProjectConfig:
        from hourglass.operations.project.settings import load_project

        return load_project(self.folder)

    @property
    def specs(self) -> tuple[str, ...]:
        """The specs (FILE.py or FILE.py:NAME) of the project's workflows."""
        return self._load().specs(self.folder)

    async def prepare(self, network: LocalNetwork) -> None:
        """Deploy the project's contracts and run `prepare` from `story.py`. Must run before the nodes read the
        addresses.
        """
        from hourglass.client.progress import ClientProgress
        from hourglass.localnet.project.contracts import deploy_locally

        progress = ClientProgress(lambda note: self.say(escape(note)))
        for contract in await deploy_locally(self.folder, network, self.outlines, progress):
            self.say(f"[dim]{escape(contract.name)} is at {contract.address}[/dim]")
        await self.run_story_hook("prepare", network)

    def has_feeds_for(self, workflow: Workflow) -> bool:
        """Return True if the project declares a feed for the workflow."""
        return bool(self._load().feeds_of(workflow.name))

    def missing_feeds(self) -> list[str]:
        """Return the names of the declared feeds that `register` has deployed on no chain."""
        return [name for name in self._load().feeds if name not in self.feeds]

    async def register(self, payer: Payer, workflow: Workflow) -> list[DeclaredFeed]:
        """Register a workflow, and deploy, connect and return its declared feeds. Raises ConfigError or ChainError."""
        from hourglass.localnet.project.feeds import register_with_feeds

        feeds = await register_with_feeds(payer, workflow, self.folder)
        for feed in feeds:
            assert feed.address is not None
            place = "" if feed.destination_id is None else f" on chain {feed.chain_id}"
            self.say(f"[dim]{escape(feed.name)}{place} is at {feed.address}[/dim]")
            if feed.destination_id is None or feed.name not in self.feeds:
                self.feeds[feed.name] = feed.address
        return feeds

    async def try_run_story_script(self, network: LocalNetwork) -> None:
        """Run `play` from `story.py`, but print a failure instead of raising, so that the network keeps running."""
        try:
            await self.run_story_hook("play", network)
        except HourglassError as error:
            self.say(f"[red]✗[/red] {escape(str(error))}")

    async def watch_contracts(self, network: LocalNetwork) -> None:
        """Watch the project's files until cancelled, and report contracts that differ from their deployment."""
        from hourglass.localnet.project.contracts import read_local_references, resolve_locally
        from hourglass.operations.project.changes import changed_contracts

        references = await read_local_references(network.anvil, network.deployment)
        first = await resolve_locally(self.folder, network.anvil, network.deployment, self.outlines)
        sources = self._modification_times("*.sol")
        last_modified = self._modification_times()
        reported = set[str]()
        while True:
            await asyncio.sleep(POLL_INTERVAL_S)
            if (modified := self._modification_times()) == last_modified:
                continue
            last_modified = modified
            for path in dict(self._modification_times("*.sol") - sources):
                self.say(f"{escape(path)} has changed: run `forge build`, and restart `hourglass dev`.")
            sources = self._modification_times("*.sol")
            with suppress(HourglassError, OSError, ValueError):  # a file may be only partly written
                now = replace(first, config=self._load())
                changed = {*changed_contracts(self.folder, network.anvil.chain_id, references, now)}
                before = first.config.feeds
                feeds = now.config.feeds
                changed |= {name for name in (*before, *feeds) if before.get(name) != feeds.get(name)}
                for name in changed - reported:
                    reported.add(name)
                    self.say(f"{escape(name)} has changed since it was deployed: restart `hourglass dev`.")

    def _modification_times(self, pattern: str = "*") -> set[tuple[str, int]]:
        """Return the path and modification time of the project's settings, Solidity sources and build artifacts."""
        files = [path for folder in CONTRACT_FOLDERS for path in (self.folder / folder).rglob(pattern)]
        paths = [self.folder / PROJECT, *files] if pattern == "*" else files
        return {
            (str(path.relative_to(self.folder)), path.stat().st_mtime_ns) for path in paths if path.is_file()
        }

    def contracts(self, network: LocalNetwork) -> dict[Address, str]:
        """Return the names of the project's deployed contracts, by address."""
        known = read_addresses(self.folder, network.anvil.chain_id)
        return {address: name for name, address in (known | self.feeds).items()}

    def call_names(self, network: LocalNetwork) -> CallNames:
        """Return the names of the project's functions, errors and contracts on all chains."""
        from hourglass.operations.project.call_names import CallNames

        names = CallNames.of_loaded(self.folder, network.second.anvil.chain_id if network.second else None)
        return replace(names, contracts={**names.contracts, **self.contracts(network)})

    async def run_story_hook(self, hook_name: str, network: LocalNetwork) -> None:
        """Run a function of `story.py` on a local network, as `run_hook` does."""
        from hourglass.testing.story import LocalChain

        chain = replace(LocalChain.from_anvil(network.anvil, self.say), feeds=self.feeds, prices=self.prices)
        await self.run_hook(hook_name, chain, is_fork=network.upstream is not None)

    async def run_hook(self, hook_name: str, chain: LocalChain, *, is_fork: bool = False) -> None:
        """Run a function of `story.py`, if the script defines it. Raises ConfigError if the function fails.

        A fork runs `prepare_fork` and `play_fork` instead, because `prepare` and `play` are written for mocks.
        """
        path = self.folder / STORY_FILE
        story = load_file(path) if path.is_file() else None
        name = f"{hook_name}_fork" if is_fork else hook_name
        if (hook := getattr(story, name, None)) is None:
            if hasattr(story, hook_name):
                self.say(f"`{hook_name}` in {STORY_FILE} is written for mocks. A fork runs only `{name}`.")
            return
        try:
            await hook(chain)
        except HourglassError:
            raise
        except Exception as error:
            raise ConfigError(Reason.STORY_FAILED, describe_import_error(str(path), error)) from error
