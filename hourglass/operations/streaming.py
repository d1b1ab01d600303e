"""Subscribes to a stream on all aggregators at once and verifies every value, so that no aggregator is trusted.

Each value comes with a proof, which is checked against the operator table and threshold that the contract pinned for
the execution.
"""

import asyncio
import time
from collections.abc import AsyncGenerator, Coroutine, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Any

from hourglass.bls.signatures import default_backend
from hourglass.certificate.stream_proofs import StreamProof, StreamSource
from hourglass.chain.client import EvmChain
from hourglass.chain.port import PhaseView
from hourglass.chain.tables.acceptance import TableChecker, TableId
from hourglass.common.bounded_cache import BoundedCache
from hourglass.common.bounded_json import parse_json
from hourglass.common.logger import Logger
from hourglass.errors import RefusedError
from hourglass.operations.connection import Connection
from hourglass.reasons import Reason
from hourglass.settings.usage_errors import invalid_config_error, value_errors
from hourglass.workflow.definition import PhaseDefinition, RegisteredWorkflow
from hourglass.workflow.encoding.value_codecs import ValueType
from hourglass.workflow.identifiers import Attempt, ChainTime, ExecutionId, PhaseIndex
from hourglass.workflow.streams.decimals import decimals_of
from hourglass.workflow.streams.keyed.keys import parse_chosen_keys
from hourglass.workflow.streams.keyed.observations import KEYED
from hourglass.workflow.streams.keyed.tree import KeyedTree
from hourglass.workflow.streams.latest import MAX_STREAM_PAYLOAD_BYTES, StreamFormat
from hourglass.workflow.streams.series import decode_continuous_metadata, keyed_plan_of, stream_format_of

if TYPE_CHECKING:
    from aiohttp import ClientResponse, ClientSession

RECONNECT_DELAY_S = 1.0
"""Seconds to wait before reconnecting to an aggregator that disconnected or has no value yet."""
READ_TIMEOUT_S = 45.0
"""The read timeout. Aggregators send keep-alive comments, so a longer silence means that the connection is dead."""
MAX_LINE_BYTES = 512 * 1024
"""The maximum length of a line in an aggregator's event stream."""
MIN_LINE_PAUSE_S = 0.001
"""The pause after each line from an aggregator. A line that took longer to parse is followed by a pause as long."""
MAX_EXPLANATION_BYTES = 400
"""The length of an aggregator's error text that is read and logged."""
SSE_DATA_PREFIX = b"data:"
"""The prefix of a data line in a server-sent event."""
SSE_NO_VALUE_PREFIX = b": waiting: "
"""The prefix of the comment in which an aggregator explains why it has no value."""
MAX_FUTURE_SKEW_S = 60
"""The maximum number of seconds that a value's timestamp may be in the future. `StreamFeed` uses the same limit."""
MAX_DELAY_S = 60
"""The seconds that a reader's default maximum age adds to the stream's interval."""
ATTEMPT_CACHE_SIZE = 64
"""The number of phase attempts whose signing parameters are cached."""
TABLE_RECHECK_S = 30.0
"""The time after which a reader checks again that an operator table is not disabled."""
VERSION_POLL_S = 1.0
"""The minimum time between checks for a new version of the workflow."""
MAX_PENDING_VERSIONS = 3
"""The maximum number of new workflow versions to stay subscribed to while waiting for their first value."""
SWITCH_GRACE_S = 2.0
"""How long a new version's first value is held back until the old version's earlier values arrive."""
SWITCH_POLL_S = 0.05
"""The poll interval during that wait."""
MISSING_KEY_GRACE_S = 0.25
"""The time for which a tick that lacks a chosen key is held back, in case another aggregator proves the key."""

log = Logger()


