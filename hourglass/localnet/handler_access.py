"""The secrets and mock servers that a local network's operators give to handlers."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from hourglass.localnet.node_files import NodeFolder

LOOPBACK_HOSTS = ("localhost", "127.0.0.1")


@dataclass(frozen=True, slots=True)
class HandlerAccess:
    """The secrets and mock servers that one operator provides for `ctx.http`. They apply both to local workflow files
    and to the developer's releases.
    """

    secrets: Mapping[str, str] = field(default_factory=dict)
    """The value of each secret, by name."""
    bindings: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    """The rules for each secret: which hosts may receive it, and in which part of a request. The format is that of the
    agent's settings.
    """
    mock_hosts: Mapping[str, str] = field(default_factory=dict)
    """The URLs of mock servers, by the host that they replace."""

    def write(self, folder: NodeFolder) -> dict[str, Any]:
        """Write the secrets to files, and return the agent's `egress` settings."""
        secrets = {
            name: {**self.bindings[name], "file": folder.write_secret(f"secret-{name}", value)}
            for name, value in self.secrets.items()
        }
        return {"secrets": secrets, "private_hosts": [*LOOPBACK_HOSTS], "mock_hosts": {**self.mock_hosts}}
