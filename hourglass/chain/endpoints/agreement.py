"""Compares the responses of several RPC endpoints to the same request. Performs no I/O."""

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from hourglass.chain.encoding.decoding import EMPTY_TRIE_ROOT, rollup_fee
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.reasons import Reason

MALFORMED = "malformed"
MAX_HEAD_AGE_S = 60
"""Maximum age of a block that the endpoint quorum can accept as the head, in seconds.

An endpoint supports a proposed head block only if the endpoint's own head is at most this many seconds newer.
"""
EMPTY_ACCOUNT = {"storageHash": "0x" + EMPTY_TRIE_ROOT.hex(), "codeHash": "0x" + keccak(b"").hex()}
"""reth's hashes for an account that does not exist. geth returns zeros instead (go-ethereum issue 28441)."""


@dataclass(frozen=True, slots=True)
class Vote[V]:
    """One endpoint's response. Two votes agree if their `ballot` strings are equal."""

    voter: V
    name: str
    """The endpoint's name without secrets."""
    ballot: str
    response: Any
    revert_error: RpcRefusedError | None = None
    """The error if the contract call reverted. A revert counts as a vote like any other response."""


def tally_votes[V](
    votes: Sequence[Vote[V]], quorum: int, request_description: str
) -> tuple[tuple[Vote[V], ...], tuple[Vote[V], ...]]:
    """Split the votes into those that form the quorum and those that dissent.

    Raises ChainError(ENDPOINTS_DISAGREE), listing the endpoints on each side, unless exactly one response has a quorum.
    """
    sides: dict[str, list[Vote[V]]] = {}
    for vote in votes:
        sides.setdefault(vote.ballot, []).append(vote)
    agreed = [side for side in sides.values() if len(side) >= quorum]
    if len(agreed) != 1:
        summary = " against ".join(" and ".join(vote.name for vote in side) for side in sides.values())
        raise ChainError(Reason.ENDPOINTS_DISAGREE, f"{summary}, on {request_description}.")
    (winners,) = agreed
    return tuple(winners), tuple(vote for vote in votes if vote.ballot != winners[0].ballot)


def canonicalize_response(response: Any, voted: Callable[[Any], Any]) -> tuple[str, Any]:
    """Return two values: a normalized string for comparing this response with others, and the response to use.

    `voted` extracts the fields that all Ethereum clients report alike. These fields replace the originals in the
    returned response, so the caller sees the values that the quorum confirmed. A malformed response never matches a
    valid response.
    """
    try:
        fields = None if response is None else voted(response)
    except AttributeError, LookupError, TypeError, ValueError:
        return f"{MALFORMED} {json.dumps(response, sort_keys=True)}", response
    if isinstance(fields, tuple):
        return json.dumps(fields), response
    return json.dumps(fields), (response | fields) if isinstance(fields, dict) else fields


def comparable_logs(logs: Any) -> list[dict[str, Any]]:
    """Return the log fields that endpoints must agree on, which are all the fields that nodes read."""
    if not isinstance(logs, list):
        raise TypeError("expected a list of logs")
    names = "address", "data", "blockHash", "blockNumber", "transactionHash", "logIndex"
    return [
        _lowercase_fields(log, names) | {"topics": [topic.lower() for topic in log["topics"]]} for log in logs
    ]


def comparable_receipt(receipt: Any) -> dict[str, Any]:
    """Return the receipt fields that endpoints must agree on.

    Rollup fees are excluded because clients differ on them.
    """
    rollup_fee(receipt)  # Raises if the fee fields are malformed, which invalidates the response.
    names = "transactionHash", "blockHash", "blockNumber", "from", "status", "gasUsed", "effectiveGasPrice"
    return _lowercase_fields({"effectiveGasPrice": "0x0"} | receipt, names) | {
        "logs": comparable_logs(receipt["logs"])
    }


def comparable_transaction(transaction: Any) -> dict[str, Any]:
    """Return the fields of a transaction that handlers read. Its receipt provides the others."""
    return _lowercase_fields(transaction | {"to": transaction.get("to") or ""}, ("to", "value", "input"))


def with_median_fees[V](receipt: Any, votes: Sequence[Vote[V]]) -> Any:
    """Among the receipts that agree with `receipt`, return the one with the (lower) median rollup fee."""
    ballot, _ = canonicalize_response(receipt, comparable_receipt)
    if ballot.startswith(MALFORMED):
        return receipt
    agreeing = sorted((vote.response for vote in votes if vote.ballot == ballot), key=rollup_fee)
    return agreeing[(len(agreeing) - 1) // 2]


def comparable_header(block: Any) -> dict[str, Any]:
    """Return the fields that identify a block, and the amounts that handlers read."""
    amounts = {name: block[name] for name in ("baseFeePerGas", "gasUsed", "gasLimit") if block.get(name)}
    return _lowercase_fields(block, ("number", "hash", "parentHash", "timestamp", *amounts))


def comparable_proof(proof: Any) -> dict[str, Any]:
    """Return an account's storage root and code hash. Callers use no other field, and clients differ in those."""
    hashes = {name: proof.get(name) for name in EMPTY_ACCOUNT}
    return dict.fromkeys(hashes, f"0x{0:064x}") if hashes == EMPTY_ACCOUNT else hashes


def comparable_simulation(blocks: Any) -> tuple[list[str | None], ...]:
    """Return each simulated call's return data, or None if it failed. Clients differ in revert data and gas.

    The result is a tuple, which tells `canonicalize_response` to use it only for comparison. Callers still get the full
    response.
    """
    return tuple(
        [call["returnData"].lower() if int(call["status"], 16) else None for call in block["calls"]]
        for block in blocks
    )


def _lowercase_fields(response: Any, names: Sequence[str]) -> dict[str, Any]:
    return {name: response[name].lower() for name in names}
