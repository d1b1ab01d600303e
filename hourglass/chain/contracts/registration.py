"""Registers workflows on-chain.

If some phases store only the hash of their result, a second transaction selects those phases. The process may stop
before that transaction. `sync_hash_only_phases` detects this and sends it later.
"""

from dataclasses import dataclass

from hourglass.chain.calls import RegisterWorkflow, StoreHashesOnly
from hourglass.chain.port import Chain
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.errors import ChainError, ConfigError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.events import WorkflowRegistered
from hourglass.workflow.identifiers import WORD_BYTES, Address, WorkflowId

NO_WORKFLOW = WorkflowId(bytes(WORD_BYTES))
"""A placeholder workflow ID, used to probe whether the state machine has a function."""


@dataclass(frozen=True, slots=True)
class RegisteredVersion:
    """The registration event of a new workflow version, and the gas that registering used."""

    event: WorkflowRegistered
    gas_used: int


async def register(
    sender: TransactionSender,
    definition: WorkflowDefinition,
    triggers: tuple[Address, ...] = (),
    value_wei: int = 0,
) -> RegisteredVersion:
    """Register a definition as the next version of its name, and select its hash-only phases.

    Raises ConfigError before sending anything if `require_hash_storage` fails, and ChainError if a transaction fails.
    """
    await require_hash_storage(sender.chain, definition)
    if definition.hash_only_phases and await sender.chain.hash_only_phases(NO_WORKFLOW) is None:
        definition = definition.with_hash_only_phases(frozenset())
    receipt = await sender.send(RegisterWorkflow(definition, triggers, value_wei))
    (event,) = (logged.event for logged in receipt.events if isinstance(logged.event, WorkflowRegistered))
    if not definition.hash_only_phases:
        return RegisteredVersion(event, receipt.gas_used)
    try:
        stored = await sender.send(StoreHashesOnly(event.workflow_id, definition.hash_only_phases))
    except ChainError as error:
        detail = (
            f"{error.detail} Version {event.version} is registered, but would store its results in full. "
            "Register the workflow again before you execute it."
        )
        raise ChainError(error.reason, detail) from error
    return RegisteredVersion(event, receipt.gas_used + stored.gas_used)


async def sync_hash_only_phases(
    sender: TransactionSender, workflow_id: WorkflowId, definition: WorkflowDefinition
) -> int | None:
    """Update a registered workflow's hash-only phases to match the definition. Return the gas used, or 0 if unchanged.

    Returns None if the phases differ but the workflow has already run, in which case a new version is needed. Raises
    ChainError if the transaction fails.
    """
    known = await sender.chain.hash_only_phases(workflow_id)
    if known is None or known == definition.hash_only_phases:
        return 0
    try:
        receipt = await sender.send(StoreHashesOnly(workflow_id, definition.hash_only_phases))
    except RevertedError as error:
        if error.error_name == "WorkflowHasRun":
            return None
        raise
    return receipt.gas_used


async def require_hash_storage(chain: Chain, definition: WorkflowDefinition) -> None:
    """Raise ConfigError(CONTRACT_OUTDATED) if a phase needs hash-only result storage and the state machine lacks it.

    Phases with a consumer contract are exempt. An older state machine stores their results in full.
    """
    names = [phase.name for phase in definition.phases if phase.hash_only and phase.consumer is None]
    if names and await chain.hash_only_phases(NO_WORKFLOW) is None:
        detail = (
            f'The state machine cannot store results as hashes, which phase {names[0]!r} with `stored="hash"` '
            "needs."
        )
        raise ConfigError(Reason.CONTRACT_OUTDATED, detail)
