"""The functions, events and errors of one contract, by name."""

import difflib
import keyword
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from hourglass.workflow.encoding.abi_declarations import Declaration, Kind, Parameter, require_known_types
from hourglass.workflow.encoding.abi_json import list_names, read_declarations
from hourglass.workflow.encoding.abi_signatures import (
    EventSignature,
    FunctionSignature,
    Overloads,
    ambiguity_error,
)

PROXY_FUNCTION = re.compile(
    r"(?i)proxy|implementation|upgrade|admin|owner|beacon|facet|diamond|masterCopy|initialize|supportsInterface"
    r"|kernel|appId|isDepositable"
)
"""Matches the functions that ERC-1967, EIP-897, Aragon and Safe proxies and diamonds have beside their fallback."""


@dataclass(slots=True)
class ContractAbi:
    """A contract's declarations. Each name maps to its overloads."""

    contract_name: str = ""
    functions: dict[str, tuple[FunctionSignature, ...]] = field(default_factory=dict)
    events: dict[str, tuple[EventSignature, ...]] = field(default_factory=dict)
    errors: tuple[FunctionSignature, ...] = ()
    declarations: dict[tuple[Kind, str], list[Declaration]] = field(default_factory=dict)
    """The declarations of each kind and signature. If they contradict each other, only a use is an error."""
    unresolved: list[Declaration] = field(default_factory=list)
    """The declarations with an unknown type, which no other field has. Only a use is an error."""
    omitted: list[str] = field(default_factory=list)
    """The parts that the ABI omits: the name of each missing base contract, "import" and "fallback"."""

    @classmethod
    def of(cls, items: Iterable[Declaration | str], contract_name: str = "") -> ContractAbi:
        """Group declarations. Of two with one signature, the later wins. Raises ValueError if there are none."""
        abi = cls(contract_name)
        for item in items:
            if isinstance(item, str):
                abi.omitted.append(item)
            elif item.unknown:
                abi.unresolved.append(item)
            else:
                abi.declarations.setdefault((kind_of(item), item.signature), []).append(item)
        if not (abi.declarations or (abi.unresolved and "import" in abi.omitted)):
            require_known_types(abi.unresolved)
            raise ValueError(f"the ABI has no function, event or error{abi._explain_omission()}")
        for (kind, _), (*_, entry) in abi.declarations.items():
            if kind == "function":
                abi.functions[entry.name] = (*abi.functions.get(entry.name, ()), FunctionSignature(entry))
            elif kind == "event":
                abi.events[entry.name] = (*abi.events.get(entry.name, ()), EventSignature(entry))
        errors = (group[-1] for (kind, _), group in abi.declarations.items() if kind == "error")
        abi.errors = tuple(map(FunctionSignature, errors))
        return abi

    def find(self, key: str) -> Overloads | EventSignature:
        """Return the functions or the event with a name or a signature. Raises ValueError if none is usable."""
        name = key
        signature = None
        if "(" in key and len(parsed := read_declarations(key)) == 1:
            name = parsed[0].name
            signature = parsed[0].signature
        elif keyword.iskeyword(key.removesuffix("_")) and key not in (*self.functions, *self.events):
            name = key.removesuffix("_")
        functions = [func for func in self.functions.get(name, ()) if signature in (None, func.signature)]
        events = [event for event in self.events.get(name, ()) if signature in (None, event.signature)]
        usable = [member.signature for member in functions or events]
        # A call by name could mean an overload whose types are unknown, so it must not select another.
        for unknown in (entry for entry in self.unresolved if entry.name == name and entry.kind != "error"):
            if signature in (None, unknown.signature) or not usable:
                other = f'target["{usable[0]}"] is usable, but ' if usable and not signature else ""
                cause = "Imports are not followed. " * ("import" in self.omitted)
                require_known_types([unknown], f"{other}{unknown.signature} has the ", cause)
        if functions:
            self._check_conflicts("function", functions)
            return Overloads(tuple(functions))
        if len(events) > 1:
            raise ambiguity_error([event.signature for event in events])
        if not events:
            problem = f"the ABI has no function or event {key!r}{self._explain_omission()}"
            raise ValueError(f"{problem}: {self._suggest(name)}")
        self._check_conflicts("event", events)
        return events[0]

    def _check_conflicts(self, kind: Kind, members: Iterable[FunctionSignature | EventSignature]) -> None:
        for member in members:
            group = self.declarations[kind, member.signature]
            if len(group) > 1 and (difference := _find_conflict(group)):
                raise ValueError(
                    f"the ABI declares {member.signature} several times, with {difference}: delete all but one of "
                    "these declarations, or use the compiled ABI"
                )

    def _explain_omission(self) -> str:
        if bases := list_names([name for name in self.omitted if name not in ("import", "fallback")]):
            return f", but omits what it inherits from {bases} (paste that code, or use the compiled ABI)"
        names = (*self.functions, *(entry.name for entry in self.unresolved if entry.kind == "function"))
        if "fallback" in self.omitted and all(map(PROXY_FUNCTION.search, names)):
            return ", and looks like a proxy's (keep the address, but use the ABI of the implementation or facet)"
        return ""

    def _suggest(self, name: str) -> str:
        names = [*self.functions, *self.events]
        if similar := difflib.get_close_matches(name, names, 1):
            overloads = self.functions.get(similar[0]) or self.events[similar[0]]
            return f"did you mean {' or '.join(overload.signature for overload in overloads)}?"
        return f"it has {list_names(names) or 'none'}"


def _find_conflict(group: Sequence[Declaration]) -> str:
    """Describe how declarations of one signature contradict each other. An override that only renames does not."""
    returned = {f"({','.join(output.type for output in entry.outputs or ())})" for entry in group}
    if len(returned) > 1:
        return f"the return types {' and '.join(sorted(returned)[:2])}"
    if len({(entry.is_anonymous, *(item.is_indexed for item in entry.inputs)) for entry in group}) > 1:
        return "different indexed arguments"
    positions: dict[tuple[tuple[int, ...], str], int] = {}
    for declaration in group:
        for side, parameters in enumerate((declaration.inputs, declaration.outputs or ())):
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
    looks_like_event = declaration.name[0].isupper() or any(arg.is_indexed for arg in declaration.inputs)
    return "event" if declaration.outputs is None and looks_like_event else "function"
