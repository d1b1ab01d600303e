"""`hourglass consumer`: shows a consumer contract's state and any remaining setup steps."""

from decimal import Decimal
from typing import Annotated, Any

import typer

from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.chain.quorum_limits import DAY_S
from hourglass.cli.common.arguments import parse_address_argument
from hourglass.cli.common.context import Context
from hourglass.cli.common.output import Format, Output, format_timestamp, show_record
from hourglass.cli.common.progress import show_progress
from hourglass.cli.common.usage_errors import unknown_name_error
from hourglass.cli.consumer.deploying import check_call_permission, check_starter_balance
from hourglass.cli.policy.describing import describe_bounds, describe_guard, describe_policy
from hourglass.errors import ChainError, RevertedError
from hourglass.extensions.delivery.contracts.guards import read_guard
from hourglass.extensions.delivery.contracts.remote_deliveries import EvmRemoteDeliveries
from hourglass.extensions.delivery.contracts.trust_policy import policy_of
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, OperatorSetId

FEED, STREAM, FIXED_CALL, STARTER = "PriceFeed", "StreamFeed", "FixedCall", "WorkflowStarter"
REMOTE_PRICE_FEED, GUARDED_FEED = "RemotePriceFeed", "GuardedPriceFeed"


async def consumer(
    context: Context,
    address: Annotated[
        str,
        typer.Argument(metavar="ADDRESS", help="The consumer contract's address, as given in `deliver_to`."),
    ],
    on_chain: Annotated[
        int | None,
        typer.Option(
            "--chain", metavar="ID", help="The contract's chain ID, from `chains` in the network file."
        ),
    ] = None,
    output: Output = Format.table,
) -> None:
    """Inspect a consumer contract: a price feed's latest answer, a guard's call, or a starter's workflow.

    Also shows its trust policy, guard and bounds, and whether the contract lacks a permission or ether.
    For a custom contract that extends ResultConsumer, shows the workflow creator whose results it accepts.
    """
    with show_progress("Querying the chain"):
        remote = None if on_chain is None else await context.connect_remote_deliveries(on_chain)
        chain = await context.chain() if remote is None else remote.chain
        fields = await _read_consumer(parse_address_argument(address), chain)
        fields |= await _read_protections(parse_address_argument(address), chain)
        if remote is not None:
            fields |= await _read_trusted_quorum(parse_address_argument(address), remote)
    show_record(output, fields)


async def _read_consumer(address: Address, chain: EvmChain) -> dict[str, Any]:
    creator = await _try_view_single(chain, FEED, address, "workflowCreator")
    if creator is None:
        raise unknown_name_error(f"{address} is not a consumer contract: it does not extend ResultConsumer.")
    latest = await _try_view_single(chain, FEED, address, "latestExecution")
    fields = {"consumer": str(address), "creator": str(creator)}
    if latest is not None:
        fields["latest execution"] = latest
    local_creator = await _try_view_single(chain, REMOTE_PRICE_FEED, address, "creatorHere")
    if local_creator is not None:
        fields["stands in for the creator"] = str(local_creator)
    since = await _try_view_single(chain, FEED, address, "notBefore")
    if since is not None:
        fields["counts executions since"] = format_timestamp(since)
    for contract, function, read in (
        (STREAM, "tableOverlap", _read_stream_feed),
        (FEED, "decimals", _read_price_feed),
        (FIXED_CALL, "target", _read_fixed_call),
        (STARTER, "nextWorkflow", _read_starter),
    ):
        if await _try_view_single(chain, contract, address, function) is not None:
            return {"contract": contract} | fields | await read(chain, address)
    return fields


