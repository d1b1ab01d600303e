"""Settings of an operator's keys, of a standalone signer, and of an agent's connection to that signer."""

from typing import Annotated

from pydantic import AfterValidator, Field, model_validator

from hourglass.cerberus.config import CerberusConfig
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.settings.types import ChecksummedAddress, FilePath, StrictModel


def _validate_host_and_port(value: str) -> str:
    host, _, port = value.rpartition(":")
    if not host or not port.isdecimal() or int(port) >= 2**16:
        raise ValueError("invalid address: write it as host:port")
    return value


HostAndPort = Annotated[str, AfterValidator(_validate_host_and_port)]


class RemoteSignerConfig(StrictModel):
    """How the agent connects to its remote signer: a local Unix socket, or a TCP address with mutual TLS."""

    operator: ChecksummedAddress
    """The operator's address."""
    socket: FilePath | None = None
    """Path of the signer's Unix socket."""
    address: HostAndPort | None = None
    """host:port of a signer on another machine, as an alternative to `socket`."""
    ca_file: FilePath | None = None
    """PEM file with the CA certificates that verify the signer."""
    client_certificate_file: FilePath | None = None
    """The agent's PEM certificate."""
    client_key_file: FilePath | None = None
    """The PEM private key of the agent's certificate."""
    timeout_s: float = Field(default=5.0, gt=0)
    """Timeout for one signer request."""

    @model_validator(mode="after")
    def _check_transport(self) -> RemoteSignerConfig:
        _check_socket_or_tls(self, "ca_file", "client_certificate_file", "client_key_file")
        return self


class SignerListenConfig(StrictModel):
    """Where the signer listens: a Unix socket, or a TCP address with mutual TLS."""

    socket: FilePath | None = None
    """Path of the Unix socket."""
    users: tuple[int, ...] = ()
    """Numeric IDs of the users that may connect to the socket, in addition to the signer's own user."""
    address: HostAndPort | None = None
    """host:port to listen on for agents on other machines, as an alternative to `socket`."""
    certificate_file: FilePath | None = None
    """The signer's PEM certificate."""
    key_file: FilePath | None = None
    """The PEM private key of the signer's certificate."""
    client_ca_file: FilePath | None = None
    """PEM file with the CA certificates that verify clients. Any client with a certificate from this CA can request
    signatures, so use the CA for nothing else.
    """

    @model_validator(mode="after")
    def _check_transport(self) -> SignerListenConfig:
        _check_socket_or_tls(self, "certificate_file", "key_file", "client_ca_file")
        if self.users and self.socket is None:
            raise ValueError("`users` can be set only together with `socket`")
        return self


class BlsKeyConfig(StrictModel):
    """A BN254 key: a keystore and its password, or a key in a Cerberus server."""

    keystore: FilePath | None = None
    """Path of the keystore file, in EIP-2335 or a legacy format."""
    password_file: FilePath | None = None
    """File that contains the keystore password. If neither a file nor a variable is set, the password is empty."""
    password_env: str | None = None
    """Environment variable that contains the password, as an alternative to a file. Child processes do not inherit it.
    """
    cerberus: CerberusConfig | None = None

    @model_validator(mode="after")
    def _check_key_source(self) -> BlsKeyConfig:
        if (self.keystore is None) == (self.cerberus is None):
            raise ValueError("use either keystore or cerberus")
        passwords = sum(source is not None for source in (self.password_file, self.password_env))
        if passwords and self.keystore is None:
            raise ValueError("use this password only with a keystore; cerberus has its own password_file")
        if passwords > 1:
            raise ValueError("use either password_file or password_env")
        return self


class OperatorSetConfig(StrictModel):
    """An operator set that the operator belongs to. It can be in any AVS that uses the state machine."""

    avs: ChecksummedAddress
    """The AVS's address."""
    number: int = Field(ge=0, lt=2**32)
    """The operator set's ID within the AVS."""
    bls_key: BlsKeyConfig | None = None
    """The operator's BN254 key for this operator set. Defaults to the top-level `bls_key`. A key can be registered in
    only one operator set.
    """
    ecdsa_key: KeyConfig | None = None
    """The operator's secp256k1 key in this set, if the set uses ECDSA."""


