"""Writes the keys and settings of an operator, an aggregator, an author, a guardian or a payer from an invitation.

No path in an operator's folder comes from the invitation's text.
"""

import secrets
from collections.abc import Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import yaml

from agent.config import AgentConfig
from hourglass.avs.config import OperatorSetConfig
from hourglass.avs.deployment import MACHINE_ROLES
from hourglass.avs.file_writing import SOURCE_ROLES, write_text
from hourglass.avs.membership.invitation import Invitation
from hourglass.avs.membership.joined_settings import joined_agent_chain
from hourglass.avs.membership.joining import SIGNER_ADVICE
from hourglass.avs.membership.roles import Role
from hourglass.avs.networks import BUILT_IN
from hourglass.bus.node_keys import new_seed
from hourglass.chain.transactions.account import Account, SigningAccount, load_account
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.cli.common.key_files import (
    DEFAULT_FORMAT,
    KeyType,
    encrypt_keystore,
    new_key,
    write_private_file,
)
from hourglass.cli.common.node_network import ACCOUNT_FILE
from hourglass.common.file_presence import is_present
from hourglass.secrets.files import read_plaintext_secret
from hourglass.settings.loading import check_settings, load_settings, read_raw_settings
from hourglass.settings.raw_settings import RawSettings
from hourglass.settings.usage_errors import file_errors, invalid_config_error, unusable_key_error
from hourglass.workflow.identifiers import Address

HEADER = "# Written by `hourglass avs join`, which keeps your changes to the settings.\n"
ACCOUNT_HEADER = (
    "# Where commands find the key of the operator's account. The agent does not need that key.\n"
)
AGENT_CONTRACTS = {"state_machine", "deliveries", "schedules", "reports", "releases"}
MOVE_ADVICE = (
    "If the AVS confirms that it has moved to a new state machine, delete `chain.state_machine` from that file "
    "instead, and join again: the manual's page upgrade#move-an-avs-to-its-own-tables."
)


@dataclass(frozen=True, slots=True)
class Given:
    """The operator's own endpoints and key, as given on the command line."""

    rpc_url: str | None
    stake_rpc_url: str | None
    key: Path | None
    password_file: Path | None

    @property
    def key_config(self) -> KeyConfig | None:
        """The key, with absolute paths."""
        password_file = self.password_file and self.password_file.absolute()
        return KeyConfig(file=self.key.absolute(), password_file=password_file) if self.key else None


