"""Finds a certified result, tick or report in calldata, verifies its certificate, and lists its signers.

Certificates are verified against the operator table's keys, because the on-chain verifier rejects a stale table.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from secrets import token_bytes
from typing import Any

from hourglass.avs.offences import Kind, Liable, find_excuse, kind_of_result, kinds_of, rule_of
from hourglass.bls.signatures import COEFFICIENT_BYTES, default_backend
from hourglass.certificate import digests
from hourglass.certificate.certification import AnyTable, signers_of
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.certificate.slots import ObservationSlot, Slot, report_slot
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.certificate.stream_proofs import StreamProof, StreamSource
from hourglass.certificate.ticks import (
    TickScope,
    decode_alarm_tick,
    decode_bitmap,
    has_quorum,
    verify_tick_signatures,
)
from hourglass.chain.client import EvmChain
from hourglass.chain.codec import SELECTOR_BYTES, declare_functions
from hourglass.chain.port import PhaseView
from hourglass.chain.submitted_certificate import decode_verified_certificate
from hourglass.common.keccak import keccak
from hourglass.errors import HourglassError
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow import abi
from hourglass.workflow.definition import PhaseDefinition, RegisteredWorkflow
from hourglass.workflow.execution import PhaseStatus
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    Attempt,
    BasisPoints,
    ChainTime,
    ExecutionId,
    InputsHash,
    MessageHash,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    Round,
    StakeWeight,
    Tick,
)
from hourglass.workflow.streams import StreamValue

SUBMISSIONS = (
    "submitPhaseResult(bytes32,uint32,uint32,bytes,bytes)",
    "update(bytes)",
    "updateFeed(address,address,bytes)",
    "updatePriceFeeds(bytes[])",
    "updatePriceFeedsIfNecessary(bytes[],bytes32[],uint64[])",
    "deliver(bytes,bytes)",
    "deliverReport(address,bytes,bytes)",
)
"""The functions that take a certificate for a result, a tick or a report."""
REPORT_ABI = (
    "(uint256,(address,uint32,uint40,uint24),bool,"
    "(bytes32,uint64,bytes32,address,bytes,uint32,address,uint64,uint32,uint64,bytes,bytes))"
)
"""Reads the workflow's name as bytes. Contracts accept invalid UTF-8, with which forgers could hide a report."""
FIELDS_OFFSET = WORD_BYTES.to_bytes(WORD_BYTES)
"""The first word of a certificate's standard encoding."""
MAX_TIMESTAMP = 2**32 - 1


@dataclass(frozen=True, slots=True)
class Claim:
    """A value that a certificate may sign."""

    kind: Kind
    execution_id: ExecutionId
    phase_index: PhaseIndex
    value: bytes
    operator_set: OperatorSetId
    threshold: BasisPoints
    message_hash: MessageHash
    phase: PhaseDefinition | None = None
    """The definition of a result's or a tick's phase."""
    attempt: tuple[ObservationSlot, InputsHash] | None = None
    """A result's attempt and inputs, which the attempt's ticks also sign."""
    is_confirmed: bool = False
    """True for a report that repeats what the source chain has."""
    time: ChainTime | None = None
    """The time at which a tick claims that its value held."""


@dataclass(frozen=True, slots=True)
class SignedValue:
    """A value whose certificate is valid."""

    claim: Claim
    table: AnyTable
    signers: tuple[Address, ...]
    orphaned_block: bytes | None = None
    """The hash of the block that a tick's signers claim to have read, if a reorg has removed that block."""

    @property
    def excuse(self) -> str | None:
        """The reason why these signers cannot be slashed even if the value is false.

        Anyone can wrap a few signatures from the bus in a certificate, and a data source may have misled those few.
        """
        claim, table, threshold = self.claim, self.table, self.claim.threshold
        weights = [table.operator(signer).weights for signer in self.signers]
        signed = [StakeWeight(sum(column)) for column in zip(*weights, strict=True)]
        if not quorum_reached(signed, table.total_weights, threshold):
            return f"its signers have less than the threshold of {threshold / 100:g}% of the stake"
        if claim.is_confirmed:
            return "the report repeats the source chain's result"
        return find_excuse(claim.kind, claim.phase, self.orphaned_block)

    def with_liable_signers(self) -> "SignedValue":
        """Return the signature that a ruling on this value is about: for an alarm, that of its tick if it is valid.

        The checks are among those that an agent makes before it signs an alarm, so no honest agent fails them.
        """
        claim, table = self.claim, self.table
        if rule_of(claim.kind).liable is not Liable.TICK_SIGNERS:
            return self
        assert claim.attempt is not None, "only a result contains a tick"
        tick, scope = decode_alarm_tick(claim.value), TickScope(*claim.attempt, table, claim.threshold)
        if not (
            tick.tick
            and has_quorum(tick, scope)
            and verify_tick_signatures([tick], scope, default_backend(), token_bytes(COEFFICIENT_BYTES))
        ):
            return replace(self, claim=replace(claim, kind=Kind.UNCERTIFIED_ALARM))
        indices = decode_bitmap(tick.signers, len(table.operators)) or ()
        signed = StreamValue.decode(tick.value)
        return SignedValue(
            replace(claim, value=signed.value, time=signed.time, message_hash=scope.message_hash(tick)),
            table,
            tuple(sorted(table.operators[index].address for index in indices)),
        )

    def ruling_id(self, operator: Address) -> bytes:
        """Return the evidence ID of a ruling against a signer. Each signature has one ID, and so one penalty."""
        return bytes(keccak(b"false result" + self.claim.message_hash + operator))


