"""Rigs and benchmarks run the settings of `avs join`, apart from the differences that the manual lists."""

import asyncio
import re
from typing import get_args

import pytest
from life.real.running import run_life
from life.scenarios import play
from pydantic import BaseModel
from simulation import keeper_network
from simulation.loaded_network import LoadedNetwork, run_loaded
from simulation.timed_network import timed_network
from support.providers.profiles import INFURA_FREE
from support.providers.provider import Provider
from support.providers.template_runs import run_template
from support.rig_settings import ROOT, differences, joined_nodes, listed, read_nodes, record_nodes

from agent.config import AgentConfig
from aggregator.config import AggregatorConfig
from hourglass.devtools.bench import distant_network, long_chain, memory, monitor_requests
from hourglass.devtools.bench.network import start_bench_network
from hourglass.devtools.bench.phase import WORKFLOW
from hourglass.devtools.simulator.node_settings import VARIED_VALUES, choose_settings, has_own_settings
from hourglass.devtools.simulator.plan import Plan
from hourglass.devtools.simulator.simulate import run_scenario
from hourglass.testing.network import memory_network
from hourglass.testing.virtual_time import run_simulated

IN_MEMORY = "In memory"
NOT_SIMULATED = re.compile(
    r"(bus|signer|performer|releases|egress|alerts|public_streams|chains|operator_sets|\w*key)\..*|stop_grace_s"
)
"""Settings of the parts that the simulator replaces or does not run."""
ONLY_FOR_SENDERS = {"chain.transaction_timeout_s", "chain.transaction_patience_s"}


def enter(open_rig):
    async def run():
        async with open_rig():
            await asyncio.sleep(0)

    run_simulated(run, 0)


def run_loaded_network():
    async def run():
        LoadedNetwork([[memory.ticker_workflow()]])

    run_loaded(run())


def run_simulator():
    async def start(network):
        for node in network.nodes:
            node.start()
        await asyncio.sleep(1)

    run_scenario(Plan(), next(seed for seed in range(100) if not has_own_settings(Plan(), seed)), start)


def run_long_chain():
    async def run():
        network = distant_network.build_distant_network(distant_network.Distances(), 2)
        async with long_chain.run_aggregator_on_chain(
            long_chain.CountingChain(network.ledger), network.submitter
        ):
            pass

    run_simulated(run, 0)


RIGS = {
    "hourglass/testing/memory_nodes.py": (
        lambda: enter(lambda: memory_network(memory.ticker_workflow())),
        "Test kit",
    ),
    "hourglass/devtools/simulator/node_wiring.py": (run_simulator, "Simulator"),
    "hourglass/devtools/bench/memory.py": (
        lambda: enter(lambda: memory.start_nodes(memory.ticker_workflow())),
    ),
    "hourglass/devtools/bench/distant_network.py": (
        lambda: enter(lambda: distant_network.run_distant_network(distant_network.Distances(), 2)),
    ),
    "hourglass/devtools/bench/long_chain.py": (run_long_chain,),
    "tests/simulation/loaded_network.py": (run_loaded_network,),
    "tests/simulation/timed_network.py": (
        lambda: enter(lambda: timed_network(memory.ticker_workflow(), [1])),
    ),
    "tests/simulation/keeper_network.py": (lambda: keeper_network.simulate(keeper_network.keeper(), 1),),
    "tests/life/nodes.py": (lambda: play("keeper", lambda world: world.sleep(1), 2), "Lives"),
}
"""For each module that builds settings: how to run it, and its own name in the manual's table if it has one."""
RIGS_ON_ANVIL = {
    "hourglass/testing/life/machines.py",
    "hourglass/devtools/bench/monitor_requests.py",
    "tests/support/chain/handover_chains.py",
    "tests/support/providers/template_runs.py",
}


@pytest.mark.parametrize("module", RIGS)
def test_a_rig_in_memory_differs_only_as_listed(module):
    run, *name = RIGS[module]
    with record_nodes() as configs:
        run()
    found = differences(configs)
    assert found - listed(IN_MEMORY) == listed(*name)


@pytest.mark.processes
async def test_the_rigs_on_real_contracts_differ_only_as_listed(tmp_path, monkeypatch):
    monkeypatch.setattr(monitor_requests, "HOUR_S", 1)
    monkeypatch.setattr(monitor_requests, "KEEPER_WARM_UP_S", 0)
    with record_nodes() as configs:
        await monitor_requests.measure_keeper(hours=1)
        await run_template(tmp_path / "service", "keeper", Provider(INFURA_FREE), needs=0)
    assert differences(configs) == listed(IN_MEMORY)


@pytest.mark.processes
def test_a_life_on_real_contracts_differs_only_as_listed():
    with record_nodes() as configs:
        run_life("blank", episodes=[("next_occurrence_has_a_result",)], operators=1)
    assert differences(configs) - listed(IN_MEMORY) == listed("Lives")


@pytest.mark.network
@pytest.mark.parametrize("has_joined_timing", [False, True])
async def test_a_local_network_differs_only_as_listed(has_joined_timing):
    async with start_bench_network({"echo": WORKFLOW}, 1, has_joined_timing=has_joined_timing) as (
        network,
        _,
    ):
        found = differences(read_nodes(network.folder))
    assert found == listed("Local network", *[] if has_joined_timing else ["Local network, fast"])


def test_every_rig_is_compared():
    builds = re.compile(
        r"import[^\n]*\b(agent|aggregator)_settings\b|^    (agent|aggregator)_settings,$", re.MULTILINE
    )
    modules = {
        str(path.relative_to(ROOT))
        for folder in ("hourglass", "tests")
        for path in (ROOT / folder).rglob("*.py")
        if not path.name.startswith("test_") and builds.search(path.read_text("utf-8"))
    }
    assert modules == RIGS.keys() | RIGS_ON_ANVIL


def test_an_unlisted_difference_is_found():
    agent = joined_nodes()[AgentConfig]
    plan = Plan(faults=frozenset(), settings=(("agent.chain.confirmations", 0),))
    assert differences([agent]) == set()
    assert differences([choose_settings(agent, plan, 0, "agent 0")]) == {"agent: chain.confirmations"}


def timing_settings(model, prefix=""):
    for name, field in model.model_fields.items():
        if re.search(r"_s$|_blocks$|^confirmations$", name):
            yield prefix + name
        kinds = [field.annotation]
        for kind in kinds:
            if isinstance(kind, type) and issubclass(kind, BaseModel):
                yield from timing_settings(kind, f"{prefix}{name}.")
            else:
                kinds += get_args(kind)


@pytest.mark.parametrize(("kind", "model"), [("agent", AgentConfig), ("aggregator", AggregatorConfig)])
def test_the_simulators_seeds_vary_every_timing_setting(kind, model):
    wanted = {name for name in timing_settings(model) if not NOT_SIMULATED.fullmatch(name)}
    assert VARIED_VALUES[kind].keys() == wanted - (ONLY_FOR_SENDERS if kind == "agent" else set())
    drawn = (choose_settings(joined_nodes()[model], Plan(), seed, f"{kind} 0") for seed in range(60))
    assert differences(drawn) == {f"{kind}: {name}" for name in VARIED_VALUES[kind]}
