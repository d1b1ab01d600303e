"""`hourglass bench`: measure this machine, in ratios within one run.

Each measurement is imported when it begins: together they load nearly everything.
"""

import asyncio
from collections.abc import Coroutine
from importlib import import_module
from pathlib import Path
from typing import Annotated, Any

import typer

from hourglass.cli.common.duration_options import duration_option, parse_seconds
from hourglass.cli.common.output import Format, Output, show
from hourglass.cli.common.progress import working
from hourglass.cli.common.signals import until_told_to_stop
from hourglass.cli.local.dev import GRACE_S

app = typer.Typer()


@app.command()
def certify(
    operators: Annotated[
        str, typer.Option(help="Sizes of operator sets, comma-separated.")
    ] = "4,16,64,256,1024",
    output: Output = Format.table,
) -> None:
    """Build and check a certificate from N signatures: one optimistic aggregate against one by one."""
    from hourglass.devtools.bench.certify import measure

    with working("Signing and certifying"):
        rows = measure(_numbers(operators))
    show(output, "Certify", rows)


@app.command()
def peers(
    operators: Annotated[str, typer.Option(help="Sizes of operator sets, comma-separated.")] = "5,64,256",
    runs: Annotated[int, typer.Option(min=1, help="How often each way is measured.")] = 5,
    output: Output = Format.table,
) -> None:
    """Make certificates of the same answers in stock Hourglass' way and in ours, in turn, beside a local chain.

    Stock's aggregator asks the chain twice about each answer, and verifies each signature.
    """
    peers = _measurement("peers")
    _report(
        output,
        peers.COMPARED.format(runs=runs),
        "Certifying in both ways",
        peers.measure(_numbers(operators), runs),
    )


@app.command()
def phase(
    operators: Annotated[int, typer.Option(min=1, max=5, help="The number of operators.")] = 5,
    runs: Annotated[int, typer.Option(min=1, help="How many executions to measure.")] = 20,
    output: Output = Format.table,
) -> None:
    """Run phases on a local network: seconds from PhaseStarted to calldata and to mined, step by step."""
    from hourglass.devtools.bench.phase import measure

    _report(output, "From PhaseStarted", "Running phases on a local network", measure(operators, runs))


@app.command()
def answers(
    operators: Annotated[str, typer.Option(help="Sizes of operator sets, comma-separated.")] = "5,64,1024",
    runs: Annotated[int, typer.Option(min=1, help="How many phases to measure, for each of them.")] = 20,
    output: Output = Format.table,
) -> None:
    """Hand every operator's answer to an aggregator at once: how soon after the phase's event is calldata ready?"""
    measure = _measurement("answers").measure
    _report(output, "From PhaseStarted to calldata", "Answering", measure(_numbers(operators), runs))


@app.command()
def throughput(
    operators: Annotated[int, typer.Option(min=1, max=5, help="The number of operators.")] = 5,
    aggregators: Annotated[int, typer.Option(min=1, help="The number of aggregators.")] = 1,
    executions: Annotated[int, typer.Option(min=1, help="How many to work in each turn.")] = 150,
    at_once: Annotated[int, typer.Option(min=1, help="How many of them run at the same time.")] = 50,
    turns: Annotated[int, typer.Option(min=1, help="How often each version is measured.")] = 1,
    against: Annotated[
        Path | None,
        typer.Option(
            help="A checkout of another version with its own .venv, to take turns with.", file_okay=False
        ),
    ] = None,
    stacks: Annotated[
        Path | None,
        typer.Option(help="Keep the samples of each node's stacks in this folder.", file_okay=False),
    ] = None,
    output: Output = Format.table,
) -> None:
    """Work many executions of three IMMEDIATE phases at once: phases per second, and each process's CPU for a phase."""
    measure = _measurement("throughput").measure
    _report(
        output,
        "Throughput",
        "Working executions on a local network",
        measure(operators, aggregators, executions, at_once, turns, against, stacks),
    )


