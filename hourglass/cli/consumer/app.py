"""`hourglass consumer`: shows a consumer contract's state and any remaining setup steps."""

from collections.abc import Mapping
from decimal import Decimal
from typing import Annotated, Any

import typer

from hourglass.chain.block_time import require_block
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.quorum_limits import DAY_S
from hourglass.cli.common.arguments import chain_option, parse_address_argument, parse_keys
from hourglass.cli.common.context import Context
from hourglass.cli.common.output import Format
from hourglass.cli.common.policy_fields import describe_bounds, describe_guard, describe_policy
from hourglass.cli.common.progress import show_progress
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError, ConfigError, RevertedError
from hourglass.extensions.delivery.contracts.consumer_kinds import ConsumerKind, identify_consumer
from hourglass.extensions.delivery.contracts.forwarder import (
    SHARED,
    decode_phases,
    read_action,
    read_action_logs,
    read_allowed_calls,
)
from hourglass.extensions.delivery.contracts.guards import read_guard
from hourglass.extensions.delivery.contracts.remote_deliveries import EvmRemoteDeliveries
from hourglass.extensions.delivery.contracts.trust_policy import policy_of
from hourglass.operations.feeds.consumers import check_call_permission, check_starter_balance
from hourglass.operations.project.call_names import CallNames
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error
from hourglass.workflow.durations import exact_duration
from hourglass.workflow.identifiers import Address, BlockNumber, OperatorSetId
from hourglass.workflow.review.drawing.diagram import format_duration

GUARDED_NAMES = {
    ConsumerKind.STREAM_FEED: "GuardedStreamFeed",
    ConsumerKind.PRICE_FEED: "GuardedPriceFeed",
    ConsumerKind.FIXED_CALL: "GuardedFixedCall",
}
"""The name under which `hourglass deploy` lists a contract of each kind if it has a trust policy."""
REVERT_CAUSES = {
    "NoRound": "the feed has received no value since its deployment or its guard's last resume",
    "AnswerStale": "the latest value is older than the feed's `stale after`",
    "GuardStopped": "the guard is stopped",
}
"""Why a feed's reads revert, by the name of the custom error."""


async def consumer(
    context: Context,
    address: Annotated[
        str,
        typer.Argument(metavar="ADDRESS", help="The consumer contract's address, as given in `deliver_to`."),
    ],
    on_chain: Annotated[
        int | None, chain_option(help="The contract's chain ID, from `chains` in the network file.")
    ] = None,
    key: Annotated[
        list[str] | None,
        typer.Option("--key", metavar="KEY", help="Show this key's value in a keyed feed. Repeatable."),
    ] = None,
) -> None:
    """Inspect a consumer contract: a feed's answer, a forwarder's or guard's calls, or a starter's workflow.

    Also shows its trust policy, guard and bounds, and whether the contract lacks a permission or ether.
    For a custom contract that extends ResultConsumer, shows the workflow creator whose results it accepts.

    In JSON, `contract` is the contract's kind, such as StreamFeed, whether or not it is guarded.
    """
    with show_progress("Querying the chain"):
        remote = None if on_chain is None else await context.connect_remote_deliveries(on_chain)
        chain = await context.chain() if remote is None else remote.chain
        contract = parse_address_argument(address)
        kind = await identify_consumer(chain, contract)
        if kind is None:
            raise _not_a_consumer_error(contract)
        if kind is ConsumerKind.KEYED_FEED_ADAPTER:
            # An adapter has no rules of its own, so its feed's rules are shown.
            (feed,) = await chain.view(load_contract(kind), contract, "feed")
            fields = await _read_adapter(chain, contract, feed)
            contract = feed
        else:
            fields = await _read_consumer(chain, contract, kind)
        if key:
            fields["values"] = await _read_keys(chain, contract, key)
            if halts := await _read_halts(chain, contract, parse_keys(key)):
                fields["halted keys"] = halts
        fields |= await _read_protections(contract, chain)
        if remote is not None:
            fields |= await _read_trusted_quorum(contract, remote)
    if context.output is Format.table:
        if key:
            fields["values"] = "\n".join(_format_key(*item) for item in fields["values"].items())
        if "halted keys" in fields:
            fields["halted keys"] = "\n".join(map("  ".join, fields["halted keys"].items()))
        for name in {"allowed calls", "last calls"}.intersection(fields):
            fields[name] = "\n".join(fields[name])
        if "policy" in fields and kind in GUARDED_NAMES:
            fields["contract"] = GUARDED_NAMES[kind]
    context.show_record(fields)


