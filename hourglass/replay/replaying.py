"""Recomputes a recorded execution and compares it with the on-chain outcome.

Each phase attempt gets these checks:

- inputs: the payload, earlier results and trigger data hash to the value that the contract pinned.
- signatures: every observation and attestation was signed by the operator that it names.
- value (phases with observations only): reducing the proposed observations gives the result that operators signed.
- decision: the aggregator's session reaches the same decision from the recorded responses.
- certificate: the on-chain certificate is valid, and the recorded signatures aggregate to the same certificate.
"""

from collections import defaultdict
from dataclasses import dataclass, field, replace

from agent.handlers import Handlers
from agent.performers.port import Reduction
from agent.performers.reducing import BuiltinReducers
from hourglass.bls.curve import Backend
from hourglass.certificate.certificates import CACHED_OPERATOR_INFO, Certificate
from hourglass.certificate.certification import (
    AnyCertificate,
    Entropy,
    Signature,
    certify_or_find_bad_signers,
    decode_certificate,
    find_invalid_signatures,
    read_signature,
    set_key_of,
    signers_of,
    verify_certificate_for_curve,
)
from hourglass.certificate.digests import definition_hash, inputs_hash, message_hash, workflow_id
from hourglass.certificate.observations import authenticate_observation
from hourglass.certificate.slots import format_round
from hourglass.certificate.stake_tally import FULL_BASIS_POINTS, quorum_reached
from hourglass.errors import HandlerError, PointError, RefusedError
from hourglass.reasons import Reason
from hourglass.replay.aggregator_decision import ReplayedDecision, replay_decision
from hourglass.replay.attempts import DecidedSlot, RecordedAttempt, decided_slots, recorded_attempts
from hourglass.replay.findings import (
    ReplayedAttempt,
    ReplayFinding,
    ReplayVerdict,
    format_result,
    match_finding,
    mismatch_finding,
    missing_data_finding,
)
from hourglass.replay.operator_results import ReplayTools, recompute_result, was_proposed
from hourglass.replay.recording import Recording
from hourglass.workflow.execution.events import PhaseCompleted
from hourglass.workflow.execution.speculation import FIRST_SPECULATIVE_ROUND
from hourglass.workflow.identifiers import Address, Digest
from hourglass.workflow.release import phase_with_release
from messages.types import Attestation, Observation

REDUCE_TIMEOUT_S = 10.0
GAP_EXPLANATIONS = {
    Reason.WRONG_PROPOSER: (
        "the proposer was not the leader according to the aggregator allowlist at recording time; the allowlist "
        "may have changed since the execution"
    ),
    Reason.NOT_ENOUGH_OBSERVATIONS: (
        "the recorded proposal has too little stake, so operators refuse it; the proposal that they accepted is "
        "not in the recording"
    ),
}
"""Explanations to show if the replayed agent refuses to sign a result that a quorum did sign.

These refusals can mean that the recording is incomplete, and not that the result was wrong.
"""
NO_MESSAGES = (
    "The recording has no messages for this attempt. The bus keeps messages for one day, and loses them if it is "
    "wiped."
)


def replay_definition(recording: Recording) -> ReplayFinding:
    """Check that the recorded workflow definition is the one that was executed."""
    workflow = recording.workflow
    definition = workflow.definition
    computed_hash = definition_hash(definition)
    computed_id = workflow_id(
        recording.chain_id, recording.state_machine, workflow.creator, definition.name, workflow.version
    )
    started = recording.events[0].event
    if (computed_hash, computed_id) == (workflow.definition_hash, getattr(started, "workflow_id", None)):
        return match_finding("definition", "matches the definition hash on chain")
    return mismatch_finding(
        "definition",
        f"hashes to 0x{computed_hash.hex()}, but the contract has 0x{workflow.definition_hash.hex()}; as version "
        f"{workflow.version} its workflow ID is 0x{computed_id.hex()}",
    )


