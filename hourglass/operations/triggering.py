"""Triggers a phase that waits for its condition, with given data or with data built from prices, approvals and logs."""

from dataclasses import dataclass
from functools import partial

from hourglass.certificate.digests import approval_digest
from hourglass.certificate.slots import Slot
from hourglass.chain.calls import Receipt, Trigger
from hourglass.chain.client import EvmChain
from hourglass.chain.endpoints.block_ranges import read_in_ranges
from hourglass.chain.executions.approvals import explain_prefixed_approval, verified_approvals
from hourglass.chain.port import PhaseView
from hourglass.errors import ConfigError, RevertedError
from hourglass.operations.arguments import fetch_execution_workflow, resolve_phase
from hourglass.operations.payer import Payer
from hourglass.operations.review.approver_checks import KEYS_ONLY_MESSAGE, supports_contract_approvals
from hourglass.reasons import Reason
from hourglass.workflow.conditions.approval_encoding import decode_contract_approval, normalize_signature
from hourglass.workflow.conditions.trigger_conditions import ChainEvent
from hourglass.workflow.conditions.trigger_encoding import decode, encode_log
from hourglass.workflow.conditions.trigger_rules import (
    approvers,
    build_trigger_data,
    chain_events,
    negated_approvers,
)
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.encoding.value_codecs import INT, fits_int256
from hourglass.workflow.identifiers import ExecutionId, PhaseIndex, Round, Tick


@dataclass(frozen=True, slots=True)
class TargetPhase:
    """The phase of a running execution that is triggered or approved."""

    execution_id: ExecutionId
    phase_index: PhaseIndex
    definition: PhaseDefinition
    view: PhaseView


async def load_target_phase(chain: EvmChain, execution_id: ExecutionId, phase: str) -> TargetPhase:
    """Load a phase of an execution.

    Raises ConfigError if the execution or phase is unknown, or if the phase has no condition or has not started.
    """
    workflow = await fetch_execution_workflow(chain, execution_id)
    index = resolve_phase(workflow.definition, phase)
    definition = workflow.definition.phases[index]
    view = await chain.phase(execution_id, index)
    if view is None or not definition.trigger_condition:
        raise ConfigError(
            Reason.NOT_WAITING,
            f"Phase {definition.name!r} is {definition.phase_type.name} and has no condition.",
        )
    if not view.attempt:
        raise ConfigError(Reason.PHASE_NOT_OPEN, f"Phase {definition.name!r} has not started yet.")
    return TargetPhase(execution_id, index, definition, view)


def approval_slot(chain: EvmChain, target: TargetPhase) -> Slot:
    """Return the slot that an approval of the phase's latest attempt signs."""
    execution = target.execution_id
    phase = target.phase_index
    attempt = target.view.attempt
    return Slot(chain.chain_id, chain.state_machine, execution, phase, attempt, Tick(0), Round(0))


def prefix_error(detail: str) -> ConfigError:
    """Return the error for an approval that a wallet signed as a message instead of as typed data."""
    error = ConfigError(Reason.CONDITION_UNMET, detail)
    error.advice = "Sign the output of `hourglass workflow approve --typed-data` as typed data (EIP-712)."
    return error


async def trigger_with_data(payer: Payer, target: TargetPhase, data: bytes) -> Receipt:
    """Trigger a phase with encoded trigger data. Raises ChainError, also if the data does not meet the condition."""
    return await payer.send(Trigger(target.execution_id, target.phase_index, data))


async def collect_trigger_data(
    payer: Payer, target: TargetPhase, given_price: int | None, approvals: tuple[bytes, ...]
) -> bytes:
    """Return the data with a price, the valid approvals and the awaited events. Raises ConfigError or ChainError."""
    chain = payer.chain
    condition = decode(target.definition.trigger_condition, target.definition.dependencies)
    digest = approval_digest(approval_slot(chain, target))
    logs = {event: await _find_event_log(chain, target, event) for event in chain_events(condition)}
    valid = await verified_approvals(
        approvals, digest, approvers(condition), chain.is_contract_approval_valid
    )
    prefixed = ""
    if ignored := set(map(normalize_signature, approvals)) - valid.keys():
        cause = f"not a listed approver's for attempt {target.view.attempt}, or a duplicate."
        if any(map(decode_contract_approval, ignored)) and not await supports_contract_approvals(chain):
            cause = KEYS_ONLY_MESSAGE
        prefixed = explain_prefixed_approval(sorted(ignored), digest, approvers(condition))
        payer.progress.note(f"Ignored {len(ignored)} of {len(approvals)} approvals: {prefixed or cause}")
    price = None if given_price is None else _encode_price(given_price)
    data = build_trigger_data(condition, price, tuple(valid), logs.get, valid.get)
    if prefixed and not await _would_trigger(payer, target, data):
        raise prefix_error(prefixed)
    contracts = [
        approval
        for approval, signer in valid.items()
        if decode_contract_approval(approval) is not None and signer not in negated_approvers(condition)
    ]
    if not contracts or await _would_trigger(payer, target, data):
        return data
    # A contract approver can pass the check but fail in the transaction, which invalidates the whole trigger.
    for suspect in contracts:
        others = tuple(approval for approval in valid if approval != suspect)
        without = build_trigger_data(condition, price, others, logs.get, valid.get)
        if without != data and await _would_trigger(payer, target, without):
            payer.progress.note(
                f"Left out the approval of {valid[suspect]}: it passes the check, but fails in a trigger."
            )
            return without
    return data


async def _would_trigger(payer: Payer, target: TargetPhase, data: bytes) -> bool:
    try:
        await payer.chain.estimate_gas(Trigger(target.execution_id, target.phase_index, data), payer.address)
    except RevertedError:
        return False
    return True


def _encode_price(price: int) -> bytes:
    if not fits_int256(price):
        raise ConfigError(Reason.TRIGGER_DATA_INVALID, f"--price {price} does not fit into an int256.")
    return INT.encode(price)


async def _find_event_log(chain: EvmChain, target: TargetPhase, event: ChainEvent) -> bytes | None:
    """Return the first matching log since the attempt started, encoded as trigger data, or None."""
    topics = tuple(topic if any(topic) else None for topic in event.topics)
    read = partial(chain.logs_matching, event.emitter, topics)
    async for _, logs in read_in_ranges(read, target.view.started_block, target.view.block):
        if logs:
            return encode_log(logs[0].emitter, logs[0].topics, logs[0].data)
    return None
