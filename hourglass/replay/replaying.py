"""Computes a recorded execution again and compares it with what the chain has.

inputs       payload, earlier results and trigger data hash to what the contract pinned
signatures   every observation and attestation was signed by the operator that it names
value        the proposed observations, reduced, give what operators signed          phases that observe
decision     the aggregator's session decides the same from the same answers
certificate  the contract's certificate is valid, and the recorded signatures give the same one
"""

from collections import defaultdict
from dataclasses import dataclass, field

from agent.handlers import Handlers
from agent.performers.reducing import DefinedReducers
from hourglass.bls.curve import Backend
from hourglass.certificate.certification import (
    AnyCertificate,
    Entropy,
    Signature,
    certify_or_blame,
    decode_certificate,
    invalid_among,
    read_signature,
    signers_of,
    verify_any,
)
from hourglass.certificate.digests import definition_hash, inputs_hash, message_hash, workflow_id
from hourglass.certificate.ecdsa import is_authentic
from hourglass.certificate.stake_tally import FULL, quorum_reached
from hourglass.errors import HandlerError, PointError, RefusedError
from hourglass.reasons import Reason
from hourglass.replay.aggregator_decision import Decided, decide
from hourglass.replay.attempts import DecidedSlot, RecordedAttempt, attempts_of, decided_slots
from hourglass.replay.findings import (
    ReplayedAttempt,
    ReplayFinding,
    ReplayVerdict,
    differs,
    exact,
    gap,
    shown,
)
from hourglass.replay.operator_results import ReplayTools, result_in, was_proposed
from hourglass.replay.recording import Recording
from hourglass.workflow.events import PhaseCompleted
from hourglass.workflow.identifiers import Address, Digest
from hourglass.workflow.speculation import FIRST_ROUND_AHEAD, round_name
from messages.types import Attestation, Observation

REDUCE_TIMEOUT_S = 10.0
UNEXPLAINED = {
    Reason.WRONG_PROPOSER: (
        "by the aggregators that the contract listed when it was recorded, it was another one's turn to propose: "
        "the list may have changed since"
    ),
    Reason.NOT_ENOUGH_OBSERVATIONS: (
        "an aggregator proposed with too little stake, which operators refuse; the proposal that they took is not in "
        "the recording"
    ),
}
"""What a recording may lack if operators refuse its proposal although a quorum signed the result."""
NO_MESSAGES = (
    "Nothing that was said about it is in the recording: the bus keeps a day, and forgets when it is wiped."
)


def replay_definition(recording: Recording) -> ReplayFinding:
    """Is the definition the one that was executed?"""
    workflow = recording.workflow
    definition = workflow.definition
    known = definition_hash(definition)
    named = workflow_id(
        recording.chain_id, recording.state_machine, workflow.creator, definition.name, workflow.version
    )
    started = recording.events[0].event
    if (known, named) == (workflow.definition_hash, getattr(started, "workflow_id", None)):
        return exact("definition", "hashes to what the contract has")
    return differs(
        "definition",
        f"hashes to 0x{known.hex()}, the contract has 0x{workflow.definition_hash.hex()}; as version "
        f"{workflow.version} it is workflow 0x{named.hex()}",
    )


async def replay(recording: Recording, backend: Backend, entropy: Entropy) -> tuple[ReplayedAttempt, ...]:
    """Every phase attempt, in the order in which they started."""
    handlers = Handlers(DefinedReducers(), REDUCE_TIMEOUT_S)
    tools = ReplayTools(recording.workflow, handlers, backend, entropy)
    return tuple([await _replay(attempt, tools) for attempt in attempts_of(recording)])


async def _replay(attempt: RecordedAttempt, tools: ReplayTools) -> ReplayedAttempt:
    findings = [_inputs(attempt)]
    if attempt.terms.started.waiting:
        closed = exact("gate", "it was closed: nobody was asked")
        return ReplayedAttempt(attempt, (*findings, closed))
    signatures = _check_signatures(attempt, tools)
    if attempt.messages:
        findings += [_signatures(signatures), *await _values(attempt, tools)]
        findings.append(_decision(attempt, decide(attempt, tools.backend, tools.entropy)))
    else:
        findings.append(gap("bus", NO_MESSAGES))
    if attempt.completed is not None:
        findings.append(_certificate(attempt, attempt.completed, signatures, tools))
    return ReplayedAttempt(attempt, tuple(findings))


