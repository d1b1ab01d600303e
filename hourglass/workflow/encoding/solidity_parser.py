"""The parser for every signature and type that is written as text.

It reads Solidity declarations, from one function to a whole file, and Foundry's notation, as in
"balanceOf(address)(uint256)". Bodies, imports and other code without an ABI are skipped.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from graphlib import CycleError, TopologicalSorter

from hourglass.workflow.encoding.abi_declarations import (
    MAX_NESTING,
    Declaration,
    Kind,
    Parameter,
    array_of,
    elementary_type,
    require_known_types,
    tuple_of,
)
from hourglass.workflow.encoding.solidity_tokens import Tokens

CONTRACT_KEYWORDS = ("interface", "contract", "library")
ITEM_KEYWORDS = ("function", "event", "error", "struct", "enum", "type", "abstract", *CONTRACT_KEYWORDS)
FUNCTION_ATTRIBUTES = (
    *("external", "public", "internal", "private", "view", "pure", "constant", "payable", "nonpayable"),
    *("virtual", "override", "anonymous", "returns"),
)
VARIABLE_ATTRIBUTES = ("public", "internal", "private", "constant", "immutable", "transient", "override")
PARAMETER_ATTRIBUTES = ("indexed", "calldata", "memory", "storage", "payable")
SPECIAL_FUNCTIONS = ("constructor", "fallback", "receive")
MAX_SEARCHED_BASES = 100_000


@dataclass(frozen=True, slots=True)
class TypeName:
    """A type as it is written. It is resolved later, because Solidity allows a use before the declaration."""

    base: str | tuple[Variable, ...]
    """A name such as `uint256` or `IMorpho.Market`, or a tuple's members."""
    lengths: tuple[str, ...] = ()
    """The text in each pair of square brackets."""
    keys: tuple[Variable, ...] = ()
    """The keys of the mappings whose innermost value has this type."""


@dataclass(frozen=True, slots=True)
class Variable:
    """A parameter, a struct's member or a state variable, as it is written."""

    type: TypeName
    name: str = ""
    is_indexed: bool = False


