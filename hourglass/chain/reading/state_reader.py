"""Reads the state of the state machine and of its certificate verifiers."""

import asyncio
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from hourglass.certificate.digests import definition_hash, workflow_id
from hourglass.certificate.phase_certificates import PhaseCertificate
from hourglass.chain.encoding import decoding
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.shared_reads import CoalescedReads
from hourglass.chain.port import ExecutionView, PhaseView
from hourglass.chain.reading.view_calls import UNNAMED_ERROR, ContractCalls, parse_hex_bytes, simulate_block
from hourglass.common.bounded_cache import BoundedCache
from hourglass.errors import ChainError, RevertedError
from hourglass.reasons import Reason
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.identifiers import (
    ZERO_ADDRESS,
    Address,
    ExecutionId,
    OperatorSetId,
    PhaseIndex,
    ReferenceTimestamp,
    WorkflowId,
)
from hourglass.workflow.limits import MAX_PHASES

if TYPE_CHECKING:
    from hourglass.certificate.certification import AnyTable
    from hourglass.chain.tables.eigenlayer import EigenLayerTables
    from hourglass.chain.tables.own import OwnTables, ReadLogs

MAX_TABLES = 64
"""Number of operator tables cached per curve. A table of 1,024 operators takes about 1 MB."""
MAX_VERIFIERS = 64

TableId = tuple[OperatorSetId, ReferenceTimestamp]


