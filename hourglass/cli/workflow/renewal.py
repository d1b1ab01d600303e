"""Starts a new execution for each stream whose operator table a chain has disabled or never received.

All decisions follow from chain state, so a restart or a second instance normally starts no second replacement. An
execution starts only if the latest table is better than those of all running executions. That allows one start for
each payload and table.
"""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

from hourglass.chain.tables.acceptance import TableCheck, TableId, rank_verdicts
from hourglass.chain.tables.operator_sets import latest_table_info
from hourglass.cli.common.screen import print_note
from hourglass.cli.common.sending import Payer
from hourglass.cli.common.usage_errors import invalid_config_error
from hourglass.cli.insurance.executions import print_fee
from hourglass.cli.release.handover import StreamMover
from hourglass.cli.workflow.executing import require_latest_workflow
from hourglass.client.execution import start
from hourglass.errors import ChainError, ConfigError, RevertedError
from hourglass.extensions.delivery.contracts.client import open_deliveries
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.execution import ExecutionStatus
from hourglass.workflow.identifiers import Address, ChainId, ExecutionId, ReferenceTimestamp
from hourglass.workflow.starting_event import decode_event_payload

CHECK_TIMEOUT_S = 20.0
"""Time for all checks on one destination chain. A slower chain is left out of the round."""

Tables = frozenset[TableId]
"""The tables of all phases of one execution."""


@dataclass(frozen=True, slots=True)
class Renewal:
    """The state of one payload's stream, and of its best execution."""

    execution: ExecutionId
    state: Literal["valid", "replaced", "waiting", "failed"]
    replacement: ExecutionId | None = None
    detail: str = ""


@dataclass(slots=True)
class StreamRenewer:
    """Keeps the streams of a workflow's latest version on tables that the chains accept. `payer` pays the fees."""

    payer: Payer
    creator: Address
    name: str
    checks: Mapping[ChainId, TableCheck]
    """The check of each chain, starting with the source chain."""
    max_fee: str | None = None
    _running: dict[ExecutionId, tuple[bytes, Tables]] = field(default_factory=dict)
    _listed_for: object = None
    """The version and latest tables when `_running` was read. Later executions have those tables, so no replacement
    could improve on them until the tables change.
    """

    async def renew(self) -> list[Renewal]:
        """Check every stream once, and replace those that need it. Raises ChainError or ConfigError."""
        workflow = await require_latest_workflow(self.payer.chain, self.creator, self.name)
        if not all(phase.is_stream for phase in workflow.definition.phases):
            raise invalid_config_error(
                f"{self.name} has a phase that is not a stream, which a new execution would repeat."
            )
        await self._require_authority()
        latest = await self._latest_tables(workflow)
        is_listed_now = self._listed_for != (workflow.workflow_id, latest)
        if is_listed_now:
            await self._list_running(workflow)
            self._listed_for = workflow.workflow_id, latest
        outcomes = await self._assess(latest)
        if not is_listed_now and any(outcome.state == "replaced" for outcome in outcomes.values()):
            # A schedule or another instance may have started a replacement since the last listing.
            await self._list_running(workflow)
            outcomes = await self._assess(latest)
        return [
            await self._replace(workflow, payload, outcome) if outcome.state == "replaced" else outcome
            for payload, outcome in outcomes.items()
        ]

    async def _require_authority(self) -> None:
        account = self.payer.address
        if account == self.creator:
            return
        deliveries = await open_deliveries(self.payer.chain, self.payer.network.chain)
        if deliveries is None or not await deliveries.is_sponsored_starter(self.creator, account):
            raise invalid_config_error(
                f"Operators would not run a stream that {account} starts for {self.creator}. "
                "Use the creator's account, or have the creator trust this one as a starter."
            )

    async def _latest_tables(self, workflow: RegisteredWorkflow) -> Tables:
        found = set()
        for operator_set in {workflow.operator_set(index) for index in workflow.definition.first_phases}:
            _, timestamp, _ = await latest_table_info(self.payer.chain, operator_set)
            found.add(TableId(operator_set, ReferenceTimestamp(timestamp)))
        return frozenset(found)

    async def _list_running(self, workflow: RegisteredWorkflow) -> None:
        running = {}
        for stream in await StreamMover(self.payer, workflow).list_running():
            started = stream.start
            # Only its schedule can start an execution for an event.
            if started.workflow_id == workflow.workflow_id and decode_event_payload(started.payload) is None:
                tables = await self._tables_of(workflow, started.execution_id)
                running[started.execution_id] = started.payload, tables
        self._running = running

    async def _tables_of(self, workflow: RegisteredWorkflow, execution: ExecutionId) -> Tables:
        views = [await self.payer.chain.phase(execution, index) for index in workflow.definition.first_phases]
        return frozenset(TableId(view.operator_set, view.reference_timestamp) for view in views if view)

    async def _assess(self, latest: Tables) -> dict[bytes, Renewal]:
        """Return each payload's state. The state "replaced" means that a replacement has yet to be started."""
        for execution in list(self._running):
            view = await self.payer.chain.execution(execution)
            if view is None or view.status is not ExecutionStatus.RUNNING:
                del self._running[execution]
        rejected = await self._find_rejected(latest.union(*(tables for _, tables in self._running.values())))

        def rank(tables: Tables) -> tuple[bool, int, int]:
            return rank_verdicts([not tables & on_chain for on_chain in rejected.values()])

        outcomes: dict[bytes, Renewal] = {}
        for execution, (payload, tables) in sorted(self._running.items(), key=lambda item: rank(item[1][1])):
            if payload in outcomes:
                continue
            chains = ", ".join(str(chain_id) for chain_id, on_chain in rejected.items() if tables & on_chain)
            detail = f"its table is disabled or missing on chain {chains}"
            if not chains:
                outcomes[payload] = Renewal(execution, "valid")
            elif rank(latest) < rank(tables) and not rank(latest)[0]:
                outcomes[payload] = Renewal(execution, "replaced", detail=detail)
            else:
                outcomes[payload] = Renewal(
                    execution, "waiting", detail=f"{detail}, and no newer table is better"
                )
        return outcomes

    async def _find_rejected(self, tables: Tables) -> dict[ChainId, Tables]:
        """Return the tables that each chain rejects. An unreachable destination chain is left out."""
        rejected: dict[ChainId, Tables] = {}
        for chain_id, check in self.checks.items():
            is_source = chain_id == self.payer.chain.chain_id
            try:
                async with asyncio.timeout(None if is_source else CHECK_TIMEOUT_S):
                    rejected[chain_id] = frozenset([table for table in tables if await check(table) is False])
            except (ChainError, TimeoutError):
                if is_source:
                    raise
                print_note(f"! Chain {chain_id} is unreachable, so its tables were not checked.")
        return rejected

    async def _replace(self, workflow: RegisteredWorkflow, payload: bytes, old: Renewal) -> Renewal:
        payer = self.payer
        # List again in the next round, also if the transaction's outcome stays unknown.
        self._listed_for = None
        try:
            new = await start(payer.chain, payer.sender, workflow, payload, self.max_fee, print_fee)
        except (RevertedError, ConfigError) as error:
            return Renewal(old.execution, "failed", detail=f"its replacement did not start. {error.detail}")
        return Renewal(old.execution, "replaced", new, old.detail)
