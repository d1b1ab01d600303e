"""The `hourglass bench` commands. Results depend on the machine, so compare ratios within a single run.

Each command imports its benchmark lazily, because together the benchmarks import almost the whole package.
"""

import asyncio
import logging
from collections.abc import Coroutine
from importlib import import_module
from pathlib import Path
from typing import Annotated, Any

import typer

from hourglass.cli.common.duration_options import duration_option, parse_seconds
from hourglass.cli.common.log_setup import set_up_lazy_logs
from hourglass.cli.common.output import Format, Output, print_rows
from hourglass.cli.common.progress import show_progress
from hourglass.cli.common.signals import run_until_signal
from hourglass.cli.local.plan import SHUTDOWN_GRACE_S
from hourglass.workflow.streams.observation_limits import keys_that_fit

app = typer.Typer()
ACTION_COLUMNS = "gas per action", "gas with real nodes", "blocks from tick to effect"

Against = Annotated[
    Path | None,
    typer.Option(
        help="Checkout of another version to compare with. It must have its own .venv.", file_okay=False
    ),
]


@app.command()
def certify(
    operators: Annotated[str, typer.Option(help="Comma-separated operator set sizes.")] = "4,16,64,256,1024",
    output: Output = Format.table,
) -> None:
    """Compare optimistic aggregate verification of N signatures with verifying each signature individually."""
    from hourglass.devtools.bench.certify import measure

    with show_progress("Signing and certifying"):
        rows = measure(_parse_int_list(operators))
    print_rows(output, "Certify", rows)


@app.command()
def peers(
    operators: Annotated[str, typer.Option(help="Comma-separated operator set sizes.")] = "5,64,256",
    runs: Annotated[int, typer.Option(min=1, help="Number of runs per method.")] = 5,
    output: Output = Format.table,
) -> None:
    """Compare certificate aggregation with the algorithm of upstream Hourglass, on a local chain.

    Both methods process the same attestations. The upstream aggregator makes two contract calls per attestation and
    verifies each signature individually.
    """
    peers = _import_benchmark("peers")
    _run_and_show(
        output,
        peers.COMPARED.format(runs=runs),
        "Building certificates with both methods",
        peers.measure(_parse_int_list(operators), runs),
    )


@app.command()
def phase(
    operators: Annotated[int, typer.Option(min=1, max=5, help="Number of operators.")] = 5,
    runs: Annotated[int, typer.Option(min=1, help="Number of executions to measure.")] = 20,
    output: Output = Format.table,
) -> None:
    """Measure the latency of each step of a phase on a local network, from PhaseStarted to the mined result."""
    from hourglass.devtools.bench.phase import measure

    _run_and_show(output, "From PhaseStarted", "Running phases on a local network", measure(operators, runs))


@app.command()
def releases(
    operators: Annotated[int, typer.Option(min=1, max=5, help="Number of operators.")] = 5,
    count: Annotated[int, typer.Option(min=1, max=64, help="Number of releases to publish.")] = 20,
    output: Output = Format.table,
) -> None:
    """Measure the time from publishing a release to a ready quorum, and an agent's memory for idle releases."""
    measure = _import_benchmark("releases").measure
    _run_and_show(output, "Releases", "Publishing releases on a local network", measure(operators, count))


@app.command()
def answers(
    operators: Annotated[str, typer.Option(help="Comma-separated operator set sizes.")] = "5,64,1024",
    runs: Annotated[int, typer.Option(min=1, help="Number of phases to measure per operator set size.")] = 20,
    output: Output = Format.table,
) -> None:
    """Measure an aggregator's latency from PhaseStarted to calldata when all operators respond immediately."""
    measure = _import_benchmark("answers").measure
    _run_and_show(
        output,
        "From PhaseStarted to calldata",
        "Processing attestations",
        measure(_parse_int_list(operators), runs),
    )


