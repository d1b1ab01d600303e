"""Every template and example completes with Ethereum's block time and the confirmations that `avs join` sets.

Production nodes with default timing run on virtual time, without speculative execution.
"""

import asyncio
import sys
from collections.abc import Awaitable, Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from decimal import Decimal
from functools import partial
from pathlib import Path
from types import ModuleType
from typing import Any

import httpx
import pytest
from simulation.console_visitor import open_memory_sources

from agent import node as agent_node
from agent.handlers import Handlers
from agent.node_io import Connections
from agent.signer.signer import Signer
from aggregator import node as aggregator_node
from aggregator.extensions.registry import aggregator_extensions
from hourglass import Context, Workflow, delivered
from hourglass.certificate.digests import definition_hash
from hourglass.chain.calls import ExecuteWorkflow
from hourglass.chain.contracts.registration import register
from hourglass.chain.transactions.account import Account
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.devtools.bench.distant_network import BLOCK_S, DistantChain
from hourglass.devtools.bench.long_chain import LongLedger
from hourglass.extensions.delivery.contracts.consumers import set_consumers
from hourglass.localnet.node_files import new_account, operator_keys
from hourglass.operations.project.templates import TEMPLATES
from hourglass.project.workflow_files import load_file, load_workflow
from hourglass.testing.consumers import build_mock_consumers, deploy_forwarders
from hourglass.testing.contract_answers import build_mock_contracts
from hourglass.testing.direct_performer import DirectPerformer
from hourglass.testing.fakes.bus import MemoryBus, MemoryHub
from hourglass.testing.fakes.chain.chain import MemoryChain
from hourglass.testing.fakes.chain.deliveries import MemoryDeliveries
from hourglass.testing.fakes.chain.initiators import MemoryInitiators
from hourglass.testing.fakes.chain.rules import StateMachineSettings
from hourglass.testing.fakes.chain.schedules import MemorySchedules
from hourglass.testing.fakes.journal import MemoryJournal
from hourglass.testing.handlers import context_for
from hourglass.testing.memory_settings import (
    agent_settings,
    aggregator_settings,
    memory_chain_settings,
    operator_table_rows,
)
from hourglass.testing.mock_http import mock_egress
from hourglass.testing.virtual_time import run_simulated
from hourglass.workflow.authoring.authored_phase import Phase
from hourglass.workflow.definition import is_stream_metadata
from hourglass.workflow.encoding.abi_signatures import parse_event_signature
from hourglass.workflow.encoding.value_codecs import payload_bytes
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus
from hourglass.workflow.identifiers import WORD_BYTES, Address, ChainId, OperatorSetId, PhaseIndex, to_address
from hourglass.workflow.review.timing_warnings import MIN_CONFIRMATIONS, find_timing_warnings
from hourglass.workflow.starting_event import StartingEvent, encode_event_payload

EXAMPLES = Path(__file__).parents[2] / "examples"
AVS, THIEF = Address(b"\xbb" * 20), "0x" + "7e" * 20
API_RESPONSE = {"outcome": "yes", "confidence": 0.9, "sources": ["a"]}


@dataclass(frozen=True)
class Scenario:
    """A workflow, and a world in which none of its phases is skipped."""

    workflow: Workflow
    contracts: Mapping[Any, Any] = field(default_factory=dict)
    payload: Any = b""
    event: tuple[Any, ...] = ()
    """The emitter, signature and arguments of the event that starts the execution."""
    price: float = 5_001


def keeper(module: ModuleType) -> Scenario:
    return Scenario(module.keeper, {module.target: {"checkUpkeep": (True, b"data")}})


def security_monitor(module: ModuleType) -> Scenario:
    vault = {"owed()(uint256)": 10**20, "balance": 0, "paused()(bool)": False}
    return Scenario(module.guard, {module.VAULT: vault})


def governance(module: ModuleType) -> Scenario:
    governor = {module.VOTES: lambda _, side: 70 if side else 30, module.PERIOD: 86_400}
    proposal = module.GOVERNOR, module.PROPOSED, 1, 1, 0, b""
    return Scenario(module.governance, {module.GOVERNOR: governor}, event=proposal)