@dataclass(slots=True)
class OperatorFolder:
    """The folder of one operator's agent for one AVS. Its settings file also lets `join` resume."""

    path: Path
    invitation: Invitation
    _generated: SigningAccount | None = None
    """The account that `draft` created for a new operator."""

    @property
    def settings_file(self) -> Path:
        """The path of the agent's settings."""
        return self.path / "agent.yaml"

    def joined_sets(self) -> list[int]:
        """Return the numbers of the AVS's operator sets that the settings already have."""
        if not is_present(self.settings_file):
            return []
        raw = read_raw_settings(self.settings_file)
        config = (
            check_settings(RawSettings(self._read(), None), AgentConfig)
            if _is_moving(self.settings_file, raw.values, self.invitation)
            else load_settings(self.settings_file, AgentConfig)
        )
        return [entry.number for entry in config.operator_sets if entry.avs == self.invitation.avs]

    def _read(self) -> Any:
        """Return the existing settings. If their state machine was deleted, they get the invitation's."""
        values: Any = deepcopy(read_raw_settings(self.settings_file).values)
        if _is_moving(self.settings_file, values, self.invitation):
            values["chain"] = _move_chain(values["chain"], self.invitation, AGENT_CONTRACTS)
            # An agent still reads other chains, but their deliveries contracts accept only the former reports.
            for entry in values.get("chains") or ():
                if isinstance(entry, dict):
                    entry.pop("deliveries", None)
        return values

    def draft(
        self, given: Given, sets: Sequence[OperatorSetConfig], operator: Address | None
    ) -> tuple[dict[str, Any], AgentConfig]:
        """Return the settings with these operator sets, raw and validated. Writes nothing. Raises ConfigError.

        New settings name `operator`, or else a new account.
        """
        exists = is_present(self.settings_file)
        joined = self.joined_sets()
        values: Any = self._read() if exists else self._new_settings(given, operator)
        if given.rpc_url:
            values["chain"]["rpc_url"] = given.rpc_url
        if given.stake_rpc_url:
            values["chain"].setdefault("eigenlayer", {})["rpc_url"] = given.stake_rpc_url
        invited = self.invitation.chain
        # An AVS gets this contract with its first destination chain, and no handover is signed without it.
        if invited.contracts.reports and invited.contracts.bn254_verifier:
            values["chain"].setdefault("reports", invited.contracts.reports)
        added = [entry for entry in sets if entry.id not in joined]
        if added and joined and values.get("signer"):
            error = unusable_key_error(
                f"Operator set {added[0].id} needs a new signing key, but {self.settings_file} leaves keys to a signer."
            )
            error.advice = SIGNER_ADVICE
            raise error
        values["operator_sets"] += [self._set_entry(entry) for entry in added]
        config = check_settings(RawSettings(values, None), AgentConfig)
        is_same_machine = (config.chain.chain_id, config.chain.state_machine) == (
            invited.chain_id,
            invited.contracts.state_machine,
        )
        if not is_same_machine or (exists and not joined):
            raise invalid_config_error(
                f"{self.settings_file} belongs to another AVS. Each AVS has its own agent, signing keys and journal: "
                f"pass another --folder. {MOVE_ADVICE if joined else ''}".rstrip()
            )
        return values, config

    def save(self, values: dict[str, Any], config: AgentConfig, given: Given) -> None:
        """Create the missing keys, and then the settings that name them. Never replaces a key. Raises ConfigError."""
        exists = is_present(self.settings_file)
        if exists and values == read_raw_settings(self.settings_file).values:
            return
        with file_errors(self.path):
            self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
            (self.path / "state").mkdir(mode=0o700, exist_ok=True)
        joined = self.joined_sets()
        for entry in config.operator_sets:
            if entry.avs == self.invitation.avs and entry.number not in joined:
                kind = KeyType.ecdsa if entry.ecdsa_key else KeyType.bn254
                self._create_key(self._signing_key(entry.number, kind.value), kind)
        if not exists:
            self._save_account(given)
            save_bus_files(self.path, self.invitation)
        # RPC URLs often contain API keys.
        write_text(self.settings_file, HEADER + yaml.safe_dump(values, sort_keys=False), is_secret=True)

    @property
    def _password_file(self) -> Path:
        return self.path / "keystore.password"

    @property
    def _generated_key(self) -> KeyConfig:
        return KeyConfig(file=self.path / "operator.json", password_file=self._password_file)

    def _generate_account(self) -> Address:
        if is_present(self.path / "operator.json"):  # from an interrupted run
            self._generated = load_account(self._generated_key)
        else:
            key = new_key(KeyType.ecdsa)
            assert isinstance(key, Account)
            self._generated = key
        return self._generated.address

    def _save_account(self, given: Given) -> None:
        if isinstance(self._generated, Account):
            self._create_key(self.path / "operator.json", KeyType.ecdsa, self._generated)
        key = self._generated_key if self._generated else given.key_config
        if key is not None:
            text = yaml.safe_dump(key.model_dump(mode="json", exclude_none=True))
            write_text(self.path / ACCOUNT_FILE, ACCOUNT_HEADER + text, is_secret=True)

    def _signing_key(self, number: int, curve: str) -> Path:
        return self.path / f"set-{number}.{curve}.json"

    def _create_key(self, path: Path, kind: KeyType, key: Account | None = None) -> None:
        if not is_present(self._password_file):
            write_private_file(self._password_file, secrets.token_urlsafe().encode())
        if not is_present(path):
            password = read_plaintext_secret(self._password_file)
            write_private_file(path, encrypt_keystore(key or new_key(kind), DEFAULT_FORMAT[kind], password))

    def _set_entry(self, entry: OperatorSetConfig) -> dict[str, Any]:
        is_bls = entry.curve == "bn254"
        setting = "bls_key" if is_bls else "ecdsa_key"
        field = "keystore" if is_bls else "file"
        key = {
            field: str(self._signing_key(entry.id, entry.curve)),
            "password_file": str(self._password_file),
        }
        return {"avs": self.invitation.avs, "number": entry.id, setting: key}

    def _new_settings(self, given: Given, operator: Address | None) -> dict[str, Any]:
        invitation = self.invitation
        source = self.invitation.chain
        stake = self.invitation.stake_chain
        if given.rpc_url is None:
            raise invalid_config_error(f"Pass --rpc-url with your endpoint of chain {source.chain_id}.")
        if given.stake_rpc_url is None and stake.chain_id != source.chain_id:
            raise invalid_config_error(
                f"Pass --stake-rpc-url with your archive endpoint of chain {stake.chain_id}."
            )
        return {
            "chain": {
                "chain_id": source.chain_id,
                **source.contracts.model_dump(include=AGENT_CONTRACTS, exclude_none=True),
                **joined_agent_chain(invitation.confirmations, is_public=source.chain_id in BUILT_IN),
                "eigenlayer": stake.eigenlayer.model_dump(include={"key_registrar", "cross_chain_registry"}),
            },
            "bus": bus_settings(self.path, invitation),
            "operator": str(operator or self._generate_account()),
            "operator_sets": [],
            "journal": str(self.path / "state" / "journal.sqlite"),
            # Without `delay_s`, no code runs until the operator approves it.
            "releases": {
                "directory": str(self.path / "state" / "releases"),
                "creators": [{"address": creator} for creator in invitation.creators],
            },
        }


