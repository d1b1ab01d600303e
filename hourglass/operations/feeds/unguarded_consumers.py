"""Warns before a consumer without a trust policy is deployed outside a local network."""

from hourglass.chain.encoding.codec import Contract
from hourglass.operations.progress import Progress

CONSUMER_FUNCTIONS = ("onResult", "onReport", "tableOverlap")
"""A function of each kind of consumer: result consumers, CRE receivers and stream feeds."""
RISK = "the creator's key alone can decide what it receives"
REMEDY = "Deploy it with --policy, or let your own contract inherit from GuardedConsumer."


def is_unguarded_consumer(contract: Contract) -> bool:
    """Return True if the contract accepts results or stream values without asking a trust policy."""
    return any(map(contract.has_function, CONSUMER_FUNCTIONS)) and not contract.has_function("policy")


def warn_if_unguarded(progress: Progress, chain_id: int, name: str, contract: Contract) -> None:
    """Warn if the contract that is about to be deployed is an unguarded consumer."""
    if not is_unguarded_consumer(contract):
        return
    # WorkflowStarter has no guarded variant.
    remedy = (
        "Start the next workflow with `after` instead." if contract.has_function("nextWorkflow") else REMEDY
    )
    progress.warn(f"{name} has no trust policy, so on chain {chain_id} {RISK}. {remedy}")