def _inputs(attempt: RecordedAttempt) -> ReplayFinding:
    terms = attempt.terms
    computed = inputs_hash(terms.payload, terms.dependency_results, terms.trigger_data)
    if computed == terms.inputs_hash:
        return exact("inputs", "hash to what the contract pinned")
    return differs("inputs", f"hash to 0x{computed.hex()}, the contract pinned 0x{terms.inputs_hash.hex()}")


# ── Signatures ────────────────────────────────────────────────────────────────────────────────────────


@dataclass(slots=True)
class _Signatures:
    """Those of the table's operators on one attempt."""

    valid: dict[Digest, dict[Address, Signature]] = field(default_factory=lambda: defaultdict(dict))
    """Signatures of results, by digest and operator."""
    observations: int = 0
    attestations: int = 0
    invalid: list[Address] = field(default_factory=list)
    """The operators that messages with an invalid signature name."""


def _check_signatures(attempt: RecordedAttempt, tools: ReplayTools) -> _Signatures:
    """Observations one by one, attestations of one digest together."""
    found, table = _Signatures(), attempt.terms.table
    signed: dict[Digest, list[tuple[Address, Signature]]] = defaultdict(list)
    for recorded in attempt.messages:
        match recorded.message:
            case Observation() as one if table.index_of(one.operator) is not None:
                found.observations += 1
                if not is_authentic(one.observation, one.slot, one.operator_set, one.inputs_hash):
                    found.invalid.append(one.operator)
            case Attestation() as signed_ahead if (
                signed_ahead.slot.round >= FIRST_ROUND_AHEAD
                and signed_ahead.reference_timestamp != table.reference_timestamp
            ):
                pass  # It was signed for a failed forecast, whose table the recording may lack.
            case Attestation() as one if table.index_of(one.operator) is not None:
                found.attestations += 1
                about = message_hash(one.slot, one.operator_set, one.inputs_hash, one.result)
                try:
                    signed[table.digest(about)].append((one.operator, read_signature(table, one.signature)))
                except PointError:
                    found.invalid.append(one.operator)
            case _:
                pass
    for digest, pairs in signed.items():
        bad = set(invalid_among(table, digest, pairs, tools.backend, tools.entropy))
        found.invalid += [pairs[place][0] for place in sorted(bad)]
        found.valid[digest] |= dict(pair for place, pair in enumerate(pairs) if place not in bad)
    return found


def _signatures(found: _Signatures) -> ReplayFinding:
    count = f"{found.observations} observations, {found.attestations} attestations"
    if not found.invalid:
        return exact("signatures", f"{count}: each is its operator's own")
    whose = ", ".join(sorted({str(one) for one in found.invalid}))
    return gap(
        "signatures",
        f"{count}; {len(found.invalid)} are not signed by whom they name, and count for nothing: {whose}",
    )


# ── Values ────────────────────────────────────────────────────────────────────────────────────────────


async def _values(attempt: RecordedAttempt, tools: ReplayTools) -> list[ReplayFinding]:
    """Phases that observe. What handlers compute needs their author's code."""
    if not attempt.terms.plan.observes:
        return []
    found = [await _value(one, attempt, tools) for one in decided_slots(attempt)]
    ticks = [one for one in found[:-1] if one.verdict is ReplayVerdict.EXACT]
    others = [one for one in found if one not in ticks]
    return [exact("ticks", f"{len(ticks)} reduce to what was certified"), *others] if ticks else found


