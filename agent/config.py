"""The settings of an agent, and of a signer in a process of its own: one YAML file each per operator."""

from pydantic import Field, field_validator, model_validator

from agent.performers.config import PerformerConfig
from agent.signer.config import RemoteSignerConfig, SignerListenConfig
from hourglass.bus.config import BusConfig
from hourglass.cerberus.config import CerberusConfig
from hourglass.chain.config import ChainConfig
from hourglass.chain.destination_config import WatchedChainConfig, check_watched
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.monitoring.config import AlertsConfig, ApiConfig, TracingConfig
from hourglass.project.contract_addresses import CHAIN
from hourglass.settings.types import FilePath, StrictModel, WrittenAddress, at_home


class BlsKeyConfig(StrictModel):
    """A BN254 key: a keystore and its password, or a key in a Cerberus server."""

    keystore: FilePath | None = None
    """The keystore: EIP-2335 or an older form."""
    password_file: FilePath | None = None
    """The keystore's password. Without a file or variable it is empty."""
    password_env: str | None = None
    """An environment variable with the password, instead of a file. No child process inherits it."""
    cerberus: CerberusConfig | None = None

    @model_validator(mode="after")
    def _is_in_one_place(self) -> "BlsKeyConfig":
        if (self.keystore is None) == (self.cerberus is None):
            raise ValueError("use either keystore or cerberus")
        passwords = sum(one is not None for one in (self.password_file, self.password_env))
        if passwords and self.keystore is None:
            raise ValueError("use this password only with a keystore; cerberus has its own password_file")
        if passwords > 1:
            raise ValueError("use either password_file or password_env")
        return self


class OperatorSetConfig(StrictModel):
    """An operator set of this operator, of any AVS that uses the state machine."""

    avs: WrittenAddress
    """The AVS's address."""
    number: int = Field(ge=0, lt=2**32)
    """The set's number in that AVS."""
    bls_key: BlsKeyConfig | None = None
    """The operator's BN254 key in this set. Default: the `bls_key` for all sets. A key can be registered in one set
    only."""
    ecdsa_key: KeyConfig | None = None
    """The operator's secp256k1 key in this set, if the set uses ECDSA."""


