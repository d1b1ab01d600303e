"""Decides whether an agent belongs to a developer's local network, and may run releases without the sandbox.

No setting or option grants this. An agent signs only for the chain ID in its settings, so an agent that qualifies
cannot serve a public network. See `hourglass.releases.sandbox_waiver` for the releases that it then runs.
"""

from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from agent.config import AgentConfig
from agent.performers.probe import find_missing_sandbox
from hourglass.releases.sandbox_waiver import SandboxWaiver, find_waiver

if TYPE_CHECKING:
    pass


LOOPBACK_HOSTS = frozenset({"127.0.0.1", "::1", "localhost"})


async def find_local_waiver(config: AgentConfig) -> SandboxWaiver | None:
    """Return the user's waiver if the agent follows a local chain on this machine, and the machine has no sandbox.

    No setting or option grants this. An agent signs only for the chain ID in its settings, so an agent that qualifies
    cannot serve a public network. See `hourglass.releases.sandbox_waiver` for the releases that it then runs.

    An agent calls this once, before any release runs, so a sandbox that fails later never causes a fallback.
    """
    if config.releases is None:
        return None
    urls = config.chain.rpc_url, *config.chain.fallback_rpc_urls
    if any(urlsplit(url).hostname not in LOOPBACK_HOSTS for url in urls):
        return None
    waiver = find_waiver(config.chain.chain_id)
    return waiver if waiver is not None and await find_missing_sandbox() else None