class SignerConfig(StrictModel):
    """The settings of `hourglass signer serve`.

    A signer serves one operator on one chain. It accepts one state machine, at most one `TaskMailbox` and at most one
    `Reports` contract. This limit is needed because a task's signed digest identifies the task only by its hash.
    """

    listen: SignerListenConfig
    chain_id: int = Field(gt=0, lt=2**64)
    """ID of the only chain that the signer signs for."""
    state_machine: ChecksummedAddress
    """Address of the `WorkflowStateMachine` contract whose phases the signer signs."""
    task_mailbox: ChecksummedAddress | None = None
    """Address of the `TaskMailbox` contract whose tasks the signer signs."""
    reports: ChecksummedAddress | None = None
    """Address of the `Reports` contract whose cross-chain reports the signer signs."""
    operator: ChecksummedAddress | None = None
    """The operator's address, which may be a contract such as a Safe. The node then needs only its signing keys."""
    operator_key: KeyConfig | None = None
    """The private key of the operator's address, as an alternative to `operator`. This key also controls the operator's
    stake, so set it only while nodes of release 0.6.0 or earlier must verify this operator's observations.
    """
    bls_key: BlsKeyConfig | None = None
    """The default BN254 key, used for operator sets that have no `bls_key` of their own."""
    journal: FilePath
    """Path of the journal, the slashing-protection database that records what this operator has signed. Its high-water
    mark is stored in `<journal>.mark`. Never delete the journal, restore it from a backup or share it: doing so puts
    the operator's stake at risk.
    """
    key_locks: FilePath | None = None
    """Directory for the lock files that stop two processes on one host from using the same key. Defaults to the
    system's temporary directory.
    """
    journal_trusted_s: int = Field(default=60, ge=0)
    """Maximum downtime after which the journal is still trusted, in seconds. Both the chain and the machine measure the
    downtime. After a longer one, the signer refuses what it may have signed.
    """
    operator_sets: tuple[OperatorSetConfig, ...] = Field(min_length=1)

    @model_validator(mode="after")
    def _require_keys(self) -> SignerConfig:
        check_operator(self.operator, self.operator_key)
        check_keys(self.operator_sets, self.bls_key)
        return self

    @model_validator(mode="after")
    def _require_distinct_contracts(self) -> SignerConfig:
        addresses = [
            address
            for address in (self.state_machine, self.task_mailbox, self.reports)
            if address is not None
        ]
        if len(set(addresses)) < len(addresses):
            raise ValueError("state_machine, task_mailbox and reports must be different contracts")
        return self


def check_operator(operator: str | None, operator_key: KeyConfig | None) -> None:
    """Raise ValueError unless exactly one of the settings identifies the operator."""
    if (operator is None) == (operator_key is None):
        raise ValueError("set either operator (the operator's address) or operator_key")


def check_keys(operator_sets: tuple[OperatorSetConfig, ...], default_key: BlsKeyConfig | None) -> None:
    """Raise ValueError if an operator set has no key."""
    for operator_set in operator_sets:
        if operator_set.bls_key is None and operator_set.ecdsa_key is None and default_key is None:
            raise ValueError(
                f"operator set {operator_set.number} has no key: "
                "set its bls_key or ecdsa_key, or a bls_key for all sets"
            )


def _check_socket_or_tls(config: RemoteSignerConfig | SignerListenConfig, *tls_settings: str) -> None:
    if (config.socket is None) == (config.address is None):
        raise ValueError("set exactly one of `socket` and `address`")
    files = [getattr(config, name) for name in tls_settings]
    if config.address is not None and None in files:
        raise ValueError("`address` also requires `{}`, `{}` and `{}`".format(*tls_settings))
    if config.socket is not None and any(files):
        raise ValueError(
            "certificate and key files can be set only together with `address`, not with `socket`"
        )


def host_and_port(address: str) -> tuple[str, int]:
    """Split a validated host:port address."""
    host, _, port = address.rpartition(":")
    return host.strip("[]"), int(port)