async def _read_consumer(chain: EvmChain, address: Address, kind: ConsumerKind) -> dict[str, Any]:
    creator = await _read_creator(chain, address)
    latest = await chain.view_or_none(load_contract("PriceFeed"), address, "latestExecution")
    fields = {"consumer": str(address), "creator": creator}
    if latest is not None:
        fields["latest execution"] = latest
    local_creator = await chain.view_or_none(load_contract("RemotePriceFeed"), address, "creatorHere")
    if local_creator is not None:
        fields["stands in for the creator"] = str(local_creator)
    since = await chain.view_or_none(load_contract("PriceFeed"), address, "notBefore")
    if since is not None:
        fields["counts executions since"] = format_timestamp(since)
    match kind:
        case ConsumerKind.KEYED_FEED:
            fields |= await _read_keyed_feed(chain, address)
        case ConsumerKind.STREAM_FEED:
            fields |= await _read_price_feed(chain, address) | await _read_quorum(chain, address)
        case ConsumerKind.PRICE_FEED:
            fields |= await _read_price_feed(chain, address)
        case ConsumerKind.FIXED_CALL:
            fields |= await _read_fixed_call(chain, address)
        case ConsumerKind.WORKFLOW_STARTER:
            fields |= await _read_starter(chain, address)
        case ConsumerKind.STREAM_FORWARDER:
            fields |= await read_forwarder_fields(chain, address, kind) | await _read_quorum(chain, address)
        case ConsumerKind.RESULT_FORWARDER:
            fields |= await read_forwarder_fields(chain, address, kind)
        case _:
            return fields
    return {"contract": kind.value} | fields


async def _read_creator(chain: EvmChain, address: Address) -> str:
    creator = await chain.view_or_none(load_contract("PriceFeed"), address, "workflowCreator")
    if creator is None:
        raise _not_a_consumer_error(address)
    return str(creator)


async def _read_views(chain: EvmChain, contract: str, address: Address, *names: str) -> list[Any]:
    """Call each of these views of a bundled contract. A view that the contract at `address` lacks gives None."""
    return [await chain.view_or_none(load_contract(contract), address, name) for name in names]


def _not_a_consumer_error(address: Address) -> ConfigError:
    return unknown_name_error(f"{address} is not a consumer contract: it does not extend ResultConsumer.")


async def _read_protections(address: Address, chain: EvmChain) -> dict[str, Any]:
    """Describe the consumer's policy, guard and bounds. Without a policy, only its deliveries can have a guard."""
    policy = await policy_of(chain, address)
    if policy is None:
        deliveries = await chain.view_or_none(load_contract("PriceFeed"), address, "deliveries")
        return {} if deliveries is None else describe_guard(await read_guard(chain, deliveries))
    phase, payload_hash = await _read_views(chain, "GuardedPriceFeed", address, "phaseIndex", "payloadHash")
    pinned = {
        "phase": phase if (phase or 0) < SHARED else decode_phases(phase),
        "input hash": "0x" + payload_hash.hex() if any(payload_hash or b"") else "any input",
    }
    return pinned | await describe_bounds(chain, address) | await describe_policy(policy)


