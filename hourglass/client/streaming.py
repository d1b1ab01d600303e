"""Follows a stream's values, from whichever aggregator tells them first, and believes none of them.

Each value comes with its proof, which is checked against the chain: who had stake when the execution started, and what
share of it has to sign.
"""

import asyncio
import json
import time
from collections.abc import AsyncGenerator
from dataclasses import dataclass, field
from datetime import datetime
from http import HTTPStatus
from typing import TYPE_CHECKING, Generic, TypeVar

from hourglass.bls.signatures import default_backend
from hourglass.certificate.stream_proofs import StreamProof, StreamSource
from hourglass.chain.client import EvmChain
from hourglass.chain.port import PhaseView
from hourglass.client.connection import Connection
from hourglass.common.bounded_cache import BoundedCache
from hourglass.common.logger import Logger
from hourglass.errors import ConfigError, HourglassError, RefusedError
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import Attempt, ChainTime, ExecutionId, PhaseIndex
from hourglass.workflow.streams import MAX_STREAM_PAYLOAD_BYTES

if TYPE_CHECKING:
    from aiohttp import ClientSession

T = TypeVar("T")
RETRY_S = 1.0
"""Until an aggregator is asked again that has hung up, or has no value yet."""
SILENCE_S = 45.0
"""An aggregator that says nothing for so long is gone: it says at least that it has nothing new."""
MAX_LINE_BYTES = 256 * 1024
"""The longest line of an aggregator's answer."""
DATA = b"data:"
"""Before what an event says."""
LEAD_S = 60
"""How far a value's time may be ahead of the clock, as in `StreamFeed`."""
MOST_KNOWN = 64
"""Executions of which it is remembered who signs."""

log = Logger()


@dataclass(frozen=True, slots=True)
class Streamed(Generic[T]):
    """One value of a stream. A quorum of stake has signed it for its time."""

    value: T
    time: datetime
    """The second that it is of."""
    count: int
    """How many values its execution has had with this one, at least."""
    proof: bytes
    """What a contract takes: `StreamFeed.update(proof)`."""

    def __str__(self) -> str:
        """Time and value, in one line."""
        return f"{self.time:%Y-%m-%d %H:%M:%S} UTC  {self.value!r}"


@dataclass(slots=True)
class StreamChecks:
    """Checks proofs of one phase's values by the chain alone."""

    chain: EvmChain
    registered: RegisteredWorkflow
    phase_index: PhaseIndex
    payload: bytes
    _views: BoundedCache[tuple[ExecutionId, Attempt], PhaseView] = field(
        default_factory=lambda: BoundedCache(MOST_KNOWN)
    )

    async def check(self, proof: StreamProof) -> None:
        """Raises RefusedError(CERTIFICATE_REJECTED) for a value that the operators have not signed, and ChainError."""
        chain, workflow, index = self.chain, self.registered, self.phase_index
        named = chain.chain_id, chain.state_machine, workflow.creator, workflow.definition.name
        source = StreamSource(*named, index, self.payload, workflow.operator_set(index))
        execution = proof.execution(source)
        view = await self._view(execution, proof.attempt)
        table = await chain.operator_table(view.operator_set, view.reference_timestamp)
        await asyncio.to_thread(proof.check, source, table, view.consensus_threshold, default_backend())
        required, total = workflow.definition.phases[index].required_stake, table.total_weights[0]
        if total < required:
            detail = f"Its operator table holds {total:,} stake, and the phase requires {required:,}."
            raise RefusedError(Reason.CERTIFICATE_REJECTED, detail)
        await self._check_time(proof.signed.time, view)

    async def _check_time(self, signed_at: ChainTime, view: PhaseView) -> None:
        """Reject a time after the attempt's deadline, or in the future.

        The state machine pins a table only if it lasts until the deadline, so operators who have left cannot sign a
        current value in an old execution. Readers take only later values, so a future time would block honest ones.
        """
        if signed_at > view.deadline:
            detail = f"Its time {signed_at} is after its execution's deadline, {view.deadline}."
            raise RefusedError(Reason.CERTIFICATE_REJECTED, detail)
        # A local chain's clock may have been moved forward.
        if signed_at > time.time() + LEAD_S and signed_at > (await self.chain.head()).timestamp + LEAD_S:
            raise RefusedError(Reason.CERTIFICATE_REJECTED, f"Its time {signed_at} is in the future.")

    async def _view(self, execution: ExecutionId, attempt: Attempt) -> PhaseView:
        """The attempt as the contract has pinned it: nothing in it changes."""
        which = execution, attempt
        if which not in self._views:
            view = await self.chain.phase(execution, self.phase_index)
            if view is None or view.attempt != attempt:
                raise RefusedError(Reason.CERTIFICATE_REJECTED, "The chain has no such execution.")
            self._views[which] = view
        return self._views[which]