def yield_keeper(module: ModuleType) -> Scenario:
    treasury = {module.CHECKPOINT: (0, [100, 100]), module.SHARE_PRICES: [100, 101], "main()(uint256)": 0}
    return Scenario(module.keeper, {module.TREASURY: treasury})


def fraud_desk(module: ModuleType) -> Scenario:
    token = {
        module.TRANSFER: [("0x" + victim * 20, THIEF, 100) for victim in ("a1", "a2", "a3")],
        "balanceOf(address)(uint256)": 100,
        "isFrozen(address)(bool)": True,
    }
    transfer = module.TOKEN, module.TRANSFER, THIEF, module.MIXER, 200
    return Scenario(module.desk, {module.TOKEN: token}, event=transfer)


def depeg_guard(module: ModuleType) -> Scenario:
    pool = module.pool
    return Scenario(
        module.guard, {pool: {"paused": False}}, event=(pool, pool.LargeWithdrawal, 5_000), price=0.9
    )


def resolver(module: ModuleType) -> Scenario:
    market = {
        "windowEnds(uint256)(uint256)": 1,
        "disputed(uint256)(bool)": False,
        "ruled(uint256)(bool)": False,
        "outcome(uint256)(uint256)": 1,
    }
    return Scenario(module.resolver, {module.MARKET: market}, module.Question(7, "Rain?"))


def existing_project(module: ModuleType) -> Scenario:
    monitor = module.oracle.phases[0]
    # Ticks 300 s apart would outlast the simulation.
    object.__setattr__(monitor, "metadata", (5).to_bytes(WORD_BYTES) + monitor.metadata[WORD_BYTES:])
    return Scenario(module.oracle)


SCENARIOS: dict[Path, Callable[[ModuleType], Scenario]] = {
    TEMPLATES / "blank/workflow.py": lambda module: Scenario(module.service),
    TEMPLATES / "keeper/workflow.py": keeper,
    TEMPLATES / "price-oracle/workflow.py": lambda module: Scenario(module.oracle),
    TEMPLATES / "security-monitor/workflow.py": security_monitor,
    TEMPLATES / "governance/workflow.py": governance,
    TEMPLATES / "yield/workflow.py": yield_keeper,
    TEMPLATES / "fraud-desk/workflow.py": fraud_desk,
    TEMPLATES / "depeg-guard/workflow.py": depeg_guard,
    EXAMPLES / "price_agreement/workflow.py": lambda module: Scenario(module.oracle),
    # The hourly oracle has the same phases, and would take twenty times as long to simulate.
    EXAMPLES / "price_oracle/workflow.py": lambda module: Scenario(module.price_oracle("oracle", 5, 90)),
    EXAMPLES / "existing_project/workflow.py": existing_project,
    EXAMPLES / "resolver.py": resolver,
}
SHIPPED = sorted({*TEMPLATES.glob("*/workflow.py"), *EXAMPLES.glob("*/workflow.py"), *EXAMPLES.glob("*.py")})


