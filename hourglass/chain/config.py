"""Settings for the connections to the source chain and to destination chains, which are the entries of `chains`."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import zip_longest
from typing import Annotated, Self

from pydantic import AfterValidator, Field, ValidationError, model_validator

from hourglass.chain.endpoints.lag_limit import LagLimit
from hourglass.chain.endpoints.urls import RPC_URL, socket_path
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.reasons import Reason
from hourglass.settings.quantities import Ether, Gwei
from hourglass.settings.types import ChecksummedAddress, FilePath, StrictModel, expand_home

DESTINATION_ADVICE = {
    Reason.CHAIN_UNREACHABLE: "Check `rpc_url` {entry}, and that the endpoint is up. Deliveries wait until it is.",
    Reason.WRONG_CHAIN: "Correct `chain_id` or `rpc_url` {entry}.",
    Reason.CONTRACT_MISSING: "Check the address. For `RemoteDeliveries` it is `deliveries` {entry}.",
}
"""Advice for errors on a destination chain, by reason code.

Other reason codes use the source chain's advice with the setting names replaced.
"""
RpcUrl = Annotated[str, AfterValidator(lambda url: RPC_URL(expand_home(url)))]


class HeadersConfig(StrictModel):
    """HTTP headers that an endpoint requires, such as an API key."""

    file: FilePath | None = None
    """Path of a file with one HTTP header per line, such as `Authorization: Bearer …`."""
    env: str | None = None
    """Name of an environment variable that holds the headers, one per line, as an alternative to `file`. Child
    processes do not inherit the variable.
    """

    @model_validator(mode="after")
    def _require_exactly_one_source(self) -> HeadersConfig:
        if (self.file is None) == (self.env is None):
            raise ValueError("set exactly one of `file` and `env`")
        return self


@dataclass(frozen=True, slots=True)
class EndpointConfig:
    """The URL of an RPC endpoint and the HTTP headers that it requires."""

    url: str
    headers: HeadersConfig | None = None


class EigenLayerConfig(StrictModel):
    """Access to EigenLayer's core contracts, from which nodes rebuild operator tables."""

    rpc_url: RpcUrl | None = None
    """RPC endpoint of the chain that holds the stake (Ethereum). A node needs 14 days of its state. If the state
    machine is on that chain too, the state that `chain.rpc_url` has pruned is also read here. Default: `chain.rpc_url`.
    """
    rpc_headers: HeadersConfig | None = None
    """HTTP headers that this endpoint requires."""
    fallback_rpc_urls: tuple[RpcUrl, ...] = ()
    """Additional archive endpoints of the chain that holds the stake, used for failover and for `quorum`."""
    fallback_rpc_headers: tuple[HeadersConfig | None, ...] = ()
    """HTTP headers for each fallback endpoint, in the same order. Use null for an endpoint that needs none."""
    quorum: int = Field(default=1, ge=1)
    """Number of these endpoints that must return the same response. Use the same value as for `chain.quorum`. The
    endpoints supply the operators' addresses, which cannot be verified against the operator table's root.
    """
    key_registrar: ChecksummedAddress | None = None
    """Address of EigenLayer's `KeyRegistrar`. Required only on chains other than Ethereum mainnet and Sepolia."""
    cross_chain_registry: ChecksummedAddress | None = None
    """Address of EigenLayer's `CrossChainRegistry`. Required only on chains other than Ethereum mainnet and Sepolia."""

    @model_validator(mode="after")
    def _validate_endpoints(self) -> Self:
        _check_headers(self.rpc_url, self.rpc_headers)
        if self.rpc_url is None and (self.fallback_rpc_urls or self.fallback_rpc_headers or self.quorum > 1):
            raise ValueError(
                "fallback endpoints and quorum require rpc_url in the same block: set it, or remove them"
            )
        try:
            self.to_connection_config(chain_id=1, timeout_s=1.0)
        except ValidationError as error:
            raise ValueError(error.errors()[0]["msg"].removeprefix("Value error, ")) from None
        return self

    def to_connection_config(self, chain_id: int, timeout_s: float) -> ConnectionConfig | None:
        """Return these endpoints as a `ConnectionConfig`, or None if the source chain's endpoints are to be used."""
        if self.rpc_url is None:
            return None
        shared = "rpc_url", "rpc_headers", "fallback_rpc_urls", "fallback_rpc_headers", "quorum"
        given = {name: getattr(self, name) for name in shared}
        return ConnectionConfig(**given, chain_id=chain_id, request_timeout_s=timeout_s)


