"""Chooses and sets a gas deposit's reserves for a feed's urgent updates or a forwarder's actions."""

from collections.abc import Collection
from dataclasses import replace

from hourglass.chain.fees.gas_deposits import GasDeposits, read_view
from hourglass.chain.fees.gas_reserves import ACTION_KEYS, ACTION_RESERVE_WEI, GasReserve, default_reserve_wei
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.port import Chain
from hourglass.common.keccak import keccak
from hourglass.operations.consumer_lookup import read_consumers
from hourglass.operations.feeds.site import DeploymentSite
from hourglass.operations.gas_deposits import send_to_deposits
from hourglass.operations.payer import Payer
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import Address, WorkflowId
from hourglass.workflow.streams.series import decode_continuous_metadata


async def is_forwarder(chain: Chain, target: Address) -> bool:
    """Return True for the forwarder of a `watch`. Raises ChainError."""
    return await read_view(chain, target, "actedInBlock", "StreamForwarder") is not None


async def read_latest_version(source: Chain, chain: Chain, feed: Address) -> RegisteredWorkflow | None:
    """Return the latest version of a feed's or forwarder's workflow. Raises ChainError."""
    views = "workflowCreator", "workflowNameHash"
    creator, name_hash = [await read_view(chain, feed, view) for view in views]
    if None in (creator, name_hash):
        return None
    # The feed knows only the hash of the name, which the first version supplies.
    words = source.chain_id, source.state_machine, creator, name_hash, 1
    encoded = abi.encode(["uint256", "address", "address", "bytes32", "uint256"], words)
    first = await source.workflow(WorkflowId(keccak(encoded)))
    return None if first is None else await source.latest_workflow(creator, first.definition.name)


async def is_replaced(site: DeploymentSite, target: Address, is_left: bool) -> bool:
    """Return True for a forwarder that the publication leaves, or that no latest version names. Raises ChainError."""
    if not await is_forwarder(site.target.chain, target):
        return False
    latest = None if is_left else await read_latest_version(site.source.chain, site.target.chain, target)
    named = {} if latest is None else await read_consumers(site.source, latest)
    return all(consumer.account != target for consumer in named.values())


async def read_pushed_keys(source: Chain, chain: Chain, feed: Address) -> frozenset[bytes]:
    """Return the keys in the `deliver_when` of a guarded feed's latest workflow version. Raises ChainError."""
    latest = await read_latest_version(source, chain, feed)
    index = await read_view(chain, feed, "phaseIndex")
    phases = () if latest is None else latest.definition.phases
    if index is None or index >= len(phases) or not phases[index].is_stream:
        return frozenset()
    rule = decode_continuous_metadata(phases[index].metadata).deliver_when
    return frozenset() if rule is None else rule.keys


def choose_reserve(
    current: GasReserve, wanted_wei: int | None, keys: frozenset[bytes], unreserved_wei: int, feeds: int = 1
) -> GasReserve:
    """Return the reserve that a feed should have, which is `current` if nothing changes.

    Without a wanted size, a reserve keeps its size, and `feeds` new ones share at most half of `unreserved_wei`. Raises
    ConfigError if the deposit cannot hold the wanted size.
    """
    if wanted_wei is not None:
        size = wanted_wei
    elif current.is_set:
        size = current.size
    elif not (size := default_reserve_wei(unreserved_wei // (2 * feeds), len(keys))):
        return current
    if size > current.size and size - current.size >= unreserved_wei:
        raise invalid_config_error(
            f"A reserve of {ETHER.format_amount(size)} leaves nothing for ordinary updates: the gas deposit has "
            f"{ETHER.format_amount(max(0, unreserved_wei + current.size))} beside its other reserves. Deposit more, "
            "or choose a smaller reserve."
        )
    if current.is_set and (size, keys) == (current.size, current.keys):
        return current
    return replace(current, size=size, left=size, keys=keys, is_set=True)


async def choose_action_reserves(
    deposits: GasDeposits, sponsor: Address, targets: Collection[Address], unreserved_wei: int, per_day: int
) -> dict[Address, GasReserve]:
    """Return the reserves to set, so that no service keeps out another's actions. Raises ChainError.

    A deposit of one service needs none. The default sizes add up to at most a quarter of the unreserved balance, and
    half of the daily limit, as these are now. No reserve shrinks.
    """
    chain = deposits.chain
    if not deposits.is_shareable or len(targets) < 2:
        return {}
    forwarders = {
        feed: await deposits.reserve(sponsor, feed) for feed in targets if await is_forwarder(chain, feed)
    }
    if not forwarders or len({await read_view(chain, feed, "workflowNameHash") for feed in targets}) < 2:
        return {}
    spare_wei = unreserved_wei + sum(reserve.size for reserve in forwarders.values())
    size = min(ACTION_RESERVE_WEI, min(spare_wei // 4, per_day // 2) // len(forwarders))
    return {
        address: replace(current, size=size, keys=ACTION_KEYS)
        for address, current in forwarders.items()
        if 2 * current.size < size
        and (current.size or not current.is_set)
        and not await deposits.is_chosen(sponsor, address, current)
    }


async def set_reserve(
    payer: Payer, contract: Address, target: Address | None, reserve: GasReserve, by_hand: bool = False
) -> None:
    """Set and refill a covered target's reserve. Raises ChainError."""
    await send_to_deposits(
        payer, contract, "setReserve", target, reserve.size, b"".join(sorted(reserve.keys))
    )
    if by_hand and target:
        mark, checksum = reserve.mark(target)
        await send_to_deposits(payer, contract, "setTarget", mark, 0, checksum)
