"""The state that all Byzantine nodes share: pooled keys, and honest signatures seen so far.

Byzantine nodes never hold an honest node's key.
"""

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from random import Random
from typing import NamedTuple

from agent.rules.checks import observation_slot_of
from agent.signer.signer import OperatorKeys
from hourglass.bls.curve import G1Point
from hourglass.certificate.certificates import certify
from hourglass.certificate.certification import AnyCertificate, AnyTable
from hourglass.certificate.digests import (
    SignedObservation,
    certificate_digest,
    ecdsa_certificate_digest,
    inputs_hash,
    message_hash,
    observation_digest,
)
from hourglass.certificate.ecdsa import EcdsaSigner
from hourglass.certificate.ecdsa_table import EcdsaCertificate, EcdsaOperatorTable, certify_ecdsa
from hourglass.certificate.observations import ObservationKey
from hourglass.certificate.phase_certificates import CertifiedTick, PhaseCertificate, encode_bitmap
from hourglass.certificate.slots import ContractKind, ObservationSlot, Slot, phase_slot
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.chain.transactions.account import Account
from hourglass.devtools.simulator.adversary.moves import Mutation, Mutator
from hourglass.errors import DecodeError
from hourglass.testing.fakes.chain.ledger import ECDSA_DOMAIN_SEPARATOR, Ledger
from hourglass.workflow.identifiers import (
    Address,
    BasisPoints,
    ExecutionId,
    InputsHash,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    Round,
)
from hourglass.workflow.streams.series import alarm_plan_of
from messages.subjects import subject_of
from messages.types import (
    Attestation,
    Observation,
    PhaseRequest,
    Proposal,
    SeriesProposal,
    ShortProposal,
    TickCertificate,
    proposal_signing_digest,
)
from messages.wire import Message, decode, encode

Outgoing = list[tuple[str, bytes]]
"""A list of (subject, encoded message) pairs to publish."""
RESIGN_PROBABILITY = 0.85
"""Fraction of mutated messages that are re-signed. The rest exercise the receivers' signature checks."""


class Claim(NamedTuple):
    """All fields that an attestation's signature covers."""

    slot: Slot
    operator_set: OperatorSetId
    inputs_hash: InputsHash
    reference_timestamp: ReferenceTimestamp
    result: bytes

    @classmethod
    def from_attestation(cls, signed: Attestation) -> Claim:
        """Return the signed fields of an attestation as a `Claim`."""
        terms = signed.operator_set, signed.inputs_hash, signed.reference_timestamp
        return cls(signed.slot, *terms, signed.result)


