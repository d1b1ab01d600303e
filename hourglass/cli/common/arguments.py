"""Shared command-line arguments (executions, phases, addresses, keys) and their parsers."""

import re
from collections.abc import Callable, Iterable, Mapping
from contextlib import AsyncExitStack
from datetime import UTC, datetime
from functools import partial
from math import inf
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from hourglass.cli.common.completion import (
    complete_executions,
    complete_workflows,
    execution_ids_from_logs,
    recent_starts_filter,
)
from hourglass.errors import ChainError, ConfigError, DecodeError
from hourglass.operations.arguments import parse_duration_option
from hourglass.reasons import Reason
from hourglass.settings.hex_text import try_decode_word
from hourglass.settings.usage_errors import invalid_config_error, unknown_name_error, value_errors
from hourglass.workflow.definition import RegisteredWorkflow
from hourglass.workflow.durations import has_unit, parse_duration, whole_seconds
from hourglass.workflow.identifiers import (
    Address,
    ChainTime,
    ExecutionId,
    OperatorSetId,
    WorkflowId,
    to_address,
)

if TYPE_CHECKING:
    from hourglass.chain.config import ChainConfig
    from hourglass.chain.port import Chain

EXECUTION_PREFIX_PATTERN = re.compile(r"(0x)?([0-9a-f]{4,63})…?")
"""Matches a prefix of an execution ID, as shown in lists and logs. Four hex digits are usually unambiguous."""
LOOKUP_TIMEOUT_S = 10.0

chain_option = partial(typer.Option, "--chain", metavar="ID")
"""Declares the option that selects a chain."""
WorkflowSpecArgument = Annotated[
    str,
    typer.Argument(
        metavar="MODULE:NAME",
        help="The workflow to load, as MODULE:NAME or FILE.py:NAME.",
        autocompletion=complete_workflows,
    ),
]
ExecutionArgument = Annotated[
    str,
    typer.Argument(
        help="Execution ID: 0x followed by 64 hexadecimal digits.", autocompletion=complete_executions
    ),
]
EXECUTION_PREFIX_ARGUMENT = typer.Argument(
    metavar="EXECUTION",
    help="Execution ID, or a unique prefix of a recent ID.",
    autocompletion=complete_executions,
)
OptionalExecutionPrefix = Annotated[str | None, EXECUTION_PREFIX_ARGUMENT]
ExecutionPrefix = Annotated[str, EXECUTION_PREFIX_ARGUMENT]
PhaseName = Annotated[str, typer.Argument(metavar="PHASE", help="Phase name or zero-based index.")]
KeyOption = Annotated[
    Path | None,
    typer.Option(
        "--key",
        help="Account key: a keystore, or a file with 64 hexadecimal digits. Default: the key in the "
        "network file.",
    ),
]
KeyPassword = Annotated[
    Path | None, typer.Option("--password-file", help="File that contains the keystore password.")
]
RegisteredWorkflowArgument = Annotated[
    str,
    typer.Argument(
        metavar="WORKFLOW", help="Name or ID of a registered workflow.", autocompletion=complete_workflows
    ),
]
StreamOption = Annotated[
    str | None,
    typer.Option(
        "--phase", help='The phase with keep="latest". Optional if the workflow has only one such phase.'
    ),
]
StreamInput = Annotated[
    str, typer.Option("--input", help="Input of the executions: text, 0x-prefixed hex, or @FILE.")
]
DeployOnChain = Annotated[
    int | None,
    chain_option(
        help="ID of the chain to deploy on, from `chains` in the network file. Default: the state "
        "machine's chain."
    ),
]
FeedDescription = Annotated[
    str,
    typer.Option(help='Description of the price feed, such as "ETH / USD". Default: the workflow\'s name.'),
]
WorkflowOption = Annotated[
    str | None,
    typer.Option(
        "--workflow",
        "--workflow-id",
        help="Workflow ID, or its name. See also --creator.",
    ),
]
ExecutionOption = Annotated[
    str | None,
    typer.Option(
        "--execution",
        "--execution-id",
        help="Limit the output to this execution. Default: all executions.",
        autocompletion=complete_executions,
    ),
]
LogFiles = Annotated[
    list[Path] | None,
    typer.Option(
        "--log", help="A node's JSON log file. Repeatable. Default: the log files next to the network file."
    ),
]
CreatorOption = Annotated[
    str | None,
    typer.Option(help="Address that registered the workflow. Default: the network file's account."),
]
SkipPoliciesOption = Annotated[
    bool,
    typer.Option(
        "--skip-policies",
        help="Register without proposing to the consumers' trust policies or waiting for them. Those consumers reject "
        "the new version's results until their policy admits it.",
    ),
]


