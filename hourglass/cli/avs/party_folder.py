"""Builds the settings of an aggregator, an author, a guardian or a payer from an invitation and its own endpoints."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import yaml

from hourglass.avs.file_writing import write_text
from hourglass.avs.membership.invitation import Invitation
from hourglass.avs.membership.roles import Role
from hourglass.avs.network_file import SOURCE_ROLES
from hourglass.cli.avs.operator_folder import HEADER, Given, bus_settings, save_bus_files
from hourglass.settings.loading import read_raw_settings
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import Address


@dataclass(frozen=True, slots=True)
class PartyFolder:
    """The folder of a party other than an operator. No path in it comes from the invitation's text."""

    path: Path
    invitation: Invitation
    role: Role

    @property
    def settings_file(self) -> Path:
        """The path of the aggregator's settings, or of the network file."""
        return self.path / ("aggregator.yaml" if self.role is Role.aggregator else "network.yaml")

    @property
    def uses_bus(self) -> bool:
        """True if the party needs a key for the bus."""
        return self.role is Role.aggregator or (self.role is Role.author and self.invitation.bus is not None)

    def read(self) -> dict[str, Any]:
        """Return the existing settings, if any. Raises ConfigError if they belong to another AVS."""
        if not self.settings_file.exists():
            return {}
        values: Any = read_raw_settings(self.settings_file).values
        chain = values.get("chain") if isinstance(values, dict) else None
        machine = str(self.invitation.chain.contracts.state_machine).lower()
        if not isinstance(chain, dict) or str(chain.get("state_machine")).lower() != machine:
            raise invalid_config_error(f"{self.settings_file} belongs to another AVS: pass another --folder.")
        return dict(values)

    def draft(
        self, given: Given, destination_urls: Mapping[int, str], account: Address | None
    ) -> dict[str, Any]:
        """Return the existing settings, completed from the invitation and the options. Raises ConfigError."""
        before, invitation = self.read(), self.invitation
        values = before | {
            "chain": self._source(before.get("chain", {}), given),
            "chains": self._destinations(before.get("chains") or [], destination_urls),
        }
        if given.key_config:
            values["key"] = given.key_config.model_dump(mode="json", exclude_none=True)
        if self.uses_bus:
            values["bus"] = self._bus(before.get("bus") or {})
        if self.role is not Role.aggregator:
            known = before.get("aggregators") or ()
            values["aggregators"] = list(dict.fromkeys([*known, *invitation.aggregator_urls.values()]))
        elif port := _local_port(invitation.aggregator_urls.get(str(account), "")):
            values.setdefault("api", {"port": port})
        return values

    def save(self, values: dict[str, Any]) -> None:
        """Write the settings, and the files that they name. Never replaces a key. Raises ConfigError."""
        try:
            self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        except OSError as error:
            raise invalid_config_error(f"{self.path}: {error.strerror}.") from error
        before = self.read()
        if self.uses_bus and values["bus"] != before.get("bus"):
            save_bus_files(self.path, self.invitation)
        if values != before:
            # RPC URLs often contain API keys.
            write_text(self.settings_file, HEADER + yaml.safe_dump(values, sort_keys=False), is_secret=True)

    def describe_differences(self, values: dict[str, Any]) -> Iterator[str]:
        """Yield what saved settings keep although the invitation differs. A file never redirects a party silently."""
        invitation, remedy = self.invitation, "If the AVS confirms the change, delete"
        entries = {entry.get("chain_id"): entry for entry in (values["chain"], *values["chains"])}
        for chain in (invitation.chain, *invitation.chains):
            own = entries.get(chain.chain_id, {})
            for name, address in chain.contracts.model_dump(include=SOURCE_ROLES, exclude_none=True).items():
                if str(own.get(name, address)).lower() != address.lower():
                    yield (
                        f"The invitation names {address} as `{name}` on chain {chain.chain_id}, but "
                        f"{self.settings_file} keeps {own[name]}. {remedy} that setting and join again."
                    )
        if not self.uses_bus or (bus := invitation.bus) is None:
            return
        authority, kept = (
            self.path / "authority.pem",
            f"but {self.settings_file} keeps its own. {remedy} `bus`",
        )
        if values["bus"]["url"] != bus.url:
            yield f"The invitation names the bus {bus.url}, {kept} and join again."
        if (
            bus.ca_certificate
            and authority.is_file()
            and authority.read_bytes() != bus.ca_certificate.encode()
        ):
            yield f"The invitation has another CA certificate for the bus, {kept} and join again."

    def _bus(self, before: dict[str, Any]) -> dict[str, Any]:
        invited = bus_settings(self.path, self.invitation)
        if "url" not in before:
            return invited | before
        # The bus's certificate authority may come into being after the first invitation.
        if before["url"] == invited.get("url") and invited.get("tls"):
            return before | {"tls": invited["tls"] | (before.get("tls") or {})}
        return before

    def _source(self, before: dict[str, Any], given: Given) -> dict[str, Any]:
        source, stake = self.invitation.chain, self.invitation.stake_chain
        contracts = source.contracts.model_dump(include=SOURCE_ROLES, exclude_none=True)
        core = stake.eigenlayer.model_dump(include={"key_registrar", "cross_chain_registry"})
        core |= (before.get("eigenlayer") or {}) | _endpoint(given.stake_rpc_url)
        chain = {"chain_id": source.chain_id, **contracts} | before | _endpoint(given.rpc_url)
        if "rpc_url" not in chain:
            raise invalid_config_error(f"Pass --rpc-url with your endpoint of chain {source.chain_id}.")
        if "rpc_url" not in core and stake.chain_id != source.chain_id:
            kind = "archive endpoint" if self.role is Role.aggregator else "endpoint"
            raise invalid_config_error(f"Pass --stake-rpc-url with your {kind} of chain {stake.chain_id}.")
        return chain | {"eigenlayer": core}

    def _destinations(self, before: list[dict[str, Any]], urls: Mapping[int, str]) -> list[dict[str, Any]]:
        invited = {chain.chain_id: chain for chain in self.invitation.chains}
        if unknown := sorted(urls.keys() - invited.keys()):
            listing = ", ".join(map(str, invited)) or "none"
            raise invalid_config_error(
                f"--destination-rpc-url names chain {unknown[0]}. The invitation's destination chains are: {listing}."
            )
        entries = {entry.get("chain_id"): entry for entry in before}
        for chain_id, chain in invited.items():
            if chain_id in entries or chain_id in urls:
                contracts = chain.contracts.model_dump(include={"deliveries", "guard"}, exclude_none=True)
                own = entries.get(chain_id, {}) | _endpoint(urls.get(chain_id))
                entries[chain_id] = {"chain_id": chain_id, **contracts} | own
            elif self.role is not Role.payer:
                raise invalid_config_error(
                    f"The {self.role.value} also acts on chain {chain_id}: pass your endpoint as "
                    f"`--destination-rpc-url {chain_id}=URL`."
                )
        return list(entries.values())


def _endpoint(url: str | None) -> dict[str, str]:
    return {"rpc_url": url} if url else {}


def _local_port(url: str) -> int | None:
    """Return the port of a URL on the aggregator's own machine. Any other URL leads to a proxy."""
    parts = urlsplit(url)
    return parts.port if parts.hostname in ("127.0.0.1", "localhost") else None