@dataclass(frozen=True, slots=True)
class Findings:
    """The outcome of a search for certificates."""

    values: dict[MessageHash, SignedValue]
    failures: list[Exception]
    """The errors of the calls that could not be checked. Each such call may hold another value."""


@dataclass(frozen=True, slots=True)
class CertificateSearch:
    """The context that calldata lacks."""

    chain: EvmChain
    reports: Address | None
    stream: RegisteredWorkflow | None
    """Any version of a tick's workflow. A proof names neither its workflow nor its payload."""
    payload: bytes
    accepted_quorum: Callable[[int], Awaitable[tuple[OperatorSetId, BasisPoints]]]
    """Returns the operator set and the threshold that a destination chain requires of reports."""

    async def find(self, data: bytes) -> Findings:
        """Return every validly signed value in a stream proof, or in calldata that may wrap the submitting calls."""
        found: dict[tuple[MessageHash, ReferenceTimestamp], SignedValue] = {}
        claimed: dict[MessageHash, Claim] = {}
        failures: list[Exception] = []
        for claims in self._candidates(data):
            with _recording(failures):
                async for claim in claims:
                    claimed[claim.message_hash] = claim
        for claim in claimed.values():
            for timestamp, certificate in _find_certificates(data, claim.message_hash):
                with _recording(failures):
                    if signed := await self._verify(claim, timestamp, certificate):
                        key = signed.claim.message_hash, signed.table.reference_timestamp
                        signers = {*signed.signers, *found.get(key, signed).signers}
                        found[key] = replace(signed, signers=tuple(sorted(signers)))
        # A message may be signed under several tables. The latest one with liable signers leaves the most time.
        ranked = sorted(found.values(), key=lambda each: (not each.excuse, each.table.reference_timestamp))
        return Findings({signed.claim.message_hash: signed for signed in ranked}, failures)

    async def _verify(
        self, claim: Claim, timestamp: ReferenceTimestamp, certificate: bytes
    ) -> SignedValue | None:
        table = await self.chain.operator_table(claim.operator_set, timestamp)
        verified = decode_verified_certificate(certificate, claim.message_hash, table, default_backend())
        if verified and (signers := signers_of(verified, table)):
            return SignedValue(claim, table, tuple(signers)).with_liable_signers()
        return None

    def _candidates(self, data: bytes) -> Iterator[AsyncIterator[Claim]]:
        """Yield the claims of each part of the data that looks like a submission."""
        proofs = [data]
        for function, arguments in _find_submissions(data):
            if function == "submitPhaseResult":
                yield self._result_claims(*arguments[:-1])
            elif function.startswith("deliver"):
                yield self._report_claims(*arguments[-2:])
            else:
                proofs += arguments[0] if function.startswith("updatePriceFeeds") else arguments[-1:]
        for encoded in proofs:
            for proof in StreamProof.decode_leniently(encoded):
                # Tick 0 is a phase's result, which a handler can shape like a stream's value.
                if proof.tick:
                    yield self._tick_claims(proof)

    async def _result_claims(
        self, execution: ExecutionId, index: PhaseIndex, round: Round, result: bytes
    ) -> AsyncIterator[Claim]:
        chain = self.chain
        if (view := await chain.phase(execution, index)) is None:
            return
        workflow = await chain.workflow(view.workflow_id)
        assert workflow is not None, "an execution's workflow is registered"
        phase = workflow.definition.phases[index]
        for attempt in range(1, view.attempt + 1):
            slot = Slot(
                chain.chain_id, chain.state_machine, execution, index, Attempt(attempt), Tick(0), round
            )
            signed = digests.phase_message_hash(slot, view.operator_set, view.inputs_hash, result)
            yield Claim(
                kind_of_result(phase, result),
                execution,
                index,
                result,
                view.operator_set,
                view.consensus_threshold,
                signed,
                phase,
                (slot.observation_slot, view.inputs_hash),
            )

    async def _tick_claims(self, proof: StreamProof) -> AsyncIterator[Claim]:
        if self.stream is None:
            raise invalid_config_error("A tick's proof does not name its workflow: pass --workflow.")
        origin = (
            self.chain.chain_id,
            self.chain.state_machine,
            self.stream.creator,
            self.stream.definition.name,
        )
        named = await self.chain.workflow(digests.workflow_id(*origin, proof.version))
        # A feed also accepts a version that lacks the stream, or that runs it on another operator set.
        streams = {
            (PhaseIndex(number), workflow.operator_set(PhaseIndex(number))): phase
            for workflow in (self.stream, named or self.stream)
            for number, phase in enumerate(workflow.definition.phases)
            if phase.is_stream
        }
        for (index, key), phase in streams.items():
            source, (kind, _) = StreamSource(*origin, index, self.payload, key), kinds_of(phase)
            assert kind is not None, "a stream has ticks"
            yield Claim(
                kind,
                proof.compute_execution_id(source),
                index,
                proof.signed.value,
                key,
                phase.consensus_threshold,
                proof.message_hash(source),
                phase,
                time=proof.signed.time,
            )

    async def _report_claims(self, encoded: bytes, certificate: bytes) -> AsyncIterator[Claim]:
        try:
            (report,) = abi.decode_leniently([REPORT_ABI], encoded)
        except ValueError:
            return
        if self.reports is None:
            raise invalid_config_error(
                "The network file has no `chain.reports`, which a report's hash covers."
            )
        destination, *_, certified = report
        execution, *_, index, _, _, result = certified
        key, threshold = await self.accepted_quorum(destination)
        claim = Claim(Kind.REPORT, execution, index, result, key, threshold, MessageHash(b""))
        view, base_id = await self._find_reported_phase(certified), digests.report_id(key, report)
        # Contracts that decode the certificate follow its offset, and the others ignore it.
        for reading in (certificate, FIELDS_OFFSET + certificate[WORD_BYTES:]):
            timestamp = PhaseCertificate(index, Round(0), b"", reading).claimed_result.reference_timestamp
            if timestamp > MAX_TIMESTAMP:
                continue
            for signed, definition_hash in self._report_hashes(base_id, encoded, timestamp):
                # Operators copy a report from the source chain, even if the phase's own signers were Byzantine.
                is_copy = view is not None and definition_hash in (None, view.definition_hash)
                yield replace(claim, message_hash=signed, is_confirmed=is_copy)

    def _report_hashes(
        self, base_id: bytes, encoded: bytes, timestamp: ReferenceTimestamp
    ) -> Iterator[tuple[MessageHash, bytes | None]]:
        """Yield the hash of each form of a report, and the definition hash that it signs.

        The forms are plain, with an expiry, and with a definition hash before that.
        """
        assert self.reports is not None
        expiring_id = digests.expiring_report_id(base_id, int.from_bytes(encoded[-WORD_BYTES:], "big"))
        definition_hash = encoded[-2 * WORD_BYTES : -WORD_BYTES]
        for identifier, signed_definition in (
            (base_id, None),
            (expiring_id, None),
            (digests.report_id_with_definition(expiring_id, definition_hash), definition_hash),
        ):
            slot = report_slot(self.chain.chain_id, self.reports, identifier, timestamp)
            yield digests.report_message_hash(slot.in_round(Round(0)), encoded), signed_definition

    async def _find_reported_phase(self, certified: tuple[Any, ...]) -> PhaseView | None:
        """Return the completed phase, or None unless the source chain has every fact that is certified about it.

        Only permanent facts count. An author could change the consumer or `isOwnStart` to frame the signers.
        """
        execution, number, workflow, creator, name, version, initiator, started_at, *of_phase = certified
        index, phase_started_at, payload, result = of_phase
        origin = self.chain.chain_id, self.chain.state_machine
        view, whole = await self.chain.phase(execution, index), await self.chain.execution(execution)
        is_true = (
            view is not None
            and whole is not None
            # The state machine keeps only the hash of a long result.
            and (view.status, view.result_hash) == (PhaseStatus.COMPLETED, keccak(result))
            # Consumers judge a result's age and order by these times.
            and (whole.started_at, view.started_at) == (started_at, phase_started_at)
            and (text := name.decode(errors="replace")).encode() == name
            and workflow == digests.workflow_id(*origin, creator, text, version)
            and execution == digests.execution_id(*origin, workflow, number, initiator, payload)
        )
        return view if is_true else None


