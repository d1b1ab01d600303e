"""Overloaded production nodes on virtual time: the excess is shed, and it costs only its cause."""

import asyncio
from dataclasses import replace

import pytest
from simulation.loaded_network import LoadedNetwork, account, confirming_s, run_loaded

from agent.handlers import Handlers
from hourglass import Context, Workflow, stake_weighted_median
from hourglass.workflow.identifiers import Tick
from messages.subjects import subject_of
from messages.types import Attestation, PhaseRequest
from messages.wire import decode, encode

TICKS_PER_S, PHASES_PER_S, SHARE = 6, 2.5, 0.7
KEEPER_S, TIMEOUT_S, RECOVERY_S = 6, 60, 15
TERMS = {"operator_set": 1, "threshold": "66.67%"}


def handler(seconds=0.0):
    async def price(ctx: Context) -> int:
        if seconds:
            await asyncio.sleep(seconds)
        return 500_100

    return price


def stream(name, interval=1, handler_s=0.0, timeout="7d"):
    workflow = Workflow(name, **TERMS)
    workflow.continuous(timeout=timeout, interval=interval, keep="latest")(handler(handler_s))
    return workflow


def monitor(name, interval=KEEPER_S, alarms=(), handler_s=0.0):
    async def is_unhealthy(ctx: Context) -> bool:
        await handler(handler_s)(ctx)
        return bool(alarms)

    workflow = Workflow(name, **TERMS)
    workflow.continuous(timeout="7d", interval=interval, keep="latest", until=True)(is_unhealthy)
    return workflow


def phase(name, kind="immediate", handler_s=0.0):
    workflow = Workflow(name, **TERMS)
    options = {"reduce": stake_weighted_median} if kind == "coordination" else {}
    getattr(workflow, kind)(timeout=confirming_s() + TIMEOUT_S, **options)(handler(handler_s))
    return workflow


async def limit_cores(network, cores, count_done, per_s, seconds):
    """Slow the cores down until they could do `per_s` units of the work that the next `seconds` show."""
    steps, done = [core.steps for core in cores], count_done()
    await asyncio.sleep(seconds)
    for core, before in zip(cores, steps, strict=True):
        core.step_s = (count_done() - done) / (core.steps - before) / per_s


async def limit_ticks(network, slow="both"):
    """Limit the nodes to TICKS_PER_S, measured with the streams that have been started."""
    await network.wait_for_confirmations()
    await asyncio.sleep(network.block_s + 3.5)
    await limit_cores(network, cores_of(network, slow), lambda: len(network.values), TICKS_PER_S, 3)


async def limit_phases(network, slow):
    network.execute("load")
    await asyncio.sleep(confirming_s() + 3 * network.block_s)
    network.execute("load", 10)
    cores, seconds = cores_of(network, slow), confirming_s() + 3 * network.block_s
    await limit_cores(network, cores, lambda: len(network.completed("load")), PHASES_PER_S, seconds)


def cores_of(network, slow):
    return {"agents": network.agents, "aggregators": network.aggregators}.get(slow, network.loop.cores)


def admission_of(network):
    return network.aggregators[0].node.turns.pace.load.admission


def gates_of(network, aggregator=0):
    return [driver.session.gate for driver in network.aggregators[aggregator].node.phases.drivers.values()]


def assert_lost_no_tick(network, name, since, streams=1):
    """Check that every tick since this time has a value, and that the latest came before the next was due."""
    ticks = {}
    for (key, due), at in network.values.items():
        if network.workflows[name][0] in key and since <= due <= network.now - KEEPER_S:
            ticks.setdefault(key, {})[due] = at - due
    assert len(ticks) == streams
    for ages in ticks.values():
        expected = range(min(ages), int(network.now) - KEEPER_S + 1, KEEPER_S)
        assert min(ages) < since + KEEPER_S
        assert sorted(ages) == list(expected)
        assert ages[max(ages)] < KEEPER_S


def assert_fresh(network, name, streams):
    latest = network.ages(name, network.now - 3)
    assert len(latest) == streams
    assert all(len(ages) >= 2 and max(ages) < 1.5 for ages in latest.values())


def as_release_0_8(data):
    """Remove the fields that an agent of release 0.8.0 neither sends nor reads."""
    match message := decode(data):
        case PhaseRequest():
            return encode(replace(message, paced=None))
        case Attestation():
            return encode(replace(message, code_ms=None))
    return data