@dataclass
class StateReader:
    """Reads one state machine's state, and caches immutable values."""

    calls: ContractCalls
    read_logs: ReadLogs
    eigenlayer: EigenLayerTables | None = None
    """Rebuilds BN254 operator tables from EigenLayer's contracts. None if the verifier stores the full tables."""
    aggregator_urls: tuple[str, ...] = ()
    configured_url: str | None = field(default=None, repr=False)
    _workflows: dict[WorkflowId, RegisteredWorkflow] = field(default_factory=dict, init=False)
    _workflow_reads: CoalescedReads[WorkflowId, RegisteredWorkflow | None] = field(
        default_factory=CoalescedReads, init=False
    )
    _tables: dict[int, BoundedCache[TableId, AnyTable]] = field(default_factory=dict, init=False)
    """Recently verified operator tables, by curve. A published table never changes."""
    _table_reads: CoalescedReads[TableId, AnyTable] = field(default_factory=CoalescedReads, init=False)
    _verifier: Address | None = field(default=None, init=False)
    """The cached address of the BN254 certificate verifier, which never changes."""
    _stake_chains: BoundedCache[Address, int | None] = field(
        default_factory=partial(BoundedCache, MAX_VERIFIERS), init=False
    )
    _own_tables: OwnTables | None = field(default=None, init=False)

    async def workflow(self, wanted: WorkflowId) -> RegisteredWorkflow | None:
        """Return a registered workflow.

        Workflows are cached. If a reorg changes a workflow, the `phase` method removes it from the cache.
        """
        known = self._workflows.get(wanted)
        return known or await self._workflow_reads.read(wanted, partial(self._read_workflow, wanted))

    async def _read_workflow(self, wanted: WorkflowId) -> RegisteredWorkflow | None:
        view = await self.calls.read_or_none("getWorkflow", wanted)
        if view is None:
            return None
        (phases,) = await self.calls.read("getWorkflowPhases", wanted)
        (options,) = await self.calls.read("getWorkflowOptions", wanted)
        stored = self.calls.decode(lambda parts: decoding.decode_workflow(*parts), (view[0], phases, options))
        if definition_hash(stored.definition) != stored.definition_hash:
            raise ChainError(
                Reason.CHAIN_UNREACHABLE,
                "The endpoint returned a workflow definition that does not match its hash.",
            )
        self._workflows[wanted] = stored
        return stored

    async def latest_workflow(self, creator: Address, name: str) -> RegisteredWorkflow | None:
        """Return the latest workflow version that this creator registered under this name, or None."""
        (version,) = await self.calls.read("latestVersion", creator, name)
        if version == 0:
            return None
        return await self.workflow(
            workflow_id(self.calls.chain_id, self.calls.state_machine, creator, name, version)
        )

    async def hash_only_phases(self, workflow_id: WorkflowId) -> frozenset[PhaseIndex] | None:
        """Return the phases selected with `storeHashesOnly`, or None if the state machine lacks that function."""
        try:
            result = await self.calls.read_or_none("hashOnlyPhases", workflow_id)
        except RevertedError as error:
            if error.error_name == UNNAMED_ERROR:
                return None
            raise
        return frozenset() if result is None else decoding.decode_phase_mask(result[0], MAX_PHASES)

    async def execution(self, execution_id: ExecutionId) -> ExecutionView | None:
        """Return an execution's state, or None if the execution is unknown."""
        view = await self.calls.read_or_none("getExecution", execution_id)
        return None if view is None else self.calls.decode(decoding.decode_execution, view[0])

    async def phase(self, execution_id: ExecutionId, phase_index: PhaseIndex) -> PhaseView | None:
        """Return a phase's state, read in one call, or None if the execution or phase is unknown."""
        result = await self.calls.read_or_none("getPhase", execution_id, phase_index)
        if result is None:
            return None
        view = self.calls.decode(decoding.decode_phase, result[0])
        known = self._workflows.get(view.workflow_id)
        if known is not None and known.definition_hash != view.definition_hash:
            # The ID covers the name and version but not the definition, so a reorg can replace the definition.
            del self._workflows[view.workflow_id]
        return view

    async def simulate_phases_after_results(
        self,
        execution_id: ExecutionId,
        certified: Sequence[PhaseCertificate],
        indices: Sequence[PhaseIndex],
        before: Sequence[PhaseIndex] = (),
    ) -> tuple[PhaseView, ...] | None:
        """Return the phases' state after simulating the results, or None if unsupported. See
        `Chain.simulate_phases_after_results`."""
        machine = self.calls.machine
        submitted = [
            machine.encode_call("submitPhaseResult", execution_id, *certificate) for certificate in certified
        ]
        first, last = (
            [machine.encode_call("getPhase", execution_id, index) for index in group]
            for group in (before, indices)
        )
        to = str(self.calls.state_machine)
        inputs = *first, *submitted, machine.encode_call("FIRST_ROUND_AHEAD"), *last
        calls = [{"to": to, "input": "0x" + data.hex()} for data in inputs]
        outcomes = await simulate_block(self.calls.rpc, calls)
        if outcomes is None:
            return None
        speculation_probe, *views = outcomes[len(first) + len(submitted) :]
        views = outcomes[: len(first)] + views
        if not int(speculation_probe["status"], 16):
            return None
        return self.calls.decode(lambda phases: tuple(map(self._decode_simulated_phase, phases)), views)

    def _decode_simulated_phase(self, outcome: dict[str, str]) -> PhaseView:
        if not int(outcome["status"], 16):
            raise ChainError(Reason.UNKNOWN_EXECUTION)
        (view,) = self.calls.machine.decode_result("getPhase", parse_hex_bytes(outcome["returnData"]))
        return decoding.decode_phase(view)

    async def aggregators(self) -> tuple[Address, ...]:
        """Return the registered aggregators in the contract's order."""
        (listed,) = await self.calls.read("aggregators")
        return tuple(listed)

    async def has_own_tables(self) -> bool:
        """Return True if the AVS keeps its own operator tables, instead of using EigenLayer's or a local network's."""
        return await self.is_own_verifier(await self._read_verifier())

    async def is_own_verifier(self, verifier: Address) -> bool:
        """Return True if a verifier has the interface of an AVS's own. `own_verifiers.py` verifies its code."""
        return await self._read_stake_chain(verifier) is not None

    async def is_destination_verifier(self, verifier: Address) -> bool:
        """Return True if a verifier is an AVS's own, and gets its tables by handovers from another chain."""
        return await self._read_stake_chain(verifier) not in (None, self.calls.chain_id)

    async def _read_stake_chain(self, verifier: Address) -> int | None:
        if verifier in self._stake_chains:
            return self._stake_chains[verifier]
        chain_id: int | None
        try:
            (chain_id,) = await self.calls.view(load_contract("Bn254AvsVerifier"), verifier, "stakeChain")
        except RevertedError:
            chain_id = None
        self._stake_chains[verifier] = chain_id
        return chain_id

    async def _read_verifier(self) -> Address:
        if self._verifier is None:
            (self._verifier,) = await self.calls.read("verifier")
        assert self._verifier is not None
        return self._verifier

    async def operator_table(
        self, operator_set: OperatorSetId, reference_timestamp: ReferenceTimestamp
    ) -> AnyTable:
        """Return an operator table, rebuilt and verified against its certificate verifier. Tables are cached."""
        table_id = (operator_set, reference_timestamp)
        if (table := self.cached_table(*table_id)) is not None:
            if self._own_tables is None or await self._own_tables.is_current(table):
                return table
            self._tables[table.curve].pop(table_id, None)
        return await self._table_reads.read(table_id, partial(self._read_and_cache_table, table_id))

    def cached_table(
        self, operator_set: OperatorSetId, reference_timestamp: ReferenceTimestamp
    ) -> AnyTable | None:
        """Return an operator table if it is in memory."""
        table_id = (operator_set, reference_timestamp)
        return next((known[table_id] for known in self._tables.values() if table_id in known), None)

    async def stored_non_signers(
        self, operator_set: OperatorSetId, timestamp: ReferenceTimestamp, indices: Collection[int]
    ) -> frozenset[int]:
        """Return the operator indices in `indices` that the BN254 verifier has cached as non-signers."""
        if await self.has_own_tables():
            return frozenset()  # An AVS's own verifier caches nobody.
        is_cached = partial(
            self.calls.view, load_contract("OperatorTable"), await self._read_verifier(), "isNonsignerCached"
        )
        sorted_indices = sorted(indices)
        results = await asyncio.gather(
            *(is_cached(operator_set, timestamp, index) for index in sorted_indices)
        )
        return frozenset(
            index for index, (is_stored,) in zip(sorted_indices, results, strict=True) if is_stored
        )

    async def _read_and_cache_table(self, table_id: TableId) -> AnyTable:
        table = await self._read_table(table_id)
        self._tables.setdefault(table.curve, BoundedCache(MAX_TABLES))[table_id] = table
        return table

    async def _read_table(self, table_id: TableId) -> AnyTable:
        """Read an operator table from the ECDSA verifier if that verifier has it, and otherwise from the BN254
        verifier.
        """
        from hourglass.chain.tables.core_chain import default_table_reader, is_eigenlayer_verifier
        from hourglass.chain.tables.own import OwnTables
        from hourglass.chain.tables.verifier import has_ecdsa_table

        verifier, (ecdsa_verifier,) = await asyncio.gather(
            self._read_verifier(), self.calls.read("ecdsaVerifier")
        )
        call_ecdsa_verifier = partial(self.calls.call, ecdsa_verifier)
        is_ecdsa = ecdsa_verifier != ZERO_ADDRESS and await has_ecdsa_table(call_ecdsa_verifier, *table_id)
        verifier = ecdsa_verifier if is_ecdsa else verifier
        if await self.is_own_verifier(verifier):
            self._own_tables = self._own_tables or OwnTables(self.calls, self.read_logs)
            return await self._own_tables.read(verifier, is_ecdsa, table_id)
        is_detected = self.eigenlayer is not None
        try:
            return await self._read_table_from_verifier(verifier, is_ecdsa, table_id)
        except ChainError as error:
            # Probe for EigenLayer's verifier only after a failed read, to save requests on local networks.
            lacks_rows = isinstance(error, RevertedError) or error.reason is Reason.TABLE_UNAVAILABLE
            if is_detected or not lacks_rows or not await is_eigenlayer_verifier(self.calls, verifier):
                raise
        self.eigenlayer = default_table_reader(self.calls)
        return await self._read_table_from_verifier(verifier, is_ecdsa, table_id)

    async def _read_table_from_verifier(
        self, verifier: Address, is_ecdsa: bool, table_id: TableId
    ) -> AnyTable:
        from hourglass.chain.tables.copies import TableCopies
        from hourglass.chain.tables.roots import root_is_disabled
        from hourglass.chain.tables.verifier import read_ecdsa_table, read_table

        call_verifier = partial(self.calls.call, verifier)
        if is_ecdsa:
            holder_of = None
            if self.eigenlayer is not None:
                holder_of = self.eigenlayer.operator_for_key
                if await root_is_disabled(self.calls, verifier, table_id[1]):
                    raise ChainError(
                        Reason.TABLE_DISABLED,
                        f"The operator table of {table_id[0]} at {table_id[1]} is disabled.",
                    )
            return await read_ecdsa_table(call_verifier, *table_id, holder_of)
        if self.eigenlayer is not None:
            copies = TableCopies(self.configured_url or self.calls.rpc.url, self.aggregator_urls)
            return await self.eigenlayer.read(call_verifier, self.calls.call, *table_id, copies)
        return await read_table(call_verifier, *table_id)
