"""Parses the custom errors in Solidity sources, with their parameters, groups and NatSpec notices.

The parser reads sources rather than compiler output, because only the sources show how errors are grouped, and because
generating the docs must not require a compiler. A test compares the result with the compiled ABI. The parser supports
only the syntax that the interfaces use, and raises `SyntaxError` for any other error declaration.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from eth_hash.auto import keccak

ELEMENTARY = re.compile(r"address|bool|bytes|string|u?int(8|16|32|64|80|96|128|160|256)|bytes(4|32)")
ENUMS = ("CurveType", "ExecutionStatus", "PhaseStatus", "PhaseType", "Stage", "TaskStatus")
CUSTOM_ABI_TYPES = dict.fromkeys(ENUMS, "uint8") | {"OperatorSet": "(address,uint32)"}
"""ABI types of the project's enums and structs that appear as error parameters."""
ERROR = re.compile(r"error (?P<name>\w+)\((?P<parameters>[^()]*)\);")
TAG = re.compile(r"@(\w+)\s*(.*)")


@dataclass(frozen=True, slots=True)
class Parameter:
    """A parameter of a custom error."""

    type: str
    name: str
    description: str = ""

    @property
    def abi_type(self) -> str:
        """The parameter's type as written in the ABI signature."""
        return CUSTOM_ABI_TYPES.get(self.type, self.type)


@dataclass(frozen=True, slots=True)
class CustomError:
    """A custom error declared in a Solidity source file."""

    name: str
    parameters: tuple[Parameter, ...]
    group: str
    """The section comment above the declaration, or an empty string if there is none."""
    notice: str

    @property
    def signature(self) -> str:
        """The canonical signature, which is hashed to compute the selector."""
        return f"{self.name}({','.join(parameter.abi_type for parameter in self.parameters)})"

    @property
    def selector(self) -> str:
        """The 4-byte selector that starts the error's revert data, in hex."""
        return "0x" + keccak(self.signature.encode("ascii"))[:4].hex()

    @property
    def declaration(self) -> str:
        """The error's name with its parameter types and names, as declared in the source."""
        return (
            f"{self.name}({', '.join(f'{parameter.type} {parameter.name}' for parameter in self.parameters)})"
        )


@dataclass(slots=True)
class _ParserState:
    """Parser state: the current section comment and the NatSpec tags read since the last declaration."""

    group: str = ""
    tags: dict[str, str] = field(default_factory=dict)
    last_tag: str = ""

    def add_natspec_line(self, line: str) -> None:
        tag = TAG.match(line)
        if tag is None:
            # An untagged line continues the previous tag. If there is no previous tag, the line starts a `@notice`.
            self.last_tag = self.last_tag or "notice"
            self.tags[self.last_tag] = f"{self.tags.get(self.last_tag, '')} {line}".strip()
            return
        self.last_tag, words = tag[1], tag[2]
        if self.last_tag == "param":
            name, _, words = words.partition(" ")
            self.last_tag = f"param {name}"
        self.tags[self.last_tag] = words.strip()

    def clear_tags(self) -> None:
        self.tags, self.last_tag = {}, ""


def parse_errors(path: Path) -> tuple[CustomError, ...]:
    """Return the errors that a source file declares, in order. Raises `SyntaxError` for an unsupported declaration."""
    return tuple(_parse_source(path.read_text("utf-8"), str(path)))


def _parse_source(source: str, location: str) -> Iterator[CustomError]:
    reader = _ParserState()
    for number, raw in enumerate(source.splitlines(), 1):
        line = raw.strip()
        if line.startswith("///"):
            reader.add_natspec_line(line.removeprefix("///").strip())
        elif line.startswith("//"):
            reader.group = line.removeprefix("//").strip(" ─")
            reader.clear_tags()
        elif line.startswith("error "):
            matched = ERROR.fullmatch(line)
            if matched is None:
                raise SyntaxError(
                    f"{location}:{number}: an error declaration must fit on one line, got {line!r}"
                )
            yield CustomError(
                matched["name"],
                tuple(_parse_parameters(matched["parameters"], reader.tags, f"{location}:{number}")),
                reader.group,
                reader.tags.get("notice", ""),
            )
            reader.clear_tags()
        else:
            if line.startswith(("interface ", "library ", "contract ", "abstract ")):
                reader.group = ""
            reader.clear_tags()


def _parse_parameters(text: str, tags: dict[str, str], location: str) -> Iterator[Parameter]:
    for parameter in filter(None, (part.strip() for part in text.split(","))):
        kind, _, name = parameter.partition(" ")
        kind = kind.rpartition(".")[2]
        if not name.isidentifier() or not (ELEMENTARY.fullmatch(kind) or kind in CUSTOM_ABI_TYPES):
            raise SyntaxError(
                f"{location}: expected a parameter with a known type and a name, got {parameter!r}"
            )
        yield Parameter(kind, name, tags.get(f"param {name}", ""))