async def _read_protections(address: Address, chain: EvmChain) -> dict[str, Any]:
    """Describe the consumer's policy, guard and bounds. Without a policy, only its deliveries can have a guard."""
    policy = await policy_of(chain, address)
    if policy is None:
        deliveries = await _try_view_single(chain, FEED, address, "deliveries")
        return {} if deliveries is None else describe_guard(await read_guard(chain, deliveries))
    phase, payload_hash = [
        await _try_view_single(chain, GUARDED_FEED, address, name) for name in ("phaseIndex", "payloadHash")
    ]
    pinned = {
        "phase": phase,
        "input hash": "0x" + payload_hash.hex() if any(payload_hash or b"") else "any input",
    }
    return pinned | await describe_bounds(chain, address) | await describe_policy(policy)


async def _read_trusted_quorum(address: Address, remote: EvmRemoteDeliveries) -> dict[str, str]:
    """Describe the stake quorum whose signatures a consumer contract on a destination chain accepts.

    Returns an empty dict if the contract has no `deliveries` function. A stream feed is one such contract.
    """
    caller = await _try_view_single(remote.chain, FEED, address, "deliveries")
    if caller is None:
        return {}
    if caller != remote.address:
        return {
            "believes": "a contract other than the `deliveries` that the network file lists for this chain"
        }
    terms = await remote.read_config()
    return {"believes": f"{terms.threshold / 100:g} % of operator set {terms.operator_set}"}


async def _read_price_feed(chain: EvmChain, feed: Address) -> dict[str, Any]:
    decimals, description = [
        await _try_view_single(chain, FEED, feed, name) for name in ("decimals", "description")
    ]
    fields = {"description": description, "answer": "", "updated": ""}
    latest = await _try_view(chain, FEED, feed, "latestRoundData")
    if latest is not None:
        _, answer, _, updated, _ = latest
        fields |= {"answer": _format_decimal(answer, decimals), "updated": format_timestamp(updated)}
    return fields


async def _read_stream_feed(chain: EvmChain, feed: Address) -> dict[str, Any]:
    """Read a stream feed's state, including the quorum and limits with which it verifies certificates."""
    names = "threshold", "avs", "operatorSetId"
    threshold, avs, number = [await _try_view_single(chain, STREAM, feed, name) for name in names]
    quorum = f"{threshold / 100:g} % of operator set {OperatorSetId(avs, number)}"
    min_stake, age_s = [
        await _try_view_single(chain, STREAM, feed, name) for name in ("minStake", "maxTableAge")
    ]
    limits = {
        "min stake": str(min_stake or 0),
        "max table age": f"{age_s / DAY_S:g} days" if age_s else "none",
    }
    return await _read_price_feed(chain, feed) | {"believes": quorum} | limits


async def _read_fixed_call(chain: EvmChain, guard: Address) -> dict[str, Any]:
    target, data = [await _try_view_single(chain, FIXED_CALL, guard, name) for name in ("target", "data")]
    calldata_hex = "0x" + data.hex()
    missing = await check_call_permission(chain, guard, target, data, calldata_hex)
    return {"target": str(target), "call": calldata_hex, "to do": missing}


async def _read_starter(chain: EvmChain, starter: Address) -> dict[str, Any]:
    machine, workflow, fee = [
        await _try_view_single(chain, STARTER, starter, name) for name in ("next", "nextWorkflow", "fee")
    ]
    return {
        "state machine": str(machine),
        "starts": "0x" + workflow.hex(),
        "to do": await check_starter_balance(chain, starter, fee),
    }


async def _try_view_single(chain: EvmChain, contract: str, address: Address, function: str) -> Any:
    """Call a view function and return its first value, or None if the call reverts or the contract is missing."""
    values = await _try_view(chain, contract, address, function)
    return None if values is None else values[0]


async def _try_view(
    chain: EvmChain, contract: str, address: Address, function: str
) -> tuple[Any, ...] | None:
    try:
        return await chain.view(load_contract(contract), address, function)
    except RevertedError:
        return None
    except ChainError as error:
        if error.reason is Reason.CONTRACT_MISSING:
            return None
        raise


def _format_decimal(number: int, decimals: int) -> str:
    digits = tuple(map(int, str(abs(number))))
    return f"{Decimal((int(number < 0), digits, -decimals)):f}"
