"""Settings of destination chains: the entries of `chains`."""

import re
from collections.abc import Sequence

from pydantic import Field

from hourglass.chain.config import ChainConfig, ConnectionConfig, TransactionsConfig
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.reasons import Reason
from hourglass.settings.quantities import Ether
from hourglass.settings.types import ChecksummedAddress

DESTINATION_ADVICE = {
    Reason.CHAIN_UNREACHABLE: "Check `rpc_url` {entry}, and that the endpoint is up. Deliveries wait until it is.",
    Reason.WRONG_CHAIN: "Correct `chain_id` or `rpc_url` {entry}.",
    Reason.CONTRACT_MISSING: "Check the address. For `RemoteDeliveries` it is `deliveries` {entry}.",
}
"""Advice for errors on a destination chain, by reason code.

Other reason codes use the source chain's advice with the setting names replaced.
"""


def destination_advice(chain_id: int, reason: Reason) -> str:
    """Return the remedy for an error on a destination chain, referring to that chain's entry in `chains`."""
    entry = f"of chain {chain_id} in `chains`"
    if reason in DESTINATION_ADVICE:
        return DESTINATION_ADVICE[reason].format(entry=entry)
    shared = "|".join(OtherChainConfig.model_fields.keys() - {"deliveries"})
    return re.sub(rf"`chain\.({shared})`", rf"`\1` {entry}", reason.advice)


class DestinationSettings(ChainConfig):
    """A destination chain's settings as a `ChainConfig`, with `state_machine` set to the `RemoteDeliveries` address."""

    def format_setting_name(self, name: str) -> str:
        """Format a setting's name for use in an error message."""
        return f"`{name}` of chain {self.chain_id} in `chains`"

    def advice_for(self, reason: Reason) -> str:
        """Return the remedy for an error, referring to this chain's entry in `chains`."""
        return destination_advice(self.chain_id, reason)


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


class AgentChainConfig(ConnectionConfig):
    """A chain other than the source chain that an agent reads."""

    deliveries: ChecksummedAddress | None = None
    """Address of the chain's `RemoteDeliveries` contract. Only phases that wait for a delivery there need it."""
    confirmations: int = Field(default=1, ge=1)
    """Number of blocks that must follow the block that a deterministic handler reads. A higher value protects against
    deeper reorgs and delays the handler. It does not change which block is read.
    """

    def format_setting_name(self, name: str) -> str:
        """Format a setting's name for use in an error message."""
        return f"`{name}` of chain {self.chain_id} in `chains`"

    def advice_for(self, reason: Reason) -> str:
        """Return the remedy for an error, referring to this chain's entry in `chains`."""
        return destination_advice(self.chain_id, reason)


class OtherChainConfig(TransactionsConfig, WatchedChainConfig):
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
