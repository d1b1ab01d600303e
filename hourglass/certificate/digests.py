"""The type hashes and digests of everything that operators and aggregators sign.

A digest must cover its whole context, or else the signature could be replayed in another context. EigenLayer's BN254
digest covers neither the chain nor the operator set. The message hash inside that digest must therefore cover both.

Each field is encoded as one 32-byte word or a hash, matching `abi.encode` of static types.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import TYPE_CHECKING, Any

from hourglass.certificate.slots import ContractKind, ObservationSlot, Slot
from hourglass.common.keccak import keccak
from hourglass.workflow.encoding.abi import encode as abi_encode
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    WORD_BYTES,
    Address,
    ChainId,
    Digest,
    ExecutionId,
    InputsHash,
    MessageHash,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    Round,
    Tick,
    WorkflowId,
)

if TYPE_CHECKING:
    from hourglass.workflow.definition import PhaseDefinition, PhaseOptions, WorkflowDefinition

BN254_CERTIFICATE = keccak(b"BN254Certificate(uint32 referenceTimestamp,bytes32 messageHash)")
ECDSA_CERTIFICATE = keccak(b"ECDSACertificate(uint32 referenceTimestamp,bytes32 messageHash)")
ECDSA_DOMAIN = keccak(b"EIP712Domain(string name,string version,address verifyingContract)")
PHASE_RESULT = keccak(
    b"PhaseResult(uint256 chainId,address stateMachine,bytes32 operatorSetKey,bytes32 executionId,"
    b"uint32 phaseIndex,uint32 attempt,uint32 tick,uint32 round,bytes32 inputsHash,bytes32 resultHash)"
)
REPORT = keccak(
    b"Report(uint256 chainId,address reports,bytes32 reportId,uint32 referenceTimestamp,bytes32 reportHash)"
)
HANDOVER = keccak(b"Handover(address verifier,bytes32 operatorSetKey,uint32 referenceTimestamp)")
PHASE_INPUTS = keccak(b"PhaseInputs(bytes32 payloadHash,uint32[] dependencies,bytes32[] resultHashes)")
PHASE_TRIGGER = keccak(b"PhaseTrigger(bytes32 inputsHash,bytes32 dataHash)")
DOMAIN = keccak(b"EIP712Domain(string name,string version,uint256 chainId,address verifyingContract)")
OBSERVATION = keccak(
    b"Observation(bytes32 operatorSetKey,bytes32 executionId,uint32 phaseIndex,uint32 attempt,uint32 tick,"
    b"bytes32 inputsHash,bytes32 valueHash)"
)
OBSERVATION_KEY = keccak(b"ObservationKey(address operator,bytes32 operatorSetKey,address key)")
OBSERVATION_SEED = keccak(b"ObservationSeed(address operator,bytes32 operatorSetKey)")
PROPOSAL = keccak(
    b"Proposal(bytes32 operatorSetKey,bytes32 executionId,uint32 phaseIndex,uint32 attempt,uint32 tick,"
    b"uint32 round,bytes32 inputsHash,bytes32 observationsHash)"
)
SERIES_PROPOSAL = keccak(
    b"SeriesProposal(bytes32 operatorSetKey,bytes32 executionId,uint32 phaseIndex,uint32 attempt,uint32 round,"
    b"bytes32 inputsHash,uint32 ticks,bytes32 certifiedHash)"
)
TRIGGER_APPROVAL = keccak(b"TriggerApproval(bytes32 executionId,uint32 phaseIndex,uint32 attempt)")
BN254_KEY_REGISTRATION = keccak(
    b"BN254KeyRegistration(address operator,address avs,uint32 operatorSetId,bytes keyData)"
)
ECDSA_KEY_REGISTRATION = keccak(
    b"ECDSAKeyRegistration(address operator,address avs,uint32 operatorSetId,address keyAddress)"
)
DOMAIN_NAME = b"Hourglass Workflow"
DOMAIN_VERSION = b"1"
EIGENLAYER_DOMAIN_NAME = b"EigenLayer"
EIGENLAYER_DOMAIN_VERSION = b"1"
PHASE_DEFINITION_ABI = "(string,uint8,uint32,uint32[],bytes,uint32,bytes,uint256,uint16)"
PHASE_OPTIONS_ABI = "(address,uint8,uint8,uint32,uint8,bool)"
NO_RESULT = bytes(WORD_BYTES)
"""The placeholder that is used as the result hash of a dependency that ended without a result."""
MAX_DOMAINS = 64
"""Size of the domain separator cache. A node serves only one or two contracts."""

Word = int | bytes


class HashedDigest(bytes):
    """A 32-byte digest that also stores its preimage, the bytes that were hashed.

    Some remote signers take the preimage and compute the hash themselves. They can then inspect what they sign.
    """

    preimage: bytes

    def __new__(cls, preimage: bytes) -> HashedDigest:
        """Create the keccak256 digest of `preimage`."""
        digest = super().__new__(cls, keccak(preimage))
        digest.preimage = preimage
        return digest

    def __getnewargs__(self) -> tuple[bytes]:
        return (self.preimage,)


@dataclass(frozen=True, slots=True)
class SignedObservation:
    """An observed value with the operator's signature, which prevents aggregators from forging or altering it."""

    operator: Address
    value: bytes
    signature: bytes
    """The 65-byte signature (r ‖ s ‖ v) over `observation_digest`. If an observation key signed, its 64-byte
    authorization follows.
    """


