"""Collects operators' signatures of cross-chain reports and handovers, and aggregates them into certificates.

The aggregator publishes a request, and repeats it with backoff until the signers' stake reaches the threshold. It then
verifies the aggregate signature once. If that check fails, it logs and drops the invalid signatures and continues.

Only recent certificates are cached, in memory. Operators resend their journaled signatures, so a certificate can be
rebuilt at any time.
"""

import asyncio
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field, replace

import structlog

from aggregator.timing import TimingConfig
from hourglass.bls.curve import Backend
from hourglass.bus.port import Bus
from hourglass.certificate.certification import AnyCertificate, AnyTable, BadSignatures, read_signature
from hourglass.certificate.digests import message_hash
from hourglass.certificate.slots import ObservationSlot
from hourglass.certificate.stake_tally import Tally, TallyOutcome, exclude_faulty_signers
from hourglass.common.backoff import Backoff
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import BusError, ChainError, PointError
from hourglass.reasons import Reason, reason_by_code
from hourglass.runtime.batch_verifier import BatchVerifier
from hourglass.workflow.identifiers import Address, BasisPoints, Digest, MessageHash
from messages.subjects import subject_of
from messages.types import AnyReportRequest, Attestation, Observation, Refusal, ReportRequest
from messages.wire import encode

CERTIFY_TIMEOUT_S = 60.0
"""Seconds to wait for a quorum to sign one report. After a timeout, the caller tries again later."""
LATE_SIGNATURE_GRACE_S = 0.5
"""Grace period for late signatures after quorum is reached. Each non-signer adds gas to on-chain verification."""
MAX_BACKOFF_FACTOR = 8
"""Maximum interval between repeated requests, as a multiple of the initial interval."""
MAX_CACHED_CERTIFICATES = 256
"""Maximum number of cached report certificates. The cache lets a failed delivery be retried without new signatures."""

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class CertifiedReport:
    """A cross-chain report and the certificate of the quorum that signed it."""

    report: bytes
    certificate: AnyCertificate
    threshold: int = 0
    """The share of the stake, in basis points, for which the signatures were collected."""


@dataclass(slots=True)
class _SignatureCollection:
    """The state of signature collection for one report."""

    request: AnyReportRequest
    table: AnyTable
    tally: Tally
    reports_by_digest: dict[Digest, tuple[MessageHash, bytes]] = field(default_factory=dict)
    refusals: dict[Address, Reason] = field(default_factory=dict)
    invalid_signers: set[Address] = field(default_factory=set)
    """Operators that have already sent an invalid signature for this report."""
    wakeup: asyncio.Event = field(default_factory=asyncio.Event)
    finished: asyncio.Event = field(default_factory=asyncio.Event)

    def missing_signers(self) -> tuple[Address, ...]:
        """Return the operators that have not sent a signature."""
        return tuple(
            operator.address
            for operator in self.table.operators
            if operator.address not in self.tally.counted_signers
        )

    def add_attestation(self, message: Attestation) -> Reason | None:
        """Add the signature to the tally. Return the rejection reason, or None."""
        slot = message.slot
        if slot.round or message.operator_set != self.request.operator_set:
            return Reason.WRONG_OPERATOR_SET if not slot.round else Reason.WRONG_ROUND
        if message.reference_timestamp != self.table.reference_timestamp:
            return Reason.WRONG_REFERENCE_TIMESTAMP
        if len(message.result) > slot.kind.max_result_bytes:
            return Reason.RESULT_TOO_LARGE
        signed_hash = message_hash(slot, message.operator_set, message.inputs_hash, message.result)
        digest = self.table.digest(signed_hash)
        try:
            signature = read_signature(self.table, message.signature)
        except PointError as error:
            return error.reason
        outcome = self.tally.add(message.operator, digest, slot.round, signature)
        if outcome is TallyOutcome.NOT_A_MEMBER:
            return Reason.NOT_A_MEMBER
        if outcome in (TallyOutcome.COUNTED, TallyOutcome.CONFLICTING):
            self.reports_by_digest[digest] = signed_hash, message.result
            self.refusals.pop(message.operator, None)
            self.wakeup.set()
        return None

    def add_refusal(self, message: Refusal) -> None:
        """Record the reason code of an operator's refusal to sign."""
        if self.table.index_of(message.operator) is not None:
            self.refusals[message.operator] = reason_by_code(message.reason_code) or Reason.UNKNOWN_MESSAGE

    def describe_progress(self) -> str:
        """Describe the share of stake that has signed, and the refusals, for use in an error message."""
        total = self.table.total_weights[0]
        signed = max((self.tally.stake_of(digest)[0] for digest in self.reports_by_digest), default=0)
        refusal_counts = Counter(reason.code for reason in self.refusals.values())
        refusal_summary = ", ".join(f"{count} × {code}" for code, count in refusal_counts.most_common())
        if isinstance(self.request, ReportRequest):
            subject = f"the report to chain {self.request.chain_id}"
        else:
            subject = f"the handover to the table at {self.request.successor}"
        share = f"{100 * signed / total:.0f} % of the stake signed {subject}"
        return f"{share}. Refusals: {refusal_summary}." if refusal_summary else f"{share}."


