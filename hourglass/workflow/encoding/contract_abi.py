"""The functions, events and errors of one contract, by name."""

import difflib
import keyword
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from hourglass.workflow.encoding.abi_declarations import Declaration, Kind, Parameter
from hourglass.workflow.encoding.abi_signatures import (
    EventSignature,
    FunctionSignature,
    Overloads,
    ambiguity_error,
)
from hourglass.workflow.encoding.solidity_parser import parse_declarations

MAX_LISTED_NAMES = 12


@dataclass(frozen=True, slots=True)
class ContractAbi:
    """A contract's declarations. Each name maps to its overloads."""

    functions: dict[str, tuple[FunctionSignature, ...]]
    events: dict[str, tuple[EventSignature, ...]]
    errors: tuple[FunctionSignature, ...]
    conflicts: dict[tuple[Kind, str], str]
    """For a signature whose declarations contradict each other, the difference. Only using it is an error."""
    contract_name: str = ""
    """The contract's name in `addresses.json`, for messages."""

    @classmethod
    def of(cls, declarations: Iterable[Declaration], contract_name: str = "") -> "ContractAbi":
        """Group declarations. Of two with one signature, the later wins, as an override does."""
        abi, errors = cls({}, {}, (), {}, contract_name), []
        groups: dict[tuple[Kind, str], list[Declaration]] = {}
        for each in declarations:
            groups.setdefault((kind_of(each), each.signature), []).append(each)
        for (kind, signature), group in groups.items():
            each = group[-1]
            if len(group) > 1 and (difference := _find_conflict(group)):
                abi.conflicts[kind, signature] = difference
            if kind == "function":
                abi.functions[each.name] = (*abi.functions.get(each.name, ()), FunctionSignature(each))
            elif kind == "event":
                abi.events[each.name] = (*abi.events.get(each.name, ()), EventSignature(each))
            else:
                errors.append(FunctionSignature(each))
        return replace(abi, errors=tuple(errors))

    def find(self, key: str) -> Overloads | EventSignature:
        """Return the functions or the event with a name or a signature. Raises ValueError if none or a conflict."""
        name, signature = key, None
        if "(" in key and len(parsed := parse_declarations(key)) == 1:
            name, signature = parsed[0].name, parsed[0].signature
        elif keyword.iskeyword(key.removesuffix("_")) and key not in (*self.functions, *self.events):
            name = key.removesuffix("_")
        if functions := [
            each for each in self.functions.get(name, ()) if signature in (None, each.signature)
        ]:
            self._check_conflicts("function", functions)
            return Overloads(tuple(functions))
        events = [each for each in self.events.get(name, ()) if signature in (None, each.signature)]
        if len(events) > 1:
            raise ambiguity_error([event.signature for event in events])
        if not events:
            raise ValueError(f"the ABI has no function or event {key!r}: {self._suggest(name)}")
        self._check_conflicts("event", events)
        return events[0]

    def _check_conflicts(self, kind: Kind, found: Iterable[FunctionSignature | EventSignature]) -> None:
        for each in found:
            if difference := self.conflicts.get((kind, each.signature)):
                raise ValueError(
                    f"the ABI declares {each.signature} several times, with {difference}: keep only this contract's "
                    "declaration, or use its compiled ABI"
                )

    def _suggest(self, name: str) -> str:
        names = [*self.functions, *self.events]
        if similar := difflib.get_close_matches(name, names, 1):
            overloads = self.functions.get(similar[0]) or self.events[similar[0]]
            return f"did you mean {' or '.join(each.signature for each in overloads)}?"
        return f"it has {', '.join(names[:MAX_LISTED_NAMES]) or 'none'}" + ", …" * (
            len(names) > MAX_LISTED_NAMES
        )


def _find_conflict(group: Sequence[Declaration]) -> str:
    """Describe how declarations of one signature contradict each other. An override that only renames does not."""
    returned = {f"({','.join(output.type for output in each.outputs or ())})" for each in group}
    if len(returned) > 1:
        return f"the return types {' and '.join(sorted(returned)[:2])}"
    if len({(each.is_anonymous, *(item.is_indexed for item in each.inputs)) for each in group}) > 1:
        return "different indexed arguments"
    positions: dict[tuple[tuple[int, ...], str], int] = {}
    for each in group:
        for side, parameters in enumerate((each.inputs, each.outputs or ())):
            for owner, name, position in _named_positions(parameters, (side,)):
                if positions.setdefault((owner, name), position) != position:
                    return f"{name!r} in different positions"
    return ""


def _named_positions(
    parameters: Sequence[Parameter], owner: tuple[int, ...]
) -> Iterator[tuple[tuple[int, ...], str, int]]:
    for position, parameter in enumerate(parameters):
        if parameter.name:
            yield owner, parameter.name, position
        innermost = parameter
        while innermost.item is not None:
            innermost = innermost.item
        yield from _named_positions(innermost.components, (*owner, position))


def kind_of(declaration: Declaration) -> Kind:
    """Return a declaration's kind. Foundry's notation has no keyword, so Solidity's naming convention decides."""
    if declaration.kind is not None:
        return declaration.kind
    looks_like_event = declaration.name[0].isupper() or any(each.is_indexed for each in declaration.inputs)
    return "event" if declaration.outputs is None and looks_like_event else "function"
