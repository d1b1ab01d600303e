"""Evaluates the `call_returns_true` parts of a trigger condition at a confirmed block."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import assert_never

from hourglass.chain.block_time import require_block
from hourglass.chain.endpoints.provider_errors import STATE_RETENTION_BLOCKS
from hourglass.chain.port import Block, Chain
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.conditions.trigger_conditions import (
    UINT256_MAX,
    AllOf,
    Always,
    AnyOf,
    BlockThreshold,
    CallReturnsTrue,
    ChainEvent,
    Condition,
    DataHash,
    DynamicCondition,
    HasResult,
    MultiSig,
    Not,
    OracleValue,
    PriceThreshold,
    ResultCompare,
    ResultDelivered,
    TimeThreshold,
    leaves_of,
)
from hourglass.workflow.conditions.trigger_rules import (
    evaluate_from_results,
)
from hourglass.workflow.identifiers import BlockNumber, PhaseIndex

NEVER = BlockThreshold(UINT256_MAX)


@dataclass(frozen=True, slots=True)
class ViewCalls:
    """The outcomes of a condition's view calls at one block.

    A condition can wait for a contract call to return a certain value. This class finds the block since which the call
    has returned that value. It replaces the call with a test for that block number. The result is then evaluated like
    any other condition.
    """

    chain: Chain
    condition: Condition
    block: Block
    returned: Mapping[CallReturnsTrue, bool]
    results: Sequence[tuple[PhaseIndex, bytes | None]]

    @classmethod
    async def read(
        cls,
        chain: Chain,
        condition: Condition,
        number: BlockNumber,
        results: Sequence[tuple[PhaseIndex, bytes | None]],
    ) -> ViewCalls | None:
        """Run the condition's view calls at a block. Return None if there are no such calls. Raises ChainError."""
        calls = dict.fromkeys(leaf for leaf in leaves_of(condition) if isinstance(leaf, CallReturnsTrue))
        if not calls:
            return None
        block = await require_block(chain, BlockNumber(max(number, 0)))
        returned = {call: await _returns_true(chain, call, block) for call in calls}
        return cls(chain, condition, block, returned, results)

    async def resolved(self, earliest: BlockNumber) -> Condition:
        """Return the condition with each view call replaced by a test of the block number. Raises ChainError.

        The search for the block in which a call's result changed goes back to block `earliest`.
        """

        async def resolve(node: Condition, negated: bool) -> Condition:
            # `earliest_satisfied_block` dates a result comparison to the attempt's start even if it is false, which
            # would hide the call's block in any_of(comparison, call).
            if evaluate_from_results(node, self.results) is negated:
                return NEVER
            match node:
                case Not(child):
                    return await resolve(child, not negated)
                case AllOf(children) | AnyOf(children):
                    parts = tuple([await resolve(child, negated) for child in children])
                    return AllOf(parts) if isinstance(node, AllOf) != negated else AnyOf(parts)
                case CallReturnsTrue():
                    is_met = self.returned[node] != negated
                    return BlockThreshold(await self.unchanged_since(node, earliest)) if is_met else NEVER
                case (
                    Always()
                    | PriceThreshold()
                    | OracleValue()
                    | DataHash()
                    | MultiSig()
                    | TimeThreshold()
                    | BlockThreshold()
                    | ResultCompare()
                    | HasResult()
                    | ChainEvent()
                    | ResultDelivered()
                    | DynamicCondition()
                ):
                    return Not(node) if negated else node
                case _:
                    assert_never(node)

        return await resolve(self.condition, False)

    async def unchanged_since(self, call: CallReturnsTrue, earliest: BlockNumber) -> int:
        """Return the block in which the call's outcome last changed, assuming that it changed at most once.

        The search goes backward in doubling steps, so that a recent change needs only recent state. If the endpoint has
        pruned the change, the result is the oldest block that it still has.
        """
        other = earliest - 1
        same = int(self.block.number)
        step = 1
        while same - other > 1:
            number = max(same - step, (other + same) // 2)
            if await self._has_same_outcome(call, BlockNumber(number)):
                same = number
                step = 2 * step
            else:
                other = number
        return same

    async def _has_same_outcome(self, call: CallReturnsTrue, number: BlockNumber) -> bool:
        block = await require_block(self.chain, number)
        try:
            return await _returns_true(self.chain, call, block) == self.returned[call]
        except ChainError as error:
            if error.reason is not Reason.ENDPOINT_REFUSED:
                raise
            if (await self.chain.head()).number - number <= STATE_RETENTION_BLOCKS:
                raise
            return False


async def _returns_true(chain: Chain, call: CallReturnsTrue, block: Block) -> bool:
    try:
        return call.accepts(await chain.call_at_block(call.contract, call.calldata, block))
    except RevertedError:
        return False