@dataclass(frozen=True, slots=True)
class Streamed[T]:
    """One verified value of a stream, as yielded by `Client.stream`.

    A stake quorum signed the value together with its timestamp.

    Attributes:
        value: The decoded value. For a keyed stream, the value of each chosen key that had a quorum.
    """

    value: T
    time: datetime
    """The time at which the value's tick was due."""
    count: int
    """A lower bound on the number of values that the execution has produced, including this value."""
    proof: bytes
    """The proof to pass to a feed contract to publish the value on-chain. For a keyed stream, it covers only keys
    that were chosen with `keys`.
    """
    confidence: Mapping[str, int] = field(default_factory=dict, hash=False)
    """For each key of a keyed stream, the stake-weighted median distance of the operators' values from the value."""

    def __str__(self) -> str:
        """Format the time and value as one line."""
        return f"{self.time:%Y-%m-%d %H:%M:%S} UTC  {self.value!r}"


@dataclass(slots=True)
class StreamVerifier:
    """Verifies the proofs of one stream's values, using only on-chain data."""

    chain: EvmChain
    registered: RegisteredWorkflow
    phase_index: PhaseIndex
    payload: bytes
    max_age_s: float | None = None
    """The maximum age of a value. None means the stream's interval plus `MAX_DELAY_S`."""
    _views: BoundedCache[tuple[ExecutionId, Attempt], PhaseView] = field(
        default_factory=lambda: BoundedCache(ATTEMPT_CACHE_SIZE)
    )
    _tables: TableChecker = field(default_factory=TableChecker)
    _verdicts: BoundedCache[TableId, tuple[float, bool | None]] = field(
        default_factory=lambda: BoundedCache(ATTEMPT_CACHE_SIZE)
    )
    """For each table, the event loop time at which the source chain's verdict expires, and that verdict."""

    async def check(self, proof: StreamProof) -> None:
        """Verify a proof. Raises RefusedError(CERTIFICATE_REJECTED) if it is invalid, or ChainError if a read fails."""
        chain = self.chain
        workflow = self.registered
        index = self.phase_index
        if proof.version != workflow.version:
            detail = f"The value is from version {proof.version} of the workflow, not {workflow.version}."
            raise RefusedError(Reason.CERTIFICATE_REJECTED, detail)
        signed = proof.signed
        format = stream_format_of(workflow.definition.phases[index].metadata)
        if signed.format is not format or signed.definition_hash not in (b"", workflow.definition_hash):
            detail = (
                f"The value was not signed for the workflow's definition, 0x{workflow.definition_hash.hex()}."
            )
            raise RefusedError(Reason.CERTIFICATE_REJECTED, detail)
        identity = chain.chain_id, chain.state_machine, workflow.creator, workflow.definition.name
        source = StreamSource(*identity, index, self.payload, workflow.operator_set(index))
        execution = proof.compute_execution_id(source)
        view = await self._read_phase_view(execution, proof.attempt)
        table = await chain.operator_table(view.operator_set, view.reference_timestamp)
        await asyncio.to_thread(proof.check, source, table, view.consensus_threshold, default_backend())
        required = workflow.definition.phases[index].required_stake
        total = table.total_weights[0]
        if total < required:
            detail = f"The value's operator table holds {total:,} stake, and the phase requires {required:,}."
            raise RefusedError(Reason.CERTIFICATE_REJECTED, detail)
        await self._check_time(proof.signed.time, view)
        await self._check_age(proof.signed.time)
        await self._check_table(TableId(view.operator_set, view.reference_timestamp))

    async def _check_table(self, table: TableId) -> None:
        """Reject a table that has been disabled since it was cached. Its signers could otherwise forge values."""
        now = asyncio.get_running_loop().time()
        expiry, verdict = self._verdicts.get(table, (now, None))
        if now >= expiry:
            verdict = await self._tables.accepts(self.chain, table)
            self._verdicts[table] = now + TABLE_RECHECK_S, verdict
        if verdict is False:
            detail = (
                f"The value's operator table ({table.timestamp}) is disabled or missing. Values resume when an "
                "execution runs under a newer table."
            )
            raise RefusedError(Reason.CERTIFICATE_REJECTED, detail)

    async def _check_age(self, signed_at: ChainTime) -> None:
        """Reject an old value. Otherwise the fastest aggregator could choose a reader's first value from the past.

        The value must be too old by both this machine's clock and the latest block, because either may be ahead: a
        clock can be wrong, and a local chain's time can be moved forward.
        """
        if (limit := self.max_age_s) is None:
            metadata = self.registered.definition.phases[self.phase_index].metadata
            limit = decode_continuous_metadata(metadata).interval_s + MAX_DELAY_S
        if time.time() > signed_at + limit and (await self.chain.head()).timestamp > signed_at + limit:
            detail = (
                f"The value of {signed_at} is more than {limit:,.0f} s old. The stream may have stopped. To accept "
                "older values, set --max-age, or `max_age` in Python."
            )
            raise RefusedError(Reason.CERTIFICATE_REJECTED, detail)

    async def _check_time(self, signed_at: ChainTime, view: PhaseView) -> None:
        """Reject a value whose timestamp is after the attempt's deadline, or in the future.

        An old execution's operator table may list operators that have since left. Without the deadline check, they
        could sign a current value in that execution.

        Readers accept only increasing timestamps. A value dated in the future would therefore block the honest values
        that follow it.
        """
        if signed_at > view.deadline:
            detail = f"The value's time {signed_at} is after its execution's deadline, {view.deadline}."
            raise RefusedError(Reason.CERTIFICATE_REJECTED, detail)
        # A local chain's clock may have been moved forward.
        if (
            signed_at > time.time() + MAX_FUTURE_SKEW_S
            and signed_at > (await self.chain.head()).timestamp + MAX_FUTURE_SKEW_S
        ):
            raise RefusedError(Reason.CERTIFICATE_REJECTED, f"The value's time {signed_at} is in the future.")

    async def _read_phase_view(self, execution: ExecutionId, attempt: Attempt) -> PhaseView:
        """Return the parameters that the contract fixed when the attempt started. They never change, so they are
        cached.
        """
        key = execution, attempt
        if key not in self._views:
            view = await self.chain.phase(execution, self.phase_index)
            if view is None or view.attempt != attempt:
                raise RefusedError(Reason.CERTIFICATE_REJECTED, "The chain has no such execution.")
            self._views[key] = view
        return self._views[key]


