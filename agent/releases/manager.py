"""Runs one `CreatorReleases` for each accepted creator, and applies changes to the `releases` setting."""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

import structlog

from agent.performers.port import Performer
from agent.reading.other_chains import OtherChains
from agent.releases.acceptance import ListedRelease
from agent.releases.config import CreatorConfig, ReleasesConfig
from agent.releases.creator import CreatorReleases
from agent.releases.folder import locked_directory
from agent.releases.jobs import Sources
from agent.releases.performer import ReleasePerformer
from agent.releases.port import CreatorSummary, ReleaseReport, Releases
from agent.sandbox.confinement import protected_paths, require_not_exposed, runtime_paths
from hourglass.chain.port import Chain
from hourglass.errors import ConfigError, HourglassError
from hourglass.reasons import Reason
from hourglass.secrets.known import KnownSecrets
from hourglass.workflow.identifiers import Address, OperatorSetId, ReleaseId
from messages.releases import ReleaseState, encode_operator_sets, encode_release_states
from messages.subjects import NO_DEFINITION, SERVES_METADATA_KEY

ChangedSettings = Callable[[], ReleasesConfig | None]
"""A function that returns the new `releases` setting if the settings file has changed since the last call, otherwise
None. Raises ConfigError.
"""

log = structlog.get_logger(__name__)


