"""The model of a network's file, which commands read."""

from urllib.parse import urlsplit

from pydantic import Field, field_validator, model_validator

from hourglass.bus.config import BusConfig
from hourglass.chain.config import ChainConfig
from hourglass.chain.destination_config import OtherChainConfig, check_chains
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.settings.types import FilePath, StrictModel, WrittenAddress


class NetworkConfig(StrictModel):
    """A network that commands use."""

    chain: ChainConfig
    key: KeyConfig | None = None
    """The account that registers and executes workflows."""
    chains: tuple[OtherChainConfig, ...] = ()
    """Other chains on which results take effect."""
    judge: WrittenAddress | None = None
    """Address of the `EquivocationJudge`, to which evidence is submitted."""
    aggregators: tuple[str, ...] = ()
    """URLs of aggregators' status APIs, which show operators' answers and refusals."""
    token_file: FilePath | None = None
    """A file with the token of the aggregators' consoles."""
    bus: BusConfig | None = None
    """The bus, for commands that read operators' answers from it with an observer's key."""
    names: dict[WrittenAddress, str] = Field(default={})
    """Operators' names by address, for display."""

    @field_validator("aggregators")
    @classmethod
    def _are_urls(cls, values: tuple[str, ...]) -> tuple[str, ...]:
        """Paths are appended to these URLs, and an invalid one would look like an aggregator without data."""
        for value in values:
            parts = urlsplit(value)
            if parts.scheme not in ("http", "https") or not parts.hostname:
                raise ValueError("write a URL like http://127.0.0.1:9000")
        return tuple(value.rstrip("/") for value in values)

    @model_validator(mode="after")
    def _has_reports_for_other_chains(self) -> "NetworkConfig":
        check_chains(self.chain, self.chains)
        return self
