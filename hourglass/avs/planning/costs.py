"""Simulates a plan to find its gas on each chain, and any call that would revert."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from hourglass.avs.deployment import AvsSite
from hourglass.avs.planning.changes import Change
from hourglass.chain.contracts.upgrades import GAS_OF_BYTE, GAS_OF_CREATION
from hourglass.chain.encoding.catalogue import decode_bundled_error
from hourglass.chain.encoding.decoding import format_contract_error
from hourglass.chain.endpoints.rpc import RpcRefusedError, isolated
from hourglass.chain.reverts.error_notices import find_notice
from hourglass.chain.reverts.other_errors import decode_external_error
from hourglass.chain.transactions.storage_costs import read_storage_prices_or_default
from hourglass.errors import ChainError, ConfigError
from hourglass.settings.usage_errors import invalid_config_error

CALL_GAS = 130_000
"""The gas of a typical configuration call, for endpoints that cannot simulate."""
CALL_SLOTS = 4
"""The new storage slots that such a call writes."""


@dataclass(frozen=True, slots=True)
class ChainCosts:
    """The gas of one chain's changes. It excludes the overhead of the timelock and the Safe, and rollup data fees."""

    gas: tuple[int, ...]
    gas_price_wei: int
    is_simulated: bool
    """False if the endpoint could not simulate the calls, so that the gas is a rough estimate."""


async def estimate_costs(site: AvsSite, changes: Sequence[Change]) -> ChainCosts:
    """Simulate the changes in order. Raises ConfigError(INVALID_CONFIG) if one would revert, or ChainError."""
    price = (await site.chain.fees()).price_wei
    if (simulated := await _simulate(site, changes)) is not None:
        return ChainCosts(simulated, price, is_simulated=True)
    prices = await read_storage_prices_or_default(site.chain.rpc)
    gas = (
        GAS_OF_CREATION + (GAS_OF_BYTE + prices.code_byte) * len(change.call.data)
        if change.creates
        else prices.adjust_gas(CALL_GAS, CALL_SLOTS)
        for change in changes
    )
    return ChainCosts(tuple(gas), price, is_simulated=False)


async def _simulate(site: AvsSite, changes: Sequence[Change]) -> tuple[int, ...] | None:
    """Return each call's gas, or None if the endpoint lacks `eth_simulateV1` or limits its gas."""
    # Each call gets its own block, so that the block gas limit applies to no more than one deployment.
    blocks = [
        {
            "calls": [
                {"from": str(c.sender or site.owner), "to": str(c.call.to), "data": "0x" + c.call.data.hex()}
            ]
        }
        for c in changes
    ]
    try:
        answer = await isolated(site.chain.rpc).request(
            "eth_simulateV1", {"blockStateCalls": blocks}, "latest"
        )
        results = [_decode_result(block["calls"][0]) for block in answer]
    except RpcRefusedError, ChainError, LookupError, TypeError, ValueError:
        return None
    for change, (gas, revert_data) in zip(changes, results, strict=False):
        # A failure without data may only mean that the endpoint's gas limit for simulations was reached.
        if revert_data:
            raise _refusal(change, revert_data)
        if not gas:
            return None
    return tuple(gas for gas, _ in results) if len(results) == len(changes) else None


def _decode_result(result: dict[str, Any]) -> tuple[int, bytes]:
    """Return a successful call's gas, or zero and a failed call's revert data."""
    if int(result["status"], 16) == 1:
        return int(result["gasUsed"], 16), b""
    return 0, bytes.fromhex((result.get("error", {}).get("data") or result["returnData"])[2:])


def _refusal(change: Change, data: bytes) -> ConfigError:
    name, fields = decode_bundled_error(data) or decode_external_error(data)
    error = format_contract_error(name or f"0x{data[:4].hex()}", fields)
    detail = f"On chain {change.chain_id}, the call to {change.description} would revert with {error}."
    refusal = invalid_config_error(detail)
    refusal.advice = find_notice(data) or refusal.advice
    return refusal
