"""Keeps the latest certified value and proof of each stream, and announces each new value.

A stream is identified by its workflow, phase and payload, so it continues from one execution to the next.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

import structlog

from aggregator.attempt.events import Decision
from aggregator.attempt.terms import AttemptContext
from aggregator.signals import Signal
from aggregator.streams.tables import Origin, StreamTables
from hourglass.certificate.stream_proofs import StreamProof
from hourglass.chain.port import Chain
from hourglass.chain.tables.acceptance import TableId
from hourglass.chain.transactions.measured_gas import max_certificate_gas
from hourglass.common.bounded_cache import BoundedCache
from hourglass.common.keccak import keccak
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, ChainId, ExecutionId, PhaseIndex, Tick, WorkflowId
from hourglass.workflow.streams.alarms import DEFAULT_MAX_BACKOFF_S
from hourglass.workflow.streams.feed_updates import UpdateRule
from hourglass.workflow.streams.keyed.keys import parse_chosen_keys
from hourglass.workflow.streams.keyed.tree import KeyedTree, values_to_json
from hourglass.workflow.streams.latest import StreamValue
from hourglass.workflow.streams.series import decode_continuous_metadata
from messages.types import Attestation

MAX_STREAMS = 4_096
"""Maximum number of streams that are kept in memory. When the limit is reached, the oldest stream is dropped."""

SequenceNumberReader = Callable[[ExecutionId], Awaitable[int]]
StreamKey = tuple[WorkflowId, PhaseIndex, bytes]
"""Identifies a stream by workflow ID, phase index and payload hash."""

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class ProvenStreamValue:
    """A certified stream value, with a proof that programs and contracts can verify."""

    execution_id: ExecutionId
    phase_name: str
    proof: StreamProof
    creator: Address
    """The creator of the stream's workflow."""
    interval_s: int
    rule: UpdateRule | None
    """The rule for when to update the stream's feeds, or None if it has no feeds."""
    certificate_gas: int = 0
    """The gas needed to verify this value's certificate. A feed update may use this gas on top of the feed's
    `gas_limit`.

    The amount grows with the number of non-signers for BN254, and with the number of signers for ECDSA.
    """
    workflow_name: str = ""
    table: TableId | None = None
    """The operator table that signed the value."""
    sends_calls: bool = False
    """True if the value is an action for a forwarder."""
    calls_since: int | None = None
    """For an action with calls, the time of the first tick since which every tick that this node saw had calls."""
    max_backoff_s: int = DEFAULT_MAX_BACKOFF_S

    @property
    def time(self) -> int:
        """The Unix timestamp of the value."""
        return self.proof.signed.time

    @property
    def is_keyed(self) -> bool:
        """True if the value is the root of a keyed stream's tick. `proof.tree` then holds every key's value."""
        return self.proof.tree is not None

    def to_json(self, keys: Sequence[str] | None = None) -> dict[str, Any]:
        """Return the value and its proof in the API's JSON format.

        Without `keys`, a keyed stream lists all its values, and the proof covers only their root. Keys are
        names or IDs, and those that this tick lacks are left out. Raises ValueError if the stream is not keyed, a key
        is invalid, or the number of keys is not 1 to 100.
        """
        chosen = None if keys is None else parse_chosen_keys(keys)
        proof = self.proof if chosen is None else self.proof.with_keys(chosen)
        signed = proof.signed
        values = {"values": values_to_json(proof.values_by_key(chosen))} if self.is_keyed else {}
        definition = (
            {"definition_hash": "0x" + signed.definition_hash.hex()} if signed.definition_hash else {}
        )
        return {
            "execution": "0x" + self.execution_id.hex(),
            "phase": self.phase_name,
            "tick": self.proof.tick,
            "time": signed.time,
            "count": signed.count,
            "value": "0x" + signed.value.hex(),
            **definition,
            **values,
            "proof": "0x" + proof.encode().hex(),
        }


@dataclass(frozen=True, slots=True)
class _ExecutionStart:
    """The parameters of an execution's start, from which the execution ID is computed."""

    workflow_id: WorkflowId
    creator: Address
    version: int
    number: int
    initiator: Address
    name: str
    is_replacement: bool


@dataclass(frozen=True, slots=True)
class _ChainView:
    """The values that were chosen for one chain."""

    certified: Signal[[StreamKey, ProvenStreamValue]] = field(default_factory=Signal)
    outrun: Signal[[StreamKey, ProvenStreamValue]] = field(default_factory=Signal)
    times: BoundedCache[StreamKey, int] = field(default_factory=lambda: BoundedCache(MAX_STREAMS))


