"""The `hourglass bench` commands. Results depend on the machine, so compare ratios within a single run.

Each command imports its benchmark lazily, because together the benchmarks import almost the whole package.
"""

import logging
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Annotated, Any

import typer

from hourglass.cli.common.arguments import duration_option, parse_seconds
from hourglass.cli.common.local_shutdown import run_local_network
from hourglass.cli.common.log_setup import set_up_logs
from hourglass.cli.common.output import Format, Output, print_rows
from hourglass.cli.common.progress import show_progress
from hourglass.cli.local.plan import SHUTDOWN_GRACE_S
from hourglass.workflow.streams.observation_limits import keys_that_fit

app = typer.Typer()
ACTION_COLUMNS = "gas per action", "with one absent", "gas with real nodes", "blocks from tick to effect"

Rows = list[dict[str, Any]]
Operators = Annotated[int, typer.Option(min=1, max=5, help="Number of operators.")]
SetSizes = Annotated[str, typer.Option(help="Comma-separated operator set sizes.")]
Against = Annotated[
    Path | None,
    typer.Option(
        help="Checkout of another version to compare with. It must have its own .venv.", file_okay=False
    ),
]


@app.command()
def certify(
    operators: SetSizes = "4,16,64,256,1024",
    output: Output = Format.table,
) -> None:
    """Compare optimistic aggregate verification of N signatures with verifying each signature individually."""
    from hourglass.devtools.bench.certify import measure

    sizes = _parse_int_list(operators, "--operators")
    _show(output, "Certify", "Signing and certifying", lambda: measure(sizes))


@app.command()
def peers(
    operators: SetSizes = "5,64,256",
    runs: Annotated[int, typer.Option(min=1, help="Number of runs per method.")] = 5,
    output: Output = Format.table,
) -> None:
    """Compare certificate aggregation with the algorithm of upstream Hourglass, on a local chain.

    Both methods process the same attestations. The upstream aggregator makes two contract calls per attestation and
    verifies each signature individually.
    """
    from hourglass.devtools.bench.peers import COMPARED, measure_peers

    sizes = _parse_int_list(operators, "--operators")
    _show(
        output,
        COMPARED.format(runs=runs),
        "Building certificates with both methods",
        lambda: measure_peers(sizes, runs),
    )


@app.command()
def phase(
    operators: Operators = 5,
    runs: Annotated[int, typer.Option(min=1, help="Number of executions to measure.")] = 20,
    output: Output = Format.table,
) -> None:
    """Measure the latency of each step of a phase on a local network, from PhaseStarted to the mined result."""
    from hourglass.devtools.bench.phase import measure

    _show(output, "From PhaseStarted", "Running phases on a local network", lambda: measure(operators, runs))


@app.command()
def releases(
    operators: Operators = 5,
    count: Annotated[int, typer.Option(min=1, max=64, help="Number of releases to publish.")] = 20,
    output: Output = Format.table,
) -> None:
    """Measure the time from publishing a release to a ready quorum, and an agent's memory for idle releases."""
    from hourglass.devtools.bench.releases import measure

    _show(output, "Releases", "Publishing releases on a local network", lambda: measure(operators, count))


@app.command()
def answers(
    operators: SetSizes = "5,64,1024",
    runs: Annotated[int, typer.Option(min=1, help="Number of phases to measure per operator set size.")] = 20,
    output: Output = Format.table,
) -> None:
    """Measure an aggregator's latency from PhaseStarted to calldata when all operators respond immediately."""
    from hourglass.devtools.bench.answers import measure_answers

    sizes = _parse_int_list(operators, "--operators")
    _show(
        output,
        "From PhaseStarted to calldata",
        "Processing attestations",
        lambda: measure_answers(sizes, runs),
    )


@app.command()
def throughput(
    operators: Operators = 5,
    aggregators: Annotated[int, typer.Option(min=1, help="Number of aggregators.")] = 1,
    executions: Annotated[int, typer.Option(min=1, help="Number of executions per measurement round.")] = 150,
    at_once: Annotated[int, typer.Option(min=1, help="Number of concurrent executions.")] = 50,
    turns: Annotated[int, typer.Option(min=1, help="Number of measurement rounds per version.")] = 1,
    against: Against = None,
    stacks: Annotated[
        Path | None,
        typer.Option(help="Directory in which to save each node's stack samples.", file_okay=False),
    ] = None,
    block_time: Annotated[
        int,
        duration_option(
            min=0,
            whole=True,
            help="Seconds between blocks, for nodes with the settings of `avs join`; 0 mines one block per "
            "transaction. The version under --against must have this option too.",
        ),
    ] = 0,
    output: Output = Format.table,
) -> None:
    """Measure phases per second and CPU time per phase, using concurrent executions of three IMMEDIATE phases."""
    from hourglass.devtools.bench.throughput import measure

    _show(
        output,
        "Throughput",
        "Running executions on a local network",
        lambda: measure(operators, aggregators, executions, at_once, turns, against, stacks, block_time),
    )