class _RecordedReducers(BuiltinReducers):
    """Runs the built-in reducers, even for phases that belong to a release.

    A real operator must use the release's own code. A replay may skip that rule, because it signs nothing.
    """

    async def reduce(self, reduction: Reduction, timeout_s: float) -> bytes:
        phase = phase_with_release(reduction.phase, None)
        return await super().reduce(replace(reduction, phase=phase), timeout_s)


async def replay(recording: Recording, backend: Backend, entropy: Entropy) -> tuple[ReplayedAttempt, ...]:
    """Replay every phase attempt in start order, and return the findings for each."""
    handlers = Handlers(_RecordedReducers(), REDUCE_TIMEOUT_S)
    tools = ReplayTools(recording.workflow, handlers, backend, entropy)
    return tuple([await _replay_attempt(attempt, tools) for attempt in recorded_attempts(recording)])


async def _replay_attempt(attempt: RecordedAttempt, tools: ReplayTools) -> ReplayedAttempt:
    findings = [_check_inputs(attempt)]
    if attempt.terms.started.waiting:
        closed = match_finding(
            "gate", "the phase was waiting for its trigger, so no request was sent to operators"
        )
        return ReplayedAttempt(attempt, (*findings, closed))
    signatures = _check_signatures(attempt, tools)
    if attempt.messages:
        findings += [_summarize_signatures(signatures), *await _check_values(attempt, tools)]
        findings.append(_check_decision(attempt, replay_decision(attempt, tools.backend, tools.entropy)))
    else:
        findings.append(missing_data_finding("bus", NO_MESSAGES))
    if attempt.completion_event is not None:
        findings.append(_check_certificate(attempt, attempt.completion_event, signatures, tools))
    return ReplayedAttempt(attempt, tuple(findings))


def _check_inputs(attempt: RecordedAttempt) -> ReplayFinding:
    terms = attempt.terms
    computed = inputs_hash(terms.payload, terms.dependency_results, terms.trigger_data)
    if computed == terms.inputs_hash:
        return match_finding("inputs", "match the hash that the contract pinned")
    return mismatch_finding(
        "inputs", f"hash to 0x{computed.hex()}, but the contract pinned 0x{terms.inputs_hash.hex()}"
    )


# ── Signatures ────────────────────────────────────────────────────────────────────────────────────────


@dataclass(slots=True)
class _VerifiedSignatures:
    """The result of verifying the signatures that the table's operators sent for one attempt."""

    valid: dict[Digest, dict[Address, Signature]] = field(default_factory=lambda: defaultdict(dict))
    """The valid attestation signatures, by digest and operator."""
    observations: int = 0
    attestations: int = 0
    invalid: list[Address] = field(default_factory=list)
    """The operators in whose name a message with an invalid signature was sent."""


def _check_signatures(attempt: RecordedAttempt, tools: ReplayTools) -> _VerifiedSignatures:
    """Verify observations individually, and verify the attestations of each digest as a batch."""
    verified = _VerifiedSignatures()
    table = attempt.terms.table
    signed: dict[Digest, list[tuple[Address, Signature]]] = defaultdict(list)
    for recorded in attempt.messages:
        match recorded.message:
            case Observation() as message if table.index_of(message.operator) is not None:
                verified.observations += 1
                set_key = set_key_of(table, message.operator)
                if not authenticate_observation(
                    message.observation, message.slot, message.operator_set, message.inputs_hash, set_key
                ):
                    verified.invalid.append(message.operator)
            case Attestation() as speculative if (
                speculative.slot.round >= FIRST_SPECULATIVE_ROUND
                and speculative.reference_timestamp != table.reference_timestamp
            ):
                pass  # Speculative attestation for a mispredicted table, which the recording may lack.
            case Attestation() as message if table.index_of(message.operator) is not None:
                verified.attestations += 1
                signed_hash = message_hash(
                    message.slot, message.operator_set, message.inputs_hash, message.result
                )
                try:
                    signed[table.digest(signed_hash)].append(
                        (message.operator, read_signature(table, message.signature))
                    )
                except PointError:
                    verified.invalid.append(message.operator)
            case _:
                pass
    for digest, pairs in signed.items():
        bad = set(find_invalid_signatures(table, digest, pairs, tools.backend, tools.entropy))
        verified.invalid += [pairs[index][0] for index in sorted(bad)]
        verified.valid[digest] |= dict(pair for index, pair in enumerate(pairs) if index not in bad)
    return verified


