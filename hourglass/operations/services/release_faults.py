"""Finds the faults of a published version, from its definition, the author's source and the release's bundle.

The bundle is only parsed. Its format shows which compiler agents use for it, and its files whether the source is the
published one.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from hourglass.errors import BusError, HourglassError
from hourglass.operations.network_config import NetworkConfig
from hourglass.operations.project.suspects import hash_code
from hourglass.reasons import Reason
from hourglass.releases.bundle import open_bundle
from hourglass.releases.limits import MAX_BUNDLE_BYTES
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Address
from hourglass.workflow.release import release_of
from hourglass.workflow.review.published_faults import FaultKind, ReleaseFault, find_lost_joins
from hourglass.workflow.review.suspected_faults import Suspect
from hourglass.workflow.rules import Rules

DOWNLOAD_TIMEOUT_S = 15.0
EDITED = "the project's code differs from the release's"


async def download_bundle(network: NetworkConfig, creator: Address, digest: bytes) -> bytes:
    """Return a bundle from the bus. Raises BusError or RefusedError."""
    if network.bus is None:
        raise BusError(Reason.BUS_UNREACHABLE, f"{network.no_bus_cause}.")
    from hourglass.bus.nats import NatsBus
    from hourglass.bus.nats_store import NatsStore

    try:
        async with asyncio.timeout(DOWNLOAD_TIMEOUT_S), NatsBus.connect(network.bus) as bus:
            data = await NatsStore(bus).get(creator, digest, MAX_BUNDLE_BYTES)
    except TimeoutError as error:
        detail = f"The bus did not send it within {DOWNLOAD_TIMEOUT_S:g} s."
        raise BusError(Reason.BUS_UNREACHABLE, detail) from error
    if data is None:
        raise BusError(Reason.BUNDLE_UNAVAILABLE, "The bus does not have it.")
    return data


class _Release(NamedTuple):
    keeps_faults: bool
    code: frozenset[bytes]


@dataclass(slots=True)
class FaultFinder:
    """Finds the faults of versions. It keeps each result, and downloads a bundle only to confirm a suspect."""

    download: Callable[[Address, bytes], Awaitable[bytes]]
    _joins: dict[bytes, list[ReleaseFault]] = field(default_factory=dict)
    _releases: dict[bytes, _Release] = field(default_factory=dict)

    async def find(self, version: RegisteredWorkflow, suspects: Sequence[Suspect]) -> list[ReleaseFault]:
        """Return the version's faults. A bundle that cannot be read leaves a doubt, and raises no exception."""
        definition = version.definition
        if version.definition_hash not in self._joins:
            self._joins[version.definition_hash] = find_lost_joins(definition)
        faults = list(self._joins[version.definition_hash])
        named = {(FaultKind.WRONG_SKIPS, fault.phase) for fault in faults}
        fitting = [
            suspect
            for suspect in suspects
            if (suspect.fault.kind, suspect.fault.phase) not in named and suspect.fits(definition)
        ]
        # Without a release, operators load their own copy of the code with their own compiler.
        if not fitting or (digest := release_of(definition)) is None:
            return faults
        try:
            release = await self._read_release(version.creator, digest)
        except HourglassError as error:
            doubt = f"its bundle could not be read: {error.detail.rstrip('.')}"
            suspected = [suspect.fault._replace(doubt=doubt) for suspect in fitting]
        else:
            suspected = [
                suspect.fault._replace(doubt="" if suspect.code and suspect.code <= release.code else EDITED)
                for suspect in fitting
                if release.keeps_faults
            ]
        # Any unpublished edit of a join would fit this kind.
        return faults + [
            fault for fault in suspected if not (fault.doubt and fault.kind is FaultKind.WRONG_SKIPS)
        ]

    async def _read_release(self, creator: Address, digest: bytes) -> _Release:
        if digest not in self._releases:
            bundle = open_bundle(await self.download(creator, digest), digest)
            keeps_faults = bundle.manifest.applied_rules is Rules.AS_PUBLISHED
            self._releases[digest] = _Release(keeps_faults, frozenset(map(hash_code, bundle.files.values())))
        return self._releases[digest]
