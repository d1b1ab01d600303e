"""The test kit raises for an argument of the wrong kind, instead of answering as if nothing had happened."""

import inspect
from datetime import UTC, datetime, timedelta

import httpx
import pytest
from support.waiting import on_virtual_time

from hourglass import Context, Workflow, stake_weighted_median
from hourglass.testing.handlers import agreed, context_for
from hourglass.testing.mock_http import MockSecret
from hourglass.testing.network import MemoryNetwork, memory_network
from hourglass.workflow.execution.state import ExecutionStatus, PhaseStatus

FEED = "0x" + "0a" * 20


def build(name: str, last: str):
    workflow = Workflow(name, operator_set=1, threshold="66.67%", hosts=["api.example"], secrets=["KEY"])

    @workflow.coordination(timeout="1m", reduce=stake_weighted_median)
    async def price(ctx: Context) -> int:
        return 5

    @workflow.immediate(name=last, after=[price], timeout="1m", deliver_to=FEED)
    async def pay(ctx: Context) -> int:
        return 1

    return workflow, price, pay


flow, price, pay = build("flow", "pay")
_, _, foreign = build("other", "refund")
OTHER_ARGUMENTS = {"status": "COMPLETED", "tick": 1}


def list_methods(parameter: str) -> list[str]:
    """Return every public method with this parameter, so that a new method is covered too."""
    return [
        name
        for name, method in inspect.getmembers(MemoryNetwork, inspect.isfunction)
        if not name.startswith("_") and parameter in inspect.signature(method).parameters
    ]


async def call(network: MemoryNetwork, name: str, **arguments):
    method = getattr(network, name)
    parameters = inspect.signature(method).parameters
    found = method(
        **{key: value for key, value in (OTHER_ARGUMENTS | arguments).items() if key in parameters}
    )
    return await found if inspect.isawaitable(found) else found


@on_virtual_time
async def test_a_phase_its_index_and_its_copy_have_the_same_state():
    async with memory_network(flow, weights=(1,)) as network:
        execution = await network.execute()
        await network.ended(execution)
        for phase in (pay, pay.index, build("flow", "pay")[2]):
            assert (network.status(execution, phase), network.attempt(execution, phase)) == (
                PhaseStatus.COMPLETED,
                1,
            )


@on_virtual_time
async def test_every_method_rejects_a_wrong_phase_and_a_wrong_execution():
    async with memory_network(flow, weights=(1,), tasks=True) as network:
        execution, task = await network.execute(), network.create_task(b"task")
        assert len(list_methods("phase")) >= 12
        for name in list_methods("phase"):
            for wrong in ("pay", pay.handler, None, True, flow):
                with pytest.raises(TypeError, match="`phase` must be a phase"):
                    await call(network, name, execution=execution, phase=wrong)
            with pytest.raises(ValueError, match="belongs to another workflow"):
                await call(network, name, execution=execution, phase=foreign)
            for index in (-1, 2):
                with pytest.raises((TypeError, ValueError), match=r"must be a phase|has no phase"):
                    await call(network, name, execution=execution, phase=index)
        unawaited = network.execute()
        for name in list_methods("execution"):
            tasks = [] if name == "refusals" else [task]
            for wrong in (execution.hex(), pay, unawaited, network.workflow_id, *tasks):
                with pytest.raises(TypeError, match="`execution` must be an execution ID"):
                    await call(network, name, execution=wrong, phase=pay)
        unawaited.close()

        for mistake, error, text in (
            (lambda: network.task_ended(execution), TypeError, "use `ended`"),
            (lambda: network.ended(execution, pay), TypeError, "`timeout_s`"),
            (lambda: network.reached(execution, pay, ExecutionStatus.FAILED), TypeError, "`status`"),
            (lambda: network.delivered(execution, price), ValueError, "no `deliver_to`"),
            (lambda: network.certified(execution, price, 1), ValueError, "no ticks"),
            (lambda: network.streamed(execution, price), ValueError, "not a stream"),
            (lambda: network.execute("ETH/USD"), TypeError, "`payload`"),
            (lambda: network.execute_after(price, 5), TypeError, "`awaited`"),
            (lambda: network.create_task("text"), TypeError, "`payload`"),
            (lambda: network.trigger(execution, pay, 5), TypeError, "`data`"),
            (lambda: network.approve(execution, pay, value=0.5), TypeError, "`value`"),
            (lambda: anext(network.run_schedule("1h", timedelta(days=1))), TypeError, "`schedule`"),
            (lambda: anext(network.run_schedule(Workflow("w").every("1h"), 60)), TypeError, "`span`"),
            (lambda: network.ledger.advance("1h"), TypeError, "`seconds`"),
        ):
            with pytest.raises(error, match=text):
                await mistake()


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("workflow", pay),
        ("weights", 3),
        ("weights", [0.5, 0.5]),
        ("aggregators", [1]),
        ("others", {0: pay}),
        ("faults", 0.1),
        ("ecdsa_sets", ["1"]),
        ("consumers", {FEED: []}),
        ("chain", {FEED: [5]}),
        ("http", httpx.Response(200)),
        ("secrets", ["KEY"]),
    ],
)
@on_virtual_time
async def test_a_network_rejects_an_option_of_the_wrong_kind(name, value):
    with pytest.raises(TypeError, match=f"`{name}` must be"):
        async with memory_network(**{"workflow": flow, "weights": (1,), name: value}):
            pass


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("phase", "pay"),
        ("payload", "ETH/USD"),
        ("results", {"price": 5}),
        ("trigger_data", 5),
        ("operator", FEED),
        ("block", "latest"),
        ("time", datetime(2027, 1, 1, tzinfo=UTC)),
        ("awaited", "Paused()"),
        ("event", "Paused()"),
    ],
)
def test_a_context_rejects_an_argument_of_the_wrong_kind(name, value):
    with pytest.raises(TypeError, match=f"`{name}` must be"):
        context_for(**{"phase": pay, name: value})


def test_reducers_and_secrets_reject_arguments_of_the_wrong_kind():
    with pytest.raises(TypeError, match="`phase` must be"):
        agreed(stake_weighted_median, [(5, 1)])
    with pytest.raises(TypeError, match="`observations` must be"):
        agreed(price, {5: 1})
    with pytest.raises(TypeError, match="`headers` must be"):
        MockSecret("test-key-1234", headers="X-Key")