@dataclass(slots=True)
class _LatestValue:
    """The latest verified value from any aggregator, shared between the reader tasks and the consumer."""

    version: int
    """The workflow version that is being read. It never decreases."""
    proof: StreamProof | None = None
    updated: asyncio.Event = field(default_factory=asyncio.Event)
    failure: BaseException | None = None
    """The exception that terminated a reader task, if any."""

    @property
    def time(self) -> int:
        return 0 if self.proof is None else self.proof.signed.time

    def wants(self, version: int, time: int) -> bool:
        """Return True if a value with this workflow version and time should be accepted.

        A value of the current version must be later than the latest value. A value of a newer version may also have the
        same time.
        """
        return time >= self.time if version > self.version else version == self.version and time > self.time

    async def add(self, version: int, proof: StreamProof, interval_s: int) -> None:
        """Record a verified value.

        Before switching to a newer workflow version, wait briefly for any earlier values that the old version has yet
        to deliver.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(SWITCH_GRACE_S):
                while version > self.version and 0 < self.time < proof.signed.time - interval_s:
                    await asyncio.sleep(SWITCH_POLL_S)
        if self.wants(version, proof.signed.time):
            self.version = version
            if proof.signed.time > self.time:
                self.proof = proof
                self.updated.set()

    def on_reader_done(self, reader: asyncio.Task[None]) -> None:
        """Record a reader task's exception and wake the consumer, which re-raises it."""
        if not reader.cancelled() and reader.exception() is not None:
            self.failure = reader.exception()
            self.updated.set()


def decode_streamed(
    proof: StreamProof, value_type: ValueType[Any], keys: Mapping[bytes, str] | None
) -> Streamed[Any]:
    """Decode a verified proof's value. Raises ValueError if the value does not have this type."""
    signed = proof.signed
    signed_at = datetime.fromtimestamp(signed.time, UTC)
    is_keyed = signed.format is StreamFormat.KEYED
    if is_keyed != (value_type is KEYED):
        raise ValueError(f"version {proof.version} of the stream does not produce {value_type.name}")
    if not is_keyed:
        return Streamed(value_type.decode(signed.value), signed_at, signed.count, proof.encode())
    by_key = proof.values_by_key(keys)
    values = {key: value for key, (value, _) in by_key.items()}
    confidence = {key: spread for key, (_, spread) in by_key.items()}
    return Streamed(values, signed_at, signed.count, proof.encode(), confidence)