@app.command()
def throughput(
    operators: Annotated[int, typer.Option(min=1, max=5, help="Number of operators.")] = 5,
    aggregators: Annotated[int, typer.Option(min=1, help="Number of aggregators.")] = 1,
    executions: Annotated[int, typer.Option(min=1, help="Number of executions per measurement round.")] = 150,
    at_once: Annotated[int, typer.Option(min=1, help="Number of concurrent executions.")] = 50,
    turns: Annotated[int, typer.Option(min=1, help="Number of measurement rounds per version.")] = 1,
    against: Against = None,
    stacks: Annotated[
        Path | None,
        typer.Option(help="Directory in which to save each node's stack samples.", file_okay=False),
    ] = None,
    output: Output = Format.table,
) -> None:
    """Measure phases per second and CPU time per phase, using concurrent executions of three IMMEDIATE phases."""
    measure = _import_benchmark("throughput").measure
    _run_and_show(
        output,
        "Throughput",
        "Running executions on a local network",
        measure(operators, aggregators, executions, at_once, turns, against, stacks),
    )


@app.command()
def blocks(
    block_time: Annotated[int, duration_option(min=2, whole=True, help="Seconds between blocks.")] = 4,
    phases: Annotated[int, typer.Option(min=2, max=16, help="Number of sequential phases.")] = 5,
    runs: Annotated[int, typer.Option(min=1, help="Number of executions to measure per workflow.")] = 3,
    output: Output = Format.table,
) -> None:
    """Measure the blocks and gas that sequential phases take, with and without speculative execution."""
    measure = _import_benchmark("blocks").measure
    title = f"{phases} IMMEDIATE phases in a row, a block every {block_time} s"
    _run_and_show(
        output, title, "Running phases on a chain with slow blocks", measure(block_time, phases, runs)
    )


@app.command()
def delivery(
    blocks: Annotated[
        str, typer.Option(help="Comma-separated block times in seconds; 0 mines one block per transaction.")
    ] = "0,2",
    runs: Annotated[int, typer.Option(min=1, help="Number of executions to measure per block time.")] = 10,
    output: Output = Format.table,
) -> None:
    """Measure the delay from a certified result to its delivery to a consumer contract, on a local network."""
    measure = _import_benchmark("delivery").measure
    block_times = [int(parse_seconds(text, whole=True)) for text in blocks.split(",")]
    _run_and_show(output, "Deliveries", "Delivering results on a local network", measure(block_times, runs))