@dataclass(slots=True)
class TypeTable:
    """The user-defined types of one text. A scope is the name of a contract, or empty at file level."""

    bases: dict[str, list[str]] = field(default_factory=dict)
    """The contracts from which each contract inherits."""
    lacks_imported_types: bool = False
    _types: dict[tuple[str, str], TypeName] = field(default_factory=dict)
    _resolved: dict[tuple[str, str], Parameter] = field(default_factory=dict)
    _owners: list[str] = field(default_factory=list)
    """The contracts that declare types. A set of contracts is an integer, in which each has the bit of its index."""
    _declarers: dict[str, int] = field(default_factory=dict)
    """The set of contracts that declare each name."""
    _lineages: dict[str, int] = field(default_factory=dict)
    """The set of each contract and its ancestors. Empty if the inheritance has a cycle."""
    _searched_bases: int = 0

    def define(self, scope: str, name: str, definition: TypeName) -> None:
        """Add a type. Raises ValueError if the scope has another type with this name."""
        if self._types.setdefault((scope, name), definition) != definition:
            raise ValueError(f"the type {name} is declared twice: remove one declaration")

    def index_inheritance(self) -> None:
        """Prepare for lookups whose cost does not depend on the depth of the inheritance."""
        own: dict[str, int] = {}
        for scope, name in self._types:
            if scope and scope not in own:
                own[scope] = 1 << len(self._owners)
                self._owners.append(scope)
            self._declarers[name] = self._declarers.get(name, 0) | own.get(scope, 0)
        with suppress(CycleError):
            for scope in TopologicalSorter(self.bases).static_order():
                self._lineages[scope] = own.get(scope, 0)
                for base in self.bases.get(scope, ()):
                    self._lineages[scope] |= self._lineages[base]

    def resolve(self, variables: Iterable[Variable], scope: str, depth: int = 0) -> tuple[Parameter, ...]:
        """Return the variables with their ABI types. Raises ValueError for a type that has none."""
        return tuple(
            replace(self._resolve(var.type, scope, depth), name=var.name, is_indexed=var.is_indexed)
            for var in variables
        )

    def resolve_callable(
        self, bare: Declaration, inputs: Iterable[Variable], outputs: Iterable[Variable] | None, scope: str
    ) -> Declaration:
        """Return a declaration with these parameters and return values."""
        returned = None if outputs is None else self.resolve(outputs, scope)
        return replace(bare, inputs=self.resolve(inputs, scope), outputs=returned)

    def resolve_getter(self, variable: Variable, scope: str) -> Declaration:
        """Return the getter that Solidity generates for a public variable."""
        written = variable.type
        indices = [Variable(TypeName("uint256"))] * len(written.lengths)
        inputs = self.resolve([*written.keys, *indices], scope)
        values = [Variable(TypeName(written.base))]
        if isinstance(written.base, str) and elementary_type(written.base) is None:
            key = self._find(written.base, scope)
            if key in self._types and isinstance(members := self._types[key].base, tuple):
                # A getter returns a struct's members one by one, and omits arrays and mappings.
                scope = key[0]
                values = [member for member in members if not member.type.lengths + member.type.keys]
        return Declaration("function", variable.name, inputs, self.resolve(values, scope), is_view=True)

    def require_qualified_names(self) -> None:
        """Stop taking a type at file level for an imported `Lib.Type` of the same name."""
        self.lacks_imported_types = True
        self._resolved.clear()

    def _resolve(self, written: TypeName, scope: str, depth: int) -> Parameter:
        if depth > 2 * MAX_NESTING:
            raise ValueError(f"a struct contains itself, or types nest more than {MAX_NESTING} levels")
        if written.keys:
            raise ValueError("a mapping cannot be an argument or a return value")
        if isinstance(written.base, tuple):
            resolved = tuple_of(self.resolve(written.base, scope, depth + 1))
        else:
            resolved = elementary_type(written.base) or self._resolve_name(written.base, scope, depth)
        for length in written.lengths:
            if length and not (length.isascii() and length.isdigit()):
                unknown = resolved.unknown | {f"array length {length}"}
                resolved = Parameter(f"{resolved.type}[{length}]", unknown=unknown)
            else:
                resolved = array_of(resolved, int(length) if length else None)
        return resolved

    def _resolve_name(self, name: str, scope: str, depth: int) -> Parameter:
        if (key := self._find(name, scope)) not in self._types:
            return Parameter(name, unknown=frozenset({f"type {name}"}))
        if key not in self._resolved:
            self._resolved[key] = self._resolve(self._types[key], key[0], depth + 1)
        return self._resolved[key]

    def _find(self, name: str, scope: str) -> tuple[str, str]:
        """Return the key of the nearest declaration in the scope or its ancestors, or else the key at file level."""
        owner, _, short = name.rpartition(".")
        scope = owner or scope
        visible = self._declarers.get(short, 0) & self._lineages.get(scope, -1)
        if scope in self._lineages and visible.bit_count() == 1:
            return self._owners[visible.bit_length() - 1], short
        # Only a cycle or a redeclared type, which no compiler accepts, makes this search visit any base.
        scopes = [scope] if visible else []
        seen = {scope}
        for candidate in scopes:
            if (candidate, short) in self._types:
                return candidate, short
            bases = self.bases.get(candidate, ())
            scopes += [base for base in bases if base not in seen]
            seen.update(bases)
            self._searched_bases += len(bases)
            if self._searched_bases > MAX_SEARCHED_BASES:
                raise ValueError(f"{scope} inherits {short} twice, or `is` forms a cycle: remove that")
        # An author may paste `Lib.Key` at file level. Where nothing was pasted, that is another type.
        return "", name if self.lacks_imported_types or short in self.bases else short


def parse_solidity(text: str) -> list[Declaration | str]:
    """Parse a text's external members, and what it omits, as `read_abi` does. Raises ValueError."""
    parser = _Parser(Tokens(text))
    while parser.tokens.peek():
        parser.parse_item("")
    parser.types.index_inheritance()
    declarations = [resolve() for resolve in parser.items]
    bases = parser.types.bases
    has_imports = "import" in parser.leading_words
    if has_imports and any(entry.unknown for entry in declarations):
        parser.types.require_qualified_names()
        declarations = [resolve() for resolve in parser.items]
    omitted = set[str]().union(*bases.values()) - bases.keys()
    if not (omitted or has_imports):
        # A contract is often copied without its imports, but a lowercase name is a misspelled elementary type.
        require_known_types(
            entry for entry in declarations if not bases or any(map(str.islower, entry.unknown))
        )
    return [*declarations, *sorted(omitted | parser.leading_words & {"import", "fallback"})]