class ConnectionConfig(StrictModel):
    """RPC endpoint settings for one chain."""

    rpc_url: RpcUrl
    """An http, https, ws or wss URL, or the path of an IPC socket. WebSocket and IPC endpoints push notifications of
    new blocks, and require web3.py.
    """
    rpc_headers: HeadersConfig | None = None
    """HTTP headers that the endpoint requires, such as an API key."""
    fallback_rpc_urls: tuple[RpcUrl, ...] = ()
    """Other endpoints of the same chain, used when the current one fails, stalls or lags, and for `quorum`."""
    fallback_rpc_headers: tuple[HeadersConfig | None, ...] = ()
    """HTTP headers for each fallback endpoint, in the same order. Use null for an endpoint that needs none."""
    quorum: int = Field(default=1, ge=1)
    """Number of endpoints that must return the same response for a block before the response is accepted. With 1, the
    active endpoint is trusted. A higher value must be a majority of the endpoints, and prevents a single malicious
    endpoint from making an agent sign.
    """
    max_lag_s: float | None = Field(default=None, gt=0)
    """Maximum seconds by which an endpoint's head block may lag behind the other endpoints. An endpoint that lags more
    is not used. A lag of one block is always allowed. Default: 10 s or 5 blocks, whichever is longer (60 s on
    Ethereum).
    """
    max_lag_blocks: int | None = Field(default=None, ge=1)
    """Maximum endpoint lag in blocks, as an alternative to `max_lag_s`."""
    chain_id: int = Field(gt=0)
    """The expected chain ID. It is checked against the endpoint before anything is signed or sent."""
    request_timeout_s: float = Field(default=10.0, gt=0)
    """Timeout for a single RPC request, in seconds."""

    @property
    def endpoints(self) -> tuple[EndpointConfig, ...]:
        """All configured endpoints, with the primary endpoint first."""
        fallbacks = zip_longest(self.fallback_rpc_urls, self.fallback_rpc_headers)
        return (
            EndpointConfig(self.rpc_url, self.rpc_headers),
            *(EndpointConfig(*pair) for pair in fallbacks),
        )

    @model_validator(mode="after")
    def _validate_header_endpoints(self) -> Self:
        if len(self.fallback_rpc_headers) > len(self.fallback_rpc_urls):
            raise ValueError("there are more fallback_rpc_headers than fallback_rpc_urls")
        for endpoint in self.endpoints:
            _check_headers(endpoint.url, endpoint.headers)
        return self

    @model_validator(mode="after")
    def _validate_quorum_size(self) -> Self:
        urls = (self.rpc_url, *self.fallback_rpc_urls)
        if len(set(urls)) < len(urls):
            raise ValueError("duplicate endpoint: the URLs in rpc_url and fallback_rpc_urls must be unique")
        if self.quorum > len(urls):
            raise ValueError(
                f"a quorum of {self.quorum} needs at least that many endpoints; found {len(urls)}"
            )
        if 1 < self.quorum <= len(urls) // 2:
            raise ValueError(
                f"a quorum must be more than half of the endpoints; {self.quorum} of {len(urls)} is not"
            )
        return self

    @model_validator(mode="after")
    def _require_single_lag_limit(self) -> Self:
        if self.max_lag_s is not None and self.max_lag_blocks is not None:
            raise ValueError(
                "max_lag_s and max_lag_blocks are both set; use either max_lag_s or max_lag_blocks"
            )
        return self

    @property
    def max_lag(self) -> LagLimit:
        """The maximum allowed endpoint lag, from `max_lag_blocks`, `max_lag_s` or the defaults."""
        if self.max_lag_blocks is not None:
            return LagLimit(self.max_lag_blocks, 0.0)
        return LagLimit() if self.max_lag_s is None else LagLimit(1, self.max_lag_s)

    @property
    def archive(self) -> ConnectionConfig | None:
        """Further endpoints for old state. They may serve another chain, so check their chain ID."""
        return None

    def format_setting_name(self, name: str) -> str:
        """Format a setting's name for use in an error message."""
        return f"`chain.{name}`"

    def advice_for(self, reason: Reason) -> str:
        """Return the suggested remedy for an error, referring to this chain's settings."""
        if reason is Reason.WRONG_CHAIN:
            return f"Correct {self.format_setting_name('chain_id')}, or use another endpoint."
        return reason.advice


