"""Chooses, sets and describes the part of a gas deposit that is reserved for a feed's urgent updates."""

from dataclasses import replace
from typing import Any

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.chain.fees.gas_reserves import (
    GasReserve,
    default_reserve_wei,
    halt_cost_wei,
    spike_base_fee_wei,
)
from hourglass.chain.fees.tokens import ETHER
from hourglass.chain.port import Chain
from hourglass.common.amounts import format_gwei
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.operations.gas_deposits import send_to_deposits
from hourglass.operations.payer import Payer
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.encoding import abi
from hourglass.workflow.identifiers import Address, WorkflowId
from hourglass.workflow.streams.series import decode_continuous_metadata


async def can_have_reserve(chain: Chain, target: Address) -> bool:
    """Return True for a guarded feed of positive prices. Around zero, every move would count as large."""
    return await _read_optional(chain, target, "allowNonPositive") is False


async def read_pushed_keys(source: Chain, chain: Chain, feed: Address) -> frozenset[bytes]:
    """Return the keys in the `deliver_when` of a guarded feed's latest workflow version. Raises ChainError."""
    views = "workflowCreator", "workflowNameHash", "phaseIndex"
    creator, name_hash, index = [await _read_optional(chain, feed, view) for view in views]
    if None in (creator, name_hash, index):
        return frozenset()
    # The feed knows only the hash of the name, which the first version supplies.
    words = source.chain_id, source.state_machine, creator, name_hash, 1
    encoded = abi.encode(["uint256", "address", "address", "bytes32", "uint256"], words)
    first = await source.workflow(WorkflowId(keccak(encoded)))
    latest = None if first is None else await source.latest_workflow(creator, first.definition.name)
    phases = () if latest is None else latest.definition.phases
    if index >= len(phases) or not phases[index].is_stream:
        return frozenset()
    rule = decode_continuous_metadata(phases[index].metadata).deliver_when
    return frozenset() if rule is None else rule.keys


async def _read_optional(chain: Chain, feed: Address, view: str) -> Any:
    contract = load_contract("GuardedStreamFeed")
    try:
        raw = await chain.call_at_block(feed, contract.encode_call(view), await chain.head())
        return contract.decode_result(view, raw)[0]
    except (RevertedError, ValueError):
        return None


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


async def set_reserve(payer: Payer, feed: Address | None, reserve: GasReserve) -> None:
    """Set and refill a covered feed's reserve. Raises ChainError."""
    await send_to_deposits(
        payer, GAS_DEPOSITS, "setReserve", feed, reserve.size, b"".join(sorted(reserve.keys))
    )


def describe_low_reserve(
    subject: str, reserve: GasReserve, keys: frozenset[bytes], max_gas_price: int
) -> str:
    """Return a warning if the reserve for `subject` could not pay for a halt in a gas spike, or ""."""
    if not reserve.is_low(keys, max_gas_price):
        return ""
    holds, needed_wei = ETHER.format_amount(reserve.left), halt_cost_wei(len(keys), max_gas_price)
    if reserve.left >= needed_wei and keys <= reserve.keys:
        holds = f"{ETHER.format_amount(reserve.allowance(1))} for any one key"
        needed_wei = halt_cost_wei(1, max_gas_price)
    return (
        f"! The reserve for {subject} holds {holds}, but a halt at "
        f"{format_gwei(spike_base_fee_wei(max_gas_price))} needs "
        f"{ETHER.format_amount(needed_wei)}. After a crash, the feed may keep serving "
        "the old price."
    )
