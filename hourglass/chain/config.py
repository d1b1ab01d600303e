"""Settings of a chain connection. Source and destination chains share them."""

from dataclasses import dataclass
from itertools import zip_longest
from typing import Self

from pydantic import Field, ValidationError, field_validator, model_validator

from hourglass.chain.endpoints.lag_limit import LagLimit
from hourglass.chain.endpoints.urls import is_endpoint, socket_path
from hourglass.reasons import Reason
from hourglass.settings.types import FilePath, StrictModel, WrittenAddress, at_home


class HeadersConfig(StrictModel):
    """HTTP headers that an endpoint requires, such as an API key."""

    file: FilePath | None = None
    """One header per line, like `Authorization: Bearer …`."""
    env: str | None = None
    """An environment variable with the same lines, instead of a file. No child process inherits it."""

    @model_validator(mode="after")
    def _is_in_one_place(self) -> "HeadersConfig":
        if (self.file is None) == (self.env is None):
            raise ValueError("use either file or env")
        return self


@dataclass(frozen=True, slots=True)
class EndpointConfig:
    """One endpoint, and the HTTP headers that it requires."""

    url: str
    headers: HeadersConfig | None = None


class EigenLayerConfig(StrictModel):
    """Access to EigenLayer's core contracts, from which nodes rebuild operator tables."""

    rpc_url: str | None = None
    """An endpoint of the chain that holds the stake (Ethereum), with the state of the last days. Default:
    `chain.rpc_url`."""
    rpc_headers: HeadersConfig | None = None
    """HTTP headers that this endpoint requires."""
    fallback_rpc_urls: tuple[str, ...] = ()
    """Other archive endpoints of that chain, used when the current one fails, and for `quorum`."""
    fallback_rpc_headers: tuple[HeadersConfig | None, ...] = ()
    """Headers for the fallback endpoints, in the same order; null for an endpoint without any."""
    quorum: int = Field(default=1, ge=1)
    """How many of these endpoints must agree. They name the operators in a stake table, which its root does not
    cover, so use the same number as for `chain.quorum`."""
    key_registrar: WrittenAddress | None = None
    """Needed only on chains other than Ethereum's main network and Sepolia."""
    cross_chain_registry: WrittenAddress | None = None
    """Needed only on chains other than Ethereum's main network and Sepolia."""

    @field_validator("rpc_url")
    @classmethod
    def _is_url(cls, value: str | None) -> str | None:
        return None if value is None else _checked(value)

    @model_validator(mode="after")
    def _has_valid_endpoints(self) -> Self:
        _check_headers(self.rpc_url, self.rpc_headers)
        if self.rpc_url is None and (self.fallback_rpc_urls or self.fallback_rpc_headers or self.quorum > 1):
            raise ValueError("set rpc_url here too, or leave out the fallback endpoints and the quorum")
        try:
            self.connection(chain_id=1, timeout_s=1.0)
        except ValidationError as error:
            raise ValueError(error.errors()[0]["msg"].removeprefix("Value error, ")) from None
        return self

    def connection(self, chain_id: int, timeout_s: float) -> "ConnectionConfig | None":
        """Return these endpoints as the settings of any other chain; None if the state machine's are used."""
        if self.rpc_url is None:
            return None
        shared = "rpc_url", "rpc_headers", "fallback_rpc_urls", "fallback_rpc_headers", "quorum"
        given = {name: getattr(self, name) for name in shared}
        return ConnectionConfig(**given, chain_id=chain_id, request_timeout_s=timeout_s)