@dataclass(slots=True)
class _Newest:
    """The newest value that any aggregator has told, as far as it is proven."""

    proof: StreamProof | None = None
    news: asyncio.Event = field(default_factory=asyncio.Event)
    failure: BaseException | None = None
    """What ended a reader that should never end."""

    @property
    def time(self) -> int:
        return 0 if self.proof is None else self.proof.signed.time

    def ended(self, reader: "asyncio.Task[None]") -> None:
        """Wake the caller, which raises the reader's error."""
        if not reader.cancelled():
            self.failure = reader.exception()
            self.news.set()


async def proofs(
    connection: Connection, registered: RegisteredWorkflow, phase_index: PhaseIndex, payload: bytes
) -> AsyncGenerator[StreamProof, None]:
    """Each new value's proof, which has been checked, for ever. A slow caller gets the latest one.

    Reads from all aggregators at once: one that holds values back changes nothing.
    Raises ConfigError(INVALID_CONFIG) without an aggregator, or for a phase that does not keep the latest value.
    """
    # It takes a tenth of a second, and most programs follow no stream.
    import aiohttp

    definition, urls = registered.definition.phases[phase_index], connection.sources.aggregators
    if not definition.is_stream:
        detail = f'Phase {definition.name!r} is not a stream: it needs keep="latest".'
        raise ConfigError(Reason.INVALID_CONFIG, detail)
    if len(payload) > MAX_STREAM_PAYLOAD_BYTES:
        detail = f"A stream's payload has up to {MAX_STREAM_PAYLOAD_BYTES:,} bytes, not {len(payload):,}."
        raise ConfigError(Reason.INVALID_CONFIG, detail)
    if not urls:
        raise ConfigError(Reason.INVALID_CONFIG, "Values come from an aggregator: name one in `aggregators`.")
    checks = StreamChecks(connection.chain, registered, phase_index, payload)
    token, newest = connection.sources.token, _Newest()
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    asked = {"phase": definition.name, "payload": "0x" + payload.hex()}
    path = f"/streams/0x{registered.workflow_id.hex()}/events"
    timeout = aiohttp.ClientTimeout(total=None, connect=RETRY_S * 5, sock_read=SILENCE_S)
    async with aiohttp.ClientSession(
        headers=headers, timeout=timeout, read_bufsize=MAX_LINE_BYTES
    ) as session:
        readers = []
        for url in urls:
            reader = asyncio.create_task(_read(session, url + path, asked, checks, newest))
            reader.add_done_callback(newest.ended)
            readers.append(reader)
        try:
            while True:
                await newest.news.wait()
                newest.news.clear()
                if newest.failure is not None:
                    raise newest.failure
                if newest.proof is not None:
                    yield newest.proof
        finally:
            for reader in readers:
                reader.cancel()
            await asyncio.gather(*readers, return_exceptions=True)


async def _read(
    session: "ClientSession", url: str, asked: dict[str, str], checks: StreamChecks, newest: _Newest
) -> None:
    """One aggregator's values, for ever."""
    from aiohttp import ClientError

    told = ""
    while True:
        try:
            async with session.get(url, params=asked) as response:
                if response.status != HTTPStatus.OK:
                    raise ValueError((await response.text())[:200])
                async for line in response.content:
                    if line.startswith(DATA):
                        proof = _proof_in(line[len(DATA) :])
                        if proof.signed.time > newest.time:
                            await checks.check(proof)
                        if proof.signed.time > newest.time:
                            newest.proof = proof
                            newest.news.set()
        except (ClientError, HourglassError, OSError, ValueError, RecursionError) as error:
            said = f"{type(error).__name__}: {error}"
            if said != told:
                log.warning("an aggregator tells no value", url=url, error=said)
            told = said
        await asyncio.sleep(RETRY_S)


def _proof_in(event: bytes) -> StreamProof:
    """Raises ValueError and RecursionError for what is none."""
    match json.loads(event):
        case {"proof": str(proof)}:
            return StreamProof.decode(bytes.fromhex(proof.removeprefix("0x")))
        case _:
            raise ValueError("it tells no proof")