@dataclass(slots=True)
class Coalition:
    """The shared state of the Byzantine operators and the Byzantine aggregator."""

    ledger: Ledger
    operators: Mapping[Address, OperatorKeys]
    aggregator: Account | None
    mutator: Mutator
    random: Random
    observations: dict[ObservationSlot, dict[Address, Observation]] = field(
        default_factory=lambda: defaultdict(dict)
    )
    _attested: dict[tuple[ExecutionId, PhaseIndex], dict[Claim, dict[Address, bytes]]] = field(
        default_factory=lambda: defaultdict(dict)
    )
    _own_signatures: dict[tuple[Address, Claim], bytes] = field(default_factory=dict)

    def record_message(self, data: bytes) -> None:
        """Record a well-formed, validly signed message from any node for later use in attacks."""
        self.mutator.record_message(data)
        match decode(data):
            case Attestation(slot=slot) as signed:
                claims = self._attested[slot.execution_id, slot.phase_index]
                claims.setdefault(Claim.from_attestation(signed), {})[signed.operator] = signed.signature
            case Observation() as observed:
                self.observations[observed.slot][observed.operator] = observed
            case _:
                pass

    def mutate_message(self, subject: str, data: bytes) -> tuple[Outgoing, list[Mutation]]:
        """Mutate a message and usually re-sign it. Return the messages to send (none if dropped) and the mutations."""
        changed, plays = self.mutator.mutate(data)
        if changed is None:
            return [], plays
        try:
            message = decode(changed)
        except DecodeError:
            return [(subject, changed)], plays
        if self.random.random() < RESIGN_PROBABILITY:
            message = self.re_sign_message(message, frozenset(name for play in plays for name in play.path))
        return encode_outgoing(message), plays

    # ── Signatures ────────────────────────────────────────────────────────────────────────────────────

    def re_sign_message(self, message: Message, mutated: frozenset[str] = frozenset()) -> Message:
        """Recompute the hashes, signatures and certificates of a mutated message, using the Byzantine nodes' keys.

        `mutated` holds the names of the mutated fields. A hash or signature that was itself mutated stays as it is.
        """
        match message:
            case PhaseRequest():
                return self._recompute_inputs(self._rebuild_certificates(message, mutated), mutated)
            case _ if mutated & {"signature", "signers"}:
                return message
            case Attestation():
                signature = self._sign(message.operator, Claim.from_attestation(message))
                return message if signature is None else replace(message, signature=signature)
            case Observation():
                return replace(message, observation=self._re_sign_observation(message, message.observation))
            case TickCertificate():
                return replace(message, certified=self._rebuild_tick(message, message.certified))
            case Proposal():
                observations = tuple(
                    self._re_sign_observation(message, signed) for signed in message.observations
                )
                changed = replace(self._rebuild_certificates(message, mutated), observations=observations)
                return self._re_sign_proposal(changed, mutated)
            case ShortProposal() if (table := self.find_attempt_table(message.slot)) is not None:
                full = self._re_sign_proposal(message.expand(table), mutated)
                return replace(message, aggregator=full.aggregator, signature=full.signature)
            case SeriesProposal():
                ticks = tuple(self._rebuild_tick(message, tick) for tick in message.certified)
                return self._re_sign_proposal(replace(message, certified=ticks), mutated)
            case _:
                return message

    def find_attempt_table(self, slot: ObservationSlot | Slot) -> AnyTable | None:
        """Return the operator table of the phase's latest attempt, or None if the chain has no such attempt."""
        state = self.ledger.latest_block.state
        execution = state.executions.get(slot.execution_id)
        started = None if execution is None else execution.phase(slot.phase_index).started
        return None if started is None else state.table(started.operator_set, started.reference_timestamp)

    def _sign(self, operator: Address, claim: Claim) -> bytes | None:
        keys = self.operators.get(operator)
        if keys is None or claim.operator_set not in (*keys.bls, *keys.ecdsa):
            return None
        if (operator, claim) not in self._own_signatures:
            signed_hash = message_hash(claim.slot, claim.operator_set, claim.inputs_hash, claim.result)
            if claim.operator_set in keys.bls:
                digest = certificate_digest(claim.reference_timestamp, signed_hash)
                signature = keys.bls[claim.operator_set].sign(digest).to_bytes()
            else:
                digest = ecdsa_certificate_digest(
                    ECDSA_DOMAIN_SEPARATOR, claim.reference_timestamp, signed_hash
                )
                signature = keys.ecdsa[claim.operator_set].sign(digest)
            self._own_signatures[operator, claim] = signature
        return self._own_signatures[operator, claim]

    def _re_sign_observation(
        self, message: Observation | Proposal, signed: SignedObservation
    ) -> SignedObservation:
        keys = self.operators.get(signed.operator)
        if keys is None:
            return signed
        slot = observation_slot_of(message.slot) if isinstance(message, Proposal) else message.slot
        operator_set = message.operator_set
        key: EcdsaSigner | ObservationKey | None = keys.account or keys.ecdsa.get(operator_set)
        if key is None and operator_set in keys.bls:
            key = ObservationKey.derive(keys.bls[operator_set], keys.operator, operator_set)
        digest = observation_digest(slot, operator_set, message.inputs_hash, signed.value)
        return signed if key is None else replace(signed, signature=key.sign(digest))

    def _re_sign_proposal(
        self, proposal: Proposal | SeriesProposal, mutated: frozenset[str]
    ) -> Proposal | SeriesProposal:
        if self.aggregator is None:
            return proposal
        sender = proposal.aggregator if "aggregator" in mutated else self.aggregator.address
        phases = self.ledger.latest_block.state.phases_of(proposal.slot.execution_id)
        until = any(map(alarm_plan_of, phases[proposal.slot.phase_index :][:1]))
        signature = self.aggregator.sign(proposal_signing_digest(proposal, until=until))
        return replace(proposal, aggregator=sender, signature=signature)

    def _recompute_inputs(self, request: PhaseRequest, mutated: frozenset[str]) -> PhaseRequest:
        """Make a mutated request consistent again, with a probability of 50%.

        The dependency results are copied from the request's certificates, and the inputs hash is recomputed.
        """
        if "inputs_hash" in mutated or self.random.random() < 0.5:
            return request
        results = request.dependency_results
        if "dependency_results" not in mutated:
            claimed = {certified.phase_index: certified.result for certified in request.certified or ()}
            results = tuple((index, claimed.get(index, result)) for index, result in results)
        inputs = inputs_hash(request.payload, results, request.trigger_data)
        return replace(request, dependency_results=results, inputs_hash=inputs)

    # ── Certificates ──────────────────────────────────────────────────────────────────────────────────

    def certifiable_claims(
        self, execution_id: ExecutionId, phase_index: PhaseIndex, threshold: BasisPoints
    ) -> list[Claim]:
        """List the results of a phase or task for which the attacker can build a certificate. The honest and Byzantine
        signatures together must reach a quorum.
        """
        claims = []
        for claim, signatures in self._attested[execution_id, phase_index].items():
            table = self._find_operator_table(claim)
            if table is not None:
                signed = table.weight_of({*signatures, *self.operators})
                if quorum_reached(signed, table.total_weights, threshold):
                    claims.append(claim)
        return claims

    def certifiable_reports(self, threshold: BasisPoints) -> list[Claim]:
        """List the results' reports and the handovers for which the attacker can build a certificate."""
        return [
            claim
            for key, claims in self._attested.items()
            if any(claim.slot.kind is ContractKind.REPORT for claim in claims)
            for claim in self.certifiable_claims(*key, threshold)
        ]

    def build_certificate(self, claim: Claim) -> AnyCertificate | None:
        """Build a certificate from all available signatures, even if they fall short of a quorum. Return None if the
        operator table is unknown.
        """
        table = self._find_operator_table(claim)
        if table is None:
            return None
        signed_hash = message_hash(claim.slot, claim.operator_set, claim.inputs_hash, claim.result)
        collected = self._collect_signatures(claim)
        signatures = {
            operator: operator_signature
            for operator, operator_signature in collected.items()
            if operator in table.members
        }
        if not signatures:
            return EcdsaCertificate(claim.reference_timestamp, signed_hash, b"")
        if isinstance(table, EcdsaOperatorTable):
            return certify_ecdsa(table, signed_hash, signatures)
        points = {operator: G1Point.from_bytes(signature) for operator, signature in signatures.items()}
        return certify(table, signed_hash, points, self.ledger.home.backend)

    def certified_tick(self, claim: Claim) -> CertifiedTick | None:
        """Build a certified tick from the signatures that are available for the claim."""
        table = self._find_operator_table(claim)
        certificate = self.build_certificate(claim)
        if table is None or certificate is None:
            return None
        signers = self._collect_signatures(claim)
        indices = [index for index in map(table.index_of, signers) if index is not None]
        signed = encode_bitmap(indices, len(table.operators)), certificate.signature_bytes
        return CertifiedTick(claim.slot.tick, claim.slot.round, claim.result, *signed)

    def _collect_signatures(self, claim: Claim) -> dict[Address, bytes]:
        seen = self._attested[claim.slot.execution_id, claim.slot.phase_index].get(claim, {})
        own = {operator: self._sign(operator, claim) for operator in self.operators}
        return seen | {operator: signature for operator, signature in own.items() if signature is not None}

    def _find_operator_table(self, claim: Claim) -> AnyTable | None:
        return self.ledger.latest_block.state.table(claim.operator_set, claim.reference_timestamp)

    def _build_claim(
        self, execution_id: ExecutionId, index: PhaseIndex, round: Round, result: bytes
    ) -> Claim | None:
        """Build a `Claim` for this result from the phase's on-chain parameters.

        If the phase has not started, its speculative parameters are used.
        """
        execution = self.ledger.latest_block.state.executions.get(execution_id)
        home = self.ledger.home
        started = None if execution is None else execution.phase(index).started
        if started is not None:
            slot = phase_slot(home.chain_id, home.state_machine, started).in_round(round)
            return Claim(slot, started.operator_set, started.inputs_hash, started.reference_timestamp, result)
        known = next(reversed(self._attested[execution_id, index]), None)
        return None if known is None else known._replace(slot=known.slot._replace(round=round), result=result)

    def _rebuild_certificates[Speculative: (PhaseRequest, Proposal)](
        self, message: Speculative, mutated: frozenset[str]
    ) -> Speculative:
        if not message.certified or "certificate" in mutated or not mutated & {"certified", "slot"}:
            return message

        def recertify(certified: PhaseCertificate) -> PhaseCertificate:
            claim = self._build_claim(message.slot.execution_id, *certified[:3])
            certificate = None if claim is None else self.build_certificate(claim)
            return certified if certificate is None else certified._replace(certificate=certificate.encode())

        return replace(message, certified=tuple(map(recertify, message.certified)))

    def _rebuild_tick(self, message: TickCertificate | SeriesProposal, tick: CertifiedTick) -> CertifiedTick:
        claim = self._build_claim(message.slot.execution_id, message.slot.phase_index, tick.round, tick.value)
        if claim is None:
            return tick
        return self.certified_tick(claim._replace(slot=claim.slot._replace(tick=tick.tick))) or tick


def encode_outgoing(*messages: Message) -> Outgoing:
    """Encode messages for the bus."""
    return [(str(subject_of(message)), encode(message)) for message in messages]


def corrupt_result(result: bytes) -> bytes:
    """Return the wrong result on which all Byzantine nodes agree."""
    return result[:-1] + bytes([result[-1] ^ 1]) if result else b"\x01"
