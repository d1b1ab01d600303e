"""Executes the fake `Bn254AvsVerifier`'s calls and views, with the contract's check order and errors. No I/O.

A destination chain knows a table only by its snapshot, as the contract does, so a false table can sign as well.
"""

from dataclasses import replace

from hourglass.bls.curve import Backend, G1Point
from hourglass.bls.signatures import verify
from hourglass.certificate.certificates import Certificate, is_same_key
from hourglass.certificate.digests import certificate_digest, handover_id, report_message_hash
from hourglass.certificate.operator_table import root_from_proof
from hourglass.certificate.slots import report_slot
from hourglass.certificate.stake_tally import FULL_BASIS_POINTS
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.quorum_limits import OWN_TABLE_LIFETIME_S
from hourglass.chain.tables.handing_over import estimate_handover_gas
from hourglass.chain.tables.own import BN254_VERIFIER
from hourglass.chain.tables.stored import NO_SUCH_TABLE, HandoverTerms, StoredTable
from hourglass.errors import PointError
from hourglass.testing.fakes.chain.refresh_rules import (
    COMMITMENT_BYTES,
    HEADER_BYTES,
    perform_refresh,
    reimburse,
    save_set,
)
from hourglass.testing.fakes.chain.rules import require_quorum, revert_error
from hourglass.testing.fakes.chain.transitions import CallState
from hourglass.testing.fakes.chain.verifier_state import OWN_VERIFIER, StoredSet, VerifierState
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    ChainId,
    OperatorSetId,
    ReferenceTimestamp,
    Round,
    StakeWeight,
)

ROW_BYTES = 36
LOWEST_THRESHOLD = 6_666


def perform_verifier_call(call: CallState, data: bytes) -> None:
    """Execute `refresh`, `handOver` or `reset`. Raises RevertedError."""
    function, ((avs, number), *arguments) = load_contract(BN254_VERIFIER).decode_call(data)
    key = OperatorSetId(Address(avs), number)
    stake_chain = call.state.own_verifier.stake_chain
    match function:
        case "refresh" if stake_chain is None:
            perform_refresh(call, key)
        case "handOver" if stake_chain is not None:
            _hand_over(call, stake_chain, key, *arguments)
        case "reset" if stake_chain is not None:
            _reset(call, key, arguments[0], HandoverTerms(*arguments[1]))
        case "refresh" | "handOver" | "reset":
            raise revert_error("WrongChain", stake_chain or call.home.chain_id)
        case _:
            raise NotImplementedError(f"The fake verifier has no function {function}.")


def read_verifier(verifier: VerifierState, data: bytes) -> bytes:
    """Return a view's result, or nothing for a view that the fake lacks. Raises RevertedError."""
    contract = load_contract(BN254_VERIFIER)
    sets = {key.key: stored for key, stored in verifier.sets.items()}

    def find_set(avs: Address, number: int) -> StoredSet:
        return sets.get(OperatorSetId(avs, number).key, StoredSet())

    match contract.decode_call(data):
        case "latestReferenceTimestamp", (key,):
            return contract.encode_result("latestReferenceTimestamp", find_set(*key).latest)
        case "snapshotOf", (key, timestamp):
            if (table := find_set(*key).tables.get(timestamp)) is not None:
                return contract.encode_result("snapshotOf", *table)
            error = revert_error(NO_SUCH_TABLE)
            error.data = contract.encode_revert(NO_SUCH_TABLE)
            raise error
        case "handoverTerms", (set_key,):
            return contract.encode_result("handoverTerms", *sets.get(set_key, StoredSet()).terms)
        case _:
            return b""


def _hand_over(
    call: CallState, stake_chain: ChainId, key: OperatorSetId, snapshot: bytes, data: bytes
) -> None:
    stored = call.state.own_verifier.sets.get(key, StoredSet())
    certificate = _decode_certificate(data)
    if certificate.reference_timestamp != stored.latest:
        raise revert_error("OtherHandover")
    if len(snapshot) < HEADER_BYTES:
        raise revert_error("MalformedSnapshot")
    identifier = handover_id(OWN_VERIFIER, key, int.from_bytes(snapshot[:4]))
    slot = report_slot(stake_chain, stored.terms.reports, identifier, ReferenceTimestamp(stored.latest))
    if certificate.message_hash != report_message_hash(slot.in_round(Round(0)), snapshot):
        raise revert_error("OtherHandover")
    _require_unexpired(stored.latest, call.now)
    signers = stored.tables[stored.latest]
    signed = _verify_certificate(certificate, signers, call.home.backend)
    require_quorum([signed], [StakeWeight(signers.total_weight)], stored.terms.threshold)
    table = _receive(call, key, stored, snapshot)
    fields = {"setKey": key.key, "referenceTimestamp": table.timestamp, "snapshot": snapshot}
    call.log(BN254_VERIFIER, OWN_VERIFIER, "TableHandedOver", **fields, certificate=data)
    call.gas_used = estimate_handover_gas(table.rows)
    if key.avs == call.home.avs:
        reimburse(call)