async def _read_trusted_quorum(address: Address, remote: EvmRemoteDeliveries) -> dict[str, str]:
    """Describe the stake quorum whose signatures a consumer contract on a destination chain accepts.

    Returns an empty dict if the contract has no `deliveries` function. A stream feed is one such contract.
    """
    caller = await remote.chain.view_or_none(load_contract("PriceFeed"), address, "deliveries")
    if caller is None:
        return {}
    if caller != remote.address:
        return {
            "believes": "a contract other than the `deliveries` that the network file lists for this chain"
        }
    terms = await remote.read_config()
    return {"believes": f"{terms.threshold / 100:g} % of operator set {terms.operator_set}"}


async def _read_price_feed(chain: EvmChain, feed: Address) -> dict[str, Any]:
    decimals, description = await _read_views(chain, "PriceFeed", feed, "decimals", "description")
    fields = {"description": description, "answer": "", "updated": ""}
    latest = await chain.view_or_none(load_contract("PriceFeed"), feed, "latestRoundData")
    if latest is not None:
        _, answer, _, updated, _ = latest
        fields |= {"answer": _format_decimal(answer, decimals), "updated": format_timestamp(updated)}
    elif rejected_at := await chain.view_or_none(load_contract("GuardedPriceFeed"), feed, "rejectedAt"):
        fields["halted"] = _describe_halt(rejected_at)
    else:
        fields |= await _explain_missing_answer(chain, feed)
    return fields


async def _explain_missing_answer(chain: EvmChain, feed: Address) -> dict[str, str]:
    """Say why the feed's reads revert. Returns an empty dict if a value has arrived since, or the cause is unknown."""
    try:
        await chain.view(load_contract("PriceFeed"), feed, "latestRoundData")
    except RevertedError as error:
        if cause := REVERT_CAUSES.get(error.error_name):
            return {"no answer": f"reads revert with {error.error_name}, because {cause}"}
    except ChainError as error:
        # A custom consumer may have `decimals`, and a fallback function that returns nothing.
        if error.reason is not Reason.CONTRACT_MISSING:
            raise
    return {}


def _describe_halt(rejected_at: int) -> str:
    return f"reads revert, because the value of {format_timestamp(rejected_at)} is beyond the bounds"


async def _read_halts(chain: EvmChain, feed: Address, names: Mapping[bytes, str]) -> dict[str, str]:
    """Describe each of a keyed feed's keys that is halted, by name."""
    times = await chain.view_or_none(load_contract("KeyedFeed"), feed, "rejectedAt", list(names))
    return {
        name: _describe_halt(time) for name, time in zip(names.values(), times or (), strict=False) if time
    }


async def _read_keyed_feed(chain: EvmChain, feed: Address) -> dict[str, Any]:
    decimals, interval_s = await _read_views(chain, "KeyedFeed", feed, "decimals", "interval")
    return {"decimals": decimals, "interval": format_duration(interval_s)} | await _read_quorum(chain, feed)


async def _read_adapter(chain: EvmChain, adapter: Address, feed: Address) -> dict[str, Any]:
    creator = await _read_creator(chain, feed)
    price_id = await chain.view_or_none(load_contract("KeyedFeedAdapter"), adapter, "priceId")
    fields = {"contract": "KeyedFeedAdapter", "consumer": str(adapter), "creator": creator, "feed": str(feed)}
    fields["price id"] = "0x" + price_id.hex()
    fields |= await _read_price_feed(chain, adapter) | await _read_halts(chain, feed, {price_id: "halted"})
    return fields | await _read_quorum(chain, feed)


async def _read_keys(chain: EvmChain, feed: Address, keys: list[str]) -> dict[str, dict[str, str] | None]:
    """Read the stored value of each key. A key has None if it has no valid value, or while the guard is stopped."""
    chosen = parse_keys(keys)
    if await identify_consumer(chain, feed) is not ConsumerKind.KEYED_FEED:
        raise invalid_config_error(f"--key needs a keyed feed, and {feed} is not one.")
    decimals = await chain.view_or_none(load_contract("KeyedFeed"), feed, "decimals")
    values = dict.fromkeys(chosen.values())
    stored = await chain.view_or_none(load_contract("KeyedFeed"), feed, "stored", list(chosen))
    for key, (price, confidence, time, *_) in zip(chosen.values(), stored or (), strict=False):
        if time:
            values[key] = {
                "answer": _format_decimal(price, decimals),
                "confidence": _format_decimal(confidence, decimals),
                "updated": format_timestamp(time),
            }
    return values