@dataclass(slots=True)
class ReportSignatures:
    """Collects and caches report certificates for one aggregator. Must only be used from the event loop."""

    bus: Bus
    backend: Backend
    checks: BatchVerifier
    pace: Callable[[], TimingConfig]
    _collections: dict[ObservationSlot, _SignatureCollection] = field(default_factory=dict)
    _certificates: BoundedCache[ObservationSlot, CertifiedReport] = field(
        default_factory=lambda: BoundedCache(MAX_CACHED_CERTIFICATES)
    )

    async def certify(
        self, request: AnyReportRequest, table: AnyTable, threshold: BasisPoints
    ) -> CertifiedReport:
        """Request signatures and return the certified report. Raises `ChainError(QUORUM_NOT_REACHED)` on timeout."""
        slot = request.slot
        while slot in self._collections:
            await self._collections[slot].finished.wait()
        # All destination chains share a handover's slot, and each has a threshold of its own.
        if slot in self._certificates and self._certificates[slot].threshold >= threshold:
            return self._certificates[slot]
        collection = self._collections[slot] = _SignatureCollection(request, table, Tally(table, threshold))
        try:
            async with asyncio.timeout(CERTIFY_TIMEOUT_S):
                certified = await self._collect_signatures(collection)
        except TimeoutError as error:
            raise ChainError(Reason.QUORUM_NOT_REACHED, collection.describe_progress()) from error
        finally:
            del self._collections[slot]
            collection.finished.set()
        self._certificates[slot] = certified
        return certified

    def list_tables(self) -> list[AnyTable]:
        """Return the operator tables whose signatures are being collected."""
        return [collection.table for collection in self._collections.values()]

    def receive(self, message: Attestation | Observation | Refusal) -> Reason | None:
        """Route an agent's response to the matching collection. Return the rejection reason, or None if accepted."""
        if isinstance(message, Observation):
            return Reason.UNKNOWN_MESSAGE
        slot = message.slot if isinstance(message, Refusal) else message.slot.observation_slot
        collection = self._collections.get(slot)
        if collection is None:
            return Reason.LATE if slot in self._certificates else Reason.PHASE_NOT_OPEN
        if isinstance(message, Refusal):
            collection.add_refusal(message)
            return None
        return collection.add_attestation(message)

    async def _collect_signatures(self, collection: _SignatureCollection) -> CertifiedReport:
        """Repeat the request with exponential backoff until a quorum's signatures form a valid certificate."""
        clock = asyncio.get_running_loop().time
        solicit_s = self.pace().solicit_s
        backoff = Backoff(solicit_s, MAX_BACKOFF_FACTOR * solicit_s)
        next_request_at = 0.0
        while True:
            if clock() >= next_request_at:
                await self._publish_request(collection)
                next_request_at = clock() + backoff.next_delay_s()
            if (
                collection.tally.quorum_digest() is not None
                and (certified := await self._certify(collection)) is not None
            ):
                return certified
            await _wait_for_wakeup(collection.wakeup, next_request_at - clock())

    async def _publish_request(self, collection: _SignatureCollection) -> None:
        missing = collection.missing_signers()
        request = replace(collection.request, wanted=missing if collection.tally.counted_signers else ())
        try:
            await self.bus.publish(str(subject_of(request)), encode(request))
        except BusError as error:
            log.info("operators were not asked for a report", reason=error.reason.code, detail=error.detail)

    async def _certify(self, collection: _SignatureCollection) -> CertifiedReport | None:
        """Build a certificate from the signatures and verify it.

        If some signatures are invalid, the method logs and removes them, and returns None.
        """
        until = asyncio.get_running_loop().time() + LATE_SIGNATURE_GRACE_S
        while (
            set(collection.missing_signers()) - collection.invalid_signers
            and (left_s := until - asyncio.get_running_loop().time()) > 0
        ):
            await _wait_for_wakeup(collection.wakeup, left_s)
        digest = collection.tally.quorum_digest()
        if digest is None:
            return None
        signed_hash, report = collection.reports_by_digest[digest]
        signed = collection.tally.signatures_of(digest)
        signatures = exclude_faulty_signers(
            signed, collection.invalid_signers, collection.table, collection.tally.threshold
        )
        certified = await self.checks.certify(collection.table, signed_hash, signatures, self.backend)
        if not isinstance(certified, BadSignatures):
            return CertifiedReport(report, certified, collection.tally.threshold)
        collection.invalid_signers.update(certified.operators)
        for operator in certified.operators:
            collection.tally.remove_signature(operator, digest)
            collection.refusals[operator] = Reason.INVALID_SIGNATURE
            log.warning(Reason.INVALID_SIGNATURE.summary, operator=str(operator), reason="invalid_signature")
        if not certified.operators:
            # The signers' public keys sum to zero. Only an additional signer can change that, so wait for one.
            await _wait_for_wakeup(collection.wakeup, self.pace().solicit_s)
        return None


async def _wait_for_wakeup(wakeup: asyncio.Event, timeout_s: float) -> None:
    """Wait until the event is set or the timeout expires, then clear the event."""
    try:
        async with asyncio.timeout(max(0.0, timeout_s)):
            await wakeup.wait()
    except TimeoutError:
        return
    finally:
        wakeup.clear()
