"""The `hourglass sim` command, which simulates a whole network on virtual time with seeded fault injection."""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated

import typer
from rich.progress import track

from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import Format, Output, show_record
from hourglass.cli.common.progress import show_progress
from hourglass.cli.common.screen import err, out, print_note
from hourglass.devtools.simulator.campaign import CampaignTotals, replay_command, run_seeds, shrink_failure
from hourglass.devtools.simulator.campaign import render_report as page
from hourglass.devtools.simulator.invariants import EventCounts
from hourglass.devtools.simulator.plan import OWN_TABLE_FAULTS, FaultKind, Plan
from hourglass.devtools.simulator.schedule_invariants import EVENT_STARTS_LABEL, TIMED_STARTS_LABEL
from hourglass.devtools.simulator.simulate import SeedResult, simulate
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error

ALL = "all"
NONE = "none"
SEEDS_PER_REPORT = 100
"""Number of seeds between updates of the report file, so that a long run can be stopped without losing results."""


def sim(
    seed: Annotated[int, typer.Option(min=0, help="First random seed. A seed fully determines a run.")] = 0,
    seeds: Annotated[int, typer.Option(min=1, help="Number of consecutive seeds to run.")] = 1,
    operators: Annotated[int, typer.Option(min=1, max=1_024, help="Number of operators.")] = 16,
    aggregators: Annotated[int, typer.Option(min=1, max=16, help="Number of aggregators.")] = 2,
    phases: Annotated[int, typer.Option(min=1, help="Minimum number of phases to run per seed.")] = 200,
    faults: Annotated[
        str,
        typer.Option(help="Fault types to inject: all, none, or comma-separated names from --list-faults."),
    ] = ALL,
    only: Annotated[
        str,
        typer.Option(
            help="Inject only the faults with these comma-separated numbers, or none. Used to replay a seed."
        ),
    ] = ALL,
    jobs: Annotated[
        int,
        typer.Option(
            min=0, help="Number of worker processes when running several seeds; 0 uses one per core."
        ),
    ] = 0,
    other_chain: Annotated[
        bool, typer.Option("--other-chain", help="Also deliver results to a simulated destination chain.")
    ] = False,
    own_tables: Annotated[
        bool,
        typer.Option(
            "--own-tables", help="Hand the AVS's own tables of two sets over to two destination chains."
        ),
    ] = False,
    trace: Annotated[Path | None, typer.Option(help="Write the full event trace to this file.")] = None,
    report: Annotated[Path | None, typer.Option(help="Write a Markdown report to this file.")] = None,
    shrink: Annotated[bool, typer.Option(help="Shrink each failing seed to a minimal set of faults.")] = True,
    list_faults: Annotated[
        bool, typer.Option("--list-faults", help="List the fault types and exit.")
    ] = False,
    output: Output = Format.table,
) -> None:
    """Run the nodes in a deterministic simulation with fault injection, and check invariants at every step.

    The same seed produces the same trace, byte for byte. If a seed violates an invariant, the command prints how to
    replay it with a minimal set of faults, and exits with status 1.
    """
    if list_faults:
        show_record(output, {kind.name.lower(): kind.value for kind in FaultKind})
        return
    if trace is not None and seeds > 1:
        raise typer.BadParameter("--trace works with one seed only: use --seed without --seeds.")
    _check_folders(trace, report)
    kinds = _parse_fault_kinds(faults)
    if own_tables and (unsupported := kinds - OWN_TABLE_FAULTS):
        if faults != ALL:
            names = ", ".join(sorted(kind.name.lower() for kind in unsupported))
            raise typer.BadParameter(f"--own-tables cannot inject {names}. Omit those faults.")
        kinds = OWN_TABLE_FAULTS
    plan = Plan(operators, aggregators, phases, kinds, other_chain=other_chain, own_tables=own_tables)
    tally = CampaignTotals()
    if seeds == 1:
        with exit_immediately_on_interrupt(), show_progress("Simulating"):
            result = simulate(plan, seed, _parse_fault_numbers(only), keep_trace=trace is not None)
        tally.add(result)
        if trace is not None:
            trace.write_text("\n".join(result.trace) + "\n", encoding="utf-8")
        _show_outcome(output, result)
    else:
        numbers = range(seed, seed + seeds)
        for result in track(
            run_seeds(plan, numbers, jobs),
            "Simulating",
            total=seeds,
            console=err,
            transient=True,
            disable=not err.is_terminal,
        ):
            tally.add(result)
            if report is not None and tally.seeds % SEEDS_PER_REPORT == 0:
                report.write_text(page(plan, tally), encoding="utf-8")
        _show_tally(output, tally)
    if report is not None:
        report.write_text(page(plan, tally), encoding="utf-8")
    with exit_immediately_on_interrupt():
        for result in tally.failed:
            _print_failure(result, shrink and only == ALL)
    if tally.failed:
        raise typer.Exit(Exit.FAILED)


