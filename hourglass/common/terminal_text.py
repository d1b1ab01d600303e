"""Text for the user: the mark of a warning, and untrusted text made safe to show on a terminal."""

from dataclasses import dataclass

C0 = range(0x20)
DELETE = 0x7F
C1 = range(0x80, 0xA0)
BIDI_CONTROLS = (*range(0x202A, 0x202F), *range(0x2066, 0x206A))
"""The Unicode characters that change the direction of text, which can disturb terminal output."""
LINE_SEPARATORS = (0x2028, 0x2029)
"""Unicode's line separator and paragraph separator."""
CONTROL_CHAR_REPLACEMENTS = {
    code: "\N{REPLACEMENT CHARACTER}"
    for code in (*C0, DELETE, *C1, *BIDI_CONTROLS, *LINE_SEPARATORS)
    if chr(code) not in "\t\n"
}


@dataclass(frozen=True, slots=True)
class WarningLine:
    """A warning among the messages for the user. `str` returns the text with the mark that the user sees."""

    text: str

    def __str__(self) -> str:
        return f"! {self.text}"


Line = str | WarningLine


def sanitize_for_terminal(text: str) -> str:
    """Replace control characters, which could move the cursor, access the clipboard or reorder text on a terminal."""
    return text.translate(CONTROL_CHAR_REPLACEMENTS)


def printable(text: str) -> str:
    """Replace line breaks, and control, direction and invisible characters, with spaces."""
    return "".join(letter if letter.isprintable() else " " for letter in text)