@app.command()
def stream(
    streams: Annotated[str, typer.Option(help="Comma-separated numbers of concurrent streams.")] = "1,10,50",
    seconds: Annotated[
        int,
        duration_option(min=5, whole=True, help="Duration of the measurement for each number of streams."),
    ] = 60,
    block_time: Annotated[
        int, duration_option(whole=True, help="Seconds between blocks; 0 mines one block per transaction.")
    ] = 12,
    ticks: Annotated[
        int,
        typer.Option(
            min=1_000,
            max=600_000,
            help="Number of ticks to simulate for the memory measurement (about 150 per second).",
        ),
    ] = 10_000,
    keys: Annotated[
        str | None,
        typer.Option(
            help="Comma-separated numbers of keys. Measures one keyed stream of each size, and nothing else."
        ),
    ] = None,
    operators: Annotated[int, typer.Option(min=3, max=25, help="Number of operators.")] = 5,
    readers: Annotated[
        int | None,
        typer.Option(
            min=1,
            max=2_500,
            help="With --keys, measure the largest stream without and then with this many subscribers.",
        ),
    ] = None,
    network_delay: Annotated[
        str | None,
        typer.Option(
            metavar="MIN,MAX",
            help="Round trips in ms between the bus and the nearest and farthest agent, such as 40,120. "
            "Measures one stream on virtual time, and nothing else.",
        ),
    ] = None,
    absent: Annotated[
        int, typer.Option(min=0, help="With --network-delay, the number of operators that stop.")
    ] = 1,
    interval: Annotated[
        int | None,
        duration_option(
            min=1,
            whole=True,
            help="Measure monitors, which are streams that read the chain at this interval, and nothing else.",
        ),
    ] = None,
    output: Output = Format.table,
) -> None:
    """Measure the latency and cost of streams that produce one value per second, on a local network.

    Reports the latency from a value's timestamp until a client has verified its proof; node CPU time per value,
    compared with a COORDINATION phase for the same value; the gas used by `StreamFeed.update`; and the memory of the
    nodes' Python objects during one long stream, simulated on virtual time.
    """
    if readers is not None and keys is None:
        raise typer.BadParameter("Add --keys, such as --keys 1000.", param_hint="--readers")
    if interval is not None:
        counts = _parse_int_list(streams)
        if keys is not None or network_delay is not None or not block_time or min(counts) < 1:
            raise typer.BadParameter(
                "Expected positive --streams and --block-time, without --keys or --network-delay.",
                param_hint="--interval",
            )
        monitors = _import_benchmark("monitors").measure(counts, interval, seconds, block_time, operators)
        _run_and_show(output, "Monitors", "Monitoring on a local network", monitors)
        return
    if network_delay is not None:
        trips_s = sorted(trip_ms / 1_000 for trip_ms in _parse_int_list(network_delay))
        if keys is not None or len(trips_s) > 2 or not 0 <= trips_s[0] <= trips_s[-1] <= 2:
            raise typer.BadParameter(
                "Expected one or two round trips of up to 2000 ms, without --keys.",
                param_hint="--network-delay",
            )
        if 3 * absent >= operators:
            raise typer.BadParameter(
                f"With {absent} of {operators} operators absent, there is no quorum.", param_hint="--absent"
            )
        distant = _import_benchmark("stream_distance")
        with show_progress("Streaming on virtual time"):
            rows = distant.measure(distant.Distances((trips_s[0], trips_s[-1])), operators, absent, seconds)
        print_rows(output, "Streams", rows)
        return
    bench = _import_benchmark("stream")
    if keys is not None:
        sizes, room = _parse_int_list(keys), keys_that_fit(operators, has_tolerance=True)
        if not all(1 <= size <= room for size in sizes):
            raise typer.BadParameter(
                f"{operators} operators have room for 1 to {room} keys.", param_hint="--keys"
            )
        keyed = (
            bench.measure_keyed(sizes, seconds, block_time, operators)
            if readers is None
            else bench.measure_readers(readers, max(sizes), seconds, block_time, operators)
        )
        _run_and_show(output, "Streams", "Streaming on a local network", keyed)
        return
    rows = _run_benchmark(
        "Streaming on a local network",
        bench.measure(_parse_int_list(streams), seconds, block_time, operators),
    )
    with show_progress("Streaming on virtual time"):
        rows += bench.memory_rows(ticks)
    print_rows(output, "Streams", rows)


@app.command()
def console(
    executions: Annotated[
        int, typer.Option(min=100, help="Number of executions in the aggregator's history.")
    ] = 10_000,
    visits: Annotated[int, typer.Option(min=1, help="Number of requests per page.")] = 30,
    output: Output = Format.table,
) -> None:
    """Measure the web console's response times on an aggregator with a large execution history."""
    from hourglass.devtools.bench.console import measure

    _run_and_show(
        output, f"Pages with {executions:,} executions", "Requesting pages", measure(executions, visits)
    )


@app.command()
def memory(
    executions: Annotated[
        int, typer.Option(min=1_000, help="Total number of executions that the aggregator tracks.")
    ] = 100_000,
    worked: Annotated[
        int,
        typer.Option(
            min=1,
            help="Number of executions that the agent and the aggregator fully process before each "
            "measurement.",
        ),
    ] = 1_000,
    output: Output = Format.table,
) -> None:
    """Measure the memory of an aggregator and an agent after many three-phase executions.

    Memory is sampled after 1,000 executions, at each further power of ten, and at the end. A node's figure counts its
    Python objects; the process figure also includes the interpreter, libraries and the in-memory chain.
    """
    measure = _import_benchmark("memory").measure
    steps = [count for power in range(3, 9) if (count := 10**power) < executions]
    with show_progress("Simulating executions"):
        rows = measure([*steps, executions], worked)
    print_rows(output, "Memory", rows)