class TransactionsConfig(StrictModel):
    """Limits for transactions on one chain."""

    transaction_timeout_s: float = Field(default=120.0, gt=0)
    """Maximum time to wait for a transaction to be mined, in seconds."""
    transaction_patience_s: float = Field(default=30.0, gt=0)
    """Seconds that a transaction may stay pending before it is replaced with the same nonce and a 12.5% higher fee."""
    max_fee_gwei: Gwei = Field(default=500.0, gt=0)
    """Upper limit on a transaction's maximum fee per gas, in gwei. If you do not set it, an aggregator may offer 600
    to land a feed's urgent update, which a gas deposit reimburses.
    """


class SendingConfig(TransactionsConfig):
    """Limits for transactions on one chain, and the endpoint that receives them."""

    send_rpc_url: RpcUrl | None = None
    """An endpoint, such as a private mempool, that receives an aggregator's transactions and no reads. No other
    endpoint then receives one, even if this one fails. Commands refuse to send while it is set. Default: all endpoints
    of the chain.
    """
    send_rpc_headers: HeadersConfig | None = None
    """HTTP headers that `send_rpc_url` requires."""

    @model_validator(mode="after")
    def _validate_send_headers(self) -> Self:
        _check_headers(self.send_rpc_url, self.send_rpc_headers)
        return self


class ChainConfig(SendingConfig, ConnectionConfig):
    """The chain's endpoints and contracts."""

    state_machine: ChecksummedAddress
    """Address of the `WorkflowStateMachine` (its proxy)."""
    task_mailbox: ChecksummedAddress | None = None
    """Address of EigenLayer's `TaskMailbox` (release 1.8.1 or later) on this chain. If set, nodes process TaskMailbox
    tasks in addition to workflows.
    """
    deliveries: ChecksummedAddress | None = None
    """Address of the state machine's `Deliveries`. Aggregators call consumer contracts through it; agents need it for
    phases that wait for a delivery."""
    schedules: ChecksummedAddress | None = None
    """Address of the state machine's `Schedules` contract. If set, aggregators start scheduled executions when due."""
    reports: ChecksummedAddress | None = None
    """Address of the state machine's `Reports` contract. Operators sign the cross-chain reports that it defines, so
    that results can be delivered on destination chains.
    """
    releases: ChecksummedAddress | None = None
    """Address of the `Releases` contract. Authors announce their releases in it, and agents poll it for the creators
    that they accept.
    """
    guard: ChecksummedAddress | None = None
    """Address of the AVS's `Guard`, for `hourglass guardian`. Default: the guard of `deliveries`."""
    eigenlayer: EigenLayerConfig | None = None
    """Access to EigenLayer's core contracts. EigenLayer's verifier stores only the roots of operator tables, so nodes
    rebuild the tables from the core contracts. On Ethereum and Sepolia, nodes detect that verifier automatically. On
    other chains, such as Base, set `rpc_url` in this block.
    """
    poll_interval_s: float = Field(default=1.0, gt=0)
    """Seconds between an aggregator's polls for the head block, if the endpoint does not push new blocks. With 1 s or
    more, the aggregator skips polls while no new block is expected. Below 1 s, nodes also refresh cached lists and
    tables more often.
    """
    confirmations: int = Field(default=0, ge=0)
    """Number of confirmations that an event needs before a node acts on it. With 0, a reorg only makes an aggregator
    repeat work. An agent risks more, because it cannot revoke a signature. A reorg can change the inputs that it signed
    for, or remove the event that triggered the phase.
    """
    budget_ether_per_day: Ether | None = Field(default=None, gt=0)
    """Maximum ether that this process may spend on gas in any 24 hours. Rollup fees count, and the fee vault's
    reimbursements in ether are subtracted. At the limit, the node sends no new transactions (`spend_capped`) until
    earlier costs are 24 hours old. Default: no limit.
    """

    @property
    def archive(self) -> ConnectionConfig | None:
        """The endpoints in `eigenlayer`, unless their quorum is weaker than this chain's."""
        if self.eigenlayer is None or self.eigenlayer.quorum < self.quorum:
            return None
        return self.eigenlayer.to_connection_config(self.chain_id, self.request_timeout_s)


def _check_headers(url: str | None, headers: HeadersConfig | None) -> None:
    if headers is not None and (url is None or socket_path(url) is not None):
        raise ValueError(
            "HTTP headers are set for an endpoint that cannot use them; use headers only with an http, https, "
            "ws or wss URL"
        )


