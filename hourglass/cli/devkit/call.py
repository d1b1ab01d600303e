"""Parses the key=value pairs of `devkit avs call` into a CLI command or a TaskMailbox task. Does no I/O."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from hourglass.common.bounded_json import parse_json
from hourglass.settings.abi_values import encode_value
from hourglass.settings.usage_errors import invalid_config_error


@dataclass(frozen=True, slots=True)
class CommandMapping:
    """Describes how the key=value pairs of `devkit avs call` translate to one `hourglass` command.

    The value of the `workflow` key selects the command.
    """

    command: tuple[str, ...]
    arguments: tuple[str, ...]
    """The keys that the user must give, in the order of the command's positional arguments.

    The `register` command combines the keys `module` and `name` into one argument.
    """
    options: Mapping[str, str] = field(default_factory=dict)
    flags: Mapping[str, tuple[str, str]] = field(default_factory=dict)
    """Maps each boolean key to two command-line flags. The first is passed for true, and the second for false."""


VERBS: Mapping[str, CommandMapping] = {
    "register": CommandMapping(
        ("workflow", "register"),
        ("module", "name"),
        {"trigger_source": "--trigger-source", "max_fee": "--max-fee"},
    ),
    "execute": CommandMapping(
        ("workflow", "execute"),
        ("name",),
        {"input": "--input", "creator": "--creator", "max_fee": "--max-fee", "timeout": "--timeout"},
        {"wait": ("--wait", "--no-wait")},
    ),
    "status": CommandMapping(("status",), ("execution",)),
    "trigger": CommandMapping(
        ("workflow", "trigger"),
        ("execution", "phase"),
        {"data": "--data", "price": "--price", "approvals": "--approvals"},
    ),
    "cancel": CommandMapping(("workflow", "cancel"), ("execution",)),
    "logs": CommandMapping(
        ("logs",), (), {"id": "--workflow-id", "execution": "--execution-id", "phase": "--phase"}
    ),
    "debug": CommandMapping(
        ("debug", "--timeout-analysis"), (), {"id": "--workflow-id", "execution": "--execution-id"}
    ),
}
REPEATABLE_KEYS = frozenset({"trigger_source"})
"""The keys that accept several comma-separated values. The command receives its option once per value."""
TASK_KEYS = frozenset({"signature", "args"})


def parse_call(text: str) -> tuple[str, ...] | bytes:
    """Parse the JSON parameters of `devkit avs call` into a `hourglass` command's arguments, or a task's payload.

    Raises ConfigError(INVALID_CONFIG) with the expected format.
    """
    try:
        pairs = parse_json(text)
    except ValueError, RecursionError:
        pairs = None
    if not isinstance(pairs, dict) or not all(isinstance(value, str) for value in pairs.values()):
        raise invalid_config_error(
            "The second argument must be a JSON object with string values: the key=value pairs."
        )
    if "workflow" in pairs:
        return _parse_command(dict(pairs))
    unknown = sorted(pairs.keys() - TASK_KEYS)
    if unknown or pairs.keys() != TASK_KEYS:
        raise invalid_config_error(
            f"{f'Unknown keys {_format_keys(unknown)}' if unknown else 'Missing keys'}: write "
            f"workflow={'|'.join(VERBS)} "
            "with its key=value pairs, or a task as signature='(uint256,string)' args='(5,\"hello\")'."
        )
    return encode_value(pairs["signature"], pairs["args"])


def _parse_command(pairs: dict[str, str]) -> tuple[str, ...]:
    verb_name = pairs.pop("workflow")
    verb = VERBS.get(verb_name)
    if verb is None:
        raise invalid_config_error(f"workflow={verb_name} is unknown; expected one of {', '.join(VERBS)}.")
    known = {*verb.arguments, *verb.options, *verb.flags}
    missing = [name for name in verb.arguments if not pairs.get(name)]
    unknown = sorted(pairs.keys() - known)
    if missing or unknown:
        problem = f"needs {_format_keys(missing)}" if missing else f"does not accept {_format_keys(unknown)}"
        raise invalid_config_error(f"workflow={verb_name} {problem}; it takes {_format_keys(sorted(known))}.")
    given = [pairs[name] for name in verb.arguments]
    arguments = [*verb.command, *([":".join(given)] if verb_name == "register" else given)]
    for name, option in verb.options.items():
        if name in pairs:
            values = pairs[name].split(",") if name in REPEATABLE_KEYS else [pairs[name]]
            # Pass `--option=value` as one argument, so that a value with a leading dash is not parsed as an option.
            arguments += [f"{option}={value}" for value in values]
    for name, (yes, no) in verb.flags.items():
        if name in pairs:
            if pairs[name] not in ("true", "false"):
                raise invalid_config_error(f"{name}={pairs[name]}: expected true or false.")
            arguments.append(yes if pairs[name] == "true" else no)
    return (*arguments, "--output=json")


def _format_keys(names: list[str]) -> str:
    return ", ".join(f"{name}=" for name in names)