class ConnectionConfig(StrictModel):
    """The endpoints of one chain."""

    rpc_url: str
    """An http, https, ws or wss URL, or the path of an IPC socket. Endpoints announce new blocks over WebSocket and
    IPC, which require web3.py."""
    rpc_headers: HeadersConfig | None = None
    """HTTP headers that the endpoint requires, such as an API key."""
    fallback_rpc_urls: tuple[str, ...] = ()
    """Other endpoints of the same chain, used when the current one fails, stalls or lags, and for `quorum`."""
    fallback_rpc_headers: tuple[HeadersConfig | None, ...] = ()
    """Headers for the fallback endpoints, in the same order; null for an endpoint without any."""
    quorum: int = Field(default=1, ge=1)
    """How many endpoints must give the same answer about one block before it counts. 1 trusts the endpoint in use;
    above 1 it must be more than half of them, and one lying endpoint cannot make an agent sign."""
    max_lag_s: float | None = Field(default=None, gt=0)
    """An endpoint is not used while its latest block is this many seconds older than the others', and more than one
    block behind. Default: 10 s, but at least 5 blocks, which is 60 s on Ethereum."""
    max_lag_blocks: int | None = Field(default=None, ge=1)
    """The same limit in blocks, instead of `max_lag_s`."""
    chain_id: int = Field(gt=0)
    """Compared with the endpoint's answer before anything is signed or sent."""
    request_timeout_s: float = Field(default=10.0, gt=0)
    """For one request to an endpoint."""

    @field_validator("rpc_url")
    @classmethod
    def _is_url(cls, value: str) -> str:
        return _checked(value)

    @field_validator("fallback_rpc_urls")
    @classmethod
    def _are_urls(cls, values: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(map(_checked, values))

    @property
    def endpoints(self) -> tuple[EndpointConfig, ...]:
        """All endpoints, the preferred one first."""
        further = zip_longest(self.fallback_rpc_urls, self.fallback_rpc_headers)
        return (EndpointConfig(self.rpc_url, self.rpc_headers), *(EndpointConfig(*pair) for pair in further))

    @model_validator(mode="after")
    def _has_an_endpoint_for_all_headers(self) -> Self:
        if len(self.fallback_rpc_headers) > len(self.fallback_rpc_urls):
            raise ValueError("there are more fallback_rpc_headers than fallback_rpc_urls")
        for endpoint in self.endpoints:
            _check_headers(endpoint.url, endpoint.headers)
        return self

    @model_validator(mode="after")
    def _has_endpoints_for_the_quorum(self) -> Self:
        urls = (self.rpc_url, *self.fallback_rpc_urls)
        if len(set(urls)) < len(urls):
            raise ValueError("the same endpoint appears twice")
        if self.quorum > len(urls):
            raise ValueError(f"a quorum of {self.quorum} needs as many endpoints; there are {len(urls)}")
        if 1 < self.quorum <= len(urls) // 2:
            raise ValueError(
                f"a quorum must be more than half of the endpoints; {self.quorum} of {len(urls)} is not"
            )
        return self

    @model_validator(mode="after")
    def _has_one_lag_limit(self) -> Self:
        if self.max_lag_s is not None and self.max_lag_blocks is not None:
            raise ValueError("use either max_lag_s or max_lag_blocks")
        return self

    @property
    def max_lag(self) -> LagLimit:
        """How far an endpoint may be behind."""
        if self.max_lag_blocks is not None:
            return LagLimit(self.max_lag_blocks, 0.0)
        return LagLimit() if self.max_lag_s is None else LagLimit(1, self.max_lag_s)

    def setting(self, name: str) -> str:
        """Return a setting's name as messages show it."""
        return f"`chain.{name}`"

    def advice_for(self, reason: Reason) -> str:
        """Return the remedy for an error on this chain, which names this chain's settings."""
        if reason is Reason.WRONG_CHAIN:
            return f"Correct {self.setting('chain_id')}, or use another endpoint."
        return reason.advice


class TransactionsConfig(StrictModel):
    """Limits for transactions on one chain."""

    transaction_timeout_s: float = Field(default=120.0, gt=0)
    """How long to wait until a transaction is mined."""
    transaction_patience_s: float = Field(default=30.0, gt=0)
    """How long a transaction may be pending before its fee is raised by an eighth, with the same nonce."""
    max_fee_gwei: float = Field(default=500.0, gt=0)
    """The highest fee per gas that a transaction offers."""


class ChainConfig(TransactionsConfig, ConnectionConfig):
    """The chain's endpoints and contracts."""

    state_machine: WrittenAddress
    """Address of the `WorkflowStateMachine` (its proxy)."""
    task_mailbox: WrittenAddress | None = None
    """Address of EigenLayer's `TaskMailbox` on this chain, release 1.8.1 or later: nodes then serve plain tasks beside
    workflows."""
    deliveries: WrittenAddress | None = None
    """Address of the state machine's `Deliveries`. Aggregators call consumer contracts through it; agents need it for
    phases that wait for a delivery."""
    schedules: WrittenAddress | None = None
    """Address of the state machine's `Schedules`. Aggregators start the executions that are due."""
    reports: WrittenAddress | None = None
    """Address of the state machine's `Reports`. Operators sign what it says, so that results take effect on other
    chains."""
    eigenlayer: EigenLayerConfig | None = None
    """EigenLayer's verifier stores only the roots of operator tables, so nodes rebuild the tables from its core
    contracts. On Ethereum and Sepolia they detect that verifier. On other chains, such as Base, set `rpc_url` here."""
    poll_interval_s: float = Field(default=1.0, gt=0)
    """Between an aggregator's reads of the newest block, while the endpoint announces none. At 1 s or more, polls
    between the slots of a steady chain are skipped. Below 1 s, nodes also refresh lists and tables more often."""
    confirmations: int = Field(default=0, ge=0)
    """Blocks required on top of an event before a node acts on it. 0 costs an aggregator at most repeated work. An
    agent cannot take a signature back if a reorg changes an attempt's inputs, or removes the event that a condition
    waited for."""
    budget_ether_per_day: float | None = Field(default=None, gt=0)
    """The most that this process's gas may cost in any 24 hours: a rollup's other charges included, refunds of the
    fee vault in ether deducted. At the limit the node sends nothing new (`spend_capped`) until older costs are 24 hours
    old. Default: no limit."""


def _checked(url: str) -> str:
    if url.startswith("~"):
        url = at_home(url)
    if not is_endpoint(url):
        raise ValueError(
            "write a URL like https://rpc.example.org or wss://rpc.example.org, or an IPC socket's path"
        )
    return url


def _check_headers(url: str | None, headers: HeadersConfig | None) -> None:
    if headers is not None and (url is None or socket_path(url) is not None):
        raise ValueError("use headers only with an http, https, ws or wss URL")
