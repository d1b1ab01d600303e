"""Compares the answers of several endpoints to one request. Pure."""

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.receipts import rollup_fee
from hourglass.errors import ChainError
from hourglass.reasons import Reason

MALFORMED = "malformed"
MAX_HEAD_AGE_S = 60
"""An endpoint does not support a block as the latest if its own head is more than this newer."""

V = TypeVar("V")


@dataclass(frozen=True, slots=True)
class Vote(Generic[V]):
    """One endpoint's answer. Votes with equal ballots agree."""

    voter: V
    name: str
    """The endpoint's name without secrets."""
    ballot: str
    answer: Any
    refusal: RpcRefusedError | None = None
    """The contract's refusal, which also counts as an answer."""


def decided(
    votes: Sequence[Vote[V]], quorum: int, question: str
) -> tuple[tuple[Vote[V], ...], tuple[Vote[V], ...]]:
    """The votes that agree, at least as many as the quorum, and those that differ.

    Raises ChainError(ENDPOINTS_DISAGREE), naming every side, if no answer has a quorum or two have.
    """
    sides: dict[str, list[Vote[V]]] = {}
    for vote in votes:
        sides.setdefault(vote.ballot, []).append(vote)
    agreed = [side for side in sides.values() if len(side) >= quorum]
    if len(agreed) != 1:
        told = " against ".join(" and ".join(vote.name for vote in side) for side in sides.values())
        raise ChainError(Reason.ENDPOINTS_DISAGREE, f"{told}, on {question}.")
    (winners,) = agreed
    return tuple(winners), tuple(vote for vote in votes if vote.ballot != winners[0].ballot)


def ballot_for(answer: Any, voted: Callable[[Any], Any]) -> tuple[str, Any]:
    """Return the ballot for an answer, and the answer to use if that ballot wins.

    `voted` extracts the fields that all clients agree on. They replace the endpoint's own spelling, so the first
    endpoint of a quorum decides nothing that the others did not confirm. A malformed answer matches no valid one.
    """
    try:
        fields = None if answer is None else voted(answer)
    except (AttributeError, LookupError, TypeError, ValueError):
        return f"{MALFORMED} {json.dumps(answer, sort_keys=True)}", answer
    if isinstance(fields, tuple):
        return json.dumps(fields), answer
    return json.dumps(fields), (answer | fields) if isinstance(fields, dict) else fields


def voted_logs(logs: Any) -> list[dict[str, Any]]:
    """Return every field of the logs that nodes read."""
    if not isinstance(logs, list):
        raise TypeError("logs come as a list")
    names = "address", "data", "blockHash", "blockNumber", "transactionHash", "logIndex"
    return [_lower(log, names) | {"topics": [topic.lower() for topic in log["topics"]]} for log in logs]


def voted_receipt(receipt: Any) -> dict[str, Any]:
    """Return a receipt's position, sender, status, gas and logs. Clients differ in the fields for a rollup's fees."""
    rollup_fee(receipt)  # malformed fields make the whole answer malformed
    names = "transactionHash", "blockHash", "blockNumber", "from", "status", "gasUsed", "effectiveGasPrice"
    return _lower({"effectiveGasPrice": "0x0"} | receipt, names) | {"logs": voted_logs(receipt["logs"])}


def with_median_fees(receipt: Any, votes: Sequence[Vote[V]]) -> Any:
    """Return the agreeing receipt with the median rollup fee, or the lower of two."""
    ballot, _ = ballot_for(receipt, voted_receipt)
    if ballot.startswith(MALFORMED):
        return receipt
    agreeing = sorted((vote.answer for vote in votes if vote.ballot == ballot), key=rollup_fee)
    return agreeing[(len(agreeing) - 1) // 2]


def voted_header(block: Any) -> dict[str, Any]:
    """Return the fields that identify a block."""
    return _lower(block, ("number", "hash", "parentHash", "timestamp"))


def voted_simulation(blocks: Any) -> tuple[list[str | None], ...]:
    """Return each simulated call's return data, or None if it failed. Clients differ in revert data and gas.

    The result is a tuple because it is only compared: callers get the whole answer.
    """
    return tuple(
        [call["returnData"].lower() if int(call["status"], 16) else None for call in block["calls"]]
        for block in blocks
    )


def _lower(found: Any, names: Sequence[str]) -> dict[str, Any]:
    return {name: found[name].lower() for name in names}
