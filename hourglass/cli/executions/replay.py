"""`hourglass replay`: replays a recorded execution offline, with the code that nodes run."""

import os
import secrets
import sys
from collections import Counter
from collections.abc import Sequence
from contextlib import AsyncExitStack, redirect_stdout
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.text import Text

from agent.handlers import Handlers
from agent.reading.other_endpoints import connect_other_chains
from hourglass.bls.signatures import default_backend
from hourglass.chain.client import EvmChain
from hourglass.chain.config import AgentChainConfig, ConnectionConfig
from hourglass.chain.endpoints.urls import RPC_URL
from hourglass.cli.common.arguments import EXECUTION_PREFIX_PATTERN, resolve_execution_id
from hourglass.cli.common.completion import complete_execution_or_file, complete_workflows
from hourglass.cli.common.context import Context
from hourglass.cli.common.exit_codes import Exit
from hourglass.cli.common.network import load_network_if_any
from hourglass.cli.common.output import Format, print_rows
from hourglass.cli.common.progress import show_progress
from hourglass.cli.common.screen import out
from hourglass.cli.executions.export import read_recording
from hourglass.errors import ChainError, ConfigError
from hourglass.project.contract_addresses import CHAIN
from hourglass.project.workflow_files import load_workflow
from hourglass.reasons import Reason
from hourglass.replay.findings import ReplayedAttempt, ReplayFinding, ReplayVerdict
from hourglass.replay.new_code import NO_TICKS, RerunResult, rerun
from hourglass.replay.operator_results import ReplayTools
from hourglass.replay.past_chain import HistoricalChain
from hourglass.replay.recording import Recording
from hourglass.replay.recording_file import MAX_FILE_BYTES, decode_recording
from hourglass.replay.replaying import replay as replay_attempts
from hourglass.replay.replaying import replay_definition
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error
from hourglass.workflow.identifiers import Address

HANDLER_TIMEOUT_S = 60.0
VERDICT_STYLES = {"exact": "green", "differs": "bold red", "gap": "yellow"}


async def replay(
    context: Context,
    execution: Annotated[
        str,
        typer.Argument(
            metavar="EXECUTION|FILE",
            help="An execution ID, or a file written by `hourglass export`.",
            autocompletion=complete_execution_or_file,
        ),
    ],
    handlers: Annotated[
        str | None,
        typer.Option(
            metavar="MODULE:NAME",
            help="Workflow code to compare with the recording, as MODULE:NAME or FILE.py:NAME.",
            autocompletion=complete_workflows,
        ),
    ] = None,
    chain_url: Annotated[
        list[str] | None,
        typer.Option(
            metavar="ID=URL",
            help="The RPC endpoint of a chain that the handlers read and the network file lacks. Repeatable.",
        ),
    ] = None,
) -> None:
    """Replay a recorded execution offline, and compare the outcome with the recording.

    With --handlers, the command runs the deterministic handlers and reducers of your new code on the recorded inputs,
    and compares their results with the certified results. Use this before deploying a change.

    Exits with 1 if anything differs. Data missing from the recording is shown as a gap, which does not count as a
    difference. With --handlers, a recording that has no result or tick to compare is an error.
    """
    recording = _load_recording_file(execution)
    if recording is None:
        with show_progress("Reading the chain and the bus"):
            execution_id = await resolve_execution_id(execution, context.network.chain)
            recording = await read_recording(context.network, execution_id)
    if handlers is None:
        await _replay(recording, context.output)
    else:
        await _rerun_with_new_code(
            recording, handlers, context, context.output, _parse_chain_urls(chain_url or ())
        )


def _parse_chain_urls(texts: Sequence[str]) -> list[AgentChainConfig]:
    chains = []
    for chain_id, _, url in (text.partition("=") for text in texts):
        if not (chain_id.isdecimal() and int(chain_id)):
            # The value is not quoted, because a URL may contain an API key.
            raise invalid_config_error("--chain-url: expected ID=URL, such as 8453=https://base.example.org.")
        chains.append(AgentChainConfig(chain_id=int(chain_id), rpc_url=RPC_URL.require(url, "--chain-url")))
    return chains


def _load_recording_file(argument: str) -> Recording | None:
    """Load the recording file, or return None if no such file exists and the argument looks like an execution ID."""
    path = Path(argument)
    if (argument.startswith("0x") or EXECUTION_PREFIX_PATTERN.fullmatch(argument)) and not path.exists():
        return None
    try:
        with path.open("rb") as file:
            return decode_recording(file.read(MAX_FILE_BYTES + 1))
    except FileNotFoundError as error:
        raise unknown_name_error(f"{argument!r} is neither a file nor an execution's id.") from error


async def _replay(recording: Recording, output: Format) -> None:
    definition = replay_definition(recording)
    with show_progress("Replaying the execution"):
        attempts = await replay_attempts(recording, default_backend(), secrets.token_bytes)
    if output is Format.json:
        rows = [_finding_to_json(finding, replayed) for replayed in attempts for finding in replayed.findings]
        print_rows(output, "", [_finding_to_json(definition, None), *rows])
    else:
        workflow = recording.workflow
        _print_line(
            f"{workflow.definition.name}, version {workflow.version}: 0x{recording.execution_id.hex()}",
            "bold",
        )
        _print_finding(definition)
        for attempt in attempts:
            _print_attempt(attempt)
    findings = [definition, *(finding for attempt in attempts for finding in attempt.findings)]
    _print_summary_and_exit([finding.verdict.value for finding in findings], "Bit-exact", output)


