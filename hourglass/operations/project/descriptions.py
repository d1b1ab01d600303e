"""Describes the immutable terms of a project's policies and contracts, with names and units."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from hourglass.common.amounts import ETHER_DECIMALS, format_units
from hourglass.common.keccak import keccak
from hourglass.operations.project.allowed_calls import ALLOWED_CALL
from hourglass.operations.project.argument_units import SOURCE, SUBSCRIPTION, Unit, unit_of
from hourglass.operations.project.named_arguments import Parameter, setting_name, struct_name
from hourglass.operations.project.policies import LOCAL_DELAY_S
from hourglass.operations.project.policy_settings import PolicyConfig
from hourglass.workflow.durations import exact_duration
from hourglass.workflow.identifiers import WORD_BYTES, Address, to_address

PAYLOADS = {bytes(keccak(b"")): "only the empty payload", bytes(WORD_BYTES): "any payload"}


def describe_policy(policy: PolicyConfig, owner: object, is_local: bool) -> list[str]:
    """Return a line for each term of a complete policy."""
    return [
        f"workflow: {policy.workflow!r}",
        f"operator_sets: {list(policy.operator_sets or ())}",
        f"threshold: {_format_integer(policy.threshold, Unit.BASIS_POINTS)}",
        f"min_stake: {_format_integer(policy.min_stake or 0, Unit.STAKE)}",
        f"delay: {_format_integer(LOCAL_DELAY_S if is_local else policy.delay, Unit.SECONDS)}",
        f"list_starters: {str(policy.list_starters).lower()}",
        f"allow_trigger_sources: {str(policy.allow_trigger_sources).lower()}",
        f"owner: {owner}",
    ]


def describe_arguments(
    parameters: Sequence[Parameter],
    values: Sequence[Any],
    labels: Mapping[str, str],
    struct: str = "",
    path: str = "",
    describe_allowed: Callable[[Address, bytes], str] | None = None,
) -> Iterator[str]:
    """Yield a line for each argument. `labels` has the names of addresses, and the phase's under `phase_index`."""
    for index, (parameter, value) in enumerate(zip(parameters, values, strict=True)):
        name = setting_name(parameter) or str(index)
        kind = str(parameter["type"])
        if describe_allowed and struct_name(parameter) == ALLOWED_CALL and kind.endswith("]"):
            for number, (target, prefix) in enumerate(value):
                yield f"{path}{name}[{number}]: {describe_allowed(to_address(target), prefix)}"
            continue
        if kind == "tuple":
            members = parameter["components"]
            yield from describe_arguments(members, value, labels, struct_name(parameter), f"{path}{name}.")
            continue
        text = repr(value) if kind == "string" else _format(value, unit_of(struct, name), labels)
        if struct in (SUBSCRIPTION, SOURCE):
            label = PAYLOADS.get(bytes(value)) if name == "payload_hash" else labels.get(name)
            text += f" ({label})" if label else ""
        yield f"{path}{name}: {text}"


def _format(value: object, unit: Unit | None, labels: Mapping[str, str]) -> str:
    if isinstance(value, list | tuple):
        return f"[{', '.join(_format(item, unit, labels) for item in value)}]"
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, int):
        return _format_integer(value, unit)
    if isinstance(value, bytes):
        return f"0x{value.hex()}"
    return f"{value} ({labels[str(value)]})" if str(value) in labels else str(value)


def _format_integer(value: int, unit: Unit | None) -> str:
    if unit is Unit.BASIS_POINTS:
        return f"{value / 100:g}%"
    if unit is Unit.STAKE:
        return f"{value} wei" if value < 10**12 else f"{format_units(value, ETHER_DECIMALS)} ether"
    if unit is Unit.SECONDS and value:
        return exact_duration(value)
    return str(value)