def chosen_keys(phase: PhaseDefinition, keys: Sequence[str] | None) -> dict[bytes, str] | None:
    """Return the keys that a reader chose by ID, or None if it chose none. Raises ConfigError(INVALID_CONFIG)."""
    if keys is None:
        return None
    if keyed_plan_of(phase) is None:
        detail = f"Phase {phase.name!r} has no keys: its handler does not return dict[str, int]."
        raise invalid_config_error(detail)
    if isinstance(keys, str):
        raise invalid_config_error(f"`keys` must be a list, such as [{keys!r}].")
    with value_errors("The keys cannot be read"):
        return parse_chosen_keys(keys)


async def verified_proofs(
    connection: Connection,
    registered: RegisteredWorkflow,
    phase_index: PhaseIndex,
    payload: bytes,
    follow: bool = False,
    *,
    keys: Mapping[bytes, str] | None = None,
    chain: int | None = None,
    max_age: float | None = None,
) -> AsyncGenerator[StreamProof]:
    """Yield the verified proof of each new value, indefinitely. A slow consumer skips to the latest value.

    All aggregators are read concurrently, so one that withholds values has no effect. With `follow`, the stream of the
    same name in a later version takes over once it has a current value. Raises ConfigError(INVALID_CONFIG) if there is
    no aggregator, the phase is not a stream, or the payload is too long.

    A keyed stream's proof covers `keys`, which come from `chosen_keys`. Without them, it has the whole tree instead.
    With `chain`, aggregators prefer the execution whose operator table that chain accepts. One that does not
    follow the chain is asked for its default values. `max_age` is in seconds.
    """
    # Imported lazily: aiohttp takes about 0.1 s to import, and most programs use no streams.
    import aiohttp

    definition = registered.definition.phases[phase_index]
    urls = connection.sources.aggregators
    if not definition.is_stream:
        detail = f'Phase {definition.name!r} is not a stream: it needs keep="latest".'
        raise invalid_config_error(detail)
    if len(payload) > MAX_STREAM_PAYLOAD_BYTES:
        detail = f"A stream's payload has up to {MAX_STREAM_PAYLOAD_BYTES:,} bytes, not {len(payload):,}."
        raise invalid_config_error(detail)
    if chain is not None and (type(chain) is not int or chain < 1):
        raise invalid_config_error(f"`chain` must be a chain ID, such as 8453, not {chain!r}.")
    if max_age is not None and not (type(max_age) in (int, float) and max_age > 0):
        raise invalid_config_error(f"`max_age` must be a positive number of seconds, not {max_age!r}.")
    if not urls:
        raise invalid_config_error("Streams need at least one URL in `aggregators`.")
    token = connection.sources.token
    latest = _LatestValue(registered.version)
    # A small compressed response can take seconds to inflate.
    headers = {"Accept-Encoding": "identity"} | ({"Authorization": f"Bearer {token}"} if token else {})
    timeout = aiohttp.ClientTimeout(total=None, connect=RECONNECT_DELAY_S * 5, sock_read=READ_TIMEOUT_S)
    async with aiohttp.ClientSession(
        headers=headers,
        timeout=timeout,
        read_bufsize=MAX_LINE_BYTES,
        auto_decompress=False,
        cookie_jar=aiohttp.DummyCookieJar(),
    ) as session:
        readers = _Readers(connection, session, definition.name, payload, latest, keys, chain, max_age)
        readers.read(registered)
        if follow:
            readers.start(readers.follow_versions(registered))
        try:
            while True:
                await latest.updated.wait()
                latest.updated.clear()
                if latest.failure is not None:
                    raise latest.failure
                if latest.proof is not None:
                    readers.require_same_decimals(latest.proof.version)
                    yield latest.proof
        finally:
            await readers.close()