class AgentConfig(StrictModel):
    """The settings of `hourglass agent run`."""

    chain: ChainConfig
    chains: tuple[WatchedChainConfig, ...] = ()
    """Other chains, for phases that wait until a result has taken effect there."""
    bus: BusConfig
    operator_key: KeyConfig | None = None
    """The key of the operator's address. It signs observations."""
    bls_key: BlsKeyConfig | None = None
    """The BN254 key for all operator sets without one of their own."""
    journal: FilePath | None = None
    """The file that records what this operator has signed; `<journal>.mark` is beside it. It protects the operator's
    stake: never delete it, never restore it from a backup, never share it."""
    key_locks: FilePath | None = None
    """Folder for the locks by which processes on one host notice that they use the same key. Default: the system's
    folder for temporary files. Containers and services with a /tmp of their own need a shared folder here."""
    signer: RemoteSignerConfig | None = None
    """A process of `hourglass signer serve`, which holds the keys and the journal instead of the agent."""
    journal_trusted_s: int = Field(default=60, ge=0)
    """A journal that was unused for longer, by the chain's clock, may be an outdated copy. The agent then signs nothing
    for attempts that began before it came back, except what the journal already has."""
    committed_to_judge: bool = False
    """Set this before `hourglass evidence commit`, and keep it for as long as the operator exists. The agent then
    rejects a `signer` of an earlier release. With a new or outdated journal, it also skips round 0 of phases that it
    may have signed speculatively. Agents of earlier releases do not start with this setting."""
    operator_sets: tuple[OperatorSetConfig, ...] = Field(min_length=1)
    workflows: tuple[str, ...] = ()
    """Python workflows: `module:name` or `path/to/file.py:name`. Required without a `performer`."""
    reload: bool = False
    """Whether the agent loads changed files of `workflows` without a restart, as under `hourglass dev`. In production
    restart all operators' agents at once: until most have the new code, those that have it are outvoted."""
    performer: PerformerConfig | None = None
    """The AVS's gRPC performer. It works all plain tasks, and phases that none of the `workflows` defines."""
    environment: dict[str, str] = Field(default={})
    """Variables for the handlers' process, besides PATH, HOME, LANG, LC_ALL, TZ, SSL_CERT_FILE, SSL_CERT_DIR,
    PYTHONPATH and VIRTUAL_ENV. Never put the agent's secrets here. The handlers' own secrets are redacted in all
    output, unless a variable named `PUBLIC_…` has the same value."""
    handler_timeout_s: float = Field(default=600.0, gt=0)
    """The longest that a handler may run. A phase's deadline may end it sooner."""
    api: ApiConfig | None = None
    """The address of the read-only status API. Without it, the agent opens no port."""
    alerts: AlertsConfig | None = None
    """A webhook that receives this node's alerts."""
    tracing: TracingConfig | None = None
    """A collector that receives traces."""
    stop_grace_s: float = Field(default=7.0, ge=0)
    """How long a stopping agent may take to finish its work. Docker kills a container after 10 s, Kubernetes after 30
    s."""

    @property
    def handler_environment(self) -> dict[str, str]:
        """The same, and on which chain the contracts are that `contract_address` names."""
        return {CHAIN: str(self.chain.chain_id)} | self.environment

    @field_validator("workflows")
    @classmethod
    def _are_found_at_home(cls, values: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(map(at_home, values))

    @model_validator(mode="after")
    def _can_work(self) -> "AgentConfig":
        if not self.workflows and self.performer is None:
            raise ValueError("the agent has no code to run: set workflows, performer or both")
        return self

    @model_validator(mode="after")
    def _can_watch(self) -> "AgentConfig":
        check_watched(self.chain, self.chains)
        return self

    @model_validator(mode="after")
    def _signs_in_one_place(self) -> "AgentConfig":
        own = [self.operator_key, self.bls_key, self.journal]
        own += [key for one in self.operator_sets for key in (one.bls_key, one.ecdsa_key)]
        if self.signer is None:
            if self.operator_key is None or self.journal is None:
                raise ValueError("set operator_key and journal, or a signer")
            _check_keys(self.operator_sets, self.bls_key)
        elif any(one is not None for one in own):
            raise ValueError("with a signer, keys and journal belong in the signer's settings")
        return self


class SignerConfig(StrictModel):
    """Everything that `hourglass signer serve` needs to know. It signs for one operator, and about one state machine,
    one mailbox and one `Reports` of one chain: of a task's slot nothing but its hash is in the digest."""

    listen: SignerListenConfig
    chain_id: int = Field(gt=0, lt=2**64)
    """The only chain whose digests it signs."""
    state_machine: WrittenAddress
    """Address of the `WorkflowStateMachine` whose phases it signs."""
    task_mailbox: WrittenAddress | None = None
    """Address of the `TaskMailbox` whose plain tasks it signs."""
    reports: WrittenAddress | None = None
    """Address of the `Reports` whose reports to other chains it signs."""
    operator_key: KeyConfig
    """The key of the operator's address. It signs observations."""
    bls_key: BlsKeyConfig | None = None
    """The BN254 key for all operator sets without one of their own."""
    journal: FilePath
    """The file that records what this operator has signed; `<journal>.mark` is beside it. It protects the operator's
    stake: never delete it, never restore it from a backup, never share it."""
    key_locks: FilePath | None = None
    """The same as in an agent's settings."""
    journal_trusted_s: int = Field(default=60, ge=0)
    """The same as in an agent's settings."""
    operator_sets: tuple[OperatorSetConfig, ...] = Field(min_length=1)

    @model_validator(mode="after")
    def _has_every_key(self) -> "SignerConfig":
        _check_keys(self.operator_sets, self.bls_key)
        return self

    @model_validator(mode="after")
    def _keeps_kinds_apart(self) -> "SignerConfig":
        named = [one for one in (self.state_machine, self.task_mailbox, self.reports) if one is not None]
        if len(set(named)) < len(named):
            raise ValueError("state_machine, task_mailbox and reports are different contracts")
        return self


def _check_keys(operator_sets: tuple[OperatorSetConfig, ...], for_all: BlsKeyConfig | None) -> None:
    for one in operator_sets:
        if one.bls_key is None and one.ecdsa_key is None and for_all is None:
            raise ValueError(
                f"operator set {one.number} has no key: set its bls_key or ecdsa_key, or a bls_key for all sets"
            )
