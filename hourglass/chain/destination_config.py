"""Settings of destination chains: the entries of `chains`."""

import re
from collections.abc import Sequence

from pydantic import Field

from hourglass.chain.config import ChainConfig, ConnectionConfig, TransactionsConfig
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.reasons import Reason
from hourglass.settings.types import WrittenAddress

DESTINATION_ADVICE = {
    Reason.CHAIN_UNREACHABLE: "Check `rpc_url` {entry}, and that the endpoint is up. Deliveries there wait until then.",
    Reason.WRONG_CHAIN: "Correct `chain_id` or `rpc_url` {entry}.",
    Reason.CONTRACT_MISSING: "Check the address. For `RemoteDeliveries` it is `deliveries` {entry}.",
}
"""Remedies that differ from the source chain's by more than a setting's name."""


def destination_advice(chain_id: int, reason: Reason) -> str:
    """Return the remedy for an error on a destination chain, which names its entry in `chains`."""
    entry = f"of chain {chain_id} in `chains`"
    if reason in DESTINATION_ADVICE:
        return DESTINATION_ADVICE[reason].format(entry=entry)
    shared = "|".join(OtherChainConfig.model_fields.keys() - {"deliveries"})
    return re.sub(rf"`chain\.({shared})`", rf"`\1` {entry}", reason.advice)


class DestinationSettings(ChainConfig):
    """A destination chain in the form of a source chain: `state_machine` is the address of `RemoteDeliveries`."""

    def setting(self, name: str) -> str:
        """Return a setting's name as messages show it."""
        return f"`{name}` of chain {self.chain_id} in `chains`"

    def advice_for(self, reason: Reason) -> str:
        """Return the remedy, which names the chain's entry in `chains`."""
        return destination_advice(self.chain_id, reason)


class WatchedChainConfig(ConnectionConfig):
    """A destination chain that a node reads."""

    deliveries: WrittenAddress
    """Address of `RemoteDeliveries` on that chain."""

    def settings(self) -> DestinationSettings:
        """Return these settings in the form that connections and senders take."""
        shared = {name: value for name, value in self if name not in ("deliveries", "key")}
        return DestinationSettings(state_machine=self.deliveries, **shared)


class OtherChainConfig(TransactionsConfig, WatchedChainConfig):
    """A destination chain on which a node or a command also sends transactions."""

    key: KeyConfig | None = None
    """The account that pays there. Default: the same as on the state machine's chain."""
    budget_ether_per_day: float = Field(default=0.1, gt=0)
    """The most that gas there may cost in any 24 hours, a rollup's charges included. It is not reimbursed."""


def check_chains(home: ChainConfig, chains: Sequence[OtherChainConfig]) -> None:
    """Raises ValueError for settings with which nothing could take effect there."""
    if chains and home.reports is None:
        raise ValueError("`chains` needs `chain.reports`")
    check_watched(home, chains)


def check_watched(home: ChainConfig, chains: Sequence[WatchedChainConfig]) -> None:
    """Raises ValueError for settings with which nobody could tell what has taken effect there."""
    if chains and home.deliveries is None:
        raise ValueError("`chains` needs `chain.deliveries`")
    ids = [home.chain_id, *(chain.chain_id for chain in chains)]
    for chain_id in ids:
        if ids.count(chain_id) > 1:
            raise ValueError(f"duplicate chain ID {chain_id}: IDs in `chain` and `chains` must be unique")
