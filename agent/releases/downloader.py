"""Downloads the bundles of announced releases."""

from agent.host.client import Host
from agent.releases.config import CreatorConfig
from hourglass.bus.fetch import fetch_bundle
from hourglass.bus.mirrors import create_mirror_guard
from hourglass.bus.store import BundleStore
from hourglass.chain.contracts.releases import Announcement
from hourglass.releases.limits import MAX_BUNDLE_BYTES
from hourglass.runtime.work_budget import Work


class Downloader:
    """Fetches one creator's bundles. Raises ConfigError if the creator's `ca_file` is unusable.

    Without a `host`, as in commands, this process requests the mirrors.
    """

    def __init__(self, config: CreatorConfig, store: BundleStore | None, host: Host | None = None) -> None:
        egress = config.egress
        self._guard = create_mirror_guard(
            config.private_mirrors, egress.ca_file, egress.allowed_hosts, egress.proxy
        )
        self._store, self._download = store, None if host is None else host.download_from_mirror

    async def download(self, announcement: Announcement, work: Work | None = None) -> bytes:
        """Download and return the bundle of an announced release. Raises RefusedError."""
        return await fetch_bundle(
            announcement.creator,
            announcement.digest,
            announcement.size,
            announcement.mirrors,
            self._store,
            max_bytes=MAX_BUNDLE_BYTES,
            guard=self._guard,
            work=work,
            download=self._download,
        )
