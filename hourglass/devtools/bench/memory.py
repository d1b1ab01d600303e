"""Measures the memory of an aggregator and an agent after many executions.

Both nodes run production code on virtual time. They process only some of the executions. For the other executions, the
aggregator just reads synthetic events, as if another aggregator had done the work.

The fake chain and bus delete old data, so any growth in memory comes from the nodes. The agent's journal is a file, as
in production.
"""

import asyncio
import gc
import logging
import os
import pickle
import secrets
import sys
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace
from itertools import islice, repeat
from pathlib import Path
from tempfile import TemporaryDirectory
from types import ModuleType
from typing import Any

from agent import node as agent_node
from agent.handlers import Handlers
from agent.journal.sqlite import Journal
from agent.node_io import Connections
from agent.sandbox.quota import MIB
from agent.signer.signer import OperatorKeys, Signer
from aggregator import node as aggregator_node
from aggregator.extensions.registry import aggregator_extensions
from hourglass.bls.signatures import default_backend
from hourglass.certificate.digests import definition_hash
from hourglass.chain.calls import Call, ExecuteWorkflow, RegisterWorkflow, RevertedCall
from hourglass.chain.transactions.account import Account
from hourglass.cli.common.log_setup import set_up_logs
from hourglass.devtools.bench.console import steps
from hourglass.devtools.bench.figures import memory_mib
from hourglass.devtools.bench.long_chain import DistantChain, LongLedger
from hourglass.devtools.simulator.cached_pairings import CachingBackend
from hourglass.localnet.node_files import new_account, operator_keys
from hourglass.testing.direct_performer import DirectPerformer
from hourglass.testing.fakes.bus import MemoryBus, MemoryHub
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.ledger import MinedBlock
from hourglass.testing.fakes.chain.rules import ContractState, StateMachineSettings
from hourglass.testing.memory_settings import (
    agent_settings,
    aggregator_settings,
    memory_chain_settings,
    operator_table_rows,
)
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.authoring.workflow import Workflow
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.execution.events import LoggedEvent, WorkflowCompleted
from hourglass.workflow.execution.state import ExecutionStatus
from hourglass.workflow.handler.context import Context
from hourglass.workflow.identifiers import Address, ChainId, OperatorSetId, WorkflowId

BLOCK_S = 2
EXECUTIONS_PER_BLOCK = 10
"""Number of executions started per block, which amounts to five per second."""
RETAINED_BLOCKS = 300
"""Number of recent blocks that the chain retains. Exceeds the maximum reorg depth."""
RETENTION_S = 60
"""How long the in-memory chain keeps an execution after its start, so that slow phases can still finish."""
DRAIN_S = 120
"""Time to wait for all in-flight executions to end."""
OPERATOR_SET = OperatorSetId(Address(b"\xbb" * 20), 1)


class AcceptAllBackend(CachingBackend):
    """A BLS backend for the fake contract that accepts every certificate, since verification is not measured here."""

    def pairing_is_one(self, pairs: Sequence[Any]) -> bool:
        """Return True without computing the pairing."""
        return True

    def g2_in_subgroup(self, point: Any) -> bool:
        """Return True without checking the subgroup."""
        return True


@dataclass(slots=True)
class PruningLedger(LongLedger):
    """An in-memory chain that retains only recent blocks and executions."""

    def simulate(
        self, call: Call, sender: Address, at: MinedBlock, after_pool: bool = False, gas_price_wei: int = 0
    ) -> tuple[RevertedCall, ...]:
        """Simulate the call without the pending transactions, which are independent of each other here."""
        return LongLedger.simulate(self, call, sender, at, False, gas_price_wei)

    def copies_of_latest_execution(self) -> Iterator[list[LoggedEvent]]:
        """Return endless copies of the most recently completed execution's events, each with a new execution ID.

        The copies share no objects, just as events decoded from RPC responses would not.
        """
        events = [logged for block in self._blocks for logged in block.events]
        latest = next(
            logged.event for logged in reversed(events) if isinstance(logged.event, WorkflowCompleted)
        )
        execution_events = [
            logged for logged in events if getattr(logged.event, "execution_id", None) == latest.execution_id
        ]
        template = pickle.dumps(execution_events)
        old_id = latest.execution_id
        return (
            pickle.loads(template.replace(old_id, secrets.token_bytes(len(old_id)))) for _ in repeat(None)
        )

    def append_events(self, executions: Sequence[Sequence[LoggedEvent]]) -> None:
        """Append these executions' events to the head block."""
        events = list(self.latest_block.events)
        for logged in (logged for execution_events in executions for logged in execution_events):
            events.append(
                replace(logged, block=self.head.number, block_hash=self.head.hash, log_index=len(events))
            )
        self._blocks[-1] = replace(self.latest_block, events=tuple(events))

    def prune(self) -> None:
        """Prune old blocks, receipts and executions."""
        for block in self._blocks[1:-RETAINED_BLOCKS]:
            for transaction in block.transactions:
                self._receipts.pop(transaction.tx_hash, None)
        del self._blocks[1:-RETAINED_BLOCKS]
        state = self.latest_block.state
        since = self.head.timestamp - RETENTION_S
        running = {
            key for key, execution in state.executions.items() if execution.status is ExecutionStatus.RUNNING
        }
        periods = state.execution_periods
        kept = {key: span for key, span in periods.items() if span.started_at >= since or key in running}
        state = replace(
            state,
            execution_periods=kept,
            executions={key: execution for key, execution in state.executions.items() if key in kept},
            attempt_starts={slot: start for slot, start in state.attempt_starts.items() if slot[0] in kept},
        )
        self._blocks[-1] = replace(self.latest_block, state=state)