@contextmanager
def _recording(failures: list[Exception]) -> Iterator[None]:
    """Record an error and go on. Forgers can put a decoy in the signed bytes, where the arbiter cannot remove it."""
    try:
        yield
    except (HourglassError, ValueError, OverflowError) as error:
        failures.append(error)


def _find_certificates(data: bytes, message_hash: MessageHash) -> Iterator[tuple[ReferenceTimestamp, bytes]]:
    """Yield everything in the data that starts like a certificate of this message, with its table's timestamp.

    A certificate's own offset is no guide. Feeds and deliveries ignore it, and the state machine follows it to any
    place in the calldata.
    """
    start = WORD_BYTES - 1
    while (start := data.find(message_hash, start + 1)) >= 0:
        fields = data[start - WORD_BYTES :]
        if (timestamp := int.from_bytes(fields[:WORD_BYTES])) <= MAX_TIMESTAMP:
            yield ReferenceTimestamp(timestamp), FIELDS_OFFSET + fields


def _find_submissions(data: bytes) -> Iterator[tuple[str, tuple[Any, ...]]]:
    for signature in SUBMISSIONS:
        declared, selector = declare_functions(signature), keccak(signature.encode())[:SELECTOR_BYTES]
        start = -1
        while (start := data.find(selector, start + 1)) >= 0:
            with suppress(ValueError):
                yield declared.decode_call(data[start:])