def bus_settings(folder: Path, invitation: Invitation) -> dict[str, Any]:
    """Return the `bus` section of a party whose files are in this folder."""
    bus = invitation.bus
    settings = {"nkey_seed_file": str(folder / "bus.nk")}
    if bus is None:
        return settings
    tls = {"ca_file": str(folder / "authority.pem")} if bus.ca_certificate else {}
    return {"url": bus.url, **settings, **({"tls": tls} if tls or bus.url.startswith("tls:") else {})}


def save_bus_files(folder: Path, invitation: Invitation) -> None:
    """Write the files that `bus_settings` names. Never replaces a key. Raises ConfigError."""
    if not is_present(folder / "bus.nk"):
        write_private_file(folder / "bus.nk", f"{new_seed()}\n".encode())
    if invitation.bus and invitation.bus.ca_certificate:
        write_text(folder / "authority.pem", invitation.bus.ca_certificate)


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

    def read_settings(self) -> dict[str, Any]:
        """Return the existing settings, if any. Raises ConfigError if they belong to another AVS."""
        if not is_present(self.settings_file):
            return {}
        values: Any = read_raw_settings(self.settings_file).values
        if _is_moving(self.settings_file, values, self.invitation):
            # The judge and the destination chains' contracts serve only the former state machine.
            values = {name: value for name, value in values.items() if name not in ("judge", "chains")}
            values["chain"] = _move_chain(values["chain"], self.invitation, SOURCE_ROLES)
        chain = values.get("chain") if isinstance(values, dict) else None
        machine = str(self.invitation.chain.contracts.state_machine).lower()
        if not isinstance(chain, dict) or str(chain.get("state_machine")).lower() != machine:
            raise invalid_config_error(
                f"{self.settings_file} belongs to another AVS: pass another --folder. {MOVE_ADVICE}"
            )
        return dict(values)

    def draft(
        self, given: Given, destination_urls: Mapping[int, str], account: Address | None
    ) -> dict[str, Any]:
        """Return the existing settings, completed from the invitation and the options. Raises ConfigError."""
        before = self.read_settings()
        invitation = self.invitation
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
        with file_errors(self.path):
            self.path.mkdir(mode=0o700, parents=True, exist_ok=True)
        before = self.read_settings()
        if self.uses_bus and values["bus"] != before.get("bus"):
            save_bus_files(self.path, self.invitation)
        if not before or values != read_raw_settings(self.settings_file).values:
            # RPC URLs often contain API keys.
            write_text(self.settings_file, HEADER + yaml.safe_dump(values, sort_keys=False), is_secret=True)

    def describe_differences(self, values: dict[str, Any]) -> Iterator[str]:
        """Yield what saved settings keep although the invitation differs. A file never redirects a party silently."""
        invitation = self.invitation
        remedy = "If the AVS confirms the change, delete"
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
        authority = self.path / "authority.pem"
        kept = f"but {self.settings_file} keeps its own. {remedy} `bus`"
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
        source = self.invitation.chain
        stake = self.invitation.stake_chain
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


def _is_moving(file: Path, values: object, invitation: Invitation) -> bool:
    """Return True if the party has deleted the state machine from its settings, to accept the invitation's.

    An invitation alone never replaces it, because anyone can deploy a state machine that names the AVS.
    Raises ConfigError if the invitation cannot be that of a move.
    """
    chain = values.get("chain") if isinstance(values, dict) else None
    if not isinstance(chain, dict) or chain.get("state_machine"):
        return False
    if mismatch := _find_mismatch(chain, invitation):
        raise invalid_config_error(
            f"{file} has no `chain.state_machine`, but {mismatch}. Either the file belongs to another AVS, or the "
            "invitation is outdated: restore that setting, or pass the invitation that the AVS sent after its move."
        )
    return True


def _find_mismatch(chain: dict[str, Any], invitation: Invitation) -> str | None:
    """Return the reason why an invitation is not for a move, which keeps the chain and the guard, or None."""
    invited = invitation.chain
    if chain.get("chain_id") != invited.chain_id:
        return f"its `chain_id` is not the invitation's {invited.chain_id}"
    if not invited.contracts.bn254_verifier:
        return "the invitation's state machine does not have its own tables"
    guard = chain.get("guard")  # An agent's settings have none, and name the AVS in their operator sets.
    if guard and str(guard).lower() != str(invited.contracts.guard).lower():
        return f"its `guard` is not the invitation's {invited.contracts.guard}"
    return None


def _move_chain(chain: dict[str, Any], invitation: Invitation, roles: set[str]) -> dict[str, Any]:
    """Return a `chain` section with the invitation's state machine, and with the contracts that serve it."""
    replaced = roles & (MACHINE_ROLES | {"state_machine"})
    kept = {name: value for name, value in chain.items() if name not in replaced}
    return kept | invitation.chain.contracts.model_dump(include=replaced, exclude_none=True)


def _endpoint(url: str | None) -> dict[str, str]:
    return {"rpc_url": url} if url else {}


def _local_port(url: str) -> int | None:
    """Return the port of a URL on the aggregator's own machine. Any other URL leads to a proxy."""
    parts = urlsplit(url)
    return parts.port if parts.hostname in ("127.0.0.1", "localhost") else None