def _encode_words(*words: Word) -> bytes:
    """Encode static values like `abi.encode`, left-padding each to 32 bytes."""
    return b"".join(
        [
            word.to_bytes(WORD_BYTES, "big") if isinstance(word, int) else word.rjust(WORD_BYTES, b"\0")
            for word in words
        ]
    )


def hash_words(*words: Word) -> bytes:
    """Return the hash of the ABI encoding of static values."""
    return bytes(keccak(_encode_words(*words)))


# ── Digests signed by operator set keys ───────────────────────────────────────────────────────────────


def inputs_hash(
    payload: bytes, results: Iterable[tuple[PhaseIndex, bytes | None]], trigger_data: bytes | None = None
) -> InputsHash:
    """Return the hash of a phase's inputs, which the contract stores when the phase starts.

    Args:
        payload: The execution's payload.
        results: The dependencies' results in definition order, with None for a phase that ended without a result.
        trigger_data: The data supplied by a trigger source, if any.
    """
    pairs = tuple(results)
    inputs = InputsHash(
        hash_words(
            PHASE_INPUTS,
            keccak(payload),
            hash_words(*(index for index, _ in pairs)),
            hash_words(*(NO_RESULT if result is None else keccak(result) for _, result in pairs)),
        )
    )
    return inputs if trigger_data is None else triggered_inputs_hash(inputs, trigger_data)


def triggered_inputs_hash(inputs: InputsHash, trigger_data: bytes) -> InputsHash:
    """Extend a phase's inputs hash with the data that a trigger source supplied."""
    return InputsHash(hash_words(PHASE_TRIGGER, inputs, keccak(trigger_data)))


def phase_message_hash(
    slot: Slot, operator_set: OperatorSetId, inputs: InputsHash, result: bytes
) -> MessageHash:
    """Compute `WorkflowStateMachine.getMessageHash`, which binds chain, contract and attempt to prevent replays."""
    return MessageHash(
        hash_words(
            PHASE_RESULT,
            slot.chain_id,
            slot.state_machine,
            operator_set.key,
            slot.execution_id,
            slot.phase_index,
            slot.attempt,
            slot.tick,
            slot.round,
            inputs,
            keccak(result),
        )
    )


def task_message_hash(task_hash: bytes, result: bytes) -> MessageHash:
    """Compute `TaskMailbox.getMessageHash` (EigenLayer v1.8.1 and later): keccak256(abi.encode(taskHash, result))."""
    return MessageHash(keccak(abi_encode(["bytes32", "bytes"], [task_hash, result])))