@app.command()
def blocks(
    block_time: Annotated[int, duration_option(min=2, whole=True, help="Seconds between blocks.")] = 4,
    phases: Annotated[int, typer.Option(min=2, max=16, help="Number of sequential phases.")] = 5,
    runs: Annotated[int, typer.Option(min=1, help="Number of executions to measure per workflow.")] = 3,
    output: Output = Format.table,
) -> None:
    """Measure the blocks and gas that sequential phases take, with and without speculative execution."""
    from hourglass.devtools.bench.blocks import measure_blocks

    title = f"{phases} IMMEDIATE phases in a row, a block every {block_time} s"
    _show(
        output,
        title,
        "Running phases on a chain with slow blocks",
        lambda: measure_blocks(block_time, phases, runs),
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
    from hourglass.devtools.bench.delivery import measure_delivery

    block_times = [int(parse_seconds(text, whole=True)) for text in blocks.split(",")]
    _show(
        output,
        "Deliveries",
        "Delivering results on a local network",
        lambda: measure_delivery(block_times, runs),
    )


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
    operators: Annotated[int, typer.Option(min=2, max=25, help="Number of operators.")] = 5,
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
    load: Annotated[
        str | None,
        typer.Option(
            help="Comma-separated multiples of the nodes' capacity, such as 1,2,10. Measures one creator's streams at "
            "each load, beside a second creator's keeper, and nothing else."
        ),
    ] = None,
    capacity: Annotated[
        int | None,
        typer.Option(
            min=1, help="With --load, the capacity in values a second. By default it is measured first."
        ),
    ] = None,
    set_sizes: Annotated[
        str | None,
        typer.Option(
            help="Comma-separated numbers of operators, such as 5,25,100. Measures the CPU time and bus traffic of "
            "a tick on virtual time, and nothing else."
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
    if capacity is not None and load is None:
        raise typer.BadParameter("Add --load, such as --load 1,2,10.", param_hint="--capacity")
    modes = {
        "--interval": interval,
        "--network-delay": network_delay,
        "--keys": keys,
        "--load": load,
        "--set-sizes": set_sizes,
    }
    chosen = [option for option, value in modes.items() if value is not None]
    if len(chosen) > 1:
        raise typer.BadParameter(f"Expected only one of {' and '.join(chosen)}.", param_hint=chosen[0])
    if not block_time and (interval is not None or load is not None):
        raise typer.BadParameter("Expected a positive --block-time.", param_hint=chosen[0])
    if not chosen and operators < 3:
        raise typer.BadParameter("Expected at least 3, because one operator stops.", param_hint="--operators")
    common = seconds, block_time, operators
    local = "Streaming on a local network"
    virtual = "Streaming on virtual time"
    if load is not None:
        from hourglass.devtools.bench import overload

        loads = _parse_int_list(load, "--load")
        _show(output, "Overload", local, lambda: overload.measure(loads, capacity, *common))
    elif set_sizes is not None:
        sizes = _parse_int_list(set_sizes, "--set-sizes", 2)
        from hourglass.devtools.bench import large_sets

        _show(output, "One tick", virtual, lambda: large_sets.measure(sizes, seconds))
    elif interval is not None:
        from hourglass.devtools.bench.monitors import measure_monitors

        counts = _parse_int_list(streams, "--streams")
        _show(output, "Monitors", local, lambda: measure_monitors(counts, interval, *common))
    elif network_delay is not None:
        trips_ms = sorted(_parse_int_list(network_delay, "--network-delay", 0))
        if len(trips_ms) > 2 or trips_ms[-1] > 2_000:
            raise typer.BadParameter(
                "Expected one or two round trips of up to 2000 ms.", param_hint=chosen[0]
            )
        if 3 * absent >= operators:
            raise typer.BadParameter(
                f"With {absent} of {operators} operators absent, there is no quorum.", param_hint="--absent"
            )
        agents_s = trips_ms[0] / 1_000, trips_ms[-1] / 1_000
        from hourglass.devtools.bench.stream_distance import measure_stream

        _show(output, "Streams", virtual, lambda: measure_stream(agents_s, operators, absent, seconds))
    elif keys is not None:
        sizes = _parse_int_list(keys, "--keys")
        room = keys_that_fit(operators, has_tolerance=True)
        if max(sizes) > room:
            raise typer.BadParameter(
                f"{operators} operators have room for 1 to {room} keys.", param_hint="--keys"
            )
        if readers is None:
            from hourglass.devtools.bench.stream import measure_keyed

            _show(output, "Streams", local, lambda: measure_keyed(sizes, *common))
        else:
            from hourglass.devtools.bench.stream import measure_readers

            _show(output, "Streams", local, lambda: measure_readers(readers, max(sizes), *common))
    else:
        from hourglass.devtools.bench.stream import measure, memory_rows

        rows = _run_benchmark(local, measure(_parse_int_list(streams, "--streams"), *common))
        with show_progress(virtual):
            rows += memory_rows(ticks)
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

    _show(
        output,
        f"Pages with {executions:,} executions",
        "Requesting pages",
        lambda: measure(executions, visits),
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
    from hourglass.devtools.bench.figures import powers_of_ten_to
    from hourglass.devtools.bench.memory import measure

    steps = powers_of_ten_to(executions)
    _show(output, "Memory", "Simulating executions", lambda: measure(steps, worked))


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
    results, deliveries, actions and each operator table's payout. One day's feed updates count 30 times. These months
    run on an AVS's own verifier, whose refreshes are listed separately. A refresh is also measured for 5, 25 and 100
    operators on both curves. The gas after the Amsterdam fork is calculated from the new storage. The keeper also runs
    on real nodes, which shows the blocks from a tick to its effect. The depeg guard's two rows add up the transactions
    that real nodes send for a false alarm and for a pause, with fees. A further table has the false alarms that
    its daily limits pay for at 100 gwei.

    The last two tables show what each party has gained or paid after the month, under the fees of `hourglass avs init
    --networks mainnet`: at --gas-price, and at base fees from 0.05 to 100 gwei. Earnings that are still too
    small for a payout a week after the month are listed as `waited`. A base fee above 1 gwei then falls to 0.5 gwei.
    """
    from hourglass.devtools.bench import guard_gas, monthly_gas, own_tables
    from hourglass.devtools.bench.gas import measure

    rows = _run_benchmark("Sending transactions on a local chain", measure(contracts))
    floods = []
    refreshes = []
    months = []
    by_base_fee = []
    if contracts is None:
        rows += _run_benchmark("Playing the depeg guard's events", guard_gas.measure())
        floods = _run_benchmark("Spending the depeg guard's day on false alarms", guard_gas.measure_flood())
        price_wei = round(gas_price * 10**9)
        refreshes = _run_benchmark(
            "Refreshing and handing over operator tables", own_tables.measure(price_wei)
        )
        months = _run_benchmark("Playing a month of each template", monthly_gas.measure(price_wei))
        for gwei in monthly_gas.BASE_FEES_GWEI:
            by_base_fee += _run_benchmark(
                f"Playing them at a base fee of {gwei} gwei", monthly_gas.measure_range(gwei)
            )
        (keeper,) = (month for month in months if month["template"] == "keeper")
        keeper |= _run_benchmark(
            "Playing the keeper without an operator", monthly_gas.measure_absence(price_wei)
        )[0]
        keeper |= _run_benchmark("Running the keeper on real nodes", monthly_gas.measure_action_blocks())[0]
    if output is Format.json:
        for month in months:
            month["by base fee"] = [row for row in by_base_fee if row["template"] == month["template"]]
        print_rows(output, "Gas", rows + months + refreshes + floods)
    else:
        print_rows(output, "Gas", rows)
        if months:
            balances = [{"template": month.pop("template"), **month.pop("balances")} for month in months]
            actions = [
                {"template": balance["template"], **{name: month.pop(name, "") for name in ACTION_COLUMNS}}
                for balance, month in zip(balances, months, strict=True)
            ]
            print_rows(output, "A flood of events, by base fee in gwei", floods)
            print_rows(output, "Refreshing an AVS's own table", refreshes)
            print_rows(output, "Gas per month", months)
            print_rows(output, "One action", [row for row in actions if row["gas per action"]])
            print_rows(output, f"Ether after a month at {gas_price:g} gwei", balances)
            print_rows(output, "Ether after a month, by base fee in gwei", by_base_fee)


@app.command()
def overhead(
    operators: Operators = 5,
    runs: Annotated[int, typer.Option(min=1, help="Number of executions to measure per network.")] = 100,
    output: Output = Format.table,
) -> None:
    """Measure the overhead of metrics and tracing by running the same phases with and without them."""
    from hourglass.devtools.bench.overhead import measure_overhead

    label = "Running phases alternately on two networks"
    _show(output, "Monitoring overhead", label, lambda: measure_overhead(operators, runs))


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
    from hourglass.devtools.bench.endpoints import measure

    _show(output, "New blocks", "Comparing polling with a subscription", lambda: measure(seconds, runs))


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
    keeper: Annotated[
        bool, typer.Option("--keeper", help="Instead, count the requests and time the upkeeps of a keeper.")
    ] = False,
    output: Output = Format.table,
) -> None:
    """Count the RPC requests of idle nodes, and measure how quickly an aggregator receives a new block's events.

    Production nodes run on virtual time. A local chain serves their contract calls; blocks are simulated.
    """
    if keeper:
        from hourglass.devtools.bench.monitor_requests import measure_keeper

        _show(
            output,
            "A keeper's RPC requests",
            "Running a keeper on virtual time",
            lambda: measure_keeper(hours),
        )
    elif monitors is None:
        from hourglass.devtools.bench.rpc import measure

        _show(output, "RPC requests", "Running idle nodes on virtual time", lambda: measure(hours))
    else:
        counts = _parse_int_list(monitors, "--monitors")
        title = "An aggregator's RPC requests"
        from hourglass.devtools.bench.monitor_requests import measure_monitors

        _show(output, title, "Running monitors on virtual time", lambda: measure_monitors(counts, hours))


@app.command()
def start(
    blocks: Annotated[int, typer.Option(min=10_000, help="Length of the chain, in blocks.")] = 16_000_000,
    output: Output = Format.table,
) -> None:
    """Measure an aggregator's startup time on a long chain, compared with reading all past events first.

    Startup ends when the aggregator sends its first request for a new phase. Time is virtual: each RPC request takes 50
    ms.
    """
    from hourglass.devtools.bench.start import measure

    title = f"From start to the first phase, after {blocks:,} blocks"
    _show(output, title, "Starting an aggregator on a long chain", lambda: measure(blocks))


@app.command()
def commands(
    runs: Annotated[int, typer.Option(min=1, help="Number of runs per command.")] = 9,
    against: Against = None,
    output: Output = Format.table,
) -> None:
    """Measure the CPU time of read-only CLI commands and of the nodes' start-up, against a local network."""
    from hourglass.devtools.bench.commands import measure

    _show(output, "Commands", "Running commands", lambda: measure(runs, against))


@app.command()
def sandbox(
    calls: Annotated[int, typer.Option(min=1, help="Number of handler calls per run.")] = 3_000,
    runs: Annotated[int, typer.Option(min=1, help="Number of runs per method.")] = 9,
    output: Output = Format.table,
) -> None:
    """Compare the start time and the CPU time per call of confined and unconfined handler processes."""
    from hourglass.devtools.bench.sandbox import measure

    _show(output, f"Median of {runs} runs", "Calling handlers", lambda: measure(calls, runs))


def _parse_int_list(text: str, option: str, minimum: int = 1) -> list[int]:
    numbers = text.split(",")
    if not all(number.strip().isdecimal() and int(number) >= minimum for number in numbers):
        expected = f"Expected comma-separated whole numbers of at least {minimum}, not {text!r}."
        raise typer.BadParameter(expected, param_hint=option)
    return [int(number) for number in numbers]


def _show(
    output: Format, title: str, progress_label: str, measure: Callable[[], Rows | Coroutine[Any, Any, Rows]]
) -> None:
    """Print a benchmark's rows. One on virtual time runs its own event loop, and returns them directly."""
    set_up_logs(logging.ERROR)
    with show_progress(progress_label):
        result = measure()
        rows = _run_benchmark(progress_label, result) if isinstance(result, Coroutine) else result
    print_rows(output, title, rows)


def _run_benchmark(progress_label: str, benchmark: Coroutine[Any, Any, Rows]) -> Rows:
    """Run a benchmark and return its rows. On a termination signal, shut down its networks before exiting."""
    set_up_logs(logging.ERROR)  # Unconfigured, the logger would print debug lines among the results.
    rows: Rows = []

    async def work() -> None:
        rows.extend(await benchmark)

    with show_progress(progress_label):
        run_local_network(work(), SHUTDOWN_GRACE_S)
    if not rows:
        raise KeyboardInterrupt
    return rows