@pytest.fixture(autouse=True)
def isolated_imports(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Keep one project's `workflow` module from being imported by another project."""
    others = [folder for folder in sys.path if not Path(folder, "workflow.py").exists()]
    monkeypatch.setattr(sys, "path", others)
    monkeypatch.delitem(sys.modules, "workflow", raising=False)
    yield
    sys.modules.pop("workflow", None)


def short_name(path: Path) -> str:
    return f"{path.parent.name}/{path.name}"


def shorten_stream(phase: Phase[Any]) -> None:
    """Make a stream that runs for days end within the simulation, and tick at least once a minute."""
    if is_stream_metadata(phase.metadata):
        interval_s = min(60, int.from_bytes(phase.metadata[:WORD_BYTES]))
        object.__setattr__(phase, "metadata", interval_s.to_bytes(WORD_BYTES) + phase.metadata[WORD_BYTES:])
        object.__setattr__(phase, "settings", replace(phase.settings, timeout_s=240))


def prepare_payload(ledger: LongLedger, scenario: Scenario) -> bytes:
    if not scenario.event:
        return payload_bytes(scenario.payload)
    emitter, signature, *arguments = scenario.event
    topics, data = parse_event_signature(signature).encode_log(arguments)
    ledger.emit_log(to_address(emitter), topics, data)
    (log,) = ledger.latest_block.logs
    return encode_event_payload(StartingEvent(log.emitter, log.tx_hash, 0, log.topics, data))


Visit = Callable[[aggregator_node.AggregatorNode, LongLedger, Account, bool], Awaitable[None]]
"""Receives the aggregator, the chain, the author's account, and whether the execution has ended."""


async def execute_on_ethereum(scenario: Scenario, visit: Visit | None = None) -> dict[str, PhaseStatus]:
    """Run one execution with one operator, and return each phase's final status.

    `visit` is called during the first phase, and again at the end.
    """
    workflow, definition = scenario.workflow, scenario.workflow.compile()
    admin, submitter = new_account(), new_account()
    settings = StateMachineSettings(ChainId(31_337), Address(b"\xaa" * 20), AVS, admin.address)
    ledger = LongLedger(settings, (submitter.address,), supports_batches=False)
    sets = sorted({OperatorSetId(AVS, phase.operator_set_id) for phase in definition.phases})
    keys = operator_keys(new_account(), sets, ())
    for operator_set in sets:
        ledger.publish_table(operator_set, operator_table_rows(operator_set, [1], [keys]))
    ledger.contracts = contracts = build_mock_contracts(scenario.contracts)
    for contract in contracts.values():
        for log in contract.logs:
            ledger.emit_log(contract.address, log.topics, log.data)
    ledger.code.update(build_mock_consumers(workflow, {}))
    deploy_forwarders(ledger, admin.address, definition)
    sender = TransactionSender(MemoryChain(ledger), admin)
    workflow_id = (await register(sender, definition)).event.workflow_id
    await set_consumers(sender, MemoryDeliveries(MemoryChain(ledger)), workflow_id, definition)
    payload = prepare_payload(ledger, scenario)
    ledger.auto_mine = False
    for _ in range(10):  # aggregators measure the block time
        ledger.mine(BLOCK_S)
    ledger.send(ExecuteWorkflow(workflow_id, payload), admin)

    epoch = ledger.head.timestamp - asyncio.get_running_loop().time()
    chain, hub = DistantChain(ledger, latency_s=0.08, epoch=epoch), MemoryHub()
    chain_settings = memory_chain_settings(chain.chain_id, chain.state_machine)
    config = agent_settings(chain_settings, sets)
    signer, deliveries = Signer(MemoryJournal(), keys), MemoryDeliveries(chain)
    signer.record_heartbeat(ledger.head.timestamp)
    secrets = dict.fromkeys(workflow.permissions.secrets, "key-1234")
    body = API_RESPONSE | {"price": scenario.price}
    egress = mock_egress(workflow.permissions, lambda _: httpx.Response(200, json=body), secrets)
    performer = DirectPerformer({definition_hash(definition): workflow}, egress=egress)
    handlers = Handlers(performer, config.handler_timeout_s)
    connections = Connections(chain, MemoryBus(hub), signer, handlers, initiators=MemoryInitiators(chain))
    started: list[aggregator_node.AggregatorNode] = []
    aggregator = aggregator_node.run(
        aggregator_settings(chain_settings),
        chain,
        MemoryBus(hub),
        submitter,
        started.append,
        aggregator_node.Contracts(get_execution_number=deliveries.get_execution_number),
        extensions=aggregator_extensions(
            deliveries=deliveries,
            schedules=MemorySchedules(chain) if visit else None,
            services=partial(open_memory_sources, chain),
        ),
    )
    async with asyncio.TaskGroup() as group:
        nodes = [group.create_task(node) for node in (aggregator, agent_node.run(config, connections))]
        for block in range(60):
            await asyncio.sleep(BLOCK_S)
            if visit and block == 1:
                await visit(started[0], ledger, admin, False)
            ledger.mine(BLOCK_S)
            (execution,) = ledger.latest_block.state.executions.values()
            if execution.status is not ExecutionStatus.RUNNING:
                break
        if visit:
            await visit(started[0], ledger, admin, True)
        for node in nodes:
            node.cancel()
    state = ledger.latest_block.state
    assert state.forwarders.keys() <= state.processed_results.keys(), "every `watch` has acted"
    return {
        phase.name: execution.phase(PhaseIndex(index)).status for index, phase in enumerate(definition.phases)
    }


@pytest.mark.parametrize("path", SHIPPED, ids=short_name)
def test_every_phase_of_a_shipped_workflow_completes(path: Path) -> None:
    scenario = SCENARIOS[path](load_file(path))
    for phase in scenario.workflow.phases:
        shorten_stream(phase)
    statuses = run_simulated(lambda: execute_on_ethereum(scenario), 0)
    assert statuses == dict.fromkeys(statuses, PhaseStatus.COMPLETED)


@pytest.mark.parametrize(
    "path",
    [*SHIPPED, TEMPLATES / "price-oracle/markets.py"],
    ids=short_name,
)
def test_no_shipped_workflow_gets_a_timing_warning(path: Path) -> None:
    # The example's `quick` variant is for local networks only.
    spec = f"{path}:oracle" if path.parent.name == "price_oracle" else str(path)
    assert find_timing_warnings(load_workflow(spec).compile(), BLOCK_S, MIN_CONFIRMATIONS) == []


@pytest.mark.parametrize(
    ("first_s", "second_s", "late"), [(36, 36, []), (35, 36, ["deliver"]), (36, 35, ["verify"])]
)
def test_exactly_the_phases_that_run_out_of_time_get_a_warning(
    first_s: int, second_s: int, late: list[str]
) -> None:
    workflow = Workflow("tight")

    @workflow.immediate(operator_set=1, threshold="66.67%", timeout=first_s, deliver_to=THIEF)
    async def deliver(ctx: Context) -> int:
        return 1

    @workflow.conditional(
        after=[deliver], when=delivered(deliver), operator_set=1, threshold="66.67%", timeout=second_s
    )
    async def verify(ctx: Context) -> int:
        return 2

    warnings = find_timing_warnings(workflow.compile(), BLOCK_S, MIN_CONFIRMATIONS)
    statuses = run_simulated(lambda: execute_on_ethereum(Scenario(workflow)), 0)
    assert [name for name, status in statuses.items() if status is PhaseStatus.TIMED_OUT] == late
    assert [list(statuses)[warning.phase or 0] for warning in warnings] == late


@pytest.mark.parametrize(
    ("updates", "timeout_s", "problem"), [(2, 60, "miss 1 of its 2 ticks"), (4, 50, "takes 51 s")]
)
def test_a_series_that_is_too_short_or_ends_too_late_gets_a_warning(
    updates: int, timeout_s: int, problem: str
) -> None:
    workflow = Workflow("series")

    @workflow.continuous(operator_set=1, threshold="66.67%", timeout=timeout_s, interval=13, updates=updates)
    async def sample(ctx: Context) -> int:
        return 1

    (warning,) = find_timing_warnings(workflow.compile(), BLOCK_S, MIN_CONFIRMATIONS)
    assert problem in warning.text


@pytest.mark.parametrize(
    ("delay_s", "status"), [(1, 200), (3_600, 200), (0.1, 503)], ids=["slow", "hanging", "overloaded"]
)
@pytest.mark.parametrize(("file", "name", "interval_s"), [("workflow", "price", 6), ("markets", "prices", 1)])
def test_one_bad_source_leaves_every_price_and_a_third_of_the_tick(
    file: str, name: str, interval_s: int, delay_s: float, status: int
) -> None:
    module, in_flight = load_file(TEMPLATES / f"price-oracle/{file}.py"), set[httpx.Request]()
    phase, price = getattr(module, name), Decimal(5)

    async def source(request: httpx.Request) -> httpx.Response:
        is_bad = request.url.host == module.SOURCES[0]
        in_flight.add(request)
        try:
            await asyncio.sleep(delay_s if is_bad else 0.1)
        finally:
            in_flight.remove(request)
        return httpx.Response(status if is_bad else 200, json={"price": 5})

    async def observe() -> None:
        async with asyncio.timeout(interval_s * 2 / 3):
            value = await phase.handler(context_for(phase, http=source))
        assert value == (price if name == "price" else dict.fromkeys(module.MARKETS, price))
        assert not in_flight, "no request holds one of the author's slots in the next tick"

    run_simulated(observe, 0)