@dataclass(slots=True)
class _Readers:
    """The tasks that read one stream: one for each aggregator and workflow version."""

    connection: Connection
    session: ClientSession
    phase_name: str
    payload: bytes
    latest: _LatestValue
    keys: Mapping[bytes, str] | None = None
    chain_id: int | None = None
    max_age_s: float | None = None
    _tasks: set[asyncio.Task[None]] = field(default_factory=set)
    _by_version: dict[int, list[asyncio.Task[None]]] = field(default_factory=dict)
    _held: dict[object, StreamProof] = field(default_factory=dict)
    """The verified proofs that are waiting for missing keys, at most one for each task."""
    _stated: dict[int, int | None] = field(default_factory=dict)
    """The decimals of each version in `_by_version`."""
    _decimals: int | None = None
    """The first decimals that a version stated."""

    def require_same_decimals(self, version: int) -> None:
        """Raise ConfigError if a version's integers have another scale than the reader expects."""
        if (stated := self._stated.get(version)) not in (None, self._decimals):
            raise invalid_config_error(
                f"Version {version} changes the decimals of {self.phase_name!r} from {self._decimals} to {stated}. "
                "Adapt the program that uses the values, and start it again."
            )

    def start(self, work: Coroutine[None, None, None]) -> asyncio.Task[None]:
        """Start a background task. `close` stops the task. If the task fails, its exception is raised to the stream's
        reader.
        """
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(self.latest.on_reader_done)
        return task

    def read(self, registered: RegisteredWorkflow) -> None:
        """Subscribe to this version on every aggregator, if it has the stream."""
        for index, phase in enumerate(registered.definition.phases):
            if phase.name == self.phase_name and phase.is_stream:
                self._stated[registered.version] = decimals_of(phase)
                self._decimals = decimals_of(phase) if self._decimals is None else self._decimals
                checks = StreamVerifier(
                    self.connection.chain, registered, PhaseIndex(index), self.payload, self.max_age_s
                )
                self._by_version[registered.version] = [
                    self.start(self._read_aggregator(url, checks))
                    for url in self.connection.sources.aggregators
                ]

    async def follow_versions(self, known: RegisteredWorkflow) -> None:
        """Subscribe to each new version of the workflow, and unsubscribe from superseded ones."""
        read_latest = partial(self.connection.chain.latest_workflow, known.creator, known.definition.name)
        while True:
            await asyncio.sleep(max(VERSION_POLL_S, self.connection.poll_interval_s))
            newest = await self.connection.poll_until(read_latest)
            if newest.version > known.version:
                self.read(known := newest)
            pending = [version for version in self._by_version if version > self.latest.version]
            for version in self._by_version.keys() - {self.latest.version, *pending[-MAX_PENDING_VERSIONS:]}:
                del self._stated[version]
                for task in self._by_version.pop(version):
                    task.cancel()

    async def close(self) -> None:
        """Stop all tasks."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _read_aggregator(self, base_url: str, checks: StreamVerifier) -> None:
        """Read and verify one version's values from one aggregator, reconnecting indefinitely."""
        registered = checks.registered
        latest = self.latest
        last_error = ""
        url = f"{base_url}/streams/0x{registered.workflow_id.hex()}/events"
        query = {"phase": self.phase_name, "payload": "0x" + self.payload.hex()}
        if self.keys is not None:
            query["keys"] = ",".join(self.keys.values())
        preferred = query if self.chain_id is None else query | {"chain": str(self.chain_id)}
        is_chain_refused = False
        interval_s = decode_continuous_metadata(
            registered.definition.phases[checks.phase_index].metadata
        ).interval_s

        def warn(error: str) -> None:
            nonlocal last_error
            # A new version has no values until it is executed, which is not an error.
            if error != last_error and registered.version == latest.version:
                log.warning("an aggregator tells no value", url=url, error=error)
                last_error = error

        while True:
            params = query if is_chain_refused else preferred
            is_chain_refused = False
            try:
                # A redirect would let the aggregator send this process's requests to any address.
                async with self.session.get(url, params=params, allow_redirects=False) as response:
                    if response.status != HTTPStatus.OK:
                        is_chain_refused = response.status == HTTPStatus.BAD_REQUEST and "chain" in params
                        raise ValueError(await _explain_status(response))
                    explained_at = None
                    async for line in response.content:
                        began = time.thread_time()
                        parsing_s = 0.0
                        if line.startswith(SSE_NO_VALUE_PREFIX) and explained_at != latest.time:
                            explained_at = latest.time
                            warn(_explain_no_value(line, self.payload))
                        elif line.startswith(SSE_DATA_PREFIX):
                            proof = _parse_proof(line[len(SSE_DATA_PREFIX) :], self.keys)
                            parsing_s = time.thread_time() - began
                            if latest.wants(registered.version, proof.signed.time):
                                await checks.check(proof)
                                proof = await self._wait_for_missing_keys(proof)
                                await latest.add(registered.version, proof, interval_s)
                                last_error = ""
                        # Buffered lines arrive without a pause, so a flood would keep other aggregators waiting.
                        await asyncio.sleep(max(parsing_s, MIN_LINE_PAUSE_S))
            except Exception as error:  # The response is untrusted, and its parsers raise many types.
                warn(f"{type(error).__name__}: {error}"[: 2 * MAX_EXPLANATION_BYTES])
            await asyncio.sleep(RECONNECT_DELAY_S)

    async def _wait_for_missing_keys(self, proof: StreamProof) -> StreamProof:
        """Delay a proof that lacks a chosen key, then return the tick's proof with the most keys.

        Absence is not proven, so the aggregator may be hiding keys. If a key is really absent, honest proofs wait too.
        """
        if len(proof.keyed) >= len(self.keys or ()) or len(self.connection.sources.aggregators) == 1:
            return proof
        task = asyncio.current_task()
        tick = (proof.version, proof.signed.time)
        self._held[task] = proof
        try:
            await asyncio.sleep(MISSING_KEY_GRACE_S)
            rivals = (held for held in self._held.values() if (held.version, held.signed.time) == tick)
            return max(rivals, key=lambda rival: len(rival.keyed))
        finally:
            del self._held[task]


