"""`hourglass sim`: simulates a whole network in one process, on virtual time, with faults from a seed."""

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated

import typer
from rich.progress import track

from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.output import Format, Output, show_one
from hourglass.cli.common.progress import working
from hourglass.cli.common.refusals import invalid_config, unknown_name
from hourglass.cli.common.screen import err, note, out
from hourglass.devtools.simulator.campaign import CampaignTotals, replay_command, run_seeds, shortened
from hourglass.devtools.simulator.campaign import report as page
from hourglass.devtools.simulator.invariants import Counts
from hourglass.devtools.simulator.plan import FaultKind, Plan
from hourglass.devtools.simulator.schedule_invariants import AT_TIMES, FOR_EVENTS
from hourglass.devtools.simulator.simulate import SeedResult, simulate

ALL, NONE = "all", "none"
REPORTED_EVERY = 100
"""Seeds between two reports, so that a run of days can be stopped at any time."""


def sim(
    seed: Annotated[
        int, typer.Option(min=0, help="The first seed. It determines everything that happens.")
    ] = 0,
    seeds: Annotated[int, typer.Option(min=1, help="The number of seeds, one after another.")] = 1,
    operators: Annotated[int, typer.Option(min=1, max=1_024, help="The number of agents.")] = 16,
    aggregators: Annotated[int, typer.Option(min=1, max=16, help="The number of aggregators.")] = 2,
    phases: Annotated[int, typer.Option(min=1, help="The least number of phases to work.")] = 200,
    faults: Annotated[
        str,
        typer.Option(
            help="The kinds of faults: all, none, or names from --list-faults, separated by commas."
        ),
    ] = ALL,
    only: Annotated[
        str, typer.Option(help="The numbers of the faults to replay, separated by commas, or none.")
    ] = ALL,
    jobs: Annotated[
        int, typer.Option(min=0, help="The number of processes for several seeds; 0: one per core.")
    ] = 0,
    other_chain: Annotated[
        bool, typer.Option("--other-chain", help="Have results take effect on a second chain, too.")
    ] = False,
    trace: Annotated[Path | None, typer.Option(help="A file for the trace of all events.")] = None,
    report: Annotated[Path | None, typer.Option(help="A file for a report in Markdown.")] = None,
    shrink: Annotated[
        bool, typer.Option(help="Find the fewest faults with which a failing seed still fails.")
    ] = True,
    list_faults: Annotated[bool, typer.Option("--list-faults", help="List the kinds of faults.")] = False,
    output: Output = Format.table,
) -> None:
    """Run the nodes in a deterministic simulation with fault injection, and check invariants at every step.

    The same seed gives the same trace, byte for byte. For a seed that breaks a guarantee, the command prints how to
    replay it with as few faults as possible. Exits with 1 if any guarantee was broken.
    """
    if list_faults:
        show_one(output, {kind.name.lower(): kind.value for kind in FaultKind})
        return
    if trace is not None and seeds > 1:
        raise typer.BadParameter("--trace works with one seed only: use --seed without --seeds.")
    _check_folders(trace, report)
    plan = Plan(operators, aggregators, phases, _kinds(faults), other_chain=other_chain)
    tally = CampaignTotals()
    if seeds == 1:
        with ending_at_once(), working("Simulating"):
            one = simulate(plan, seed, _numbers(only), keep_trace=trace is not None)
        tally.add(one)
        if trace is not None:
            trace.write_text("\n".join(one.trace) + "\n", encoding="utf-8")
        _show_outcome(output, one)
    else:
        numbers = range(seed, seed + seeds)
        for one in track(
            run_seeds(plan, numbers, jobs),
            "Simulating",
            total=seeds,
            console=err,
            transient=True,
            disable=not err.is_terminal,
        ):
            tally.add(one)
            if report is not None and tally.seeds % REPORTED_EVERY == 0:
                report.write_text(page(plan, tally), encoding="utf-8")
        _show_tally(output, tally)
    if report is not None:
        report.write_text(page(plan, tally), encoding="utf-8")
    with ending_at_once():
        for one in tally.failed:
            _tell(one, shrink and only == ALL)
    if tally.failed:
        raise typer.Exit(Exit.FAILED)


@contextmanager
def ending_at_once() -> Iterator[None]:
    """Ctrl-C ends this process at once. A simulation has nothing to clean up, and each of its thousand tasks would
    report the interruption."""

    def end(*_: object) -> None:
        err.show_cursor()
        note("Stopped.")
        os._exit(128 + signal.SIGINT)

    before = signal.signal(signal.SIGINT, end)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, before)


def _check_folders(*files: Path | None) -> None:
    """Checked first, not after minutes of work."""
    for file in files:
        if file is not None and not os.access(file.parent, os.W_OK):
            raise invalid_config(f"{file}: the folder does not exist or is not writable.")


def _kinds(text: str) -> frozenset[FaultKind]:
    if text in (ALL, NONE):
        return frozenset(FaultKind) if text == ALL else frozenset()
    names = {kind.name.lower(): kind for kind in FaultKind}
    unknown = [one for one in text.split(",") if one not in names]
    if unknown:
        raise unknown_name(f"Unknown fault {unknown[0]!r}; list all with `hourglass sim --list-faults`.")
    return frozenset(names[one] for one in text.split(","))


def _numbers(text: str) -> tuple[int, ...] | None:
    if text in (ALL, NONE):
        return None if text == ALL else ()
    try:
        return tuple(int(one) for one in text.split(","))
    except ValueError as error:
        raise unknown_name(f"--only {text!r}: expected numbers of faults.") from error


def _show_outcome(output: Format, one: SeedResult) -> None:
    show_one(
        output,
        {
            "seed": one.seed,
            "trace": one.trace_digest,
            "faults": len(one.faults),
            **_counted(one.counts),
            "duplicates among them": one.counts.duplicates,
            "simulated seconds": round(one.virtual_s),
            "phases per second of CPU": round(one.counts.completed / one.cpu_s) if one.cpu_s else 0,
            "broken promises": len(one.violations),
        },
    )


def _show_tally(output: Format, tally: CampaignTotals) -> None:
    show_one(
        output,
        {
            "seeds": tally.seeds,
            **_counted(tally),
            "duplicates per 1,000 phases": round(tally.duplicates_per_thousand, 2),
            "simulated hours": round(tally.virtual_s / 3600, 1),
            "phases per second of CPU": round(tally.phases_per_cpu_s),
            "seeds that broke a promise": len(tally.failed),
        },
    )


def _counted(counts: Counts) -> dict[str, int]:
    return {
        "phases completed": counts.completed,
        "signed ahead of their start": counts.ahead,
        "signed ahead in vain": counts.in_vain,
        "executions started by schedules": counts.scheduled[AT_TIMES] + counts.scheduled[FOR_EVENTS],
        "submissions mined": counts.transactions,
        "signatures judged": counts.judged.total(),
        "moves of the adversary": counts.played.total(),
    }


def _tell(one: SeedResult, shorten: bool) -> None:
    short = shortened(one) if shorten else one
    out.print(f"\nSeed {one.seed} broke a promise", style="red")
    for violation in short.violations or one.violations:
        out.print(f"  {violation}")
    for fault in short.faults:
        out.print(f"  {fault}")
    out.print("Again:")
    out.print(f"  {replay_command(short)}", soft_wrap=True)