async def _value(one: DecidedSlot, attempt: RecordedAttempt, tools: ReplayTools) -> ReplayFinding:
    what = f"tick {one.slot.tick}" if one.slot.tick else "value"
    try:
        value = await result_in(one.slot, attempt, tools, one.result)
    except HandlerError as error:
        if error.reason is Reason.REDUCER_UNKNOWN:
            return gap(what, "the reducer needs its author's code: --handlers runs it")
        return differs(what, f"{error.reason.summary} {error.detail}")
    except RefusedError as error:
        if error.reason in UNEXPLAINED and was_proposed(one.slot, attempt):
            return gap(what, UNEXPLAINED[error.reason])
        return differs(what, f"operators refuse the proposal: {error.reason.summary} {error.detail}")
    if value is None:
        return gap(what, f"the proposal of {round_name(one.slot.round)} is not in the recording")
    gives = f"what was proposed gives {shown(value)}"
    if value == one.result:
        return exact(what, gives)
    return differs(what, f"{gives}, a quorum signed {shown(one.result)}")


# ── The aggregator's decision ─────────────────────────────────────────────────────────────────────────


def _decision(attempt: RecordedAttempt, decided: Decided | None) -> ReplayFinding:
    what, completed = "decision", attempt.completed
    if decided is None:
        if completed is None:
            return exact(what, "no result has its quorum, as it was")
        return gap(what, "the recorded answers are too few for a quorum: a part of them was not recorded")
    total, threshold = attempt.terms.table.total_weights[0], attempt.terms.phase.consensus_threshold
    how = (
        f"{shown(decided.result)} in {round_name(decided.round)}, signed by {decided.stake} of {total} stake where "
        f"{f'{threshold * 100 / FULL:g} %' if threshold else 'any'} are needed, after {decided.after_s:.2f} s"
    )
    if completed is None:
        return gap(
            what, f"{how}; no transaction brought it to the contract, and the recording cannot say why"
        )
    if decided.result == completed.result:
        return exact(what, how)
    return differs(what, f"{how}; the contract took {shown(completed.result)}")


# ── The certificate ───────────────────────────────────────────────────────────────────────────────────


def _certificate(
    attempt: RecordedAttempt, completed: PhaseCompleted, signatures: _Signatures, tools: ReplayTools
) -> ReplayFinding:
    what, table = "certificate", attempt.terms.table
    if not attempt.certificate:
        return gap(what, "it was not found in the transaction that brought it")
    slot = attempt.terms.slot.in_round(completed.round)
    about = message_hash(slot, table.operator_set, attempt.terms.inputs_hash, completed.result)
    try:
        certificate = decode_certificate(table, attempt.certificate)
        signed = verify_any(certificate, table, tools.backend)
    except (RefusedError, ValueError) as error:
        return differs(what, f"the verifier would refuse it: {error}")
    if certificate.message_hash != about:
        return differs(what, f"it is about 0x{certificate.message_hash.hex()}, the result is 0x{about.hex()}")
    if (signed[0], table.total_weights[0]) != (completed.signed_weight, completed.total_weight):
        counted = f"{signed[0]} of {table.total_weights[0]}"
        said = f"{completed.signed_weight} of {completed.total_weight}"
        return differs(what, f"it has {counted} stake, the contract counted {said}")
    if not quorum_reached(signed, table.total_weights, attempt.terms.phase.consensus_threshold):
        return differs(what, f"its {signed[0]} stake is below the threshold")
    return _recomputed(attempt, certificate, signatures, tools)


def _recomputed(
    attempt: RecordedAttempt, certificate: AnyCertificate, signatures: _Signatures, tools: ReplayTools
) -> ReplayFinding:
    what, table = "certificate", attempt.terms.table
    signers = signers_of(certificate, table)
    known = signatures.valid.get(table.digest(certificate.message_hash), {})
    missing = signers - known.keys()
    if missing:
        return gap(
            what,
            f"it holds; the attestations of {len(missing)} of its {len(signers)} signers are not in the recording",
        )
    mine = {who: known[who] for who in signers}
    if certify_or_blame(table, certificate.message_hash, mine, tools.backend, tools.entropy) == certificate:
        return exact(what, f"made again from {len(signers)} signatures, it is the contract's to the bit")
    return differs(what, "made again from the recorded signatures, it is another one")