def _finding_to_json(finding: ReplayFinding, replayed: ReplayedAttempt | None) -> dict[str, Any]:
    terms = None if replayed is None else replayed.attempt.terms
    return {
        "phase": None if terms is None else terms.slot.phase_index,
        "attempt": None if terms is None else terms.slot.attempt,
        "what": finding.what,
        "verdict": finding.verdict.value,
        "detail": finding.detail,
    }


def _print_attempt(replayed: ReplayedAttempt) -> None:
    attempt = replayed.attempt
    terms = replayed.attempt.terms
    status = attempt.status.name if attempt.ended_at is not None else "still open when it was recorded"
    name = f"phase {terms.slot.phase_index}, {terms.phase.name}"
    _print_line(f"\n{name}: {terms.phase.phase_type.name}, attempt {terms.slot.attempt}, {status}", "bold")
    for finding in replayed.findings:
        _print_finding(finding)


def _print_finding(finding: ReplayFinding) -> None:
    verdict = finding.verdict.value
    text = Text.assemble((f"  {verdict:8}", VERDICT_STYLES[verdict]), f"{finding.what}: {finding.detail}")
    out.print(text, soft_wrap=True)


async def _rerun_with_new_code(
    recording: Recording, spec: str, context: Context, output: Format, chains: Sequence[AgentChainConfig]
) -> None:
    from hourglass.testing.direct_performer import DirectPerformer

    os.environ[CHAIN] = str(recording.chain_id)
    workflow = load_workflow(spec)
    performer = DirectPerformer({recording.workflow.definition_hash: workflow})
    handlers = Handlers(performer, HANDLER_TIMEOUT_S)
    with show_progress("Running the handlers"), redirect_stdout(sys.stderr):
        past = await _open_historical_chain(recording, context, chains)
        tools = ReplayTools(recording.workflow, handlers, default_backend(), secrets.token_bytes, past)
        results = await rerun(recording, workflow, tools)
    if all(result.now == NO_TICKS for result in results):
        raise ConfigError(
            Reason.RECORDING_UNUSABLE,
            "There is nothing to compare: the recording has no phase result and no certified tick. The bus keeps "
            "ticks for a day at most, so export a stream while it is running.",
        )
    # The table shows only the results that do not match exactly. JSON output includes all results.
    shown = (
        comparison
        for comparison in results
        if output is Format.json or comparison.verdict is not ReplayVerdict.EXACT
    )
    rows = [_comparison_row(comparison) for comparison in shown]
    print_rows(output, f"{recording.workflow.definition.name}, {spec}", rows)
    verdicts = [comparison.verdict.value for comparison in results]
    _print_summary_and_exit(verdicts, "The new code matches the certified results", output)


async def _open_historical_chain(
    recording: Recording, context: Context, chains: Sequence[AgentChainConfig] = ()
) -> HistoricalChain | None:
    """Connect to the chain on which the execution was recorded, so that replayed handlers can read from it.

    Returns None if no network file describes that chain. An unreachable chain raises ChainError if the user named the
    network file, and otherwise gives None.
    """
    network = load_network_if_any(None if context.explicit_file is None else str(context.explicit_file))
    if network is None:
        return None
    settings = network.chain
    recorded = (recording.chain_id, recording.state_machine)
    if (settings.chain_id, Address.parse(settings.state_machine)) != recorded:
        return None
    try:
        chain = await context.enter_resource(EvmChain.connect(settings))
    except ChainError:
        if context.explicit_file is not None:
            raise
        return None
    listed = [
        AgentChainConfig(**{name: value for name, value in other if name in ConnectionConfig.model_fields})
        for other in network.chains
    ]
    others = connect_other_chains([*listed, *chains], await context.enter_resource(AsyncExitStack()))
    return HistoricalChain(
        chain, None if settings.deliveries is None else Address.parse(settings.deliveries), others
    )


def _comparison_row(result: RerunResult) -> dict[str, Any]:
    return {
        "phase": f"{result.phase_index} {result.phase}",
        "attempt": result.attempt,
        "tick": result.tick or "",
        "recorded": result.recorded,
        "now": result.now,
        "verdict": result.verdict.value,
    }


def _print_summary_and_exit(verdicts: Sequence[str], success_label: str, output: Format) -> None:
    count = Counter(verdicts)
    if output is Format.table:
        gaps = f", {count['gap']} could not be checked: the recording has gaps" if count["gap"] else ""
        if count["differs"]:
            _print_line(f"\n{count['differs']} of {len(verdicts)} differ{gaps}.", "bold red")
        elif not count["exact"]:
            _print_line(f"\nNothing was compared{gaps}.", "bold yellow")
        else:
            _print_line(f"\n{success_label}: {count['exact']} of {len(verdicts)}{gaps}.", "bold")
    if count["differs"]:
        raise typer.Exit(Exit.FAILED)


def _print_line(text: str, style: str) -> None:
    out.print(Text(text, style=style), soft_wrap=True)
