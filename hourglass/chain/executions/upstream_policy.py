"""Applies a trust policy to an upstream execution, as a guarded consumer would before it accepts a result.

A consumer's contract checks only the execution that it receives. Operators make the same checks for each execution that
led to it through `after`.
"""

from typing import Any

from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import Chain, ExecutionView
from hourglass.common.keccak import keccak
from hourglass.errors import RevertedError
from hourglass.workflow.identifiers import Address
from hourglass.workflow.starting_event import (
    UpstreamTrust,
)


async def lists_starters(chain: Chain, policy: Address) -> bool:
    """Return True if the policy, and not the workflow's creator, decides who may start executions."""
    return await _view(chain, "TrustPolicy", policy, "listsStarters") is True


async def objection_to_execution(
    chain: Chain, trust: UpstreamTrust, execution: ExecutionView, definition_hash: bytes, has_starters: bool
) -> str:
    """Return the reason why the policy rejects the execution now, as a predicate for a sentence, or "".

    `has_starters` is the result of `lists_starters`. Raises ChainError.

    A guarded consumer's contract checks only the execution that it receives. Operators make the same checks for each
    execution that led to it through `after`.
    """
    policy = trust.policy
    guard = await _view(chain, "TrustPolicy", policy, "guard")
    if guard is None:
        return f"cannot be checked, because {policy} is not a trust policy"
    if not await _view(chain, "TrustPolicy", policy, "isTrusted", definition_hash):
        return f"ran definition 0x{definition_hash.hex()}, which policy {policy} does not trust"
    if has_starters and not await _view(chain, "TrustPolicy", policy, "isStarter", str(execution.initiator)):
        return f"was started by {execution.initiator}, which policy {policy} does not list"
    if trust.payload_hash is None and not has_starters:
        return f"has a payload that nothing restricts: the schedule pins none, and policy {policy} lists no starters"
    if trust.payload_hash not in (None, keccak(execution.payload)):
        return "has another payload than the one that the schedule pins"
    resumed_at = await _view(chain, "Guard", guard, "requireRunning")
    if resumed_at is None:
        return f"is not trusted while guard {guard} is stopped"
    if execution.started_at <= resumed_at:
        return f"started before guard {guard} was last resumed"
    return ""


async def _view(chain: Chain, name: str, address: Address, function: str, *arguments: object) -> Any:
    """Return a view's value, or None if it reverts or is missing. A payload can name any address as its policy."""
    contract = load_contract(name)
    call = contract.encode_call(function, *arguments)
    try:
        return contract.decode_result(function, await chain.call_latest(address, call))[0]
    except RevertedError, ValueError:
        return None