@app.command()
def blocks(
    block_time: Annotated[int, duration_option(min=2, whole=True, help="Seconds between blocks.")] = 4,
    phases: Annotated[int, typer.Option(min=2, max=16, help="Phases in a row.")] = 5,
    runs: Annotated[int, typer.Option(min=1, help="How many executions of each workflow to measure.")] = 3,
    output: Output = Format.table,
) -> None:
    """Work phases in a row on slow blocks: how many blocks and how much gas, if they need results alone, and if not?"""
    measure = _measurement("blocks").measure
    title = f"{phases} IMMEDIATE phases in a row, a block every {block_time} s"
    _report(output, title, "Working phases on slow blocks", measure(block_time, phases, runs))


@app.command()
def delivery(
    blocks: Annotated[
        str, typer.Option(help="Seconds between blocks, comma-separated; 0: a block for each transaction.")
    ] = "0,2",
    runs: Annotated[int, typer.Option(min=1, help="How many executions to measure, for each of them.")] = 10,
    output: Output = Format.table,
) -> None:
    """Deliver results to a consumer contract on a local network: how soon after the certificate does it act?"""
    measure = _measurement("delivery").measure
    block_times = [int(parse_seconds(text, whole=True)) for text in blocks.split(",")]
    _report(output, "Deliveries", "Delivering results on a local network", measure(block_times, runs))


@app.command()
def stream(
    streams: Annotated[str, typer.Option(help="How many streams run at once, comma-separated.")] = "1,10,50",
    seconds: Annotated[
        int, duration_option(min=5, whole=True, help="How long to measure, for each of them.")
    ] = 60,
    block_time: Annotated[
        int, duration_option(whole=True, help="Seconds between blocks; 0: a block for each transaction.")
    ] = 12,
    ticks: Annotated[
        int,
        typer.Option(
            min=1_000, max=600_000, help="How many ticks nodes' memory is measured after: some 150 a second."
        ),
    ] = 10_000,
    output: Output = Format.table,
) -> None:
    """Stream values each second on a local network: how soon does a client have the proof, and what does it take?

    From the second that a value is of until a client has checked its proof; nodes' CPU time for one value, beside that
    for the same value as a COORDINATION phase; the gas of `StreamFeed.update`; and the memory of nodes' Python objects
    in one long stream, on virtual time.
    """
    bench = _measurement("stream")
    rows = _measured("Streaming on a local network", bench.measure(_numbers(streams), seconds, block_time))
    with working("Streaming on virtual time"):
        rows += bench.memory_rows(ticks)
    show(output, "Streams", rows)


@app.command()
def console(
    executions: Annotated[int, typer.Option(min=100, help="How many the aggregator knows.")] = 10_000,
    visits: Annotated[int, typer.Option(min=1, help="How often each page is asked for.")] = 30,
    output: Output = Format.table,
) -> None:
    """Ask an aggregator that knows many executions for each page of its web console."""
    from hourglass.devtools.bench.console import measure

    _report(output, f"Pages with {executions:,} executions", "Asking for pages", measure(executions, visits))


@app.command()
def memory(
    executions: Annotated[
        int, typer.Option(min=1_000, help="How many the aggregator has followed in the end.")
    ] = 100_000,
    worked: Annotated[
        int, typer.Option(min=1, help="How many both nodes work themselves before each measurement.")
    ] = 1_000,
    output: Output = Format.table,
) -> None:
    """Let an aggregator follow many executions of three phases: how much memory do it and an agent take?

    Measured after 1,000 executions, after each ten times as many, and at the end. Each node's memory is that of its
    Python objects; the whole process includes the interpreter, libraries and a chain in memory.
    """
    measure = _measurement("memory").measure
    steps = [count for power in range(3, 9) if (count := 10**power) < executions]
    with working("Following executions"):
        rows = measure([*steps, executions], worked)
    show(output, "Memory", rows)


