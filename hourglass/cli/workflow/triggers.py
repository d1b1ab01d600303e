"""Implements `hourglass workflow trigger`, `approve` and `cancel` for running executions."""

import asyncio
import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from hourglass.certificate.digests import approval_digest, approval_typed_data
from hourglass.certificate.ecdsa import recover_signer
from hourglass.chain.client import EvmChain
from hourglass.chain.executions.approvals import explain_prefixed_approval
from hourglass.cli.common.aggregator_reports import fetch_reports
from hourglass.cli.common.context import Context
from hourglass.cli.common.progress import await_with_progress
from hourglass.errors import ConfigError
from hourglass.monitoring.status_client import send_approval
from hourglass.operations.network_config import NetworkConfig, read_access_token
from hourglass.operations.review.approver_checks import KEYS_ONLY_MESSAGE, supports_contract_approvals
from hourglass.operations.triggering import (
    TargetPhase,
    approval_slot,
    collect_trigger_data,
    load_target_phase,
    prefix_error,
    trigger_with_data,
)
from hourglass.reasons import Reason
from hourglass.records.approvals import multisig_conditions, parse_approvals
from hourglass.secrets.files import decode_text
from hourglass.settings.hex_text import parse_hex_option
from hourglass.settings.usage_errors import invalid_config_error, value_errors
from hourglass.workflow.conditions.approval_encoding import (
    APPROVAL_GAS,
    contract_approval,
    normalize_signature,
)
from hourglass.workflow.conditions.trigger_conditions import DynamicCondition, MultiSig
from hourglass.workflow.identifiers import Address, ExecutionId
from hourglass.workflow.review.definition_warnings import leaf_conditions


@dataclass(frozen=True, slots=True)
class WalletSignature:
    """An approval signature created by an external wallet."""

    signature: bytes
    signer: Address | None
    """The signer's address. Required for a contract account; otherwise recovered from the signature."""


async def trigger_phase(
    context: Context,
    execution_id: ExecutionId,
    phase: str,
    hex_data: str | None,
    price: int | None,
    file: Path | None,
) -> dict[str, Any]:
    """Send a trigger transaction, with the user's `--data` or with trigger data built from a price and approvals."""
    payer = await context.payer()
    target = await await_with_progress(
        "Querying the chain", load_target_phase(payer.chain, execution_id, phase)
    )
    if hex_data is not None:
        data = parse_hex_option(hex_data, "--data")
    else:
        approvals = (
            await _fetch_submitted_approvals(payer.network, target) if file is None else read_approvals(file)
        )
        building = collect_trigger_data(payer, target, price, approvals)
        data = await payer.progress.during("Building the trigger data", building)
    receipt = await trigger_with_data(payer, target, data)
    return {
        "execution": "0x" + execution_id.hex(),
        "phase": target.definition.name,
        "data": "0x" + data.hex(),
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
    target = await load_target_phase(chain, execution_id, phase)
    if isinstance(approver, WalletSignature):
        signer, approval = await _verify_wallet_approval(chain, target, approver)
    else:
        signer = approver.address
        _require_signer(target, signer)
        approval = await asyncio.to_thread(approver.sign, approval_digest(approval_slot(chain, target)))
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
    return approval_typed_data(approval_slot(chain, await load_target_phase(chain, execution_id, phase)))


def _submit_approval(network: NetworkConfig, target: TargetPhase, approval: bytes) -> None:
    """Submit an approval to the first aggregator that accepts it. Raises ConfigError if none does."""
    token = read_access_token(network)
    errors = list[str]()
    for url in network.aggregators:
        error = send_approval(url, target.execution_id, target.phase_index, approval, token)
        if not error:
            return
        errors.append(f"{url}: {error}")
    detail = "; ".join(errors) or "The network file names no `aggregators`."
    raise invalid_config_error(f"The approval was not submitted. {detail}")


async def _fetch_submitted_approvals(network: NetworkConfig, target: TargetPhase) -> tuple[bytes, ...]:
    if not multisig_conditions(target.definition):
        return ()
    response = await asyncio.to_thread(fetch_reports, "approvals", network, target.execution_id)
    return tuple(parse_approvals(response, target.phase_index).values())


async def _verify_wallet_approval(
    chain: EvmChain, target: TargetPhase, wallet: WalletSignature
) -> tuple[Address, bytes]:
    """Verify a wallet's signature, and return its signer and approval. Raises ConfigError."""
    digest = approval_digest(approval_slot(chain, target))
    approval = normalize_signature(wallet.signature)
    recovered = recover_signer(digest, approval)
    advice = f"Sign the output of --typed-data for attempt {target.view.attempt}, as typed data (EIP-712)."
    listed = {signer for condition in multisig_conditions(target.definition) for signer in condition.signers}
    if prefixed := explain_prefixed_approval([approval], digest, listed):
        raise prefix_error(prefixed)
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
    with value_errors("--signature"):
        approval = contract_approval(signer, wallet.signature)
    if not await chain.is_contract_approval_valid(digest, signer, wallet.signature):
        raise invalid_config_error(
            f"Contract {signer} did not accept --signature (ERC-1271, within {APPROVAL_GAS:,} gas). {advice}"
        )
    return signer, approval


def _require_signer(target: TargetPhase, signer: Address, advice: str = "") -> None:
    """Raise ConfigError unless the signer is a listed approver. An unlisted signature would invalidate the trigger."""
    conditions = tuple(leaf_conditions(target.definition))
    if any(isinstance(condition, DynamicCondition) for condition in conditions):
        return  # a condition defined in code checks its own signers
    listed = [condition.signers for condition in conditions if isinstance(condition, MultiSig)]
    if not any(signer in signers for signers in listed):
        raise ConfigError(
            Reason.UNAUTHORIZED, f"{signer} is not an approver of phase {target.definition.name!r}.{advice}"
        )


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
    decoder = json.JSONDecoder()
    rest = APPROVE_OUTPUT_LABELS.sub("", text).strip()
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
