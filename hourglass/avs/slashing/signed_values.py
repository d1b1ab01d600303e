"""Finds a certified result, tick or report in calldata, verifies its certificate, and lists its signers.

Certificates are verified against the operator table's keys, because the on-chain verifier rejects a stale table.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from secrets import token_bytes
from typing import Any

from hourglass.avs.slashing.offences import Kind, Liable, find_excuse, kind_of_result, rule_of
from hourglass.avs.slashing.tick_liability import choose_terms
from hourglass.bls.signatures import COEFFICIENT_BYTES, default_backend
from hourglass.certificate import digests
from hourglass.certificate.certification import AnyTable, signers_of
from hourglass.certificate.phase_certificates import PhaseCertificate, decode_bitmap
from hourglass.certificate.slots import ObservationSlot, Slot, report_slot
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.certificate.submitted_ticks import FeedSource, SubmittedTick, find_ticks
from hourglass.certificate.ticks import TickScope, decode_alarm_tick, has_quorum, verify_tick_signatures
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import SELECTOR_BYTES, declare_functions
from hourglass.chain.encoding.submitted_certificate import (
    FIELDS_OFFSET,
    MAX_TIMESTAMP,
    decode_verified_certificate,
    find_certificates,
)
from hourglass.chain.port import PhaseView
from hourglass.common.keccak import keccak
from hourglass.errors import HourglassError
from hourglass.extensions.delivery.contracts.feed_events import (
    FeedIdentity,
    FeedValue,
    read_versions,
    values_in,
)
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.definition import PhaseDefinition, RegisteredWorkflow
from hourglass.workflow.encoding import abi
from hourglass.workflow.execution.state import PhaseStatus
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
    TxHash,
)
from hourglass.workflow.streams.latest import StreamValue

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


@dataclass(frozen=True, slots=True)
class Signable:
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
    """True for a report or a handover that repeats what the source chain has."""
    time: ChainTime | None = None
    """The time at which a tick claims that its value held, or the timestamp of a handover's table."""
    definition_hash: bytes = b""
    """The definition hash that a tick signs, if any."""
    feed_values: frozenset[FeedValue] = frozenset()
    """The values that a feed could take from a tick's proofs."""
    transaction: TxHash | None = None
    """The transaction in which a destination chain accepted a handover."""