class ReleaseManager(Releases):
    """Manages the releases of all creators that the operator accepts. Create it with `open`."""

    def __init__(self, config: ReleasesConfig, sources: Sources, tasks: asyncio.TaskGroup) -> None:
        self._config = config
        self._sources = sources
        self._tasks = tasks
        self._creators: dict[Address, CreatorReleases] = {}
        self._followers: dict[Address, asyncio.Task[None]] = {}
        self._advertised: dict[Address, dict[bytes, ReleaseState]] | None = None
        self._metadata: dict[str, str] = {}
        self._has_unapplied_change = False

    @classmethod
    @asynccontextmanager
    async def open(
        cls, config: ReleasesConfig, sources: Sources, changed_settings: ChangedSettings = lambda: None
    ) -> AsyncIterator[ReleaseManager]:
        """Follow the accepted creators for the duration of the context. Raises ConfigError for an unusable folder."""
        with locked_directory(config.directory):
            async with asyncio.TaskGroup() as tasks:
                manager = cls(config, sources, tasks)
                await manager.configure(config)
                watcher = tasks.create_task(manager._watch_settings(changed_settings))
                try:
                    yield manager
                finally:
                    for task in (watcher, *manager._followers.values()):
                        task.cancel()

    def performer(self, release: ReleaseId) -> Performer:
        """Return the release's performer. Raises HandlerError(CREATOR_NOT_ACCEPTED)."""
        creator = self._creators.get(release.creator)
        return super().performer(release) if creator is None else ReleasePerformer(creator, release.digest)

    async def chain(self, creator: Address) -> Chain | None:
        """Return the creator's own chain connection, or None if the creator is not accepted."""
        releases = self._creators.get(creator)
        return None if releases is None else releases.chain

    def other_chains(self, creator: Address) -> OtherChains:
        """Return the creator's connections to the operator's other chains."""
        releases = self._creators.get(creator)
        return {} if releases is None else releases.other_chains

    def max_calls(self, creator: Address) -> int | None:
        """Return the creator's limit on concurrent calls, or None if the creator is not accepted."""
        releases = self._creators.get(creator)
        return None if releases is None else releases.state.config.max_calls

    def known_secrets(self, creator: Address) -> KnownSecrets:
        """Return the secrets that the creator's code may have seen."""
        releases = self._creators.get(creator)
        return KnownSecrets() if releases is None else releases.state.runtime.known_secrets

    def require_loaded(self, release: ReleaseId, definition_hash: bytes) -> None:
        """Raise HandlerError unless the release is accepted now, has loaded, and compiled to the definition."""
        if (creator := self._creators.get(release.creator)) is None:
            super().require_loaded(release, definition_hash)
        else:
            creator.calls.require_loaded(release.digest, definition_hash)

    def is_barred(self, creator: Address, operator_set: OperatorSetId) -> bool:
        """Return True if the operator accepts the creator only in other operator sets."""
        releases = self._creators.get(creator)
        allowed = None if releases is None else releases.state.config.operator_sets
        return allowed is not None and str(operator_set) not in allowed

    def warnings(self) -> list[HourglassError]:
        """Return a warning while the settings file has changes that the agent cannot apply."""
        detail = (
            "The agent cannot apply its changed settings file, so new decisions on releases may not be in force, and a "
            "restart may fail. The agent's log has the cause."
        )
        return [ConfigError(Reason.INVALID_CONFIG, detail)] if self._has_unapplied_change else []

    def reports(self) -> list[ReleaseReport]:
        """Return a report on each announced release. Each creator's latest release comes first."""
        return [report for creator in self._creators.values() for report in creator.state.reports()]

    def bundle_file(self, release: ReleaseId) -> Path | None:
        """Return the path of an announced release's bundle, or None if the agent does not have the bundle."""
        creator = self._creators.get(release.creator)
        return None if creator is None else creator.bundle_file(release.digest)

    def summaries(self) -> Mapping[Address, CreatorSummary]:
        """Return the name and resources of each accepted creator."""
        return {address: creator.summary for address, creator in self._creators.items()}

    def bus_metadata(self) -> dict[str, str]:
        """Return the release states to publish on the bus. The caller adds the metadata of local workflows, which takes
        precedence.
        """
        advertised = {address: creator.advertised for address, creator in self._creators.items()}
        if advertised != self._advertised:
            self._advertised = advertised
            # Without this key, authors would assume an agent of an earlier version, which may serve any workflow.
            self._metadata = {SERVES_METADATA_KEY: NO_DEFINITION} | encode_release_states(advertised)
            self._metadata |= encode_operator_sets(
                {address: creator.state.config.operator_sets for address, creator in self._creators.items()}
            )
        return self._metadata

    async def configure(self, config: ReleasesConfig) -> None:
        """Apply the setting, except for a changed `directory`. A removed creator's processes and connections end."""
        accepted = {Address.parse(creator.address): creator for creator in config.creators}
        # Only this step can raise ConfigError, so invalid settings change nothing.
        runtimes = {
            address: self._sources.runtime(creator)
            for address, creator in accepted.items()
            if address not in self._creators
            or not self._creators[address].state.config.has_same_runtime(creator)
        }
        self._config = config.model_copy(update={"directory": self._config.directory})
        try:
            require_not_exposed(protected_paths(config), runtime_paths())
        except ConfigError:
            # Running processes can already read the file. Their next start reports the reason.
            for releases in self._creators.values():
                releases.stop_processes()
        removed = {}
        for address in self._creators.keys() - accepted.keys():
            del self._creators[address]
            removed[address] = self._followers.pop(address)
            removed[address].cancel()
        for address, creator in accepted.items():
            if address in self._creators:
                self._creators[address].configure(creator, self._config, runtimes.get(address))
            else:
                self._creators[address] = CreatorReleases(
                    creator, self._config, self._sources, runtimes[address]
                )
                self._followers[address] = self._tasks.create_task(self._creators[address].run())
        self._advertised = None
        if removed:
            await asyncio.wait(removed.values())

    async def _watch_settings(self, changed_settings: ChangedSettings) -> None:
        pending: ReleasesConfig | None = None
        while True:
            await asyncio.sleep(self._config.poll_interval_s)
            is_retry = False
            try:
                changed = changed_settings()
                is_retry = changed is None
                pending = changed or pending
                if pending is not None and pending != self._config:
                    await self._apply_change(pending)
                    log.info("applied the changed `releases` setting", creators=len(pending.creators))
                if pending is not None:
                    self._has_unapplied_change = False
                    pending = None
            except HourglassError as error:
                self._has_unapplied_change = True
                if not is_retry:
                    log.warning(
                        "the changed settings are invalid; the earlier ones stay in use", detail=error.detail
                    )
            except Exception:
                self._has_unapplied_change = True
                if not is_retry:
                    log.exception("the changed settings could not be applied; the earlier ones stay in use")

    async def _apply_change(self, config: ReleasesConfig) -> None:
        """Apply the setting. Removals of creators and rejections apply even if a creator's entry cannot be used."""
        changed = {creator.address: creator for creator in config.creators}
        kept = tuple(
            _add_rejections(entry, changed[entry.address])
            for entry in self._config.creators
            if entry.address in changed
        )
        if kept != self._config.creators:
            await self.configure(self._config.model_copy(update={"creators": kept}))
        await self.configure(config)


def _add_rejections(entry: CreatorConfig, changed: CreatorConfig) -> CreatorConfig:
    """Add the new rejections. None is added as `excluded`, which could resume a baseline that `changed` removes."""
    rejections = {
        digest: ListedRelease.REJECTED.value
        for digest, value in changed.decisions.items()
        if ListedRelease(value).is_rejection and value != entry.decisions.get(digest)
    }
    return entry.model_copy(update={"decisions": entry.decisions | rejections})