@app.command()
def gas(
    contracts: Annotated[
        Path | None,
        typer.Option(
            help="Directory of compiled contracts to measure instead, such as an older release's. It must "
            "contain WorkflowStateMachine.json, WorkflowRegistry.json, TriggerConditions.json and "
            "FeeVault.json, in the format of hourglass/chain/abi.",
            exists=True,
            file_okay=False,
        ),
    ] = None,
    gas_price: Annotated[
        float, typer.Option(min=0.01, max=100, help="The gas price in the templates' months, in gwei.")
    ] = 0.5,
    output: Output = Format.table,
) -> None:
    """Measure the gas and new storage slots that the main transactions use, on a local chain.

    Every submitted result starts another phase. All operators sign each result unless the row says otherwise.

    Unless --contracts is given, also sends 30 days of transactions for each template that watches off-chain: starts,
    results, deliveries, actions and weekly payouts. One day's feed updates count 30 times. The gas after the Amsterdam
    fork is calculated from the number of new storage slots. The keeper also runs on real nodes, which shows the blocks
    from a tick to its effect.

    The last two tables show what each party has gained or paid after the month, under the fees of `hourglass avs init
    --networks mainnet`: at --gas-price, and at base fees from 0.05 to 100 gwei.
    """
    rows = _run_benchmark(
        "Sending transactions on a local chain", _import_benchmark("gas").measure(contracts)
    )
    months, by_base_fee = [], []
    if contracts is None:
        monthly = _import_benchmark("monthly_gas")
        months = _run_benchmark("Playing a month of each template", monthly.measure(round(gas_price * 10**9)))
        for gwei in monthly.BASE_FEES_GWEI:
            by_base_fee += _run_benchmark(
                f"Playing them at a base fee of {gwei} gwei", monthly.measure_range(gwei)
            )
        (keeper,) = (month for month in months if month["template"] == "keeper")
        keeper |= _run_benchmark(
            "Running the keeper on real nodes", _import_benchmark("action_blocks").measure()
        )[0]
    if output is Format.json:
        for month in months:
            month["by base fee"] = [row for row in by_base_fee if row["template"] == month["template"]]
        print_rows(output, "Gas", rows + months)
    else:
        print_rows(output, "Gas", rows)
        if months:
            balances = [{"template": month.pop("template"), **month.pop("balances")} for month in months]
            actions = [
                {"template": balance["template"], **{name: month.pop(name, "") for name in ACTION_COLUMNS}}
                for balance, month in zip(balances, months, strict=True)
            ]
            print_rows(output, "Gas per month", months)
            print_rows(output, "One action", [row for row in actions if row["gas per action"]])
            print_rows(output, f"Ether after a month at {gas_price:g} gwei", balances)
            print_rows(output, "Ether after a month, by base fee in gwei", by_base_fee)


@app.command()
def overhead(
    operators: Annotated[int, typer.Option(min=1, max=5, help="Number of operators.")] = 5,
    runs: Annotated[int, typer.Option(min=1, help="Number of executions to measure per network.")] = 100,
    output: Output = Format.table,
) -> None:
    """Measure the overhead of metrics and tracing by running the same phases with and without them."""
    from hourglass.devtools.bench.overhead import measure

    _run_and_show(
        output, "Monitoring overhead", "Running phases alternately on two networks", measure(operators, runs)
    )


@app.command()
def endpoints(
    seconds: Annotated[
        int,
        duration_option(
            min=12, whole=True, help="Seconds for which to count an idle aggregator's RPC requests."
        ),
    ] = 240,
    runs: Annotated[int, typer.Option(min=1, help="Number of executions to measure.")] = 30,
    output: Output = Format.table,
) -> None:
    """Compare an aggregator that polls for new blocks with an aggregator that subscribes over WebSocket."""
    measure = _import_benchmark("endpoints").measure
    _run_and_show(output, "New blocks", "Comparing polling with a subscription", measure(seconds, runs))


