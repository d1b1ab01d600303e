"""What nodes answer to /status is what its published schema says, no more and no less."""

import json
from pathlib import Path
from typing import Any

import aiohttp
from jsonschema import Draft202012Validator
from simulation.virtual_http import on_virtual_time_with_http
from support.waiting import eventually

from hourglass import Context, Workflow, median
from hourglass.testing.network import memory_network
from hourglass.workflow.identifiers import Address, PhaseIndex, Tick

SCHEMAS = Path(__file__).parents[2] / "docs" / "reference" / "schemas"
INTERVAL_S = 100


def unfinished() -> Workflow:
    """A series whose second tick is missed, and a phase that only the first operator to be asked answers."""
    workflow, first = Workflow("unfinished"), list[Address]()

    @workflow.continuous(
        operator_set=1, threshold="66.67%", timeout=600, interval=INTERVAL_S, updates=5, reduce=median
    )
    async def watch(ctx: Context) -> int:
        if ctx.tick == 2:
            raise RuntimeError("the source is down")
        return ctx.tick

    @workflow.immediate(operator_set=1, threshold="100%", timeout=600)
    async def answer(ctx: Context) -> int:
        first.append(ctx.operator)
        if ctx.operator != first[0]:
            raise RuntimeError("not today")
        return 42

    return workflow


def published(node: str) -> Draft202012Validator:
    """As it stands in the docs, but closed to whatever it does not name."""
    return Draft202012Validator(closed(json.loads((SCHEMAS / f"{node}-status.json").read_text("utf-8"))))


def closed(schema: Any) -> Any:
    match schema:
        case {"properties": _}:
            return {name: closed(item) for name, item in schema.items()} | {"additionalProperties": False}
        case dict():
            return {name: closed(item) for name, item in schema.items()}
        case list():
            return [closed(item) for item in schema]
        case plain:
            return plain


async def status(port: int | None) -> Any:
    async with aiohttp.ClientSession() as session, session.get(f"http://127.0.0.1:{port}/status") as told:
        return await told.json()


def wrongs(validator: Draft202012Validator, told: Any) -> list[str]:
    return [f"{error.json_path}: {error.message}" for error in validator.iter_errors(told)]


@on_virtual_time_with_http
async def test_answers_in_the_middle_of_all_kinds_of_work_are_as_published() -> None:
    of_agent, of_aggregator = published("agent"), published("aggregator")
    async with memory_network(unfinished()) as network:
        execution = await network.execute(b"payload")
        await network.certified(execution, PhaseIndex(0), Tick(1))
        network.ledger.advance(INTERVAL_S)  # to the second tick, which no operator answers
        network.ledger.advance(INTERVAL_S)
        port = network.aggregator_nodes[0].port

        async def status_in_the_middle() -> Any:
            told = await status(port)
            assert wrongs(of_aggregator, told) == []
            return is_in_the_middle(told) and told

        told = await eventually(status_in_the_middle)
        assert wrongs(of_aggregator, told) == []
        for node in network.agent_nodes.values():
            assert wrongs(of_agent, await status(node.port)) == []
        assert wrongs(of_aggregator, told | {"news": 1}) != []


def is_in_the_middle(told: Any) -> bool:
    """Is there a tick that was missed and one that was not, a signature, an observation and a refusal?"""
    phases = {phase["name"]: phase for phase in told["open_phases"]}
    if phases.keys() != {"watch", "answer"}:
        return False
    ticks = {tick["missed"] for tick in phases["watch"]["ticks"]["known"]}
    operators = [*phases["watch"]["operators"], *phases["answer"]["operators"]]
    return ticks == {True, False} and all(
        any(operator[what] for operator in operators) for what in ("observed", "signed", "reason")
    )