@dataclass(frozen=True, slots=True)
class SignedValue:
    """A value whose certificate is valid."""

    claim: Signable
    table: AnyTable
    signers: tuple[Address, ...]
    orphaned_block: bytes | None = None
    """The hash of the block that a tick's signers claim to have read, if a reorg has removed that block."""

    @property
    def excuse(self) -> str | None:
        """The reason why these signers cannot be slashed even if the value is false.

        Anyone can wrap a few signatures from the bus in a certificate, and a data source may have misled those few.
        """
        claim = self.claim
        table = self.table
        threshold = self.claim.threshold
        weights = [table.operator(signer).weights for signer in self.signers]
        signed = [StakeWeight(sum(column)) for column in zip(*weights, strict=True)]
        if not quorum_reached(signed, table.total_weights, threshold):
            return f"its signers have less than the threshold of {threshold / 100:g}% of the stake"
        if claim.is_confirmed:
            original = "operator table" if claim.kind is Kind.HANDOVER else "result"
            return f"the {claim.kind} repeats the source chain's {original}"
        return find_excuse(claim.kind, claim.phase, self.orphaned_block)

    def with_liable_signers(self) -> SignedValue:
        """Return the signature that a ruling on this value is about: for an alarm, that of its tick if it is valid.

        The checks are among those that an agent makes before it signs an alarm, so no honest agent fails them.
        """
        claim = self.claim
        table = self.table
        if rule_of(claim.kind).liable is not Liable.TICK_SIGNERS:
            return self
        assert claim.attempt is not None, "only a result contains a tick"
        tick = decode_alarm_tick(claim.value)
        scope = TickScope(*claim.attempt, table, claim.threshold)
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

    def merge(self, other: Findings) -> Findings:
        """Return the outcome of both searches."""
        return Findings(self.values | other.values, self.failures + other.failures)

    def narrow(self, price: int | None, emitted: set[FeedValue]) -> Findings:
        """Keep the ticks that prove a value with this price among `emitted`. None and an empty set match anything."""
        if price is None and not emitted:
            return self
        kept = {}
        for message_hash, signed in self.values.items():
            values = signed.claim.feed_values & emitted if emitted else signed.claim.feed_values
            if values := frozenset(value for value in values if price in (None, value.price)):
                kept[message_hash] = replace(signed, claim=replace(signed.claim, feed_values=values))
        # A decoy that cannot be checked must not block a value that was asked for.
        return Findings(kept, [] if kept else self.failures)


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
    feed: FeedIdentity | None = None
    """A feed that identifies a tick's stream, in place of `stream` and `payload`."""

    async def find(self, *calls: bytes) -> Findings:
        """Return every validly signed value in stream proofs, or in calldata that may wrap the submitting calls."""
        by_key: dict[tuple[MessageHash, ReferenceTimestamp], SignedValue] = {}
        claimed: dict[MessageHash, Signable] = {}
        failures: list[Exception] = []
        data = b"".join(calls)
        for claims in await self._candidates(calls):
            with record_failures(failures):
                async for claim in claims:
                    values = claim.feed_values | claimed.get(claim.message_hash, claim).feed_values
                    claimed[claim.message_hash] = replace(claim, feed_values=values)
        if self.stream is None and self.feed is None and _has_proof(calls[0]):
            failures.append(
                invalid_config_error("A tick's proof does not name its workflow: pass --workflow or --feed.")
            )
        for claim in claimed.values():
            for timestamp, certificate in find_certificates(data, claim.message_hash):
                with record_failures(failures):
                    if signed := await self._verify(claim, timestamp, certificate):
                        key = signed.claim.message_hash, signed.table.reference_timestamp
                        signers = {*signed.signers, *by_key.get(key, signed).signers}
                        by_key[key] = replace(signed, signers=tuple(sorted(signers)))
        # A message may be signed under several tables. The latest one with liable signers leaves the most time.
        ranked = sorted(by_key.values(), key=lambda cert: (not cert.excuse, cert.table.reference_timestamp))
        return Findings({signed.claim.message_hash: signed for signed in ranked}, failures)

    async def _verify(
        self, claim: Signable, timestamp: ReferenceTimestamp, certificate: bytes
    ) -> SignedValue | None:
        table = await self.chain.operator_table(claim.operator_set, timestamp)
        verified = decode_verified_certificate(certificate, claim.message_hash, table, default_backend())
        if verified and (signers := signers_of(verified, table)):
            return SignedValue(claim, table, tuple(signers)).with_liable_signers()
        return None

    async def _candidates(self, calls: tuple[bytes, ...]) -> list[AsyncIterator[Signable]]:
        """Return the claims of each part of the data that looks like a submission."""
        sources, versions = await self._read_streams()
        candidates = [
            self._tick_claims(tick, versions) for data in calls for tick in find_ticks(data, sources)
        ]
        for data in calls if self.feed is None else ():
            for function, arguments in _find_submissions(data):
                if function == "submitPhaseResult":
                    candidates.append(self._result_claims(*arguments[:-1]))
                elif function.startswith("deliver"):
                    candidates.append(self._report_claims(*arguments[-2:]))
        return candidates

    async def _read_streams(self) -> tuple[set[FeedSource], list[RegisteredWorkflow]]:
        """Return the streams that a tick may belong to, and the versions of their workflow."""
        chain = self.chain
        stream = self.stream
        if self.feed is not None:
            return {self.feed.source}, await read_versions(chain, self.feed.source)
        if stream is None:
            return set(), []
        name = chain.chain_id, chain.state_machine, stream.creator, keccak(stream.definition.name.encode())

        def source_of(workflow: RegisteredWorkflow, index: PhaseIndex) -> FeedSource:
            return FeedSource(*name, index, keccak(self.payload), workflow.operator_set(index))

        versions = [*await read_versions(chain, source_of(stream, PhaseIndex(0))), stream]
        return {
            source_of(workflow, PhaseIndex(number))
            for workflow in versions
            for number, phase in enumerate(workflow.definition.phases)
            if phase.is_stream
        }, versions

    async def _result_claims(
        self, execution: ExecutionId, index: PhaseIndex, round: Round, result: bytes
    ) -> AsyncIterator[Signable]:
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
            yield Signable(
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

    async def _tick_claims(
        self, tick: SubmittedTick, versions: list[RegisteredWorkflow]
    ) -> AsyncIterator[Signable]:
        source = tick.source
        signed = tick.proof.signed
        named = await self.chain.workflow(source.workflow_id(tick.proof.version))
        terms = choose_terms(
            tick, [*versions, named] if named else versions, self.feed.threshold if self.feed else None
        )
        yield Signable(
            terms.kind,
            tick.execution_id,
            source.phase_index,
            signed.value,
            source.operator_set,
            terms.threshold,
            tick.message_hash,
            terms.phase,
            time=signed.time,
            definition_hash=signed.definition_hash,
            feed_values=frozenset(values_in(tick.proof)),
        )

    async def _report_claims(self, encoded: bytes, certificate: bytes) -> AsyncIterator[Signable]:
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
        claim = Signable(Kind.REPORT, execution, index, result, key, threshold, MessageHash(b""))
        view = await self._find_reported_phase(certified)
        base_id = digests.report_id(key, report)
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
        view = await self.chain.phase(execution, index)
        whole = await self.chain.execution(execution)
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
def record_failures(failures: list[Exception]) -> Iterator[None]:
    """Record an error and go on. Forgers can put a decoy in the signed bytes, where the arbiter cannot remove it."""
    try:
        yield
    except (HourglassError, ValueError, OverflowError) as error:
        failures.append(error)


def _has_proof(data: bytes) -> bool:
    """Return True if the data looks like a stream proof, or like a feed's update."""
    is_update = any(function.startswith("update") for function, _ in _find_submissions(data))
    return is_update or any(proof.tick for proof in StreamProof.decode_leniently(data))


def _find_submissions(data: bytes) -> Iterator[tuple[str, tuple[Any, ...]]]:
    for signature in SUBMISSIONS:
        declared = declare_functions(signature)
        selector = keccak(signature.encode())[:SELECTOR_BYTES]
        start = -1
        while (start := data.find(selector, start + 1)) >= 0:
            with suppress(ValueError):
                yield declared.decode_call(data[start:])
