"""Runs signer calls in threads, so that the event loop never blocks on the disk.

Calls that arrive while the signer is busy form the next batch, which runs in one thread with one journal commit. Under
load, one fsync therefore serves many phases. Calls that depend on a remote process are not batched, and each gets its
own thread.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from agent.signer.port import OperatorSigner

BATCH_WINDOW_S = 0.01
"""Maximum time that a batch of signer calls waits for more calls to join. Calls in one batch share a journal commit,
which saves CPU time.
"""


_SignerCall = tuple[Callable[..., Any], tuple[Any, ...], asyncio.Future[Any]]
"""A signer method, its arguments, and the future that receives the result."""


@dataclass(slots=True)
class _ExpectedCalls:
    """Counts the in-flight phases that are expected to call the signer soon."""

    count: int = 0

    def __enter__(self) -> None:
        self.count += 1

    def __exit__(self, *_: object) -> None:
        self.count -= 1


@dataclass(slots=True)
class SigningQueue:
    """Batches an agent's calls to its signer. Must be used only from the event loop."""

    _expected: _ExpectedCalls = field(default_factory=_ExpectedCalls)
    _waiting: list[_SignerCall] = field(default_factory=list)
    _is_busy: bool = False
    _batch_timer: asyncio.TimerHandle | None = None

    def expect_signing_call(self) -> AbstractContextManager[None]:
        """Mark a phase as about to call the signer, so that the next batch waits briefly for it."""
        return self._expected

    async def submit[*Ts, T](self, signer: OperatorSigner, call: Callable[[*Ts], T], *arguments: *Ts) -> T:
        """Run a signer method in a thread and return its result. Exceptions are propagated."""
        if signer.is_remote:
            return await asyncio.to_thread(call, *arguments)
        result: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        self._waiting.append((call, arguments, result))
        if not self._is_busy:
            self._schedule_batch(signer)
        return await result

    def _schedule_batch(self, signer: OperatorSigner) -> None:
        if self._batch_timer is not None:
            if self._expected.count:
                return
            self._batch_timer.cancel()
        # Start no earlier than the next loop iteration, so that other calls from this iteration join the batch.
        delay_s = BATCH_WINDOW_S if self._expected.count else 0.0
        self._batch_timer = asyncio.get_running_loop().call_later(delay_s, self._start_batch, signer)

    def _start_batch(self, signer: OperatorSigner) -> None:
        self._batch_timer = None
        self._is_busy = True
        batch = self._waiting
        self._waiting = []
        work = asyncio.get_running_loop().run_in_executor(None, _run_batch, signer, batch)
        work.add_done_callback(partial(self._resolve_batch, signer, batch))

    def _resolve_batch(
        self, signer: OperatorSigner, batch: Sequence[_SignerCall], work: asyncio.Future[list[Any]]
    ) -> None:
        if work.cancelled():  # the loop is closing
            return
        for (_, _, waiting), result in zip(batch, work.result(), strict=True):
            if waiting.done():
                continue
            if isinstance(result, Exception):
                waiting.set_exception(result)
            else:
                waiting.set_result(result)
        self._is_busy = False
        if self._waiting:
            self._schedule_batch(signer)


def _run_batch(signer: OperatorSigner, batch: Sequence[_SignerCall]) -> list[Any]:
    """Run a batch of calls in one journal transaction. Each element of the result is a return value or an exception."""
    try:
        with signer.transaction():
            return [_run_call(call, arguments) for call, arguments, _ in batch]
    except Exception as error:
        # The commit failed, so no signature may be released. Fail every call.
        return [error for _ in batch]


def _run_call(call: Callable[..., Any], arguments: tuple[Any, ...]) -> Any:
    try:
        return call(*arguments)
    except Exception as error:
        return error
