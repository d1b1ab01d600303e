"""The fields that `hourglass consumer` shows for a forwarder."""

from typing import Any

from hourglass.chain.block_time import require_block
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.consumer_kinds import ConsumerKind
from hourglass.extensions.delivery.contracts.forwarder_history import (
    read_action,
    read_action_logs,
    read_allowed_calls,
)
from hourglass.operations.project.call_names import CallNames
from hourglass.workflow.durations import exact_duration
from hourglass.workflow.identifiers import Address, BlockNumber


async def read_forwarder_fields(chain: EvmChain, forwarder: Address, kind: ConsumerKind) -> dict[str, Any]:
    """Return a forwarder's list, the life of its calls, and a stream's last action. Raises ChainError."""
    names, contract = CallNames.of_project(chain_id=chain.chain_id), load_contract(kind)
    is_stream, fields = kind is ConsumerKind.STREAM_FORWARDER, dict[str, Any]()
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
    time, action = (await require_block(chain, block)).timestamp, await read_action(chain, logs[-1])
    fields = {"last action": f"{format_timestamp(time)}, in transaction 0x{logs[-1].tx_hash.hex()}"}
    return fields | ({"last calls": list(map(names.describe_call, action.calls))} if action else {})
