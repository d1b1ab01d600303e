"""Parses YAML and records the position of each setting."""

import re
import unicodedata
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import yaml

if TYPE_CHECKING:
    from hourglass.settings.model_fields import SettingPath

YAML_ERRORS = (
    yaml.YAMLError,
    ArithmeticError,
    AttributeError,
    LookupError,
    RecursionError,
    TypeError,
    ValueError,
)
"""The exceptions that PyYAML raises for invalid input. An impossible date, for example, raises a plain ValueError."""
MERGE_TAG = "tag:yaml.org,2002:merge"
MAX_DEPTH = 64
"""Maximum nesting depth, far above any real settings file. PyYAML gets slower with each level."""
MAX_VALUES = 100_000
"""Maximum number of keys and values after expanding aliases and merges. A few lines of YAML can expand to billions of
values.
"""
NUMBER_TAGS = ("tag:yaml.org,2002:int", "tag:yaml.org,2002:float")
NOT_DECIMAL = re.compile(r"[+-]?(?:0[0_]*[1-7]_*[0-7][0-7_]*|[0-9_]+:[0-9:._]+)")
"""Matches the numbers that YAML 1.1 reads in base 8 or 60, such as 0500 and 48:00, unless the base has no effect."""
GROUPED_NUMBER = re.compile(r"""#.*|'[^'\n]*'|"[^"\n]*"|(?<![\w.])([1-9][0-9]{0,2}(?:,[0-9]{3})+)(?![0-9])""")
QUOTED = re.compile(r"""'[^']*'|"[^"]*\"""")
SWALLOWED_NAME = re.compile(r"\s(?:\w+:|-)(?:\s|$)")
TYPOGRAPHIC_QUOTES = "“”„‟«»‘’‚‛"
"""Quotes that word processors and chat apps substitute for straight quotes. YAML treats them as ordinary characters."""
TAB_ERROR_MESSAGE = "found character '\\t' that cannot start any token"
INVISIBLE = "\u00a0\u1680\u2000-\u200d\u202f\u205f\u2060\u3000"
"""No-break, zero-width and other spaces from web pages and chat apps. YAML treats them as ordinary characters."""
INVISIBLE_IN_SYNTAX = re.compile(rf"(?m)^[ -]*+(?:[\w.-]++ *+:? *+)?([{INVISIBLE}])")
"""Matches such a space in a line's indentation, or next to the colon after its name."""


class YamlTextError(Exception):
    """The text is not valid YAML. The message never quotes the text, which may contain secrets."""

    def __init__(self, problem: str, place: TextPosition | None) -> None:
        super().__init__(problem)
        self.problem = problem
        self.place = place


@dataclass(frozen=True, slots=True)
class TextPosition:
    """A one-based line and column."""

    line: int
    column: int


@dataclass(frozen=True, slots=True)
class YamlText:
    """A YAML text's values and their positions."""

    values: object
    _root: yaml.Node | None
    invisible_space: YamlTextError | None = None
    """An unusual space that left the text valid YAML, but may be the reason why its settings are invalid."""

    @classmethod
    def read(cls, text: str) -> YamlText:
        """Parse YAML text. Raises YamlTextError for invalid YAML, including duplicate keys."""
        try:
            loader = _Loader(text)
            try:
                root = loader.get_single_node()
                values = None if root is None else loader.construct_document(root)
                return cls(values, root, find_invisible_space(text))
            finally:
                loader.dispose()
        except YAML_ERRORS as error:
            problem = getattr(error, "problem", None) or type(error).__name__
            if problem == TAB_ERROR_MESSAGE:
                problem = "a tab is used for indentation, and YAML allows only spaces"
            mark = getattr(error, "problem_mark", None)
            place = None if mark is None else _to_position(mark)
            # The parser fails only in a later line.
            if invisible := find_invisible_space(text, place):
                raise invisible from None
            opened = getattr(error, "context_mark", None)
            if (
                getattr(error, "context", None) == "while scanning a quoted scalar"
                and "end of" in problem
                and opened
            ):
                problem = "this quote is never closed"
                place = _to_position(opened)
            # Drop the original exception, because it quotes lines that may contain secrets.
            raise YamlTextError(QUOTED.sub(_redact_quoted, problem), place) from None

    def position_of(self, path: SettingPath) -> TextPosition | None:
        """The position of a setting's name, or of its list entry; None if it is missing."""
        mark, _ = self._find_node(path)
        return None if mark is None else _to_position(mark)

    def raw_value(self, path: SettingPath) -> object:
        """Return a setting with all scalars as their source strings, without type conversion. None if it is missing."""
        return _raw_value(self._find_node(path)[1])

    def find_closing_quote(self, path: SettingPath) -> int | None:
        """Return the line in which a setting's quoted value ends, if the value swallowed another setting's name."""
        node = self._find_node(path)[1]
        if not isinstance(node, yaml.ScalarNode) or node.style not in ("'", '"'):
            return None
        has_swallowed = node.end_mark.line > node.start_mark.line and SWALLOWED_NAME.search(node.value)
        return node.end_mark.line + 1 if has_swallowed else None

    def find_misread_numbers(self, within: SettingPath = ()) -> list[tuple[TextPosition, str, object]]:
        """Return the position, text and value of each number that looks decimal or like a time, but is neither."""
        misread = []
        pending = [self._find_node(within)[1]]
        seen = set()
        while pending:
            if (node := pending.pop()) in seen:
                continue
            seen.add(node)
            match node:
                case yaml.MappingNode():
                    pending += [value for _, value in reversed(node.value)]
                case yaml.SequenceNode():
                    pending += reversed(node.value)
                case yaml.ScalarNode() if node.tag in NUMBER_TAGS and NOT_DECIMAL.fullmatch(node.value):
                    misread.append((_to_position(node.start_mark), node.value, yaml.safe_load(node.value)))
        return misread

    def find_split_numbers(self, within: SettingPath) -> list[str]:
        """Return the numbers such as 1,500 in a setting's text, outside comments and quotes."""
        node = self._find_node(within)[1]
        source = (node.start_mark.buffer or "")[node.start_mark.index : node.end_mark.index] if node else ""
        return list(filter(None, GROUPED_NUMBER.findall(source)))

    def _find_node(self, path: SettingPath) -> tuple[yaml.Mark | None, yaml.Node | None]:
        node = self._root
        mark = None
        for part in path:
            match node, part:
                case yaml.MappingNode(), _:
                    # If merged mappings contain the same key, the last entry wins.
                    entry = next((pair for pair in reversed(node.value) if pair[0].value == str(part)), None)
                    if entry is None:
                        return None, None
                    mark = entry[0].start_mark
                    node = entry[1]
                case yaml.SequenceNode(), int() if part < len(node.value):
                    node = node.value[part]
                    mark = node.start_mark
                case _:
                    return None, None
        return mark, node