def parse_type_name(text: str) -> Parameter:
    """Parse a type such as "uint" or "(bytes32,uint8[])[2]". Raises ValueError if it is invalid."""
    parser = _Parser(Tokens(text))
    written = parser.parse_type(0)
    if parser.tokens.peek():
        raise parser.tokens.error("unexpected text after the type")
    require_known_types(resolved := parser.types.resolve([Variable(written)], ""))
    return resolved[0]


@dataclass(slots=True)
class _Parser:
    tokens: Tokens
    types: TypeTable = field(default_factory=TypeTable)
    items: list[Callable[[], Declaration]] = field(default_factory=list)
    """A function for each item, which resolves its types once all are declared."""
    leading_words: set[str] = field(default_factory=set)
    library: str | None = None
    """The latest library. Its events and errors appear in the contracts that use it, but its functions do not."""

    def parse_item(self, scope: str) -> None:
        tokens = self.tokens
        word = tokens.peek()
        is_call = tokens.peek(1) == "("
        self.leading_words.add(word)
        if tokens.accept(";"):
            return
        if is_call and word in SPECIAL_FUNCTIONS and (scope or self._is_special_function()):
            self._parse_callable(scope, "function", is_kept=False)
        elif scope and (word, is_call, tokens.peek(2)) == ("function", True, ")"):
            # The fallback function before Solidity 0.6, or a variable of a function type, which has no codec.
            tokens.skip_to(";", "{")
            if tokens.peek() == "{" or tokens.peek(-1) in (")", *FUNCTION_ATTRIBUTES):
                self.leading_words.add("fallback")
            tokens.skip_group()
        elif is_call and word not in ("mapping", "function"):
            self._parse_callable(scope, None)
        elif word in ("pragma", "import", "using"):
            tokens.skip_to(";")
        elif tokens.accept("modifier"):
            tokens.skip_to(";", "{")
            tokens.skip_group()
        elif word in (*CONTRACT_KEYWORDS, "abstract") and not scope:
            self._parse_contract()
        elif word in ("struct", "enum", "type"):
            self._parse_type_definition(scope)
        elif not is_call and tokens.accept("function"):
            self._parse_callable(scope, "function", is_kept=scope != self.library)
        elif tokens.accept("event", "error"):
            self._parse_callable(scope, "event" if word == "event" else "error")
        else:
            self._parse_state_variable(scope)

    def _is_special_function(self) -> bool:
        """Distinguish Solidity's `receive() external` from an ordinary function in Foundry's notation."""
        start = self.tokens.position
        name = self.tokens.take()
        self.tokens.skip_group()
        is_special = name == "constructor" or self.tokens.peek() in FUNCTION_ATTRIBUTES
        self.tokens.position = start
        return is_special

    def _parse_contract(self) -> None:
        tokens = self.tokens
        tokens.accept("abstract")
        keyword = tokens.take()
        name = tokens.name()
        self.library = name if keyword == "library" else None
        self.types.define("", name, TypeName("address"))
        bases = self.types.bases.setdefault(name, [])
        if tokens.accept("layout"):
            tokens.skip_to("is", "{")
        while tokens.accept("is", ","):
            bases.append(tokens.name())
            tokens.skip_to(",", "{", "")
        tokens.expect("{")
        while not tokens.accept("}"):
            if not tokens.peek():
                raise tokens.error("expected '}'")
            self.parse_item(name)

    def _parse_type_definition(self, scope: str) -> None:
        tokens = self.tokens
        keyword = tokens.take()
        name = tokens.name()
        if keyword == "type":
            tokens.expect("is")
            self.types.define(scope, name, self.parse_type(0))
            return
        tokens.expect("{")
        if keyword == "enum":
            tokens.skip_to("}")
            tokens.expect("}")
            self.types.define(scope, name, TypeName("uint8"))
            return
        members = []
        while not tokens.accept("}"):
            members.append(self._parse_parameter(0))
            if tokens.peek() != "}":
                tokens.expect(";")
        self.types.define(scope, name, TypeName(tuple(members)))

    def _parse_callable(self, scope: str, kind: Kind | None, is_kept: bool = True) -> None:
        tokens = self.tokens
        name = tokens.name()
        inputs = self._parse_parameters(0)
        outputs = self._parse_parameters(0) if tokens.peek() == "(" else None
        attributes: set[str] = set()
        while self._is_at_attribute(scope, kind):
            attributes.add(attribute := tokens.take())
            if attribute == "returns" and outputs is None:
                outputs = self._parse_parameters(0)
            elif tokens.peek() == "(" and (attribute == "override" or attribute not in FUNCTION_ATTRIBUTES):
                tokens.skip_group()
        if tokens.peek() == "{":
            tokens.skip_group()
        elif modifiers := attributes.difference(FUNCTION_ATTRIBUTES):
            # Without a body, the word is more likely a typo such as `return (bool)`, which would lose the types.
            raise ValueError(f"unexpected word {min(modifiers)!r} after the parameters of {name}")
        elif tokens.peek() not in ("", ";", "}", *ITEM_KEYWORDS) and not tokens.is_at_line_start():
            raise tokens.error(
                f"unexpected text after the {'parameters' if outputs is None else 'return types'}"
            )
        if is_kept and attributes.isdisjoint(("internal", "private")):
            is_view = not attributes.isdisjoint(("view", "pure", "constant"))
            bare = Declaration(kind, name, (), is_view=is_view, is_anonymous="anonymous" in attributes)
            self.items.append(partial(self.types.resolve_callable, bare, inputs, outputs, scope))

    def _is_at_attribute(self, scope: str, kind: Kind | None) -> bool:
        tokens = self.tokens
        if not tokens.is_at_name() or tokens.peek() in ITEM_KEYWORDS:
            return False
        if tokens.peek() in FUNCTION_ATTRIBUTES:
            return True
        # Outside a contract the semicolon is optional, so a name on a new line starts the next declaration.
        return kind == "function" and (bool(scope) or not tokens.is_at_line_start())

    def _parse_state_variable(self, scope: str) -> None:
        tokens = self.tokens
        start = self.tokens.position
        written = self.parse_type(0)
        attributes = set()
        while tokens.peek() in VARIABLE_ATTRIBUTES:
            attributes.add(tokens.take())
            if tokens.peek() == "(":
                tokens.skip_group()
        if not tokens.is_at_name() or not (scope or attributes):
            tokens.position = start
            raise tokens.error("expected a declaration")
        variable = Variable(written, tokens.take())
        if tokens.accept("="):
            tokens.skip_to(";", "")
        if "public" in attributes and scope != self.library:
            self.items.append(partial(self.types.resolve_getter, variable, scope))

    def _parse_parameters(self, depth: int) -> tuple[Variable, ...]:
        tokens = self.tokens
        tokens.expect("(")
        parameters: list[Variable] = []
        while not tokens.accept(")"):
            if parameters and not tokens.accept(","):
                raise tokens.error("expected ',' or ')'")
            parameters.append(self._parse_parameter(depth))
        return tuple(parameters)

    def _parse_parameter(self, depth: int) -> Variable:
        tokens = self.tokens
        written = self.parse_type(depth)
        is_indexed = False
        while tokens.peek() in PARAMETER_ATTRIBUTES:
            is_indexed |= tokens.take() == "indexed"
        return Variable(written, tokens.take() if tokens.is_at_name() else "", is_indexed)

    def parse_type(self, depth: int) -> TypeName:
        tokens = self.tokens
        if depth > MAX_NESTING:
            raise tokens.error(f"types nest more than {MAX_NESTING} levels")
        if tokens.accept("mapping"):
            tokens.expect("(")
            key = self._parse_parameter(depth + 1)
            tokens.expect("=>")
            value = self._parse_parameter(depth + 1).type
            tokens.expect(")")
            keys = [key, *value.keys]
            while tokens.peek() == "[":  # The getter of an array of mappings takes the indices first.
                tokens.skip_group()
                keys.insert(0, Variable(TypeName("uint256")))
            return replace(value, keys=tuple(keys))
        base = self._parse_base_type(depth)
        lengths = []
        while tokens.accept("["):
            length = ""
            while tokens.peek() not in ("]", ""):
                length += " " * bool(length) + tokens.take()
            tokens.expect("]")
            lengths.append(length)
        return TypeName(base, tuple(lengths))

    def _parse_base_type(self, depth: int) -> str | tuple[Variable, ...]:
        tokens = self.tokens
        if tokens.peek(1) == "(":
            tokens.accept("tuple")
        if tokens.peek() == "(":
            return self._parse_parameters(depth + 1)
        name = tokens.name("a type")
        while tokens.accept("."):
            name += "." + tokens.name()
        if name == "address":
            tokens.accept("payable")
        elif name == "function" and tokens.peek() == "(":
            tokens.skip_group()
            while tokens.accept("external", "internal", "view", "pure", "payable"):
                pass
            if tokens.accept("returns"):
                tokens.skip_group()
        return name
