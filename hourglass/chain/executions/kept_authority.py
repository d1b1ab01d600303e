"""Gives a kept result no more authority than it had in its own execution.

A guarded consumer judges only the execution that it receives. A retry would otherwise pass on the results of a
definition that nobody trusts, or of an incident that a guardian has stopped. This module therefore makes the consumer's
checks of an execution for each one from which results are kept:

- The policy trusts its definition, or did when it started and has not revoked it since.
- The guard is running, and was last resumed before it started.
- No `ignoreEarlier` has followed its start.

The consumer's other checks need no repetition. All executions have the retry's schedule as their starter, and
`maxResultAge` concerns only the result that is delivered, which is never a kept one with an effect.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.executions.past_consumers import to_address
from hourglass.chain.executions.resume_plan import BY_HAND, Objection, PastExecution
from hourglass.chain.port import Block, ChainState
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.workflow.identifiers import WORD_BYTES, Address

TRUST_SLOTS = (12, 10)
"""The storage slot of `TrustPolicy._trust` in the current build and in earlier ones. No view shows a past period."""
TIME_BITS = 64
CONSUMER = "ResultForwarder"
"""A contract whose ABI has the views that all guarded consumers share."""


@dataclass(frozen=True, slots=True)
class Judges:
    """The contracts on one chain that decide which executions may act."""

    consumers: Collection[Address] = ()
    policies: Collection[Address] = ()
    guards: Collection[Address] = ()

    @classmethod
    async def of_consumer(cls, chain: ChainState, consumer: Address, head: Block) -> Judges:
        """Return a consumer with its policy and its guard, if it has them. Raises ChainError."""
        policy = await read_policy(chain, consumer, head)
        guard = await read_guard(chain, consumer, head)
        return cls([consumer], [policy] if policy else [], [guard] if guard else [])


async def objection_to_sources(
    chain: ChainState, judges: Judges, sources: Sequence[PastExecution], definition_hash: bytes, head: Block
) -> Objection | None:
    """Return why a retry of this definition must not keep results of these executions, or None. Raises ChainError."""
    if not sources:
        return None
    foreign = [source for source in sources if source.workflow.definition_hash != definition_hash]
    for policy in judges.policies:
        if untrusted := await _find_untrusted(chain, policy, foreign, head):
            return Objection(
                f"{untrusted.label} has results to keep, but policy {policy} has not trusted its definition "
                f"0x{untrusted.workflow.definition_hash.hex()}, or has revoked it."
            )
    oldest = min(sources, key=lambda source: source.view.started_at)
    for consumer in judges.consumers:
        if oldest.view.started_at < int.from_bytes(
            await _view(chain, consumer, head, "notBefore", contract=CONSUMER)
        ):
            return Objection(
                f"{oldest.label} has results to keep, but `ignoreEarlier` of {consumer} has withdrawn them.",
                remedy=f"If it has no calls, publish a new release, which keeps nothing. Otherwise: {BY_HAND}",
            )
    for guard in judges.guards:
        if oldest.view.started_at <= await read_resumed_at(chain, guard, head):
            return Objection(
                f"{oldest.label} has results to keep, but a stop of guard {guard} has withdrawn them."
            )
    for guard in judges.guards:
        if any(await _view(chain, guard, head, "stopped", contract="Guard")):
            return Objection(
                f"Guard {guard} is stopped.", is_final=False, remedy="Retry after it has been resumed."
            )
    return None


async def read_guard(chain: ChainState, account: Address, head: Block) -> Address | None:
    """Return the guard of a consumer, a policy or a deliveries contract, or None if it has none. Raises ChainError."""
    word = await _view(chain, account, head, "guard")
    return to_address(word) if any(word) else None


async def read_resumed_at(chain: ChainState, guard: Address, head: Block) -> int:
    """Return the time at which a guard was last resumed, or 0. Raises ChainError."""
    return int.from_bytes(await _view(chain, guard, head, "resumedAt", contract="Guard"))


async def _find_untrusted(
    chain: ChainState, policy: Address, executions: Iterable[PastExecution], head: Block
) -> PastExecution | None:
    """Return an execution whose definition the policy has revoked, has never admitted, or had retired before.

    Raises ChainError.
    """
    for execution in executions:
        definition_hash = execution.workflow.definition_hash
        if await is_trusted_now(chain, policy, definition_hash, head):
            continue
        period = await _read_period(chain, policy, definition_hash, head)
        since, until, earlier_until = (
            period >> (TIME_BITS * field) & (2**TIME_BITS - 1) for field in range(3)
        )
        if execution.view.started_at >= max(earlier_until, until if 0 < since <= head.timestamp else 0):
            return execution
    return None


async def is_trusted_now(chain: ChainState, policy: Address, definition_hash: bytes, head: Block) -> bool:
    """Return True if the policy trusts the definition at the head. Raises ChainError."""
    return any(await _view(chain, policy, head, "isTrusted", definition_hash))


async def may_accept(
    chain: ChainState, policy: Address, schedule: Address, definition_hash: bytes, head: Block
) -> bool:
    """Return False for a policy that accepts neither the schedule nor the definition. Raises ChainError."""
    return (
        not any(await _view(chain, policy, head, "listsStarters"))
        or any(await _view(chain, policy, head, "isStarter", str(schedule)))
        or await is_trusted_now(chain, policy, definition_hash, head)
    )


async def read_policy(chain: ChainState, consumer: Address, head: Block) -> Address | None:
    """Return a guarded consumer's policy, or None for any other account. Raises ChainError."""
    word = await _view(chain, consumer, head, "policy", contract=CONSUMER)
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
