"""Implements `hourglass workflow trigger`, `approve` and `cancel` for running executions."""

import asyncio
import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from hourglass.certificate.digests import approval_digest, approval_typed_data
from hourglass.certificate.ecdsa import recover_signer
from hourglass.certificate.slots import Slot
from hourglass.chain.calls import Trigger
from hourglass.chain.client import EvmChain
from hourglass.chain.endpoints.block_ranges import read_in_ranges
from hourglass.chain.executions.approvals import explain_prefixed_approval, verified_approvals
from hourglass.chain.port import PhaseView
from hourglass.cli.common.aggregator_reports import fetch_network_approvals
from hourglass.cli.common.context import Context
from hourglass.cli.common.progress import await_with_progress
from hourglass.cli.common.screen import print_note
from hourglass.errors import ConfigError, RevertedError
from hourglass.monitoring.status_client import send_approval
from hourglass.operations.arguments import fetch_execution_workflow, resolve_phase
from hourglass.operations.cancelling import cancel
from hourglass.operations.network_config import NetworkConfig, read_access_token
from hourglass.operations.payer import Payer
from hourglass.operations.review.approver_checks import KEYS_ONLY_MESSAGE, supports_contract_approvals
from hourglass.reasons import Reason
from hourglass.records.approvals import multisig_conditions, parse_approvals
from hourglass.secrets.files import decode_text
from hourglass.settings.hex_text import parse_hex_option
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.conditions.approval_encoding import (
    APPROVAL_GAS,
    contract_approval,
    decode_contract_approval,
    normalize_signature,
)
from hourglass.workflow.conditions.trigger_conditions import ChainEvent, DynamicCondition, MultiSig
from hourglass.workflow.conditions.trigger_encoding import decode, encode_log
from hourglass.workflow.conditions.trigger_rules import (
    approvers,
    build_trigger_data,
    chain_events,
    negated_approvers,
)
from hourglass.workflow.definition import PhaseDefinition
from hourglass.workflow.encoding.value_codecs import INT, fits_int256
from hourglass.workflow.identifiers import Address, ExecutionId, PhaseIndex, Round, Tick
from hourglass.workflow.review.definition_warnings import leaf_conditions


@dataclass(frozen=True, slots=True)
class TriggerInput:
    """The trigger data that the user passed with `--data`, `--price` or `--approvals`."""

    data: str | None
    price: int | None
    approvals: Path | None

    def __post_init__(self) -> None:
        if self.data is not None and (self.price is not None or self.approvals is not None):
            raise invalid_config_error("--data cannot be combined with --price or --approvals.")


@dataclass(frozen=True, slots=True)
class WalletSignature:
    """An approval signature created by an external wallet."""

    signature: bytes
    signer: Address | None
    """The signer's address. Required for a contract account; otherwise recovered from the signature."""


@dataclass(frozen=True, slots=True)
class _TargetPhase:
    """The phase of a running execution that a command acts on."""

    execution_id: ExecutionId
    phase_index: PhaseIndex
    definition: PhaseDefinition
    view: PhaseView


async def trigger_phase(
    context: Context, execution_id: ExecutionId, phase: str, given: TriggerInput
) -> dict[str, Any]:
    """Send a trigger transaction, with the user's `--data` or with trigger data built from the other inputs."""
    payer = await context.payer()
    target = await await_with_progress(
        "Querying the chain", _load_target_phase(payer.chain, execution_id, phase)
    )
    if given.data is not None:
        raw = parse_hex_option(given.data, "--data")
    else:
        submitted_approvals = (
            () if given.approvals is not None else await _fetch_submitted_approvals(payer.network, target)
        )
        raw = await await_with_progress(
            "Building the trigger data", _build_trigger_data(payer, target, given, submitted_approvals)
        )
    receipt = await payer.send(Trigger(execution_id, target.phase_index, raw))
    return {
        "execution": "0x" + execution_id.hex(),
        "phase": target.definition.name,
        "data": "0x" + raw.hex(),
        "gas used": receipt.gas_used,
    }


async def approve_phase(
    context: Context, execution_id: ExecutionId, phase: str, send: bool, wallet: WalletSignature | None = None
) -> dict[str, Any]:
    """Sign an approval of the phase's latest attempt, or verify a wallet's signature.

    If `send` is true, also submit the approval to an aggregator.
    """
    approver = wallet or context.account
    chain = await context.chain()
    target = await _load_target_phase(chain, execution_id, phase)
    if isinstance(approver, WalletSignature):
        signer, approval = await _verify_wallet_approval(chain, target, approver)
    else:
        signer = approver.address
        _require_signer(target, signer)
        approval = await asyncio.to_thread(approver.sign, approval_digest(_approval_slot(chain, target)))
    if send:
        await asyncio.to_thread(_submit_approval, context.network, target, approval)
    return {
        "execution": "0x" + execution_id.hex(),
        "phase": target.definition.name,
        "attempt": target.view.attempt,
        "signer": str(signer),
        "approval": "0x" + approval.hex(),
    }