def _reset(call: CallState, key: OperatorSetId, snapshot: bytes, terms: HandoverTerms) -> None:
    if call.sender != call.home.admin:
        raise revert_error("NotOwner", call.home.admin)
    if not terms.min_stake:
        raise revert_error("NoMinimumStake")
    if not LOWEST_THRESHOLD <= terms.threshold <= FULL_BASIS_POINTS:
        raise revert_error("HandoverThresholdOutOfRange", LOWEST_THRESHOLD, terms.threshold)
    table = _receive(call, key, StoredSet(terms=terms), snapshot)
    call.log(
        BN254_VERIFIER,
        OWN_VERIFIER,
        "TablesReset",
        setKey=key.key,
        referenceTimestamp=table.timestamp,
        terms=terms,
    )


def _receive(call: CallState, key: OperatorSetId, stored: StoredSet, snapshot: bytes) -> StoredTable:
    table = StoredTable(snapshot, ReferenceTimestamp(stored.latest), call.block.number)
    if len(snapshot) != HEADER_BYTES + table.rows * ROW_BYTES + COMMITMENT_BYTES:
        raise revert_error("MalformedSnapshot")
    _require_unexpired(table.timestamp, call.now)
    if table.total_weight < stored.terms.min_stake:
        raise revert_error("RequiredStakeNotMet", stored.terms.min_stake, table.total_weight)
    if table.timestamp <= stored.latest:
        raise revert_error("TableUpdateStale")
    if table.timestamp > call.now:
        raise revert_error("TableInFuture", table.timestamp)
    save_set(
        call, key, replace(stored, latest=table.timestamp, tables={**stored.tables, table.timestamp: table})
    )
    return table


def _require_unexpired(timestamp: int, now: int) -> None:
    if now > timestamp + OWN_TABLE_LIFETIME_S:
        raise revert_error("CertificateStale")


def _decode_certificate(data: bytes) -> Certificate:
    try:
        certificate = Certificate.decode(data)
    except ValueError as error:
        raise revert_error("PaddedProof") from error
    if certificate.encode() != data:
        raise revert_error("PaddedProof")
    return certificate


def _verify_certificate(certificate: Certificate, table: StoredTable, backend: Backend) -> StakeWeight:
    """Return the signed stake, as `verifyCertificate` does."""
    commitment = table.snapshot[-COMMITMENT_BYTES:]
    keys = [
        G1Point(int.from_bytes(commitment[WORD_BYTES:-WORD_BYTES]), int.from_bytes(commitment[-WORD_BYTES:]))
    ]
    signed = table.total_weight
    previous = -1
    for witness in certificate.non_signer_witnesses:
        index = witness.operator_index
        proof = witness.operator_info_proof
        if index <= previous:
            raise revert_error("NonSignerIndicesNotSorted")
        if index >= table.rows:
            raise revert_error("InvalidOperatorIndex")
        if len(proof) % WORD_BYTES:
            raise revert_error("InvalidProofLength")
        has_depth = len(proof) == (table.rows - 1).bit_length() * WORD_BYTES
        if (
            not has_depth
            or root_from_proof(witness.operator_info.leaf(), index, proof) != commitment[:WORD_BYTES]
        ):
            raise revert_error("VerificationFailed")
        keys.append(-witness.operator_info.pubkey)
        signed -= witness.operator_info.weights[0]
        previous = index
    digest = certificate_digest(certificate.reference_timestamp, certificate.message_hash)
    try:
        for point in (keys[0], certificate.signature):
            point.check()
        certificate.apk.check(backend)
    except PointError as error:
        raise revert_error("VerificationFailed") from error
    is_signed = verify(certificate.apk, digest, certificate.signature, backend)
    if not is_signed or not is_same_key(backend.g1_sum(keys), certificate.apk, backend):
        raise revert_error("VerificationFailed")
    return StakeWeight(signed)