def _summarize_signatures(signatures: _VerifiedSignatures) -> ReplayFinding:
    count = f"{signatures.observations} observations, {signatures.attestations} attestations"
    if not signatures.invalid:
        return match_finding("signatures", f"{count}: all signatures are valid")
    operators = ", ".join(sorted({str(operator) for operator in signatures.invalid}))
    return missing_data_finding(
        "signatures",
        f"{count}; {len(signatures.invalid)} have invalid signatures and are ignored. They name: {operators}",
    )


# ── Values ────────────────────────────────────────────────────────────────────────────────────────────


async def _check_values(attempt: RecordedAttempt, tools: ReplayTools) -> list[ReplayFinding]:
    """Recompute the results of a phase that reduces observations.

    Other phases are skipped, because recomputing them would need the workflow author's handlers.
    """
    if not attempt.terms.plan.observes:
        return []
    checks = [await _check_value(decided, attempt, tools) for decided in decided_slots(attempt)]
    ticks = [finding for finding in checks[:-1] if finding.verdict is ReplayVerdict.EXACT]
    others = [finding for finding in checks if finding not in ticks]
    return (
        [match_finding("ticks", f"{len(ticks)} ticks reduce to their certified values"), *others]
        if ticks
        else checks
    )


async def _check_value(decided: DecidedSlot, attempt: RecordedAttempt, tools: ReplayTools) -> ReplayFinding:
    subject = f"tick {decided.slot.tick}" if decided.slot.tick else "value"
    try:
        value = await recompute_result(decided.slot, attempt, tools, decided.result)
    except HandlerError as error:
        if error.reason is Reason.REDUCER_UNKNOWN:
            return missing_data_finding(subject, "the phase uses a custom reducer: pass --handlers to run it")
        return mismatch_finding(subject, f"{error.reason.summary} {error.detail}")
    except RefusedError as error:
        if error.reason in GAP_EXPLANATIONS and was_proposed(decided.slot, attempt):
            return missing_data_finding(subject, GAP_EXPLANATIONS[error.reason])
        return mismatch_finding(
            subject, f"operators refuse the proposal: {error.reason.summary} {error.detail}"
        )
    if value is None:
        return missing_data_finding(
            subject, f"the proposal of {format_round(decided.slot.round)} is not in the recording"
        )
    summary = f"the proposal reduces to {format_result(value)}"
    if value == decided.result:
        return match_finding(subject, summary)
    return mismatch_finding(subject, f"{summary}, but a quorum signed {format_result(decided.result)}")


# ── The aggregator's decision ─────────────────────────────────────────────────────────────────────────


def _check_decision(attempt: RecordedAttempt, decided: ReplayedDecision | None) -> ReplayFinding:
    subject = "decision"
    completed = attempt.completion_event
    if decided is None:
        if completed is None:
            return match_finding(subject, "no result reached a quorum, as in the original run")
        return missing_data_finding(
            subject, "the recorded responses do not reach a quorum, so some responses were not recorded"
        )
    total = attempt.terms.table.total_weights[0]
    threshold = attempt.terms.phase.consensus_threshold
    summary = (
        f"{format_result(decided.result)} in {format_round(decided.round)}, signed by {decided.stake} of "
        f"{total} stake where "
        f"{f'{threshold * 100 / FULL_BASIS_POINTS:g} %' if threshold else 'any'} are needed, after "
        f"{decided.after_s:.2f} s"
    )
    if completed is None:
        return missing_data_finding(
            subject, f"{summary}; the result was not submitted on chain, and the recording does not show why"
        )
    if decided.result == completed.result:
        return match_finding(subject, summary)
    return mismatch_finding(subject, f"{summary}; the contract accepted {format_result(completed.result)}")