async def _explain_status(response: ClientResponse) -> str:
    if HTTPStatus.MULTIPLE_CHOICES <= response.status < HTTPStatus.BAD_REQUEST:
        return (
            "The aggregator answered with a redirect, which is refused. List its final URL in `aggregators`."
        )
    body = await response.content.read(MAX_EXPLANATION_BYTES)
    return f"The aggregator answered {response.status}: {body.decode(errors='replace')}"


def _explain_no_value(comment: bytes, payload: bytes) -> str:
    cause = comment.removeprefix(SSE_NO_VALUE_PREFIX)[:MAX_EXPLANATION_BYTES].decode(errors="replace").strip()
    if "payload" not in cause:
        return cause
    chosen = f"0x{payload[:32].hex()}{'…' if len(payload) > 32 else ''}" if payload else "empty"
    return f"{cause} The payload is {chosen}. It must equal the execution's: set --input, or `payload` in Python."


def _parse_proof(event: bytes, keys: Mapping[bytes, str] | None) -> StreamProof:
    """Parse the proof from an event's JSON data. Raises ValueError or RecursionError if the data is malformed."""
    match parse_json(event):
        case {"proof": str(encoded), **others}:
            proof = StreamProof.decode(bytes.fromhex(encoded.removeprefix("0x")))
        case _:
            raise ValueError("the event contains no proof")
    if keys is not None:
        # Drop values that nobody asked for: the reader would pay gas for them.
        proven = {value.id: value for value in proof.keyed}
        return replace(proof, keyed=tuple(proven[id] for id in keys if id in proven))
    if proof.signed.format is StreamFormat.KEYED:
        return replace(proof, keyed=(), tree=_parse_tree(others.get("values")))
    return proof


def _parse_tree(values: Any) -> KeyedTree:
    try:
        numbers = {key: (int(item["value"]), int(item["confidence"])) for key, item in values.items()}
    except (AttributeError, KeyError, TypeError, OverflowError) as error:
        raise ValueError("the event does not list the keys' values") from error
    return KeyedTree.from_mapping(numbers)
