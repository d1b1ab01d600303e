"""Reads EigenLayer's own record of an operator set's recent slashes, which outlives a replaced slasher."""

from dataclasses import dataclass

from hourglass.avs.slashing.slasher import SlashingScope
from hourglass.chain.block_time import estimate_span_start_block
from hourglass.chain.contracts.slashing import (
    OPERATOR_SLASHED,
    SEARCH_SPAN,
    SLASHER_UPDATED,
    ExecutedSlash,
    SlasherUpdate,
    completed_changes,
    decode_slash,
    decode_update,
)
from hourglass.workflow.identifiers import OperatorSetId


@dataclass(frozen=True, slots=True)
class SlashRecord:
    """The executed slashes and the completed changes of slasher from `first_block` on, oldest first."""

    first_block: int
    slashes: list[ExecutedSlash]
    changes: list[SlasherUpdate]


async def first_recent_block(scope: SlashingScope) -> int:
    """Return the start of the last 30 days, which hold every slash that can be executed. Raises ChainError."""
    chain = scope.history.chain
    return max(scope.likely_first, await estimate_span_start_block(chain, await chain.head(), SEARCH_SPAN))


async def read_slash_record(scope: SlashingScope, key: OperatorSetId) -> SlashRecord:
    """Search the last 30 days. Raises ChainError."""
    history, head = scope.history, await scope.history.chain.head()
    first = await first_recent_block(scope)
    slashed, updated = [
        await history.logs_since(first, scope.manager, (topic,))
        for topic in (OPERATOR_SLASHED, SLASHER_UPDATED)
    ]
    slashes = [slash for log in slashed if (slash := decode_slash(key, log))]
    updates = [update for log in updated if (update := decode_update(key, log))]
    return SlashRecord(first, slashes, list(completed_changes(updates, head.number)))
