"""The aggregator's configuration, loaded from one YAML file per node."""

from pydantic import Field, model_validator

from aggregator.timing import DEFAULT_REDELIVER_S, TimingConfig
from hourglass.bus.config import BusConfig
from hourglass.chain.config import ChainConfig, OtherChainConfig, check_destination_chains
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.monitoring.config import AlertsConfig, ApiConfig, TracingConfig
from hourglass.settings.quantities import Ether
from hourglass.settings.types import ChecksummedAddress, FilePath, StrictModel


class PaceConfig(StrictModel):
    """The aggregator's timeouts and retry intervals, in seconds. The defaults suit a public network."""

    solicit_s: float = Field(default=2.0, gt=0)
    turn_s: float = Field(default=5.0, gt=0)
    gather_s: float = Field(default=0.1, ge=0)
    gather_any_s: float = Field(default=1.0, ge=0)
    grace_s: float | None = Field(default=None, ge=0)
    recall_s: float = Field(default=5.0, gt=0)
    resubmit_s: float = Field(default=3.0, gt=0)
    redeliver_s: float = Field(default=DEFAULT_REDELIVER_S, gt=0)

    def to_timing_config(self, sends_privately: bool = False) -> TimingConfig:
        """Convert these settings to the `TimingConfig` object that sessions use."""
        return TimingConfig(**self.model_dump(), sends_privately=sends_privately)


class TasksConfig(StrictModel):
    """Settings for serving TaskMailbox tasks from `chain.task_mailbox`, in addition to workflows."""

    avss: tuple[ChecksummedAddress, ...] = Field(min_length=1)
    """The AVSs whose tasks the aggregator serves. All AVSs on a chain share one mailbox."""


class ConsoleConfig(StrictModel):
    """Settings for the web console, which is served on the status API's port."""

    token_file: FilePath | None = None
    """Path to a file containing the access token, at least 16 characters long. Without a token, the console accepts
    only local requests.
    """
    names: dict[ChecksummedAddress, str] = Field(default={})
    """Display names for operators, by address. The dashboard shows them too, so `/metrics` lists them."""
    projects: dict[ChecksummedAddress, FilePath] = Field(default={})
    """Project folders, by creator. They supply the names of contracts, events and functions for that creator's
    workflows without a release. No code in them runs.
    """


class PublicStreamsConfig(ApiConfig):
    """A second port on which anyone, and any web page, can read this node's streams. It serves nothing else."""

    port: int = Field(default=9080, ge=0, le=65_535)
    """The TCP port. Use 0 to let the operating system choose a free port."""
    max_readers: int = Field(default=2_500, ge=1, le=50_000)
    """The maximum number of subscribers to events. Each needs an open file."""
    retention_s: int = Field(default=600, ge=0, le=86_400)
    """Seconds for which past values stay available, as far as they fit in 128 MiB."""


class AggregatorConfig(StrictModel):
    """The settings of `hourglass aggregator run`."""

    chain: ChainConfig
    bus: BusConfig
    key: KeyConfig
    """The account that pays for transactions and signs proposals."""
    api: ApiConfig | None = ApiConfig()
    """Where the read-only status API and the console listen; null turns both off."""
    console: ConsoleConfig | None = ConsoleConfig()
    """The web console, on the port of `api`; null turns it off."""
    public_streams: PublicStreamsConfig | None = None
    """Makes all streams on this node readable without a token, on a separate port."""
    alerts: AlertsConfig | None = None
    """A webhook that receives this node's alerts."""
    tracing: TracingConfig | None = None
    """A collector that receives traces."""
    pace: PaceConfig = PaceConfig()
    tasks: TasksConfig | None = None
    chains: tuple[OtherChainConfig, ...] = ()
    """Destination chains to which the aggregator relays cross-chain reports."""
    deliver_unpaid: bool = True
    """If true, deliver results to consumer contracts even if nobody reimburses the gas. If you do not set it, that
    does not apply under a fee vault that charges gas at cost, except to older workflows in the vault's first 14 days,
    and to cheap deliveries of executions that the creator did not pay for itself.
    """
    feeds_of: tuple[ChecksummedAddress, ...] = ()
    """The workflow creators for whom this aggregator writes stream values to feed contracts (`deliver_to`) at its
    own expense. Feeds that a creator's gas deposit covers are updated without an entry here.
    """
    strangers_ether_per_day: Ether | None = Field(default=1.0, gt=0)
    """The maximum ether that this process spends on gas for unsponsored executions in any 24 hours, after
    reimbursements. An execution is sponsored if the workflow's creator, or an account that the creator trusts, started
    it. Executions that pay no fee can use half of the limit. Losses on reimbursed feed updates count too, and
    urgent updates may overdraw the limit to twice its size. An account that promises to repay gas and does not may
    cost half of this amount with its deliveries, and another half with all of its schedules. null means no limit.
    """
    stop_grace_s: float = Field(default=7.0, ge=0)
    """Seconds that the aggregator waits at shutdown for its pending transactions. By default, Docker allows a container
    10 s to stop, and Kubernetes allows 30 s.
    """
    evidence: FilePath | None = None
    """Directory for evidence against operators that signed two results for one slot. `GET /evidence` serves the same
    evidence.
    """
    judge: ChecksummedAddress | None = None
    """Address of the `EquivocationJudge` contract. If set, the aggregator also collects evidence of operators that sign
    conflicting results in different rounds. This applies only to operators that have accepted the contract's rule
    on-chain.
    """

    @property
    def only_paid_deliveries(self) -> bool | None:
        """True if unpaid deliveries are skipped, or None if that depends on the fee vault."""
        return not self.deliver_unpaid if "deliver_unpaid" in self.model_fields_set else None

    @model_validator(mode="after")
    def _validate_destination_chains(self) -> AggregatorConfig:
        check_destination_chains(self.chain, self.chains)
        return self

    @model_validator(mode="after")
    def _require_task_mailbox(self) -> AggregatorConfig:
        if self.tasks is not None and self.chain.task_mailbox is None:
            raise ValueError("`tasks` requires `chain.task_mailbox`: set it to the TaskMailbox address")
        return self
