"""Describes a transaction for the person who signs it. Performs no I/O.

A description follows from the calldata alone, except for the name of a contract that is not bundled. It says what a
bundled contract does with such a call, and does not show that the recipient is that contract. The calldata may come
from a third party, as a timelock operation's does, so text arguments are quoted, and a description accounts for every
byte.
"""

import json
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from hourglass.chain.calls import Call, CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.builds import identify_creation_code
from hourglass.chain.contracts.create2 import FACTORY, compute_create2_address
from hourglass.chain.contracts.phase_guard import PHASE_GUARD, parse_phase_guard
from hourglass.chain.contracts.roles import role_name
from hourglass.chain.contracts.schedule_marks import describe_mark
from hourglass.chain.encoding.calldata import call_target, call_value_wei, encode_calldata
from hourglass.chain.encoding.catalogue import CatalogueFunction, Parameter, find_function
from hourglass.chain.encoding.codec import SELECTOR_BYTES, canonical_type
from hourglass.chain.fees.tokens import ETHER
from hourglass.common.keccak import keccak
from hourglass.workflow.encoding.abi import decode_leniently, encode
from hourglass.workflow.identifiers import WORD_BYTES, Address

MAX_SHOWN_BYTES = 100
MAX_SHOWN_CHARACTERS = 300
"""Longer byte strings and texts are shown as their length and hash."""
MAX_DEPTH = 4
"""Calls that are nested more deeply are shown as bytes."""
MAX_SUMMARIZED_NUMBER = 2**128
"""Numbers at or above this limit mean "unlimited" and are omitted from summaries."""
PLAIN_WORD = re.compile(r"[\w.-]{1,64}", re.ASCII)
PLAIN_SUMMARIES = {
    ("registerWorkflow", "name"): "register the workflow {name}",
    ("registerWorkflowWithOptions", "name"): "register the workflow {name}",
    ("storeHashesOnly", "workflowId"): "store only the hashes of the workflow's long results",
    ("setConsumer", "workflowId"): "deliver the results of phase {phaseIndex} to {consumer}",
    ("announce", "project"): "announce a release of {project}",
    ("propose", "name"): "propose the definition of {name} to a trust policy",
    ("create", "terms"): "create a timed schedule",
    ("createForEvents", "terms"): "create a schedule for events",
    ("createForEventsFrom", "terms"): "create a schedule for events",
}
"""The words for the calls that publishing a workflow makes, by the names of the function and its first parameter."""


def describe_call(call: Call, chain: EvmChain) -> tuple[str, str]:
    """Return the function's name, and a text with the call's arguments, recipient, value and effect, for approval."""
    return _describe(_as_contract_call(call, chain), is_summary=False)


def summarize_call(call: Call, chain: EvmChain) -> tuple[str, str]:
    """Return the function's name, and a short text with the main arguments, for a command's progress."""
    return _describe(_as_contract_call(call, chain), is_summary=True)


def _as_contract_call(call: Call, chain: EvmChain) -> CallContract:
    to = call_target(call, chain.state_machine)
    data = encode_calldata(chain.machine, call)
    name = call.deployed_name if isinstance(call, CallContract) else ""
    return CallContract(to, data, call_value_wei(call), deployed_name=name)


def _name_deployment(call: CallContract, is_summary: bool) -> str:
    """Name a bundled contract by its code. For other code, tell a signer that the name is only the sender's."""
    given = call.deployed_name and _summarize_word(call.deployed_name)
    if is_summary:  # only the sender reads it, so it need not load every build
        return given or "a contract"
    if bundled := identify_creation_code(call.data[WORD_BYTES:]):
        return bundled
    return f"a contract that the sender calls {given}" if given else "a contract"


def _describe(call: CallContract, is_summary: bool, depth: int = 0) -> tuple[str, str]:
    to = call.to
    data = call.data
    wei = call_value_wei(call)
    if not data:
        return "", f"{ETHER.format_amount(wei)} to {to}"
    ether = f", with {ETHER.format_amount(wei)}" if wei else ""
    if guarded := parse_phase_guard(call):
        machine, execution_id, phase = guarded
        text = f"revert unless phase {phase} of execution 0x{execution_id.hex()} on {machine} is still active"
        return (
            PHASE_GUARD,
            f"{text} (a check that runs through the factory {to}, and changes nothing)",
        )
    if to == FACTORY:
        address = compute_create2_address(data[WORD_BYTES:], data[:WORD_BYTES])
        return "deploy", f"deploy {_name_deployment(call, is_summary)} to {address}{ether}"
    if (function := find_function(data)) is None:
        selector = "0x" + data[:SELECTOR_BYTES].hex()
        calldata = "" if is_summary else f": Its calldata is {_format_bytes(data)}"
        return "", f"unknown function {selector} of {to}{ether}{calldata}"
    if (decoded := _decode(function, data)) is None:
        problem = f"WARNING: Its arguments are malformed. Its calldata is {_format_bytes(data)}"
        return function.name, f"{function.name} of {to}{ether}: {problem}"
    arguments, extra = decoded
    nested = _find_nested_calls(function.name, to, arguments) if depth < MAX_DEPTH else None
    shown = []
    parameters = list(zip(function.inputs, arguments, strict=True))
    if nested is not None:
        inner = "; ".join(_describe(inner, is_summary, depth + 1)[1] for inner in nested.calls)
        shown.append(inner if is_summary else f"calls=[{inner}]")
        parameters = [pair for index, pair in enumerate(parameters) if index not in nested.parameters]
    if (
        is_summary
        and parameters
        and (words := PLAIN_SUMMARIES.get((function.name, parameters[0][0]["name"])))
    ):
        named = {parameter["name"]: _summarize_word(str(value)) for parameter, value in parameters}
        place = f" on chain {named['chainId']}" if "chainId" in named else ""
        return function.name, f"{words.format_map(named)}{place}, at {to}{ether}"
    if is_summary:
        listed = ", ".join(_summarize_arguments(parameters, shown))
        return function.name, f"{function.name}{f'({listed})' if listed else ''} of {to}{ether}"
    listed = ", ".join([*shown, *(_format_named(*pair) for pair in parameters)])
    warning = f". WARNING: The arguments are followed by {_format_bytes(extra)}" if extra else ""
    if function.name.startswith("create") and (mark := describe_mark(extra)):
        warning = f" {mark}."
    return function.name, f"{function.name}({listed}) of {to}{ether}: {function.notice}{warning}"