@pytest.mark.parametrize(
    ("load", "slow", "aggregators"),
    [
        (2, "agents", 1),
        (10, "both", 1),
        pytest.param(2, "both", 1, marks=pytest.mark.soak),
        pytest.param(10, "agents", 1, marks=pytest.mark.soak),
        pytest.param(10, "aggregators", 1, marks=pytest.mark.soak),
        (4, "both", 2),
        pytest.param(10, "both", 3, marks=pytest.mark.soak),
    ],
)
def test_excess_ticks_cost_neither_the_capacity_nor_another_creator(load, slow, aggregators):
    async def scenario():
        network = LoadedNetwork(
            [[stream("load")], [stream("keeper", KEEPER_S)]], aggregators=aggregators, block_s=4
        )
        network.execute("load", 3)
        network.execute("keeper")
        await limit_ticks(network, slow)
        loaded_at = network.now
        network.execute("load", load * TICKS_PER_S - 3)
        await network.wait_for_confirmations()
        await asyncio.sleep(12)
        began, seconds = network.now, 8 + load * aggregators
        await asyncio.sleep(seconds)
        assert network.count_values(began) >= SHARE * TICKS_PER_S * seconds
        assert len(network.ages("load", began)) == load * TICKS_PER_S
        assert_lost_no_tick(network, "keeper", loaded_at)
        admission = admission_of(network)
        assert admission.shed_ticks > 0
        assert slow == "both" or admission.is_own_limit == (slow == "aggregators")
        # The count is what the author pays for.
        assert all(max(counts.values()) <= len(counts) for counts in network.counts.values())

    run_loaded(scenario())


@pytest.mark.parametrize(
    ("load", "kind", "slow", "aggregators"),
    [
        (2, "coordination", "both", 1),
        (2, "immediate", "agents", 1),
        pytest.param(2, "immediate", "aggregators", 1, marks=pytest.mark.soak),
        pytest.param(2, "immediate", "agents", 2, marks=pytest.mark.soak),
        pytest.param(2, "immediate", "agents", 3, marks=pytest.mark.soak),
        pytest.param(10, "immediate", "agents", 1, marks=pytest.mark.soak),
        pytest.param(10, "coordination", "both", 1, marks=pytest.mark.soak),
    ],
)
@pytest.mark.parametrize("is_confirming", [False, True])
def test_a_burst_of_phases_costs_neither_the_capacity_nor_another_creator(
    request, load, kind, slow, aggregators, is_confirming
):
    if not is_confirming:
        request.getfixturevalue("no_confirmations")

    async def scenario():
        network = LoadedNetwork(
            [[phase("load", kind)], [phase("other", kind)]], aggregators=aggregators, block_s=4
        )
        await limit_phases(network, slow)
        before, capacity = len(network.completed("load")), int(PHASES_PER_S * TIMEOUT_S)
        network.execute("load", load * capacity)
        await network.wait_for_confirmations()
        await asyncio.sleep(8)
        network.execute("other")
        await asyncio.sleep(TIMEOUT_S + 8)
        assert len(network.completed("load")) - before >= SHARE * capacity
        assert network.completed("other")
        # A phase that waits for confirmations frees its place, so the agents' queues order a small burst.
        assert admission_of(network).shed_phases > 0 or (is_confirming and load == 2)

    run_loaded(scenario())


@pytest.mark.soak
@pytest.mark.parametrize("load", [2, 5, 10])
def test_a_standing_queue_of_phases_does_not_serve_only_expiring_ones(load):
    async def scenario():
        network = LoadedNetwork([[phase("load")]], block_s=4)
        await limit_phases(network, "agents")
        for _ in range(40):
            network.execute("load", int(load * PHASES_PER_S * network.block_s))
            await network.next_block()
        recent = [at for at in network.completed("load") if at > network.now - 40]
        assert len(recent) >= SHARE * PHASES_PER_S * 40

    run_loaded(scenario())


def test_a_monitor_is_not_shed_for_its_own_creators_streams():
    async def scenario():
        network = LoadedNetwork([[*(stream(f"load-{n}") for n in range(30)), monitor("guard")]], block_s=4)
        network.execute("load-0", 3)
        network.execute("guard")
        await limit_ticks(network)
        began = network.now
        for number in range(1, 30):
            network.execute(f"load-{number}")
        await network.wait_for_confirmations()
        await asyncio.sleep(4 * KEEPER_S)
        assert admission_of(network).shed_ticks > 100
        assert_lost_no_tick(network, "guard", began)

    run_loaded(scenario())


def test_many_small_creators_share_the_capacity():
    async def scenario():
        names = [f"load-{number}" for number in range(30)]
        network = LoadedNetwork([[stream(name)] for name in names], block_s=4)
        for name in names[:3]:
            network.execute(name)
        await limit_ticks(network)
        for name in names[3:]:
            network.execute(name)
        await network.wait_for_confirmations()
        await asyncio.sleep(12)
        began = network.now
        await asyncio.sleep(12)
        assert network.count_values(began) >= SHARE * TICKS_PER_S * 12
        assert all(network.ages(name, began) for name in names)

    run_loaded(scenario())