def parse_execution_id(text: str) -> ExecutionId:
    """Parse a full execution ID. Raises ConfigError(UNKNOWN_NAME)."""
    if (raw := try_decode_word(text)) is None:
        raise unknown_name_error(f"{text!r} is not an execution id: expected 0x and 64 hexadecimal digits.")
    return ExecutionId(raw)


def argument_or_option(argument: str | None, option: str | None) -> str | None:
    """Return the execution given as an argument or as an option, or None. Raises BadParameter if the two differ."""
    given = {value for value in (argument, option) if value is not None}
    if len(given) > 1:
        raise typer.BadParameter("Name only one execution, as an argument or as an option.")
    return given.pop() if given else None


async def resolve_execution_id(text: str, chain: ChainConfig) -> ExecutionId:
    """Resolve a full execution ID, or a prefix of a recent execution's ID. Raises ConfigError(UNKNOWN_NAME).

    A command that sends a transaction uses `resolve_and_show`.
    """
    prefix_match = EXECUTION_PREFIX_PATTERN.fullmatch(text.strip().lower())
    if prefix_match is None:
        return parse_execution_id(text)
    try:
        recent_ids = await _fetch_recent_execution_ids(chain)
    except ConfigError:
        raise
    except (OSError, ValueError, KeyError, ChainError) as error:
        raise unknown_name_error(
            f"The RPC endpoint could not resolve the execution id prefix {text!r}: give 0x and all 64 digits."
        ) from error
    matches = [execution_id for execution_id in recent_ids if execution_id.startswith("0x" + prefix_match[2])]
    if len(matches) > 1:
        raise unknown_name_error(f"Several executions begin with {text!r}: {', '.join(matches)}.")
    if not matches:
        raise unknown_name_error(
            f"No recent execution begins with {text!r}. Give all 64 digits, or see `hourglass status`."
        )
    return parse_execution_id(matches[0])


async def resolve_and_show(text: str, chain: ChainConfig) -> ExecutionId:
    """Resolve an execution ID as `resolve_execution_id` does, and print the full ID of a prefix."""
    from hourglass.cli.common.screen import print_note

    execution_id = await resolve_execution_id(text, chain)
    if try_decode_word(text) != execution_id:
        print_note(f"{text} is execution 0x{execution_id.hex()}.")
    return execution_id


async def _fetch_recent_execution_ids(chain: ChainConfig) -> list[str]:
    from hourglass.chain.endpoints.opening import open_endpoints
    from hourglass.chain.endpoints.rpc import RpcRefusedError

    # No endpoint quorum is needed: this list only expands a prefix, and the execution itself is read afterwards.
    connection = chain.model_copy(update={"request_timeout_s": LOOKUP_TIMEOUT_S, "quorum": 1})
    async with AsyncExitStack() as stack:
        rpc = await open_endpoints(connection, stack, lazy=True)
        try:
            log_filter = recent_starts_filter(chain.state_machine, await rpc.request("eth_blockNumber"))
            return execution_ids_from_logs(await rpc.request("eth_getLogs", log_filter))
        except RpcRefusedError as error:
            raise ChainError(Reason.ENDPOINT_REFUSED, str(error)) from error


def parse_address_argument(text: str) -> Address:
    """Parse an address. Raises ConfigError(UNKNOWN_NAME) if it is malformed or has a bad EIP-55 checksum.

    The checksum is enforced because funds sent to a mistyped address are lost.
    """
    try:
        return to_address(text)
    except ValueError as error:
        raise unknown_name_error(f"{error}.") from error


def parse_operator_set(text: str, default_avs: str = "") -> OperatorSetId:
    """Parse an operator set given as AVS/NUMBER, or as a NUMBER in `default_avs`. Raises ConfigError(UNKNOWN_NAME)."""
    avs, _, number = text.rpartition("/")
    if not number.isdecimal():
        raise unknown_name_error(f"--operator-set {text}: expected AVS/NUMBER.")
    return OperatorSetId(parse_address_argument(avs or default_avs), int(number))


def resolve_operator(text: str, names: Mapping[str, str]) -> Address:
    """Resolve an operator's address, or its name in the network file. Raises ConfigError(UNKNOWN_NAME)."""
    if not text.startswith("0x") and text not in names.values():
        known = ", ".join(names.values()) or "none: give an address"
        raise unknown_name_error(
            f"The network file has no operator named {text!r}. Known operators: {known}."
        )
    return parse_address_argument(next((address for address, name in names.items() if name == text), text))


