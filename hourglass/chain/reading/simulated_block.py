"""Runs calls in one simulated block on top of the latest, with `eth_simulateV1`."""

from collections.abc import Mapping, Sequence
from typing import Any

from hourglass.chain.endpoints.rpc import RpcConnection, RpcRefusedError
from hourglass.chain.gas_limits import GAS_CAP

METHOD_NOT_FOUND = -32601


async def simulate_block(rpc: RpcConnection, calls: Sequence[Mapping[str, str]]) -> list[Any] | None:
    """Return each call's outcome, or None if the endpoint cannot simulate the calls. Raises ChainError.

    No single request works with all clients. Some Reth versions reject gas limits whose sum exceeds the block's, and
    some Nethermind versions reject calls without a gas limit (Nethermind issues 8412 and 12692). A rejected request is
    therefore retried with gas limits.
    """
    for limit in ({}, {"gas": hex(GAS_CAP)}):
        block = {"calls": [{**call, **limit} for call in calls]}
        try:
            response = await rpc.request("eth_simulateV1", {"blockStateCalls": [block]}, "latest")
        except RpcRefusedError as error:
            if error.code == METHOD_NOT_FOUND:
                break
            continue
        match response:
            case [{"calls": [*outcomes]}] if len(outcomes) == len(calls):
                return outcomes
        break
    return None