async def build_approval_typed_data(
    context: Context, execution_id: ExecutionId, phase: str
) -> dict[str, object]:
    """Return the typed data that a wallet signs to approve the phase's latest attempt."""
    chain = await context.chain()
    return approval_typed_data(_approval_slot(chain, await _load_target_phase(chain, execution_id, phase)))


async def cancel_execution(context: Context, execution_id: ExecutionId) -> dict[str, Any]:
    """Cancel an execution. A schedule, insurance or renewal account that started it is asked to cancel it."""
    payer = await context.payer()
    receipt = await payer.progress.during(
        "Sending the transaction", cancel(payer.chain, payer.sender, execution_id)
    )
    return {"execution": "0x" + execution_id.hex(), "status": "CANCELLED", "gas used": receipt.gas_used}


# ── Building trigger data ─────────────────────────────────────────────────────────────────────────────


def _submit_approval(network: NetworkConfig, target: _TargetPhase, approval: bytes) -> None:
    """Submit an approval to the first aggregator that accepts it. Raises ConfigError if none does."""
    token, errors = read_access_token(network), list[str]()
    for url in network.aggregators:
        error = send_approval(url, target.execution_id, target.phase_index, approval, token)
        if not error:
            return
        errors.append(f"{url}: {error}")
    detail = "; ".join(errors) or "The network file names no `aggregators`."
    raise invalid_config_error(f"The approval was not submitted. {detail}")


async def _fetch_submitted_approvals(network: NetworkConfig, target: _TargetPhase) -> tuple[bytes, ...]:
    if not multisig_conditions(target.definition):
        return ()
    response = await asyncio.to_thread(fetch_network_approvals, network, target.execution_id)
    return tuple(parse_approvals(response, target.phase_index).values())


async def _build_trigger_data(
    payer: Payer, target: _TargetPhase, given: TriggerInput, submitted_approvals: tuple[bytes, ...]
) -> bytes:
    chain = payer.chain
    condition = decode(target.definition.trigger_condition, target.definition.dependencies)
    digest = approval_digest(_approval_slot(chain, target))
    logs = {event: await _find_event_log(chain, target, event) for event in chain_events(condition)}
    approvals = submitted_approvals if given.approvals is None else read_approvals(given.approvals)
    valid = await verified_approvals(
        approvals, digest, approvers(condition), chain.is_contract_approval_valid
    )
    prefixed = ""
    if ignored := set(map(normalize_signature, approvals)) - valid.keys():
        cause = f"not a listed approver's for attempt {target.view.attempt}, or a duplicate."
        if any(map(decode_contract_approval, ignored)) and not await supports_contract_approvals(chain):
            cause = KEYS_ONLY_MESSAGE
        prefixed = explain_prefixed_approval(sorted(ignored), digest, approvers(condition))
        print_note(f"Ignored {len(ignored)} of {len(approvals)} approvals: {prefixed or cause}")
    price = None if given.price is None else _encode_price(given.price)
    data = build_trigger_data(condition, price, tuple(valid), logs.get, valid.get)
    if prefixed and not await _would_trigger(payer, target, data):
        raise _prefix_error(prefixed)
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
            print_note(
                f"Left out the approval of {valid[suspect]}: it passes the check, but fails in a trigger."
            )
            return without
    return data


async def _would_trigger(payer: Payer, target: _TargetPhase, data: bytes) -> bool:
    try:
        await payer.chain.estimate_gas(Trigger(target.execution_id, target.phase_index, data), payer.address)
    except RevertedError:
        return False
    return True


def _encode_price(price: int) -> bytes:
    if not fits_int256(price):
        raise ConfigError(Reason.TRIGGER_DATA_INVALID, f"--price {price} does not fit into an int256.")
    return INT.encode(price)


async def _find_event_log(chain: EvmChain, target: _TargetPhase, event: ChainEvent) -> bytes | None:
    """Return the first matching log since the attempt started, encoded as trigger data, or None."""
    topics = tuple(topic if any(topic) else None for topic in event.topics)
    read = partial(chain.logs_matching, event.emitter, topics)
    async for _, logs in read_in_ranges(read, target.view.started_block, target.view.block):
        if logs:
            return encode_log(logs[0].emitter, logs[0].topics, logs[0].data)
    return None


# ── Approving ─────────────────────────────────────────────────────────────────────────────────────────