def report_id(operator_set: OperatorSetId, report: Sequence[Any]) -> bytes:
    """Compute the ID of a cross-chain report, as `ReportDigests.reportId` does.

    The ID covers the operator set, destination chain, consumer and phase. `report` is the decoded return value of
    `Reports.reportOf`.
    """
    destination, consumer, is_own_start, certified = report
    execution, *_, phase_index, _started_at, _payload, _result = certified
    return hash_words(operator_set.key, destination, execution, phase_index, *consumer, is_own_start)


def expiring_report_id(base_id: bytes, expires_at: int) -> bytes:
    """Compute `ReportDigests.expiringId`, the ID of a report with an expiry. `base_id` comes from `report_id`."""
    return hash_words(base_id, expires_at)


def report_id_with_definition(expiring_id: bytes, definition_hash: bytes) -> bytes:
    """Compute `ReportDigests.idWithDefinition`, the ID of an expiring report that carries a definition hash."""
    return hash_words(expiring_id, definition_hash)


def handover_id(verifier: Address, operator_set: OperatorSetId, successor: int) -> bytes:
    """Compute the report ID of a handover to the table with this timestamp, as `AvsVerifier.handoverHash` does."""
    return hash_words(HANDOVER, verifier, operator_set.key, successor)


def report_message_hash(slot: Slot, report: bytes) -> MessageHash:
    """Compute `ReportDigests.messageHash`, which binds the `Reports` contract, the report ID and the operator table."""
    return MessageHash(
        hash_words(REPORT, slot.chain_id, slot.state_machine, slot.execution_id, slot.attempt, keccak(report))
    )


def certificate_digest(reference_timestamp: ReferenceTimestamp, message_hash: MessageHash) -> Digest:
    """Compute `BN254CertificateVerifier.calculateCertificateDigest`, the digest that operators' BLS keys sign."""
    return Digest(hash_words(BN254_CERTIFICATE, reference_timestamp, message_hash))


def message_hash(slot: Slot, operator_set: OperatorSetId, inputs: InputsHash, result: bytes) -> MessageHash:
    """Return the message hash that a certificate signs for a phase, task or report.

    For a phase, the hash covers all inputs. For a task, it covers the task hash, and thus the chain, mailbox and
    payload. For a report, it covers the report ID, and thus the operator set, chain and phase.
    """
    match slot.kind:
        case ContractKind.PHASE:
            return phase_message_hash(slot, operator_set, inputs, result)
        case ContractKind.TASK:
            return task_message_hash(slot.execution_id, result)
        case ContractKind.REPORT:
            return report_message_hash(slot, result)


def ecdsa_domain_separator(verifier: Address, version: bytes = EIGENLAYER_DOMAIN_VERSION) -> bytes:
    """Compute `ECDSACertificateVerifier.domainSeparator`.

    WARNING: the separator omits the chain ID. To prevent replays on other chains, the message hash must include the
    chain ID.
    """
    return hash_words(ECDSA_DOMAIN, keccak(EIGENLAYER_DOMAIN_NAME), keccak(version), verifier)


def ecdsa_certificate_digest(
    domain_separator: bytes, reference_timestamp: ReferenceTimestamp, message_hash: MessageHash
) -> Digest:
    """Compute `ECDSACertificateVerifier.calculateCertificateDigest`, the digest that ECDSA operator sets sign."""
    return _typed_data_digest(
        domain_separator, hash_words(ECDSA_CERTIFICATE, reference_timestamp, message_hash)
    )


def key_registration_digest(
    registrar: Address, chain_id: ChainId, operator: Address, operator_set: OperatorSetId, key_data: bytes
) -> Digest:
    """Return the EIP-712 digest that a BLS key signs to prove its ownership to `KeyRegistrar`."""
    domain = _domain_separator(EIGENLAYER_DOMAIN_NAME, EIGENLAYER_DOMAIN_VERSION, chain_id, registrar)
    struct = hash_words(
        BN254_KEY_REGISTRATION, operator, operator_set.avs, operator_set.number, keccak(key_data)
    )
    return _typed_data_digest(domain, struct)