def test_third_parties_cannot_use_up_a_creators_share():
    async def scenario():
        network = LoadedNetwork([[phase("load")]], block_s=4)
        await limit_phases(network, "agents")
        network.execute("load", 400, initiator=account("stranger"))
        await asyncio.sleep(12)
        network.execute("load")
        await asyncio.sleep(confirming_s() + 16)
        (*_, own) = network.ledger.latest_block.state.executions.values()
        assert admission_of(network).waiting > 100
        assert own.status.name == "COMPLETED"

    run_loaded(scenario())


@pytest.mark.usefixtures("no_confirmations")
def test_slow_handlers_are_not_throttled():
    async def scenario():
        workflows = [stream("ticks", KEEPER_S, handler_s=4), phase("phases", handler_s=20)]
        network = LoadedNetwork([workflows], block_s=4)
        network.execute("ticks", 30)
        network.execute("phases", 100)
        await network.next_block()
        began = network.now + 1
        await asyncio.sleep(36)
        assert len(network.completed("phases")) == 100
        assert_lost_no_tick(network, "ticks", began, streams=30)
        assert admission_of(network).shed_ticks == 0

    run_loaded(scenario())


@pytest.mark.parametrize("old_agents", [1, pytest.param(2, marks=pytest.mark.soak)])
def test_agents_that_ignore_pacing_keep_working(old_agents):
    async def scenario():
        network = LoadedNetwork([[stream("load")], [stream("keeper", KEEPER_S)]], block_s=4)
        for core in network.agents[:old_agents]:
            core.rewrite = as_release_0_8
        network.execute("load", 3)
        network.execute("keeper")
        await limit_ticks(network, "aggregators")
        network.execute("load", 2 * TICKS_PER_S - 3)
        await network.wait_for_confirmations()
        await asyncio.sleep(12)
        began = network.now
        await asyncio.sleep(12)
        assert network.count_values(began) >= SHARE * TICKS_PER_S * 12
        assert_lost_no_tick(network, "keeper", began)

    run_loaded(scenario())


def test_values_are_fresh_soon_after_the_load_ends():
    async def scenario():
        network = LoadedNetwork([[stream("steady"), stream("load", timeout="24s")]], block_s=4)
        network.execute("steady", 3)
        await limit_ticks(network)
        network.execute("load", 4 * TICKS_PER_S)
        await network.next_block()
        await asyncio.sleep(24 + RECOVERY_S)
        assert admission_of(network).shed_ticks > 0
        assert_fresh(network, "steady", 3)

    run_loaded(scenario())


@pytest.mark.parametrize("node", ["agent", "aggregator"])
def test_values_are_fresh_soon_after_an_outage_ends(node):
    async def scenario():
        network = LoadedNetwork([[stream("steady")]], block_s=4)
        network.execute("steady", 5)
        await limit_ticks(network)
        await network.kill(getattr(network, f"{node}s")[0])
        await asyncio.sleep(45)
        getattr(network, f"start_{node}")(0)
        await asyncio.sleep(RECOVERY_S)
        assert_fresh(network, "steady", 5)

    run_loaded(scenario())


def test_a_burst_is_not_held_back_for_agents_that_report_no_handler_time():
    async def scenario():
        workflow = Workflow("load", **TERMS)
        workflow.immediate(timeout=confirming_s() + 12)(handler(1.8))
        network = LoadedNetwork([[workflow]], block_s=4)
        for core in network.agents:
            core.rewrite = as_release_0_8
        await asyncio.sleep(10 * network.block_s)  # The aggregator measures the block time.
        network.execute("load", 110)
        await network.wait_for_confirmations()
        await asyncio.sleep(24)
        assert len(network.completed("load")) == 110

    run_loaded(scenario())


def test_brief_alarms_of_many_monitors_survive_a_restart():
    async def scenario():
        alarms = []
        network = LoadedNetwork([[monitor("guard", 2, alarms)]], block_s=4)
        network.execute("guard", 6)
        await asyncio.sleep(20.5)
        alarms.append(True)
        while not all(gate.ticks.has_alarm for gate in gates_of(network)):
            await asyncio.sleep(0.005)
        alarms.clear()
        await network.kill(network.aggregators[0])
        await asyncio.sleep(3)
        network.start_aggregator(0)
        await asyncio.sleep(20)
        assert len(network.completed("guard")) == 6

    run_loaded(scenario())


