"""Batch-verifies certificates that are ready at the same time. A batch of four takes little longer than one.

One batch runs at a time, and certificates that arrive meanwhile form the next batch. If a batch fails, each of its
certificates is verified separately, so the search for invalid signers does not block the queue.
"""

import asyncio
import secrets
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from hourglass.bls.curve import Backend
from hourglass.bls.signatures import COEFFICIENT_BYTES
from hourglass.certificate.certificates import Certificate
from hourglass.certificate.certification import (
    AnyCertificate,
    AnyTable,
    BadSignatures,
    Signature,
    UnverifiedSignatures,
    certify_batch,
    certify_or_find_bad_signers,
)
from hourglass.certificate.operator_table import OperatorTable
from hourglass.certificate.phase_certificates import CertifiedTick
from hourglass.certificate.ticks import (
    ScopedTick,
    TickScope,
    verify_tick_signatures,
    verify_ticks_across_scopes,
)
from hourglass.workflow.identifiers import Address, MessageHash

MAX_BATCH_SIZE = 32
"""The maximum number of certificates per batch, which bounds the latency of the first certificate."""


@dataclass(slots=True)
class _Queue[T, R]:
    """A queue of certificates waiting for the next batch verification."""

    check: Callable[[Sequence[T], Backend, bytes], Sequence[R] | None]
    """The batch verification function, run in a thread. It returns one result per item, or None if any is invalid."""
    _waiting: list[tuple[T, asyncio.Future[R | None]]] = field(default_factory=list)
    _is_busy: bool = False

    async def verify(self, item: T, backend: Backend) -> R | None:
        """Verify an item in the next batch. Return its result, or None if any item in the batch is invalid."""
        loop = asyncio.get_running_loop()
        result: asyncio.Future[R | None] = loop.create_future()
        self._waiting.append((item, result))
        if not self._is_busy:
            self._is_busy = True
            # Defer to the next loop iteration, so that other callers can join the batch.
            loop.call_soon(self._start_batch, backend)
        return await result

    def _start_batch(self, backend: Backend) -> None:
        batch = self._waiting[:MAX_BATCH_SIZE]
        self._waiting = self._waiting[MAX_BATCH_SIZE:]
        entropy = secrets.token_bytes(len(batch) * COEFFICIENT_BYTES)
        items = [item for item, _ in batch]
        work = asyncio.get_running_loop().run_in_executor(None, self.check, items, backend, entropy)
        work.add_done_callback(partial(self._finish_batch, [result for _, result in batch], backend))

    def _finish_batch(
        self,
        waiting: Sequence[asyncio.Future[R | None]],
        backend: Backend,
        done: asyncio.Future[Sequence[R] | None],
    ) -> None:
        failed = done.cancelled() or done.exception() is not None
        verified = None if failed else done.result()
        results: Sequence[R | None] = verified or [None] * len(waiting)
        for future, result in zip(waiting, results, strict=True):
            if not future.done():
                future.set_result(result)
        self._is_busy = bool(self._waiting)
        if self._is_busy:
            self._start_batch(backend)


def _verify_ticks(ticks: Sequence[ScopedTick], backend: Backend, entropy: bytes) -> Sequence[bool] | None:
    return [True] * len(ticks) if verify_ticks_across_scopes(ticks, backend, entropy) else None


@dataclass(slots=True)
class BatchVerifier:
    """A node's batch verifier for certificates and ticks. Use it from a single event loop."""

    _results: _Queue[UnverifiedSignatures, Certificate] = field(default_factory=lambda: _Queue(certify_batch))
    _ticks: _Queue[ScopedTick, bool] = field(default_factory=lambda: _Queue(_verify_ticks))

    async def certify(
        self,
        table: AnyTable,
        message_hash: MessageHash,
        signatures: Mapping[Address, Signature],
        backend: Backend,
    ) -> AnyCertificate | BadSignatures:
        """Run `certify_or_find_bad_signers`, batching the BN254 verification with other concurrent calls."""
        if isinstance(table, OperatorTable):
            certificate = await self._results.verify((table, message_hash, signatures), backend)
            if certificate is not None:
                return certificate
        return await asyncio.to_thread(
            certify_or_find_bad_signers, table, message_hash, signatures, backend, secrets.token_bytes
        )

    async def verify_tick_signatures(
        self, ticks: Sequence[CertifiedTick], scope: TickScope, backend: Backend
    ) -> bool:
        """Verify the ticks' signatures. A single tick is batched with ticks of other phases."""
        if len(ticks) == 1 and await self._ticks.verify((ticks[0], scope), backend):
            return True
        entropy = secrets.token_bytes(COEFFICIENT_BYTES * len(ticks))
        return await asyncio.to_thread(verify_tick_signatures, ticks, scope, backend, entropy)