@contextmanager
def exit_immediately_on_interrupt() -> Iterator[None]:
    """Exit the process immediately on Ctrl-C.

    A normal shutdown would print an error for each of the simulation's many asyncio tasks. A simulation has nothing to
    clean up.
    """

    def end(*_: object) -> None:
        err.show_cursor()
        print_note("Stopped.")
        os._exit(128 + signal.SIGINT)

    before = signal.signal(signal.SIGINT, end)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, before)


def _check_folders(*files: Path | None) -> None:
    """Check that the output directories are writable before spending minutes on the simulation."""
    for file in files:
        if file is not None and not os.access(file.parent, os.W_OK):
            raise invalid_config_error(f"{file}: the folder does not exist or is not writable.")


def _parse_fault_kinds(text: str) -> frozenset[FaultKind]:
    if text in (ALL, NONE):
        return frozenset(FaultKind) if text == ALL else frozenset()
    names = {kind.name.lower(): kind for kind in FaultKind}
    unknown = [name for name in text.split(",") if name not in names]
    if unknown:
        raise unknown_name_error(
            f"Unknown fault {unknown[0]!r}; list all with `hourglass sim --list-faults`."
        )
    return frozenset(names[name] for name in text.split(","))


def _parse_fault_numbers(text: str) -> tuple[int, ...] | None:
    if text in (ALL, NONE):
        return None if text == ALL else ()
    try:
        return tuple(int(number) for number in text.split(","))
    except ValueError as error:
        raise unknown_name_error(
            f"--only {text!r}: expected comma-separated fault numbers, `all` or `none`."
        ) from error


def _show_outcome(output: Format, result: SeedResult) -> None:
    show_record(
        output,
        {
            "seed": result.seed,
            "trace": result.trace_digest,
            "faults": len(result.faults),
            **_count_fields(result.counts),
            "duplicates among them": result.counts.duplicates,
            "simulated seconds": round(result.virtual_s),
            "phases per second of CPU": round(result.counts.completed / result.cpu_s) if result.cpu_s else 0,
            "broken promises": len(result.violations),
        },
    )


def _show_tally(output: Format, tally: CampaignTotals) -> None:
    show_record(
        output,
        {
            "seeds": tally.seeds,
            **_count_fields(tally),
            "duplicates per 1,000 phases": round(tally.duplicates_per_thousand_phases, 2),
            "simulated hours": round(tally.virtual_s / 3600, 1),
            "phases per second of CPU": round(tally.phases_per_cpu_s),
            "seeds that broke a promise": len(tally.failed),
        },
    )


def _count_fields(counts: EventCounts) -> dict[str, int]:
    handovers = dict(sorted(counts.handovers.items()))
    if handovers:
        handovers["signatures of handovers judged"] = counts.checked_signatures["handover"]
        handovers["attacks on handovers"] = counts.handover_attacks.total()
    return {
        "phases completed": counts.completed,
        "signed ahead of their start": counts.speculative,
        "signed ahead in vain": counts.speculation_discarded,
        "executions started by schedules": counts.scheduled[TIMED_STARTS_LABEL]
        + counts.scheduled[EVENT_STARTS_LABEL],
        "stream settlements": counts.settlements,
        "stream recounts": counts.recounts,
        "stream refunds": counts.refunds,
        "stream renewals": counts.renewals,
        "pools paid out": counts.payouts,
        "submissions mined": counts.transactions,
        "signatures judged": counts.checked_signatures.total(),
        "moves of the adversary": counts.mutations.total(),
        **handovers,
    }


def _print_failure(result: SeedResult, shorten: bool) -> None:
    short = shrink_failure(result) if shorten else result
    out.print(f"\nSeed {result.seed} violated an invariant", style="red")
    for violation in short.violations or result.violations:
        out.print(f"  {violation}")
    for fault in short.faults:
        out.print(f"  {fault}")
    out.print("Again:")
    out.print(f"  {replay_command(short)}", soft_wrap=True)