def ecdsa_key_registration_digest(
    registrar: Address, chain_id: ChainId, operator: Address, operator_set: OperatorSetId, key: Address
) -> Digest:
    """Return the EIP-712 digest that a secp256k1 key signs to prove its ownership to `KeyRegistrar`."""
    domain = _domain_separator(EIGENLAYER_DOMAIN_NAME, EIGENLAYER_DOMAIN_VERSION, chain_id, registrar)
    return _typed_data_digest(
        domain, hash_words(ECDSA_KEY_REGISTRATION, operator, operator_set.avs, operator_set.number, key)
    )


def observation_key_digest(operator: Address, operator_set: OperatorSetId, key: Address) -> Digest:
    """Return the digest with which a BLS key authorizes a secp256k1 key to sign the operator's observations."""
    return Digest(hash_words(OBSERVATION_KEY, operator, operator_set.key, key))


def observation_seed_digest(operator: Address, operator_set: OperatorSetId) -> Digest:
    """Return the digest whose BLS signature seeds the observation key. That signature is a secret."""
    return Digest(hash_words(OBSERVATION_SEED, operator, operator_set.key))


# ── Digests signed by secp256k1 keys (EIP-712) ────────────────────────────────────────────────────────


@lru_cache(16)  # Operators mostly observe the same value. Values can be large.
def observation_digest(
    slot: ObservationSlot, operator_set: OperatorSetId, inputs: InputsHash, value: bytes
) -> Digest:
    """Return the EIP-712 digest of an observation. `hourglass.certificate.observations` lists who may sign it."""
    struct = hash_words(
        OBSERVATION,
        operator_set.key,
        slot.execution_id,
        slot.phase_index,
        slot.attempt,
        slot.tick,
        inputs,
        keccak(value),
    )
    return _typed_data_digest(_workflow_domain_separator(slot), struct)


def proposal_digest(
    slot: Slot,
    operator_set: OperatorSetId,
    inputs: InputsHash,
    observations: Sequence[SignedObservation],
) -> Digest:
    """Return the EIP-712 digest that an aggregator signs to propose these observations in this round."""
    return proposal_digest_of_hash(slot, operator_set, inputs, observations_hash(observations))


def observations_hash(observations: Sequence[SignedObservation]) -> bytes:
    """Hash the operators and values of a proposal, in order."""
    # An agent does this in every tick, where a large set's values are often all the same.
    hashes = {value: keccak(value) for value in {observation.value for observation in observations}}
    entries = [keccak(seen.operator.rjust(WORD_BYTES, b"\0") + hashes[seen.value]) for seen in observations]
    return keccak(b"".join(entries))


def proposal_digest_of_hash(
    slot: Slot, operator_set: OperatorSetId, inputs: InputsHash, observed: bytes
) -> Digest:
    """Return `proposal_digest`, given the `observations_hash`."""
    struct = hash_words(
        PROPOSAL,
        operator_set.key,
        slot.execution_id,
        slot.phase_index,
        slot.attempt,
        slot.tick,
        slot.round,
        inputs,
        observed,
    )
    return _typed_data_digest(_workflow_domain_separator(slot), struct)


def series_proposal_digest(
    slot: Slot,
    operator_set: OperatorSetId,
    inputs: InputsHash,
    ticks: int,
    certified: Sequence[tuple[Tick, Round, bytes]],
) -> Digest:
    """Return the EIP-712 digest that an aggregator signs to propose a series.

    `ticks` is the length of the series, and `certified` lists its certified ticks as (tick, round, value).
    """
    struct = hash_words(
        SERIES_PROPOSAL,
        operator_set.key,
        slot.execution_id,
        slot.phase_index,
        slot.attempt,
        slot.round,
        inputs,
        ticks,
        hash_words(*(hash_words(tick, round, keccak(value)) for tick, round, value in certified)),
    )
    return _typed_data_digest(_workflow_domain_separator(slot), struct)


def approval_digest(slot: ObservationSlot | Slot) -> Digest:
    """Compute `WorkflowStateMachine.getApprovalDigest`, which the approvers of a MULTI_SIG condition sign."""
    struct = hash_words(TRIGGER_APPROVAL, slot.execution_id, slot.phase_index, slot.attempt)
    return _typed_data_digest(_workflow_domain_separator(slot), struct)


