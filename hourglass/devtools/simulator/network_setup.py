"""Builds the simulated network for a seed: its operator tables, workflows, workloads and adversary."""

from collections.abc import Sequence
from typing import cast

from agent.signer.signer import OperatorKeys
from hourglass.bls.signatures import default_backend
from hourglass.certificate.digests import workflow_id
from hourglass.certificate.operator_table import Operator
from hourglass.chain.calls import RegisterWorkflow
from hourglass.devtools.simulator.adversary.coalition import Coalition
from hourglass.devtools.simulator.adversary.moves import Mutator
from hourglass.devtools.simulator.cached_pairings import CachingBackend
from hourglass.devtools.simulator.consumers import registration_calls
from hourglass.devtools.simulator.crashes import Disk
from hourglass.devtools.simulator.destination_chain import SimulatedDestinationChain, destination_consumers
from hourglass.devtools.simulator.economic_attackers import EconomicAttackers
from hourglass.devtools.simulator.identities import (
    ADMIN,
    AVS,
    CHAIN_ID,
    RELAYER,
    STATE_MACHINE,
    bn254_sets,
    derive_account,
    derive_operator_keys,
    operator_sets,
)
from hourglass.devtools.simulator.invariants import InvariantChecker
from hourglass.devtools.simulator.network import SimulatedNetwork
from hourglass.devtools.simulator.node import Trace
from hourglass.devtools.simulator.node_wiring import build_agent, build_aggregator
from hourglass.devtools.simulator.own_tables import OwnTables
from hourglass.devtools.simulator.paid_streams import PAID_STREAM_PROBABILITY, PaidStreams, Script
from hourglass.devtools.simulator.plan import (
    ECONOMIC_ATTACKS,
    FaultKind,
    Plan,
    choose_byzantine_aggregators,
    choose_byzantine_operators,
    generate_stakes,
    seeded_random,
)
from hourglass.devtools.simulator.schedules import KEEPER_PROBABILITY, Keeper, SimulatedSchedules
from hourglass.devtools.simulator.workflows import insurable_workflow, main_workflows, scheduled_workflow
from hourglass.devtools.simulator.workloads import WATCH_PROBABILITY, Watch, Workloads
from hourglass.testing.fakes.bus import MemoryHub
from hourglass.testing.fakes.chain.ledger import Ledger
from hourglass.testing.fakes.chain.rules import StateMachineSettings
from hourglass.testing.memory_settings import operator_table_rows
from hourglass.workflow.identifiers import WorkflowId
from messages.wire import MESSAGE_CODECS


def build_network(plan: Plan, seed: int, keep_trace: bool = False) -> SimulatedNetwork:
    """Build the network for a seed, without starting its nodes."""
    submitters = tuple(derive_account(f"aggregator {index}") for index in range(plan.aggregators))
    machine_settings = StateMachineSettings(
        CHAIN_ID, STATE_MACHINE, AVS, ADMIN.address, CachingBackend(default_backend())
    )
    ledger = Ledger(machine_settings, tuple(submitter.address for submitter in submitters), auto_mine=False)
    weights = generate_stakes(plan, seed)
    byzantine_indexes = choose_byzantine_operators(plan, seed, weights)
    keys = tuple(derive_operator_keys(index, plan.own_tables) for index in range(plan.operators))
    disks = [Disk() for _ in keys]
    honest = {
        own_keys.operator: disks[index]
        for index, own_keys in enumerate(keys)
        if index not in byzantine_indexes
    }
    script = None
    if FaultKind.WORKLOADS in plan.faults and has_paid_streams(seed):
        script = Script.draw(seeded_random(seed, "paid streams"))
    # The absent operator is one of the Byzantine ones, so that an honest quorum remains.
    absent_indexes = sorted(byzantine_indexes)[: script is not None and script.has_absentee]
    byzantine_aggregator_indexes = choose_byzantine_aggregators(plan, seed)
    checker = InvariantChecker(
        ledger,
        honest,
        frozenset(keys[index].operator for index in byzantine_indexes),
        frozenset({RELAYER.address, *(submitters[index].address for index in byzantine_aggregator_indexes)}),
    )
    own_tables = _set_up_tables(plan, seed, checker, weights, keys)
    checker.vault.absentees = frozenset(keys[index].operator for index in absent_indexes)
    hub = MemoryHub(seeded_random(seed, "bus"))
    coalition = Coalition(
        ledger,
        {keys[index].operator: keys[index] for index in sorted(byzantine_indexes.difference(absent_indexes))},
        next((submitters[index] for index in byzantine_aggregator_indexes), None),
        Mutator(MESSAGE_CODECS, seeded_random(seed, "moves"), checker.counts.mutations),
        seeded_random(seed, "coalition"),
    )
    world = SimulatedNetwork(
        plan, seed, ledger, hub, Trace(keep_trace), checker, _register_workflows(ledger), coalition
    )
    world.own_tables = own_tables
    if plan.other_chain or plan.own_tables:
        _set_up_destination_chain(world)
    if FaultKind.SCHEDULES in plan.faults:
        world.services = _set_up_schedules(ledger, seed)
        if plan.faults & ECONOMIC_ATTACKS:
            world.opponents = _set_up_economic_attackers(world.services, seed)
    if FaultKind.WORKLOADS in plan.faults:
        _set_up_workloads(world, script)
    world.final_block = ledger.head.number
    world.started_at = ledger.head.timestamp
    checker.oracle.epoch = world.started_at
    for index, (own_keys, disk) in enumerate(zip(keys, disks, strict=True)):
        world.agents.append(build_agent(world, index, own_keys, disk, index in byzantine_indexes))
    for index, submitter in enumerate(submitters):
        world.aggregators.append(
            build_aggregator(world, index, submitter, index in byzantine_aggregator_indexes)
        )
    return world


