"""Encodes batches of calls for a Safe multisig: as a MultiSend call, and as a Transaction Builder file. No I/O."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from hourglass.chain.contracts.phase_guard import PHASE_GUARD
from hourglass.chain.encoding.codec import declare_functions
from hourglass.common.keccak import keccak
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    ZERO_ADDRESS,
    Address,
)

MULTI_SEND_ADDRESSES = tuple(
    map(
        Address.parse,
        (
            "0x9641d764fc13c8B624c04430C7356C1C7C8102e2",
            "0x40A2aCCbd92BCA938b02010E17A5b8929b49130D",
            "0xA1dabEF33b3B82c7814B6D82A79e50F4AC44102B",
        ),
    )
)
"""The addresses of `MultiSendCallOnly` 1.4.1 and 1.3.0, from github.com/safe-global/safe-deployments."""
CALL = 0
DELEGATE_CALL = 1
MAX_BATCH_GAS = 15_000_000
"""The execution gas of one batch's calls. It leaves room for the Safe's own work below the limit of EIP-7825."""
USABLE_GAS_PERCENT = 90
"""The share of a transaction's total gas limit that a batch's calls may use."""
GUARD_SLOT = keccak(b"guard_manager.guard.address")
MAX_BATCH_BYTES = 120_000
"""The calldata of one batch's calls. Mempools reject transactions above 128 KiB."""
_STARTS = "executeWorkflow", "startNow"
_TRANSACTION = "address,uint256,bytes,uint8,uint256,uint256,uint256,address,address"
SAFE = declare_functions(
    "getOwners()(address[])",
    "getThreshold()(uint256)",
    "getModulesPaginated(address,uint256)(address[])",
    "nonce()(uint256)",
    "approveHash(bytes32)",
    f"getTransactionHash({_TRANSACTION},uint256)(bytes32)",
    f"execTransaction({_TRANSACTION},bytes)(bool)",
    "multiSend(bytes)",
)
"""The subset of the Safe and MultiSend ABIs that this package uses."""


@dataclass(frozen=True, slots=True)
class SafeCall:
    """One call of a batch."""

    to: Address
    value_wei: int
    data: bytes
    function: str = ""
    description: str = ""
    gas: int = 0
    """The gas that the call used in the simulation, at the real chain's prices."""
    storage_gas: int = 0
    """The part of `gas` that the chain meters separately from execution (EIP-8037)."""


def split_into_batches(calls: Sequence[SafeCall], gas_cap: int) -> list[list[SafeCall]]:
    """Split calls, in order, into the fewest batches that each fit into one transaction of at most `gas_cap` gas."""
    batches: list[list[SafeCall]] = []
    for group in _indivisible_groups(calls):
        joined = [*batches[-1], *group] if batches else []
        if joined and _fits(joined, gas_cap):
            batches[-1] = joined
        else:
            batches.append(group)
    return batches


def _fits(calls: Sequence[SafeCall], gas_cap: int) -> bool:
    return (
        sum(call.gas for call in calls) <= gas_cap * USABLE_GAS_PERCENT // 100
        and sum(call.gas - call.storage_gas for call in calls) <= MAX_BATCH_GAS
        and sum(len(_pack(call)) for call in calls) <= MAX_BATCH_BYTES
    )


def _indivisible_groups(calls: Sequence[SafeCall]) -> list[list[SafeCall]]:
    """Group each restart, from its guards to its new start. Every other call is a group of its own.

    A divided restart would leave nothing watching between two transactions, and the second would have no guard.
    """
    groups: list[list[SafeCall]] = []
    for call in calls:
        last = groups[-1] if groups else []
        is_open = bool(last) and last[0].function == PHASE_GUARD and last[-1].function not in _STARTS
        if is_open and (call.function != PHASE_GUARD or last[-1].function == PHASE_GUARD):
            last.append(call)
        else:
            groups.append([call])
    return groups


def transaction_fields(calls: Sequence[SafeCall], multi_send: Address) -> tuple[Any, ...]:
    """Return the arguments that `getTransactionHash` and `execTransaction` share, for one atomic transaction.

    As in the Transaction Builder, a single call does not use MultiSend. Without `safeTxGas` and a gas refund, the
    Safe reverts if a call fails.
    """
    no_refund = 0, 0, 0, str(ZERO_ADDRESS), str(ZERO_ADDRESS)
    if len(calls) == 1:
        return str(calls[0].to), calls[0].value_wei, calls[0].data, CALL, *no_refund
    data = SAFE.encode_call("multiSend", b"".join(map(_pack, calls)))
    return str(multi_send), 0, data, DELEGATE_CALL, *no_refund


def approved_signatures(owners: Sequence[Address]) -> bytes:
    """Return the signatures of owners that have called `approveHash`."""
    return b"".join(
        owner.rjust(WORD_BYTES, b"\0") + bytes(WORD_BYTES) + b"\1" for owner in sorted(map(bytes, owners))
    )


def builder_file(
    chain_id: int, safe: Address, calls: Sequence[SafeCall], name: str, description: str, created_at_s: int
) -> dict[str, Any]:
    """Return the contents of a file that the Safe's Transaction Builder imports. The app shows only the name."""
    meta = {"name": None, "description": description, "createdFromSafeAddress": str(safe)}
    transactions = [
        {
            "to": str(call.to),
            "value": str(call.value_wei),
            "data": "0x" + call.data.hex(),
            "contractMethod": None,
            "contractInputsValues": None,
        }
        for call in calls
    ]
    file = {
        "version": "1.0",
        "chainId": str(chain_id),
        "createdAt": 1000 * created_at_s,
        "meta": meta,
        "transactions": transactions,
    }
    # The Transaction Builder warns about a file without this checksum, which does not cover the name.
    checksum = "0x" + keccak(_checksum_text(file).encode()).hex()
    return file | {"meta": meta | {"name": name, "checksum": checksum}}


def _pack(call: SafeCall) -> bytes:
    numbers = call.value_wei.to_bytes(WORD_BYTES, "big") + len(call.data).to_bytes(WORD_BYTES, "big")
    return bytes([CALL]) + bytes(call.to) + numbers + call.data


def _checksum_text(value: Any) -> str:
    if isinstance(value, list):
        return f"[{','.join(map(_checksum_text, value))}]"
    if isinstance(value, dict):
        keys = sorted(value)
        return "{" + _checksum_text(keys) + "".join(f"{_checksum_text(value[key])}," for key in keys) + "}"
    return json.dumps(value, ensure_ascii=False)
