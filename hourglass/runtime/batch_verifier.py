"""Checks certificates together that are ready at the same time: four take little longer than one.

Only one check is under way at a time. What becomes ready meanwhile shares the next one. Nobody waits while bad signers
are looked for: if a check fails, each of its certificates goes on alone.
"""

import asyncio
import secrets
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Generic, TypeVar

from hourglass.bls.curve import Backend
from hourglass.bls.signatures import COEFFICIENT_BYTES
from hourglass.certificate.certificates import Certificate
from hourglass.certificate.certification import (
    AnyCertificate,
    AnyTable,
    BadSignatures,
    Signature,
    Unchecked,
    certify_or_blame,
    certify_together,
)
from hourglass.certificate.operator_table import OperatorTable
from hourglass.certificate.ticks import CertifiedTick, ScopedTick, TickScope, are_all_signed, are_signed
from hourglass.workflow.identifiers import Address, MessageHash

MAX_TOGETHER = 32
"""Certificates in one check, so that the first of them does not wait long for the others."""

T = TypeVar("T")
R = TypeVar("R")


@dataclass(slots=True)
class _Queue(Generic[T, R]):
    """Certificates that wait for the next check."""

    check: Callable[[Sequence[T], Backend, bytes], Sequence[R] | None]
    """Runs in a thread, with entropy. Gives a result for each, or None if any is invalid."""
    _waiting: list[tuple[T, asyncio.Future[R | None]]] = field(default_factory=list)
    _is_busy: bool = False

    async def checked(self, one: T, backend: Backend) -> R | None:
        """The result; None if this one, or another in its check, is invalid."""
        loop = asyncio.get_running_loop()
        result: asyncio.Future[R | None] = loop.create_future()
        self._waiting.append((one, result))
        if not self._is_busy:
            self._is_busy = True
            # Not at once: others may be about to ask.
            loop.call_soon(self._begin, backend)
        return await result

    def _begin(self, backend: Backend) -> None:
        batch, self._waiting = self._waiting[:MAX_TOGETHER], self._waiting[MAX_TOGETHER:]
        entropy = secrets.token_bytes(len(batch) * COEFFICIENT_BYTES)
        asked = [one for one, _ in batch]
        work = asyncio.get_running_loop().run_in_executor(None, self.check, asked, backend, entropy)
        work.add_done_callback(partial(self._end, [result for _, result in batch], backend))

    def _end(
        self,
        waiting: Sequence[asyncio.Future[R | None]],
        backend: Backend,
        done: asyncio.Future[Sequence[R] | None],
    ) -> None:
        failed = done.cancelled() or done.exception() is not None
        made = None if failed else done.result()
        results: Sequence[R | None] = made or [None] * len(waiting)
        for future, result in zip(waiting, results, strict=True):
            if not future.done():
                future.set_result(result)
        self._is_busy = bool(self._waiting)
        if self._is_busy:
            self._begin(backend)


def _signed(ticks: Sequence[ScopedTick], backend: Backend, entropy: bytes) -> Sequence[bool] | None:
    return [True] * len(ticks) if are_all_signed(ticks, backend, entropy) else None


@dataclass(slots=True)
class SharedChecks:
    """One node's checks. Owned by the event loop."""

    _results: _Queue[Unchecked, Certificate] = field(default_factory=lambda: _Queue(certify_together))
    _ticks: _Queue[ScopedTick, bool] = field(default_factory=lambda: _Queue(_signed))

    async def certify(
        self,
        table: AnyTable,
        message_hash: MessageHash,
        signatures: Mapping[Address, Signature],
        backend: Backend,
    ) -> AnyCertificate | BadSignatures:
        """The same as `certify_or_blame`."""
        if isinstance(table, OperatorTable):
            certificate = await self._results.checked((table, message_hash, signatures), backend)
            if certificate is not None:
                return certificate
        return await asyncio.to_thread(
            certify_or_blame, table, message_hash, signatures, backend, secrets.token_bytes
        )

    async def are_signed(self, ticks: Sequence[CertifiedTick], scope: TickScope, backend: Backend) -> bool:
        """The same as the function `are_signed`. A single tick shares its check with those of other phases."""
        if len(ticks) == 1 and await self._ticks.checked((ticks[0], scope), backend):
            return True
        entropy = secrets.token_bytes(COEFFICIENT_BYTES * len(ticks))
        return await asyncio.to_thread(are_signed, ticks, scope, backend, entropy)