@app.command()
def rpc(
    hours: Annotated[
        int, typer.Option(min=1, max=24, help="Number of hours to simulate for each measurement.")
    ] = 1,
    monitors: Annotated[
        str | None,
        typer.Option(
            help="Instead, count an aggregator's requests with these numbers of monitors, separated by commas."
        ),
    ] = None,
    output: Output = Format.table,
) -> None:
    """Count the RPC requests of idle nodes, and measure how quickly an aggregator receives a new block's events.

    Production nodes run on virtual time. A local chain serves their contract calls; blocks are simulated.
    """
    if monitors is not None:
        counts = _parse_int_list(monitors)
        if min(counts, default=0) < 1:
            raise typer.BadParameter(f"Expected positive numbers, not {monitors!r}.", param_hint="--monitors")
        measuring = _import_benchmark("monitor_requests").measure(counts, hours)
        _run_and_show(output, "An aggregator's RPC requests", "Running monitors on virtual time", measuring)
        return
    bench = _import_benchmark("rpc")
    _run_and_show(output, "RPC requests", "Running idle nodes on virtual time", bench.measure(hours))


@app.command()
def start(
    blocks: Annotated[int, typer.Option(min=10_000, help="Length of the chain, in blocks.")] = 16_000_000,
    output: Output = Format.table,
) -> None:
    """Measure an aggregator's startup time on a long chain, compared with reading all past events first.

    Startup ends when the aggregator sends its first request for a new phase. Time is virtual: each RPC request takes 50
    ms.
    """
    measure = _import_benchmark("start").measure
    with show_progress("Starting an aggregator on a long chain"):
        rows = measure(blocks)
    print_rows(output, f"From start to the first phase, after {blocks:,} blocks", rows)


@app.command()
def commands(
    runs: Annotated[int, typer.Option(min=1, help="Number of runs per command.")] = 9,
    against: Against = None,
    output: Output = Format.table,
) -> None:
    """Measure the CPU time of read-only CLI commands and of the nodes' start-up, against a local network."""
    measure = _import_benchmark("commands").measure
    _run_and_show(output, "Commands", "Running commands", measure(runs, against))


def _import_benchmark(name: str) -> Any:
    return import_module(f"hourglass.devtools.bench.{name}")


@app.command()
def sandbox(
    calls: Annotated[int, typer.Option(min=1, help="Number of handler calls per run.")] = 3_000,
    runs: Annotated[int, typer.Option(min=1, help="Number of runs per method.")] = 9,
    output: Output = Format.table,
) -> None:
    """Compare the start time and the CPU time per call of confined and unconfined handler processes."""
    measure = _import_benchmark("sandbox").measure
    _run_and_show(output, f"Median of {runs} runs", "Calling handlers", measure(calls, runs))


def _parse_int_list(text: str) -> list[int]:
    return [int(number) for number in text.split(",")]


def _run_and_show(
    output: Format, title: str, progress_label: str, benchmark: Coroutine[Any, Any, list[dict[str, Any]]]
) -> None:
    print_rows(output, title, _run_benchmark(progress_label, benchmark))


def _run_benchmark(
    progress_label: str, benchmark: Coroutine[Any, Any, list[dict[str, Any]]]
) -> list[dict[str, Any]]:
    """Run a benchmark and return its rows. On a termination signal, shut down its networks before exiting."""
    set_up_lazy_logs(logging.ERROR)  # Unconfigured, the logger would print debug lines among the results.
    rows: list[dict[str, Any]] = []

    async def work() -> None:
        rows.extend(await benchmark)

    with show_progress(progress_label):
        asyncio.run(run_until_signal(work(), SHUTDOWN_GRACE_S))
    if not rows:
        raise KeyboardInterrupt
    return rows
