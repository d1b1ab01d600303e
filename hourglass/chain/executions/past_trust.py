"""Checks that a trust policy accepts the definition from which a retry keeps results.

A consumer checks only the definition of the execution that it receives. The creator's key could otherwise certify any
value under a definition of its own, and have operators repeat it under a trusted one.
"""

from collections.abc import Iterable

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.executions.past_consumers import to_address
from hourglass.chain.executions.resume_plan import PastExecution
from hourglass.chain.port import Block, ChainState
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.workflow.identifiers import WORD_BYTES, Address

TRUST_SLOTS = (12, 10)
"""The storage slot of `TrustPolicy._trust` in the current build and in earlier ones. No view shows a past period."""
TIME_BITS = 64


async def find_untrusted(
    chain: ChainState, policy: Address, executions: Iterable[PastExecution], head: Block
) -> PastExecution | None:
    """Return an execution whose definition the policy has revoked, has never admitted, or had retired before.

    Raises ChainError.
    """
    for execution in executions:
        definition_hash = execution.workflow.definition_hash
        if any(await _view(chain, policy, head, "isTrusted", definition_hash)):
            continue
        period = await _read_period(chain, policy, definition_hash, head)
        since, until, earlier_until = (
            period >> (TIME_BITS * field) & (2**TIME_BITS - 1) for field in range(3)
        )
        if execution.view.started_at >= max(earlier_until, until if 0 < since <= head.timestamp else 0):
            return execution
    return None


async def may_accept(
    chain: ChainState, policy: Address, schedule: Address, definition_hash: bytes, head: Block
) -> bool:
    """Return False for a policy that accepts neither the schedule nor the definition. Raises ChainError."""
    return (
        not any(await _view(chain, policy, head, "listsStarters"))
        or any(await _view(chain, policy, head, "isStarter", str(schedule)))
        or any(await _view(chain, policy, head, "isTrusted", definition_hash))
    )


async def read_policy(chain: ChainState, consumer: Address, head: Block) -> Address | None:
    """Return a guarded consumer's policy, or None for any other account. Raises ChainError."""
    word = await _view(chain, consumer, head, "policy", contract="ResultForwarder")
    return to_address(word) if any(word) else None


async def _read_period(chain: ChainState, policy: Address, definition_hash: bytes, head: Block) -> int:
    """Return the policy's packed `Trust` for a definition, or 0 if the policy is of no known build."""
    latest = await _view(chain, policy, head, "pending")
    latest = latest if any(latest) else await _view(chain, policy, head, "current")
    for slot in TRUST_SLOTS if any(latest) else ():
        # `_latest` follows the mapping, and so tells the builds apart.
        if await chain.word_at(policy, slot + 1, head) == latest:
            key = int.from_bytes(keccak(definition_hash + slot.to_bytes(WORD_BYTES)))
            return int.from_bytes(await chain.word_at(policy, key, head))
    return 0


async def _view(
    chain: ChainState,
    account: Address,
    head: Block,
    function: str,
    *arguments: object,
    contract: str = "TrustPolicy",
) -> bytes:
    """Return the first word of a view's result, or b"" if it has none. The creator can name any account."""
    try:
        answer = await chain.call_at_block(
            account, load_contract(contract).encode_call(function, *arguments), head
        )
    except RevertedError:
        return b""
    return answer[:WORD_BYTES] if len(answer) >= WORD_BYTES else b""