@app.command()
def gas(
    contracts: Annotated[
        Path | None,
        typer.Option(
            help="A folder with other contracts to measure, such as an older release's: WorkflowStateMachine.json, "
            "WorkflowRegistry.json, TriggerConditions.json and FeeVault.json, as in hourglass/chain/abi.",
            exists=True,
            file_okay=False,
        ),
    ] = None,
    output: Output = Format.table,
) -> None:
    """Send the main transactions on a local chain, and show the gas and the new storage slots that each takes.

    Every result starts another phase. All operators have signed it unless the row says otherwise.
    """
    measure = _measurement("gas").measure
    _report(output, "Gas", "Sending transactions on a local chain", measure(contracts))


@app.command()
def overhead(
    operators: Annotated[int, typer.Option(min=1, max=5, help="The number of operators.")] = 5,
    runs: Annotated[int, typer.Option(min=1, help="How many executions to measure, of each network.")] = 100,
    output: Output = Format.table,
) -> None:
    """Run the same phases on two local networks, of which one is scraped and sends traces: what does that cost?"""
    from hourglass.devtools.bench.overhead import measure

    _report(output, "To be watched", "Working phases on two networks in turn", measure(operators, runs))


@app.command()
def endpoints(
    seconds: Annotated[
        int, duration_option(min=12, whole=True, help="How long to count an idle aggregator's requests.")
    ] = 240,
    runs: Annotated[int, typer.Option(min=1, help="How many executions to measure.")] = 30,
    output: Output = Format.table,
) -> None:
    """Compare an aggregator that polls for new blocks with one whose endpoint announces them, on one local chain."""
    measure = _measurement("endpoints").measure
    _report(output, "New blocks", "Following a chain twice", measure(seconds, runs))


@app.command()
def rpc(
    hours: Annotated[int, typer.Option(min=1, max=24, help="Simulated hours per row.")] = 1,
    output: Output = Format.table,
) -> None:
    """Count the RPC requests of idle nodes, and measure how soon an aggregator has a new block's events.

    Real nodes run on virtual time. A local chain answers their contract calls; blocks are simulated.
    """
    bench = _measurement("rpc")
    rows = _measured("Running idle nodes on virtual time", bench.measure(hours))
    show(output, "RPC requests", rows)


@app.command()
def start(
    blocks: Annotated[int, typer.Option(min=10_000, help="How long the chain is, in blocks.")] = 16_000_000,
    output: Output = Format.table,
) -> None:
    """Start an aggregator on an old chain: when does it work a new phase, and when if it read all events first?

    Time is virtual: each request to the endpoint takes 50 ms.
    """
    measure = _measurement("start").measure
    with working("Starting on an old chain"):
        rows = measure(blocks)
    show(output, f"From start to the first phase, after {blocks:,} blocks", rows)


@app.command()
def commands(
    runs: Annotated[int, typer.Option(min=1, help="How often each command is measured.")] = 9,
    output: Output = Format.table,
) -> None:
    """Run commands that only read, on a local network: how much CPU time does each take?"""
    measure = _measurement("commands").measure
    _report(output, "Commands", "Running commands", measure(runs))


def _measurement(name: str) -> Any:
    return import_module(f"hourglass.devtools.bench.{name}")


def _numbers(text: str) -> list[int]:
    return [int(one) for one in text.split(",")]


def _report(
    output: Format, title: str, doing: str, measuring: Coroutine[Any, Any, list[dict[str, Any]]]
) -> None:
    show(output, title, _measured(doing, measuring))


def _measured(doing: str, measuring: Coroutine[Any, Any, list[dict[str, Any]]]) -> list[dict[str, Any]]:
    """The rows. Any signal to stop ends the networks first."""
    rows: list[dict[str, Any]] = []

    async def work() -> None:
        rows.extend(await measuring)

    with working(doing):
        asyncio.run(until_told_to_stop(work(), GRACE_S))
    if not rows:
        raise KeyboardInterrupt
    return rows
