"""Splits Solidity text into tokens, and gives the parser a cursor over them."""

import re
from dataclasses import dataclass, field

MAX_TEXT_LENGTH = 2**20
EXCERPT_LENGTH = 40
TOKEN = re.compile(
    r"""(?P<skipped>[\s\ufeff]+|//[^\r\n]*|/\*.*?\*/)|(?P<unclosed>/\*)"""
    r"""|[A-Za-z0-9_$]+|=>|"(?:[^"\\\n]|\\.)*+"?|'(?:[^'\\\n]|\\.)*+'?|.""",
    re.DOTALL,
)
IDENTIFIER = re.compile(r"[A-Za-z_$][A-Za-z0-9_$]*")
CLOSING = {"(": ")", "[": "]", "{": "}"}


@dataclass(slots=True)
class Tokens:
    """A cursor over the tokens of a text, without white space and comments. Its methods raise ValueError."""

    text: str
    position: int = 0
    _tokens: list[re.Match[str]] = field(default_factory=list)

    def __post_init__(self) -> None:
        if len(self.text) > MAX_TEXT_LENGTH:
            raise ValueError(f"the text has more than {MAX_TEXT_LENGTH:,} characters: keep only what you use")
        for token in TOKEN.finditer(self.text):
            if token.lastgroup == "unclosed":
                raise ValueError("a comment that starts with /* is not closed")
            if token.lastgroup is None:
                self._tokens.append(token)

    def peek(self, ahead: int = 0) -> str:
        """Return a token without consuming it, or an empty string at the end."""
        index = self.position + ahead
        return self._tokens[index][0] if index < len(self._tokens) else ""

    def take(self) -> str:
        """Consume and return the next token."""
        token = self.peek()
        self.position += 1
        return token

    def accept(self, *tokens: str) -> bool:
        """Consume the next token if it is one of these."""
        is_next = self.peek() in tokens
        self.position += is_next
        return is_next

    def expect(self, token: str) -> None:
        """Consume this token."""
        if not self.accept(token):
            raise self.error(f"expected {token!r}")

    def is_at_name(self) -> bool:
        """Return True if the next token is an identifier or a keyword."""
        return IDENTIFIER.fullmatch(self.peek()) is not None

    def is_at_line_start(self) -> bool:
        """Return True if a line break precedes the next token."""
        if not 0 < self.position < len(self._tokens):
            return False
        return "\n" in self.text[self._tokens[self.position - 1].end() : self._tokens[self.position].start()]

    def name(self, expected: str = "a name") -> str:
        """Consume and return an identifier."""
        if not self.is_at_name():
            raise self.error(f"expected {expected}")
        return self.take()

    def skip_group(self) -> None:
        """Consume one token or, at an opening bracket, everything up to the matching bracket."""
        closing: list[str] = []
        while True:
            token = self.peek()
            if token in CLOSING:
                closing.append(CLOSING[token])
            elif closing and token == closing[-1]:
                closing.pop()
            elif not token or token in CLOSING.values():
                raise self.error(f"expected {closing[-1] if closing else ';'!r}")
            self.position += 1
            if not closing:
                return

    def skip_to(self, *tokens: str) -> None:
        """Consume everything before the next of these tokens that is outside brackets."""
        while self.peek() not in tokens:
            self.skip_group()

    def error(self, problem: str) -> ValueError:
        """Return an error that quotes the text at the cursor."""
        if self.position >= len(self._tokens):
            return ValueError(f"{problem} at 'the end'")
        start = self._tokens[self.position].start()
        line = self.text.count("\n", 0, start) + 1
        excerpt = self.text[start : start + EXCERPT_LENGTH].splitlines()[0]
        return ValueError(f"{problem} at {excerpt!r}" + (f" in line {line}" if "\n" in self.text else ""))
