"""Compares the answers of several endpoints to one request. Pure."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.errors import ChainError
from hourglass.reasons import Reason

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


def plain_logs(found: Any) -> str:
    """The fields of logs that all clients return, for comparison: some add others."""
    fields = ("address", "topics", "data", "blockHash", "logIndex")
    try:
        return json.dumps([[one[name] for name in fields] for one in found]).lower()
    except (LookupError, TypeError):
        return json.dumps(found, sort_keys=True)


def plain_receipt(receipt: Any) -> str:
    """Return the fields of a receipt that all clients agree on."""
    try:
        place = [receipt[name] for name in ("blockHash", "blockNumber", "status")]
        blocks = [log["blockNumber"] for log in receipt["logs"]]
        return json.dumps([place, blocks, plain_logs(receipt["logs"])]).lower()
    except (LookupError, TypeError):
        return json.dumps(receipt, sort_keys=True)


def plain_simulation(blocks: Any) -> str:
    """Return each simulated call's return data, or its failure. Clients report revert data and gas differently."""
    try:
        calls = [call for block in blocks for call in block["calls"]]
        return json.dumps([call["returnData"] if int(call["status"], 16) else None for call in calls]).lower()
    except (LookupError, TypeError, ValueError):
        return json.dumps(blocks, sort_keys=True)


def plain_header(block: Any) -> str:
    """Return the fields of a block that nodes rely on."""
    try:
        return json.dumps([block.get(name) for name in ("number", "hash", "parentHash", "timestamp")]).lower()
    except AttributeError:
        return json.dumps(block, sort_keys=True)