def test_an_unverified_attestation_does_not_silence_the_leader_of_a_paced_stream():
    async def scenario():
        network = LoadedNetwork([[stream("keeper", 2)]], operators=4, aggregators=2, block_s=4)
        sent = []
        network.agents[0].rewrite = lambda data: sent.append(decode(data)) or data
        network.execute("keeper")
        await network.wait_for_confirmations()
        await asyncio.sleep(7.5)
        for number in (0, 1):
            (gate,) = gates_of(network, number)
            gate.shed_at = network.loop.time()
        *_, old = (message for message in sent if isinstance(message, Attestation))
        began = network.now
        for _ in range(50):
            following = Tick(gate.ticks.schedule.tick_at(network.now + 0.9))
            forged = replace(old, slot=old.slot._replace(tick=following))
            network.store(str(subject_of(forged)), encode(forged))
            await asyncio.sleep(0.2)
        assert network.count_values(began) >= 5

    run_loaded(scenario())


@pytest.mark.usefixtures("no_confirmations")
def test_a_slow_reducer_is_not_shed_on_idle_nodes(monkeypatch):
    reduce = Handlers.reduce

    async def reduce_slowly(*args):
        await asyncio.sleep(2)
        return await reduce(*args)

    async def scenario():
        network = LoadedNetwork([[stream("slow", KEEPER_S)]], block_s=4)
        network.execute("slow", 20)
        await asyncio.sleep(24)
        assert (admission_of(network).shed_ticks, len(network.values)) == (0, 60)

    monkeypatch.setattr(Handlers, "reduce", reduce_slowly)
    run_loaded(scenario())


@pytest.mark.soak
def test_overloaded_streams_with_slow_handlers_all_get_values():
    async def scenario():
        network = LoadedNetwork([[stream("fast"), stream("load", KEEPER_S, handler_s=4)]], block_s=4)
        network.execute("fast", 3)
        await limit_ticks(network)
        network.execute("load", 54)
        await network.wait_for_confirmations()
        await asyncio.sleep(48)
        began = network.now
        await asyncio.sleep(60)
        served, values = len(network.ages("load", began)), network.count_values(began)
        assert served == 54
        # The ticks are due together, and can begin only in the first third of their interval.
        assert values >= 0.5 * TICKS_PER_S * 60

    run_loaded(scenario())


@pytest.mark.soak
def test_slow_keepers_within_their_share_lose_nothing():
    async def scenario():
        network = LoadedNetwork([[stream("load")], [stream("keeper", KEEPER_S, handler_s=4)]], block_s=4)
        network.execute("load", 3)
        await limit_ticks(network)
        network.execute("keeper", 10)
        await network.wait_for_confirmations()
        await asyncio.sleep(12)
        network.execute("load", 21)
        await network.wait_for_confirmations()
        await asyncio.sleep(12)
        began = network.now
        await asyncio.sleep(27)
        keeper = network.workflows["keeper"][0]
        assert sum(keeper in key and began <= due < began + 18 for key, due in network.values) == 30

    run_loaded(scenario())


@pytest.mark.soak
def test_slow_monitors_that_are_due_together_are_not_shed_for_routine_streams():
    async def scenario():
        network = LoadedNetwork([[stream("load"), monitor("guard", handler_s=3)]], block_s=4)
        network.execute("load", 3)
        await limit_ticks(network)
        network.execute("guard", 10)
        await network.wait_for_confirmations()
        await asyncio.sleep(8)
        network.execute("load", 15)
        began = network.now
        await asyncio.sleep(39)
        guard = network.workflows["guard"][0]
        assert sum(guard in key and began <= due < began + 30 for key, due in network.values) == 50

    run_loaded(scenario())


def test_work_without_a_quorum_does_not_keep_other_work_from_idle_nodes():
    async def scenario():
        stuck, quick = Workflow("stuck", operator_set=1, threshold="100%"), Workflow("quick", **TERMS)
        stuck.immediate(timeout=600)(handler())
        quick.immediate(timeout=12)(handler())
        network = LoadedNetwork([[stuck, quick]], operators=4, block_s=2)
        await network.kill(network.agents[3])
        network.execute("stuck", 40)
        await asyncio.sleep(3)
        network.execute("quick")
        await network.wait_for_confirmations()
        await asyncio.sleep(8)
        assert network.completed("quick")

    run_loaded(scenario())


@pytest.mark.soak
def test_slow_monitors_on_idle_nodes_recover_soon_from_a_pause_of_the_aggregator():
    async def scenario():
        network = LoadedNetwork([[monitor("guard", handler_s=4)]], block_s=4)
        network.execute("guard", 40)
        await network.wait_for_confirmations()
        await asyncio.sleep(24)
        due = max(due for _, due in network.values)
        await asyncio.sleep((due - network.now) % KEEPER_S + 0.3)
        network.aggregators[0].busy_until = network.loop.time() + 1.2
        await asyncio.sleep(RECOVERY_S)
        began = network.now
        await asyncio.sleep(3 * KEEPER_S)
        assert_lost_no_tick(network, "guard", began, streams=40)

    run_loaded(scenario())
