"""The settings model of the network file, which commands and the client read."""

from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING, ClassVar

from pydantic import Field, field_validator, model_validator

from hourglass.bus.config import BusConfig
from hourglass.chain.config import ChainConfig, OtherChainConfig, check_destination_chains
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.secrets.files import read_plaintext_secret
from hourglass.settings.types import ChecksummedAddress, FilePath, StrictModel
from hourglass.settings.urls import UrlRule
from hourglass.workflow.identifiers import Address

if TYPE_CHECKING:
    from hourglass.chain.client import EvmChain


class NetworkConfig(StrictModel):
    """Settings that CLI commands use to connect to a network."""

    no_bus_cause: ClassVar[str] = "The network file has no `bus` setting"

    chain: ChainConfig
    key: KeyConfig | None = None
    """The account that registers and executes workflows."""
    chains: tuple[OtherChainConfig, ...] = ()
    """Destination chains that results are delivered to."""
    judge: ChecksummedAddress | None = None
    """Address of the `EquivocationJudge`, to which evidence is submitted."""
    aggregators: tuple[str, ...] = ()
    """URLs of the aggregators' status APIs, which report operators' responses, including refusals. They also
    supply the operator tables that an endpoint without old state cannot rebuild.
    """
    token_file: FilePath | None = None
    """A file that contains the access token for the aggregators' consoles."""
    bus: BusConfig | None = None
    """Message bus connection with an observer key, for commands that read operators' responses from the bus."""
    names: dict[ChecksummedAddress, str] = Field(default={})
    """Operators' names by address, for display."""

    @field_validator("aggregators")
    @classmethod
    def _validate_urls(cls, values: tuple[str, ...]) -> tuple[str, ...]:
        """Validate the URLs early, because an invalid URL would later look like an aggregator with no data."""
        for value in values:
            # A DevKit project with `api_port: 0` has that port in its network file.
            UrlRule(if_several="list each as its own entry")(value.rstrip("/").removesuffix(":0"))
        return tuple(value.rstrip("/") for value in values)

    @model_validator(mode="after")
    def _validate_destination_chains(self) -> NetworkConfig:
        check_destination_chains(self.chain, self.chains)
        return self

    def connect(self) -> AbstractAsyncContextManager[EvmChain]:
        """Connect to the source chain with monotonic reads, and with the aggregators as sources of tables."""
        from hourglass.chain.client import EvmChain

        return EvmChain.connect(self.chain, monotonic=True, aggregator_urls=self.aggregators)

    def for_destination(self, config: OtherChainConfig) -> NetworkConfig:
        """Return these settings with a destination chain in place of the source chain."""
        chain = config.to_chain_config()
        if "budget_ether_per_day" not in config.model_fields_set:
            # The default bounds an unattended aggregator. It would stop a command in the middle of a confirmed plan.
            chain = chain.model_copy(update={"budget_ether_per_day": None})
        return self.model_copy(update={"chain": chain})


def network_of(
    chain: EvmChain, deliveries: Address | None = None, reports: Address | None = None
) -> NetworkConfig:
    """Return the settings of a network of which only an open chain client and these contracts are known."""
    config = ChainConfig(
        rpc_url="http://localhost",  # unused, because the connection is already open
        chain_id=chain.chain_id,
        state_machine=str(chain.state_machine),
        deliveries=None if deliveries is None else str(deliveries),
        reports=None if reports is None else str(reports),
    )
    return NetworkConfig(chain=config)


def read_access_token(network: NetworkConfig) -> str:
    """Read the aggregators' access token, which is empty if none is set. Raises ConfigError(KEY_UNUSABLE)."""
    return "" if network.token_file is None else read_plaintext_secret(network.token_file)