async def _verify_wallet_approval(
    chain: EvmChain, target: _TargetPhase, wallet: WalletSignature
) -> tuple[Address, bytes]:
    """Verify a wallet's signature, and return its signer and approval. Raises ConfigError."""
    digest, approval = approval_digest(_approval_slot(chain, target)), normalize_signature(wallet.signature)
    recovered = recover_signer(digest, approval)
    advice = f"Sign the output of --typed-data for attempt {target.view.attempt}, as typed data (EIP-712)."
    listed = {signer for condition in multisig_conditions(target.definition) for signer in condition.signers}
    if prefixed := explain_prefixed_approval([approval], digest, listed):
        raise _prefix_error(prefixed)
    signer = wallet.signer or recovered
    if signer is None:
        raise invalid_config_error(
            f"--signature is not a key's signature ({len(wallet.signature)} bytes). For a contract account, add "
            "--signer with its address."
        )
    _require_signer(target, signer, "" if wallet.signer else f" If another account signed: {advice}")
    if signer == recovered:
        return signer, approval
    if not await chain.has_code(signer):
        raise invalid_config_error(f"--signature was not made by {signer}. {advice}")
    if not await supports_contract_approvals(chain):
        raise invalid_config_error(f"{signer} is a contract, but {KEYS_ONLY_MESSAGE}")
    try:
        approval = contract_approval(signer, wallet.signature)
    except ValueError as error:
        raise invalid_config_error(f"--signature: {error}.") from error
    if not await chain.is_contract_approval_valid(digest, signer, wallet.signature):
        raise invalid_config_error(
            f"Contract {signer} did not accept --signature (ERC-1271, within {APPROVAL_GAS:,} gas). {advice}"
        )
    return signer, approval


def _prefix_error(detail: str) -> ConfigError:
    error = ConfigError(Reason.CONDITION_UNMET, detail)
    error.advice = "Sign the output of `hourglass workflow approve --typed-data` as typed data (EIP-712)."
    return error


def _require_signer(target: _TargetPhase, signer: Address, advice: str = "") -> None:
    """Raise ConfigError unless the signer is a listed approver. An unlisted signature would invalidate the trigger."""
    conditions = tuple(leaf_conditions(target.definition))
    if any(isinstance(condition, DynamicCondition) for condition in conditions):
        return  # a condition defined in code checks its own signers
    listed = [condition.signers for condition in conditions if isinstance(condition, MultiSig)]
    if not any(signer in signers for signers in listed):
        raise ConfigError(
            Reason.UNAUTHORIZED, f"{signer} is not an approver of phase {target.definition.name!r}.{advice}"
        )


def _approval_slot(chain: EvmChain, target: _TargetPhase) -> Slot:
    execution, phase, attempt = target.execution_id, target.phase_index, target.view.attempt
    return Slot(chain.chain_id, chain.state_machine, execution, phase, attempt, Tick(0), Round(0))


# ── Shared helpers ────────────────────────────────────────────────────────────────────────────────────


async def _load_target_phase(chain: EvmChain, execution_id: ExecutionId, phase: str) -> _TargetPhase:
    """Load a phase of an execution.

    Raises ConfigError if the execution or phase is unknown, or if the phase has no condition or has not started.
    """
    workflow = await fetch_execution_workflow(chain, execution_id)
    index = resolve_phase(workflow.definition, phase)
    definition, view = workflow.definition.phases[index], await chain.phase(execution_id, index)
    if view is None or not definition.trigger_condition:
        raise ConfigError(
            Reason.NOT_WAITING,
            f"Phase {definition.name!r} is {definition.phase_type.name} and has no condition.",
        )
    if not view.attempt:
        raise ConfigError(Reason.PHASE_NOT_OPEN, f"Phase {definition.name!r} has not started yet.")
    return _TargetPhase(execution_id, index, definition, view)


APPROVE_OUTPUT_LABELS = re.compile(
    r"^(?:execution|phase|attempt|signer) .*\n(?: .*\n)*|^approval +", re.MULTILINE
)
"""The labels that `workflow approve` prints around an approval. Long values continue on indented lines."""


def read_approvals(path: Path) -> tuple[bytes, ...]:
    """Read approvals from a file that holds 0x-prefixed hex strings or the output of `workflow approve`.

    Raises ConfigError(INVALID_CONFIG).
    """
    try:
        return tuple(map(_parse_approval, _split_entries(decode_text(path.read_bytes()))))
    except OSError as error:
        raise invalid_config_error(f"--approvals {path}: {error.strerror}.") from error
    except (ValueError, RecursionError) as error:
        raise invalid_config_error(f"--approvals {path}: {error}.") from error


def _split_entries(text: str) -> Iterator[object]:
    """Yield the hex strings and JSON values in the text, which are separated by whitespace."""
    decoder, rest = json.JSONDecoder(), APPROVE_OUTPUT_LABELS.sub("", text).strip()
    while rest:
        if rest.startswith("0x"):
            entry: object = rest.split(None, 1)[0]
            end = len(str(entry))
        else:
            entry, end = decoder.raw_decode(rest)
        yield entry
        rest = rest[end:].lstrip()


def _parse_approval(entry: object) -> bytes:
    match entry:
        case str(text) | {"approval": str(text)}:
            return bytes.fromhex(text.removeprefix("0x"))
        case _:
            raise ValueError(f"{entry!r} holds no approval")