def _decode(function: CatalogueFunction, data: bytes) -> tuple[tuple[Any, ...], bytes] | None:
    """Return the arguments and the bytes after them, or None unless the arguments are canonically encoded."""
    types = [canonical_type(parameter) for parameter in function.inputs]
    encoded = data[SELECTOR_BYTES:]
    try:
        arguments = decode_leniently(types, encoded)
        canonical = encode(types, arguments)
    except ValueError:
        return None
    return (arguments, encoded[len(canonical) :]) if encoded.startswith(canonical) else None


@dataclass(frozen=True, slots=True)
class _NestedCalls:
    calls: Sequence[CallContract]
    parameters: tuple[int, ...]
    """The indices of the parameters that the calls represent completely."""


def _find_nested_calls(function: str, to: Address, arguments: tuple[Any, ...]) -> _NestedCalls | None:
    """Return the calls that a function makes for its caller, or None if it makes none."""
    match function, arguments:
        case (("schedule" | "execute"), (Address() as target, wei, data, *_)):
            return _NestedCalls([CallContract(target, data, wei)], (0, 1, 2))
        case (("scheduleBatch" | "executeBatch"), (targets, values, payloads, *_)) if (
            len(targets) == len(values) == len(payloads)
        ):
            return _NestedCalls(list(map(CallContract, targets, payloads, values, strict=False)), (0, 1, 2))
        case "upgradeToAndCall", (_, data) if data:
            return _NestedCalls([CallContract(to, data)], (1,))
        case "batch", (calls,):
            # The parameter stays, because it also has each call's gas limit.
            return _NestedCalls([CallContract(to, data) for _, data in calls], ())
        case _:
            return None


def _format_named(parameter: Parameter, value: Any) -> str:
    text = _format_value(parameter, value)
    return f"{parameter['name']}={text}" if parameter["name"] else text


def _format_value(parameter: Parameter, value: Any) -> str:
    if parameter["type"].endswith("]"):
        element = parameter | {"type": parameter["type"].rpartition("[")[0]}
        return f"[{', '.join(_format_value(element, item) for item in value)}]"
    match value:
        case tuple() | list():
            return f"{{{', '.join(map(_format_named, parameter['components'], value, strict=False))}}}"
        case bool():
            return "true" if value else "false"
        case Address() | int():
            return str(value)
        case str():
            return _format_text(value)
        case _:
            return role_name(value) if parameter["name"] == "role" else _format_bytes(value)


def _format_text(text: str) -> str:
    """Quote a text, and escape everything but printable ASCII: control codes, bidirectional marks and look-alikes."""
    if len(text) <= MAX_SHOWN_CHARACTERS:
        return json.dumps(text)
    return f"<{len(text)} characters with keccak256 0x{keccak(text.encode()).hex()}>"


def _format_bytes(data: bytes) -> str:
    if len(data) <= MAX_SHOWN_BYTES:
        return "0x" + data.hex()
    return f"<{len(data)} bytes with keccak256 0x{keccak(data).hex()}>"


def _summarize_arguments(parameters: Sequence[tuple[Parameter, Any]], nested: Sequence[str]) -> Iterator[str]:
    """Yield roles, strings, addresses and numbers. Inside structs and lists, only strings and addresses count."""
    yield from nested
    for parameter, value in parameters:
        match value:
            case bytes() if parameter["name"] == "role":
                yield role_name(value)
            case Address() | str():
                yield _summarize_word(value)
            case int() if value < MAX_SUMMARIZED_NUMBER:
                yield str(value)
            case tuple() | list():
                yield from (_summarize_word(part) for part in value if isinstance(part, Address | str))
            case _:
                pass


def _summarize_word(value: Address | str) -> str:
    text = str(value)
    return text if PLAIN_WORD.fullmatch(text) else _format_text(text)