# ── The certificate ───────────────────────────────────────────────────────────────────────────────────


def _check_certificate(
    attempt: RecordedAttempt, completed: PhaseCompleted, signatures: _VerifiedSignatures, tools: ReplayTools
) -> ReplayFinding:
    subject = "certificate"
    table = attempt.terms.table
    if not attempt.certificate:
        return missing_data_finding(
            subject, "the certificate was not found in the transaction that submitted the result"
        )
    slot = attempt.terms.slot.in_round(completed.round)
    signed_hash = message_hash(slot, table.operator_set, attempt.terms.inputs_hash, completed.result)
    try:
        certificate = decode_certificate(table, attempt.certificate)
        signed = verify_certificate_for_curve(
            certificate, table, tools.backend, _cached_non_signers(certificate)
        )
    except (RefusedError, ValueError) as error:
        return mismatch_finding(subject, f"the verifier would reject the certificate: {error}")
    if certificate.message_hash != signed_hash:
        return mismatch_finding(
            subject,
            f"the certificate signs 0x{certificate.message_hash.hex()}, but the result's message hash is "
            f"0x{signed_hash.hex()}",
        )
    if (signed[0], table.total_weights[0]) != (completed.signed_weight, completed.total_weight):
        counted = f"{signed[0]} of {table.total_weights[0]}"
        on_chain = f"{completed.signed_weight} of {completed.total_weight}"
        return mismatch_finding(
            subject, f"the certificate has {counted} stake, but the contract counted {on_chain}"
        )
    if not quorum_reached(signed, table.total_weights, attempt.terms.phase.consensus_threshold):
        return mismatch_finding(subject, f"the certificate's stake of {signed[0]} is below the threshold")
    return _rebuild_certificate(attempt, certificate, signatures, tools)


def _cached_non_signers(certificate: AnyCertificate) -> frozenset[int]:
    """Return the indices of the non-signing operators for which the certificate contains no proof.

    The keys and stake of these operators must be taken from the operator table.
    """
    witnesses = certificate.non_signer_witnesses if isinstance(certificate, Certificate) else ()
    return frozenset(
        witness.operator_index for witness in witnesses if witness.operator_info == CACHED_OPERATOR_INFO
    )


def _rebuild_certificate(
    attempt: RecordedAttempt, certificate: AnyCertificate, signatures: _VerifiedSignatures, tools: ReplayTools
) -> ReplayFinding:
    subject = "certificate"
    table = attempt.terms.table
    signers = signers_of(certificate, table)
    known = signatures.valid.get(table.digest(certificate.message_hash), {})
    missing = signers - known.keys()
    if missing:
        return missing_data_finding(
            subject,
            f"the certificate is valid, but the attestations of {len(missing)} of its {len(signers)} signers are "
            "not in the recording",
        )
    signer_signatures = {signer: known[signer] for signer in signers}
    rebuilt = certify_or_find_bad_signers(
        table, certificate.message_hash, signer_signatures, tools.backend, tools.entropy
    )
    if isinstance(rebuilt, Certificate):
        rebuilt = rebuilt.without_stored_proofs(_cached_non_signers(certificate))
    if rebuilt == certificate:
        return match_finding(
            subject, f"rebuilt from {len(signers)} signatures, and identical to the on-chain certificate"
        )
    return mismatch_finding(
        subject, "the certificate rebuilt from the recorded signatures differs from the on-chain certificate"
    )