def parse_since(text: str, now: ChainTime) -> ChainTime:
    """Convert the `--since` option to a timestamp. Raises ConfigError(INVALID_CONFIG).

    The option is either a date, or a duration that is subtracted from `now`.
    """
    # Require a unit, because a bare number could be a year, a date or a Unix time.
    if has_unit(text):
        return ChainTime(max(0, now - parse_duration_option(text, "--since")))
    try:
        moment = datetime.fromisoformat(text)
        return ChainTime(int((moment if moment.tzinfo else moment.replace(tzinfo=UTC)).timestamp()))
    except ValueError as error:
        raise invalid_config_error(
            f"--since {text!r}: expected a time span such as 90m, 24h or 7d, or a day such as 2026-01-31."
        ) from error


async def resolve_workflow(chain: Chain, text: str, creator: Callable[[], Address]) -> RegisteredWorkflow:
    """Look up a workflow by ID or by name.

    A name selects the latest version that `creator` registered. Raises ConfigError(UNKNOWN_NAME) if there is no such
    workflow.
    """
    if text.startswith("0x"):
        raw = try_decode_word(text)
        workflow = None if raw is None else await chain.workflow(WorkflowId(raw))
        missing = f"No workflow has the id {text}."
    else:
        creator_address = creator()
        workflow = await chain.latest_workflow(creator_address, text)
        missing = (
            f"{creator_address} has registered no workflow {text!r}. For another account, pass --creator."
        )
    if workflow is None:
        raise unknown_name_error(missing)
    return workflow


async def require_latest_workflow(chain: Chain, creator: Address, name: str) -> RegisteredWorkflow:
    """Return the latest version of a workflow. Raises ConfigError(UNKNOWN_NAME) if it is not registered."""
    workflow = await chain.latest_workflow(creator, name)
    if workflow is None:
        raise unknown_name_error(
            f"{creator} has registered no workflow {name!r}: use `hourglass workflow register`."
        )
    return workflow


def parse_payload(text: str) -> bytes:
    """Parse a payload given as UTF-8 text, 0x-prefixed hex or @FILE. Raises ConfigError(INVALID_CONFIG)."""
    try:
        if text.startswith("@"):
            return Path(text[1:]).read_bytes()
        return bytes.fromhex(text[2:]) if text.startswith("0x") else text.encode("utf-8")
    except (OSError, ValueError) as error:
        raise invalid_config_error(f"--input {text}: {error}.") from error


def parse_keys(keys: Iterable[str]) -> Mapping[bytes, str]:
    """Return the keys that the user typed, by ID. Raises ConfigError."""
    from hourglass.workflow.streams.keyed.keys import parse_chosen_keys

    with value_errors("The keys cannot be used"):
        return parse_chosen_keys(keys)


def parse_assignments(texts: Iterable[str]) -> dict[str, str]:
    """Parse NAME=VALUE pairs. Raises ConfigError(INVALID_CONFIG) for a malformed pair.

    The error message omits the value, which may be secret.
    """
    parts = [text.partition("=") for text in texts]
    if wrong := [name for name, equals, _ in parts if not name or not equals]:
        raise invalid_config_error(f"{wrong[0]!r}: expected NAME=VALUE.")
    return {name: value for name, _, value in parts}


def read_file[T](path: Path, decode: Callable[[bytes], T], description: str, max_bytes: int = -1) -> T:
    """Read up to `max_bytes` of a file and decode them.

    Raises ConfigError(INVALID_CONFIG) if decoding fails. `description` names the expected content in that error.
    """
    with path.open("rb") as file:
        data = file.read(max_bytes)
    try:
        return decode(data)
    except DecodeError as error:
        raise invalid_config_error(f"{path} is not {description}: {error.detail}") from error


def duration_option(*names: str, help: str, min: float = 0, max: float = inf, whole: bool = False) -> Any:
    """Declare an option whose value is seconds: an int if `whole`, otherwise a float."""
    return typer.Option(
        *names, help=help, metavar="DURATION", parser=lambda given: parse_seconds(given, min, max, whole)
    )


def parse_seconds(given: str | float, minimum: float = 0, maximum: float = inf, whole: bool = False) -> float:
    """Parse a duration option's value or default into seconds. Raises typer.BadParameter."""
    try:
        number: float = (int if whole else float)(given)  # also spellings such as 1e3 and inf
    except ValueError:
        try:
            number = whole_seconds(given) if whole else float(parse_duration(given))
        except ValueError as error:
            raise typer.BadParameter(f"{given!r}: {error}.") from None
    if not minimum <= number <= maximum:
        limit = f"at least {minimum}" if maximum == inf else f"{minimum} to {maximum}"
        raise typer.BadParameter(f"{given!r}: expected {limit} seconds.")
    return number