def has_paid_streams(seed: int) -> bool:
    """Return True if this seed's extra workloads include a fee vault and paid streams."""
    return seeded_random(seed, "fee vault").random() < PAID_STREAM_PROBABILITY


def has_keeper(seed: int) -> bool:
    """Return True if this seed's extra workloads include a keeper."""
    return not has_paid_streams(seed) and seeded_random(seed, "keeper").random() < KEEPER_PROBABILITY


def has_watch(seed: int) -> bool:
    """Return True if this seed's extra workloads include a `watch`."""
    has_other = has_paid_streams(seed) or has_keeper(seed)
    return not has_other and seeded_random(seed, "actions").random() < WATCH_PROBABILITY


def _set_up_tables(
    plan: Plan, seed: int, checker: InvariantChecker, weights: Sequence[int], keys: Sequence[OperatorKeys]
) -> OwnTables | None:
    """Give every set its first table. The ECDSA set's are always EigenLayer's."""
    ledger = checker.ledger
    tables = None
    if plan.own_tables:
        sets = bn254_sets(has_own_tables=True)
        tables = OwnTables(
            ledger,
            sets,
            cast("list[Operator]", operator_table_rows(sets[0], weights, keys)),
            checker.byzantine_operators,
            ADMIN,
            derive_account("third party"),
            seeded_random(seed, "own tables"),
            checker.counts.handovers,
        )
        tables.set_up(checker.report_violation)
    for operator_set in operator_sets():
        if tables is None or operator_set not in tables.sets:
            ledger.publish_table(operator_set, operator_table_rows(operator_set, weights, keys))
    return tables


def _register_workflows(ledger: Ledger) -> tuple[WorkflowId, ...]:
    for work in main_workflows():
        for call in registration_calls(ledger, ADMIN.address, work.definition, 1):
            ledger.send(call, ADMIN)
    ledger.mine()
    return tuple(ledger.latest_block.state.workflows)


def _set_up_destination_chain(world: SimulatedNetwork) -> None:
    ledger = world.ledger
    on_bn254, _ = operator_sets()
    ledger.remote_consumers = destination_consumers(world.workflows)
    world.destination_chain = SimulatedDestinationChain(
        ledger, on_bn254, seeded_random(world.seed, "second chain"), world.checker
    )
    if world.own_tables is not None:
        world.own_tables.aggregators = world.aggregators
        world.destination_chain.own_ledger = world.own_tables.destinations[0]


def _set_up_schedules(ledger: Ledger, seed: int) -> SimulatedSchedules:
    services = SimulatedSchedules(
        ledger, seeded_random(seed, "services"), ADMIN, derive_account("user"), derive_account("stranger")
    )
    ledger.send(RegisterWorkflow(scheduled_workflow().definition), ADMIN)
    services.create_schedules(scheduled_workflow().definition.name)
    ledger.mine()
    return services


def _set_up_economic_attackers(services: SimulatedSchedules, seed: int) -> EconomicAttackers:
    """Register the insurable workflow, and set up the economic attackers and the insurance offer."""
    ledger = services.ledger
    definition = insurable_workflow().definition
    ledger.send(RegisterWorkflow(definition), ADMIN)
    ledger.mine()
    insurable = workflow_id(CHAIN_ID, STATE_MACHINE, ADMIN.address, definition.name, 1)
    accounts = map(derive_account, ("culprit", "owner of schedules", "underwriter", "insured"))
    opponents = EconomicAttackers(ledger, seeded_random(seed, "opponents"), services, insurable, *accounts)
    opponents.offer_insurance()
    ledger.mine()
    return opponents


def _set_up_workloads(world: SimulatedNetwork, script: Script | None) -> None:
    """Set up the extra workloads. `script` drives the paid streams, and is None if this seed has none."""
    ledger = world.ledger
    seed = world.seed
    third_party = derive_account("third party")
    world.workloads = Workloads(ledger, seeded_random(seed, "workloads"), ADMIN, third_party, operator_sets())
    world.workloads.set_up()
    if script is not None:
        world.paid_streams = PaidStreams(ledger, script, ADMIN, third_party, world.checker.stream_fees)
        world.paid_streams.set_up()
    if has_keeper(seed):
        world.keeper = Keeper(ledger, seeded_random(seed, "alarms"), ADMIN)
        world.keeper.set_up()
    if has_watch(seed):
        world.watch = Watch(ledger, seeded_random(seed, "needs"), ADMIN)
        world.watch.set_up()
    ledger.mine()
    if world.paid_streams is not None:
        world.paid_streams.sponsor_schedules()