def _format_key(key: str, value: dict[str, str] | None) -> str:
    if value is None:
        return f"{key}  no value"
    return f"{key}  {value['answer']} ± {value['confidence']}  {value['updated']}"


async def _read_quorum(chain: EvmChain, feed: Address) -> dict[str, Any]:
    threshold, avs, number = await _read_views(chain, "StreamFeed", feed, "threshold", "avs", "operatorSetId")
    quorum = f"{threshold / 100:g} % of operator set {OperatorSetId(avs, number)}"
    min_stake, age_s = await _read_views(chain, "StreamFeed", feed, "minStake", "maxTableAge")
    limits = {
        "min stake": str(min_stake or 0),
        "max table age": f"{age_s / DAY_S:g} days" if age_s else "none",
    }
    return {"believes": quorum} | limits


async def _read_fixed_call(chain: EvmChain, guard: Address) -> dict[str, Any]:
    target, data = await _read_views(chain, "FixedCall", guard, "target", "data")
    calldata_hex = "0x" + data.hex()
    missing = await check_call_permission(chain, guard, target, data, calldata_hex)
    return {"target": str(target), "call": calldata_hex, "to do": missing}


async def _read_starter(chain: EvmChain, starter: Address) -> dict[str, Any]:
    machine, workflow, fee = await _read_views(
        chain, "WorkflowStarter", starter, "next", "nextWorkflow", "fee"
    )
    return {
        "state machine": str(machine),
        "starts": "0x" + workflow.hex(),
        "to do": await check_starter_balance(chain, starter, fee),
    }


def _format_decimal(number: int, decimals: int) -> str:
    digits = tuple(map(int, str(abs(number))))
    return f"{Decimal((int(number < 0), digits, -decimals)):f}"


async def read_forwarder_fields(chain: EvmChain, forwarder: Address, kind: ConsumerKind) -> dict[str, Any]:
    """Return a forwarder's list, the life of its calls, and a stream's last action. Raises ChainError."""
    names = CallNames.of_project(chain_id=chain.chain_id)
    contract = load_contract(kind)
    is_stream = kind is ConsumerKind.STREAM_FORWARDER
    fields = dict[str, Any]()
    (age_s,) = await chain.view(contract, forwarder, "maxAge" if is_stream else "maxResultAge")
    fields["calls expire after"] = exact_duration(age_s)
    if is_stream:
        (block,) = await chain.view(contract, forwarder, "actedInBlock")
        fields |= await _read_last_action(chain, forwarder, block, names)
    else:
        block = (await chain.head()).number
    try:
        listed = await read_allowed_calls(chain, forwarder, block)
    except ChainError as error:
        return {"allowed calls unknown": str(error)} | fields
    if not listed:
        return {"allowed calls unknown": "the endpoint does not have the deployment's events"} | fields
    return {"allowed calls": [names.describe_allowed(*entry) for entry in listed]} | fields


async def _read_last_action(
    chain: EvmChain, forwarder: Address, block: BlockNumber, names: CallNames
) -> dict[str, Any]:
    if not (logs := await read_action_logs(chain, forwarder, block, block)):
        return {"last action": "none"}  # The block is that of the deployment.
    time = (await require_block(chain, block)).timestamp
    action = await read_action(chain, logs[-1])
    fields = {"last action": f"{format_timestamp(time)}, in transaction 0x{logs[-1].tx_hash.hex()}"}
    return fields | ({"last calls": list(map(names.describe_call, action.calls))} if action else {})
