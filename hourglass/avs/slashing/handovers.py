"""Finds the handovers of a destination chain that the stake chain's operators signed, and compares their tables.

A certificate is verified against the stake chain's table, so a handover that only invented keys signed accuses nobody.
Events are the evidence, because they survive both a wrapped call and a reset.
"""

from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import NamedTuple

from hourglass.avs.slashing.offences import Kind
from hourglass.avs.slashing.signed_values import Findings, Signable, SignedValue, record_failures
from hourglass.bls.signatures import default_backend
from hourglass.certificate.certification import signers_of
from hourglass.certificate.digests import handover_id, report_message_hash
from hourglass.certificate.slots import report_slot
from hourglass.chain.block_time import first_block_since, require_block
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.slashing import SEARCH_SPAN
from hourglass.chain.encoding.codec import SELECTOR_BYTES, load_contract
from hourglass.chain.encoding.submitted_certificate import decode_verified_certificate
from hourglass.chain.endpoints.block_ranges import search_in_ranges
from hourglass.chain.port import ChainLog
from hourglass.chain.tables.own import BN254_VERIFIER
from hourglass.chain.tables.refreshing import open_own_verifiers
from hourglass.chain.tables.stored import HandoverTerms, VerifierAtBlock
from hourglass.common.timestamps import format_timestamp
from hourglass.errors import ChainError, RefusedError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import (
    ADDRESS_BYTES,
    WORD_BYTES,
    Address,
    BlockNumber,
    ChainTime,
    MessageHash,
    OperatorSetId,
    ReferenceTimestamp,
    Round,
)

HANDED_OVER = "TableHandedOver"
RESET = "TablesReset"


async def find_handovers(
    source: EvmChain, destination: EvmChain, logs: Sequence[ChainLog], calldata: bytes
) -> Findings:
    """Return the true and the false handovers in a transaction's logs, or else in its calldata."""
    contract = load_contract(BN254_VERIFIER)
    is_logged = any(log.topics[:1] == (contract.event_topic(HANDED_OVER),) for log in logs)
    failures: list[Exception] = []
    if source.chain_id != destination.chain_id and (is_logged or contract.selector("handOver") in calldata):
        with record_failures(failures):
            return await (await _Search.open(source, destination)).find_in_transaction(logs, calldata)
    return Findings({}, failures)


async def find_false_handovers(source: EvmChain, destination: EvmChain, block: int) -> Findings:
    """Return the false handovers up to a block, for as far back as evidence can be slashed. Raises ChainError.

    Forgers can put any number of further handovers, true or false, between the operators' and this block.
    """
    return await (await _Search.open(source, destination)).find_false_until(block)


class _Handover(NamedTuple):
    verifier: Address
    operator_set: OperatorSetId
    snapshot: bytes
    certificate: bytes
    log: ChainLog | None
    """The event, or None for a call that the chain may not have accepted."""

    @property
    def timestamp(self) -> int:
        return int.from_bytes(self.snapshot[:4])

    @property
    def signed_under(self) -> ReferenceTimestamp:
        return ReferenceTimestamp(int.from_bytes(self.certificate[WORD_BYTES : 2 * WORD_BYTES]))