class _Loader(yaml.SafeLoader):
    """A YAML loader that rejects oversized documents and duplicate keys.

    By default, PyYAML silently keeps the last value of a duplicate key.
    """

    depth = 0

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self._sizes: dict[yaml.Node, int] = {}
        """Maps each YAML node to the number of values that it contains once aliases are expanded."""

    def compose_node(self, parent: yaml.Node | None, index: Any) -> yaml.Node:
        if self.depth == MAX_DEPTH:
            raise yaml.MarkedYAMLError(problem=f"more than {MAX_DEPTH} blocks are nested")
        self.depth += 1
        try:
            node = super().compose_node(parent, index)
        finally:
            self.depth -= 1
        if node not in self._sizes:
            self._sizes[node] = self._count_nodes(node)
        return node

    def _count_nodes(self, node: yaml.Node) -> int:
        match node:
            case yaml.MappingNode():
                parts = [part for pair in node.value for part in pair]
            case yaml.SequenceNode():
                parts = node.value
            case _:
                return 1
        # A recursive node has no size yet. PyYAML rejects such nodes where they would cause a problem.
        size = 1 + sum(self._sizes.get(part, 1) for part in parts)
        if size > MAX_VALUES:
            problem = f"this block expands to more than {MAX_VALUES:,} values"
            raise yaml.MarkedYAMLError(problem=problem, problem_mark=node.start_mark)
        return size

    def compose_scalar_node(self, anchor: Any) -> yaml.ScalarNode:
        node = super().compose_scalar_node(anchor)
        if (
            node.style is None
            and len(node.value) > 1
            and {node.value[0], node.value[-1]} <= set(TYPOGRAPHIC_QUOTES)
        ):
            raise yaml.MarkedYAMLError(
                problem="these are typographic quotes; use straight ones", problem_mark=node.start_mark
            )
        return node

    def compose_mapping_node(self, anchor: Any) -> yaml.MappingNode:
        node = super().compose_mapping_node(anchor)
        seen = set()
        for key, _ in node.value:
            if isinstance(key, yaml.ScalarNode) and key.tag != MERGE_TAG:
                if key.value in seen:
                    raise yaml.MarkedYAMLError(
                        problem="this name appears twice in its block", problem_mark=key.start_mark
                    )
                seen.add(key.value)
        return node


def find_invisible_space(text: str, until: TextPosition | None = None) -> YamlTextError | None:
    """Return the error for the first unusual space in the place of a plain one, at most in the line of `until`."""
    if (match := INVISIBLE_IN_SYNTAX.search(text)) is None:
        return None
    place = TextPosition(text.count("\n", 0, match.start()) + 1, match.end() - match.start())
    if until is not None and place.line > until.line:
        return None
    name = unicodedata.name(match[1]).lower()
    return YamlTextError(f"this character is a {name} (U+{ord(match[1]):04X}); use a plain space", place)


def _raw_value(node: yaml.Node | None) -> object:
    match node:
        case yaml.MappingNode():
            return {str(_raw_value(name)): _raw_value(value) for name, value in node.value}
        case yaml.SequenceNode():
            return [_raw_value(item) for item in node.value]
        case yaml.ScalarNode():
            return node.value
    return None


def _to_position(mark: yaml.Mark) -> TextPosition:
    return TextPosition(mark.line + 1, mark.column + 1)


def _redact_quoted(quoted: re.Match[str]) -> str:
    """Redact a quoted part of a PyYAML error, unless it is a single character or a token name such as '<block end>'."""
    words = quoted[0][1:-1]
    return quoted[0] if len(words) < 2 or words.startswith("<") else "…"
