"""Settings of an agent, which are read from one YAML file per operator."""

from pydantic import Field, field_validator, model_validator

from agent.egress.config import EgressConfig
from agent.performers.config import PerformerConfig
from agent.releases.config import ReleasesConfig
from agent.sandbox.config import SandboxConfig
from agent.signer.config import (
    BlsKeyConfig,
    OperatorSetConfig,
    RemoteSignerConfig,
    check_keys,
    check_operator,
)
from hourglass.bus.config import BusConfig
from hourglass.chain.config import AgentChainConfig, ChainConfig, check_watched_chains
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.monitoring.config import AlertsConfig, ApiConfig, TracingConfig
from hourglass.project.contract_addresses import CHAIN
from hourglass.settings.types import ChecksummedAddress, FilePath, StrictModel, expand_home


class AgentConfig(StrictModel):
    """The settings of `hourglass agent run`."""

    chain: ChainConfig
    chains: tuple[AgentChainConfig, ...] = ()
    """Other chains: those that workflows declare and read, and those on which phases wait for a delivery."""
    bus: BusConfig
    operator: ChecksummedAddress | None = None
    """The operator's address, which may be a contract such as a Safe. The node then needs only its signing keys."""
    operator_key: KeyConfig | None = None
    """The private key of the operator's address, as an alternative to `operator`. This key also controls the operator's
    stake, so set it only while nodes of release 0.6.0 or earlier must verify this operator's observations.
    """
    bls_key: BlsKeyConfig | None = None
    """The default BN254 key, used for operator sets that have no `bls_key` of their own."""
    journal: FilePath | None = None
    """Path of the journal, the slashing-protection database that records what this operator has signed. Its high-water
    mark is stored in `<journal>.mark`. Never delete the journal, restore it from a backup or share it: doing so puts
    the operator's stake at risk.
    """
    key_locks: FilePath | None = None
    """Directory for the lock files that stop two processes on one host from using the same key. Defaults to the
    system's temporary directory. Containers and services with a private /tmp need a shared directory here.
    """
    signer: RemoteSignerConfig | None = None
    """A remote signer (`hourglass signer serve`) that holds the keys and the journal instead of the agent."""
    journal_trusted_s: int = Field(default=60, ge=0)
    """Maximum downtime after which the journal is still trusted, in seconds. Both the chain and the machine measure the
    downtime. After a longer one, the journal may be an outdated copy, so the agent refuses what it may have signed.
    """
    committed_to_judge: bool = False
    """Prepares the agent for slashing across rounds. Set this before running `hourglass evidence commit`, and never
    unset it for this operator. The agent then rejects a remote `signer` that runs an earlier release. If the journal is
    new or outdated, the agent also skips round 0 of phases that it may have signed speculatively. Agents of earlier
    releases do not start with this setting.
    """
    operator_sets: tuple[OperatorSetConfig, ...] = Field(min_length=1)
    workflows: tuple[str, ...] = ()
    """Python workflows to load, as `module:name` or `path/to/file.py:name`. Required unless `releases` or `performer`
    is set.
    """
    releases: ReleasesConfig | None = None
    """The creators whose published releases the agent fetches and runs in a sandbox. Requires `chain.releases`."""
    sandbox: SandboxConfig | None = None
    """Run `workflows` in the sandbox that releases use; `{}` selects the defaults. If unset, their handlers run as the
    agent's user, with its files and network.
    """
    reload: bool = False
    """Reload changed `workflows` files without a restart, as `hourglass dev` does. In production, use `releases`
    instead. Operators change local files at different times, so agents with new code are outvoted until most operators
    run that code.
    """
    performer: PerformerConfig | None = None
    """The AVS's gRPC performer. It executes all TaskMailbox tasks, and any phase that is not defined in `workflows`."""
    environment: dict[str, str] = Field(default={})
    """Environment variables for the handler process, in addition to PATH, HOME, LANG, LC_ALL, TZ, SSL_CERT_FILE,
    SSL_CERT_DIR, PYTHONPATH and VIRTUAL_ENV. Never put the agent's secrets here. The handlers' own secrets are redacted
    in all output, unless a variable named `PUBLIC_…` has the same value.
    """
    egress: EgressConfig = EgressConfig()
    """The secrets, private hosts and limits for `ctx.http` in `workflows`. Releases use their creator's policy."""
    handler_timeout_s: float = Field(default=600.0, gt=0)
    """Maximum run time of a handler. The phase's deadline can end the handler sooner."""
    api: ApiConfig | None = None
    """Listen address of the read-only status API. If unset, the agent opens no port."""
    alerts: AlertsConfig | None = None
    """A webhook that receives this node's alerts."""
    tracing: TracingConfig | None = None
    """An OpenTelemetry collector that receives traces."""
    stop_grace_s: float = Field(default=7.0, ge=0)
    """Time allowed for in-flight work to finish during shutdown. By default, Docker kills a container after 10 s and
    Kubernetes after 30 s.
    """

    @property
    def handler_environment(self) -> dict[str, str]:
        """The handlers' environment: `environment`, plus the chain ID that `contract_address` needs."""
        return {CHAIN: str(self.chain.chain_id)} | self.environment

    @property
    def chain_ids(self) -> frozenset[int]:
        """The chains for which the agent has endpoints, including the source chain."""
        return frozenset({self.chain.chain_id, *(other.chain_id for other in self.chains)})

    @field_validator("workflows")
    @classmethod
    def _resolve_workflow_paths(cls, values: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(map(expand_home, values))

    @model_validator(mode="after")
    def _require_workflows_or_performer(self) -> AgentConfig:
        if not self.workflows and self.performer is None and self.releases is None:
            raise ValueError("the agent has no code to run: set releases, workflows or performer")
        return self

    @model_validator(mode="after")
    def _require_releases_contract(self) -> AgentConfig:
        if self.releases is not None and self.chain.releases is None:
            raise ValueError("releases needs chain.releases, the address of the Releases contract")
        return self

    @model_validator(mode="after")
    def _check_watched_chains(self) -> AgentConfig:
        check_watched_chains(self.chain, self.chains)
        return self

    @model_validator(mode="after")
    def _check_local_or_remote_signer(self) -> AgentConfig:
        local_settings = [self.operator_key, self.bls_key, self.journal]
        local_settings += [
            key
            for operator_set in self.operator_sets
            for key in (operator_set.bls_key, operator_set.ecdsa_key)
        ]
        if self.signer is None:
            if (self.operator is None and self.operator_key is None) or self.journal is None:
                raise ValueError("set operator and journal, or a signer")
            check_operator(self.operator, self.operator_key)
            check_keys(self.operator_sets, self.bls_key)
        elif any(setting is not None for setting in local_settings):
            raise ValueError("with a signer, keys and journal belong in the signer's settings")
        elif self.operator is not None:
            raise ValueError("with a signer, the operator's address belongs in signer.operator")
        return self