@dataclass(frozen=True, slots=True)
class _Search:
    """Searches one destination chain. Every method may raise ChainError."""

    source: EvmChain
    destination: EvmChain
    verifiers: dict[Address, VerifierAtBlock]
    """The AVS's own verifiers on the stake chain. It is empty with EigenLayer's tables."""
    finalized_at: int = 0
    """The timestamp of a finalized block of the stake chain. No further table can get that or an earlier timestamp."""

    @classmethod
    async def open(cls, source: EvmChain, destination: EvmChain) -> _Search:
        """Pin the stake chain's state against which tables are compared."""
        if not (own := await open_own_verifiers(source)):
            return cls(source, destination, {})
        finalized = await require_block(source, await source.finalized_block_number())
        # A head that is read after the finalized block descends from it.
        head = await source.head()
        if head.number < finalized.number:
            detail = f"The head block {head.number} is older than the finalized block {finalized.number}."
            raise ChainError(Reason.ENDPOINT_LAGS, detail)
        verifiers = {verifier.address: VerifierAtBlock(source, verifier.address, head) for verifier in own}
        return cls(source, destination, verifiers, finalized.timestamp)

    async def find_in_transaction(self, logs: Sequence[ChainLog], calldata: bytes) -> Findings:
        """Implement `find_handovers`."""
        logged = list(self._decode_logs(logs))
        findings = await self._examine(logged or self._decode_calls(calldata))
        if logged and not findings.values and not findings.failures:
            error = RefusedError(
                Reason.EVIDENCE_VOID, "The handover was not signed under a table of the stake chain."
            )
            error.advice = f"To find the false handover that led to it, pass its block, {logs[0].block}."
            findings.failures.append(error)
        return findings

    async def find_false_until(self, block: int) -> Findings:
        """Implement `find_false_handovers`."""
        if not self.verifiers:
            return Findings({}, [])
        last = await require_block(self.destination, block)
        first = await first_block_since(self.destination, last, last.timestamp - int(SEARCH_SPAN.seconds))
        topics = (load_contract(BN254_VERIFIER).event_topic(HANDED_OVER),)
        read = partial(self.destination.logs_matching, tuple(self.verifiers), topics)
        logs = [log async for _, page in search_in_ranges(read, first, last.number) for log in page]
        by_set: dict[tuple[Address, OperatorSetId], list[_Handover]] = {}
        for handover in self._decode_logs(logs):
            by_set.setdefault((handover.verifier, handover.operator_set), []).append(handover)
        candidates = []
        for (verifier, operator_set), handovers in by_set.items():
            # The requests grow with the stake chain's tables, and not with the forgers' handovers.
            oldest = min(handover.signed_under for handover in handovers)
            tables = await self.verifiers[verifier].read_tables_after(operator_set, max(oldest - 1, 0))
            snapshots = {table.timestamp: table.snapshot for table in tables}
            candidates += [
                handover
                for handover in handovers
                if handover.signed_under in snapshots or handover.signed_under > self.finalized_at
                if snapshots.get(ReferenceTimestamp(handover.timestamp)) != handover.snapshot
            ]
        return await self._examine(candidates)

    async def _examine(self, handovers: Iterable[_Handover]) -> Findings:
        values: dict[MessageHash, SignedValue] = {}
        failures: list[Exception] = []
        for handover in handovers:
            with record_failures(failures):
                if signed := await self._verify(handover):
                    # After a reset to the same table, other signers can hand over to the same snapshot again.
                    first = values.get(signed.claim.message_hash, signed)
                    signers = tuple(sorted({*first.signers, *signed.signers}))
                    values[signed.claim.message_hash] = replace(first, signers=signers)
        return Findings(values, failures)

    async def _verify(self, handover: _Handover) -> SignedValue | None:
        """Return a handover with its signers, or None unless the keys of a genuine table signed it."""
        operator_set = handover.operator_set
        verifier = self.verifiers[handover.verifier]
        if not await verifier.read_latest_timestamp(operator_set):
            return None  # The set has the other curve.
        if await verifier.read_table(operator_set, handover.signed_under) is None:
            self._require_finalized(handover.signed_under)
            return None
        table = await self.source.operator_table(operator_set, handover.signed_under)
        terms = await self._read_terms(handover)
        identifier = handover_id(handover.verifier, operator_set, handover.timestamp)
        slot = report_slot(self.source.chain_id, terms.reports, identifier, handover.signed_under)
        message_hash = report_message_hash(slot.in_round(Round(0)), handover.snapshot)
        verified = decode_verified_certificate(handover.certificate, message_hash, table, default_backend())
        if verified is None or not (signers := signers_of(verified, table)):
            return None
        genuine = await verifier.read_table(operator_set, handover.timestamp)
        is_true = genuine is not None and genuine.snapshot == handover.snapshot
        if not is_true:
            self._require_finalized(handover.timestamp)
        claim = Signable(
            Kind.HANDOVER,
            slot.execution_id,
            slot.phase_index,
            handover.snapshot,
            operator_set,
            terms.threshold,
            message_hash,
            is_confirmed=is_true,
            time=ChainTime(handover.timestamp),
            transaction=handover.log.tx_hash if handover.log else None,
        )
        return SignedValue(claim, table, tuple(sorted(signers)))

    def _require_finalized(self, timestamp: int) -> None:
        """Raise ChainError if the endpoint may lack a genuine table only because it lags, or follows a fork."""
        if timestamp > self.finalized_at:
            error = ChainError(
                Reason.TABLE_NOT_FINAL,
                f"The table of {format_timestamp(timestamp)} cannot be judged yet, because the stake chain's endpoint "
                f"has finalized only the blocks until {format_timestamp(self.finalized_at)}.",
            )
            error.advice = "Retry in 20 minutes, or use an endpoint that does not lag."
            raise error

    async def _read_terms(self, handover: _Handover) -> HandoverTerms:
        """Return the terms under which the chain accepted a handover. Without an event, the current terms count."""
        current = await VerifierAtBlock.at_head(self.destination, handover.verifier)
        if (log := handover.log) is None:
            return await current.read_terms(handover.operator_set)
        # The search for the last reset can cover the chain's whole life, so it runs only after a later reset.
        later = self._search_resets(handover, log.block, current.block.number)
        if not any([_precedes(log, reset) async for reset in later]):
            return await current.read_terms(handover.operator_set)
        async for reset in self._search_resets(handover, 0, log.block):
            if _precedes(reset, log):
                event = load_contract(BN254_VERIFIER).event(list(reset.topics), reset.data)
                assert event is not None, "the search selects this event"
                return HandoverTerms(*event[1]["terms"])
        error = ChainError(
            Reason.TABLE_UNAVAILABLE,
            f"The endpoint of chain {self.destination.chain_id} lacks the event of the last reset before block "
            f"{log.block}, which has the handover's threshold.",
        )
        error.advice = "Use an endpoint that keeps all logs."
        raise error

    async def _search_resets(self, handover: _Handover, first: int, last: int) -> AsyncIterator[ChainLog]:
        """Yield the resets of a handover's operator set, beginning with the latest."""
        topics = load_contract(BN254_VERIFIER).event_topic(RESET), handover.operator_set.key
        read = partial(self.destination.logs_matching, handover.verifier, topics)
        async for _, logs in search_in_ranges(read, BlockNumber(first), BlockNumber(last), newest_first=True):
            for log in reversed(logs):
                yield log

    def _decode_logs(self, logs: Iterable[ChainLog]) -> Iterator[_Handover]:
        contract = load_contract(BN254_VERIFIER)
        for log in logs:
            # Any other contract could emit a handover that never happened.
            if log.emitter in self.verifiers and log.topics[:1] == (contract.event_topic(HANDED_OVER),):
                event = contract.event(list(log.topics), log.data)
                assert event is not None, "the topic selects this event"
                key = log.topics[1]
                operator_set = OperatorSetId(
                    Address(key[:ADDRESS_BYTES]), int.from_bytes(key[ADDRESS_BYTES:])
                )
                yield _Handover(log.emitter, operator_set, event[1]["snapshot"], event[1]["certificate"], log)

    def _decode_calls(self, data: bytes) -> Iterator[_Handover]:
        contract = load_contract(BN254_VERIFIER)
        start = -SELECTOR_BYTES
        while (start := data.find(contract.selector("handOver"), start + SELECTOR_BYTES)) >= 0:
            with suppress(ValueError):
                operator_set, snapshot, certificate = contract.decode_arguments("handOver", data[start:])
                for verifier in self.verifiers:
                    yield _Handover(verifier, OperatorSetId(*operator_set), snapshot, certificate, None)


def _precedes(log: ChainLog, other: ChainLog) -> bool:
    return (log.block, log.log_index) < (other.block, other.log_index)
