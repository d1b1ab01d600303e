"""An aggregator's settings: one YAML file per node."""

from pydantic import Field, model_validator

from aggregator.leader_rotation import Pace
from hourglass.bus.config import BusConfig
from hourglass.chain.config import ChainConfig
from hourglass.chain.destination_config import OtherChainConfig, check_chains
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.monitoring.config import AlertsConfig, ApiConfig, TracingConfig
from hourglass.settings.types import FilePath, StrictModel, WrittenAddress


class PaceConfig(StrictModel):
    """How long the aggregator waits, in seconds. The defaults suit a public network."""

    solicit_s: float = Field(default=2.0, gt=0)
    turn_s: float = Field(default=5.0, gt=0)
    gather_s: float = Field(default=0.1, ge=0)
    gather_any_s: float = Field(default=1.0, ge=0)
    grace_s: float | None = Field(default=None, ge=0)
    recall_s: float = Field(default=5.0, gt=0)
    resubmit_s: float = Field(default=3.0, gt=0)
    redeliver_s: float = Field(default=15.0, gt=0)

    def pace(self) -> Pace:
        """The same in the form that sessions take."""
        return Pace(**self.model_dump())


class TasksConfig(StrictModel):
    """Plain tasks that the aggregator serves beside workflows, from `chain.task_mailbox`."""

    avss: tuple[WrittenAddress, ...] = Field(min_length=1)
    """The AVSs whose tasks it serves. All AVSs of a chain share one mailbox."""


class ConsoleConfig(StrictModel):
    """The web console, on the status API's port."""

    token_file: FilePath | None = None
    """A file with the token that visitors enter, at least 16 characters. Without it the console answers only on this
    machine."""
    names: dict[WrittenAddress, str] = Field(default={})
    """Operators' names by address, for display."""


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
    alerts: AlertsConfig | None = None
    """A webhook that receives this node's alerts."""
    tracing: TracingConfig | None = None
    """A collector that receives traces."""
    pace: PaceConfig = PaceConfig()
    tasks: TasksConfig | None = None
    chains: tuple[OtherChainConfig, ...] = ()
    """Other chains on which results take effect: the aggregator brings them there."""
    deliver_unpaid: bool = True
    """Whether to deliver results to consumer contracts when nobody pays for the gas."""
    feeds_of: tuple[WrittenAddress, ...] = ()
    """Creators of workflows whose streams' feeds (`deliver_to`) this aggregator keeps up to date. It pays the gas, on
    every chain, and nobody pays it back."""
    strangers_ether_per_day: float | None = Field(default=1.0, gt=0)
    """The most that gas for strangers may cost in any 24 hours of this process, less what is paid back: for executions
    that neither the workflow's creator nor an account that the creator trusts has started. Executions without a fee may
    use half of it. null: no limit."""
    stop_grace_s: float = Field(default=7.0, ge=0)
    """How long a stopping aggregator waits for its transactions. Docker kills a container after 10 s, Kubernetes after
    30 s."""
    evidence: FilePath | None = None
    """A folder for evidence against operators that signed two results for one slot. `GET /evidence` has the same."""
    judge: WrittenAddress | None = None
    """Address of the `EquivocationJudge`. With it, the aggregator also collects evidence across rounds, against
    operators that have committed there."""

    @model_validator(mode="after")
    def _has_reports_for_other_chains(self) -> "AggregatorConfig":
        check_chains(self.chain, self.chains)
        return self

    @model_validator(mode="after")
    def _has_a_mailbox_for_tasks(self) -> "AggregatorConfig":
        if self.tasks is not None and self.chain.task_mailbox is None:
            raise ValueError("`tasks` needs `chain.task_mailbox`")
        return self
