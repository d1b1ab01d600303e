"""Searches a transaction for the proofs of a feed's values, and verifies them. The calldata may be hostile."""

import asyncio
from collections.abc import Collection
from dataclasses import dataclass, field
from itertools import islice

from hourglass.bls.curve import Backend
from hourglass.certificate.certification import signers_of
from hourglass.certificate.stake_tally import quorum_reached
from hourglass.certificate.submitted_ticks import FeedSource, SubmittedTick, find_ticks
from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.submitted_certificate import decode_verified_certificate, find_certificates
from hourglass.chain.port import Chain
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.feed_events import (
    FeedValue,
    values_in,
)
from hourglass.reasons import RETRYABLE_RPC_REASONS
from hourglass.workflow.identifiers import (
    Address,
    BasisPoints,
    ReferenceTimestamp,
    TxHash,
)

MAX_CALLDATA_BYTES = 2**18
"""Maximum number of bytes that are searched in a transaction's calldata, and again in its trace."""
MAX_PROOFS = 128
"""Maximum number of calls that are searched there, and of proofs that are decoded in each."""
MAX_CERTIFICATES = 8
"""Maximum number of certificates that are verified there."""


@dataclass
class ProofSearch:
    """The search for the proofs of one feed's values in one transaction."""

    source_chain: Chain
    backend: Backend
    source: FeedSource
    threshold: BasisPoints
    values: Collection[FeedValue]
    proofs: dict[FeedValue, SubmittedTick] = field(default_factory=dict)
    """The values that a quorum has signed."""

    async def run(self, chain: EvmChain, transaction: TxHash, feed: Address) -> None:
        """Search the calldata, and then the trace if the endpoint has one. Raises ChainError."""
        await self._search([await chain.calldata_of(transaction) or b""])
        if len(self.proofs) < len(self.values):
            await self._search([data for to, data in await chain.calls_of(transaction) if to == feed])

    async def _search(self, calls: list[bytes]) -> None:
        bytes_left = MAX_CALLDATA_BYTES
        checks_left = MAX_CERTIFICATES
        for call in calls[:MAX_PROOFS]:
            if not (data := call[:bytes_left]):
                continue
            bytes_left -= len(data)
            for tick, covered in await asyncio.to_thread(self._find_candidates, data):
                for timestamp, encoded in islice(find_certificates(data, tick.message_hash), checks_left):
                    if covered <= self.proofs.keys():
                        break
                    checks_left -= 1
                    if await self._has_quorum(tick, timestamp, encoded):
                        self.proofs |= dict.fromkeys(covered, tick)

    def _find_candidates(self, data: bytes) -> list[tuple[SubmittedTick, set[FeedValue]]]:
        ticks = islice(find_ticks(data, [self.source]), MAX_PROOFS)
        return [(tick, values_in(tick.proof).intersection(self.values)) for tick in ticks]

    async def _has_quorum(self, tick: SubmittedTick, timestamp: ReferenceTimestamp, encoded: bytes) -> bool:
        try:
            table = await self.source_chain.operator_table(self.source.operator_set, timestamp)
        except ChainError as error:
            if error.reason in RETRYABLE_RPC_REASONS:
                raise
            return False
        certificate = await asyncio.to_thread(
            decode_verified_certificate, encoded, tick.message_hash, table, self.backend
        )
        signers = set(signers_of(certificate, table)) if certificate else set()
        return bool(signers) and quorum_reached(table.weight_of(signers), table.total_weights, self.threshold)


async def is_invented(source_chain: Chain, tick: SubmittedTick) -> bool:
    """Return True if the proof's attempt cannot have been open at the value's time. Raises ChainError."""
    time = tick.proof.signed.time
    head = await source_chain.head()
    view = await source_chain.phase(tick.execution_id, tick.source.phase_index)
    # An endpoint that is behind the value's time may lack the attempt's start.
    if view is None:
        return head.timestamp >= time
    return view.as_of >= time and not (0 < tick.proof.attempt <= view.attempt and time <= view.deadline)