def destination_advice(chain_id: int, reason: Reason) -> str:
    """Return the remedy for an error on a destination chain, referring to that chain's entry in `chains`."""
    entry = f"of chain {chain_id} in `chains`"
    if reason in DESTINATION_ADVICE:
        return DESTINATION_ADVICE[reason].format(entry=entry)
    shared = "|".join(OtherChainConfig.model_fields.keys() - {"deliveries"})
    return re.sub(rf"`chain\.({shared})`", rf"`\1` {entry}", reason.advice)


class _ChainsEntry(ConnectionConfig):
    """A connection whose errors refer to its entry in `chains`."""

    def format_setting_name(self, name: str) -> str:
        """Format a setting's name for use in an error message."""
        return f"`{name}` of chain {self.chain_id} in `chains`"

    def advice_for(self, reason: Reason) -> str:
        """Return the remedy for an error, referring to this chain's entry in `chains`."""
        return destination_advice(self.chain_id, reason)


class DestinationSettings(ChainConfig, _ChainsEntry):
    """A destination chain's settings as a `ChainConfig`, with `state_machine` set to the `RemoteDeliveries` address."""


class WatchedChainConfig(ConnectionConfig):
    """A destination chain that a node reads."""

    deliveries: ChecksummedAddress
    """Address of the `RemoteDeliveries` contract on the destination chain."""

    def to_chain_config(self) -> DestinationSettings:
        """Convert these settings to the `ChainConfig` form that chain clients and transaction senders accept."""
        shared = {name: value for name, value in self if name not in ("deliveries", "key")}
        if "max_fee_gwei" not in self.model_fields_set:
            shared.pop("max_fee_gwei", None)  # Urgent calls may exceed only the default.
        return DestinationSettings(state_machine=self.deliveries, **shared)


class AgentChainConfig(_ChainsEntry):
    """A chain other than the source chain that an agent reads."""

    deliveries: ChecksummedAddress | None = None
    """Address of the chain's `RemoteDeliveries` contract. Only phases that wait for a delivery there need it."""
    confirmations: int = Field(default=1, ge=1)
    """Number of blocks that must follow the block that a deterministic handler reads. A higher value protects against
    deeper reorgs and delays the handler. It does not change which block is read.
    """


class OtherChainConfig(SendingConfig, WatchedChainConfig):
    """A destination chain on which a node or a command also sends transactions."""

    guard: ChecksummedAddress | None = None
    """Address of the AVS's `Guard` on the destination chain. Default: the guard of `deliveries`."""
    key: KeyConfig | None = None
    """Key of the account that pays for gas on the destination chain. Default: the key used on the source chain."""
    budget_ether_per_day: Ether = Field(default=0.1, gt=0)
    """Maximum ether to spend on gas on the destination chain in any 24 hours, including rollup fees, after
    reimbursements from gas deposits. The default applies only to an aggregator.
    """


def destinations_of(chains: Sequence[AgentChainConfig | WatchedChainConfig]) -> list[WatchedChainConfig]:
    """Return the chains that have a `RemoteDeliveries` contract."""
    return [
        chain
        if isinstance(chain, WatchedChainConfig)
        else WatchedChainConfig(**{name: value for name, value in chain if name != "confirmations"})
        for chain in chains
        if chain.deliveries is not None
    ]


def check_destination_chains(source: ChainConfig, chains: Sequence[OtherChainConfig]) -> None:
    """Raise ValueError if the settings do not allow results to be delivered to the destination chains."""
    if chains and source.reports is None:
        raise ValueError("`chains` needs `chain.reports`: set it to the address of the Reports contract")
    check_watched_chains(source, chains)


def check_watched_chains(
    source: ChainConfig, chains: Sequence[AgentChainConfig | WatchedChainConfig]
) -> None:
    """Raise ValueError if destination chains are set without `chain.deliveries`, or if a chain ID is repeated."""
    if any(chain.deliveries for chain in chains) and source.deliveries is None:
        raise ValueError(
            "`chains` needs `chain.deliveries`: set it to the address of the Deliveries contract"
        )
    ids = [source.chain_id, *(chain.chain_id for chain in chains)]
    for chain_id in ids:
        if ids.count(chain_id) > 1:
            raise ValueError(f"duplicate chain ID {chain_id}: IDs in `chain` and `chains` must be unique")