@dataclass(slots=True)
class Streams:
    """The latest value of each stream on this node. Use it only from the event loop."""

    chain: Chain
    get_execution_number: SequenceNumberReader | None
    """A function that reads an execution's sequence number.

    Proofs of stream values need this number. If None, no values are published.
    """
    tables: StreamTables = field(default_factory=StreamTables)
    latest: BoundedCache[StreamKey, ProvenStreamValue] = field(
        default_factory=lambda: BoundedCache(MAX_STREAMS)
    )
    certified: Signal[[StreamKey, ProvenStreamValue]] = field(default_factory=Signal)
    """A signal that is emitted for each newly certified stream value. Of overlapping executions, it prefers the one
    whose table the most chains accept.
    """
    observed: Signal[[AttemptContext, Tick]] = field(default_factory=Signal)
    """A signal that is emitted for each unverified observation that a member sends for a stream's open tick."""
    attested: Signal[[AttemptContext, Attestation]] = field(default_factory=Signal)
    """A signal that is emitted for each unverified attestation of a stream's tick, also after its certificate."""
    decided: Signal[[AttemptContext, Decision]] = field(default_factory=Signal)
    """A signal that is emitted for each certified tick of any stream, even if its value is not published."""
    revealed: Signal[[AttemptContext, Decision, KeyedTree | None]] = field(default_factory=Signal)
    """A signal like `decided` that also carries the values of a keyed tick."""
    is_renewal_account: Callable[[Address, Address], Awaitable[bool]] | None = None
    """A function that takes a creator and an initiator, and returns True if the initiator replaces its streams."""
    _views: dict[ChainId, _ChainView] = field(default_factory=dict)
    _starts: BoundedCache[ExecutionId, _ExecutionStart] = field(
        default_factory=lambda: BoundedCache(MAX_STREAMS)
    )

    def certified_for(self, chain_id: ChainId) -> Signal[[StreamKey, ProvenStreamValue]]:
        """Return a signal like `certified`, for which only this chain's verdicts on tables matter."""
        return self._views.setdefault(chain_id, _ChainView()).certified

    def outrun_for(self, chain_id: ChainId) -> Signal[[StreamKey, ProvenStreamValue]]:
        """Return a signal for the values that `certified_for` omits only because they are not the newest.

        If two executions tick at the same times, each node keeps the value that reaches it first, so nodes may differ.
        """
        return self._views.setdefault(chain_id, _ChainView()).outrun

    async def publish(self, terms: AttemptContext, decision: Decision, tree: KeyedTree | None = None) -> None:
        """Build the proof for a certified value and publish it. The value is skipped if a required chain read fails."""
        self.decided.emit(terms, decision)
        self.revealed.emit(terms, decision, tree)
        if self.get_execution_number is None or terms.phase.dependencies:
            return
        try:
            start = await self._read_execution_start(terms.slot.execution_id, self.get_execution_number)
        except ChainError as error:
            log.info("a stream's value is not told", reason=error.reason.code, detail=error.detail)
            return
        slot = decision.slot
        proof = StreamProof(
            start.version,
            start.number,
            start.initiator,
            slot.attempt,
            slot.tick,
            slot.round,
            StreamValue.decode(decision.result),
            decision.certificate.encode(),
            tree=tree,
        )
        key = start.workflow_id, slot.phase_index, keccak(terms.payload)
        plan = decode_continuous_metadata(terms.phase.metadata)
        table = TableId(terms.operator_set, terms.started.reference_timestamp)
        before = self.latest.get(key)
        calls_since = None
        if plan.sends_calls and proof.signed.value:
            calls_since = (before and before.calls_since) or proof.signed.time
        new = ProvenStreamValue(
            slot.execution_id,
            terms.phase.name,
            proof,
            start.creator,
            plan.interval_s,
            plan.deliver_when,
            max_certificate_gas(decision.certificate, len(terms.table.operators)),
            workflow_name=start.name,
            table=table,
            sends_calls=plan.sends_calls,
            calls_since=calls_since,
            max_backoff_s=plan.max_backoff_s,
        )
        origin = Origin(table, start.is_replacement)
        self.tables.record_value(key, origin, new.time, plan.interval_s)
        for chain_id, view in self._views.items():
            if not self.tables.is_preferred(key, origin, chain_id):
                continue
            if view.times.get(key, 0) < new.time:
                view.times.put_most_recent(key, new.time)
                view.certified.emit(key, new)
            else:
                view.outrun.emit(key, new)
        if (before is None or before.time < new.time) and self.tables.is_preferred(key, origin):
            self.latest.put_most_recent(key, new)
            self.certified.emit(key, new)

    async def _read_execution_start(
        self, execution_id: ExecutionId, number_of: SequenceNumberReader
    ) -> _ExecutionStart:
        if execution_id not in self._starts:
            number = await number_of(execution_id)
            view = await self.chain.execution(execution_id)
            workflow = None if view is None else await self.chain.workflow(view.workflow_id)
            if view is None or workflow is None:
                raise ChainError(Reason.UNKNOWN_EXECUTION, "A reorg removed the execution.")
            self._starts[execution_id] = _ExecutionStart(
                view.workflow_id,
                workflow.creator,
                workflow.version,
                number,
                view.initiator,
                workflow.definition.name,
                view.initiator != workflow.creator
                and self.is_renewal_account is not None
                and await self.is_renewal_account(workflow.creator, view.initiator),
            )
        return self._starts[execution_id]