@dataclass(slots=True)
class Nodes:
    """An aggregator and an agent, with the chain and the bus between them."""

    ledger: PruningLedger
    hub: MemoryHub
    admin: Account
    workflow: WorkflowId
    tasks: dict[str, asyncio.Task[None]] = field(default_factory=dict)
    executions: int = 0
    processed_count: int = 0
    """The number of executions that these nodes processed themselves. Synthetic executions are not counted."""
    _dropped: dict[str, int] = field(default_factory=dict)
    """Number of messages pruned from the bus, per stream."""

    async def run_executions(self, executions: int, worked: int) -> None:
        """Bring the total number of executions to `executions`, and wait until all have ended.

        `worked` is the number of new executions that the nodes really process. The others are synthetic.
        """
        worked = min(worked, executions - self.executions)
        for first in range(0, worked, EXECUTIONS_PER_BLOCK):
            for _ in range(min(EXECUTIONS_PER_BLOCK, worked - first)):
                self.processed_count += 1
                payload = b"execution %d" % self.processed_count
                self.ledger.send(ExecuteWorkflow(self.workflow, payload), self.admin)
            await self._mine_next_block()
        for _ in range(DRAIN_S // BLOCK_S):
            await self._mine_next_block()
        self.executions += worked
        copies = self.ledger.copies_of_latest_execution()
        while self.executions < executions:
            others = min(EXECUTIONS_PER_BLOCK, executions - self.executions)
            await self._mine_next_block(list(islice(copies, others)))
            self.executions += others

    async def _mine_next_block(self, others: Sequence[Sequence[LoggedEvent]] = ()) -> None:
        self.ledger.mine(BLOCK_S)
        self.ledger.append_events(others)
        await asyncio.sleep(BLOCK_S)
        executions = self.ledger.latest_block.state.executions.values()
        running = sum(execution.status is ExecutionStatus.RUNNING for execution in executions)
        if running > EXECUTIONS_PER_BLOCK * RETENTION_S // BLOCK_S // 2:
            raise RuntimeError("The nodes cannot keep up with the rate of new executions.")
        self.prune()

    def prune(self) -> None:
        """Prune old data from the chain and the bus. Re-raises the exception of any node that has crashed."""
        for task in self.tasks.values():
            if task.done():
                task.result()
        self.ledger.prune()
        for name, stream in self.hub.streams.items():
            # Bus consumers track messages by index, so overwrite old entries instead of removing them.
            first = self._dropped.get(name, 0)
            end = len(stream.messages) - EXECUTIONS_PER_BLOCK * RETENTION_S
            if first < end:
                stream.messages[first:end] = [stream.messages[0]] * (end - first)
                self._dropped[name] = end

    def memory_usage_mib(self) -> dict[str, float]:
        """Return the memory held by each node and by the whole process, in MiB."""
        gc.collect()
        # Exclude the bus's own objects, which a waiting bus consumer references.
        shared = [
            *self.hub.streams.values(),
            *(durable for stream in self.hub.streams.values() for durable in stream.durables.values()),
        ]
        modules = [vars(module) for module in tuple(sys.modules.values())]
        outside = {id(excluded) for excluded in (*shared, *modules)}
        held = {name: _reachable_bytes(task, outside) / MIB for name, task in self.tasks.items()}
        return held | {"process": memory_mib(os.getpid())}


EXCLUDED_TYPES = type, ModuleType, asyncio.AbstractEventLoop, LongLedger, MinedBlock, ContractState, MemoryHub
"""The object types to skip when measuring a node's memory. Such objects belong to the interpreter, the chain or the
bus.
"""


def _reachable_bytes(root: object, outside: set[int]) -> int:
    """Return the total size of all objects reachable from `root`. Objects whose `id()` is in `outside` are skipped."""
    seen = set(outside)
    pending = [root]
    total = 0
    while pending:
        current = pending.pop()
        if id(current) not in seen and not isinstance(current, EXCLUDED_TYPES):
            seen.add(id(current))
            total += sys.getsizeof(current)
            pending += gc.get_referents(current)
    return total


def measure(counts: Sequence[int], worked: int) -> list[dict[str, Any]]:
    """Return a table row with the memory usage after each given number of executions.

    For each row, the nodes really process `worked` executions. The others are synthetic.
    """
    set_up_logs(logging.ERROR)
    return run_simulated(lambda: _build_result_rows(counts, worked), 0)


async def _build_result_rows(counts: Sequence[int], worked: int) -> list[dict[str, Any]]:
    rows = []
    async with start_nodes(steps) as nodes:
        for count in counts:
            await nodes.run_executions(count, worked)
            sizes = {f"{name} (MiB)": round(size, 1) for name, size in nodes.memory_usage_mib().items()}
            rows.append({"executions": count, "worked by these": nodes.processed_count} | sizes)
    return rows


@asynccontextmanager
async def start_nodes(served: Workflow) -> AsyncIterator[Nodes]:
    """Start an aggregator and an agent that serve this workflow."""
    admin = new_account()
    submitter = new_account()
    ledger = PruningLedger(machine_settings(admin), (submitter.address,), auto_mine=False)
    workflow, (keys,) = set_up_ledger(ledger, admin, served.compile(), operators=1)
    nodes = Nodes(ledger, MemoryHub(), admin, workflow)
    with TemporaryDirectory(prefix="hourglass-") as folder, Journal.open(Path(folder) / "journal") as journal:
        signer = Signer(journal, keys)
        signer.record_heartbeat(ledger.head.timestamp)
        began = ledger.head.timestamp - asyncio.get_running_loop().time()
        chain = DistantChain(ledger, epoch=began)
        config = aggregator_settings(memory_chain_settings(chain.chain_id, chain.state_machine))
        extensions = aggregator_extensions(deliveries=MemoryDeliveries(chain))
        serving = aggregator_node.run(config, chain, MemoryBus(nodes.hub), submitter, extensions=extensions)
        nodes.tasks = {
            "aggregator": asyncio.create_task(serving),
            "agent": start_agent(DistantChain(ledger, epoch=began), MemoryBus(nodes.hub), signer, served),
        }
        try:
            yield nodes
        finally:
            for task in nodes.tasks.values():
                task.cancel()
            await asyncio.gather(*nodes.tasks.values(), return_exceptions=True)


def machine_settings(admin: Account) -> StateMachineSettings:
    """Return the settings of a fake state machine that accepts every certificate."""
    machine = Address(b"\xaa" * 20)
    backend = AcceptAllBackend(default_backend())
    return StateMachineSettings(ChainId(31_337), machine, OPERATOR_SET.avs, admin.address, backend)


def set_up_ledger(
    ledger: LongLedger, admin: Account, definition: WorkflowDefinition, operators: int
) -> tuple[WorkflowId, list[OperatorKeys]]:
    """Publish a table of operators with equal stakes, and register the workflow. Return its ID and their keys."""
    keys = [operator_keys(new_account(), [OPERATOR_SET], ()) for _ in range(operators)]
    ledger.publish_table(OPERATOR_SET, operator_table_rows(OPERATOR_SET, [100] * operators, keys))
    ledger.send(RegisterWorkflow(definition), admin)
    ledger.mine()
    (workflow,) = ledger.latest_block.state.workflows
    return workflow, keys


def start_agent(chain: MemoryChain, bus: MemoryBus, signer: Signer, served: Workflow) -> asyncio.Task[None]:
    """Start an agent that serves the workflow in `OPERATOR_SET`."""
    config = agent_settings(memory_chain_settings(chain.chain_id, chain.state_machine), [OPERATOR_SET])
    performer = DirectPerformer({definition_hash(served.compile()): served})
    connections = Connections(chain, bus, signer, Handlers(performer, config.handler_timeout_s))
    return asyncio.create_task(agent_node.run(config, connections))


def ticker_workflow(source_s: float = 0.0, interval_s: int = 1, step: int = 0) -> Workflow:
    """Return a workflow with a stream whose handler takes `source_s`, and whose price rises by `step` each tick."""
    ticker = Workflow("bench-ticker")

    @ticker.continuous(operator_set=1, threshold="66.67%", timeout="7d", interval=interval_s, keep="latest")
    async def price(ctx: Context) -> int:
        await asyncio.sleep(source_s)
        return 500_100 + step * ctx.tick

    return ticker