def approval_typed_data(slot: ObservationSlot | Slot) -> dict[str, object]:
    """Return the EIP-712 typed data of `approval_digest`, in the format of `eth_signTypedData_v4`."""

    def members(**types: str) -> list[dict[str, str]]:
        return [{"name": name, "type": kind} for name, kind in types.items()]

    return {
        "types": {
            "EIP712Domain": members(
                name="string", version="string", chainId="uint256", verifyingContract="address"
            ),
            "TriggerApproval": members(executionId="bytes32", phaseIndex="uint32", attempt="uint32"),
        },
        "primaryType": "TriggerApproval",
        "domain": {
            "name": DOMAIN_NAME.decode(),
            "version": DOMAIN_VERSION.decode(),
            "chainId": slot.chain_id,
            "verifyingContract": str(slot.state_machine),
        },
        "message": {
            "executionId": "0x" + slot.execution_id.hex(),
            "phaseIndex": slot.phase_index,
            "attempt": slot.attempt,
        },
    }


def _workflow_domain_separator(slot: ObservationSlot | Slot) -> bytes:
    return _domain_separator(DOMAIN_NAME, DOMAIN_VERSION, slot.chain_id, slot.state_machine)


@lru_cache(MAX_DOMAINS)
def _domain_separator(name: bytes, version: bytes, chain_id: ChainId, contract: Address) -> bytes:
    return hash_words(DOMAIN, keccak(name), keccak(version), chain_id, contract)


def _typed_data_digest(domain: bytes, struct: bytes) -> Digest:
    return Digest(HashedDigest(b"\x19\x01" + domain + struct))


# ── Identifiers ───────────────────────────────────────────────────────────────────────────────────────


def workflow_id(
    chain_id: ChainId, state_machine: Address, creator: Address, name: str, version: int
) -> WorkflowId:
    """Compute a workflow's ID, matching `WorkflowStateMachine.computeWorkflowId`."""
    return WorkflowId(hash_words(chain_id, state_machine, creator, keccak(name.encode("utf-8")), version))


def execution_id(
    chain_id: ChainId,
    state_machine: Address,
    workflow: WorkflowId,
    number: int,
    initiator: Address,
    payload: bytes,
) -> ExecutionId:
    """Compute the ID of the contract's n-th execution, counting from 1 (`PhaseDigests.executionId`).

    A reorg can give the same number to a different execution. The ID therefore also covers the initiator and the
    payload. Signatures for the two executions then have different IDs, and do not count as double-signing.
    """
    return ExecutionId(hash_words(chain_id, state_machine, workflow, number, initiator, keccak(payload)))


def phase_definition_tuple(phase: PhaseDefinition) -> tuple[object, ...]:
    """Return the contract's `PhaseDefinition` as an ABI tuple. `phase_options_tuple` encodes the options."""
    return (
        phase.name,
        int(phase.phase_type),
        phase.timeout_s,
        phase.dependencies,
        phase.trigger_condition,
        phase.operator_set_id,
        phase.metadata,
        phase.required_stake,
        phase.consensus_threshold,
    )


def phase_options_tuple(options: PhaseOptions) -> tuple[object, ...]:
    """The contract's `PhaseOptions`, as an ABI tuple."""
    return (
        bytes(options.avs or Address(bytes(ADDRESS_BYTES))),
        options.max_attempts,
        int(options.on_failure),
        options.fallback_phase,
        int(options.trigger_mode),
        options.skip_if_unmet,
    )


def definition_hash(definition: WorkflowDefinition) -> bytes:
    """Return the hash with which operators compare a registered definition with their own code.

    The hash is keccak256(abi.encode(name, phases)) for a definition without options or an execution timeout, and
    keccak256(abi.encode(name, phases, options, executionTimeout)) otherwise.
    """
    types = ["string", PHASE_DEFINITION_ABI + "[]"]
    values: list[object] = [definition.name, [phase_definition_tuple(phase) for phase in definition.phases]]
    if not definition.has_default_options:
        types += [PHASE_OPTIONS_ABI + "[]", "uint32"]
        values += [
            [phase_options_tuple(phase.options) for phase in definition.phases],
            definition.execution_timeout_s,
        ]
    return bytes(keccak(abi_encode(types, values)))
